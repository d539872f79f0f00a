//! Counts wrong resume points in a small population. `cargo sim accuracy` simulates a large one.

#![cfg(test)]

use std::sync::LazyLock;

use bugs::Bug;
use simulations::accuracy::{AccuracyStats, FAR_OFF_MS, FallbackReadComparison, Partitions, Population};

const REOPENING: &str = "start on reopening, if its node knows all";
const AT_REST: &str = "start, when all reports have arrived";
const AFTER_END: &str = "start, after the end";
const AFTER_MARK: &str = "start, after a mark";

/// The results without habits and bugs, which all tests share.
static STATS: LazyLock<AccuracyStats> = LazyLock::new(|| simulate(false, None));

/// Simulates some groups for a week.
fn simulate(has_habits: bool, bug: Option<Bug>) -> AccuracyStats {
    Population { viewers: 60, seed: 1, has_habits, partitions: Partitions::WithoutFallbackRead, bug }
        .simulate(|_, _| {})
}

/// Percentage of a system's answers that are far off. Playmark is the system 0.
fn far_off(stats: &AccuracyStats, question: &str, system: usize) -> f64 {
    stats.percent_above(FAR_OFF_MS, question, system).unwrap()
}

#[test]
#[ignore = "slow"]
fn viewers_start_at_the_right_place_and_last_writer_wins_is_often_wrong() {
    let table = STATS.table();
    assert_eq!(STATS.violations, [""; 0]);
    assert!(STATS.answers(REOPENING) > 100, "{table}");
    let [playmark, best, corrected, server, device, arrival] =
        [0, 1, 2, 3, 4, 5].map(|system| far_off(&STATS, REOPENING, system));
    assert!(playmark <= best && best <= server && server < device.min(arrival), "{table}");
    assert!(corrected < best + 1.0, "a corrected clock is about as good as a token\n{table}");
    // Few viewers reopen a title after a device with a wrong clock. It takes this larger sample to show the correction.
    let [by_token, corrected, uncorrected] = [1, 2, 4].map(|system| far_off(&STATS, AFTER_END, system));
    assert!(corrected < by_token + 0.5 && corrected + 1.0 < uncorrected, "{table}");
    let [same, another] = ["the same", "another"]
        .map(|which| far_off(&STATS, &format!("start on reopening, on {which} device"), 0));
    assert!(same < another, "reports wait on offline devices\n{table}");
    assert!(playmark < 3.0 && arrival > 5.0 && device > 5.0, "{table}");
    assert_eq!(simulate(false, None), *STATS, "the same seed gives the same figures");
    assert_eq!(simulate(true, None).violations, [""; 0], "whatever viewers do");
}

#[test]
#[ignore = "slow"]
fn viewers_get_the_right_check_marks_and_cards() {
    let limits = [
        (AT_REST, 5.0),
        // A large population has 3.2 %. With so few viewers, seeds range from 2.8 to 6.5 %, and this one has 3.8 %.
        (AFTER_END, 4.5),
        (AFTER_MARK, 3.0),
        ("check mark", 1.5),
        ("check mark: short", 1.0),
        ("card of a show, after a break", 4.0),
        ("card of a show, when all reports have arrived", 7.0),
        ("first title to continue", 8.0),
    ];
    for (question, percent_max) in limits {
        assert!(STATS.answers(question) > 50, "{question}\n{}", STATS.table());
        assert!(far_off(&STATS, question, 0) < percent_max, "{question}\n{}", STATS.table());
    }
}

#[test]
#[ignore = "slow"]
fn glances_at_old_positions_cost_at_most_half_as_many_places_as_with_the_best_simple_rule() {
    const AFTER_GLANCE: &str = "start, after a glance at an old position";
    // Only one viewer in ten leaves such a title alone until its reports have arrived.
    let partitions = Partitions::WithoutFallbackRead;
    let stats =
        Population { viewers: 300, seed: 21, has_habits: false, partitions, bug: None }.simulate(|_, _| {});
    let [playmark, best] = [0, 1].map(|system| stats.count_above(FAR_OFF_MS, AFTER_GLANCE, system));
    assert!(best >= 8 && 2 * playmark <= best, "{}", stats.table());
    assert!(stats.answers("start without a network") > 100, "{}", stats.table());
}

/// Real viewing histories have 79 %, 43 % and 14 %. So few viewers are some points off.
#[test]
#[ignore = "slow"]
fn viewers_watch_shows_as_in_real_histories() {
    let summary = STATS.summary();
    assert!((72..=86).contains(&STATS.episodes_percent()), "{summary}");
    assert!((36..=50).contains(&STATS.between_episodes_percent()), "{summary}");
    assert!((10..=19).contains(&STATS.skipped_percent()), "{summary}");
    let AccuracyStats { abandoned_episodes, finished_shows, marked_seasons, .. } = *STATS;
    assert!(abandoned_episodes.min(finished_shows).min(marked_seasons) >= 10, "{summary}");
}

#[test]
#[ignore = "slow"]
fn planted_bugs_make_resume_points_wrong() {
    let count_wrong = |stats: &AccuracyStats| -> usize {
        let questions = [REOPENING, AT_REST, AFTER_END, AFTER_MARK];
        questions.iter().map(|question| stats.count_above(FAR_OFF_MS, question, 0)).sum()
    };
    for bug in [Bug::NewestTokenOnOldSamples, Bug::NewStampWithoutMovement, Bug::StampClampedToNow] {
        let stats = simulate(false, Some(bug));
        // The mildest bug adds about half.
        let is_worse = 4 * count_wrong(&stats) > 5 * count_wrong(&STATS);
        assert!(is_worse, "{bug:?}\n{}\n{}", stats.table(), STATS.table());
    }
}

#[test]
#[ignore = "slow"]
fn fallback_reads_are_as_good_as_a_week_without_partitions() {
    let population = Population {
        // With half as many, no partition hides a report in three of eight seeds.
        viewers: 120,
        seed: 1,
        has_habits: false,
        partitions: Partitions::WithFallbackRead,
        bug: None,
    };
    let comparison = FallbackReadComparison::simulate(population, |_, _| {});
    assert_eq!(comparison.violations(), [""; 0]);
    let count_wrong = |stats: &AccuracyStats| {
        FallbackReadComparison::QUESTIONS
            .iter()
            .map(|question| stats.count_above(1_000, question, 0))
            .sum::<usize>()
    };
    let with_fallback_read = count_wrong(&comparison.with_fallback_read);
    assert!(
        with_fallback_read < count_wrong(&comparison.with_partitions),
        "no partition hides a report, or the fallback read misses it"
    );
    assert_eq!(with_fallback_read, count_wrong(&comparison.without_partitions));
}
