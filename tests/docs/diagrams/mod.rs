//! Diagrams of the documentation, drawn from scenarios that run here.
//!
//! A test fails if a checked-in diagram is out of date. This draws them again:
//! `UPDATE=1 cargo core diagrams`

mod partition;
mod rules;
mod service;

use std::{env, fs, path::Path};

/// Compares a diagram with the file in `docs/diagrams`, or replaces the file if `UPDATE` is set.
#[expect(clippy::disallowed_methods, reason = "a test's own switch, which no node reads")]
fn check_file(name: &str, diagram: &str) {
    let file = Path::new("../../docs/diagrams").join(name);
    if env::var_os("UPDATE").is_some() {
        fs::write(&file, diagram).unwrap();
    }
    let checked_in = fs::read_to_string(&file).unwrap_or_default();
    let fix = "UPDATE=1 cargo core diagrams";
    assert!(checked_in == diagram, "{} is out of date; draw it again with: {fix}", file.display());
}

/// A position or duration as viewers read it.
fn clock(position_s: u64) -> String {
    format!("{}:{:02}", position_s / 60, position_s % 60)
}
