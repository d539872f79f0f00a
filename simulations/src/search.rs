//! Mutation testing: plants each known bug and checks that an invariant finds it.
#![expect(clippy::disallowed_methods, reason = "measures the search; simulations use virtual time")]

use std::{
    fs, io,
    num::NonZero,
    path::Path,
    process::ExitCode,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use bugs::Bug;

use crate::{
    CheckMode, RunKind, Scenario, Violation,
    run::{self, run},
};

/// Maximum number of seeds per bug. The rarest bug needs a tenth of them.
pub const BUDGET: u64 = 20_000;

/// Number of short runs after which the search tries one of each other kind. Some bugs need more
/// writes than a few seconds allow, and some do not concern writes.
const OTHER_KINDS_INTERVAL: u64 = 50;

/// The result of the search for one planted bug.
#[derive(Clone, Debug)]
pub struct SearchResult {
    /// The planted bug.
    pub bug: Bug,
    /// Kind and seed of the run that found it, and the violation. `None` if none did.
    pub found_by: Option<(RunKind, u64, Violation)>,
    /// Duration of the search.
    pub duration: Duration,
}

/// Results of the last search. Each line has a bug, and the kind and seed that find it.
const SAVED_RESULTS: &str = include_str!("../bugs/seeds.txt");

/// Returns the kind and seed that found each bug in the last search.
///
/// # Panics
/// If a line of `bugs/seeds.txt` is malformed.
pub fn saved_results() -> Vec<(Bug, RunKind, u64)> {
    let mut results = Vec::new();
    for line in SAVED_RESULTS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let Some(result) = parse_result(line) else {
            panic!("bugs/seeds.txt: expected `BUG short|long|members|aged|cells SEED`, found `{line}`")
        };
        results.push(result);
    }
    results
}

fn parse_result(line: &str) -> Option<(Bug, RunKind, u64)> {
    let mut words = line.split_whitespace();
    let name = words.next()?;
    let kind = words.next()?;
    let seed = words.next()?;
    Some((name.parse().ok()?, RunKind::from_name(kind)?, seed.parse().ok()?))
}

/// Plants a bug and runs a seed. Returns a violation that the seed has only with the bug.
pub fn detect_bug(bug: Bug, kind: RunKind, seed: u64, check_mode: CheckMode) -> Option<Violation> {
    let without_bug = Scenario { check_mode, ..Scenario::new(seed, kind) };
    let violation = run(Scenario { bug: Some(bug), ..without_bug }).result.err()?;
    run(without_bug).result.ok().map(|()| violation)
}

/// Searches for a run that finds a planted bug. Starts with the listed run, then tries seeds
/// from zero, with an occasional run of another kind. A bug of cells gets only runs of cells.
pub fn find_seed(bug: Bug, budget: u64, check_mode: CheckMode) -> SearchResult {
    let start = Instant::now();
    let mut runs = Vec::new();
    for (listed, kind, seed) in saved_results() {
        if listed == bug {
            runs.push((kind, seed));
        }
    }
    for seed in 0..budget {
        if bug.needs_cells() {
            runs.push((RunKind::Cells, seed));
            continue;
        }
        runs.push((RunKind::Short, seed));
        if seed.is_multiple_of(OTHER_KINDS_INTERVAL) {
            for kind in [RunKind::Long, RunKind::Members, RunKind::Aged] {
                runs.push((kind, seed / OTHER_KINDS_INTERVAL));
            }
        }
    }
    for (kind, seed) in runs {
        if let Some(violation) = detect_bug(bug, kind, seed, check_mode) {
            return SearchResult { bug, found_by: Some((kind, seed, violation)), duration: start.elapsed() };
        }
    }
    SearchResult { bug, found_by: None, duration: start.elapsed() }
}

/// Searches for every bug on all cores. Returns the results in the order of the list.
///
/// # Panics
/// Never: a run that panics is caught and counts as found.
pub fn find_all_seeds(budget: u64, check_mode: CheckMode) -> Vec<SearchResult> {
    run::silence_panics();
    let next = AtomicUsize::new(0);
    let results = Mutex::new(Vec::new());
    let workers = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                while let Some(&bug) = Bug::ALL.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let result = find_seed(bug, budget, check_mode);
                    results.lock().expect("no worker panics while it holds the list").push(result);
                }
            });
        }
    });
    let mut results = results.into_inner().expect("no worker panics while it holds the list");
    results.sort_by_key(|result| result.bug);
    results
}

/// Searches for every bug and prints a table. The exit code tells whether all were found.
///
/// # Errors
/// With `write`, if the list for the tests cannot be written.
pub fn print_table(budget: u64, check_mode: CheckMode, write: Option<&Path>) -> io::Result<ExitCode> {
    let results = find_all_seeds(budget, check_mode);
    println!("{:<26} {:>11} {:>8}  invariant", "bug", "run", "ms");
    for SearchResult { bug, found_by, duration } in &results {
        let (run, invariant) = match found_by {
            Some((kind, seed, violation)) => (format!("{kind} {seed}"), violation.invariant),
            None => ("-".into(), "NOT FOUND"),
        };
        println!("{:<26} {run:>11} {:>8}  {invariant}", format!("{bug:?}"), duration.as_millis());
    }
    if let Some(path) = write {
        let header = "# Generated by `simulations/planted bugs --write FILE`. `BUG KIND SEED`: a run that finds this planted bug.";
        let mut lines = vec![header.to_owned()];
        for SearchResult { bug, found_by, .. } in &results {
            if let Some((kind, seed, _)) = found_by {
                lines.push(format!("{bug:?} {kind} {seed}"));
            }
        }
        fs::write(path, lines.join("\n") + "\n")?;
    }
    let all = results.iter().all(|result| result.found_by.is_some());
    Ok(if all { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
