//! How far the answers of nodes are from what viewers wanted.

use std::{collections::BTreeMap, fmt::Write};

/// The systems that are compared.
pub const SYSTEMS: [&str; 6] = [
    "Playmark",
    "server time, from 90 s",
    "corrected device time, from 90 s",
    "server time",
    "device time",
    "arrival time",
];

/// Errors above this are wrong. Players report once a second.
const WRONG_MS: u64 = 1_000;
/// Errors above this annoy viewers: they have to search for the place.
pub const FAR_OFF_MS: u64 = 90_000;

/// The errors of each system in milliseconds. `None` if it does not know such a thing.
pub(super) type Errors = [Option<u64>; SYSTEMS.len()];

/// Results of a population.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct AccuracyStats {
    /// Number of sessions.
    pub sessions: u64,
    /// Number of sessions that started offline.
    pub offline: u64,
    /// Number of sessions of episodes.
    pub episode_sessions: u64,
    /// Number of episodes that viewers played as far as they wanted to.
    pub finished_episodes: u64,
    /// Number of those that they left for the next one before the credits.
    pub skipped_episodes: u64,
    /// Number of episodes whose rest viewers skipped after a break, without a mark.
    pub abandoned_episodes: u64,
    /// Number of times that viewers played the last episode of a show to its end.
    pub finished_shows: u64,
    /// Number of times that viewers marked several episodes at once.
    pub marked_seasons: u64,
    /// Number of breaks in the middle of an episode.
    pub breaks_in_episodes: u64,
    /// Number of breaks between two episodes of a show.
    pub breaks_between_episodes: u64,
    /// Number of marks as watched or unwatched.
    pub marks: u64,
    /// Number of requests for a new session of a player that reached a node.
    pub openings: u64,
    /// Number of those after which the player asked other regions.
    pub fallback_reads: u64,
    /// Number of samples.
    pub samples: u64,
    /// Number of reports that reached a node.
    pub arrivals: u64,
    /// The errors of all answers, by question.
    answers: BTreeMap<String, Vec<Errors>>,
    /// What Playmark must never do: reject a valid report, return what was deleted, or mix up players.
    pub violations: Vec<String>,
}

/// The error of a yes or no.
pub(super) fn error_if(is_wrong: bool) -> u64 {
    if is_wrong { u64::MAX } else { 0 }
}

/// The errors if only Playmark can answer.
pub(super) fn only_playmark(error: Option<u64>) -> Errors {
    [error, None, None, None, None, None]
}

impl AccuracyStats {
    pub(super) fn add_answer(&mut self, question: &str, errors: Errors) {
        self.answers.entry(question.to_owned()).or_default().push(errors);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.sessions += other.sessions;
        self.offline += other.offline;
        self.episode_sessions += other.episode_sessions;
        self.finished_episodes += other.finished_episodes;
        self.skipped_episodes += other.skipped_episodes;
        self.abandoned_episodes += other.abandoned_episodes;
        self.finished_shows += other.finished_shows;
        self.marked_seasons += other.marked_seasons;
        self.breaks_in_episodes += other.breaks_in_episodes;
        self.breaks_between_episodes += other.breaks_between_episodes;
        self.marks += other.marks;
        self.openings += other.openings;
        self.fallback_reads += other.fallback_reads;
        self.samples += other.samples;
        self.arrivals += other.arrivals;
        for (question, errors) in &other.answers {
            self.answers.entry(question.clone()).or_default().extend(errors);
        }
        self.violations.extend_from_slice(&other.violations);
    }

    /// Number of answers to a question.
    pub fn answers(&self, question: &str) -> usize {
        self.answers.get(question).map_or(0, Vec::len)
    }

    /// Percentage of a system's answers to a question that are off by more than `limit_ms`. `None` if it
    /// gives no such answers.
    pub fn percent_above(&self, limit_ms: u64, question: &str, system: usize) -> Option<f64> {
        let mut wrong = 0;
        let mut count = 0_u32;
        for answer in self.answers.get(question)? {
            wrong += u32::from(answer[system]? > limit_ms);
            count += 1;
        }
        Some(100.0 * f64::from(wrong) / f64::from(count))
    }

    /// Number of a system's answers to a question that are off by more than `limit_ms`.
    pub fn count_above(&self, limit_ms: u64, question: &str, system: usize) -> usize {
        let answers = self.answers.get(question).into_iter().flatten();
        answers.filter(|answer| answer[system] > Some(limit_ms)).count()
    }

    /// The numbers of answers that are over 1 s off, and over 90 s, as a cell of a table.
    pub(super) fn count_cell(&self, question: &str, system: usize) -> String {
        let wrong = self.count_above(WRONG_MS, question, system);
        format!("{wrong} / {}", self.count_above(FAR_OFF_MS, question, system))
    }

    /// A Markdown table of all questions: percentages of answers that are over 1 s off, and over 90 s.
    pub fn table(&self) -> String {
        let mut table =
            format!("| | answers | {} |\n|---|---|---|---|---|---|---|---|\n", SYSTEMS.join(" | "));
        for question in self.answers.keys() {
            let _ = write!(table, "| {question} | {} |", self.answers(question));
            for system in 0..SYSTEMS.len() {
                let _ = match [WRONG_MS, FAR_OFF_MS]
                    .map(|limit_ms| self.percent_above(limit_ms, question, system))
                {
                    [Some(wrong), Some(far_off)] => write!(table, " {wrong:.2} / {far_off:.2} |"),
                    _ => write!(table, " – |"),
                };
            }
            table.push('\n');
        }
        table
    }

    /// Percentage of sessions that are episodes.
    pub fn episodes_percent(&self) -> u64 {
        percent(self.episode_sessions, self.sessions)
    }

    /// Percentage of the breaks in shows that lie between two episodes.
    pub fn between_episodes_percent(&self) -> u64 {
        percent(self.breaks_between_episodes, self.breaks_between_episodes + self.breaks_in_episodes)
    }

    /// Percentage of finished episodes that viewers left for the next one before the credits.
    pub fn skipped_percent(&self) -> u64 {
        percent(self.skipped_episodes, self.finished_episodes)
    }

    /// The counts as text.
    pub fn summary(&self) -> String {
        let Self { sessions, offline, marks, samples, arrivals, .. } = self;
        let Self { abandoned_episodes, finished_shows, marked_seasons, .. } = self;
        let episodes = self.episodes_percent();
        let between = self.between_episodes_percent();
        let skipped = self.skipped_percent();
        format!(
            "{sessions} sessions ({offline} started offline), {marks} marks, {samples} samples in {arrivals} reports.\n\
             {episodes} % of the sessions are episodes, and {between} % of the breaks in a show lie between two episodes.\n\
             Viewers leave {skipped} % of the episodes for the next one before the credits.\n\
             They skip the rest of {abandoned_episodes} episodes after a break, play {finished_shows} shows to their end, and mark {marked_seasons} seasons."
        )
    }
}

/// A share, rounded to the nearest percent.
fn percent(part: u64, whole: u64) -> u64 {
    (100 * part + whole / 2) / whole.max(1)
}
