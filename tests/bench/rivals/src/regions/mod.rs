//! Compares designs in three distant regions, with viewers in real time.
//!
//! Each round runs a [`trial`] of each of the [`designs`], whose regions the [`wan`] links. Only one design
//! runs at a time. [`page`] has the tables.

mod designs;
mod page;
mod trial;
mod wan;

use std::{fs, io::Write, path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use clap::ValueEnum;

use self::{
    designs::Kind,
    page::Results,
    trial::Trial,
    wan::{Region, Wan},
};

/// The region that is isolated, and that crashes.
const ISOLATED: Region = Region::Eu;

/// Time between two reports of a viewer.
const INTERVAL: Duration = Duration::from_secs(1);

/// Mean time until a viewer pauses, seeks or changes the title.
const ACTION_INTERVAL: Duration = Duration::from_mins(2);

/// Number of viewers in a region. The evening peak is in `eu`.
const fn count_viewers(region: Region) -> usize {
    match region {
        Region::Eu => 6_000,
        Region::Us | Region::Ap => 100,
    }
}

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Number of rounds. The tables show the median and the range.
    #[arg(long, default_value_t = 1)]
    rounds: usize,
    /// Measures only these designs.
    #[arg(long, value_delimiter = ',')]
    designs: Vec<Kind>,
    /// Appends each result to this file, and skips the rounds that it has. So an interrupted run can continue.
    #[arg(long, value_name = "FILE")]
    results: Option<PathBuf>,
    /// Writes all results in that file into docs/evidence/comparison.md.
    #[arg(long, requires = "results")]
    write: bool,
}

/// Measures the designs in turns, and prints the tables.
pub(crate) async fn compare(options: &Options) -> Result<()> {
    let mut trials = options.read_results()?;
    let wan = Wan::start()?;
    let rounds = options.rounds;
    for round in 1..=rounds {
        for &kind in Kind::value_variants() {
            let is_known = trials.iter().any(|trial| (trial.design, trial.round) == (kind, round));
            let is_chosen = options.designs.is_empty() || options.designs.contains(&kind);
            if is_known || !is_chosen {
                continue;
            }
            eprintln!("round {round} of {rounds}: {}", kind.name());
            let trial = trial::run(kind, round, &wan).await.context(kind.name())?;
            options.append_result(&trial)?;
            trials.push(trial);
        }
    }
    let results = Results::new(trials);
    println!("{}", results.tables());
    if options.write {
        results.write_page()?;
    }
    Ok(())
}

impl Options {
    fn read_results(&self) -> Result<Vec<Trial>> {
        let Some(file) = self.results.as_ref().filter(|file| file.exists()) else { return Ok(Vec::new()) };
        let name = file.display();
        let parse =
            |line: &str| serde_json::from_str(line).with_context(|| format!("{name} is not a results file"));
        fs::read_to_string(file)?.lines().map(parse).collect()
    }

    fn append_result(&self, trial: &Trial) -> Result<()> {
        let Some(file) = &self.results else { return Ok(()) };
        let mut file = fs::OpenOptions::new().create(true).append(true).open(file)?;
        Ok(writeln!(file, "{}", serde_json::to_string(trial)?)?)
    }
}
