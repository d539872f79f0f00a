//! Clients that report only positions, to nodes that are partitioned from each other.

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
        let json = serde_json::json!({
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
