//! Checks each input of the corpus, and then mutations of them, which are the same in each run.

#![cfg(test)]

use std::{
    fs,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    path::Path,
};

use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};

/// Maximum size of the corpus, so that a clone stays small.
const FILES_MAX: usize = 600;

/// Number of mutations for each target.
const MUTATIONS: usize = 2_000;

#[test]
fn every_target_has_a_small_corpus() {
    let mut files = 0;
    for folder in fs::read_dir("corpus").unwrap().flatten() {
        let name = folder.file_name().to_string_lossy().into_owned();
        assert!(fuzz::TARGETS.iter().any(|(target, _)| *target == name), "no target is named {name}");
        files += read_corpus(&name).len();
    }
    assert!(files <= FILES_MAX, "{files} files: minimise them with `tests/fuzz/run --minimise`");
}

macro_rules! test_targets {
    ($($(#[$attribute:meta])* $name:ident)*) => {
        $(#[test]
        $(#[$attribute])*
        fn $name() {
            check_corpus(stringify!($name));
        })*

        #[test]
        fn every_target_is_tested() {
            let targets: Vec<_> = fuzz::TARGETS.iter().map(|(name, _)| *name).collect();
            assert_eq!(targets, [$(stringify!($name)),*]);
        }
    };
}

test_targets! {
    config credentials cursors frames http messages
    #[ignore = "slow"] replica
    requests titles tokens values
}

fn check_corpus(target: &str) {
    let mut check = fuzz::start(target);
    let inputs = read_corpus(target);
    assert!(!inputs.is_empty(), "corpus/{target} is empty");
    for input in &inputs {
        check_input(&mut check, target, input);
    }
    let mut random = SmallRng::seed_from_u64(1);
    for _ in 0..MUTATIONS {
        check_input(&mut check, target, &mutate(&inputs, &mut random));
    }
}

fn read_corpus(target: &str) -> Vec<Vec<u8>> {
    let files = fs::read_dir(Path::new("corpus").join(target)).unwrap();
    let mut inputs: Vec<_> = files.flatten().map(|file| fs::read(file.path()).unwrap()).collect();
    inputs.sort();
    inputs
}

/// Saves an input that fails, and prints the command that repeats it.
fn check_input(check: &mut fuzz::Check, target: &str, input: &[u8]) {
    let Err(panic) = catch_unwind(AssertUnwindSafe(|| check(input))) else { return };
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(target);
    let file = folder.join("failed");
    fs::create_dir_all(&folder).and_then(|()| fs::write(&file, input)).unwrap();
    eprintln!("repeat it with: cargo run --bin fuzz -- {}", file.display());
    resume_unwind(panic)
}

/// Edits an input in up to four places.
fn mutate(inputs: &[Vec<u8>], random: &mut SmallRng) -> Vec<u8> {
    let mut bytes = inputs.choose(random).unwrap().clone();
    for _ in 0..random.random_range(1..=4) {
        let start = random.random_range(0..=bytes.len());
        let end = bytes.len().min(start + random.random_range(0..16));
        match random.random_range(0..4) {
            0 => {
                if let Some(byte) = bytes.get_mut(start) {
                    *byte ^= 1 << random.random_range(0..8);
                }
            }
            1 => bytes[start..end].fill(*[0, 1, 0x7f, 0x80, 0xff].choose(random).unwrap()),
            2 => drop(bytes.drain(start..end)),
            _ => {
                let other = inputs.choose(random).unwrap();
                let from = random.random_range(0..=other.len());
                let piece = &other[from..other.len().min(from + 32)];
                bytes.splice(start..end, piece.iter().copied());
            }
        }
    }
    bytes
}
