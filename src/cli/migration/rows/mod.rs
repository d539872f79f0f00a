//! The rows of a file, in any of the formats, as the node reads them.

mod cell;
mod options;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use anyhow::{Context, anyhow, bail, ensure};
use playmark_core::playback::{COUNTS_FROM_MS, ImportRow, Imported, Progress};
use playmark_util::{clock::Clock, plural::counted};
use serde_json::Value;

use self::cell::Cell;
pub(super) use self::options::RowOptions;
use super::{
    batch::ROW_BYTES_MAX,
    columns::{Columns, Field},
    export::{ExportReader, REGISTER},
    ids::ID_REMEDY,
    input::Source,
    quoting::{one_line, quote_value},
    survey::{Doubt, Survey},
    table::{Record, Table},
    values::{Fields, Misread, format_position},
};
use crate::output::{format_time, print_note};

/// Maximum time by which a row may be ahead of this machine's clock, which may be behind. The node allows less.
const AHEAD_MS_MAX: u64 = 60_000;

/// The rows of a file, in their order.
///
/// None of them can be trusted until all are read without an error, and [`Self::check`] has passed.
pub(super) struct Rows<'a> {
    table: Table<'a>,
    export: ExportReader,
    columns: Columns,
    options: &'a RowOptions,
    /// The ids that `--profile` and `--content` replace.
    replaced_ids: BTreeMap<Field, Value>,
    /// Further rows of the last line.
    rest: VecDeque<Row>,
    /// The findings in the rows that were read.
    pub(super) survey: Survey,
}

/// A row of the other store.
#[derive(Debug)]
pub(super) struct Row {
    /// The row's line number in the file, starting at 1.
    pub(super) line: u64,
    /// The row's fields as they appear in the file.
    pub(super) fields: Fields,
    /// The parsed row, or the reason why it is not imported.
    pub(super) parsed: Result<Parsed, String>,
}

/// A valid row.
#[derive(Debug)]
pub(super) struct Parsed {
    /// The line for `POST /v1/import`.
    pub(super) json: String,
    /// What the node reads from that line.
    pub(super) row: ImportRow,
}

impl Iterator for Rows<'_> {
    type Item = anyhow::Result<Row>;

    fn next(&mut self) -> Option<anyhow::Result<Row>> {
        self.read().transpose()
    }
}

impl<'a> Rows<'a> {
    /// Reads a source from its start, and checks the header. The progress bar shows `message`.
    pub(super) fn open(
        source: &'a mut Source,
        message: &'static str,
        options: &'a RowOptions,
    ) -> anyhow::Result<Self> {
        let columns = Columns::new(&options.mappings)?;
        for field in columns.mapped.values() {
            let name = field.name();
            ensure!(
                options.new_id(*field).is_none(),
                "`--column {name}=…` has no effect with `--{name}`: remove one of them"
            );
        }
        let table = Table::open(source.read(message)?, &columns, options.table)?;
        if let Some(header) = table.header() {
            columns.check_header(header, options.required_fields())?;
        }
        Ok(Self {
            table,
            export: ExportReader::default(),
            columns,
            options,
            replaced_ids: BTreeMap::new(),
            rest: VecDeque::new(),
            survey: Survey::default(),
        })
    }

    /// Describes the format of the file.
    pub(super) fn format(&self) -> String {
        self.table.format()
    }

    /// Prints what is doubtful about the rows so far.
    pub(super) fn print_warnings(&self) {
        if self.table.title_lines() > 0 {
            let lines = counted(self.table.title_lines(), "line", "lines");
            print_note(format_args!("playmark: skipping {lines} above the header"));
        }
        self.survey.print_warnings();
    }

    /// Fails if the rows together show that they were misread. Call it after the last row.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        // A header was checked on opening.
        for (column, field) in self.columns.mapped.iter().filter(|_| self.table.header().is_none()) {
            ensure!(
                self.survey.columns.contains_key(column),
                "`--column {}={column}` has no effect: no row contains `{column}`",
                field.name()
            );
        }
        if let Some(example) = self.survey.rounded_id() {
            bail!("{example}: a spreadsheet has rounded this column's ids to 15 digits. {ID_REMEDY}");
        }
        if let Some(example) = self.survey.ambiguous_number(self.table.has_decimal_points()) {
            bail!(
                "{example}: that could be a decimal or a thousands separator. Add `--decimal point` if the \
                 file writes 2,467.5, or `--decimal comma` if it writes 2.467,5"
            );
        }
        if self.options.any_length { Ok(()) } else { self.survey.check_lengths() }
    }

    fn read(&mut self) -> anyhow::Result<Option<Row>> {
        while self.rest.is_empty() {
            let Some(Record { line, fields, error }) = self.table.read(&self.columns)? else {
                self.export.check_complete()?;
                return Ok(None);
            };
            if let Some(error) = error {
                // An export that was cut within a line also spoils the line after it.
                self.export.check_complete()?;
                self.add(Row { line, fields, parsed: Err(error) });
                continue;
            }
            let at_line = || format!("line {line}");
            for mut fields in self.export.read(fields).with_context(at_line)? {
                let parsed = match self.parse_row(line, &mut fields) {
                    Err(error) if error.is::<Misread>() => return Err(error.context(at_line())),
                    parsed => parsed.map_err(|error| one_line(&format!("{error:#}"))),
                };
                self.add(Row { line, fields, parsed });
            }
        }
        Ok(self.rest.pop_front())
    }

    fn add(&mut self, row: Row) {
        match &row.parsed {
            Ok(_) => self.survey.valid += 1,
            Err(reason) => self.survey.invalid.add(|| format!("line {}: {reason}", row.line)),
        }
        self.rest.push_back(row);
    }

    fn parse_row(&mut self, line: u64, fields: &mut Fields) -> anyhow::Result<Parsed> {
        // A node wrote these, so they are in the form of the request already.
        let mut request = if fields.get(REGISTER).is_some_and(Value::is_object) {
            fields.clone()
        } else {
            if self.table.header().is_none() {
                *fields = self.columns.flatten(fields)?;
            }
            self.convert(line, fields)?
        };
        self.replace_ids(&mut request)?;
        self.parse_request(line, &request)
    }

    /// Converts the columns of a row to the fields of `POST /v1/import`.
    fn convert(&mut self, line: u64, fields: &Fields) -> anyhow::Result<Fields> {
        let mut request = Fields::new();
        let mut first_error = None;
        // Continues after an invalid value, so that the survey sees all columns.
        for (column, value) in fields {
            let meaning = self.columns.meaning(column);
            self.survey.add_column(column, meaning);
            let Some(meaning) = meaning else { continue };
            let cell = Cell { line, column, meaning, value };
            let error = match cell.convert(self.options, &mut self.survey) {
                Ok(None) => continue,
                Ok(Some(new)) => match request.insert(meaning.field.json_name(), new.clone()) {
                    Some(old) if old != new => {
                        anyhow!("conflicts with another column: choose one with `--column`")
                    }
                    Some(_) | None => continue,
                },
                Err(error) if error.is::<Misread>() => return Err(error.context(cell.describe())),
                Err(error) => error,
            };
            first_error.get_or_insert(error.context(cell.describe()));
        }
        if let Some(error) = first_error {
            return Err(error);
        }
        for field in self.options.required_fields() {
            let name = field.name();
            ensure!(
                request.contains_key(&field.json_name()),
                "`{name}` is missing or null: see `--column {name}=COLUMN` and `--null`"
            );
        }
        Ok(request)
    }

    /// Applies `--profile` and `--content`. Each may rename one id, but must not merge several.
    fn replace_ids(&mut self, request: &mut Fields) -> anyhow::Result<()> {
        for field in [Field::Profile, Field::Content] {
            let Some(new_id) = self.options.new_id(field) else { continue };
            let name = field.name();
            let replaced = request.insert(name.into(), new_id.into());
            let Some(old_id) = replaced.filter(|id| !id.is_null()) else { continue };
            let first = self.replaced_ids.entry(field).or_insert_with(|| old_id.clone());
            if *first != old_id {
                bail!(Misread(format!(
                    "`--{name}` would merge {} and {} into one: import the rows of one id at a time",
                    quote_value(first),
                    quote_value(&old_id)
                )));
            }
        }
        Ok(())
    }

    /// Reads a request as the node will.
    fn parse_request(&mut self, line: u64, request: &Fields) -> anyhow::Result<Parsed> {
        let json = serde_json::to_string(request)?;
        let row = ImportRow::from_json(json.as_bytes())?;
        ensure!(json.len() <= ROW_BYTES_MAX, "the register exceeds {ROW_BYTES_MAX} bytes");
        ensure!(
            row.time <= Clock::wall().plus_ms(AHEAD_MS_MAX),
            "`time` is {}, in the future: fix the export or `--zone`",
            format_time(row.time)
        );
        if let Imported::Progress(progress) = &row.imported {
            self.check_progress(line, request, progress);
        }
        Ok(Parsed { json, row })
    }

    /// Notes values that are valid alone, but do not fit together.
    fn check_progress(&mut self, line: u64, request: &Fields, progress: &Progress) {
        let position_ms = progress.sample.position_ms;
        if progress.sample.duration_ms.is_some() {
            self.survey.within_length += usize::from(position_ms > 0);
            return;
        }
        let describe = || format!("line {line}: the position is {}", format_position(position_ms));
        if let Some(duration_ms) = request.get("duration_ms").and_then(Value::as_u64) {
            self.survey.add_doubt(Doubt::BeyondEnd, || {
                format!("{} of {}", describe(), format_position(duration_ms))
            });
        } else if progress.is_completed()
            && position_ms >= COUNTS_FROM_MS
            && !request.contains_key("completed")
        {
            self.survey.add_doubt(Doubt::WatchedWithoutLength, describe);
        }
    }
}
