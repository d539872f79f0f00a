//! `cluster up four-cells`: a service of cells behind HAProxy, with viewers.

use std::{collections::BTreeSet, time::Duration};

use harness::direct_client;
use tokio::time::{Instant, interval};

use crate::{harness::TIMEOUT, tool::Tool};

const CELLS: [&str; 4] = ["a", "b", "c", "d"];

/// The built-in topology on free ports, with viewers who change devices often.
fn topology() -> String {
    let lines = include_str!("../../topologies/four-cells.toml").lines();
    let lines: Vec<_> = lines.filter(|line| !line.starts_with("http_port")).collect();
    // `[viewers]` is the last table.
    lines.join("\n") + "\nhaste = 10.0"
}

/// Repeats `status` until its output meets a condition, and returns it.
async fn wait_for_status(tool: &Tool, is_wanted: impl Fn(&str) -> bool) -> String {
    let deadline = Instant::now() + TIMEOUT;
    let mut ticks = interval(Duration::from_millis(200));
    loop {
        let status = tool.run_successfully(&["status"]).await;
        if is_wanted(&status) {
            return status;
        }
        assert!(Instant::now() < deadline, "{status}");
        ticks.tick().await;
    }
}

/// Repeats `check` until all nodes converge, and returns its output. On a busy machine, requests time out.
async fn wait_until_converged(tool: &Tool) -> String {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let output = tool.run(&["check"]).await;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() {
            return text;
        }
        assert!(Instant::now() < deadline, "{text}");
    }
}

/// Whether the board shows heartbeats for a cell, and this share of its nodes.
fn is_playing(status: &str, cell: &str, nodes: &str) -> bool {
    status.lines().any(|line| {
        let words: Vec<_> = line.split_whitespace().collect();
        matches!(words[..], [name, rate, running, ..] if name == cell && rate != "0.0" && running == nodes)
    })
}

/// Number of right resume points on the board.
fn right_resumes(status: &str) -> u64 {
    let Some((_, counts)) = status.split_once("after a device switch: ") else { return 0 };
    let (right, _) = counts.split_once(" right").unwrap();
    right.parse().unwrap()
}

/// Reads profiles at the address of a region, until each cell has answered.
async fn wait_until_all_cells_answer(status: &str, region: &str) {
    let find_url = |line| str::strip_suffix(line, "HAProxy")?.strip_prefix(region);
    let url = status.lines().find_map(find_url).unwrap().trim();
    let client = direct_client();
    let mut cells = BTreeSet::new();
    let deadline = Instant::now() + TIMEOUT;
    for number in 0.. {
        if cells == CELLS.map(str::to_owned).into() {
            return;
        }
        assert!(Instant::now() < deadline, "only {cells:?} answer");
        // The hint is wrong for most of them.
        let request = client.get(format!("{url}/v1/profiles/viewer-{number}/resume-points/film-0?cell=a"));
        let response = request.send().await.unwrap();
        if response.status() == 200 {
            cells.insert(response.headers()["playmark-cell"].to_str().unwrap().to_owned());
        }
    }
}

async fn wait_until_body_contains(url: &str, part: &str) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let body = direct_client().get(url).send().await.unwrap().text().await.unwrap();
        if body.contains(part) {
            return;
        }
        assert!(Instant::now() < deadline, "{body}");
    }
}

#[tokio::test]
async fn viewers_of_four_cells_get_no_wrong_position_also_if_one_fails() {
    let tool = Tool::start(("four-cells", &topology()), &["--viewers", "24"]).await;
    for cell in CELLS {
        wait_for_status(&tool, |status| is_playing(status, cell, "2/2")).await;
    }
    let status = wait_for_status(&tool, |status| right_resumes(status) >= 5).await;
    wait_until_all_cells_answer(&status, "eu").await;

    let console = status.lines().find_map(|line| line.strip_prefix("console: ")).unwrap();
    let cells = console.replace("/console", "/v1/admin/cells");
    wait_until_body_contains(&cells, r#""shards":"3072-4095""#).await;

    assert_eq!(tool.run_successfully(&["kill", "a"]).await, "killed a-eu-1, a-us-1\n");
    for cell in &CELLS[1..] {
        wait_for_status(&tool, |status| status.contains(" 0/2 ") && is_playing(status, cell, "2/2")).await;
    }
    let compared = wait_until_converged(&tool).await;
    assert!(compared.contains("titles compared at b-eu-1, b-us-1, c-eu-1"), "{compared}");
    assert!(!compared.contains("(0 titles"), "{compared}");

    tool.run(&["start", "a"]).await;
    let compared = wait_until_converged(&tool).await;
    assert!(compared.contains("titles compared at a-eu-1, a-us-1, b-eu-1"), "{compared}");
    let status = wait_for_status(&tool, |status| is_playing(status, "a", "2/2")).await;
    assert!(status.contains(" stale, 0 wrong\n"), "{status}");

    let added = tool.run(&["add", "eu"]).await;
    assert!(String::from_utf8_lossy(&added.stdout).contains("are not supported with cells"));
    tool.stop().await;
}
