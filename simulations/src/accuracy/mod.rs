//! Measures how often resume points are wrong, for a week of viewers in three regions.
//!
//! The other kinds of run check that replicas converge. In this one, viewers move between screens and
//! regions, pause, seek and restart. Players fail, or are offline with wrong clocks. Networks lose,
//! repeat and delay requests, and partitions separate the regions.
//!
//! What viewers do does not depend on any response, so six systems can handle the same requests.
//! One is the real admission, replica and reader. In the other five the last writer wins
//! (`baseline`). The oracle knows the real order of events.
//!
//! The correct answer is the last position of a sitting in which the viewer meant to watch, whatever
//! the rules say. So no rules are perfect: nobody can tell a start by mistake from a new beginning
//! while it lasts.
//!
//! Most titles are episodes of shows. The others are films, short titles, and recordings, whose length
//! grows (`catalogue`). Viewers also mark titles as watched or unwatched (`endings`). They expect the
//! right check marks, and one card for each show. What a viewer deletes must not come back (`questions`).
//!
//! A title may start at an old position, and not every viewer then looks for her place (`stale_starts`).
//!
//! The same week also runs without partitions, and with players that ask the unreachable regions
//! (`fallback_read`).
//!
//! Viewers of one *group* share three replicas. Groups are independent and run on all cores, with
//! the same partitions. The same seed gives the same figures.

mod baseline;
mod behaviour;
mod catalogue;
mod distributions;
mod endings;
mod event;
mod fallback_read;
mod questions;
mod regions;
mod screen;
mod stale_starts;
mod stats;
mod truth;
mod viewers;

use std::{
    num::NonZero,
    process::ExitCode,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};

use bugs::{Bug, plant};
pub use fallback_read::{FallbackReadComparison, Partitions};
pub use stats::{AccuracyStats, FAR_OFF_MS, SYSTEMS};

use self::viewers::ViewerGroup;

/// Number of viewers in a group.
const GROUP_VIEWERS: u64 = 20;
/// Maximum number of violations to print.
const VIOLATIONS_SHOWN_MAX: usize = 10;

/// A population of viewers.
#[derive(Clone, Copy, Debug)]
pub struct Population {
    /// Number of viewers, rounded up to whole groups.
    pub viewers: u64,
    /// Seed of all random choices.
    pub seed: u64,
    /// Whether viewers do more kinds of things, and players report less.
    pub has_habits: bool,
    /// Whether links between regions fail, and what players do then.
    pub partitions: Partitions,
    /// A bug to plant, for tests.
    pub bug: Option<Bug>,
}

impl Population {
    fn groups(self) -> u64 {
        self.viewers.div_ceil(GROUP_VIEWERS)
    }

    /// The flags of the command that simulates it.
    fn flags(self) -> String {
        let habits = if self.has_habits { " --habits" } else { "" };
        format!("--viewers {} --seed {}{habits}", self.viewers, self.seed)
    }

    /// Simulates a week. `progress` receives the number of finished groups and of all groups.
    ///
    /// # Panics
    /// If a replica or a player misbehaves: every group is a test.
    pub fn simulate(self, progress: impl Fn(u64, u64) + Sync) -> AccuracyStats {
        let next = AtomicU64::new(0);
        let done = AtomicU64::new(0);
        let groups = self.groups();
        let group_stats: Vec<_> = (0..groups).map(|_| Mutex::new(AccuracyStats::default())).collect();
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        thread::scope(|scope| {
            for _ in 0..cores {
                scope.spawn(|| {
                    plant(self.bug);
                    loop {
                        let number = next.fetch_add(1, Ordering::Relaxed);
                        let Some(stats) = usize::try_from(number).ok().and_then(|at| group_stats.get(at))
                        else {
                            break;
                        };
                        *stats.lock().expect("no worker panics while it holds the lock") =
                            ViewerGroup::new(self, number, GROUP_VIEWERS).run();
                        progress(done.fetch_add(1, Ordering::Relaxed) + 1, groups);
                    }
                });
            }
        });
        // Merge in the order of groups, so that timing does not matter.
        let mut all = AccuracyStats::default();
        for stats in group_stats {
            all.merge(&stats.into_inner().expect("no worker panics while it holds the lock"));
        }
        all
    }
}

/// Simulates a population and prints the results.
///
/// Fails if Playmark rejected a valid report, or returned something that was deleted.
pub fn print(population: Population) -> ExitCode {
    let stats = population.simulate(print_progress);
    println!("{}\n`cargo sim accuracy {}`: {}\n", stats.table(), population.flags(), stats.summary());
    report_violations(&stats.violations)
}

/// As [`print()`], for the same week with partitions, with partitions and fallback reads, and without
/// partitions.
pub fn print_fallback_read(population: Population) -> ExitCode {
    let comparison = FallbackReadComparison::simulate(population, print_progress);
    let command = format!("cargo sim accuracy --fallback-read {}", population.flags());
    println!("{}\n`{command}`: {}\n", comparison.table(), comparison.summary());
    report_violations(&comparison.violations())
}

fn print_progress(done: u64, total: u64) {
    if done * 10 / total != (done - 1) * 10 / total {
        eprintln!("{done} of {total} groups");
    }
}

/// Prints the first violations, and fails if there are any.
fn report_violations(violations: &[String]) -> ExitCode {
    for violation in violations.iter().take(VIOLATIONS_SHOWN_MAX) {
        println!("{violation}");
    }
    if violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
