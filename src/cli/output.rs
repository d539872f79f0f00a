//! Prints without a panic, and without codes that control the terminal. Also formats tables and times.
//!
//! Only line breaks and tabs pass. A caller that prints text from outside quotes or escapes those, so that the
//! text cannot forge a line.
//!
//! `println!` panics if its write fails: the disk under a redirection is full, or the reader of a pipe has
//! ended. The process would then end with code 101, wherever it is. So a lint forbids these macros.

use std::{
    fmt::Display,
    io::{self, Write},
};

use anyhow::Context;
use jiff::Timestamp;
use playmark_core::crdt::WallTime;
use playmark_util::text::escape_lines;

/// Prints a text to the standard output. A command fails if its result does not arrive.
pub(super) fn print(text: impl Display) -> anyhow::Result<()> {
    let mut output = io::stdout().lock();
    let written = output.write_all(escape_lines(&text.to_string()).as_bytes());
    written.and_then(|()| output.flush()).context("cannot write to standard output")
}

/// Like [`print`], with a line break.
pub(super) fn print_line(text: impl Display) -> anyhow::Result<()> {
    print(format_args!("{text}\n"))
}

/// Prints a line to the standard error. If that fails, there is no place left to report it.
pub(super) fn print_note(text: impl Display) {
    let _ = writeln!(io::stderr(), "{}", escape_lines(&text.to_string()));
}

/// Formats rows in aligned columns.
pub(super) fn format_table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> String {
    let mut text = String::new();
    for row in rows {
        let mut cells = Vec::new();
        for (column, value) in row.iter().enumerate() {
            let width = rows.iter().map(|row| row[column].len()).max().unwrap_or_default();
            cells.push(format!("{value:width$}"));
        }
        text += cells.join("  ").trim_end();
        text.push('\n');
    }
    text
}

/// Formats milliseconds in a unit that suits their size, such as `2.5 s` or `36 h`.
pub(super) fn format_duration(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..120_000 => format!("{}.{} s", ms / 1_000, ms % 1_000 / 100),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        7_200_000..172_800_000 => format!("{} h", ms / 3_600_000),
        _ => format!("{} d", ms / 86_400_000),
    }
}

/// Formats a time in UTC, to the second.
pub(super) fn format_time(time: WallTime) -> String {
    format!("{:.0}", to_timestamp(time))
}

/// Converts a time for printing. One beyond the year 9999 becomes the latest that can be printed.
pub(super) fn to_timestamp(time: WallTime) -> Timestamp {
    let time = i64::try_from(time.as_ms()).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.unwrap_or(Timestamp::MAX)
}
