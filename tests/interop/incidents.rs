//! The table in `incidents.txt`: how each incident shows up, and the first step of its runbook.
//!
//! The tests that cause an incident check its verdicts with [`expect_verdicts`]. Those of `tests/deploy/alerts`
//! check its alert.

use std::{collections::BTreeSet, fs, path::Path};

use harness::{
    Authority, HttpClient, Issuer, JwksServer, ThreeRegions, ada_claims, copy_directory, days_ms,
    established_links, session_heartbeat, title_json, wait_until, with_timeout,
};
use reqwest::StatusCode;
use serde_json::{Value, json};
use tempfile::{NamedTempFile, TempDir};
use tokio::process::Command;

const RUNBOOKS: &str = "docs/operations/runbooks.md";
const TABLE: &str = include_str!("incidents.txt");

/// The files whose tests cause incidents.
const LIVE_TESTS: [&str; 3] =
    [include_str!("incidents.rs"), include_str!("linux/firewall.rs"), include_str!("proxies/troubles.rs")];

/// A row of the table.
#[derive(Debug)]
struct Incident {
    name: String,
    /// The status of `/readyz`. `None` if the node does not answer.
    readiness: Option<u16>,
    /// How the first line of `playmark status` begins.
    first_line: String,
    exit_code: i32,
    alert: String,
    pages: bool,
    first_step: String,
}

impl Incident {
    fn all() -> Vec<Self> {
        let rows = TABLE.lines().skip_while(|line| !line.starts_with("|---")).skip(1);
        rows.take_while(|line| line.starts_with('|')).map(Self::parse).collect()
    }

    fn parse(row: &str) -> Self {
        let cells: Vec<_> = row.trim_matches('|').split('|').map(str::trim).collect();
        let [name, readiness, first_line, exit_code, alert, first_step] = cells[..] else { panic!("{row}") };
        Self {
            name: name.to_owned(),
            readiness: readiness.parse().ok(),
            first_line: first_line.to_owned(),
            exit_code: exit_code.parse().unwrap(),
            alert: alert.split('`').nth(1).unwrap().to_owned(),
            pages: !alert.starts_with("ticket"),
            first_step: first_step.to_owned(),
        }
    }
}

/// Waits until a node gives the verdicts of an incident. `token` has the scope `admin`, if the node needs that.
pub(crate) async fn expect_verdicts(name: &str, node: &HttpClient, token: Option<&str>) {
    let incident = Incident::all().into_iter().find(|row| row.name == name).unwrap();
    let key_file = NamedTempFile::new().unwrap();
    let mut command = vec!["status"];
    let mut node = HttpClient::new(node.admin_address);
    if let Some(token) = token {
        fs::write(&key_file, token).unwrap();
        command.extend(["--key-file", key_file.path().to_str().unwrap()]);
        node = node.with_bearer(token);
    }
    let (level, headline) = match incident.first_line.split_once(": ") {
        Some(("Critical", problem)) => ("bad", problem),
        Some((_, problem)) => ("warn", problem),
        None => ("good", incident.first_line.as_str()),
    };
    wait_until(async || {
        let readiness = node.get("/readyz").await.status().as_u16();
        let status = node.run_command(&command).await;
        let first_line = status.output().lines().next().unwrap_or_default();
        eprintln!("{name}: /readyz {readiness}, exit code {:?}, {first_line}", status.code());
        assert!(!status.output().contains("playmark remove"), "{status:?}");
        if incident.readiness.is_some_and(|expected| expected != readiness)
            || !first_line.starts_with(&incident.first_line)
            || status.code() != Some(incident.exit_code)
        {
            return false;
        }
        let shown = console_verdict(&node.get_json("/v1/admin/overview").await).await;
        eprintln!("{name}: the console shows {shown}");
        shown["level"] == level && shown["answer"].as_str().is_some_and(|answer| answer.starts_with(headline))
    })
    .await;
}

/// Runs the console's own code on an overview.
async fn console_verdict(overview: &Value) -> Value {
    let modules = TempDir::new().unwrap();
    let copy = modules.path().join("console");
    copy_directory(Path::new("src/http/admin/console"), &copy).await;
    fs::write(copy.join("package.json"), r#"{"type": "module"}"#).unwrap();
    let script = format!(
        "import {{ checkHealth }} from './health.js'; console.log(JSON.stringify(checkHealth({overview})))"
    );
    let mut command = Command::new("node");
    command.args(["--input-type=module", "--eval", &script]).current_dir(copy).kill_on_drop(true);
    let result = with_timeout(command.output()).await.expect("Node.js is installed");
    serde_json::from_slice(&result.stdout).unwrap_or_else(|_| panic!("{result:?}"))
}

#[test]
fn each_incident_raises_only_its_alert_and_begins_its_runbook() {
    let page = fs::read_to_string(RUNBOOKS).unwrap();
    let rules = fs::read_to_string("cluster/deploy/helm/alerts.yaml").unwrap();
    let mut recorded = String::new();
    for file in fs::read_dir("tests/deploy/alerts").unwrap().flatten() {
        recorded += &fs::read_to_string(file.path()).unwrap();
    }
    let incidents = Incident::all();
    assert!(incidents.len() > 10, "{incidents:?}");
    for Incident { name, alert, pages, first_step, .. } in incidents {
        let tests: Vec<_> = recorded.split("- name: ").filter(|test| test.starts_with(&name)).collect();
        assert!(!tests.is_empty(), "no test of the alerts begins with: {name}");
        for test in tests {
            assert!(
                test.contains(r#"max_over_time(ALERTS{alertstate="firing"}"#),
                "{name}: it misses alerts"
            );
            let expected = test.split("labels: '{alertname=\"").skip(1);
            let fired: BTreeSet<_> = expected.filter_map(|labels| labels.split('"').next()).collect();
            assert_eq!(fired, BTreeSet::from([alert.as_str()]), "{name}");
        }
        let rule = rules.split("- alert: ").find(|rule| rule.starts_with(&alert)).unwrap();
        assert_eq!(rule.contains("severity: critical"), pages, "{name}");
        assert!(page.contains(&format!("### {alert}\n\n**{first_step}")), "{name}: {first_step}");
        assert!(LIVE_TESTS.concat().contains(&format!("\"{name}\"")), "no test causes it: {name}");
    }
}

#[tokio::test]
async fn peers_report_a_node_that_is_gone() {
    let cluster = ThreeRegions::start().await;
    // The nodes see nothing of these.
    for incident in ["The load balancer has stopped", "DNS sends no players"] {
        expect_verdicts(incident, &cluster.eu, None).await;
    }
    cluster.eu.signal("STOP").await;
    expect_verdicts("The machine is down", &cluster.us, None).await;
    cluster.eu.kill().await;
    expect_verdicts("The node has stopped", &cluster.us, None).await;
}

#[tokio::test]
async fn isolated_region_blames_no_peer() {
    let authority = Authority::create().await;
    let serve_us = authority.prepare_node("us", &[]).await;
    let us = serve_us.start().await;
    let mut region = Vec::new();
    for name in ["eu-1", "eu-2"] {
        let serve = authority.prepare_member(name, "eu", "demo").await;
        let serve = serve.with_setting("replication.join", serve_us.replication_address().to_string());
        region.push(serve.start_for_players().await);
    }
    wait_until(async || established_links(&region[0].status_view().await) == 2).await;
    us.kill().await;
    wait_until(async || {
        let status = region[0].run_command(&["status"]).await;
        status.output().starts_with("Critical: eu-1 cannot reach any other region")
    })
    .await;
}

#[tokio::test]
async fn node_that_rejects_all_access_tokens_is_critical_but_ready() {
    let authority = Authority::create().await;
    let issuer = Issuer::new();
    let serve = authority.prepare_node("eu", &[]).await;
    let serve = serve.with_setting("auth.jwt_secret_file", issuer.secret_file(authority.dir()));
    let mut claims = ada_claims();
    let access_token = issuer.sign("HS256", "", &claims);
    claims["scope"] = json!("admin");
    let first_start = serve.clone().with_init(Some(&issuer.sign("HS256", "", &claims)));
    let node = first_start.with_setting("auth.audience", "playmark").start_for_players().await;
    let session = node.with_bearer(&access_token).open_session("film").await;
    node.stop().await;

    let node = serve.with_setting("auth.audience", "playmark/").start().await;
    let ada = node.with_bearer(&access_token);
    claims["aud"] = json!("playmark/");
    let token = issuer.sign("HS256", "", &claims);
    node.wait_until_ready().await;
    // Only the failures after the first status of a ready node count.
    node.with_bearer(&token).status().await;
    // As with the SDK, most requests are heartbeats, which have only a session token.
    for seq in 0..1_000 {
        assert!(
            node.post_heartbeat(&session_heartbeat(&session, seq, 99_000, "playing"))
                .await
                .status()
                .is_success()
        );
        if seq % 5 == 0 {
            let response = ada.post_json("/v1/sessions", &title_json("ada", "film")).await;
            assert_eq!(response.status(), StatusCode::UNAUTHORIZED);
        }
    }
    expect_verdicts("A wrong setting rejects all access tokens", &node, Some(&token)).await;
    let metrics = node.with_bearer(&token).get_text("/metrics").await;
    assert!(metrics.contains("playmark_requests_failing{handler=\"/v1/sessions\"} 1\n"), "{metrics}");
}

#[tokio::test]
async fn client_with_bad_credentials_pages_nobody_while_a_viewer_plays() {
    let home = TempDir::new().unwrap();
    let issuer = Issuer::new();
    let node = issuer.serve(home.path()).start().await;
    let mut claims = ada_claims();
    claims["scope"] = json!("play admin");
    let ada = node.with_bearer(&issuer.sign("HS256", "", &claims));
    node.wait_until_ready().await;
    ada.status().await;
    for number in 0..200 {
        let stranger = node.with_bearer(&format!("guess-{number}"));
        stranger.post_json("/v1/sessions", &title_json("ada", "film")).await;
        stranger.post_heartbeat(&json!({"token": "pm1.forged", "position_ms": 1})).await;
        stranger.get("/v1/profiles/ada/export").await;
        stranger.get_with_header("/v1/profiles/ada/history", "playmark-forwarded", "forged").await;
    }
    // This app gets its session token with the resume point.
    node.store_heartbeat(&session_heartbeat(
        &ada.get_json("/v1/profiles/ada/resume-points/film").await,
        1,
        99_000,
        "playing",
    ))
    .await;
    let status = ada.status_view().await;
    assert!(status.members[0].health.alarms.iter().all(|alarm| !alarm.is_critical), "{:?}", status.members);
}

#[tokio::test]
async fn unreachable_issuer_is_a_warning_while_the_node_has_keys() {
    let authority = Authority::create().await;
    let issuer = Issuer::new();
    let published = JwksServer::start(authority.dir()).await;
    published.set_response("200 OK", &issuer.keys("one", "two").to_string());
    // Unlike the issuer's keys, this secret always verifies the operator's token.
    let serve = authority.prepare_node("eu", &[]).await.with_lines(&published.config());
    let serve = serve.with_setting("auth.jwt_secret_file", issuer.secret_file(authority.dir()));
    let mut claims = ada_claims();
    claims["scope"] = json!("admin");
    let token = issuer.sign("HS256", "", &claims);
    let node = serve.clone().with_init(Some(&token)).start().await;
    let saved_keys = serve.store().with_file_name("issuer-keys.json");
    wait_until(async || saved_keys.exists()).await;

    // The next fetch of this process would take 5 minutes.
    node.kill().await;
    published.set_response("503 Service Unavailable", "");
    let node = serve.start().await;
    expect_verdicts("The issuer is unreachable", &node, Some(&token)).await;
    let metrics = node.with_bearer(&token).get_text("/metrics").await;
    assert!(metrics.contains("\nplaymark_issuer_error 1\n"), "{metrics}");

    node.kill().await;
    fs::remove_file(saved_keys).unwrap();
    let node = serve.start().await;
    expect_verdicts("The node has started without the issuer's keys", &node, Some(&token)).await;
}

#[tokio::test]
async fn expired_certificate_is_critical() {
    let authority = Authority::create().await;
    let offset_ms = days_ms(366);
    let serve = authority.prepare_node("eu", &[]).await;
    let node = serve.with_lines(&format!("testing.clock_offset_ms = {offset_ms}")).start().await;
    expect_verdicts("The node's certificate has expired", &node, None).await;
}

#[tokio::test]
async fn failed_upload_is_a_warning() {
    let authority = Authority::create().await;
    let node = authority.prepare_node("eu", &[]).await.with_refusing_bucket().await.start().await;
    expect_verdicts("The upload fails", &node, None).await;
}
