//! The list of rejected rows. It has JSON lines, which can be imported after a correction.

use std::{
    fs::OpenOptions,
    io::Write,
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::values::Fields;
use crate::output::print_note;

/// Where rejected rows go: to a file, or else to the standard error.
pub(super) struct RejectedList {
    path: Option<PathBuf>,
    /// The lines since the last flush.
    lines: String,
}

impl RejectedList {
    pub(super) fn new(path: Option<PathBuf>) -> Self {
        Self { path, lines: String::new() }
    }

    pub(super) fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    pub(super) fn add(&mut self, line: u64, reason: &str, mut fields: Fields) {
        // If the input is itself a list of rejected rows, overwrite its `line` and `reason`.
        fields.insert("line".into(), line.into());
        fields.insert("reason".into(), reason.into());
        self.lines += &Value::Object(fields).to_string();
        self.lines.push('\n');
    }

    /// Writes the added rows. A folder that is read-only must not end the import.
    pub(super) fn flush(&mut self) {
        let lines = std::mem::take(&mut self.lines);
        if lines.is_empty() {
            return;
        }
        if let Some(path) = &self.path {
            let file = OpenOptions::new().create(true).append(true).open(path);
            let Err(error) = file.and_then(|mut file| file.write_all(lines.as_bytes())) else { return };
            print_note(format_args!(
                "playmark: {}: {error}; printing rejected rows here instead",
                path.display()
            ));
            self.path = None;
        }
        print_note(lines.trim_end());
    }
}
