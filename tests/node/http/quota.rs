//! The quota of titles per profile.
//!
//! The configuration refuses quotas this small, so most of these servers run in the test's process.

use std::{fs, ops::Range};

use harness::{Node, anonymous_heartbeat, expect_problem, session_heartbeat, wait_until};
use playmark_http::server::{HttpOptions, RequestGuard};
use playmark_util::clock::Clock;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{import::write, server::InProcessNode};

#[tokio::test]
async fn full_profile_forgets_what_is_older_than_its_latest_titles() {
    let fixture = start_with_quota(2).await;
    let node = fixture.client();
    let metropolis = node.open_session("metropolis").await;
    node.store_heartbeat(&session_heartbeat(&metropolis, 1, 610_000, "ended")).await;
    node.store_position("nosferatu", 610_000).await;
    assert_eq!(node.history_titles().await, ["nosferatu", "metropolis"]);

    // A new title keeps its position, whether or not its player has a session.
    node.store_position("faust", 610_000).await;
    assert_eq!(node.history_titles().await, ["faust", "nosferatu"]);
    assert_eq!(node.expect_no_position("metropolis").await["watched"], false);
    let greed = node.open_session("greed").await;
    node.store_heartbeat(&session_heartbeat(&greed, 1, 610_000, "playing")).await;
    assert_eq!(node.history_titles().await, ["greed", "faust"]);

    // A late report does not bring the title back. Watching it again does.
    let late = node.post_heartbeat(&session_heartbeat(&metropolis, 0, 300_000, "playing")).await;
    expect_problem(late, 410, "erased", "a late report").await;
    let metropolis = node.open_session("metropolis").await;
    node.store_heartbeat(&session_heartbeat(&metropolis, 1, 700_000, "playing")).await;
    assert_eq!(node.history_titles().await, ["metropolis", "greed"]);
    let set = node.put("/v1/profiles/ada/resume-points/sunrise", &json!({"position_ms": 5_000})).await;
    assert_eq!(set.status(), 204);
    assert_eq!(node.history_titles().await, ["sunrise", "metropolis"]);
    fixture.stop().await;
}

#[tokio::test]
async fn quota_that_is_counted_at_random_erases_the_oldest_titles() {
    // The node counts for one title in four. It misses the last 90 once in 10^11 runs.
    let fixture = start_with_quota(100).await;
    let node = fixture.client();
    for number in 0..195 {
        node.store_position(&format!("film-{number}"), 610_000).await;
    }
    node.expect_no_position("film-0").await;
    assert_eq!(node.position("film-194").await, Some(610_000));
    fixture.stop().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn node_with_a_lower_quota_logs_what_it_erases() {
    let import = async |node: &Node, numbers: Range<u64>| {
        let row = |number| json!({"profile": "ada", "content": format!("film-{number}"), "time_ms": 1_400_000_000_000_u64 + number, "position_ms": 1});
        let lines: Vec<_> = numbers.map(|number| row(number).to_string()).collect();
        for lines in lines.chunks(500) {
            node.post("/v1/import", "application/x-ndjson", lines.join("\n"))
                .await
                .error_for_status()
                .unwrap();
        }
    };
    let (home, node) = Node::start_with_config("limits.titles_per_profile = 50000").await;
    let mut titles = 10_500;
    import(&node, 0..titles).await;
    node.stop().await;

    let node = Node::start_in(home.path()).await;
    while node.position("film-0").await.is_some() {
        import(&node, titles..titles + 200).await;
        titles += 200;
        assert!(titles < 20_000, "the node counts for one new title in 400");
    }
    node.wait_until_logged(&["WARN", "titles_per_profile", "limit=10000", "titles=1", "erased="]).await;
}

#[tokio::test]
async fn heartbeats_of_a_batch_share_the_title_quota() {
    let fixture = start_with_quota(2).await;
    let node = fixture.client();
    let films = ["faust", "faust", "metropolis", "nosferatu", "sunrise"];
    let many =
        node.post_heartbeat(&json!(films.map(|film| anonymous_heartbeat(film, 5_000, "playing")))).await;
    assert_eq!(many.status(), 200);
    // Within the millisecond of the batch, this title can count as the oldest.
    let greed = anonymous_heartbeat("greed", 5_000, "playing");
    wait_until(async || node.post_heartbeat(&greed).await.status().is_success()).await;
    assert!(node.history_titles().await.len() <= 2);
    fixture.stop().await;
}

#[tokio::test]
async fn heartbeat_that_the_quota_refuses_hides_no_later_one_of_its_batch() {
    let fixture = start_with_quota(1).await;
    let node = fixture.client();
    // Timestamped ahead, so that the profile prefers it to the first heartbeat.
    let ahead_ms = Clock::wall().as_ms() + 4_000;
    let row = json!({ "profile": "ada", "content": "faust", "position_ms": 100_000, "time_ms": ahead_ms });
    assert_eq!(node.post("/v1/import", "application/x-ndjson", row.to_string()).await.status(), 200);
    let batch = ["playing", "paused"].map(|event| anonymous_heartbeat("greed", 100_000, event));
    let response: Value = node.post_heartbeat(&json!(batch)).await.json().await.unwrap();
    if response["results"][1]["result"] != "refused" {
        assert_eq!(node.position("greed").await, Some(100_000), "{response}");
    }
    fixture.stop().await;
}

#[tokio::test]
async fn titles_that_were_erased_before_do_not_evade_the_quota() {
    let fixture = start_with_quota(2).await;
    let node = fixture.client();
    let films = ["faust", "greed", "metropolis", "nosferatu"];
    for film in films {
        assert_eq!(node.delete(&format!("/v1/profiles/ada/titles/{film}")).await.status(), 202);
    }
    for film in films {
        node.store_position(film, 99_000).await;
    }
    assert_eq!(node.history_titles().await, ["nosferatu", "metropolis"]);
    fixture.stop().await;
}

#[tokio::test]
async fn erasing_an_unknown_title_of_a_full_profile_drops_no_other() {
    let fixture = start_with_quota(1).await;
    let node = fixture.client();
    node.store_position("metropolis", 61_000).await;
    assert_eq!(node.delete("/v1/profiles/ada/titles/unknown").await.status(), 202);
    assert_eq!(node.history_titles().await, ["metropolis"]);
    fixture.stop().await;
}

#[tokio::test]
async fn import_rejects_titles_that_are_older_than_those_of_a_full_profile() {
    let home = TempDir::new().unwrap();
    let fixture = start_with_quota(2).await;
    let node = fixture.client();
    let table = "\
profile,content,position_ms,time
ada,metropolis,61000,1400000002
ada,nosferatu,61000,1400000003
ada,sunrise,61000,1400000001
ada,faust,61000,1400000004
";
    let file = write(&home, "old.csv", table);
    let [summary, message] = node.run_command(&["import", &file]).await.expect_code(1);
    assert!(summary.contains("4 rows: 2 stored, 0 unchanged, 2 rejected\n"), "{summary}");
    assert!(message.contains("2 of 4 rows were rejected, the first on line 2"), "{message}");
    let rejected = fs::read_to_string(format!("{file}.rejected")).unwrap();
    assert!(
        rejected.contains("sunrise")
            && rejected.contains("metropolis")
            && rejected.contains("only its latest 2 titles"),
        "{rejected}"
    );
    assert_eq!(node.history_titles().await, ["faust", "nosferatu"]);
    fixture.stop().await;
}

#[tokio::test]
async fn each_row_that_a_full_profile_drops_names_the_limit() {
    let home = TempDir::new().unwrap();
    let fixture = start_with_quota(40).await;
    let node = fixture.client();
    let rows = (0..70).map(|number| format!("ada,e{number},yes,{}\n", 1_400_000_000 + number));
    let file =
        write(&home, "old.csv", &format!("profile,content,watched,time\n{}", rows.collect::<String>()));
    for expected in ["40 stored, 0 unchanged, 30 rejected", "0 stored, 40 unchanged, 30 rejected"] {
        let [summary, _] = node.run_command(&["import", &file]).await.expect_code(1);
        assert!(summary.contains(expected), "{summary}");
        let rejected = fs::read_to_string(format!("{file}.rejected")).unwrap();
        assert_eq!(rejected.matches("only its latest 40 titles").count(), 30, "{rejected}");
    }
    fixture.stop().await;
}

async fn start_with_quota(titles: u32) -> InProcessNode {
    let mut options = HttpOptions::default();
    options.limits.titles_per_profile = titles;
    InProcessNode::start_with_guard(RequestGuard::start(&options).unwrap()).await
}
