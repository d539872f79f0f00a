//! Compares the messages between replicas with recorded transcripts.
//!
//! `UPDATE=1 cargo test -p simulations` records them again. Review the changes.

#![cfg(test)]

use std::{env, fs};

use simulations::transcript::run_script;

#[test]
fn messages_match_the_transcripts() {
    let entries = fs::read_dir("transcripts").expect("tests run in the folder of the crate").flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    assert!(paths.len() >= 5, "transcripts are missing");
    for path in paths {
        let expected = fs::read_to_string(&path).unwrap();
        let actual = run_script(&expected).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        if is_update_requested() {
            fs::write(&path, &actual).unwrap();
        } else {
            assert_eq!(actual, expected, "{} has changed; UPDATE=1 accepts it", path.display());
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "a switch for developers, not an input of the program")]
fn is_update_requested() -> bool {
    env::var_os("UPDATE").is_some()
}
