//! `playmark verify`: comparing the stores of nodes.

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
#[ignore = "slow"]
async fn verify_names_a_row_that_one_node_has_lost() {
    let homes = [(); 2].map(|()| TempDir::new().unwrap());
    let content = "film 7";
    let [serve_first, serve_second] = [&homes[0], &homes[1]].map(|home| ServeCommand::new(home.path()));
    let first = serve_first.start().await;
    first.store_films(20).await;
    first.stop().await;
    copy_directory(&homes[0].path().join("data"), &homes[1].path().join("data")).await;
    delete_rows(&serve_second.store(), content);

    let first = serve_first.start().await;
    let second = serve_second.start().await;
    let output = verify(&[&first, &second]).await.expect_failure(1);
    assert!(output.contains("ada / film 7, ") && output.contains("on node; nothing on node"), "{output}");
    assert_eq!(output.lines().count(), 2, "one register, and what is to be done: {output}");
    verify(&[&first]).await.expect_failure(2);
}

/// As during a partition, or between a restored node and one that it refuses.
#[tokio::test]
#[ignore = "slow"]
async fn verify_fails_while_a_write_has_not_reached_every_node() {
    let (_first_home, first) = Node::start_in_temp_dir().await;
    let (_second_home, second) = Node::start_in_temp_dir().await;
    first.store_position("film", 61_000).await;
    let output = verify(&[&first, &second]).await.expect_failure(1);
    assert!(output.contains("had writes in flight"), "{output}");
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

#[tokio::test]
#[ignore = "slow"]
async fn verify_names_a_setting_that_differs() {
    let homes = [(); 3].map(|()| TempDir::new().unwrap());
    let secret = homes[0].path().join("data/cluster.secret");
    let first = Node::start_in(homes[0].path()).await;
    let second = Node::start_in(homes[1].path()).await;
    let output = verify(&[&first, &second]).await.expect_failure(1);
    assert!(output.contains("tokens.secret_file differs between node and node"), "{output}");
    let serve = ServeCommand::new(homes[2].path()).with_setting("tokens.secret_file", secret);
    let third = serve.with_setting("playback.completed_percent", "90").start().await;
    let output = verify(&[&first, &third]).await.expect_failure(1);
    assert!(output.contains("playback.completed_percent differs"), "{output}");
}
