//! `playmark import`: stores the rows of a file, with their own event times.

use std::{
    fs,
    path::{Path, PathBuf},
    thread::scope,
    time::UNIX_EPOCH,
};

use anyhow::{Context, anyhow, bail};
use clap::Args;
use playmark_http::{
    api::{IMPORT_ROWS_MAX, ImportResult},
    listener::BODY_BYTES_MAX,
};
use playmark_util::plural::counted;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    CONCURRENT_REQUESTS, dry_run,
    input::is_stream,
    rejected::RejectedList,
    rows::{Row, RowOptions, Rows},
};
use crate::{
    Failure,
    client::{Client, OneNode, run_parallel},
    files::write_atomically,
    output::{print_line, print_note},
};

/// Maximum length of a row as JSON, from the limits of its fields. A state can grow sixfold by escapes.
const ROW_BYTES_MAX: usize = 10 * 1024;

/// Flags of `playmark import`.
#[derive(Args, Debug)]
pub(crate) struct ImportFlags {
    /// A table with a header, JSON lines or a profile export, optionally compressed with gzip or
    /// Zstandard. Use `-` for stdin.
    file: PathBuf,
    /// Show how the file would be parsed without storing anything. No node is needed.
    #[arg(long)]
    dry_run: bool,
    /// Where to write rejected rows. Default: FILE.rejected, or stderr when reading a stream.
    #[arg(long, value_name = "FILE")]
    rejected: Option<PathBuf>,
    #[command(flatten)]
    options: RowOptions,
    #[command(flatten)]
    node: OneNode,
}

/// An import that is running.
struct Import {
    checkpoint: Checkpoint,
    /// `None` for a stream, and if the file cannot be written.
    checkpoint_path: Option<PathBuf>,
    rejected: RejectedList,
}

/// The part of an import that is stored. Its file exists only while the import is incomplete.
#[derive(Serialize, Deserialize, Default, Debug)]
struct Checkpoint {
    /// The version of the imported file, and the destination of its rows.
    import: String,
    /// Number of rows, whatever their results.
    rows: usize,
    stored: usize,
    unchanged: usize,
    rejected: usize,
    /// Line and reason of the first rejected row.
    first_rejected: Option<String>,
}

/// The rows of a request, and its body.
#[derive(Default)]
struct Batch {
    /// Includes invalid rows, which are not sent.
    rows: Vec<Row>,
    body: String,
}

/// Imports a file, and prints a summary. Continues an interrupted import.
pub(crate) fn run(flags: &ImportFlags) -> Result<(), Failure> {
    let file = &flags.file;
    let mut rows = Rows::open(file, &flags.options).map_err(Failure::Usage)?;
    if flags.dry_run {
        return Ok(dry_run::run(file, rows, &flags.options)?);
    }
    if !is_stream(file) {
        rows.find_mapped_columns().context("nothing was imported")?;
        rows = Rows::open(file, &flags.options)?;
    }
    let node = flags.node.connect()?;
    let mut import = Import::start(flags, &node).map_err(Failure::Usage)?;
    let result = import.send_all(&node, file, &mut rows);
    rows.survey.print_warnings();
    if let Err(error) = result {
        let hint = "the import is incomplete; run the same command again to continue";
        return Err(if import.checkpoint.rows > 0 { error.context(hint) } else { error }.into());
    }
    let Checkpoint { rows, stored, unchanged, rejected, first_rejected, .. } = import.checkpoint;
    print_line(format_args!(
        "{}: {}: {stored} stored, {unchanged} unchanged, {rejected} rejected",
        file.display(),
        counted(rows, "row", "rows")
    ))?;
    let Some(first_rejected) = first_rejected else { return Ok(()) };
    let list = import.rejected.path().map_or("the output above".into(), Path::to_string_lossy);
    let rows_were = counted(rows, "row was", "rows were");
    Err(anyhow!(
        "{rejected} of {rows_were} rejected, the first on {first_rejected}; see {list} for the full list"
    )
    .into())
}

impl Import {
    /// Continues the same import, or starts at the first row.
    fn start(flags: &ImportFlags, node: &Client) -> anyhow::Result<Self> {
        let ImportFlags { file, options, .. } = flags;
        let mut checkpoint = Checkpoint::default();
        let mut checkpoint_path = None;
        let mut rejected_path = flags.rejected.clone();
        if !is_stream(file) {
            let metadata = fs::metadata(file)?;
            let modified_ms = metadata.modified()?.duration_since(UNIX_EPOCH)?.as_millis();
            let import =
                format!("{} bytes of {modified_ms} ms to {}, {options:?}", metadata.len(), node.address());
            let path = file.with_added_extension("progress");
            checkpoint = Checkpoint::load(&path, import);
            checkpoint_path = Some(path);
            if rejected_path.is_none() {
                let path = file.with_added_extension("rejected");
                if checkpoint.rows == 0 {
                    // From an earlier import. If it cannot be removed, it cannot be written either.
                    let _ = fs::remove_file(&path);
                }
                rejected_path = Some(path);
            }
        }
        Ok(Self { checkpoint, checkpoint_path, rejected: RejectedList::new(rejected_path) })
    }

    fn send_all(&mut self, node: &Client, file: &Path, rows: &mut Rows) -> anyhow::Result<()> {
        for row in rows.take(self.checkpoint.rows) {
            row?;
        }
        let mut batches = read_batches(rows)?;
        if is_stream(file) {
            rows.check_mappings().context(
                "nothing was imported; if a column only appears in later rows, import from a file",
            )?;
        }
        if self.checkpoint.rows == 0 {
            check_start(&batches, rows)?;
        }
        while !batches.is_empty() {
            // Reads the next rows while the node stores these.
            let (results, next) = scope(|scope| {
                let sending = scope.spawn(|| run_parallel(batches, |batch| (batch.send(node), batch.rows)));
                let next = read_batches(rows);
                (sending.join().expect("requests do not panic"), next)
            });
            for (result, rows) in results {
                self.record(rows, result?)?;
            }
            self.save();
            batches = next?;
        }
        if let Some(path) = &self.checkpoint_path
            && path.exists()
        {
            fs::remove_file(path)?;
        }
        Ok(())
    }

    /// Counts the rows of a request, and lists the rejected ones.
    fn record(&mut self, mut rows: Vec<Row>, result: ImportResult) -> anyhow::Result<()> {
        let mut sent: Vec<_> = rows.iter_mut().filter(|row| row.parsed.is_ok()).collect();
        for item in result.rejected {
            let row = sent.get_mut(item.line - 1).context("the node rejected a row that was not sent")?;
            let reason = item.problem.get("detail").and_then(Value::as_str).unwrap_or_default();
            row.parsed = Err(reason.to_owned());
        }
        let checkpoint = &mut self.checkpoint;
        checkpoint.rows += rows.len();
        checkpoint.stored += result.stored;
        checkpoint.unchanged += result.unchanged;
        for Row { line, fields, parsed } in rows {
            let Err(reason) = parsed else { continue };
            checkpoint.first_rejected.get_or_insert_with(|| format!("line {line}: {reason}"));
            checkpoint.rejected += 1;
            self.rejected.add(line, &reason, fields);
        }
        Ok(())
    }

    /// Saves the progress. Without it, a second run only takes longer, so a failure does not end the import.
    fn save(&mut self) {
        self.rejected.flush();
        let Some(path) = &self.checkpoint_path else { return };
        let json = serde_json::to_string(&self.checkpoint).expect("numbers and texts can be encoded");
        if let Err(error) = write_atomically(path, &json) {
            print_note(format_args!("playmark: {error:#}; if interrupted, the import will start over"));
            self.checkpoint_path = None;
        }
    }
}

impl Checkpoint {
    fn load(path: &Path, import: String) -> Self {
        if let Ok(json) = fs::read(path)
            && let Ok(saved) = serde_json::from_slice::<Self>(&json)
            && saved.import == import
        {
            let rows = counted(saved.rows, "row", "rows");
            let path = path.display();
            print_note(format_args!("playmark: resuming after {rows}; to start over, delete {path}"));
            return saved;
        }
        Self { import, ..Self::default() }
    }
}

/// Reads the requests that are sent at the same time. Returns none at the end of the file.
fn read_batches(rows: &mut Rows) -> anyhow::Result<Vec<Batch>> {
    let mut batches = Vec::new();
    while batches.len() < CONCURRENT_REQUESTS {
        let batch = Batch::read(rows)?;
        if batch.rows.is_empty() {
            break;
        }
        batches.push(batch);
    }
    Ok(batches)
}

/// Stops before anything is stored if the first rows show that an option is missing or wrong.
fn check_start(batches: &[Batch], rows: &Rows) -> anyhow::Result<()> {
    if batches.iter().all(|batch| batch.body.is_empty())
        && let Some(Row { line, parsed: Err(reason), .. }) =
            batches.iter().flat_map(|batch| &batch.rows).next()
    {
        let count: usize = batches.iter().map(|batch| batch.rows.len()).sum();
        let rows_are = if count == 1 { "row is".to_owned() } else { format!("{count} rows are") };
        bail!("nothing was imported because the first {rows_are} invalid: line {line}: {reason}");
    }
    if let Some(error) = rows.survey.column_error() {
        bail!("nothing was imported because {error}");
    }
    Ok(())
}

impl Batch {
    /// Reads the rows of the next request.
    fn read(rows: &mut Rows) -> anyhow::Result<Self> {
        let mut batch = Self::default();
        while batch.rows.len() < IMPORT_ROWS_MAX && batch.body.len() + ROW_BYTES_MAX <= BODY_BYTES_MAX {
            let Some(row) = rows.next().transpose()? else { break };
            if let Ok(parsed) = &row.parsed {
                batch.body += &parsed.json;
                batch.body.push('\n');
            }
            batch.rows.push(row);
        }
        Ok(batch)
    }

    fn send(&self, node: &Client) -> anyhow::Result<ImportResult> {
        if self.body.is_empty() {
            return Ok(ImportResult::default());
        }
        node.post_idempotent("/v1/import", "application/x-ndjson", &self.body)
    }
}
