//! The fields of imported rows: which are required, and which rules they follow.

use playmark_core::{
    crdt::WallTime,
    playback::{ImportRow, Imported, InvalidRequest, ResumePoint, Series},
};
use serde_json::{Value, json};

use crate::fixtures::{title_state, written};

#[test]
fn imported_row_needs_a_title_a_time_and_a_position_or_mark() {
    let valid = json!({
        "profile": "ann", "content": "film", "time_ms": 1_400_000_000_000_u64,
        "position_ms": 600_000, "duration_ms": 3_600_000, "series": "dark",
    });
    let invalid = [
        ("profile", json!(null)),
        ("content", json!("")),
        ("time_ms", json!(null)),
        ("time_ms", json!("yesterday")),
        ("position_ms", json!("far")),
        ("position_ms", json!(null)),
        ("watched", json!("perhaps")),
    ];
    for (field, value) in invalid {
        let mut row = valid.clone();
        row[field] = value;
        assert_eq!(parse_row(&row).expect_err("it is invalid").field(), Some(field), "{row}");
    }
    for line in ["[]", "7", "{", r#"{"profile":"ann","profile":"bo"}"#] {
        assert_eq!(ImportRow::from_json(line.as_bytes()).expect_err("not a row").field(), None, "{line}");
    }

    let point = resume_after_import(&valid);
    let position = point.position.as_ref().unwrap();
    assert_eq!((position.stamp.time, position.counts), (WallTime::from_ms(1_400_000_000_000), true));
    assert!(!point.completed && !point.watched);
    assert_eq!(point.series().map(Series::as_str), Some("dark"));
    // It follows the rules for reports.
    for (position_ms, counts, completed) in [(60_000, false, false), (3_500_000, true, true)] {
        let mut row = valid.clone();
        row["position_ms"] = json!(position_ms);
        let point = resume_after_import(&row);
        assert_eq!((point.position.unwrap().counts, point.completed), (counts, completed));
    }
    let mut watched = valid.clone();
    watched["watched"] = json!(true);
    watched["position_ms"] = json!(null);
    let point = resume_after_import(&watched);
    assert!(point.watched && point.position.is_none() && point.ends.len() == 1);
}

#[test]
fn watched_row_resumes_only_if_the_viewer_is_watching_it_again() {
    for (fields, start_ms) in [
        (json!({"position_ms": 1_800_000, "duration_ms": 7_200_000}), 1_800_000),
        (json!({"position_ms": 1_800_000, "duration_ms": 7_200_000, "completed": true}), 0),
        (json!({"position_ms": 6_000_000, "duration_ms": 7_200_000}), 0),
        (json!({"position_ms": 6_000_000, "duration_ms": 7_200_000, "completed": false}), 6_000_000),
        (json!({"position_ms": 5_000, "duration_ms": 7_200_000}), 0),
        // Without a length, the position may be the end.
        (json!({"position_ms": 1_800_000}), 0),
        (json!({"position_ms": 1_800_000, "completed": false}), 1_800_000),
    ] {
        let mut row = fields;
        row["profile"] = json!("ann");
        row["content"] = json!("film");
        row["time_ms"] = json!(1_400_000_000_000_u64);
        row["watched"] = json!(true);
        let point = resume_after_import(&row);
        assert!(point.watched && point.ends.len() == 1, "{row}");
        assert_eq!(point.resume_position_ms(WallTime::from_ms(1_400_000_000_001)), start_ms, "{row}");
        let Imported::Progress(progress) = parse_row(&row).unwrap().imported else { panic!("{row}") };
        assert_eq!(progress.is_completed(), start_ms == 0, "{row}");
    }
}

#[test]
fn row_without_a_position_keeps_its_details() {
    assert!(resume_after_import(&dismissed_with("row", json!(false))).is_hidden());
    assert!(resume_after_import(&dismissed_with("series", json!("dark"))).series().is_some());
    assert!(resume_after_import(&dismissed_with("state", json!("de"))).position.unwrap().state.is_some());
}

#[test]
fn invalid_length_or_series_costs_only_that_field() {
    for field in ["duration_ms", "series"] {
        let (_, ignored) = ImportRow::parse(dismissed_with(field, json!([])).to_string().as_bytes()).unwrap();
        assert_eq!(ignored[0].name, field);
    }
}

fn dismissed_with(field: &str, value: Value) -> Value {
    let mut row =
        json!({"profile": "ann", "content": "film", "time_ms": 1_400_000_000_000_u64, "dismissed": true});
    row[field] = value;
    row
}

fn parse_row(row: &Value) -> Result<ImportRow, InvalidRequest> {
    ImportRow::from_json(row.to_string().as_bytes())
}

fn resume_after_import(row: &Value) -> ResumePoint {
    let writes = parse_row(row).unwrap().to_writes(95);
    title_state(&writes.iter().map(written).collect::<Vec<_>>()).resume()
}
