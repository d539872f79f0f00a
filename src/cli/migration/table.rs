//! Reads the records of a text: a table with a header, or JSON lines.

use std::{
    collections::VecDeque,
    io::{self, BufRead, Cursor, Read},
    ops::Range,
};

use anyhow::{Context, anyhow, ensure};
use playmark_util::plural::counted;
use serde_json::Value;

use super::{input::Input, values::Fields};

/// The separators that a header may have, with their names.
const SEPARATORS: [(u8, &str); 4] = [(b'|', "bars"), (b';', "semicolons"), (b'\t', "tabs"), (b',', "commas")];

/// Maximum length of a line of JSON, or of a header. The titles of an export are much shorter.
const LINE_BYTES_MAX: u64 = 1024 * 1024;

/// The records of a text, in their order.
pub(super) enum Table {
    Separated {
        reader: Box<csv::Reader<Recorder>>,
        names: Vec<String>,
        separator: &'static str,
        escaping: Escaping,
        ends: LineEnds,
    },
    JsonLines {
        reader: Input,
        line: u64,
    },
}

/// How a table writes a separator within a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Escaping {
    /// As in CSV (RFC 4180).
    Quotes,
    /// As `mysql --batch` and PostgreSQL's text format do. A quote is an ordinary character.
    Backslashes,
}

/// How the lines of a table end. After a `\r`, the reader leaves the `\n` for the next record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LineEnds {
    Lf,
    CrLf,
}

/// A record of the text.
pub(super) struct Record {
    /// Number of its first line, from 1.
    pub(super) line: u64,
    /// The record's fields, or why it cannot be read.
    pub(super) fields: anyhow::Result<Fields>,
}

/// Keeps the bytes that the CSV reader has read, until their record is checked.
///
/// The check is needed because the CSV reader accepts any text, and guesses what a misplaced quote
/// means.
pub(super) struct Recorder {
    input: Input,
    delimiter: u8,
    unchecked: VecDeque<u8>,
    /// Position of the first of them in the input.
    offset: u64,
}

impl Recorder {
    fn new(input: Input, delimiter: u8) -> Self {
        Self { input, delimiter, unchecked: VecDeque::new(), offset: 0 }
    }

    /// Whether text follows the closing quote of a value in these bytes. Forgets them, and all before them.
    fn has_stray_quote(&mut self, record: Range<u64>) -> bool {
        let [start, end] = [record.start, record.end]
            .map(|byte| usize::try_from(byte - self.offset).expect("the bytes are in memory"));
        self.offset = record.end;
        let mut place = Place::Start;
        for byte in self.unchecked.drain(..end).skip(start) {
            let ends_value = byte == self.delimiter || byte == b'\r' || byte == b'\n';
            place = match (place, byte) {
                (Place::Quoted, b'"') => Place::AfterQuote,
                (Place::Quoted, _) | (Place::Start | Place::AfterQuote, b'"') => Place::Quoted,
                _ if ends_value => Place::Start,
                (Place::Start | Place::Unquoted, _) | (Place::AfterQuote, b' ') => Place::Unquoted,
                (Place::AfterQuote, _) => return true,
            };
        }
        false
    }
}

/// A place within a value.
#[derive(Clone, Copy)]
enum Place {
    Start,
    Unquoted,
    Quoted,
    /// After a quote that closes the value, unless another follows.
    AfterQuote,
}

impl Read for Recorder {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        self.unchecked.extend(&buffer[..length]);
        Ok(length)
    }
}

impl Table {
    /// Recognises the format by the first line: JSON if it starts with a brace, and else a header.
    pub(super) fn open(mut input: Input) -> anyhow::Result<Self> {
        let mut start = Vec::new();
        while start.trim_ascii().is_empty() {
            let length = input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut start)?;
            ensure!(length > 0, "input is empty");
        }
        let ends = if start.ends_with(b"\r\n") { LineEnds::CrLf } else { LineEnds::Lf };
        let first = start.trim_ascii().to_vec();
        let reader: Input = Box::new(Cursor::new(start).chain(input));
        ensure!(
            !first.starts_with(b"[") && first != b"{",
            "input is a single JSON document: put each row on its own line, for example with `jq -c '.[]'`"
        );
        if first.starts_with(b"{") {
            return Ok(Self::JsonLines { reader, line: 0 });
        }
        let most = SEPARATORS.into_iter().max_by_key(|(byte, _)| first.split(|other| other == byte).count());
        let (delimiter, separator) = most.expect("there are separators");
        let has_quotes = delimiter != b'\t' || first.starts_with(b"\"");
        let escaping = if has_quotes { Escaping::Quotes } else { Escaping::Backslashes };
        let mut reader = csv::ReaderBuilder::new()
            .delimiter(delimiter)
            .quoting(has_quotes)
            .from_reader(Recorder::new(reader, delimiter));
        let mut names = Vec::new();
        for name in reader.headers()? {
            let name = name.trim().to_lowercase();
            ensure!(name.is_empty() || !names.contains(&name), "duplicate column `{name}` in the header");
            names.push(name);
        }
        Ok(Self::Separated { reader: Box::new(reader), names, separator, escaping, ends })
    }

    /// The names in the header. JSON lines have none.
    pub(super) fn header(&self) -> Option<&[String]> {
        match self {
            Self::Separated { names, .. } => Some(names),
            Self::JsonLines { .. } => None,
        }
    }

    /// Describes the format.
    pub(super) fn format(&self) -> String {
        match self {
            Self::Separated { separator, .. } => format!("a table, separated by {separator}"),
            Self::JsonLines { .. } => "JSON lines".to_owned(),
        }
    }

    /// Reads the next record. After an error, the rest cannot be read.
    pub(super) fn read(&mut self) -> io::Result<Option<Record>> {
        match self {
            Self::Separated { reader, names, escaping, ends, .. } => {
                read_separated(reader, names, *escaping, *ends)
            }
            Self::JsonLines { reader, line } => read_json(reader, line),
        }
    }
}

fn read_separated(
    reader: &mut csv::Reader<Recorder>,
    names: &[String],
    escaping: Escaping,
    ends: LineEnds,
) -> io::Result<Option<Record>> {
    let mut record = csv::StringRecord::new();
    let start = reader.position().line();
    let start_byte = reader.position().byte();
    let result = reader.read_record(&mut record);
    let end_byte = reader.position().byte();
    let has_stray_quote =
        reader.get_mut().has_stray_quote(start_byte..end_byte) && escaping == Escaping::Quotes;
    let fields = match result {
        Ok(false) => return Ok(None),
        Err(error) if error.is_io_error() => return Err(error.into()),
        _ if has_stray_quote => Err(anyhow!(
            "invalid CSV: quotes must be doubled, not backslash-escaped. Export as shown in \
             docs/guides/migration.md, for example with `mariadb --batch` instead of `INTO OUTFILE`"
        )),
        Ok(true) => {
            let values = record.iter().map(|text| match escaping {
                Escaping::Quotes => Value::from(text),
                Escaping::Backslashes => Value::from(unescape(text)),
            });
            Ok(names.iter().cloned().zip(values).collect())
        }
        Err(error) if matches!(error.kind(), csv::ErrorKind::Utf8 { .. }) => {
            Err(anyhow!("the line is not UTF-8: convert the file with `iconv`"))
        }
        Err(_) => {
            let values = counted(record.len(), "value", "values");
            Err(anyhow!("the line has {values}, but the header has {}", names.len()))
        }
    };
    // The reader skips line breaks before a record, so `start` may be too early. Count back from its end.
    let breaks = record.as_slice().matches('\n').count() as u64 + u64::from(ends == LineEnds::Lf);
    let line = start.max(reader.position().line().saturating_sub(breaks));
    Ok(Some(Record { line, fields }))
}

/// Replaces the escapes of a table with tabs. Others stay, such as the `\N` of a null.
fn unescape(text: &str) -> String {
    if !text.contains('\\') {
        return text.to_owned();
    }
    let parts = text
        .split(r"\\")
        .map(|part| part.replace(r"\t", "\t").replace(r"\n", "\n").replace(r"\r", "\r").replace(r"\0", "\0"));
    parts.collect::<Vec<_>>().join(r"\")
}

fn read_json(reader: &mut Input, line: &mut u64) -> io::Result<Option<Record>> {
    loop {
        let mut text = Vec::new();
        let length = reader.take(LINE_BYTES_MAX).read_until(b'\n', &mut text)?;
        if length == 0 {
            return Ok(None);
        }
        *line += 1;
        if length as u64 == LINE_BYTES_MAX {
            let error =
                format!("line {line} exceeds 1 MB: put each row on its own line, for example with `jq -c`");
            return Err(io::Error::other(error));
        }
        if !text.trim_ascii().is_empty() {
            let fields = serde_json::from_slice(&text).context("the line is not a JSON object");
            return Ok(Some(Record { line: *line, fields }));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The lines and fields of a text. An error is a string.
    fn read(text: &'static str) -> anyhow::Result<Vec<(u64, Value)>> {
        let mut table = Table::open(Box::new(text.as_bytes()))?;
        let mut records = Vec::new();
        while let Some(Record { line, fields }) = table.read()? {
            records.push((line, fields.map_or_else(|error| error.to_string().into(), Value::Object)));
        }
        Ok(records)
    }

    #[test]
    fn csv_has_a_header_quotes_and_line_numbers() {
        let records = read("Profile, time_ms\nada,5\n\"a\"\"\nb\",6\nada\nbo,7\n").unwrap();
        assert_eq!(records[0], (2, json!({"profile": "ada", "time_ms": "5"})));
        assert_eq!(records[1], (3, json!({"profile": "a\"\nb", "time_ms": "6"})));
        assert_eq!(records[2], (5, json!("the line has 1 value, but the header has 2")));
        assert_eq!(records[3], (6, json!({"profile": "bo", "time_ms": "7"})));
    }

    #[test]
    fn quotes_after_backslashes_are_rejected_unless_they_are_csv() {
        let text = concat!(
            "a,b\n",
            r#""Say \"Hi\"",1"#,
            "\n",
            r#"2,"{\"sub\":\"de\"}""#,
            "\n",
            r#""{""title"":""\""M\""""}",7" disc"#,
        );
        let records = read(text).unwrap();
        for (_, error) in &records[..2] {
            assert!(error.as_str().is_some_and(|error| error.contains("invalid CSV")), "{records:?}");
        }
        assert_eq!(records[2], (4, json!({"a": r#"{"title":"\"M\""}"#, "b": "7\" disc"})));
    }

    #[test]
    fn line_numbers_count_empty_lines_and_any_line_end() {
        for text in ["a\n1\n\n2\n3", "a\r\n1\r\n\r\n2\r\n3"] {
            let lines: Vec<_> = read(text).unwrap().into_iter().map(|(line, _)| line).collect();
            assert_eq!(lines, [2, 4, 5], "{text:?}");
        }
    }

    #[test]
    fn header_decides_the_separator() {
        for text in ["a;b\n1,5;2\n", "a|b\r\n1,5|2\r\n", "a\tb\n1,5\t2\n", "\"a\"\t\"b\"\n\"1,5\"\t2\n"] {
            assert_eq!(read(text).unwrap(), [(2, json!({"a": "1,5", "b": "2"}))], "{text}");
        }
    }

    #[test]
    fn table_with_tabs_has_backslashes_instead_of_quotes() {
        let records = read("a\tb\n\"M\" (1931\tc:\\\\new\\tx\n\\N\t2\n").unwrap();
        assert_eq!(records[0].1, json!({"a": "\"M\" (1931", "b": "c:\\new\tx"}));
        assert_eq!(records[1].1, json!({"a": "\\N", "b": "2"}));
    }

    #[test]
    fn json_lines_have_line_numbers() {
        let records = read("\n{\"a\": 1}\n\n{\"a\": \n{}").unwrap();
        assert_eq!((&records[0], &records[2]), (&(2, json!({"a": 1})), &(5, json!({}))));
        assert!(records[1].0 == 4 && records[1].1.is_string(), "{records:?}");
    }

    #[test]
    fn text_without_rows_is_refused_with_a_remedy() {
        for (text, expected) in
            [("\n", "empty"), ("[{}]", "jq"), ("{\n\"Items\"", "jq"), ("a,b,A\n", "duplicate column")]
        {
            let error = read(text).expect_err("no rows").to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
