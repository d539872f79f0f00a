//! Reads the export of a profile as rows.

use std::io;

use serde_json::Value;

use super::values::Members;

/// The profile of an export. Its first line names it for all others.
#[derive(Default)]
pub(super) struct Export {
    profile: Value,
    /// Whether the last line is missing so far.
    is_incomplete: bool,
}

impl Export {
    /// Returns the rows of a line. A line that is not from an export is a row itself.
    pub(super) fn read(&mut self, line: Members) -> io::Result<Vec<Members>> {
        if line.contains_key("end") && line.contains_key("titles") {
            self.is_incomplete = false;
            return Ok(Vec::new());
        }
        if !line.contains_key("registers") {
            return Ok(vec![line]);
        }
        if !line.contains_key("content") {
            self.check_complete()?;
            self.is_incomplete = true;
            self.profile = line.get("profile").cloned().unwrap_or_default();
            return Ok(Vec::new());
        }
        Ok(self.title_rows(&line.into()))
    }

    /// Checks at the end of the export that nothing is missing.
    pub(super) fn check_complete(&self) -> io::Result<()> {
        let error = "the last line of the export is missing: export the profile again";
        if self.is_incomplete { Err(io::Error::other(error)) } else { Ok(()) }
    }

    /// The resume point, the positions before it, and the times at which the title was watched.
    fn title_rows(&self, title: &Value) -> Vec<Members> {
        let mut completions = completions(title);
        let point = &title["resume_point"];
        let mut rows = Vec::new();
        for position in items(&point["alternatives"]).chain([point]) {
            // Later positions are failed starts. They would win, because imported positions always count.
            if !position["position_ms"].is_number() || time_ms(position) > time_ms(point) {
                continue;
            }
            let completion = completions.iter().position(|item| item["session"] == position["session"]);
            if let Some(index) = completion {
                completions.remove(index);
            }
            rows.push(self.row(title, position, completion.is_some()));
        }
        for completion in completions {
            rows.push(self.row(title, completion, true));
        }
        rows
    }

    /// A row with a position, if the register has one.
    fn row(&self, title: &Value, register: &Value, is_watched: bool) -> Members {
        Members::from_iter([
            ("profile".into(), self.profile.clone()),
            ("content".into(), title["content"].clone()),
            ("time_ms".into(), time_ms(register).into()),
            ("position_ms".into(), register["position_ms"].clone()),
            ("duration_ms".into(), register["duration_ms"].clone()),
            ("series".into(), register["series"].clone()),
            ("watched".into(), is_watched.into()),
        ])
    }
}

/// The registers that say that the title was watched. Nothing counts before the viewer unmarked it.
fn completions(title: &Value) -> Vec<&Value> {
    let unmarked = items(&title["registers"]).find(|register| register["watched"] == false);
    let unmarked_ms = unmarked.map_or(0, time_ms);
    let mut completions = Vec::new();
    for register in items(&title["registers"]) {
        let is_completion = register["slot"] == "completed" || register["watched"] == true;
        if is_completion && time_ms(register) > unmarked_ms {
            completions.push(register);
        }
    }
    completions
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn time_ms(register: &Value) -> u64 {
    register["stamp"]["time_ms"].as_u64().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(lines: &[Value]) -> Vec<Value> {
        let mut export = Export::default();
        let lines = lines.iter().map(|line| line.as_object().expect("an object").clone());
        lines.flat_map(|line| export.read(line).expect("it is complete")).map(Value::Object).collect()
    }

    fn position(session: &str, time_ms: u64, position_ms: u64) -> Value {
        json!({"session": session, "stamp": {"time_ms": time_ms}, "position_ms": position_ms})
    }

    #[test]
    fn title_has_its_resume_point_earlier_positions_and_completions() {
        let mut point = position("b", 20, 2_000);
        point["alternatives"] = json!([position("failed", 30, 0), position("a", 10, 1_000)]);
        let registers = json!([completed("old", 2), completed("pruned", 5), completed("a", 9)]);
        let unmarked = json!({"slot": "watched", "watched": false, "stamp": {"time_ms": 3}});
        let mut title = json!({"content": "film", "resume_point": point, "registers": registers});
        title["registers"].as_array_mut().expect("a list").push(unmarked);
        let rows = read(&[
            json!({"profile": "ada", "registers": []}),
            title,
            json!({"content": "erased", "registers": [{"slot": "tombstone", "stamp": {"time_ms": 1}}]}),
            json!({"end": true, "titles": 2}),
        ]);
        assert!(rows.iter().all(|row| row["profile"] == "ada" && row["content"] == "film"));
        let facts: Vec<_> = rows.iter().map(summary).collect();
        assert_eq!(
            facts,
            [(Some(10), Some(1_000), true), (Some(20), Some(2_000), false), (Some(5), None, true)]
        );
    }

    #[test]
    fn export_without_its_last_line_is_incomplete() {
        let mut export = Export::default();
        assert!(
            is_complete_after(&mut export, &json!({"profile": "ada", "content": "film"})),
            "it is no export"
        );
        assert!(!is_complete_after(&mut export, &json!({"profile": "ada", "registers": []})));
        assert!(is_complete_after(&mut export, &json!({"end": true, "titles": 0})));
    }

    fn completed(session: &str, time_ms: u64) -> Value {
        json!({"slot": "completed", "session": session, "stamp": {"time_ms": time_ms}})
    }

    fn summary(row: &Value) -> (Option<u64>, Option<u64>, bool) {
        (row["time_ms"].as_u64(), row["position_ms"].as_u64(), row["watched"] == true)
    }

    fn is_complete_after(export: &mut Export, line: &Value) -> bool {
        let read = export.read(line.as_object().expect("an object").clone());
        read.and_then(|_| export.check_complete()).is_ok()
    }
}
