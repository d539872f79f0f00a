//! Decides whether a history keeps the promises of `docs/evidence/guarantees.md`.
//!
//! For each position that a client has read, the checker looks for a report that explains it:
//!
//! - A player has sent it (**no phantoms**).
//! - No acknowledged report that the answer had to include is later (**nothing acknowledged is lost,
//!   the latest activity wins, retries change nothing**).
//! - The viewer has not erased the title since (**what is erased stays erased**).
//!
//! Every answer has to include what all regions had at the end of the previous history, even from a
//! node that has lost its disk since (**a node that lacks data does not serve**).
//!
//! A request without an answer may have had an effect or not, so it explains positions but forbids
//! none. The order of two sessions is open if they were active within [`Report::error_ms`], unless one
//! of them resumed where the other one was.
//!
//! An answer that names regions as unreachable is judged like any other. After a fallback read, the
//! player goes on in the session that the other region has opened. That session must win over the
//! report which the fallback read found.
//!
//! A node timestamps an erasure ahead, by the *clock-skew margin*. A session that has begun before the end of
//! the margin may be erased up to there, or be timestamped ahead itself. So its later reports have a greater
//! error. The next session of the title is timestamped after these reports, and so may be ahead too.
//!
//! A deferred report counts like any other, unless its node has lost its disk since, or the stored position that it
//! continues may have been erased or replaced. Then only that position counts, which is at most 12 s earlier.

use std::{collections::BTreeMap, fmt};

use super::{Action, Answer, EVENT_TIME_ERROR_MS, Includes, Operation, Report};
use crate::convergence::Title;

/// Earlier positions do not replace others, unless the viewer chose them.
const COUNTS_FROM_MS: u64 = 90_000;

/// Playing time from which nodes store a session's positions.
const PLAYED_MIN_MS: u64 = 3_000;

/// Nodes may ignore the end of a session before this position.
const POSITION_MIN_MS: u64 = 1_000;

/// Maximum lead of a deferred report over the position that its node has stored.
const DEFERRED_LEAD_MS: u64 = 12_000;

/// The clock-skew margin of an erasure that a node stamps: 9 s, and 1 s for the clocks of its sessions.
const ERASURE_MARGIN_MS: u64 = 10_000;

/// The result of a check.
#[derive(Debug)]
pub struct Verdict {
    /// Number of positions that had to include everything.
    pub compared: usize,
    /// Answers that no correct cluster gives.
    pub violations: Vec<Violation>,
    /// What the next history has to begin with: the operations that explain the final positions.
    pub remaining: Vec<Operation>,
}

/// An answer that no correct cluster gives.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The title.
    pub title: Title,
    /// Region that answered.
    pub region: String,
    /// Time of the answer.
    pub at_ms: u64,
    /// The position that it returned.
    pub position_ms: Option<u64>,
    /// What is wrong with it.
    pub problem: Problem,
}

/// What is wrong with an answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Problem {
    /// No player has reported this position.
    Phantom,
    /// A later report was acknowledged.
    Outdated(Report),
    /// The viewer had erased the title.
    Erased,
    /// Another region returned this position at the same time.
    Divergence(Option<u64>),
}

/// All operations on one title.
#[derive(Default)]
struct TitleHistory<'a> {
    reports: BTreeMap<(&'a str, u32), Sent<'a>>,
    erasures: Vec<Erasure<'a>>,
    reads: Vec<Read<'a>>,
}

/// A report, and what all attempts to send it have achieved.
struct Sent<'a> {
    report: &'a Report,
    first: &'a Operation,
    /// Dots that nodes have named. Also those of a disk that was lost, which its peers may have.
    dots: Vec<&'a str>,
    is_everywhere: bool,
    /// The best that a node has promised.
    promise: Promise,
}

/// What became of a report at a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Promise {
    Nothing,
    /// The node has deferred it, and later lost its disk.
    DeferredAndLost,
    Deferred,
    Committed,
}

/// An erasure, and the earliest and latest event time that it can have.
struct Erasure<'a> {
    operation: &'a Operation,
    answer: Answer,
    earliest_ms: u64,
    latest_ms: u64,
}

#[derive(Clone, Copy)]
struct Read<'a> {
    operation: &'a Operation,
    position_ms: Option<u64>,
    includes: &'a Includes,
}

/// Checks all reads of a history. Its operations can have any order.
pub fn check(history: &[Operation]) -> Verdict {
    let history = &add_margins_to_errors(history);
    let lost_disks: Vec<_> =
        history.iter().filter(|operation| operation.action == Action::LoseDisk).collect();
    let mut titles = BTreeMap::<&Title, TitleHistory<'_>>::new();
    for operation in history {
        let is_lost = lost_disks.iter().any(|lost| operation.overlaps(lost));
        match &operation.action {
            Action::Report { title, report, answer, dot } => {
                let title = titles.entry(title).or_default();
                let is_lost_later = lost_disks
                    .iter()
                    .any(|lost| lost.region == operation.region && operation.start_ms <= lost.end_ms);
                let answer = answer.unless_lost(is_lost);
                let promise = match answer {
                    Answer::Ok | Answer::Everywhere => Promise::Committed,
                    Answer::Deferred if is_lost_later => Promise::DeferredAndLost,
                    Answer::Deferred => Promise::Deferred,
                    Answer::Failed | Answer::Unknown => Promise::Nothing,
                };
                title.add_report(operation, report, answer, promise, dot.as_deref());
            }
            Action::Erase { title, up_to_ms, answer } => {
                let title = titles.entry(title).or_default();
                title.add_erasure(operation, *up_to_ms, answer.unless_lost(is_lost));
            }
            Action::Read { title, position_ms, includes } => {
                let read = Read { operation, position_ms: *position_ms, includes };
                titles.entry(title).or_default().reads.push(read);
            }
            Action::LoseDisk => {}
        }
    }
    let mut verdict = Verdict { compared: 0, violations: Vec::new(), remaining: Vec::new() };
    for (title, operations) in titles {
        for read in &operations.reads {
            verdict.compared += usize::from(*read.includes == Includes::Everything);
            if let Some(problem) = operations.find_problem(*read) {
                verdict.violations.push(Violation {
                    title: title.clone(),
                    region: read.operation.region.clone(),
                    at_ms: read.operation.end_ms,
                    position_ms: read.position_ms,
                    problem,
                });
            }
        }
        verdict.remaining.extend(operations.last_erasure());
        let last_report = operations.last_report();
        if let Some(Operation { action: Action::Report { report, .. }, .. }) = &last_report
            && operations.may_carry_on(report)
        {
            verdict.remaining.extend(operations.last_places());
        }
        verdict.remaining.extend(last_report);
    }
    verdict
}

/// Adds to the error of each report how far erasures may have moved its session ahead.
fn add_margins_to_errors(history: &[Operation]) -> Vec<Operation> {
    let erasures = find_erasures(history);
    let mut begun_ms = BTreeMap::<&str, u64>::new();
    let mut reports = Vec::new();
    for (index, operation) in history.iter().enumerate() {
        if let Action::Report { title, report, answer, .. } = &operation.action
            && let Some(erasures) = erasures.get(title)
        {
            let begun_ms = begun_ms.entry(&report.session).or_insert(u64::MAX);
            *begun_ms = report.at_ms.saturating_sub(report.played_ms).min(*begun_ms);
            reports.push((index, title, report, *answer, erasures));
        }
    }
    reports.sort_by_key(|(_, _, report, ..)| report.at_ms);

    let mut with_margins = history.to_vec();
    let mut latest_by_title = BTreeMap::<&Title, u64>::new();
    let mut inherited_ms = BTreeMap::<&str, u64>::new();
    for (index, title, report, answer, erasures) in reports {
        let latest_time_ms = latest_by_title.entry(title).or_default();
        let begun_ms = begun_ms[report.session.as_str()];
        let mut ahead_ms = report.error_ms.saturating_sub(EVENT_TIME_ERROR_MS);
        // Otherwise, the check of the previous history has added it.
        if answer != Answer::Everywhere {
            let inherited_ms =
                inherited_ms.entry(&report.session).or_insert(latest_time_ms.saturating_sub(begun_ms));
            let is_in_margin = erasures.iter().any(|erasure| {
                erasure.start_ms <= report.at_ms && begun_ms <= erasure.end_ms + ERASURE_MARGIN_MS
            });
            ahead_ms = if is_in_margin { ERASURE_MARGIN_MS.max(*inherited_ms) } else { *inherited_ms };
            if let Action::Report { report, .. } = &mut with_margins[index].action {
                report.error_ms += ahead_ms;
            }
        }
        if ahead_ms > 0 {
            *latest_time_ms = (report.at_ms + ahead_ms).max(*latest_time_ms);
        }
    }
    with_margins
}

/// Returns the erasures of each title that a node has stamped.
fn find_erasures(history: &[Operation]) -> BTreeMap<&Title, Vec<&Operation>> {
    let mut erasures = BTreeMap::<_, Vec<_>>::new();
    for operation in history {
        if let Action::Erase { title, up_to_ms: None, answer } = &operation.action
            && *answer != Answer::Failed
        {
            erasures.entry(title).or_default().push(operation);
        }
    }
    erasures
}

impl Operation {
    /// Whether the same region did both, at least partly at the same time.
    fn overlaps(&self, other: &Self) -> bool {
        self.region == other.region && self.start_ms <= other.end_ms && other.start_ms <= self.end_ms
    }
}

impl Answer {
    /// If the node's disk was lost, its answers prove nothing.
    fn unless_lost(self, is_lost: bool) -> Self {
        if is_lost { Self::Unknown } else { self }
    }
}

impl<'a> TitleHistory<'a> {
    fn add_report(
        &mut self,
        operation: &'a Operation,
        report: &'a Report,
        answer: Answer,
        promise: Promise,
        dot: Option<&'a str>,
    ) {
        if answer == Answer::Failed || !report.may_be_stored() {
            return;
        }
        let sent = self.reports.entry((&report.session, report.seq)).or_insert_with(|| Sent {
            report,
            first: operation,
            dots: Vec::new(),
            is_everywhere: false,
            promise: Promise::Nothing,
        });
        if operation.start_ms < sent.first.start_ms {
            sent.first = operation;
        }
        sent.is_everywhere |= answer == Answer::Everywhere;
        sent.promise = sent.promise.max(promise);
        sent.dots.extend(dot);
    }

    fn add_erasure(&mut self, operation: &'a Operation, up_to_ms: Option<u64>, answer: Answer) {
        let (earliest_ms, latest_ms) = match (answer, up_to_ms) {
            (Answer::Failed, _) => return,
            (_, Some(up_to_ms)) => (up_to_ms, up_to_ms),
            (Answer::Ok | Answer::Deferred | Answer::Everywhere, None) => {
                (operation.start_ms, operation.end_ms)
            }
            // A node that was paused executes it later, and erases what the viewer did meanwhile.
            (Answer::Unknown, None) => (operation.start_ms, u64::MAX),
        };
        self.erasures.push(Erasure { operation, answer, earliest_ms, latest_ms });
    }

    /// Returns what is wrong with an answer, or `None` if a report explains it.
    fn find_problem(&self, read: Read<'a>) -> Option<Problem> {
        if let Some(problem) = self.find_divergence(read) {
            return Some(problem);
        }
        let Some(position_ms) = read.position_ms else {
            let lost = self.included(read).find(|sent| !self.may_be_erased(&self.certain(sent)))?;
            return Some(Problem::Outdated(lost.report.clone()));
        };
        let mut problem = Problem::Phantom;
        for sent in self.reports.values() {
            if sent.report.position_ms != position_ms || sent.first.start_ms > read.operation.end_ms {
                continue;
            }
            if *read.includes == Includes::Everything && self.is_erased(sent.report) {
                problem = Problem::Erased;
                continue;
            }
            let later = self.included(read).find(|later| self.replaces(later, sent.report))?;
            problem = Problem::Outdated(later.report.clone());
        }
        Some(problem)
    }

    /// Compares the answer with that of another region, if all have to be equal.
    fn find_divergence(&self, read: Read<'a>) -> Option<Problem> {
        let first = self.reads.iter().find(|other| *other.includes == Includes::Everything)?;
        let is_different = *read.includes == Includes::Everything && first.position_ms != read.position_ms;
        is_different.then_some(Problem::Divergence(first.position_ms))
    }

    /// The reports that an answer had to include.
    fn included(&self, read: Read<'a>) -> impl Iterator<Item = &Sent<'a>> {
        self.reports.values().filter(move |sent| {
            let is_included = match read.includes {
                Includes::PreviousHistory => sent.is_everywhere,
                Includes::Write(dot) => sent.is_everywhere || sent.dots.contains(&dot.as_str()),
                Includes::Everything => sent.promise != Promise::Nothing,
            };
            is_included && sent.report.must_be_stored()
        })
    }

    /// Whether a node that has the first report cannot return the second. What erases a report also erases
    /// all earlier ones.
    fn replaces(&self, sent: &Sent<'_>, other: &Report) -> bool {
        let report = sent.report;
        if self.may_carry_on(other) && report.session != other.session && !report.is_later(other) {
            return false;
        }
        if self.may_be_dropped(sent) {
            let stored = report.continued();
            let is_later = if report.session == other.session {
                stored.at_ms > other.at_ms
            } else {
                stored.is_later(other)
            };
            return report.wins_over(other) && is_later;
        }
        report.wins_over(other) && (report.is_later(other) || !self.may_be_erased(report))
    }

    /// Whether a report near the start may count because it carries on from an earlier one that does.
    fn may_carry_on(&self, report: &Report) -> bool {
        let is_before = |other: &Report| other.position_ms <= report.position_ms && !other.is_later(report);
        !report.counts() && self.reports.values().any(|sent| sent.report.counts() && is_before(sent.report))
    }

    /// The report, or the earliest one that its node may have stored instead.
    fn certain(&self, sent: &Sent<'_>) -> Report {
        if self.may_be_dropped(sent) { sent.report.continued() } else { sent.report.clone() }
    }

    /// Whether a deferred report may never have been written.
    fn may_be_dropped(&self, sent: &Sent<'_>) -> bool {
        match sent.promise {
            Promise::Nothing | Promise::Committed => false,
            Promise::DeferredAndLost => true,
            Promise::Deferred => {
                // A title keeps only one position near its start, of all sessions.
                let has_rival =
                    || self.reports.values().any(|other| other.report.session != sent.report.session);
                self.may_be_erased(&sent.report.continued()) || !sent.report.counts() && has_rival()
            }
        }
    }

    fn is_erased(&self, report: &Report) -> bool {
        let latest_ms = report.at_ms + report.error_ms;
        self.erasures.iter().any(|erasure| erasure.answer == Answer::Ok && latest_ms < erasure.earliest_ms)
    }

    fn may_be_erased(&self, report: &Report) -> bool {
        let earliest_ms = report.at_ms.saturating_sub(report.error_ms);
        self.erasures.iter().any(|erasure| earliest_ms <= erasure.latest_ms)
    }

    /// The last erasure decides what stays erased.
    fn last_erasure(&self) -> Option<Operation> {
        let erasures = self.erasures.iter().filter(|erasure| erasure.answer == Answer::Ok);
        erasures.max_by_key(|erasure| erasure.earliest_ms).map(|erasure| erasure.operation.clone())
    }

    /// The reports that count and may be the latest. The title returns to one if its start is replaced.
    fn last_places(&self) -> Vec<Operation> {
        let places = || self.reports.values().filter(|sent| sent.report.counts());
        let is_replaced = |sent: &Sent<'_>| {
            places().any(|other| other.promise != Promise::Nothing && self.replaces(other, sent.report))
        };
        places().filter(|sent| !is_replaced(sent)).map(|sent| sent.first.clone()).collect()
    }

    /// The report that explains the final position.
    fn last_report(&self) -> Option<Operation> {
        let last = self.reads.iter().rfind(|read| *read.includes == Includes::Everything)?;
        let reports = self.reports.values().filter(|sent| Some(sent.report.position_ms) == last.position_ms);
        // A session that resumes can report the same position again, without winning.
        let sent = reports
            .filter(|sent| !self.included(*last).any(|other| self.replaces(other, sent.report)))
            .max_by_key(|sent| (sent.promise != Promise::Nothing, sent.report.at_ms, sent.report.seq))?;
        let mut operation = sent.first.clone();
        if let Action::Report { answer, dot, .. } = &mut operation.action {
            *answer = Answer::Everywhere;
            *dot = sent.dots.last().map(|&dot| dot.to_owned());
        }
        Some(operation)
    }
}

impl Report {
    /// The earliest report that this one can continue, if it was deferred.
    fn continued(&self) -> Self {
        Self { at_ms: self.at_ms.saturating_sub(DEFERRED_LEAD_MS), ..self.clone() }
    }

    /// Whether a node may store the position.
    fn may_be_stored(&self) -> bool {
        self.deliberate || self.played_ms >= PLAYED_MIN_MS
    }

    /// Whether a node that acknowledges the report has to store the position.
    fn must_be_stored(&self) -> bool {
        self.may_be_stored() && self.position_ms >= POSITION_MIN_MS
    }

    /// Whether the position can replace that of another session.
    fn counts(&self) -> bool {
        self.deliberate || self.position_ms >= COUNTS_FROM_MS
    }

    /// Returns whether this report certainly wins over another one.
    fn wins_over(&self, other: &Self) -> bool {
        if self.session == other.session {
            return self.seq > other.seq;
        }
        if self.counts() != other.counts() {
            return self.counts();
        }
        let has_seen = self.shown.as_ref().is_some_and(|(id, seq)| *id == other.session && *seq >= other.seq);
        has_seen || self.is_later(other)
    }

    fn is_later(&self, other: &Self) -> bool {
        self.at_ms > other.at_ms + self.error_ms.max(other.error_ms)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { title, region, at_ms, position_ms, problem } = self;
        write!(f, "{title}: {region} returned {} at {at_ms} ms, but ", format_position(*position_ms))?;
        match problem {
            Problem::Phantom => f.write_str("no player reached that position"),
            Problem::Erased => f.write_str("the viewer had erased it"),
            Problem::Divergence(other) => write!(f, "another region returned {}", format_position(*other)),
            Problem::Outdated(Report { session, seq, at_ms, position_ms, .. }) => write!(
                f,
                "report {seq} of session {session} was acknowledged: {position_ms} ms, reached at {at_ms} ms"
            ),
        }
    }
}

fn format_position(position_ms: Option<u64>) -> String {
    position_ms.map_or_else(|| "no position".to_owned(), |position_ms| format!("{position_ms} ms"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILM: &str = "film";

    fn title() -> Title {
        Title { profile: "ada".to_owned(), content: FILM.to_owned() }
    }

    fn operation(region: &str, at_s: u64, action: Action) -> Operation {
        Operation { start_ms: at_s * 1_000, end_ms: at_s * 1_000 + 50, region: region.to_owned(), action }
    }

    /// A report of a session that has played long enough. Its dot is its session and number.
    fn report(session: &str, seq: u32, at_s: u64, position_s: u64, answer: Answer) -> Operation {
        let report = Report {
            session: session.to_owned(),
            seq,
            at_ms: at_s * 1_000,
            error_ms: 5_000,
            shown: None,
            position_ms: position_s * 1_000,
            played_ms: 10_000,
            deliberate: false,
        };
        let dot = (answer == Answer::Ok).then(|| format!("{session}{seq}"));
        operation("eu", at_s, Action::Report { title: title(), report, answer, dot })
    }

    fn erase(at_s: u64, answer: Answer) -> Operation {
        operation("eu", at_s, Action::Erase { title: title(), up_to_ms: None, answer })
    }

    fn read(region: &str, at_s: u64, seconds: Option<u64>, includes: Includes) -> Operation {
        let position_ms = seconds.map(|seconds| seconds * 1_000);
        operation(region, at_s, Action::Read { title: title(), position_ms, includes })
    }

    /// Checks a history that ends with this answer, and returns what is wrong with it.
    fn problem_of(mut history: Vec<Operation>, position_s: Option<u64>) -> Option<Problem> {
        history.push(read("us", 1_000, position_s, Includes::Everything));
        let verdict = check(&history);
        assert_eq!(verdict.compared, 1);
        verdict.violations.into_iter().next().map(|violation| violation.problem)
    }

    fn is_outdated(problem: Option<&Problem>) -> bool {
        matches!(problem, Some(Problem::Outdated(_)))
    }

    #[test]
    fn acknowledged_position_must_not_be_lost() {
        let history = vec![report("a", 1, 10, 100, Answer::Ok), report("a", 2, 20, 110, Answer::Ok)];
        assert_eq!(problem_of(history.clone(), Some(110)), None);
        assert!(is_outdated(problem_of(history.clone(), Some(100)).as_ref()));
        assert!(is_outdated(problem_of(history.clone(), None).as_ref()));
        assert_eq!(problem_of(history, Some(105)), Some(Problem::Phantom));
    }

    #[test]
    fn deferred_report_is_lost_only_with_its_disk_and_only_for_twelve_seconds() {
        let mut history = vec![
            report("a", 1, 10, 100, Answer::Ok),
            report("a", 2, 20, 110, Answer::Deferred),
            report("a", 3, 30, 120, Answer::Deferred),
        ];
        assert!(is_outdated(problem_of(history.clone(), Some(110)).as_ref()));
        history.push(operation("eu", 35, Action::LoseDisk));
        assert_eq!(problem_of(history.clone(), Some(110)), None);
        assert!(is_outdated(problem_of(history.clone(), Some(100)).as_ref()));
        assert!(is_outdated(problem_of(history, None).as_ref()));
    }

    #[test]
    fn deferred_report_is_erased_with_the_position_that_it_continues() {
        for (at_s, may_be_erased) in [(45, true), (50, false)] {
            let first = report("a", 1, 21, 100, Answer::Ok);
            let history = vec![erase(20, Answer::Ok), first, report("a", 2, at_s, 110, Answer::Deferred)];
            assert_eq!(problem_of(history, None).is_none(), may_be_erased);
        }
    }

    #[test]
    fn report_without_an_answer_may_count_or_not() {
        let history = vec![report("a", 1, 10, 100, Answer::Ok), report("a", 2, 20, 110, Answer::Unknown)];
        assert_eq!(problem_of(history.clone(), Some(110)), None);
        assert_eq!(problem_of(history, Some(100)), None);
        let refused = vec![report("a", 1, 10, 100, Answer::Ok), report("a", 2, 20, 110, Answer::Failed)];
        assert_eq!(problem_of(refused, Some(110)), Some(Problem::Phantom));
    }

    #[test]
    fn latest_activity_wins_whatever_the_order_of_arrival() {
        let mut late = report("a", 9, 100, 500, Answer::Ok);
        late.start_ms = 900_000;
        let history = vec![report("b", 1, 200, 700, Answer::Ok), late];
        assert_eq!(problem_of(history.clone(), Some(700)), None);
        assert!(is_outdated(problem_of(history, Some(500)).as_ref()));
        let close = vec![report("b", 1, 102, 700, Answer::Ok), report("a", 9, 100, 500, Answer::Ok)];
        assert_eq!(problem_of(close, Some(500)), None, "clocks may differ by more");
    }

    #[test]
    fn start_of_the_title_replaces_no_position_that_counts() {
        let history = vec![report("a", 1, 10, 3_000, Answer::Ok), report("b", 1, 60, 20, Answer::Ok)];
        assert_eq!(problem_of(history.clone(), Some(3_000)), None);
        assert!(is_outdated(problem_of(history, Some(20)).as_ref()));
    }

    #[test]
    fn retry_must_not_bring_back_an_old_position() {
        let mut retry = report("a", 1, 10, 100, Answer::Ok);
        retry.start_ms = 30_000;
        let history = vec![report("a", 1, 10, 100, Answer::Ok), report("a", 2, 20, 110, Answer::Ok), retry];
        assert!(is_outdated(problem_of(history.clone(), Some(100)).as_ref()));
        assert_eq!(problem_of(history, Some(110)), None);
    }

    #[test]
    fn erased_position_stays_erased_even_if_a_device_reports_it_later() {
        let mut offline = report("b", 1, 15, 120, Answer::Ok);
        offline.start_ms = 60_000;
        let history = vec![report("a", 1, 10, 100, Answer::Ok), erase(50, Answer::Ok), offline];
        assert_eq!(problem_of(history.clone(), None), None);
        assert_eq!(problem_of(history.clone(), Some(100)), Some(Problem::Erased));
        assert_eq!(problem_of(history, Some(120)), Some(Problem::Erased));
    }

    #[test]
    fn erasure_may_cover_what_a_viewer_does_during_its_margin() {
        for (at_s, may_be_erased) in [(58, true), (66, false)] {
            let history = vec![erase(50, Answer::Ok), report("a", 1, at_s, 100, Answer::Ok)];
            assert_eq!(problem_of(history, None).is_none(), may_be_erased, "{at_s}");
        }
    }

    #[test]
    fn session_that_begins_during_the_margin_of_an_erasure_may_be_timestamped_ahead() {
        let reports = [report("a", 1, 68, 100, Answer::Ok), report("b", 1, 80, 120, Answer::Ok)];
        assert!(is_outdated(problem_of(reports.to_vec(), Some(100)).as_ref()));
        assert_eq!(problem_of([&reports[..], &[erase(50, Answer::Ok)]].concat(), Some(100)), None);
    }

    #[test]
    fn session_that_follows_one_which_is_timestamped_ahead_may_be_too() {
        for (at_s, may_lose) in [(80, true), (90, false)] {
            let first = report("a", 1, 68, 100, Answer::Ok);
            let second = report("b", 1, at_s, 110, Answer::Ok);
            let third = report("c", 1, at_s + 12, 120, Answer::Ok);
            let history = vec![erase(50, Answer::Ok), first, second, third];
            assert_eq!(problem_of(history, Some(110)).is_none(), may_lose, "{at_s}");
        }
    }

    #[test]
    fn erasure_without_an_answer_may_happen_at_any_later_time() {
        let reports = [report("a", 1, 10, 100, Answer::Ok), report("b", 1, 200, 120, Answer::Ok)];
        let history = [&reports[..], &[erase(50, Answer::Unknown)]].concat();
        assert_eq!(problem_of(history.clone(), None), None);
        assert_eq!(problem_of(history, Some(120)), None);
        assert!(is_outdated(problem_of(reports.to_vec(), None).as_ref()));
    }

    #[test]
    fn erasure_up_to_a_time_keeps_later_reports_whatever_its_answer() {
        let erasure = Action::Erase { title: title(), up_to_ms: Some(50_000), answer: Answer::Unknown };
        let history = vec![report("b", 1, 200, 120, Answer::Ok), operation("eu", 300, erasure)];
        assert!(is_outdated(problem_of(history, None).as_ref()));
    }

    #[test]
    fn erasure_does_not_bring_back_an_earlier_position() {
        let reports = [report("a", 1, 10, 100, Answer::Ok), report("b", 1, 30, 120, Answer::Ok)];
        let history = [&reports[..], &[erase(50, Answer::Unknown)]].concat();
        assert!(is_outdated(problem_of(history, Some(100)).as_ref()));
    }

    #[test]
    fn session_wins_over_the_report_at_which_it_resumed() {
        let mut resumed = report("b", 1, 11, 700, Answer::Ok);
        if let Action::Report { report, .. } = &mut resumed.action {
            report.shown = Some(("a".to_owned(), 9));
        }
        let history = vec![report("a", 9, 10, 500, Answer::Ok), resumed];
        assert!(is_outdated(problem_of(history, Some(500)).as_ref()));
    }

    #[test]
    fn answers_of_a_lost_disk_prove_nothing() {
        let lost = Operation { start_ms: 15_000, ..operation("eu", 25, Action::LoseDisk) };
        let history = vec![report("a", 1, 10, 100, Answer::Ok), report("a", 2, 20, 110, Answer::Ok), lost];
        assert_eq!(problem_of(history.clone(), Some(100)), None);
        assert!(is_outdated(problem_of(history, None).as_ref()), "the first one was replicated");
    }

    #[test]
    fn read_includes_the_write_that_it_names() {
        for (position_s, includes, expected) in [
            (100, Includes::PreviousHistory, "None"),
            (100, Includes::Write("a1".to_owned()), "None"),
            (100, Includes::Write("a2".to_owned()), "Some(Outdated"),
            (90, Includes::PreviousHistory, "Some(Phantom"),
        ] {
            let history = [
                report("a", 1, 10, 100, Answer::Ok),
                report("a", 2, 20, 110, Answer::Ok),
                read("us", 30, Some(position_s), includes),
            ];
            let problem = check(&history).violations.pop().map(|violation| violation.problem);
            assert!(format!("{problem:?}").starts_with(expected), "{problem:?}");
        }
    }

    #[test]
    fn regions_must_have_converged_at_rest() {
        let mut history = vec![report("a", 1, 10, 100, Answer::Ok), report("a", 2, 20, 110, Answer::Unknown)];
        history.push(read("us", 60, Some(100), Includes::Everything));
        history.push(read("eu", 60, Some(110), Includes::Everything));
        let violations = check(&history).violations;
        assert_eq!(violations.len(), 1);
        assert_eq!(violations[0].problem, Problem::Divergence(Some(100_000)));
    }

    #[test]
    fn next_history_begins_with_what_the_last_one_proved() {
        let mut history = vec![report("a", 1, 10, 100, Answer::Ok), report("a", 2, 20, 110, Answer::Unknown)];
        history.push(read("us", 60, Some(110), Includes::Everything));
        let remaining = check(&history).remaining;
        assert_eq!(remaining.len(), 1);
        assert_eq!(problem_of(remaining.clone(), Some(110)), None);
        assert!(is_outdated(problem_of(remaining.clone(), None).as_ref()), "it was read, so it is stored");
        let from_empty_node = read("ap", 70, None, Includes::PreviousHistory);
        let violations = check(&[&remaining[..], &[from_empty_node]].concat()).violations;
        assert!(is_outdated(violations.first().map(|violation| &violation.problem)), "all regions had it");
    }

    #[test]
    fn next_history_begins_with_the_winner_among_reports_of_the_same_position() {
        let mut chosen = report("a", 1, 10, 12, Answer::Ok);
        if let Action::Report { report, .. } = &mut chosen.action {
            report.deliberate = true;
        }
        let start = report("b", 1, 30, 12, Answer::Ok);
        let mut next = check(&[chosen, start, read("us", 60, Some(12), Includes::Everything)]).remaining;
        next.push(report("c", 1, 90, 8, Answer::Ok));
        assert_eq!(problem_of(next.clone(), Some(12)), None);
        assert!(is_outdated(problem_of(next.clone(), Some(8)).as_ref()));
        // This one carries on from there.
        next.push(report("d", 1, 120, 38, Answer::Ok));
        assert_eq!(problem_of(next, Some(38)), None);
    }

    #[test]
    fn operations_can_be_stored_as_json() {
        let history = [
            report("a", 1, 10, 100, Answer::Ok),
            erase(20, Answer::Unknown),
            read("us", 30, None, Includes::Write("a1".to_owned())),
            operation("eu", 40, Action::LoseDisk),
        ];
        for operation in history {
            let line = serde_json::to_string(&operation).unwrap();
            assert_eq!(serde_json::from_str::<Operation>(&line).unwrap(), operation);
        }
    }
}
