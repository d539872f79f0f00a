//! `playmark verify`: comparing the stores of nodes.

use std::fs;

use harness::{CommandOutput, Node, ServeCommand, ThreeRegions, copy_directory, playmark};
use tempfile::TempDir;

use super::anti_entropy::delete_rows;

/// Runs `playmark verify`.
async fn verify(nodes: &[&Node]) -> CommandOutput {
    let admin_args = nodes.iter().flat_map(|node| ["--admin".to_owned(), node.admin_address.to_string()]);
    playmark(["verify".to_owned()].into_iter().chain(admin_args)).await
}

#[tokio::test]
#[ignore = "slow"]
async fn verify_reports_equal_nodes() {
    let cluster = ThreeRegions::start().await;
    cluster.eu.store_films(20).await;
    // Writes that are still being replicated are not reported.
    let output = verify(&[&cluster.eu, &cluster.us, &cluster.ap]).await.expect_success();
    assert!(
        output.starts_with("eu-1, us-1, ap-1 have the same data: ") && output.contains(" in 4096 shards"),
        "{output}"
    );
}

#[tokio::test]
async fn verify_finds_each_kind_of_odd_node_in_each_place() {
    let homes = [(); 7].map(|()| TempDir::new().unwrap());
    let [one, other, damaged, ahead, setting, secret, cluster] =
        homes.each_ref().map(|home| ServeCommand::new(home.path()));
    let original = one.start().await;
    original.store_films(20).await;
    original.stop().await;
    for copy in [&other, &damaged, &ahead, &setting, &secret] {
        copy_directory(&one.home().join("data"), &copy.home().join("data")).await;
    }
    let one = one.start().await;
    let other = other.start().await;
    let check = async |odd: Node, code: i32, expected: &[&str]| {
        let outputs = tokio::join!(
            async { verify(&[&odd, &one, &other]).await },
            async { verify(&[&one, &odd, &other]).await },
            async { verify(&[&one, &other, &odd]).await },
        );
        for (place, output) in <[_; 3]>::from(outputs).into_iter().enumerate() {
            let text = output.expect_failure(code);
            assert!(expected.iter().all(|it| text.contains(it)), "{expected:?} in place {place}: {text}");
        }
    };

    delete_rows(&damaged.store(), "film 7");
    check(damaged.start().await, 1, &["ada / film 7, ", "nothing on node", "1 register differs"]).await;
    // As during a partition, or between a restored node and one that it refuses.
    let ahead = ahead.start().await;
    ahead.store_position("sequel", 61_000).await;
    check(ahead, 1, &["1 shard had writes in flight"]).await;
    let setting = setting.with_setting("playback.completed_percent", "90");
    check(setting.start().await, 1, &["playback.completed_percent differs"]).await;
    fs::remove_file(secret.home().join("data/cluster.secret")).unwrap();
    check(secret.start().await, 1, &["tokens.secret_file differs between node and node"]).await;
    check(cluster.with_setting("cluster", "staging").start().await, 2, &["different clusters"]).await;

    verify(&[&one, &other]).await.expect_success();
    verify(&[&one]).await.expect_failure(2);
}

/// A shard with more registers than a page.
#[tokio::test]
#[ignore = "slow"]
async fn verify_compares_large_shards_in_pages() {
    const TITLES: usize = 17_000;
    let homes = [(); 2].map(|()| TempDir::new().unwrap());
    let [serve_first, serve_second] = [&homes[0], &homes[1]]
        .map(|home| ServeCommand::with_config(home.path(), "[limits]\ntitles_per_profile = 20000\n"));
    let first = serve_first.start().await;
    let rows: Vec<_> = (0..TITLES)
        .map(|number| {
            format!(r#"{{"profile":"ada","content":"film {number}","time_ms":1764621667000,"position_ms":100000}}"#)
        })
        .collect();
    for lines in rows.chunks(512) {
        let response = first.post("/v1/import", "application/x-ndjson", lines.join("\n")).await;
        assert_eq!(response.status(), 200);
    }
    first.stop().await;
    copy_directory(&homes[0].path().join("data"), &homes[1].path().join("data")).await;
    // The last one in the order of ids.
    delete_rows(&serve_second.store(), "film 9999");

    let first = serve_first.start().await;
    let second = serve_second.start().await;
    let output = verify(&[&first, &second]).await.expect_failure(1);
    assert!(output.contains("ada / film 9999, ") && output.contains("1 register differs"), "{output}");
}
