//! Moving from another store: `playmark import` and its endpoint.

use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use axum::{Router, extract::State, routing::post};
use harness::{HttpClient, KeyFile, Node, expect_problem, title_path};
use playmark_http::api::IMPORT_ROWS_MAX;
use reqwest::{Response, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;

const TABLE: &str = "\
profile,content,position_ms,duration,time,watched,series
ada,metropolis,0:41:07,2:33:00,2014-05-13 16:53:20+00,no,silent films
ada,nosferatu,,,1400000000,yes,
ada,sunrise,61000,,1400000000000,,
";

/// May 2014.
const TIME_MS: u64 = 1_400_000_000_000;

pub(super) fn write(home: &TempDir, name: &str, text: &str) -> String {
    let path = home.path().join(name);
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

pub(super) async fn import(node: &HttpClient, file: &str) -> String {
    node.run_command(&["import", file]).await.expect_success()
}

/// The dots of all registers of the profile `ada`.
async fn dots(node: &HttpClient) -> Vec<Value> {
    let export = node.get_text("/v1/profiles/ada/export").await;
    let lines = export.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let registers = lines.flat_map(|line| line["registers"].as_array().cloned().unwrap_or_default());
    registers.map(|register| register["dot"].clone()).collect()
}

#[tokio::test]
async fn imported_positions_keep_their_event_times_and_a_second_import_changes_nothing() {
    let (home, node) = Node::start_in_temp_dir().await;
    let file = write(&home, "old.csv", TABLE);
    let next_file = write(&home, "old.csv.new", "unrelated");
    assert!(import(&node, &file).await.ends_with("3 rows: 3 stored, 0 unchanged, 0 rejected\n"));
    assert_eq!(fs::read_to_string(next_file).expect("other files stay"), "unrelated");
    let point = node.resume_point("metropolis").await;
    assert_eq!((&point["position_ms"], &point["series"]), (&json!(2_467_000), &json!("silent films")));
    let history = node.get_profile_path("history").await;
    let titles = history["titles"].as_array().unwrap();
    assert!(titles.len() == 3 && titles.iter().all(|title| title["time_ms"] == TIME_MS), "{history}");

    let stored = dots(&node).await;
    let status = node.status().await["vector"].clone();
    assert_eq!(stored.len(), 3);
    assert!(import(&node, &file).await.ends_with("3 rows: 0 stored, 3 unchanged, 0 rejected\n"));
    assert_eq!((dots(&node).await, &node.status().await["vector"]), (stored, &status));
    assert!(
        !Path::new(&format!("{file}.progress")).exists() && !Path::new(&format!("{file}.rejected")).exists()
    );
}

#[tokio::test]
async fn imported_watched_title_stays_watched() {
    let (home, node) = Node::start_in_temp_dir().await;
    import(&node, &write(&home, "old.csv", TABLE)).await;
    let point = node.expect_no_position("nosferatu").await;
    assert_eq!((&point["watched"], &point["plays"]), (&json!(true), &json!(1)));
    let opened = node.open_session("nosferatu").await;
    let mut heartbeat = harness::session_heartbeat(&opened, 1, 600_000, "playing");
    heartbeat["duration_ms"] = json!(36_000_000);
    node.store_heartbeat(&heartbeat).await;
    let point = node.resume_point("nosferatu").await;
    assert_eq!((&point["watched"], &point["position_ms"]), (&json!(true), &json!(600_000)), "{point}");
}

#[tokio::test]
async fn rejected_rows_are_listed_with_line_and_reason_and_can_be_corrected() {
    let (home, node) = Node::start_in_temp_dir().await;
    // The title was erased later than the row's time, on whichever node the row arrives.
    node.delete(&title_path("titles", "ada", "metropolis")).await;
    let file = write(&home, "old.csv", &(TABLE.to_owned() + "ada,faust,5 min,,1400000000,,\nada,short\n"));
    let [summary, error] = node.run_command(&["import", &file]).await.expect_code(1);
    assert!(error.contains("3 of 5 rows were rejected, the first on line 2: the title"), "{error}");
    assert!(summary.contains("5 rows: 2 stored, 0 unchanged, 3 rejected\n"), "{summary}");
    assert_eq!(node.expect_no_position("metropolis").await["erased"], true);

    let rejected = fs::read_to_string(format!("{file}.rejected")).unwrap();
    let rows: Vec<Value> = rejected.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let reasons: Vec<_> = rows.iter().map(|row| (row["line"].as_u64(), row["reason"].as_str())).collect();
    assert_eq!(reasons[0], (Some(2), Some("the title was erased after this time")));
    assert_eq!(reasons[1], (Some(5), Some("`position_ms` is \"5 min\": expected a number or h:mm:ss")));
    assert_eq!(reasons[2].0, Some(6));
    let corrected = write(&home, "corrected", &rejected.replace("5 min", "0:05:00"));
    let [summary, _] = node.run_command(&["import", &corrected]).await.expect_code(1);
    assert!(summary.contains("3 rows: 1 stored, 0 unchanged, 2 rejected\n"), "{summary}");
    assert_eq!(node.position("faust").await, Some(300_000));
}

#[tokio::test]
async fn export_can_be_imported_under_another_profile() {
    let (home, node) = Node::start_in_temp_dir().await;
    import(&node, &write(&home, "old.csv", TABLE)).await;
    let export = node.get_text("/v1/profiles/ada/export").await;
    let file = write(&home, "ada.jsonl", &export);
    node.run_command(&["import", &file, "--profile", "eve"]).await.expect_success();
    let path = title_path("resume-points", "eve", "metropolis");
    let point = node.get_json(&path).await;
    assert_eq!((&point["position_ms"], &point["stamp"]["time_ms"]), (&json!(2_467_000), &json!(TIME_MS)));
    let path = title_path("resume-points", "eve", "nosferatu");
    let point = node.get_json(&path).await;
    assert_eq!(point["watched"], true, "{point}");
}

#[tokio::test]
async fn import_stops_at_an_export_that_was_cut() {
    let (home, node) = Node::start_in_temp_dir().await;
    let end = r#"{"end":true,"titles":1}"#;
    let ada = export_without_end("ada");
    let bob = export_without_end("bob") + end;
    for (cut, why) in [(&ada[..], "between lines"), (&ada[..ada.len() - 9], "within a line")] {
        let file = write(&home, "all.jsonl", &format!("{cut}{bob}"));
        let output = node.run_command(&["import", &file]).await.expect_failure(1);
        assert!(output.contains("last line of the export is missing"), "{why}: {output}");
        assert_eq!(node.position("film of bob").await, None, "{why}: it is not a title of ada");
    }
    let file = write(&home, "all.jsonl", &format!("{ada}{end}\n{bob}"));
    assert!(import(&node, &file).await.contains("2 rows: 2 stored"));
}

#[tokio::test]
async fn interrupted_import_continues_with_the_next_row_and_only_at_the_same_address() {
    let (home, node) = Node::start_in_temp_dir().await;
    let table: String = (0..ROWS).map(csv_row).collect();
    let file = write(&home, "old.csv", &("profile,content,position_s,time\n".to_owned() + &table));
    let (is_broken, proxy) = start_proxy(&node).await;
    proxy.run_command(&["import", &file]).await.expect_failure(1);
    let progress = format!("{file}.progress");
    let saved = fs::read(&progress).unwrap();

    is_broken.store(false, Relaxed);
    let [_, messages] = proxy.run_command(&["import", &file]).await.expect_code(0);
    assert!(messages.starts_with("playmark: resuming after "), "{messages}");
    expect_all_rows(&node).await;

    fs::write(progress, saved).unwrap();
    let (_other_home, other) = Node::start_in_temp_dir().await;
    import(&other, &file).await;
    expect_all_rows(&other).await;
}

/// A few more rows than the command sends at once, in four requests.
const ROWS: usize = 4 * IMPORT_ROWS_MAX + 10;

/// Starts a proxy for imports, which refuses the last row while it is broken.
async fn start_proxy(node: &HttpClient) -> (Arc<AtomicBool>, HttpClient) {
    let is_broken = Arc::new(AtomicBool::new(true));
    let state = (Arc::clone(&is_broken), node.clone());
    let forward = async |State((is_broken, node)): State<(Arc<AtomicBool>, HttpClient)>, body: String| {
        if is_broken.load(Relaxed) && body.contains(&format!("film-{}", ROWS - 1)) {
            return (StatusCode::BAD_REQUEST, String::new());
        }
        let response = node.post("/v1/import", "application/x-ndjson", body).await;
        (response.status(), response.text().await.unwrap())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = HttpClient::new(listener.local_addr().unwrap());
    let router = Router::new().route("/v1/import", post(forward)).with_state(state);
    tokio::spawn(axum::serve(listener, router).into_future());
    (is_broken, proxy)
}

/// Checks the viewers of the first rows, and of those around the interruption.
async fn expect_all_rows(node: &HttpClient) {
    for (viewer, titles) in [(0, 100), (ROWS / 100, ROWS % 100)] {
        let export = node.get_text(&format!("/v1/profiles/viewer-{viewer}/export")).await;
        assert_eq!(export.lines().filter(|line| line.contains("\"film-")).count(), titles, "viewer-{viewer}");
    }
}

#[tokio::test]
async fn each_row_of_a_request_is_checked_alone() {
    let home = TempDir::new().unwrap();
    let keys = KeyFile::empty(home.path());
    let [writer, player] =
        [keys.add_key("migration", &["write"], &["ada"]).await, keys.add_key("tv", &["play"], &["*"]).await];
    let node = keys.start_node(home.path()).await;
    let year_2100_ms = 4_102_444_800_000;
    let body =
        [json_row("ada", TIME_MS), json_row("eve", TIME_MS), String::new(), json_row("ada", year_2100_ms)]
            .join("\n");
    let response = post_import(&node, &writer, "application/x-ndjson", &body).await;
    assert_eq!(response.status(), StatusCode::OK);
    let result: Value = response.json().await.unwrap();
    assert_eq!((&result["stored"], &result["unchanged"]), (&json!(1), &json!(0)));
    let [other, future] = &result["rejected"].as_array().unwrap()[..] else { panic!("{result}") };
    assert_eq!((&other["line"], &other["problem"]["type"]), (&json!(2), &json!("/problems/forbidden")));
    assert_eq!((&future["line"], &future["problem"]["field"]), (&json!(4), &json!("time_ms")));

    expect_problem(
        post_import(&node, &player, "application/x-ndjson", &body).await,
        403,
        "forbidden",
        "play",
    )
    .await;
    expect_problem(post_import(&node, &writer, "application/json", &body).await, 422, "invalid", "JSON")
        .await;
    let many = "{}\n".repeat(IMPORT_ROWS_MAX + 1);
    expect_problem(
        post_import(&node, &writer, "application/x-ndjson", &many).await,
        413,
        "too-large",
        "many",
    )
    .await;
}

#[tokio::test]
async fn import_of_numbers_without_a_unit_changes_nothing() {
    let (home, node) = Node::start_in_temp_dir().await;
    let table = "profile,content,position,time\nada,metropolis,2649,2014-05-13 16:53:20+00\n";
    let file = write(&home, "old.csv", table);
    let error = node.run_command(&["import", &file]).await.expect_failure(1);
    assert!(error.contains("nothing was imported") && error.contains("`--unit s`"), "{error}");
    assert_eq!(node.position("metropolis").await, None);
    node.run_command(&["import", &file, "--unit", "s"]).await.expect_success();
    assert_eq!(node.position("metropolis").await, Some(2_649_000));
    node.run_command(&["compare", &file, "--unit", "s"]).await.expect_success();
}

#[tokio::test]
async fn rows_fill_continue_watching_as_the_old_store_had_it() {
    let (home, node) = Node::start_in_temp_dir().await;
    let table = "\
profile,content,position_s,duration_s,credits_s,time,watched,series,next,dismissed,row,device,state
ada,e1,1500,,,1400000001,yes,show,e2,,,,
ada,dismissed,900,,,1400000002,no,,,yes,,,
ada,again,1800,7200,,1400000003,yes,,,,,TV,subtitles=es
ada,only marked,,,,1400000004,yes,other show,other e2,,,,
ada,hidden,900,,,1400000005,,,,,no,,
ada,short,55,60,50,1400000006,,,,,,,
ada,x1,,,,1400000007,yes,third show,x2,,,,
ada,x2,,,,1400000008,,third show,,yes,,,
";
    let file = write(&home, "old.csv", table);
    import(&node, &file).await;
    let row = node.get_profile_path("continue-watching").await;
    let summary =
        |item: &Value| json!([item["content"], item["resume_position_ms"], item["watched"], item["series"]]);
    let items: Value = row["titles"].as_array().unwrap().iter().map(summary).collect();
    let expected = json!([
        ["other e2", 0, false, "other show"],
        ["again", 1_800_000, true, null],
        ["e2", 0, false, "show"]
    ]);
    assert_eq!(items, expected);
    assert_eq!(
        (&row["titles"][1]["device"], &row["titles"][1]["state"]),
        (&json!("TV"), &json!("subtitles=es"))
    );
    assert_eq!(node.resume_point("short").await["completed"], true);
    assert!(import(&node, &file).await.contains("0 stored, 8 unchanged"));
    node.run_command(&["compare", &file]).await.expect_success();
}

fn export_without_end(profile: &str) -> String {
    let register = json!({
        "slot": "session", "session": "tv", "stamp": {"time_ms": TIME_MS, "counter": 0}, "position_ms": 5_000,
        "event": "stopped", "rate": 1,
    });
    let title = json!({"content": format!("film of {profile}"), "registers": [register]});
    format!("{}\n{title}\n", json!({"profile": profile, "registers": []}))
}

fn csv_row(number: usize) -> String {
    format!("viewer-{},film-{number},95,1400000000\n", number / 100)
}

fn json_row(profile: &str, time_ms: u64) -> String {
    json!({"profile": profile, "content": "metropolis", "time_ms": time_ms, "position_ms": 5}).to_string()
}

async fn post_import(node: &HttpClient, key: &str, media_type: &str, body: &str) -> Response {
    node.with_bearer(key).post("/v1/import", media_type, body.to_owned()).await
}
