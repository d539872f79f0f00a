//! Time of the one request that each screen needs, for a profile with 10,000 titles.
//!
//! The profile has 100 shows of 80 episodes, and 2,000 films. The viewer has
//! finished most of them. Requests alternate, and each figure is the median of its ratio to the first one:
//! continue watching at the node `BINARY`, such as an earlier build, or else at the node of this build.

use std::path::Path;

use anyhow::{Result, ensure};
use bench::ratios::median_and_range;
use harness::{Node, ServeCommand};
use load::{Connection, Endpoint, Latencies, Request};
use serde_json::{Value, json};
use tempfile::TempDir;

const SHOWS: u64 = 100;
const EPISODES: u64 = 80;
const FILMS: u64 = 2_000;
const LENGTH_MS: u64 = 2_700_000;

const ROUNDS: usize = 200;

/// Lets one viewer play all titles at once.
const NO_WRITE_LIMIT: &str = "limits.subject_requests_per_s = 0";

const ROW: &str = "continue-watching?group=series";

/// What a screen shows, and its request.
const SCREENS: [(&str, &str); 3] = [
    ("the row", ROW),
    ("the row of films", "continue-watching?prefix=film/"),
    ("a show's page", "series/show-7"),
];

pub(crate) async fn measure(binary: Option<&Path>) -> Result<()> {
    let reference_home = TempDir::new()?;
    let mut serve = ServeCommand::with_config(reference_home.path(), NO_WRITE_LIMIT);
    if let Some(binary) = binary {
        serve = serve.with_binary(binary.to_owned());
    }
    let reference = serve.start_for_players().await;
    let (_home, node) = Node::start_with_config(NO_WRITE_LIMIT).await;
    let mut reference_connection = fill(&reference).await?;
    let mut connection = fill(&node).await?;
    let request = |path| Request::get(format!("/v1/profiles/ada/{path}"));

    println!("| screen | median | reference | ratio (range) |\n|---|---|---|---|");
    for (screen, path) in SCREENS {
        let mut times = Latencies::default();
        let mut reference_times = Latencies::default();
        let mut ratios = Vec::new();
        for _ in 0..ROUNDS {
            let (reference_time, _) = reference_connection.time(&request(ROW)).await?;
            let (time, response) = connection.time(&request(path)).await?;
            ensure!(response.text().matches("\"content\":").count() >= 20, "{path} lists too little");
            reference_times.extend([reference_time]);
            times.extend([time]);
            ratios.push(time.div_duration_f64(reference_time));
        }
        let median = times.quantile(500);
        let reference_median = reference_times.quantile(500);
        println!("| {screen} | {median:.1?} | {reference_median:.1?} | {} |", median_and_range(ratios));
    }
    Ok(())
}

/// Stores the profile, and returns the connection.
async fn fill(node: &Node) -> Result<Connection> {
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
    let mut connection = Connection::new(Endpoint::http(node.address));
    for batch in heartbeats.chunks(100) {
        let request = Request::post("/v1/heartbeats", "application/json", json!(batch).to_string());
        let results = connection.send(&request).await?.text();
        ensure!(!results.contains("problem"), "{results}");
    }
    Ok(connection)
}

fn heartbeat(content: &str, is_finished: bool) -> Value {
    let position_ms = if is_finished { LENGTH_MS } else { LENGTH_MS / 2 };
    let event = if is_finished { "ended" } else { "stopped" };
    json!({
        "profile": "ada", "content": content, "device": "television", "event": event,
        "position_ms": position_ms, "duration_ms": LENGTH_MS,
    })
}
