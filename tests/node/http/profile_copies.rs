//! A copy of a profile answers as the original does, after any history of requests.

use harness::{HttpClient, Node, title_path};
use playmark_util::clock::Clock;
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    import::write,
    reads_agree::{TITLES, send_any_request},
};

const HISTORIES: u64 = 4;
const COPIES: usize = 12;
const STEPS_BETWEEN_COPIES: usize = 6;

/// The fields that name the profile, a write, a response or an erasure, none of which a copy has.
const OWN_FIELDS: [&str; 8] =
    ["erased", "version", "profile", "dot", "cursor", "token", "anchor_ms", "exported_ms"];

#[tokio::test]
#[ignore = "slow"]
async fn copy_of_a_profile_answers_as_the_original_does() {
    for seed in 0..HISTORIES {
        let (home, node) = Node::start_in_temp_dir().await;
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        for number in 0..COPIES {
            for _ in 0..STEPS_BETWEEN_COPIES {
                if rng.random_bool(0.6) {
                    send_any_request(&node, &mut rng).await;
                } else {
                    send_rare_request(&node, &mut rng).await;
                }
            }
            let profile = format!("copy-{number}");
            copy(&home, &node, &profile).await;
            let original = read_all(&node, "ada").await;
            for (copied, original) in read_all(&node, &profile).await.iter().zip(&original) {
                assert_eq!(copied, original, "seed {seed}, {profile}");
            }
            assert!(copy(&home, &node, &profile).await.contains(" 0 stored"), "seed {seed}, {profile}");
        }
    }
}

#[tokio::test]
async fn joined_profile_erases_nothing_and_keeps_the_settings() {
    let (home, node) = Node::start_in_temp_dir().await;
    let heartbeat = json!({"profile": "eve", "content": "faust", "event": "stopped", "position_ms": 600_000});
    node.store_heartbeat(&heartbeat).await;
    node.put("/v1/profiles/eve/settings", &json!({"recording": true, "completed_percent": 90})).await;
    node.delete("/v1/profiles/ada").await;
    node.delete(&title_path("titles", "ada", "faust")).await;
    node.store_position("greed", 900_000).await;
    node.put("/v1/profiles/ada/settings", &json!({"recording": false})).await;
    copy(&home, &node, "eve").await;
    for (content, position_ms) in [("faust", 600_000), ("greed", 900_000)] {
        assert_eq!(
            node.get_json(&title_path("resume-points", "eve", content)).await["position_ms"],
            position_ms
        );
    }
    assert_eq!(node.get_json("/v1/profiles/eve/settings").await["overrides"], json!(["completed_percent"]));
}

#[tokio::test]
async fn joined_profile_does_not_erase_what_arrives_later() {
    let (home, node) = Node::start_in_temp_dir().await;
    node.delete(&title_path("titles", "ada", "faust")).await;
    node.store_position("greed", 900_000).await;
    copy(&home, &node, "eve").await;
    let import = async |row: Value| -> Value {
        node.post("/v1/import", "application/x-ndjson", row.to_string()).await.json().await.unwrap()
    };
    // Older than the guest's erasure, as from a region that was isolated.
    let late = json!({"profile": "eve", "content": "faust", "time_ms": 1_400_000_000_000_u64, "position_ms": 600_000});
    assert_eq!(import(late).await["stored"], 1);

    let writer = "f6684090-594f-8645-9c5c-44d7e6c4aa9f";
    let register = json!({"slot": "tombstone", "stamp": {"counter": 0}, "writer": writer});
    let row = json!({"profile": "eve", "content": "other", "time_ms": 1_500_000_000_000_u64, "exported_register": register});
    assert_eq!(import(row).await["rejected"][0]["problem"]["field"], "exported_register");
}

/// Copies the profile `ada`, and returns the summary of the import.
async fn copy(home: &TempDir, node: &HttpClient, profile: &str) -> String {
    let file = write(home, "ada.jsonl", &node.get_text("/v1/profiles/ada/export").await);
    let [summary, warnings] = node.run_command(&["import", &file, "--profile", profile]).await.expect_code(0);
    assert_eq!(warnings, "");
    summary
}

/// Sends what [`send_any_request`] does not: settings, larger erasures, old rows, advertisements and streams.
async fn send_rare_request(node: &HttpClient, rng: &mut ChaCha8Rng) {
    let content = TITLES.choose(rng);
    let response = match rng.random_range(0..20) {
        0 => node.delete("/v1/profiles/ada").await,
        1 => node.delete("/v1/profiles/ada/series/s").await,
        2 => node.delete(&format!("/v1/profiles/ada/history?to_ms={}", Clock::wall().as_ms() - 6_000)).await,
        3 | 4 => {
            let settings =
                json!({"recording": rng.random_bool(0.8), "completed_percent": rng.random_range(80..100)});
            node.put("/v1/profiles/ada/settings", &settings).await
        }
        5..10 => {
            // Few times, so that stamps of different titles and writers are equal.
            let row = json!({
                "profile": "ada", "content": content, "time_ms": 1_400_000_000_000_u64 + rng.random_range(0..3),
                "position_ms": rng.random_bool(0.7).then_some(600_000), "duration_ms": 2_700_000, "watched": true,
                "dismissed": rng.random_bool(0.2), "next": TITLES.choose(rng), "series": "s",
            });
            node.post("/v1/import", "application/x-ndjson", row.to_string()).await
        }
        _ => {
            let places =
                [(100_000, 120_000), (120_000, 120_000), (3_000_000, 5_400_000), (1_700_000_000_000_u64, 0)];
            let (position_ms, duration_ms) = places.choose(rng).unwrap();
            let event = ["playing", "ended"].choose(rng);
            let heartbeat = json!({
                "profile": "ada", "content": content, "session": format!("{}", rng.random_range(0..12)),
                "seq": rng.random_range(0..3), "event": event, "rate": 1.25, "position_ms": position_ms,
                "duration_ms": duration_ms, "state": rng.random_bool(0.3).then_some(""),
            });
            node.post_heartbeat(&heartbeat).await
        }
    };
    assert!(response.status().is_success(), "{response:?}");
}

/// Returns the name and the response of each read, without [`OWN_FIELDS`].
async fn read_all(node: &HttpClient, profile: &str) -> Vec<(String, Value)> {
    let base = format!("/v1/profiles/{profile}");
    let lists =
        ["continue-watching", "continue-watching?group=none", "history", "plays?limit=100", "series/s"];
    let mut paths = Vec::from(lists.map(str::to_owned));
    paths.push("settings".to_owned());
    paths.extend(TITLES.map(|content| format!("resume-points/{content}")));
    let mut reads = Vec::new();
    for path in paths {
        let response = node.get_json(&format!("{base}/{path}")).await;
        reads.push((path, response));
    }
    let batch = node.post_json(&format!("{base}/resume-points:batchGet"), &json!({"contents": TITLES})).await;
    reads.push(("batch".to_owned(), batch.json().await.unwrap()));

    // A copy lacks the tombstones. So it also lacks the titles that have nothing else, and counts fewer at the end.
    let mut export = read_lines(node, &format!("{base}/export")).await;
    export.retain(|line| line["content"].is_string());
    for line in &mut export {
        line["registers"].as_array_mut().unwrap().retain(|register| register["slot"] != "tombstone");
    }
    export.retain(|line| line["registers"] != json!([]));
    reads.push(("export".to_owned(), export.clone().into()));

    let mut changes = read_lines(node, "/v1/changes?cursor=").await;
    // The original may still list a title that it has erased, and that says nothing.
    let is_exported = |change: &Value| export.iter().any(|line| line["content"] == change["content"]);
    changes.retain(|change| {
        change["profile"] == profile && change["content"].is_string() && is_exported(change)
    });
    changes.sort_by_key(|change| change["content"].to_string());
    reads.push(("changes".to_owned(), changes.into()));

    for (_, response) in &mut reads {
        remove_own_fields(response);
    }
    reads
}

async fn read_lines(node: &HttpClient, path: &str) -> Vec<Value> {
    node.get_text(path).await.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn remove_own_fields(value: &mut Value) {
    if let Some(object) = value.as_object_mut() {
        object.retain(|name, _| !OWN_FIELDS.contains(&name.as_str()));
        object.values_mut().for_each(remove_own_fields);
    } else if let Some(items) = value.as_array_mut() {
        items.iter_mut().for_each(remove_own_fields);
    }
}
