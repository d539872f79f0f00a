//! Finds out whether the machine had time to spare.
//!
//! A node that waits for a core commits more writes at a time, and needs less CPU time for each. So on a full
//! machine, all nodes use about their fair share, whatever their work.

use std::{fs, time::Instant};

use anyhow::{Context, Result};

/// Minimum number of idle cores for figures that show the work of the nodes.
const SPARE_MIN: f64 = 0.1;

/// The idle time of all cores at one moment.
pub(crate) struct Machine {
    started_at: Instant,
    idle_s: f64,
}

impl Machine {
    pub(crate) fn watch() -> Result<Self> {
        Ok(Self { started_at: Instant::now(), idle_s: read_idle_s()? })
    }

    /// Mean number of idle cores since then.
    pub(crate) fn spare_cores(&self) -> Result<f64> {
        Ok((read_idle_s()? - self.idle_s) / self.started_at.elapsed().as_secs_f64())
    }
}

/// The paragraph that begins the results if they had too few spare cores. Otherwise empty.
pub(crate) fn warning(spare_cores: f64) -> &'static str {
    if spare_cores >= SPARE_MIN {
        return "";
    }
    "**The machine had no time to spare in this run, so its ratios prove little.** Repeat it on an idle machine, or with a\n\
     lower `--rate`.\n\n"
}

/// The second field of `/proc/uptime`: proc(5).
fn read_idle_s() -> Result<f64> {
    let uptime = fs::read_to_string("/proc/uptime")?;
    let (_, idle) = uptime.split_once(' ').context("/proc/uptime has no idle time")?;
    Ok(idle.trim().parse()?)
}
