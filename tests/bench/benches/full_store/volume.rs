//! An emulated network volume, which `tests/bench/volume/attach` mounts.

use std::{
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use clap::value_parser;

/// Number of profiles whose store takes a gigabyte.
const PROFILES_PER_GB: u32 = 37_000;

/// The disk of the nodes. A volume's defaults are the baseline of AWS's gp3.
#[derive(clap::Args)]
pub(crate) struct Disk {
    /// Runs the case on an emulated network volume.
    #[arg(long, global = true)]
    volume: bool,
    /// The volume's time per request, unless it is at a limit.
    #[arg(long, global = true, requires = "volume", default_value_t = 700)]
    latency_us: u32,
    /// The volume's limit of requests per second.
    #[arg(long, global = true, requires = "volume", default_value_t = 3_000, value_parser = value_parser!(u32).range(1..))]
    iops: u32,
    /// The volume's limit of throughput, for reads and writes together.
    #[arg(long, global = true, requires = "volume", default_value_t = 125, value_parser = value_parser!(u32).range(1..))]
    mib_per_s: u32,
    /// The volume's size, all of which takes memory. The default, 4 GB more than the store, has no room for a copy.
    #[arg(long, global = true, requires = "volume")]
    gb: Option<u32>,
}

/// A mounted volume. Dropping it removes it with all its files.
pub(crate) struct Volume {
    directory: PathBuf,
    script: Child,
}

impl Disk {
    /// Mounts a new volume for a store with this many profiles. Returns `None` without `--volume`.
    pub(crate) fn attach(&self, profiles: u32) -> Result<Option<Volume>> {
        if !self.volume {
            return Ok(None);
        }
        let gigabytes = self.gb.unwrap_or(profiles.div_ceil(PROFILES_PER_GB) + 4);
        let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/volume/attach"))
            .args([gigabytes, self.latency_us, self.iops, self.mib_per_s].map(|number| number.to_string()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        BufReader::new(script.stdout.take().context("it is piped")?).read_line(&mut line)?;
        ensure!(!line.is_empty(), "cannot mount the volume");
        Ok(Some(Volume { directory: line.trim_end().into(), script }))
    }

    /// Describes the disk for the record of a run.
    pub(crate) fn describe(&self) -> String {
        let Self { volume, latency_us, iops, mib_per_s, .. } = self;
        if *volume { format!("{latency_us} µs, {iops} IOPS, {mib_per_s} MiB/s") } else { "local".to_owned() }
    }
}

impl Volume {
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // Waiting closes the script's input first.
        let _ = self.script.wait();
    }
}
