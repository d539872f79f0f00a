//! Values as other stores write them. Every text has one meaning, or none.

use anyhow::{Context, bail};
use serde_json::{Map, Value};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// The members of a row, by name.
pub(super) type Members = Map<String, Value>;

/// Smallest number that is a time in milliseconds: March 1973. As seconds, it is the year 5138.
const TIME_MS_MIN: f64 = 1e11;

/// Doubles represent all whole numbers up to this one exactly. No time or length is as large.
const NUMBER_MAX: f64 = 9_007_199_254_740_992.0;

/// Parses the first of these members that has a value. Empty text counts as absent. The error names the
/// member if its value has no meaning.
pub(super) fn parse<T>(
    members: &Members,
    names: &[&str],
    parse: impl FnOnce(&Value) -> anyhow::Result<T>,
) -> anyhow::Result<Option<T>> {
    for name in names {
        match members.get(*name) {
            None | Some(Value::Null) => {}
            Some(Value::String(text)) if text.trim().is_empty() => {}
            Some(value) => {
                return parse(value).map(Some).with_context(|| format!("`{}` is {value}", names[0]));
            }
        }
    }
    Ok(None)
}

/// Parses an id. Many stores number their ids.
pub(super) fn parse_text(value: &Value) -> anyhow::Result<String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(number) => Ok(number.to_string()),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => bail!("send a text"),
    }
}

/// Parses a point in time: RFC 3339, or seconds or milliseconds since 1970.
pub(super) fn parse_time(value: &Value) -> anyhow::Result<u64> {
    if let Some(number) = to_number(value) {
        return Ok(round(if number < TIME_MS_MIN { number * 1_000.0 } else { number }));
    }
    let expected = "send a time with its zone, such as 2026-12-01T20:15:00Z, or seconds since 1970";
    let text = value.as_str().context(expected)?;
    let Ok(time) = OffsetDateTime::parse(&to_rfc_3339(text.trim()), &Rfc3339) else { bail!(expected) };
    u64::try_from(time.unix_timestamp_nanos() / 1_000_000).context("send a time after 1970")
}

/// Converts ISO 8601 as databases write it: with a space, and a zone without minutes (`+00`) or
/// without a colon (`+0530`).
fn to_rfc_3339(text: &str) -> String {
    let mut time = text.replacen(' ', "T", 1);
    let Some(zone) = time.rfind(['+', '-']) else { return time };
    // A sign before the time belongs to the date.
    if time.find('T').is_none_or(|start| zone < start) {
        return time;
    }
    match time.len() - zone {
        3 => time.push_str(":00"),
        5 if time.is_char_boundary(zone + 3) => time.insert(zone + 3, ':'),
        _ => {}
    }
    time
}

/// The unit of a position or a length.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(super) enum Unit {
    /// Milliseconds.
    Ms,
    /// Seconds.
    S,
}

/// The ends of names that contain the unit.
const UNITS: [(&str, Unit); 3] = [("_ms", Unit::Ms), ("_s", Unit::S), ("_seconds", Unit::S)];

/// Parses a position or a length. Its unit is part of the member's name, or `unit`.
pub(super) fn parse_length(members: &Members, name: &str, unit: Option<Unit>) -> anyhow::Result<Option<u64>> {
    for (suffix, unit) in UNITS {
        let name = format!("{name}{suffix}");
        if let Some(length) = parse(members, &[&name], |value| parse_position(value, Some(unit)))? {
            return Ok(Some(length));
        }
    }
    parse(members, &[name], |value| parse_position(value, unit))
}

/// Parses a number of this unit, or `h:mm:ss`.
fn parse_position(value: &Value, unit: Option<Unit>) -> anyhow::Result<u64> {
    if let Some(number) = to_number(value) {
        return match unit {
            Some(Unit::Ms) => Ok(round(number)),
            Some(Unit::S) => Ok(round(number * 1_000.0)),
            None => bail!("seconds or milliseconds? Add `--unit s` or `--unit ms`"),
        };
    }
    let text = value.as_str().unwrap_or_default().trim();
    match text.split(':').map(parse_number).collect::<Vec<_>>()[..] {
        [Some(hours), Some(minutes), Some(seconds)] if minutes < 60.0 && seconds < 60.0 => {
            Ok(round((hours * 3_600.0 + minutes * 60.0 + seconds) * 1_000.0))
        }
        _ => bail!("send a number or h:mm:ss"),
    }
}

/// Formats a position as `h:mm:ss`.
pub(super) fn format_position(ms: u64) -> String {
    let seconds = ms / 1_000;
    format!("{}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

/// Parses yes or no, as databases and spreadsheets write it.
pub(super) fn parse_flag(value: &Value) -> anyhow::Result<bool> {
    let text = if let Some(text) = value.as_str() { text.to_lowercase() } else { value.to_string() };
    match text.trim() {
        "true" | "t" | "1" | "yes" => Ok(true),
        "false" | "f" | "0" | "no" => Ok(false),
        _ => bail!("send true or false"),
    }
}

fn to_number(value: &Value) -> Option<f64> {
    let number = if let Some(text) = value.as_str() { parse_number(text.trim()) } else { value.as_f64() }?;
    (0.0..=NUMBER_MAX).contains(&number).then_some(number)
}

/// Parses digits with a fraction. `f64` would also accept `inf` and `1e9`.
fn parse_number(text: &str) -> Option<f64> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if is_number { text.parse().ok() } else { None }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "saturates, and is not negative")]
fn round(number: f64) -> u64 {
    number.round() as u64
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn time_is_rfc_3339_or_counts_from_1970() {
        for value in [
            json!("2014-05-13T16:53:20Z"),
            json!("2014-05-13 18:53:20+02:00"),
            json!("2014-05-13 16:53:20+00"),
            json!("2014-05-13 16:53:20.000+0000"),
            json!("2014-05-13 11:23:20-0530"),
            json!(1_400_000_000),
            json!("1400000000"),
            json!(1_400_000_000_000_u64),
            json!("1400000000000.0"),
        ] {
            assert_eq!(parse_time(&value).ok(), Some(1_400_000_000_000), "{value}");
        }
        for value in [
            json!("2014-05-13 16:53:20"),
            json!("13.5.2014"),
            json!(-5),
            json!(true),
            json!("1e9"),
            json!(1e18),
        ] {
            assert!(parse_time(&value).is_err(), "{value}");
        }
    }

    #[test]
    fn position_has_a_unit_or_hours_minutes_and_seconds() {
        for (value, unit, expected) in [
            (json!(61_000), Some(Unit::Ms), 61_000),
            (json!("61000"), Some(Unit::Ms), 61_000),
            (json!(0.4), Some(Unit::Ms), 0),
            (json!("61.5"), Some(Unit::S), 61_500),
            (json!("1:02:03"), None, 3_723_000),
            (json!("00:01:01.5"), Some(Unit::Ms), 61_500),
        ] {
            assert_eq!(parse_position(&value, unit).ok(), Some(expected), "{value}");
        }
        assert!(parse_position(&json!(2_649), None).is_err(), "44 minutes or 3 seconds?");
        // Minutes and seconds, or hours and minutes?
        for value in [json!("12:30"), json!("0:99:00"), json!("far"), json!("1::2"), json!([])] {
            assert!(parse_position(&value, Some(Unit::S)).is_err(), "{value}");
        }
    }

    #[test]
    fn unit_in_a_name_precedes_that_of_the_file() {
        let row = json!({"position_s": 61, "duration_ms": 90_000, "length": 3});
        let members = row.as_object().expect("an object");
        for (name, expected) in
            [("position", Some(61_000)), ("duration", Some(90_000)), ("length", Some(3_000)), ("other", None)]
        {
            assert_eq!(parse_length(members, name, Some(Unit::S)).expect("numbers"), expected, "{name}");
        }
    }

    #[test]
    fn flag_is_written_as_in_databases_and_spreadsheets() {
        for (value, expected) in [
            (json!(true), Some(true)),
            (json!("TRUE"), Some(true)),
            (json!(1), Some(true)),
            (json!("t"), Some(true)),
            (json!("no"), Some(false)),
            (json!("0"), Some(false)),
            (json!("perhaps"), None),
        ] {
            assert_eq!(parse_flag(&value).ok(), expected, "{value}");
        }
    }
}
