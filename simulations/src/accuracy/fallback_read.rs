//! Fallback reads: players ask the regions that their node cannot reach. Measures what viewers gain.
//!
//! A player sends its request for a session to each region that its node names, once. It takes the answer with the
//! greatest [`AnswerVersion`](playmark_core::playback::AnswerVersion), and goes on under that answer's token.
//! Players reach every region: only the links between regions fail.
//!
//! All regions answer at the instant of the first answer. So they lack what reaches them in the next 3 s, for which a
//! real player would wait.

use std::fmt::Write;

use super::{
    AccuracyStats, Population, SYSTEMS,
    catalogue::Programme,
    distributions::LOST_PERCENT,
    questions::{REOPENING, REOPENING_CHANGED, REOPENING_DELIVERED},
    viewers::ViewerGroup,
};
use crate::{network::chance, time::SimTime};

/// Whether links between regions fail, and what players do then.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Partitions {
    /// Links fail, and players ask one node.
    WithoutFallbackRead,
    /// Links fail, and players also ask the regions that their node names.
    WithFallbackRead,
    /// No link fails.
    Never,
}

/// The answers that a player has when it opens a title.
#[derive(Debug)]
pub(super) struct Answers {
    /// The regions that have answered, the first one first.
    pub(super) nodes: Vec<usize>,
    /// The one with the greatest version.
    pub(super) winner: usize,
}

impl Answers {
    /// The answer of one region.
    pub(super) fn only(node: usize) -> Self {
        Self { nodes: vec![node], winner: node }
    }
}

impl ViewerGroup {
    /// Collects the answers of a player that opens a title at a node.
    pub(super) fn collect_answers(&mut self, node: usize, programme: &Programme, at: SimTime) -> Answers {
        let mut answers = Answers::only(node);
        self.stats.openings += 1;
        if self.partitions != Partitions::WithFallbackRead {
            return answers;
        }
        let unreachable = self.regions.unreachable(node, at);
        self.stats.fallback_reads += u64::from(!unreachable.is_empty());
        for other in unreachable {
            let is_request_lost = chance(&mut self.fallback_read_rng, LOST_PERCENT);
            let is_response_lost = chance(&mut self.fallback_read_rng, LOST_PERCENT);
            if is_request_lost || is_response_lost {
                continue;
            }
            answers.nodes.push(other);
            if self.regions.version(other, programme) > self.regions.version(answers.winner, programme) {
                answers.winner = other;
            }
        }
        answers
    }
}

/// The results of the same viewers in three weeks.
#[derive(Debug)]
pub struct FallbackReadComparison {
    /// Links fail, and players ask one node.
    pub with_partitions: AccuracyStats,
    /// Links fail, and players make fallback reads.
    pub with_fallback_read: AccuracyStats,
    /// No link fails.
    pub without_partitions: AccuracyStats,
}

impl FallbackReadComparison {
    /// The questions of a player that opens a title. They are asked whatever the links do.
    pub const QUESTIONS: [&str; 3] = [REOPENING, REOPENING_DELIVERED, REOPENING_CHANGED];

    /// Simulates the three weeks. Ignores the population's `partitions`.
    ///
    /// # Panics
    /// If the viewers behave differently in them.
    pub fn simulate(population: Population, progress: impl Fn(u64, u64) + Sync) -> Self {
        let simulate = |partitions| Population { partitions, ..population }.simulate(&progress);
        let with_partitions = simulate(Partitions::WithoutFallbackRead);
        let with_fallback_read = simulate(Partitions::WithFallbackRead);
        let without_partitions = simulate(Partitions::Never);
        for other in [&with_fallback_read, &without_partitions] {
            assert_eq!(other.summary(), with_partitions.summary(), "no answer changes what viewers do");
        }
        Self { with_partitions, with_fallback_read, without_partitions }
    }

    /// The Markdown table for the docs: numbers of answers that are over 1 s off, and over 90 s.
    pub(super) fn table(&self) -> String {
        let mut table = String::from(
            "| | answers | with partitions | with partitions and fallback reads | without partitions |\n|---|---|---|---|---|\n",
        );
        for question in Self::QUESTIONS {
            self.write_row(&mut table, question, question, 0);
        }
        let best = format!("{REOPENING}, in the design \"{}\"", SYSTEMS[1]);
        self.write_row(&mut table, &best, REOPENING, 1);
        table
    }

    fn write_row(&self, table: &mut String, name: &str, question: &str, system: usize) {
        let _ = write!(table, "| {name} | {} |", self.with_partitions.answers(question));
        for stats in [&self.with_partitions, &self.with_fallback_read, &self.without_partitions] {
            let _ = write!(table, " {} |", stats.count_cell(question, system));
        }
        table.push('\n');
    }

    pub(super) fn summary(&self) -> String {
        let AccuracyStats { openings, fallback_reads, .. } = self.with_fallback_read;
        format!("players opened a title {openings} times, and made {fallback_reads} fallback reads.")
    }

    /// What Playmark must never do, in any of the weeks.
    pub fn violations(&self) -> Vec<String> {
        let weeks = [&self.with_partitions, &self.with_fallback_read, &self.without_partitions];
        weeks.iter().flat_map(|stats| stats.violations.clone()).collect()
    }
}
