//! Compares designs in three distant regions, with viewers in real time.
//!
//! Each round runs a [`trial`] of each of the [`designs`], whose regions the [`wan`] links. Only one design
//! runs at a time. [`page`] has the tables.

mod designs;
mod page;
mod travellers;
mod trial;
mod wan;

use std::{fs, io::Write, path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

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

const SHORT_PARTITION: Duration = Duration::from_mins(1);
const LONG_PARTITION: Duration = Duration::from_mins(5);

/// How many viewers are watching.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Load {
    /// 1,000 viewers per region.
    Light,
    /// An evening peak of 6,000 viewers in `eu`, and 100 in each other region.
    Peak,
}

impl Load {
    fn viewers(self, region: Region) -> usize {
        match (self, region) {
            (Self::Light, _) => 1_000,
            (Self::Peak, Region::Eu) => 6_000,
            (Self::Peak, _) => 100,
        }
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
    /// How many viewers are watching.
    #[arg(long, value_enum, default_value_t = Load::Light)]
    load: Load,
    /// Also isolates a region for five minutes, under the light load.
    #[arg(long)]
    long_partition: bool,
    /// Appends each result to this file, and skips the rounds that it has. So an interrupted run can continue.
    #[arg(long, value_name = "FILE")]
    results: Option<PathBuf>,
    /// Writes all results in that file into `docs/evidence`, as tables and a chart.
    #[arg(long, requires = "results")]
    write: bool,
}

/// Measures the designs in turns, and prints the tables.
pub(crate) async fn compare(options: &Options) -> Result<()> {
    let mut trials = options.read_results()?;
    let wan = Wan::start()?;
    let Options { rounds, load, .. } = *options;
    let partitions: &[_] = match load {
        Load::Light if options.long_partition => &[SHORT_PARTITION, LONG_PARTITION],
        Load::Light => &[SHORT_PARTITION],
        // Catching up at the peak would mostly measure how little CPU time this machine can spare.
        Load::Peak => &[],
    };
    for round in 1..=rounds {
        for &kind in Kind::value_variants() {
            let is_known =
                trials.iter().any(|trial| (trial.design, trial.load, trial.round) == (kind, load, round));
            let is_chosen = options.designs.is_empty() || options.designs.contains(&kind);
            if is_known || !is_chosen {
                continue;
            }
            eprintln!("round {round} of {rounds}: {}", kind.name());
            let trial = trial::run(kind, round, load, partitions, &wan).await.context(kind.name())?;
            options.append_result(&trial)?;
            trials.push(trial);
        }
    }
    let results = Results::new(trials);
    println!("{}", results.tables());
    if options.write {
        results.write_pages()?;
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
