//! Clients that report only positions, to nodes that are partitioned from each other.

use playmark_core::playback::ResumePoint;
use serde_json::{Value, json};

use crate::{
    nodes::Nodes,
    players::{Request, seconds},
};

const HOUR: u64 = 3_600_000;

/// A report of a device, at a time and to a node.
struct Step {
    after_ms: u64,
    node: usize,
    device: &'static str,
    position_s: u64,
    event: &'static str,
}

fn step(after_ms: u64, node: usize, device: &'static str, position_s: u64, event: &'static str) -> Step {
    Step { after_ms, node, device, position_s, event }
}

/// Checks where each node resumes after these steps, in seconds. The first `connected` of them have links.
fn check(connected: usize, steps: &[Step], expected: u64) {
    let mut nodes = Nodes::new([0, 300, -300]);
    nodes.heal();
    for (number, Step { after_ms, node, device, position_s, event }) in steps.iter().enumerate() {
        if number == connected {
            nodes.run_until_converged(&|_| {});
            nodes.partition_links([true; 3]);
        }
        nodes.all.iter_mut().for_each(|node| node.wait(*after_ms));
        let json = json!({
            "profile": "ann", "content": "film", "device": device, "position_ms": seconds(*position_s), "event": event,
        });
        nodes.all[*node].deliver(&Request::Heartbeat(json.to_string().into()));
        nodes.run_turn(*node, &|_| {});
    }
    nodes.heal();
    nodes.run_until_converged(&|_| {});
    for node in &nodes.all {
        let position = node.resume().position.unwrap();
        assert_eq!(position.sample.position_ms / 1_000, expected);
    }
}

#[test]
fn latest_position_wins_although_each_node_has_only_one_report() {
    let bridge = [
        step(0, 0, "tv", 1_000, "stopped"),
        step(HOUR, 0, "bridge", 1_200, "playing"),
        step(780_000, 1, "bridge", 1_980, "playing"),
        step(1_020_000, 2, "bridge", 3_000, "stopped"),
    ];
    check(1, &bridge, 3_000);
}

#[test]
fn first_minute_of_any_device_does_not_lose_the_position() {
    for device in ["tv", "phone"] {
        for (last, expected) in [(80, 3_180), (95, 95)] {
            let steps = [
                step(0, 0, "tv", 3_180, "stopped"),
                step(HOUR, 0, device, 5, "playing"),
                step(10_000, 1, device, last, "playing"),
            ];
            check(3, &steps, expected);
        }
    }
}

#[test]
fn paused_television_that_is_closed_in_the_morning_changes_nothing() {
    let steps = [
        step(0, 0, "tv", 3_000, "paused"),
        step(HOUR, 1, "phone", 600, "playing"),
        step(120_000, 1, "phone", 720, "stopped"),
        step(10 * HOUR, 2, "tv", 3_000, "stopped"),
    ];
    check(4, &steps, 720);
}

#[test]
fn timer_of_a_paused_television_changes_nothing() {
    let steps = [
        step(0, 0, "tv", 1_215, "playing"),
        step(HOUR, 1, "phone", 2_400, "stopped"),
        step(10_000, 2, "tv", 1_215, "playing"),
    ];
    check(3, &steps, 2_400);
}

/// The answer after heartbeats with these fields, each of which reaches a node this long after the one before.
/// The nodes hear from each other only afterwards.
fn answer(arrivals: &[(u64, usize, Value)]) -> ResumePoint {
    let mut nodes = Nodes::new([0; 3]);
    for (after_ms, node, fields) in arrivals {
        nodes.all.iter_mut().for_each(|node| node.wait(*after_ms));
        let mut json = json!({ "profile": "ann", "content": "film" });
        json.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        nodes.all[*node].deliver(&Request::Heartbeat(json.to_string().into()));
    }
    nodes.heal();
    nodes.run_until_converged(&|_| {});
    nodes.all[0].resume()
}

fn position_s(arrivals: &[(u64, usize, Value)]) -> u64 {
    answer(arrivals).position.unwrap().sample.position_ms / 1_000
}

#[test]
fn stated_order_beats_arrival() {
    for name in ["seq", "elapsed_ms"] {
        let heartbeat = |order: u32, position_s| json!({ "session": "a", name: order, "position_ms": seconds(position_s) });
        for (after_ms, node) in [(0, 0), (50, 0), (HOUR, 0), (50, 1)] {
            assert_eq!(position_s(&[(0, 0, heartbeat(2, 300)), (after_ms, node, heartbeat(1, 1_200))]), 300);
            assert_eq!(position_s(&[(0, 0, heartbeat(1, 1_200)), (after_ms, node, heartbeat(2, 300))]), 300);
        }
        let shuffled =
            [7, 2, 9, 4, 8, 1].map(|order| (50, 0, heartbeat(order, 1_000 - u64::from(order) * 10)));
        assert_eq!(position_s(&shuffled), 910);
    }
}

#[test]
fn heartbeat_that_repeats_the_position_still_makes_earlier_ones_late() {
    let heartbeat = |seq: u32, position_s, state: &str| {
        let position_ms = seconds(position_s);
        (
            50,
            0,
            json!({ "session": "a", "seq": seq, "event": "paused", "position_ms": position_ms, "state": state }),
        )
    };
    let arrivals = [heartbeat(1, 300, "en"), heartbeat(3, 300, "de"), heartbeat(2, 1_200, "fr")];
    let position = answer(&arrivals).position.unwrap();
    assert_eq!((position.sample.position_ms, &*position.state.unwrap().text), (seconds(300), "de"));
}

#[test]
fn late_or_repeated_heartbeat_does_not_win_over_another_device() {
    let tv = |seq: u64, event| json!({ "session": "a", "seq": seq, "event": event, "position_ms": seconds(100 * seq) });
    let phone = json!({ "device": "phone", "position_ms": seconds(2_400) });
    for late in [tv(4, "playing"), tv(5, "seeked")] {
        assert_eq!(position_s(&[(0, 0, tv(5, "seeked")), (HOUR, 0, phone.clone()), (50, 0, late)]), 2_400);
    }
}

#[test]
fn device_without_sessions_may_number_each_viewing_from_one() {
    let tv = |seq: u32, position_s| json!({ "device": "tv", "seq": seq, "position_ms": seconds(position_s) });
    assert_eq!(position_s(&[(0, 0, tv(2, 300)), (50, 0, tv(1, 1_200))]), 300);
    assert_eq!(position_s(&[(0, 0, tv(2, 300)), (HOUR, 0, tv(1, 1_200))]), 1_200);
    assert_eq!(position_s(&[(0, 0, tv(500, 300)), (50, 0, tv(1, 1_200))]), 1_200);
}

#[test]
fn last_second_that_arrives_after_the_end_is_no_second_viewing() {
    let end = json!({ "event": "ended", "position_ms": seconds(2_580) });
    for (position_s, is_completed) in [(2_579, true), (120, false), (2_600, false)] {
        for node in [0, 1] {
            let playing = json!({ "position_ms": seconds(position_s) });
            assert_eq!(answer(&[(0, 0, end.clone()), (50, node, playing)]).completed, is_completed);
        }
    }
}

#[test]
fn stream_that_breaks_off_late_keeps_the_place() {
    let playing = json!({ "position_ms": seconds(3_059), "duration_ms": seconds(3_600) });
    for length_ms in [Some(3_600), Some(3_060), None].map(|length_s| length_s.map(seconds)) {
        let end = json!({ "event": "ended", "position_ms": seconds(3_060), "duration_ms": length_ms });
        let point = answer(&[(0, 0, playing.clone()), (1_000, 0, end)]);
        assert_eq!((point.watched, point.starts_over), (false, false), "{point:?}");
    }
}

#[test]
fn short_sittings_of_a_device_without_sessions_add_up() {
    let end = json!({ "event": "ended", "position_ms": seconds(2_580) });
    let sitting = |to_s| json!({ "position_ms": seconds(to_s), "played_ms": 200_000, "deliberate": false });
    let point = answer(&[(0, 0, end), (HOUR, 0, sitting(200)), (HOUR, 0, sitting(400))]);
    assert_eq!(point.resume_position_ms(point.latest.unwrap().time), seconds(400));
}
