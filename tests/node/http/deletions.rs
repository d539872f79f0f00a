//! Erasing a series or old history, and devices that report later.

use futures_util::future::join_all;
use harness::{HttpClient, Node, expect_invalid, expect_problem, session_heartbeat, wait_for, wait_until};
use playmark_http::api::IMPORT_ROWS_MAX;
use playmark_util::clock::Clock;
use reqwest::Response;
use serde_json::{Value, json};

/// A day in 2014.
const DAY_MS: u64 = 1_400_000_000_000;
const HOUR_MS: u64 = 3_600_000;

async fn open_episode(node: &HttpClient, content: &str) -> Value {
    let body = json!({ "profile": "ada", "content": content, "series": "silent/films" });
    let response = node.post_json("/v1/sessions", &body).await;
    response.json().await.unwrap()
}

async fn import(node: &HttpClient, rows: &[(&str, u64)]) -> Value {
    let rows: Vec<_> = rows.iter().map(row).collect();
    let response = node.post("/v1/import", "application/x-ndjson", rows.join("\n")).await;
    response.json().await.unwrap()
}

async fn expect_erasure(node: &HttpClient, response: Response) {
    assert_eq!(response.status(), 202);
    let deleted: Value = response.json().await.unwrap();
    let erasure = deleted["erasure"].as_str().unwrap().to_owned();
    // Many concurrent queries can fill the driver's queue.
    wait_until(async || node.get(&format!("/v1/erasures/{erasure}")).await.status() == 200).await;
}

#[tokio::test]
async fn erased_series_stays_erased_when_a_device_reports_later() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let [known, unknown] = [open_episode(&node, "episode-1").await, open_episode(&node, "episode-2").await];
    node.store_heartbeat(&session_heartbeat(&known, 1, 61_000, "playing")).await;
    node.store_position("metropolis", 61_000).await;
    assert_eq!(node.history_titles().await.len(), 2);

    let erased = node.delete("/v1/profiles/ada/series/silent%2Ffilms").await;
    expect_erasure(&node, erased).await;
    assert_eq!(node.history_titles().await, ["metropolis"]);
    for session in [known, unknown] {
        let mut late = session_heartbeat(&session, 2, 70_000, "stopped");
        // On a fast machine, the erasure follows the start of the session within a millisecond.
        late["elapsed_ms"] = json!(0);
        expect_problem(node.post_heartbeat(&late).await, 410, "erased", "a late report").await;
    }
    assert_eq!(node.history_titles().await, ["metropolis"]);

    let again = open_episode(&node, "episode-2").await;
    node.store_heartbeat(&session_heartbeat(&again, 1, 5_000, "playing")).await;
    assert_eq!(node.history_titles().await, ["episode-2", "metropolis"]);
}

/// The profile takes several scans and several writes. A title without a tombstone of its own would only be hidden,
/// and would return once 128 later erasures have displaced that of the series.
#[tokio::test]
async fn each_title_of_a_long_series_gets_its_own_tombstone() {
    const EPISODES: usize = 1_300;
    let (_home, node) = Node::start_in_temp_dir().await;
    let row =
        |content: &str| json!({"profile": "ada", "content": content, "time_ms": DAY_MS, "watched": true});
    // The films keep a step of the scan from ending exactly with a write of tombstones.
    let films = ["a film", "another film", "episode-less film"];
    let mut rows = Vec::from(films.map(row));
    rows.push(row("a finale that names no series"));
    for number in 0..EPISODES {
        let mut episode = row(&format!("episode {number}"));
        episode["series"] = json!("long");
        rows.push(episode);
    }
    rows[films.len() + 1]["next"] = json!("a finale that names no series");
    for rows in rows.chunks(IMPORT_ROWS_MAX) {
        let lines: Vec<_> = rows.iter().map(Value::to_string).collect();
        node.post("/v1/import", "application/x-ndjson", lines.join("\n")).await.error_for_status().unwrap();
    }

    expect_erasure(&node, node.delete("/v1/profiles/ada/series/long").await).await;
    let mut left = node.history_titles().await;
    left.sort();
    assert_eq!(left, films);
    let export = node.get_text("/v1/profiles/ada/export").await;
    let erased = export.lines().filter(|line| line.contains("\"episode ") && line.contains("\"tombstone\""));
    assert_eq!(erased.count(), EPISODES);
}

/// Ignoring the start would erase everything before it too.
#[tokio::test]
async fn erasure_with_a_start_or_without_an_end_is_invalid_and_erases_nothing() {
    let (_home, node) = Node::start_in_temp_dir().await;
    assert_eq!(import(&node, &[("metropolis", DAY_MS)]).await["stored"], 1);
    let to_ms = DAY_MS + 2 * HOUR_MS;
    for (query, field) in [
        (String::new(), "to_ms"),
        (format!("from_ms={DAY_MS}"), "from_ms"),
        (format!("from_ms={}&to_ms={to_ms}", DAY_MS + HOUR_MS), "from_ms"),
        (format!("to_ms={to_ms}&from_ms=0"), "from_ms"),
        (format!("to_ms={to_ms}&from%5Fms="), "from_ms"),
    ] {
        expect_invalid(node.delete(&format!("/v1/profiles/ada/history?{query}")).await, field, &query).await;
    }
    assert_eq!(node.history_titles().await, ["metropolis"]);
}

#[tokio::test]
async fn time_in_seconds_is_invalid_and_erases_nothing() {
    let (_home, node) = Node::start_in_temp_dir().await;
    assert_eq!(import(&node, &[("metropolis", 1_000)]).await["stored"], 1);
    expect_invalid(node.delete("/v1/profiles/ada/history?to_ms=1798600000").await, "to_ms", "an erasure")
        .await;
    for field in ["from_ms", "to_ms"] {
        let response = node.get(&format!("/v1/profiles/ada/plays?{field}=1798600000")).await;
        expect_invalid(response, field, "a read").await;
    }
    assert_eq!(node.history_titles().await, ["metropolis"]);
}

#[tokio::test]
async fn time_far_in_the_future_is_invalid_and_erases_nothing() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 600_000).await;
    let in_microseconds = DAY_MS * 1_000;
    for time in [in_microseconds, Clock::wall().as_ms() + 25 * HOUR_MS] {
        let query = format!("to_ms={time}");
        expect_invalid(node.delete(&format!("/v1/profiles/ada/history?{query}")).await, "to_ms", &query)
            .await;
    }
    // A read up to such a time does no harm.
    node.get_profile_path(&format!("plays?to_ms={}", Clock::wall().as_ms() + 25 * HOUR_MS)).await;
    assert_eq!(node.history_titles().await, ["metropolis"]);
}

#[tokio::test]
async fn erasure_up_to_now_erases_a_report_that_is_ahead_and_keeps_later_ones() {
    let (_home, node) = Node::start_in_temp_dir().await;
    assert_eq!(import(&node, &[("metropolis", Clock::wall().as_ms() + 4_000)]).await["stored"], 1);
    let up_to_now = format!("/v1/profiles/ada/history?to_ms={}", Clock::wall().as_ms());
    expect_erasure(&node, node.delete(&up_to_now).await).await;
    assert_eq!(node.history_titles().await, Vec::<String>::new());
    node.store_in_new_session("metropolis", 5_000, "playing").await;
    assert_eq!(node.history_titles().await, ["metropolis"]);
}

#[tokio::test]
async fn more_concurrent_erasures_than_a_profile_keeps_are_all_accepted() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_films(40).await;
    let erase = async |number| {
        let path = format!("/v1/profiles/ada/series/{number}");
        // On a busy machine, some wait too long for the others.
        let response =
            wait_for(async || Some(node.delete(&path).await).filter(|it| it.status() != 429)).await;
        expect_erasure(&node, response).await;
    };
    join_all((0..200).map(erase)).await;
}

fn row((content, time_ms): &(&str, u64)) -> String {
    json!({"profile": "ada", "content": content, "time_ms": time_ms, "position_ms": 610_000}).to_string()
}
