//! Lets the build in `PLAYMARK_BIN` store every kind of write and erasure, and records its files and answers.
//!
//! The recorder runs only by name, from `tests/node/formats/record`.

#![cfg(test)]

mod recording;

use std::{fs, path::Path};

use harness::{Authority, HttpClient, Node, ThreeRegions, copy_directory, session_heartbeat};
use serde_json::{Value, json};
use tempfile::TempDir;

use recording::{
    ERASED_DEVICE, Exchange, REGIONS, Recording, Request, archive, import, restore, single_node,
    start_cluster, tar,
};

const HOUR_MS: u64 = 3_600_000;

/// The last format that could erase a time range.
const FORMAT_WITH_RANGES: u32 = 7;

#[tokio::test]
async fn record() {
    let [files, home, restored, imported] = [(); 4].map(|()| TempDir::new().unwrap());
    let files = files.path();
    let serve = single_node(home.path()).with_deferral_window_s(10);
    let node = serve.start_for_players().await;
    let format = fs::read_to_string(serve.store().join("FORMAT")).unwrap();
    let format: u32 = format.trim_start_matches("playmark store").trim().parse().unwrap();
    let now_ms = node.status().await["now_ms"].as_u64().unwrap();

    // Each kind of erasure has one profile that erases before the backup, and one that erases after it.
    let erasures = list_erasures(format, now_ms);
    let mut profiles = vec!["ada".to_owned()];
    let mut late = Vec::new();
    write_every_kind(&node).await;
    for (kind, _) in &erasures {
        for profile in [format!("{kind}-before"), format!("{kind}-after")] {
            late.extend(write_history(&node, &profile, now_ms).await);
            profiles.push(profile);
        }
    }
    let cursor = node.get("/v1/changes").await.headers()["playmark-cursor"].to_str().unwrap().to_owned();
    erase(&node, &erasures, "before").await;
    play_ahead(&node, "open-range-after").await;
    let backup = back_up(&node).await;
    erase(&node, &erasures, "after").await;
    // A backup brings the log up to date.
    fs::remove_dir_all(home.path().join("backups").join(back_up(&node).await)).unwrap();
    save_exports(&node, &profiles, &files.join("exports")).await;
    late.push(play_deferred(&node).await);
    node.kill().await;
    for folder in ["data", "backups"] {
        copy_directory(&home.path().join(folder), &files.join(folder)).await;
    }

    let node = serve.start_for_players().await;
    assert_eq!(node.position("deferred").await, Some(601_000));
    let reads = list_reads(&node, &profiles).await;
    let backup_path = files.join("backups").join(&backup);
    let recording = Recording {
        restarted: send(&node, &reads).await,
        late: send(&node, &[late, reads.clone()].concat()).await,
        restored: send(&*restore(&backup_path, restored.path(), &[]).await, &reads).await,
        imported: send(&*import(&files.join("exports"), imported.path()).await, &reads).await,
        converged: record_cluster(files, &erasures, now_ms).await,
        backup,
        cursor,
    };
    fs::write(files.join("answers.json"), serde_json::to_vec_pretty(&recording).unwrap()).unwrap();
    // RocksDB's own log and the address files describe this machine.
    tar(
        files,
        "-czf",
        &archive(format),
        &["--exclude=LOG*", "--exclude=*.addr", "--owner=0", "--group=0", "."],
    );
}

/// The name of each kind of erasure, and its path below a profile.
fn list_erasures(format: u32, now_ms: u64) -> Vec<(&'static str, String)> {
    let [from_ms, to_ms] = [4, 2].map(|hours| now_ms - hours * HOUR_MS);
    let mut erasures = vec![
        ("title", "/titles/episode".to_owned()),
        ("series", "/series/dark".to_owned()),
        ("old", format!("/history?to_ms={to_ms}")),
        ("profile", String::new()),
        ("account", "/account".to_owned()),
    ];
    if format <= FORMAT_WITH_RANGES {
        erasures.push(("range", format!("/history?from_ms={from_ms}&to_ms={to_ms}")));
        erasures.push(("open-range", format!("/history?from_ms={from_ms}")));
    }
    erasures
}

/// Fills every kind of slot of the profile `ada`, through every kind of request.
async fn write_every_kind(node: &HttpClient) {
    let film = json!({"duration_ms": 3_600_000, "series": "dunes", "state": "subtitles=de", "rate": 1.5});
    let episode = json!({"duration_ms": 2_700_000, "credits_ms": 2_600_000, "series": "dunes", "next": "e2"});
    for (content, position_ms, event, fields) in [
        ("film", 1_200_000, "paused", &film),
        ("film", 600_000, "stopped", &film),
        ("start", 40_000, "playing", &film),
        ("chosen", 20_000, "seeked", &json!({"deliberate": true})),
        ("clip", 100_000, "paused", &json!({"duration_ms": 300_000, "row": false})),
        ("e1", 2_700_000, "ended", &episode),
        ("skipped", 2_650_000, "seeked", &episode),
        ("live", 1_700_000_000_000, "playing", &json!({"live": true})),
    ] {
        let heartbeat = session_heartbeat(&node.open_session(content).await, 1, position_ms, event);
        node.store_heartbeat(&merge(heartbeat, fields)).await;
    }
    for (position_ms, fields) in
        [(3_600_000, json!({})), (1_205_000, json!({"played_ms": 5_000, "deliberate": false}))]
    {
        let heartbeat = session_heartbeat(&node.open_session("glance").await, 1, position_ms, "stopped");
        node.post_heartbeat(&merge(heartbeat, &fields)).await.error_for_status().unwrap();
    }
    for (seq, position_ms) in [(2, 300_000), (1, 1_200_000)] {
        let heartbeat = json!({"profile": "ada", "content": "numbered", "session": "a", "seq": seq, "position_ms": position_ms});
        node.post_heartbeat(&heartbeat).await.error_for_status().unwrap();
    }
    node.store_position("without a token", 300_000).await;
    for (path, body) in [
        ("watched/marked", json!({"watched": true, "series": "tides", "next": "after the mark"})),
        ("watched/e1", json!({"watched": false})),
        ("dismissed/chosen", json!({"dismissed": true})),
        ("dismissed/film", json!({"dismissed": false})),
        ("resume-points/set", json!({"position_ms": 30_000, "duration_ms": 900_000})),
        ("settings", json!({"recording": true, "completed_percent": 90})),
    ] {
        node.put(&format!("/v1/profiles/ada/{path}"), &body).await.error_for_status().unwrap();
    }
}

/// Imports activity from 5, 3 and 1 hours ago. Returns heartbeats from 3 hours ago that a phone has yet to send.
async fn write_history(node: &HttpClient, profile: &str, now_ms: u64) -> Vec<Request> {
    let of_series = json!({"series": "dark", "state": "audio=de", "next": "unseen", "device": ERASED_DEVICE});
    for (content, hours, fields) in [
        ("old", 5, &json!({})),
        ("episode", 3, &of_series),
        ("episode", 3, &json!({"dismissed": true})),
        ("twice", 5, &json!({})),
        ("twice", 3, &json!({"watched": true})),
        ("recent", 1, &json!({})),
    ] {
        import_row(node, profile, content, now_ms - hours * HOUR_MS, fields).await;
    }
    let mut late = Vec::new();
    for content in ["episode", "unseen"] {
        let session = json!({
            "content": content, "session": content, "series": "dark", "elapsed_ms": 1, "started_ago_ms": 3 * HOUR_MS,
        });
        let synced = node.post_json("/v1/sync", &json!({"profile": profile, "sessions": [session]})).await;
        let synced: Value = synced.error_for_status().unwrap().json().await.unwrap();
        late.push(Request::Heartbeat(session_heartbeat(&synced["sessions"][0], 1, 900_000, "stopped")));
    }
    late
}

async fn import_row(node: &HttpClient, profile: &str, content: &str, time_ms: u64, fields: &Value) {
    let row =
        json!({"profile": profile, "content": content, "time_ms": time_ms, "position_ms": time_ms % 999_999});
    let response = node.post("/v1/import", "application/x-ndjson", merge(row, fields).to_string()).await;
    let result: Value = response.json().await.unwrap();
    assert_eq!(result["stored"], 1, "{result}");
}

/// Stores a report that a fast clock dates after an erasure that follows it.
async fn play_ahead(node: &HttpClient, profile: &str) {
    let session = node.post_json("/v1/sessions", &json!({"profile": profile, "content": "ahead"})).await;
    node.store_heartbeat(&session_heartbeat(&session.json().await.unwrap(), 4_900, 600_000, "paused")).await;
}

/// Leaves a heartbeat in the deferral log. Returns the session's next one.
async fn play_deferred(node: &HttpClient) -> Request {
    let session = node.open_session("deferred").await;
    node.store_heartbeat(&session_heartbeat(&session, 1, 600_000, "playing")).await;
    let response = node.post_heartbeat(&session_heartbeat(&session, 2, 601_000, "playing")).await;
    assert!(response.status().is_success() && !response.headers().contains_key("playmark-dot"));
    Request::Heartbeat(session_heartbeat(&session, 3, 602_000, "stopped"))
}

async fn erase(node: &HttpClient, erasures: &[(&str, String)], suffix: &str) {
    for (kind, path) in erasures {
        node.delete(&format!("/v1/profiles/{kind}-{suffix}{path}")).await.error_for_status().unwrap();
    }
}

/// Returns the name of a new backup.
async fn back_up(node: &HttpClient) -> String {
    let printed = node.run_command(&["backup"]).await.expect_success();
    let (path, _) = printed.split_once(": ").unwrap();
    path.rsplit('/').next().unwrap().to_owned()
}

async fn save_exports(node: &HttpClient, profiles: &[String], folder: &Path) {
    fs::create_dir(folder).unwrap();
    for profile in profiles.iter().filter(|profile| !profile.starts_with("account")) {
        let export = node.get_text(&format!("/v1/profiles/{profile}/export")).await;
        fs::write(folder.join(format!("{profile}.jsonl")), export).unwrap();
    }
}

/// Stops a cluster while `ap` lacks every kind of erasure, and holds covered reports that its peers lack.
async fn record_cluster(files: &Path, erasures: &[(&str, String)], now_ms: u64) -> Vec<Exchange> {
    let cluster = ThreeRegions::start().await;
    let profiles: Vec<_> = erasures.iter().map(|(kind, _)| format!("{kind}-apart")).collect();
    for profile in &profiles {
        write_history(&cluster.eu, profile, now_ms).await;
    }
    let ThreeRegions { authority, eu, us, ap, .. } = cluster;
    let nodes = [eu, us, ap];
    recording::wait_until_converged(&nodes).await;
    let [eu, us, ap] = nodes;
    ap.stop().await;
    erase(&eu, erasures, "apart").await;
    let nodes = [eu, us];
    recording::wait_until_converged(&nodes).await;
    for node in nodes {
        node.stop().await;
    }

    let ap = cluster.serve_ap.start_for_players().await;
    ap.wait_until_ready().await;
    for profile in &profiles {
        let content = if profile.starts_with("title") { "episode" } else { "unseen" };
        let fields = json!({"series": "dark", "device": ERASED_DEVICE});
        import_row(&ap, profile, content, now_ms - 3 * HOUR_MS + 1, &fields).await;
    }
    let reads = list_reads(&ap, &profiles).await;
    ap.stop().await;
    // Only the stores, because the members' file holds ports that other programs may have by then.
    for region in REGIONS {
        copy_directory(&authority.home_dir(region).join("data/store"), &files.join(region)).await;
    }
    let authority = Authority::create().await;
    let nodes: Vec<Node> = start_cluster(&authority, files).await;
    send(&nodes[0], &reads).await
}

/// Every kind of read of these profiles.
async fn list_reads(node: &HttpClient, profiles: &[String]) -> Vec<Request> {
    let mut reads = Vec::new();
    for profile in profiles {
        let base = format!("/v1/profiles/{profile}");
        let mut contents = ["episode", "unseen", "twice", "ahead"].map(str::to_owned).to_vec();
        if profile == "ada" {
            contents = node.history_titles().await;
        }
        let points = contents.iter().map(|it| format!("resume-points/{}", harness::percent_encode(it)));
        let lists = ["history", "continue-watching", "plays", "settings", "series/dark", "series/dunes"];
        for resource in points.chain(lists.map(str::to_owned)) {
            reads.push(Request::Read(format!("{base}/{resource}")));
        }
        reads.push(Request::Export(format!("{base}/export")));
    }
    reads
}

async fn send(node: &HttpClient, requests: &[Request]) -> Vec<Exchange> {
    let mut exchanges = Vec::new();
    for request in requests {
        exchanges.push(Exchange { answer: request.send(node).await, request: request.clone() });
    }
    exchanges
}

fn merge(mut object: Value, fields: &Value) -> Value {
    object.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    object
}
