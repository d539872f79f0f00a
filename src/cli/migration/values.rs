//! Values as other stores write them. Every text has one meaning, or none.

use anyhow::{Context, bail};
use serde_json::{Map, Value};

/// The fields of a row, by name.
pub(super) type Fields = Map<String, Value>;

/// What databases, their clients and spreadsheets print for a null.
pub(super) const NULLS: [&str; 13] = [
    r"\N",
    "NULL",
    "null",
    "(null)",
    "<null>",
    "None",
    "nil",
    "(nil)",
    "undefined",
    "NaN",
    "<NA>",
    "N/A",
    "#N/A",
];

/// The unit of a position or a length.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(super) enum Unit {
    /// Seconds.
    S,
    /// Milliseconds.
    Ms,
    /// Microseconds.
    Us,
    /// Ticks of 100 nanoseconds, as in .NET.
    Ticks,
    /// Nanoseconds.
    Ns,
}

impl Unit {
    /// The ends of column names that contain this unit.
    pub(super) fn suffixes(self) -> &'static [&'static str] {
        match self {
            Self::S => &["s", "seconds"],
            Self::Ms => &["ms"],
            Self::Us => &["us"],
            Self::Ticks => &["ticks"],
            Self::Ns => &["ns"],
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::S => "seconds",
            Self::Ms => "milliseconds",
            Self::Us => "microseconds",
            Self::Ticks => "ticks of 100 ns",
            Self::Ns => "nanoseconds",
        }
    }

    fn to_ms(self, number: f64) -> u64 {
        round(match self {
            Self::S => number * 1e3,
            Self::Ms => number,
            Self::Us => number / 1e3,
            Self::Ticks => number / 1e4,
            Self::Ns => number / 1e6,
        })
    }
}

/// Parses an id. Many stores number their ids.
pub(super) fn parse_text(value: &Value) -> anyhow::Result<String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        // A number with a fraction or an exponent may have lost digits.
        Value::Number(number) if !number.is_f64() => Ok(number.to_string()),
        Value::Number(_) | Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => {
            bail!("expected a string or an integer")
        }
    }
}

/// Whether an id shows traces of a program that it went through: padding, quotes, a lost character, or
/// a whole number that became `12.0` or `1.2E+11`.
pub(super) fn looks_damaged(id: &str) -> bool {
    let is_quoted = ['"', '\''].iter().any(|quote| id.starts_with(*quote) && id.ends_with(*quote));
    let is_float =
        (id.ends_with(".0") || id.contains("E+") || id.contains("e+")) && id.parse::<f64>().is_ok();
    id.trim() != id || is_quoted || is_float || id.contains(char::REPLACEMENT_CHARACTER)
}

/// Whether an id probably means "none": a null in another spelling, a negative number, or only zeros and signs.
pub(super) fn looks_like_placeholder(id: &str) -> bool {
    let id = id.trim();
    let mut words = NULLS.iter().chain(&["NA", "NaT", "false", "unknown"]);
    let is_word = words.any(|word| word.eq_ignore_ascii_case(id));
    let is_negative = id.parse::<f64>().is_ok_and(|number| number < 0.0);
    let is_blank = id.chars().all(|char| char == '0' || char.is_ascii_punctuation());
    is_word || is_negative || is_blank
}

/// Parses a position or a length: a number of this unit, or `h:mm:ss`. Returns milliseconds.
pub(super) fn parse_length(value: &Value, unit: Option<Unit>) -> anyhow::Result<u64> {
    if let Some(number) = to_number(value) {
        return Ok(unit.context("seconds or milliseconds? Add `--unit s` or `--unit ms`")?.to_ms(number));
    }
    let text = value.as_str().unwrap_or_default().trim();
    match text.split(':').map(parse_number).collect::<Vec<_>>()[..] {
        [Some(hours), Some(minutes), Some(seconds)] if minutes < 60.0 && seconds < 60.0 => {
            Ok(Unit::S.to_ms(hours * 3_600.0 + minutes * 60.0 + seconds))
        }
        _ => bail!("expected a number or h:mm:ss"),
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
        "true" | "t" | "1" | "yes" | "y" | "1.0" => Ok(true),
        "false" | "f" | "0" | "no" | "n" | "0.0" => Ok(false),
        _ => bail!("expected true or false"),
    }
}

/// Returns a number that is not negative, also from a text.
pub(super) fn to_number(value: &Value) -> Option<f64> {
    let number = if let Some(text) = value.as_str() { parse_number(text.trim()) } else { value.as_f64() }?;
    (number >= 0.0 && number.is_finite()).then_some(number)
}

/// Parses digits with a fraction. `f64` would also accept `inf`, and the `1.79E+12` of a spreadsheet.
fn parse_number(text: &str) -> Option<f64> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if is_number { text.parse().ok() } else { None }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "saturates, and is not negative")]
pub(super) fn round(number: f64) -> u64 {
    number.round() as u64
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn position_has_a_unit_or_hours_minutes_and_seconds() {
        for (value, unit, expected) in [
            (json!(61_000), Some(Unit::Ms), 61_000),
            (json!("61000"), Some(Unit::Ms), 61_000),
            (json!(0.4), Some(Unit::Ms), 0),
            (json!("61.5"), Some(Unit::S), 61_500),
            (json!("24670000000"), Some(Unit::Ticks), 2_467_000),
            (json!(61_000_000), Some(Unit::Us), 61_000),
            (json!(61_000_000_000_u64), Some(Unit::Ns), 61_000),
            (json!("1:02:03"), None, 3_723_000),
            (json!("00:01:01.5"), Some(Unit::Ms), 61_500),
        ] {
            assert_eq!(parse_length(&value, unit).ok(), Some(expected), "{value}");
        }
        assert!(parse_length(&json!(2_649), None).is_err(), "44 minutes or 3 seconds?");
        // Minutes and seconds, or hours and minutes?
        for value in [json!("12:30"), json!("0:99:00"), json!("far"), json!("1::2"), json!([])] {
            assert!(parse_length(&value, Some(Unit::S)).is_err(), "{value}");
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
