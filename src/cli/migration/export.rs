//! The lines of a profile's export, and the rows that import its registers.

use anyhow::{anyhow, bail};
use playmark_core::{
    crdt::{self, ContentId, ProfileId, WallTime},
    playback::{SessionId, SlotKind},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use ureq::http::Response;

use super::{
    quoting::{one_line, quote},
    values::Fields,
};
use crate::{
    client::{Client, encode_path, retry},
    output::format_time,
};

/// Maximum length of an export. A full profile's usually takes under 100 MB.
const EXPORT_BYTES_MAX: u64 = 1 << 30;

/// The field of a row that has a register.
pub(super) const REGISTER: &str = "exported_register";

/// A line of an export: first the profile, then its titles, then the end.
pub(crate) enum ExportLine {
    Profile(ProfileLine),
    Title(TitleLine),
    End,
}

/// The first line of an export.
#[derive(Deserialize)]
pub(crate) struct ProfileLine {
    pub(crate) profile: ProfileId,
    /// The node's clock when the export started. An import does not require it.
    exported_ms: Option<u64>,
    /// The settings, and the erasures of more than one title.
    pub(crate) registers: Vec<Register>,
}

/// A title of an export.
#[derive(Deserialize)]
pub(crate) struct TitleLine {
    pub(crate) content: ContentId,
    pub(crate) registers: Vec<Register>,
}

/// An exported register. It serializes to the JSON that it was parsed from.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct Register {
    pub(crate) slot: Slot,
    pub(crate) stamp: Stamp,
    /// The session, the writer, the dot and the value.
    #[serde(flatten)]
    pub(crate) other: Fields,
}

/// The kind of a register.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(from = "String", into = "String")]
pub(crate) enum Slot {
    Known(SlotKind),
    /// From a newer release.
    Unknown(String),
}

/// A register's stamp.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct Stamp {
    pub(crate) time_ms: u64,
    /// The counter.
    #[serde(flatten)]
    pub(crate) other: Fields,
}

/// Turns the lines of one or more exports into rows.
#[derive(Default)]
pub(super) struct ExportReader {
    /// The first line of the export whose end has not been read yet.
    open: Option<ProfileLine>,
}

impl ExportLine {
    /// Fetches the lines of a profile's export.
    pub(crate) fn fetch(node: &Client, profile: &ProfileId) -> anyhow::Result<Response<String>> {
        let path = format!("/v1/profiles/{}/export", encode_path(profile.as_str()));
        retry(|| node.get_long_text(&path, EXPORT_BYTES_MAX))
    }

    /// Parses a JSON object. Returns `None` if it is not from an export.
    pub(crate) fn parse(line: &Fields) -> anyhow::Result<Option<Self>> {
        let has_registers = line.get("registers").is_some_and(Value::is_array);
        let is_end = line.get("end") == Some(&Value::Bool(true)) && line.contains_key("titles");
        // A row from another store may have fields of the same names, but then it has both ids.
        let parsed = match (line.contains_key("profile"), line.contains_key("content")) {
            (true, false) if has_registers => ProfileLine::deserialize(line).map(Self::Profile),
            (false, true) if has_registers => TitleLine::deserialize(line).map(Self::Title),
            (false, false) if is_end => Ok(Self::End),
            _ => return Ok(None),
        };
        parsed.map(Some).map_err(|error| anyhow!("invalid export: {}", one_line(&error.to_string())))
    }
}

impl Register {
    pub(crate) fn time(&self) -> WallTime {
        WallTime::from_ms(self.stamp.time_ms)
    }

    pub(crate) fn stamp(&self) -> anyhow::Result<crdt::Stamp> {
        let writer = SessionId::parse(self.text("writer").or(self.text("session")).unwrap_or_default())?;
        let counter = u32::deserialize(self.stamp.other.get("counter").unwrap_or(&Value::Null))?;
        Ok(crdt::Stamp { time: self.time(), counter, writer: *writer.as_bytes() })
    }

    /// Returns one of the other fields, if it is a string.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.other.get(name)?.as_str()
    }

    /// Returns the row of `POST /v1/import` that stores this register. Settings have no content.
    pub(crate) fn to_row(&self, profile: Option<&ProfileId>, content: Option<&ContentId>) -> Fields {
        Fields::from_iter([
            ("profile".into(), json!(profile)),
            ("content".into(), json!(content)),
            ("time_ms".into(), self.stamp.time_ms.into()),
            (REGISTER.into(), json!(self)),
        ])
    }
}

impl From<String> for Slot {
    fn from(name: String) -> Self {
        let mut kinds = (0..=u8::MAX).filter_map(SlotKind::from_repr);
        kinds.find(|kind| kind.as_str() == name).map_or(Self::Unknown(name), Self::Known)
    }
}

impl From<Slot> for String {
    fn from(slot: Slot) -> Self {
        match slot {
            Slot::Known(kind) => kind.as_str().to_owned(),
            Slot::Unknown(name) => name,
        }
    }
}

impl ExportReader {
    /// Returns the rows of a line. A line that is not from an export is a row itself.
    pub(super) fn read(&mut self, line: Fields) -> anyhow::Result<Vec<Fields>> {
        let mut rows = Vec::new();
        match ExportLine::parse(&line)? {
            None => rows.push(line),
            Some(ExportLine::Profile(first)) => {
                self.check_complete()?;
                let registers = first.registers.iter();
                for settings in registers.filter(|register| register.slot == Slot::Known(SlotKind::Settings))
                {
                    rows.push(settings.to_row(Some(&first.profile), None));
                }
                self.open = Some(first);
            }
            Some(ExportLine::Title(TitleLine { content, registers })) => {
                // A title that was cut out of its export gets its profile from `--profile`.
                let profile = self.open.as_ref().map(|first| &first.profile);
                for register in registers {
                    // A tombstone would erase what the destination has. The export lacks what it covers.
                    if register.slot != Slot::Known(SlotKind::Tombstone) {
                        rows.push(register.to_row(profile, Some(&content)));
                    }
                }
            }
            Some(ExportLine::End) => self.open = None,
        }
        Ok(rows)
    }

    /// Checks that no export has begun without ending.
    pub(super) fn check_complete(&self) -> anyhow::Result<()> {
        let Some(ProfileLine { profile, exported_ms, .. }) = &self.open else { return Ok(()) };
        let started =
            exported_ms.map_or_default(|ms| format!(" from {}", format_time(WallTime::from_ms(ms))));
        bail!("the last line of the export{started} is missing: export {} again", quote(profile.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn register_keeps_all_its_fields() {
        for (name, slot) in [("next", Slot::Known(SlotKind::Next)), ("new", Slot::Unknown("new".into()))] {
            let json = json!({"slot": name, "stamp": {"time_ms": 5, "counter": 2}, "rate": 1.25});
            let register = Register::deserialize(&json).unwrap();
            assert_eq!((&register.slot, register.stamp.time_ms), (&slot, 5));
            assert_eq!(register.to_row(None, None)[REGISTER], json);
        }
    }

    #[test]
    fn row_with_the_field_names_of_an_export_stays_a_row() {
        let row = json!({"profile": "ada", "content": "film", "end": true, "titles": 3, "registers": []});
        let row = Fields::deserialize(row).unwrap();
        assert_eq!(ExportReader::default().read(row.clone()).unwrap(), [row]);
    }
}
