//! The continue-watching row, the history and the ends of a profile.

use playmark_core::{
    crdt::{ContentId, Register, RegisterValue, Slot, WallTime},
    playback::{
        ContinueWatchingItem, EndItem, Event, Grouping, HistoryItem, Page, PageBuilder, PageCursor, RowEntry,
        RowStatus, Sample, Series, TitleFilter, Watched, continue_watching, series_progress,
        slot::{DISMISSED, NEXT, TOMBSTONE, WATCHED, start},
    },
};
use proptest::{option, prelude::*, sample::subsequence};

use crate::fixtures::{at, ended, id, played, register, stamp_ms, started, title_state};

fn command(slot: Slot, ms: u64, value: RegisterValue) -> (Slot, Register) {
    register(slot, stamp_ms(ms, 9), value)
}

fn dismissed_at(ms: u64) -> (Slot, Register) {
    command(DISMISSED, ms, RegisterValue::default())
}

fn series(key: &str) -> Option<Series> {
    Series::parse(key).ok()
}

#[test]
fn row_lists_titles_that_are_begun_and_not_completed_or_dismissed() {
    let position = played(1, 100, &at(100_000));
    for (registers, expected) in [
        (vec![position.clone()], RowStatus::Shown),
        (vec![started(1, 100, 60_000)], RowStatus::NotStarted),
        (vec![position.clone(), ended(1, 100, true, 100_000)], RowStatus::Completed),
        (vec![position.clone(), dismissed_at(101)], RowStatus::Dismissed),
        // The player runs on after the dismissal, or the viewer goes on watching.
        (vec![played(1, 30_099, &at(100_000)), dismissed_at(100)], RowStatus::Dismissed),
        (vec![played(1, 30_100, &at(100_000)), dismissed_at(100)], RowStatus::Shown),
        (vec![played(1, 101, &Sample::new(100_000, Event::Seeked)), dismissed_at(100)], RowStatus::Shown),
        (vec![position.clone(), command(WATCHED, 101, Watched::new(true).encode())], RowStatus::Completed),
        (vec![position.clone(), command(WATCHED, 101, Watched::new(false).encode())], RowStatus::Shown),
        (
            vec![played(1, 60_000, &at(100_000)), command(WATCHED, 99, Watched::new(true).encode())],
            RowStatus::Shown,
        ),
        (vec![played(1, 100, &Sample { row: Some(false), ..at(100_000) })], RowStatus::Hidden),
    ] {
        let status = RowStatus::from_resume_point(&title_state(&registers).resume());
        assert_eq!(status, expected, "{registers:?}");
    }
}

fn content(name: &str) -> ContentId {
    ContentId::parse(name).unwrap()
}

fn entry(name: &str, registers: &[(Slot, Register)]) -> RowEntry {
    RowEntry::from_title(content(name), &title_state(registers), WallTime::default()).unwrap()
}

/// A title that was left at 92 s.
fn left(name: &str, ms: u64, series: Option<Series>) -> RowEntry {
    entry(name, &[played(1, ms, &Sample { series, ..at(92_000) })])
}

/// An episode that was played to its end, and names the next one.
fn finished(name: &str, ms: u64, next: &str) -> RowEntry {
    let end = Sample { series: series("dark"), ..at(100_000) };
    entry(name, &[played(1, ms, &end), ended(1, ms, true, 100_000), command(NEXT, 1, next.as_bytes().into())])
}

fn page(
    entries: &[RowEntry],
    grouping: Grouping,
    after: Option<&PageCursor>,
    limit: usize,
) -> Page<ContinueWatchingItem> {
    let mut page = PageBuilder::new(after, limit);
    page.extend(continue_watching(entries.to_vec(), grouping, &TitleFilter::default()));
    page.finish()
}

/// Checks the row, grouped by series.
fn check_series(entries: &[RowEntry], expected: &[(&str, u64)]) {
    let page = page(entries, Grouping::Series, None, 100);
    let items = page.items.iter().map(|item| (item.content.as_str(), item.status.resume_position_ms));
    assert_eq!(items.collect::<Vec<_>>(), expected, "{entries:?}");
}

#[test]
fn next_episode_is_offered_after_the_end_of_one() {
    check_series(&[finished("e3", 100, "e4")], &[("e4", 0)]);
    check_series(&[at_92_s("e6", 50), finished("e3", 100, "e4")], &[("e4", 0)]);
    // A late report of the second episode.
    check_series(&[at_92_s("e4", 150), finished("e2", 100, "e3")], &[("e4", 92_000)]);
    // The next episode was begun or seen before.
    check_series(&[at_92_s("e4", 50), finished("e3", 100, "e4")], &[("e4", 92_000)]);
    check_series(&[finished("e3", 100, "e4"), finished("e4", 200, "e5")], &[("e5", 0)]);
    check_series(&[finished("e3", 200, "e4"), finished("e4", 100, "e5")], &[("e4", 0)]);
    // Its first minute does not count, but the series continues there.
    check_series(&[finished("e3", 100, "e4"), first_minute("e7")], &[("e4", 0)]);
    check_series(&[at_92_s("e1", 50), finished("e3", 100, "e4"), first_minute("e4")], &[("e4", 20_000)]);
    check_series(&[finished("e3", 100, "e4"), entry("e4", &[dismissed_at(150)])], &[]);
    check_series(&[finished("e3", 100, "e4"), entry("e4", &[dismissed_at(50)])], &[("e4", 0)]);
    // Marked as watched long after it was played, or without being played.
    let marks =
        [command(WATCHED, 200, Watched::new(true).encode()), command(NEXT, 200, RegisterValue::from(*b"e4"))];
    let marked = [&[played(1, 50, &at(92_000))], &marks[..]].concat();
    check_series(&[entry("e3", &marked), entry("e4", &[dismissed_at(150)])], &[("e4", 0)]);
    check_series(&[entry("e3", &marks)], &[("e4", 0)]);
}

/// An episode that was marked as watched, and never played.
fn marked(name: &str, ms: u64, next: Option<&str>) -> RowEntry {
    let watched = Watched { series: series("dark"), ..Watched::new(true) };
    let mut registers = vec![command(WATCHED, ms, watched.encode())];
    registers.extend(next.map(|next| command(NEXT, ms, next.as_bytes().into())));
    entry(name, &registers)
}

#[test]
fn mark_offers_no_episode_that_the_viewer_has_seen() {
    check_series(&[marked("e3", 100, Some("e4")), marked("e2", 200, Some("e3"))], &[("e4", 0)]);
    let show = [finished("e4", 100, "e5"), at_92_s("e5", 200), marked("e3", 300, Some("e4"))];
    check_series(&show, &[("e5", 92_000)]);
    // Another store gave both the same event time.
    check_series(&[finished("b", 100, "a"), finished("a", 100, "A")], &[("A", 0)]);
}

#[test]
fn marks_of_earlier_episodes_do_not_move_the_card_back() {
    for names_next in [true, false] {
        let mut show = vec![finished("e21", 50, "e22")];
        for number in 1..=10 {
            let next = names_next.then(|| format!("e{}", number + 1));
            show.push(marked(&format!("e{number}"), 100 + number, next.as_deref()));
        }
        check_series(&show, &[("e22", 0)]);
        // Opening an episode by mistake is no playback.
        let opened = Sample { series: series("dark"), ..at(5_000) };
        show.push(entry("e0", &[register(start(id(1)), stamp_ms(70, 1), opened.encode())]));
        check_series(&show, &[("e22", 0)]);
    }
    // The links show that these marks lie ahead, although their ids do not.
    let begun = entry("c", &[played(1, 50, &episode(0)), command(NEXT, 50, RegisterValue::from(*b"b"))]);
    check_series(&[begun, marked("b", 100, Some("a"))], &[("a", 0)]);
}

#[test]
fn finished_show_has_no_card() {
    check_series(&[at_92_s("e1", 100), marked("e2", 200, None)], &[]);
    check_series(&[at_92_s("e1", 300), marked("e2", 200, None)], &[("e1", 92_000)]);
    // The finale recommends another show.
    let other = left("pilot", 50, series("other"));
    check_series(&[at_92_s("e1", 100), finished("e2", 200, "pilot"), other], &[("pilot", 92_000)]);
}

proptest! {
    #![proptest_config(crate::generators::keep_failed_seeds())]

    /// Of twelve episodes, the viewer has left one in the middle, or none, and then marks some, in any order.
    #[test]
    fn card_does_not_depend_on_the_order_of_marks(
        left in option::of(1..=12_u64),
        numbers in subsequence((1..=12_u64).collect::<Vec<_>>(), 1..=12).prop_shuffle(),
    ) {
        let left = left.filter(|number| !numbers.contains(number));
        let mut entries = Vec::from_iter(left.map(|number| at_92_s(&format!("e{number}"), 10)));
        for (ms, number) in (100..).zip(&numbers) {
            let next = (*number < 12).then(|| format!("e{}", number + 1));
            entries.push(marked(&format!("e{number}"), ms, next.as_deref()));
        }
        // The furthest episode that follows a marked one, and is not marked.
        let offered = numbers.iter().map(|number| number + 1).filter(|next| *next <= 12 && !numbers.contains(next));
        // Or the begun one, unless the viewer has marked the finale.
        let begun = left.filter(|_| !numbers.contains(&12));
        let expected = Vec::from_iter(offered.chain(begun).max().map(|number| format!("e{number}")));
        prop_assert_eq!(&contents(&page(&entries, Grouping::Series, None, 100)), &expected);
        let up_next = series_progress(entries, &series("dark").unwrap()).up_next;
        prop_assert_eq!(Vec::from_iter(up_next.map(|item| item.content.to_string())), expected);
    }
}

#[test]
fn dismissed_title_hides_its_series_until_that_is_played_again() {
    let dismissed = entry("e3", &[played(1, 200, &episode(0)), dismissed_at(300)]);
    let earlier = entry("e1", &[played(1, 100, &episode(0))]);
    check_series(&[dismissed.clone(), earlier.clone()], &[]);
    check_series(&[dismissed.clone(), entry("e1", &[played(1, 400, &episode(7))])], &[("e1", 100_007)]);
    check_series(&[dismissed.clone(), earlier.clone(), finished("e2", 400, "e4")], &[("e4", 0)]);
    // The card showed the next episode, which the viewer had never played.
    check_series(&[finished("e2", 200, "e3"), entry("e3", &[dismissed_at(300)]), earlier.clone()], &[]);
    // The player ran on for a moment.
    check_series(&[entry("e3", &[played(1, 303, &episode(0)), dismissed_at(300)]), earlier.clone()], &[]);
    let ungrouped = page(&[dismissed, earlier], Grouping::Titles, None, 9);
    assert_eq!(ungrouped.items.len(), 1, "each title has its own card there");
}

#[test]
fn latest_title_represents_its_series_on_all_pages() {
    let titles = [
        left("a/1", 10, series("a")),
        left("film", 20, None),
        left("a/2", 30, series("a")),
        left("b/1", 40, series("b")),
        left("other film", 5, None),
    ];
    let ungrouped = page(&titles, Grouping::Titles, None, 100);
    assert_eq!(contents(&ungrouped), ["b/1", "a/2", "film", "a/1", "other film"]);
    let first = page(&titles, Grouping::Series, None, 2);
    assert_eq!(contents(&first), ["b/1", "a/2"]);
    let second = page(&titles, Grouping::Series, first.next.as_ref(), 2);
    assert_eq!((contents(&second), second.next), (vec!["film".into(), "other film".into()], None));
}

#[test]
fn title_keeps_its_series_if_a_later_player_omits_it() {
    for (later, expected) in [(None, "a"), (series("b"), "b")] {
        let first = played(1, 1, &Sample { series: series("a"), ..at(100_000) });
        let second = played(2, 2, &Sample { series: later, ..at(100_000) });
        let point = title_state(&[first, second]).resume();
        assert_eq!(point.series().map(Series::as_str), Some(expected));
    }
}

#[test]
fn history_has_each_title_with_its_latest_activity_or_command() {
    let mut registers = vec![played(1, 100, &at(990_000)), ended(1, 100, true, 990_000)];
    let title = history_item(&registers).unwrap();
    assert_eq!((title.latest.time.as_ms(), title.point.completed), (100, true));
    registers.push(command(WATCHED, 200, Watched::new(false).encode()));
    let title = history_item(&registers).unwrap();
    assert_eq!((title.latest.time.as_ms(), title.point.watched), (200, false));
    let marked = command(WATCHED, 10, Watched::new(true).encode());
    assert!(history_item(std::slice::from_ref(&marked)).unwrap().point.position.is_none());
    assert_eq!(history_item(&[marked, command(TOMBSTONE, 20, RegisterValue::default())]), None);
}

#[test]
fn every_end_is_listed_with_its_event_time() {
    let mut registers = vec![played(1, 100, &Sample { series: series("dark"), ..at(400_000) })];
    registers.extend((1..=12).map(|n| ended(n, u64::from(n) * 100, true, 400_000)));
    let ends = EndItem::from_title(&content("cartoon"), &title_state(&registers));
    let mut times: Vec<_> = ends.iter().map(|end| end.stamp.time.as_ms()).collect();
    times.sort_unstable();
    assert_eq!(times, (1..=12).map(|n| n * 100).collect::<Vec<_>>());
    assert!(ends.iter().all(|end| end.series == series("dark")));
}

fn at_92_s(name: &str, ms: u64) -> RowEntry {
    left(name, ms, series("dark"))
}

fn first_minute(name: &str) -> RowEntry {
    entry(name, &[started(1, 150, 20_000)])
}

fn episode(ms: u64) -> Sample {
    Sample { series: series("dark"), ..at(100_000 + ms) }
}

fn contents(page: &Page<ContinueWatchingItem>) -> Vec<String> {
    page.items.iter().map(|title| title.content.to_string()).collect::<Vec<_>>()
}

fn history_item(registers: &[(Slot, Register)]) -> Option<HistoryItem> {
    HistoryItem::from_title(content("film"), &title_state(registers))
}
