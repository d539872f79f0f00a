//! Points in time, as other stores write them.

use std::ops::Range;

use anyhow::{Context, bail, ensure};
use jiff::{
    Timestamp,
    civil::Time,
    fmt::temporal::{DateTimeParser, Pieces},
    tz::{AmbiguousOffset, TimeZone},
};
use playmark_core::crdt::WallTime;
use serde_json::Value;

use super::{
    dates::{DateOrder, to_iso},
    values::{Misread, round, to_number, trim},
};

/// The year 2000. An earlier time means "unknown", or counts from another year than 1970.
const TIME_MS_MIN: u64 = 946_684_800_000;

/// Times from 1973 to 5138 are below this number in milliseconds, and above it in any finer unit. So the
/// size of a number tells its unit.
const TIME_MS_LIMIT: f64 = 1e14;

/// The years 2000 to 2099 as spreadsheets count them, in days since 1900.
const SERIAL_DAYS: Range<f64> = 36_526.0..73_051.0;

const EXPECTED: &str = "expected a time such as 2026-12-01T20:15:00Z, or seconds since 1970";

/// The earliest time that is valid, so that all real activity wins over such a row.
const IF_UNKNOWN: &str = "If the time is unknown, use 2000-01-01T00:00:00Z";

/// Parses a value of `--zone`.
pub(super) fn parse_zone(text: &str) -> anyhow::Result<TimeZone> {
    let zone = DateTimeParser::new().parse_time_zone(text);
    zone.context("expected UTC, an offset such as +02:00, or a name such as Europe/Berlin (needs tzdata)")
}

/// Parses a date, or seconds, milliseconds, microseconds or nanoseconds since 1970. `zone` applies to a
/// date without one.
pub(super) fn parse_time(
    value: &Value,
    zone: Option<&TimeZone>,
    order: Option<DateOrder>,
) -> anyhow::Result<WallTime> {
    // A number whose separator is ambiguous is too small for a time under both conventions.
    let ms = if let Some(number) = to_number(value, None)? {
        ensure!(
            !value.as_str().is_some_and(|text| text.contains(['e', 'E'])),
            "a time with an exponent may have been rounded: export it with all its digits"
        );
        ensure!(
            !SERIAL_DAYS.contains(&number.value),
            "that looks like a spreadsheet's serial date: format the column as yyyy-mm-dd hh:mm:ss"
        );
        let mut candidates = [1e3, 1.0, 1e-3, 1e-6].into_iter().map(|factor| number.value * factor);
        round(candidates.find(|ms| *ms < TIME_MS_LIMIT).context(EXPECTED)?)
    } else {
        let time = parse_date(trim(value.as_str().context(EXPECTED)?), zone, order)?;
        u64::try_from(time.as_millisecond()).unwrap_or_default()
    };
    ensure!(ms >= TIME_MS_MIN, "that is before the year 2000: {EXPECTED}. {IF_UNKNOWN}");
    Ok(WallTime::from_ms(ms))
}

/// Whether a text is a time under some options.
pub(super) fn is_time(text: &str) -> bool {
    parse_time(&text.into(), Some(&TimeZone::UTC), None).map_or_else(|error| error.is::<Misread>(), |_| true)
}

fn parse_date(text: &str, zone: Option<&TimeZone>, order: Option<DateOrder>) -> anyhow::Result<Timestamp> {
    let named_utc = text.strip_suffix(" UTC").or_else(|| text.strip_suffix(" GMT"));
    // Some stores put a space before the offset.
    let text = named_utc.unwrap_or(text).replace(" +", "+").replace(" -", "-");
    let rewritten;
    let pieces = if let Ok(pieces) = Pieces::parse(&text) {
        pieces
    } else {
        rewritten = to_iso(&text, order)?.context(EXPECTED)?;
        let Ok(pieces) = Pieces::parse(&rewritten) else {
            bail!("the time ends in an unknown zone or other text: use an offset such as +02:00, or `--zone`")
        };
        pieces
    };
    let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
    if let Some(offset) = pieces.to_numeric_offset() {
        return Ok(offset.to_timestamp(local)?);
    }
    let own = if named_utc.is_some() { Some(TimeZone::UTC) } else { pieces.to_time_zone()? };
    let zone = own
        .as_ref()
        .or(zone)
        .context("no time zone: add `--zone UTC`, or another zone such as Europe/Berlin")?;
    let time = zone.to_ambiguous_timestamp(local);
    let is_skipped = matches!(time.offset(), AmbiguousOffset::Gap { .. });
    ensure!(!is_skipped, "that time does not exist in this time zone: check `--zone`");
    // Of an hour that the clocks repeated, the earlier one lets real activity win.
    Ok(time.earlier()?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::output::format_time;

    const TIME: WallTime = WallTime::from_ms(1_400_000_000_000);

    #[test]
    fn time_has_a_zone_or_counts_from_1970() {
        for value in [
            json!("2014-05-13T16:53:20Z"),
            json!("2014-05-13 18:53:20+02:00"),
            json!("2014-05-13 16:53:20+00"),
            json!("2014-05-13 16:53:20.000+0000"),
            json!("2014-05-13 11:23:20-0530"),
            json!("2014-05-13 16:53:20 UTC"),
            json!("2014-05-13 16:53:20.000000 +0000 UTC"),
            json!("2014-05-13 09:53:20.000 -0700"),
            json!("2014-05-13 18:53:20.0000000 +02:00"),
            json!("Tue, 13 May 2014 16:53:20 GMT"),
            json!("5/13/2014 6:53:20 PM +02:00"),
            json!("1,400,000,000"),
            json!(1_400_000_000),
            json!("1400000000"),
            json!(1_400_000_000_000_u64),
            json!("1400000000000.0"),
            json!("1400000000000000"),
            json!(1_400_000_000_000_000_000_u64),
        ] {
            assert_eq!(parse_time(&value, None, None).ok(), Some(TIME), "{value}");
        }
        assert_eq!(format_time(TIME), "2014-05-13T16:53:20Z");
    }

    #[test]
    fn placeholders_and_other_epochs_are_no_times() {
        for value in [
            json!("13.13.2014"),
            json!("0000-00-00 00:00:00"),
            json!("1970-01-01T00:00:00Z"),
            json!("0001-01-01T00:00:00Z"),
            json!("2014-05-13 16:53:20 CST"),
            json!(0),
            json!(-5),
            json!(true),
            // A spreadsheet has rounded it.
            json!("1.4E+12"),
            // A date, a spreadsheet's day, Apple's seconds since 2001, and the ticks of .NET.
            json!(20_140_513),
            json!(41_772.7),
            json!(421_692_800),
            json!(635_355_968_000_000_000_u64),
        ] {
            assert!(parse_time(&value, Some(&TimeZone::UTC), None).is_err(), "{value}");
        }
    }

    #[test]
    fn time_without_a_zone_needs_the_option() {
        let value = json!("2014-05-13 18:53:20");
        assert!(parse_time(&value, None, None).expect_err("no zone").to_string().contains("--zone"));
        // Berlin's rule, which needs no files of the system.
        let berlin = parse_zone("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        for zone in [&berlin, &parse_zone("+02:00").unwrap()] {
            assert_eq!(parse_time(&value, Some(zone), None).ok(), Some(TIME));
        }
        let winter = parse_time(&json!("2014-01-13 18:53:20"), Some(&berlin), None).unwrap();
        assert_eq!(format_time(winter), "2014-01-13T17:53:20Z");
        assert!(parse_time(&json!("2014-03-30 02:30:00"), Some(&berlin), None).is_err(), "it was skipped");
        assert_eq!(parse_time(&json!("2014-05-13T16:53:20Z"), Some(&berlin), None).ok(), Some(TIME));
    }
}
