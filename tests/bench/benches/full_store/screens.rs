//! Time of the one request that each screen needs, for a profile with 10,000 titles.
//!
//! `tests/bench/run screens [BINARY]`: the profile has 100 shows of 80 episodes, and 2,000 films. The viewer has
//! finished most of them. Requests alternate, and each figure is the median of its ratio to the first one:
//! continue watching at the node `BINARY`, such as an earlier build, or else at the node of this build.

use std::{env, path::PathBuf};

use bench::{
    http_client::{Connection, ResponseTimes, get_request, median_and_range, post_request},
    process::Node,
};
use serde_json::{Value, json};

const SHOWS: u64 = 100;
const EPISODES: u64 = 80;
const FILMS: u64 = 2_000;
const LENGTH_MS: u64 = 2_700_000;

const ROUNDS: usize = 200;

const ROW: &str = "continue-watching?group=series";

/// What a screen shows, and its request.
const SCREENS: [(&str, &str); 3] = [
    ("the row", ROW),
    ("the row of films", "continue-watching?prefix=film/"),
    ("a show's page", "series/show-7"),
];

fn main() {
    let binary = env::args().skip(1).find(|word| !word.starts_with("--")).map(PathBuf::from);
    let reference = binary.map_or_else(Node::start, |binary| Node::start_binary(&binary));
    let node = Node::start();
    let mut reference_connection = fill(&reference);
    let mut connection = fill(&node);
    let request = |path| get_request(&format!("/v1/profiles/ada/{path}"));

    println!("| screen | median | reference | ratio (range) |\n|---|---|---|---|");
    for (screen, path) in SCREENS {
        let mut times = Vec::new();
        let mut reference_times = Vec::new();
        let mut ratios = Vec::new();
        for _ in 0..ROUNDS {
            let reference_time = reference_connection.expect_ok(&request(ROW));
            let time = connection.expect_ok(&request(path));
            assert!(connection.response().matches("\"content\":").count() >= 20, "{path} lists too little");
            reference_times.push(reference_time);
            times.push(time);
            ratios.push(time.div_duration_f64(reference_time));
        }
        let median = ResponseTimes::new(times).quantile(500);
        let reference_median = ResponseTimes::new(reference_times).quantile(500);
        println!("| {screen} | {median:.1?} | {reference_median:.1?} | {} |", median_and_range(ratios));
    }
}

/// Stores the profile, and returns the connection.
fn fill(node: &Node) -> Connection {
    let mut heartbeats = Vec::new();
    for show in 0..SHOWS {
        for episode in 0..EPISODES {
            let mut heartbeat = heartbeat(&format!("show-{show}/{episode}"), episode + 1 < EPISODES);
            heartbeat["series"] = json!(format!("show-{show}"));
            heartbeat["next"] = json!(format!("show-{show}/{}", episode + 1));
            heartbeats.push(heartbeat);
        }
    }
    heartbeats.extend((0..FILMS).map(|film| heartbeat(&format!("film/{film}"), film % 3 > 0)));
    let mut connection = Connection::new(node.connect());
    for batch in heartbeats.chunks(100) {
        connection.expect_ok(&post_request("/v1/heartbeats", "application/json", &json!(batch).to_string()));
        assert!(!connection.response().contains("problem"), "{}", connection.response());
    }
    connection
}

fn heartbeat(content: &str, is_finished: bool) -> Value {
    let position_ms = if is_finished { LENGTH_MS } else { LENGTH_MS / 2 };
    let event = if is_finished { "ended" } else { "stopped" };
    json!({
        "profile": "ada", "content": content, "device": "television", "event": event,
        "position_ms": position_ms, "duration_ms": LENGTH_MS,
    })
}
