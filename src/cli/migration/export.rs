//! Reads the export of a profile as rows, one for each register.

use std::io;

use serde_json::Value;

use super::values::Fields;

/// The field of a row that has a register.
pub(super) const REGISTER: &str = "exported_register";

/// The profile of an export. Its first line names it for all others.
#[derive(Default)]
pub(super) struct Export {
    profile: Value,
    /// Whether the last line is missing so far.
    is_incomplete: bool,
}

impl Export {
    /// Returns the rows of a line. A line that is not from an export is a row itself.
    pub(super) fn read(&mut self, line: Fields) -> io::Result<Vec<Fields>> {
        if line.contains_key("end") && line.contains_key("titles") {
            self.is_incomplete = false;
            return Ok(Vec::new());
        }
        let Some(Value::Array(registers)) = line.get("registers") else { return Ok(vec![line]) };
        let content = line.get("content");
        if content.is_none() {
            self.check_complete()?;
            self.is_incomplete = true;
            self.profile = line.get("profile").cloned().unwrap_or_default();
        }
        let mut rows = Vec::new();
        for register in registers {
            // A tombstone would erase what the destination has. The export lacks what it covers.
            if register["slot"] == "tombstone" || content.is_none() && register["slot"] != "settings" {
                continue;
            }
            rows.push(Fields::from_iter([
                ("profile".into(), self.profile.clone()),
                ("content".into(), content.cloned().unwrap_or_default()),
                ("time_ms".into(), register["stamp"]["time_ms"].clone()),
                (REGISTER.into(), register.clone()),
            ]));
        }
        Ok(rows)
    }

    /// Checks at the end of the export that nothing is missing.
    pub(super) fn check_complete(&self) -> io::Result<()> {
        let error = "the last line of the export is missing: export the profile again";
        if self.is_incomplete { Err(io::Error::other(error)) } else { Ok(()) }
    }
}
