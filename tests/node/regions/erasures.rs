//! An erasure is complete once every region has synced it to disk.

use harness::{
    Authority, HttpClient, Node, ThreeRegions, resume_point_after, session_heartbeat, title_path, wait_for,
    wait_until,
};
use playmark_core::playback::MARGIN_MS;
use playmark_util::clock::Clock;
use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::transport::wan_emulator::WanEmulator;

const CLOCK_OFFSET: &str = "PLAYMARK_TESTING__CLOCK_OFFSET_MS";

async fn get_erasure(node: &HttpClient, dot: &str) -> Option<Value> {
    let response = node.get(&format!("/v1/erasures/{dot}")).await;
    let exists = response.status() == StatusCode::OK;
    exists.then_some(response.json().await.unwrap())
}

async fn wait_until_complete(node: &Node, dot: &str) -> Value {
    wait_for(async || get_erasure(node, dot).await.filter(|erasure| erasure["complete"] == true)).await
}

fn is_confirmed(erasure: &Value, region: &str) -> Option<bool> {
    let replicas = erasure["replicas"].as_array().unwrap();
    replicas
        .iter()
        .find(|replica| replica["region"] == region)
        .and_then(|replica| replica["confirmed"].as_bool())
}

#[tokio::test]
async fn erasure_completes_after_an_offline_region_has_returned() {
    let mut cluster = ThreeRegions::start().await;
    let session = cluster.ap.open_session("metropolis").await;
    let played = cluster.ap.store_heartbeat(&session_heartbeat(&session, 1, 61_000, "playing")).await;
    for (_, node) in cluster.nodes() {
        assert_eq!(resume_point_after(node, "metropolis", &played).await["position_ms"], 61_000);
    }
    cluster.ap.kill().await;

    let response = cluster
        .eu
        .delete(&format!("{}?durability=replicated", title_path("titles", "ada", "metropolis")))
        .await;
    assert_eq!(response.headers()["playmark-durability"], "replicated");
    let dot = response.headers()["playmark-dot"].to_str().unwrap().to_owned();
    let erasure = wait_for(async || {
        let erasure = get_erasure(&cluster.eu, &dot).await?;
        (is_confirmed(&erasure, "us") == Some(true)).then_some(erasure)
    })
    .await;
    assert_eq!(is_confirmed(&erasure, "eu"), Some(true), "{erasure}");
    assert_eq!(
        (is_confirmed(&erasure, "ap"), &erasure["complete"]),
        (Some(false), &Value::Bool(false)),
        "{erasure}"
    );
    assert!(cluster.us.position("metropolis").await.is_none());

    cluster.ap = cluster.serve_ap.start().await;
    cluster.ap.wait_until_ready().await;
    for (region, node) in cluster.nodes() {
        let erasure = wait_until_complete(node, &dot).await;
        assert_eq!(erasure["replicas"].as_array().map(Vec::len), Some(3), "{region}: {erasure}");
        assert!(node.position("metropolis").await.is_none(), "{region}");
    }
    let late_response = cluster.ap.post_heartbeat(&session_heartbeat(&session, 2, 62_000, "playing")).await;
    assert_eq!(late_response.status(), StatusCode::GONE, "the session is older than the erasure");
}

#[tokio::test]
async fn settings_and_erasures_of_a_profile_apply_in_all_regions() {
    let cluster = ThreeRegions::start().await;
    let session = cluster.us.open_session("metropolis").await;
    let played = cluster.us.store_heartbeat(&session_heartbeat(&session, 1, 61_000, "playing")).await;
    resume_point_after(&cluster.eu, "metropolis", &played).await;
    let paused = json!({ "recording": false });
    let response = cluster.eu.put("/v1/profiles/ada/settings", &paused).await;
    assert_eq!(response.status(), StatusCode::OK);
    let erased = cluster.eu.delete("/v1/profiles/ada").await;
    let dot = erased.headers()["playmark-dot"].to_str().unwrap().to_owned();
    for (region, node) in cluster.nodes() {
        wait_until_complete(node, &dot).await;
        assert!(node.position("metropolis").await.is_none(), "{region}");
        let settings = node.get_json("/v1/profiles/ada/settings").await;
        assert_eq!(settings["recording"], false, "{region}");
        let new_session = node.open_session("metropolis").await;
        let acknowledged = node.post_heartbeat(&session_heartbeat(&new_session, 1, 5_000, "playing")).await;
        assert_eq!(acknowledged.status(), StatusCode::NO_CONTENT, "{region}");
        assert!(node.position("metropolis").await.is_none(), "{region}");
    }
    cluster.wait_until_converged().await;
}

/// Two regions whose link can be partitioned.
struct TwoRegions {
    eu: Node,
    ap: Node,
    link: WanEmulator,
    _authority: Authority,
}

impl TwoRegions {
    /// Starts them, and partitions the link. The clock of `eu` is 1.5 s ahead, which nodes accept.
    async fn start_partitioned() -> Self {
        let authority = Authority::create().await;
        let serve_eu = authority.prepare_node("eu", &[]).await;
        let serve_eu = serve_eu.with_variable(CLOCK_OFFSET, "1500");
        let eu = serve_eu.start_for_players().await;
        let link = WanEmulator::bind().await;
        link.set_target_address(serve_eu.replication_address());
        let serve_ap = authority.prepare_node("ap", &[("eu", link.address)]).await;
        let serve_ap = serve_ap.with_setting("replication.advertise", "none");
        let ap = serve_ap.start().await;
        ap.wait_until_ready().await;
        // A confirmation also tells each node the other's time.
        let marker = erase(&ap, "linked").await;
        for node in [&eu, &ap] {
            wait_until_complete(node, &marker).await;
        }
        link.set_partitioned(true);
        Self { eu, ap, link, _authority: authority }
    }
}

/// Sends a request to erase, and returns the id of the erasure.
async fn erase(node: &Node, path: &str) -> String {
    let response = node.delete(&format!("/v1/profiles/{path}")).await;
    assert_eq!(response.status(), StatusCode::ACCEPTED, "{path}");
    response.headers()["playmark-dot"].to_str().unwrap().to_owned()
}

async fn read(node: &Node, profile: &str) -> reqwest::Response {
    node.get(&title_path("resume-points", profile, "film")).await
}

async fn position(node: &Node, profile: &str) -> Option<u64> {
    read(node, profile).await.json::<Value>().await.unwrap()["position_ms"].as_u64()
}

/// Opens a session, and reports from a player whose clock is this far ahead. Returns the heartbeat.
async fn play(node: &Node, profile: &str, ahead_ms: u32, position_ms: u64) -> Value {
    let request = json!({ "profile": profile, "content": "film", "series": "films" });
    let session = node.post_json("/v1/sessions", &request).await.json().await.unwrap();
    let heartbeat = session_heartbeat(&session, ahead_ms, position_ms, "stopped");
    let response = node.post_heartbeat(&heartbeat).await;
    assert!(response.status().is_success(), "{response:?}");
    heartbeat
}

#[tokio::test]
async fn erasure_covers_a_report_that_is_timestamped_ahead_and_has_not_arrived() {
    let TwoRegions { eu, ap, link, _authority } = TwoRegions::start_partitioned().await;
    // A minute ahead, because this test may be slow and a recent time must count as now.
    let up_to_now = format!("history/history?to_ms={}", Clock::wall().as_ms() + 60_000);
    let paths = ["title/titles/film", "series/series/films", &up_to_now, "profile"];
    let profiles = paths.map(|path| path.split('/').next().unwrap());
    let mut last = String::new();
    for (profile, path) in profiles.into_iter().zip(paths) {
        play(&eu, profile, 4_900, 200_000).await;
        last = erase(&ap, path).await;
    }
    let marker = eu.store_position("marker", 61_000).await;
    link.set_partitioned(false);
    wait_until_complete(&ap, &last).await;
    wait_until_complete(&eu, &marker).await;
    for profile in profiles {
        assert_eq!([position(&eu, profile).await, position(&ap, profile).await], [None; 2], "{profile}");
    }
}

#[tokio::test]
async fn repeated_erasures_do_not_add_up_their_margins() {
    let TwoRegions { ap, eu: _eu, link: _link, _authority } = TwoRegions::start_partitioned().await;
    for path in ["ada/series/other", "ada/titles/film", "ada/series/films", "ada", "ada"] {
        play(&ap, "ada", 1, 100_000).await;
        erase(&ap, path).await;
    }
    assert_eq!(position(&ap, "ada").await, None);
    let anchor_ms = ap.open_session("film").await["anchor_ms"].as_u64().unwrap();
    assert!(anchor_ms < Clock::wall().as_ms() + MARGIN_MS + 100);
}

#[tokio::test]
async fn session_that_a_node_without_the_erasure_opens_afterwards_counts() {
    let TwoRegions { eu, ap, link, _authority } = TwoRegions::start_partitioned().await;
    let mut earlier = play(&eu, "ada", 1, 100_000).await;
    // The clock of `eu` is ahead.
    let played_at = Clock::wall().plus_ms(1_500);
    wait_until(async || Clock::wall() > played_at).await;
    let erasure = erase(&ap, "ada").await;
    let mut later = play(&eu, "ada", 1, 200_000).await;
    let opened_at = Clock::wall();
    link.set_partitioned(false);
    wait_until_complete(&ap, &erasure).await;
    wait_until(async || Clock::wall().ms_since(opened_at) > 6_000).await;
    for (heartbeat, is_stored) in [(&mut earlier, false), (&mut later, true)] {
        heartbeat["elapsed_ms"] = 10_000.into();
        heartbeat["position_ms"] = 300_000.into();
        assert_eq!(eu.post_heartbeat(heartbeat).await.status().is_success(), is_stored, "{heartbeat}");
    }
    assert_eq!(position(&eu, "ada").await, Some(300_000));
}

#[tokio::test]
async fn sessions_that_begin_right_after_an_erasure_count() {
    let TwoRegions { ap, eu: _eu, link: _link, _authority } = TwoRegions::start_partitioned().await;
    erase(&ap, "ada").await;
    play(&ap, "ada", 1, 200_000).await;
    assert_eq!(position(&ap, "ada").await, Some(200_000));

    erase(&ap, "bob").await;
    let erased_at = Clock::wall();
    wait_until(async || Clock::wall().ms_since(erased_at) > 2_000).await;
    let offline = json!({ "content": "film", "session": "tablet", "elapsed_ms": 1, "started_ago_ms": 1 });
    let synced = ap.post_json("/v1/sync", &json!({ "profile": "bob", "sessions": [offline] })).await;
    let synced: Value = synced.json().await.unwrap();
    ap.post_heartbeat(&session_heartbeat(&synced["sessions"][0], 1, 300_000, "stopped")).await;
    assert_eq!(position(&ap, "bob").await, Some(300_000), "{synced}");
}

#[tokio::test]
async fn closing_during_a_partition_erases_what_the_other_side_plays_later() {
    let TwoRegions { eu, ap, link, _authority } = TwoRegions::start_partitioned().await;
    let closings = [erase(&ap, "ada/account").await, erase(&ap, "bob/account").await];
    let heartbeat = play(&eu, "ada", 4_900, 200_000).await;
    let repeated = erase(&eu, "bob/account").await;
    link.set_partitioned(false);
    for node in [&ap, &eu] {
        for dot in closings.iter().chain([&repeated]) {
            wait_until_complete(node, dot).await;
        }
        assert_eq!(read(node, "ada").await.status(), StatusCode::GONE);
        assert_eq!(node.post_heartbeat(&heartbeat).await.status(), StatusCode::GONE);
        assert!(!node.get_text("/v1/changes").await.contains("200000"));
    }
}

#[tokio::test]
async fn writes_after_an_erasure_win_over_erased_registers_from_a_clock_that_was_ahead() {
    let authority = Authority::create().await;
    let serve_eu = authority.prepare_node("eu", &[]).await;
    let eu = serve_eu.start().await;
    let serve_us = authority.prepare_node("us", &[("eu", serve_eu.replication_address())]).await;
    let us = serve_us.with_variable(CLOCK_OFFSET, "50000").start_for_players().await;
    let write_all = async |node: &Node| {
        node.put(&title_path("watched", "ada", "marked"), &json!({ "watched": true })).await;
        node.store_position("dismissed", 600_000).await;
        node.put(&title_path("dismissed", "ada", "dismissed"), &json!({"dismissed": true})).await;
        node.store_position("played", 600_000).await;
    };
    write_all(&us).await;
    eu.wait_until_position("played", 600_000).await;
    assert_eq!(eu.delete("/v1/profiles/ada").await.status(), StatusCode::ACCEPTED);
    assert!(eu.history_titles().await.is_empty());

    write_all(&eu).await;
    wait_until(async || eu.status_view().await.digest == us.status_view().await.digest).await;
    for node in [&eu, &us] {
        assert_eq!(node.get_json(&title_path("resume-points", "ada", "marked")).await["watched"], true);
        assert_eq!(node.position("dismissed").await, Some(600_000));
        let row = node.get_json("/v1/profiles/ada/continue-watching").await;
        assert_eq!((&row["titles"][0]["content"], &row["titles"][1]), (&json!("played"), &Value::Null));
    }
}
