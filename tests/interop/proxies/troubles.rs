//! Each reason for which a node refuses a kind of request, behind HAProxy in the layout of the tutorial.
//!
//! Three regions have one node each. Viewers log in at an issuer, and use the load balancer of `eu`. They
//! never retry, so the tests count each request that the load balancer does not save.

use std::{
    fs,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use harness::{
    Authority, Haproxy, HttpClient, Issuer, JwksServer, NO_URL, ada_claims, anonymous_heartbeat, cell_entry,
    playmark, resume_point_path, session_heartbeat, wait_until,
};
use reqwest::{Response, StatusCode};
use serde_json::{Value, json};
use tokio::{sync::watch, task::JoinSet, time::sleep};

use crate::{
    incidents::expect_verdicts,
    linux::fault_injection::FaultInjection,
    proxies::load_balancer::{BALLAST_BYTES, MOUNT_256_MB, Member, start_haproxy_with},
};

const VIEWERS: usize = 8;

/// Pause of a viewer between two titles.
const VIEWER_PAUSE: Duration = Duration::from_millis(100);

/// Requests of a viewer for each title: a session, a heartbeat, a pause and a read.
const TITLE_REQUESTS: usize = 4;

/// Delay of each sync of a disk that hangs. It is longer than any test.
const HANG: &str = "delay_enter=300000000";

/// Three nodes, their issuer, and the load balancer of `eu`.
struct Tutorial {
    eu: Member,
    us: Member,
    ap: Member,
    /// Ada's app, which uses the load balancer.
    proxy: HttpClient,
    haproxy: Haproxy,
    issuer: Issuer,
    published: JwksServer,
    authority: Authority,
}

impl Tutorial {
    async fn start() -> Self {
        let authority = Authority::create().await;
        let issuer = Issuer::new();
        let published = JwksServer::start(authority.dir()).await;
        published.set_response("200 OK", &issuer.keys("one", "two").to_string());
        let mut peers = Vec::new();
        let mut start = async |region| {
            let serve = authority.prepare_node(region, &peers).await;
            let store = serve.store();
            let store = store.to_str().unwrap();
            let mount = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", MOUNT_256_MB, store];
            let serve = serve.with_lines(&config(&published, "")).with_setting("http.drain_s", "7");
            let serve = serve.with_init(Some(&issuer.sign("EdDSA", "one", &claims())));
            let mut member = Member::start(serve.run_under(&mount)).await;
            // A restart joins the existing cluster.
            member.serve = member.serve.without_init();
            peers.push((region, member.serve.replication_address()));
            member
        };
        // `eu` comes last, so that it knows both peers if it loses its disk.
        let us = start("us").await;
        let ap = start("ap").await;
        let eu = start("eu").await;
        let flags = vec![
            format!("--node={}", eu.address),
            format!("--fallback={}", us.address),
            format!("--fallback={}", ap.address),
        ];
        let (haproxy, proxy) = start_haproxy_with(authority.dir(), flags).await;
        let proxy = proxy.with_bearer(&issuer.sign("EdDSA", "one", &claims()));
        Self { eu, us, ap, proxy, haproxy, issuer, published, authority }
    }

    fn members(&self) -> [&Member; 3] {
        [&self.eu, &self.us, &self.ap]
    }

    /// Starts viewers, and waits until they use `eu`.
    async fn start_viewers(&self) -> Viewers {
        let viewers = Viewers::start(&self.proxy, &self.issuer);
        self.wait_until_eu_is_used().await;
        viewers
    }

    async fn wait_until_eu_is_used(&self) {
        let operator = self.eu.node.with_bearer(&self.issuer.sign("EdDSA", "one", &claims()));
        self.eu.node.wait_until_ready().await;
        let before = operator.status().await["heartbeats_total"].clone();
        wait_until(async || operator.status().await["heartbeats_total"] != before).await;
    }

    /// Waits until `eu` gives the verdicts of an incident in `incidents.txt`.
    async fn expect_incident(&self, name: &str) {
        expect_verdicts(name, &self.eu.node, Some(&self.issuer.sign("EdDSA", "one", &claims()))).await;
    }

    /// Restarts `eu` with these further lines of configuration. It loses its store, but not its other files.
    async fn restart_eu(&mut self, lines: &str) {
        let file = self.eu.serve.home().join("playmark.toml");
        fs::write(file, config(&self.published, lines)).unwrap();
        self.eu.restart("INT").await;
    }

    /// Waits until the node of a region has saved the issuer's keys, and returns the file.
    async fn saved_keys(&self, region: &str) -> PathBuf {
        let file = self.authority.home_dir(region).join("data/issuer-keys.json");
        wait_until(async || file.exists()).await;
        file
    }
}

fn config(published: &JwksServer, lines: &str) -> String {
    format!("disk_reserve_mb = 64\n{}{lines}", published.config())
}

fn claims() -> Value {
    let mut claims = ada_claims();
    claims["scope"] = json!("play read write admin");
    claims["profiles"] = json!(["*"]);
    claims
}

fn fill_disk(member: &Member) -> PathBuf {
    let ballast = format!("/proc/{}/root{}/ballast", member.node.pid(), member.serve.store().display());
    fs::write(&ballast, vec![0; BALLAST_BYTES]).unwrap();
    ballast.into()
}

/// Waits until a check of a node fails with these words.
async fn wait_until_failing(member: &Member, check: &str, words: &str) {
    let node = HttpClient::new(member.node.admin_address);
    wait_until(async || {
        let response = node.get(check).await;
        response.status() == 503 && response.text().await.unwrap().contains(words)
    })
    .await;
}

/// Viewers who start, pause and look up one title after the other.
struct Viewers {
    tasks: JoinSet<Vec<String>>,
    titles: Arc<AtomicUsize>,
    stop: watch::Sender<bool>,
}

impl Viewers {
    fn start(proxy: &HttpClient, issuer: &Issuer) -> Self {
        let (stop, stopped) = watch::channel(false);
        let titles = Arc::<AtomicUsize>::default();
        let mut tasks = JoinSet::new();
        for number in 0..VIEWERS {
            let profile = format!("viewer-{number}");
            // With one access token for all, a fast machine would exceed the rate limit of a subject.
            let mut claims = claims();
            claims["sub"] = json!(profile);
            let proxy = proxy.with_bearer(&issuer.sign("EdDSA", "one", &claims));
            let stopped = stopped.clone();
            let titles = Arc::clone(&titles);
            tasks.spawn(async move {
                let mut errors = Vec::new();
                while !*stopped.borrow() {
                    errors.extend(watch_title(&proxy, &profile).await.err());
                    titles.fetch_add(1, Ordering::Relaxed);
                    sleep(VIEWER_PAUSE).await;
                }
                errors
            });
        }
        Self { tasks, titles, stop }
    }

    /// Waits until the viewers have sent 320 more requests.
    async fn wait_for_requests(&self) {
        // In steps, so that the timeout detects a lack of progress, and not a busy machine.
        for _ in 0..10 {
            let before = self.titles.load(Ordering::Relaxed);
            wait_until(async || self.titles.load(Ordering::Relaxed) >= before + VIEWERS).await;
        }
    }

    async fn expect_no_failure(self) {
        self.stop.send_replace(true);
        let errors = self.tasks.join_all().await.concat();
        let sent = self.titles.load(Ordering::Relaxed) * TITLE_REQUESTS;
        assert!(
            errors.is_empty(),
            "{} of {sent} requests failed, the first with {}",
            errors.len(),
            errors[0]
        );
    }
}

async fn watch_title(proxy: &HttpClient, profile: &str) -> Result<(), String> {
    let post = async |path, body: Value| {
        check(proxy.try_post(path, "application/json", body.to_string()).await).await
    };
    let opened =
        post("/v1/sessions", json!({ "profile": profile, "content": "film", "device": "TV" })).await?;
    let session: Value = opened.json().await.map_err(|error| error.to_string())?;
    post("/v1/heartbeats", session_heartbeat(&session, 1, 600_000, "playing")).await?;
    post("/v1/heartbeats", session_heartbeat(&session, 2, 601_000, "paused")).await?;
    check(proxy.try_get(&resume_point_path(profile, "film")).await).await?;
    Ok(())
}

async fn check(response: Option<Response>) -> Result<Response, String> {
    let response = response.ok_or("no response")?;
    if response.status().is_success() {
        return Ok(response);
    }
    Err(format!("{} at {}: {:?}", response.status(), response.url().clone(), response.text().await))
}

#[tokio::test]
async fn full_disk_fails_no_request() {
    let tutorial = Tutorial::start().await;
    let viewers = tutorial.start_viewers().await;
    let ballast = fill_disk(&tutorial.eu);
    wait_until_failing(&tutorial.eu, "/readyz", "its disk is full").await;
    tutorial.expect_incident("The disk is full").await;
    viewers.wait_for_requests().await;
    fs::remove_file(ballast).unwrap();
    tutorial.wait_until_eu_is_used().await;
    viewers.expect_no_failure().await;
}

#[tokio::test]
async fn hung_disk_fails_no_request() {
    let tutorial = Tutorial::start().await;
    let viewers = tutorial.start_viewers().await;
    let fault = FaultInjection::start(&tutorial.eu.node, "fsync,fdatasync", HANG).await;
    wait_until_failing(&tutorial.eu, "/readyz", "because its disk is slow").await;
    tutorial.expect_incident("The disk hangs").await;
    viewers.wait_for_requests().await;
    // Replication continues during the sync, so the node's reads stay fresh.
    let admin = HttpClient::new(tutorial.eu.node.admin_address);
    wait_until(async || admin.get("/readyz/reads?fresh=true").await.status() == 200).await;
    fault.stop().await;
    tutorial.wait_until_eu_is_used().await;
    viewers.expect_no_failure().await;
}

#[tokio::test]
async fn failed_store_fails_no_request() {
    let tutorial = Tutorial::start().await;
    let viewers = tutorial.start_viewers().await;
    let fault = FaultInjection::start(&tutorial.eu.node, "fsync,fdatasync", "error=EIO").await;
    wait_until_failing(&tutorial.eu, "/readyz/reads", "reopened").await;
    tutorial.expect_incident("The file system is read-only").await;
    viewers.wait_for_requests().await;
    fault.stop().await;
    tutorial.wait_until_eu_is_used().await;
    viewers.expect_no_failure().await;
}

#[tokio::test]
async fn wrong_clock_fails_no_request() {
    let mut tutorial = Tutorial::start().await;
    let viewers = tutorial.start_viewers().await;
    tutorial.restart_eu("testing.clock_offset_ms = 90000").await;
    wait_until_failing(&tutorial.eu, "/readyz", "because its clock is off").await;
    tutorial.expect_incident("The clock is wrong").await;
    viewers.wait_for_requests().await;
    viewers.expect_no_failure().await;
}

#[tokio::test]
async fn wrong_file_of_cells_fails_no_request() {
    let mut tutorial = Tutorial::start().await;
    let viewers = tutorial.start_viewers().await;
    let file = tutorial.authority.dir().join("cells.toml");
    let urls = [NO_URL.to_owned()];
    let cells = cell_entry("demo", "0-2047", &urls) + &cell_entry("other", "2048-4095", &urls);
    fs::write(&file, cells).unwrap();
    tutorial.restart_eu(&format!("cells_file = '{}'", file.display())).await;
    wait_until_failing(&tutorial.eu, "/readyz/reads", "cells_file").await;
    viewers.wait_for_requests().await;
    viewers.expect_no_failure().await;
}

#[tokio::test]
async fn shutdown_and_catching_up_fail_no_request() {
    let mut tutorial = Tutorial::start().await;
    let viewers = tutorial.start_viewers().await;
    tutorial.eu.node.signal("TERM").await;
    wait_until_failing(&tutorial.eu, "/readyz/reads", "shutting down").await;
    tutorial.eu.node.wait_until_exited().await;
    // Its disk is empty, so it copies all data from its peers.
    tutorial.eu.node = tutorial.eu.serve.start_for_players().await;
    tutorial.wait_until_eu_is_used().await;
    viewers.wait_for_requests().await;
    viewers.expect_no_failure().await;
}

#[tokio::test]
async fn restart_without_the_issuer_fails_no_request() {
    let mut tutorial = Tutorial::start().await;
    let viewers = tutorial.start_viewers().await;
    let saved_keys = tutorial.saved_keys("eu").await;
    tutorial.published.set_response("503 Service Unavailable", "");
    tutorial.restart_eu("").await;
    tutorial.wait_until_eu_is_used().await;

    fs::remove_file(saved_keys).unwrap();
    tutorial.restart_eu("").await;
    for check in ["/readyz", "/readyz/reads?fresh=true"] {
        wait_until_failing(&tutorial.eu, check, "the issuer's keys").await;
    }
    viewers.wait_for_requests().await;
    tutorial.published.set_response("200 OK", &tutorial.issuer.keys("one", "two").to_string());
    tutorial.wait_until_eu_is_used().await;
    viewers.expect_no_failure().await;
}

/// Waits until no node is ready, and the load balancer knows that.
async fn wait_until_no_node_is_ready(tutorial: &Tutorial, words: &str) {
    for member in tutorial.members() {
        wait_until_failing(member, "/readyz", words).await;
    }
    let message = "backend 'playmark' has no server available";
    wait_until(async || tutorial.haproxy.log().unwrap().contains(message)).await;
}

#[tokio::test]
async fn nodes_that_all_have_full_disks_still_read_and_erase() {
    let tutorial = Tutorial::start().await;
    tutorial.proxy.store_position("film", 600_000).await;
    for member in tutorial.members() {
        fill_disk(member);
    }
    wait_until_no_node_is_ready(&tutorial, "its disk is full").await;
    assert_eq!(tutorial.proxy.get_resume_point("film").await.status(), StatusCode::OK);
    check(Some(tutorial.proxy.delete("/v1/profiles/ada").await)).await.expect("erasures need no space");
}

#[tokio::test]
async fn nodes_whose_disks_all_hang_still_read_and_accept_playing_titles() {
    let tutorial = Tutorial::start().await;
    let token = tutorial.issuer.sign("EdDSA", "one", &claims());
    let mut faults = Vec::new();
    for member in tutorial.members() {
        faults.push(FaultInjection::start(&member.node, "fsync,fdatasync", HANG).await);
    }
    // Only a write starts a sync, and a single heartbeat may be rejected. Each node gets its own title, because one
    // that a peer has sent causes no write.
    for Member { node, address, .. } in tutorial.members() {
        let node = node.with_bearer(&token);
        let mut position_ms = 300_000;
        wait_until(async || {
            position_ms += 100;
            node.post_heartbeat(&anonymous_heartbeat(address, position_ms, "playing")).await;
            sleep(VIEWER_PAUSE).await;
            node.get("/readyz").await.status() == 503
        })
        .await;
    }
    wait_until_no_node_is_ready(&tutorial, "because its disk is slow").await;
    tutorial.proxy.store_position("film", 600_000).await;
    assert_eq!(tutorial.proxy.get_resume_point("film").await.status(), StatusCode::OK);
    for fault in faults {
        fault.stop().await;
    }
}

#[tokio::test]
async fn nodes_whose_disks_are_all_slow_step_aside_once_and_fail_no_request() {
    let tutorial = Tutorial::start().await;
    let viewers = tutorial.start_viewers().await;
    let mut faults = Vec::new();
    for member in tutorial.members() {
        faults.push(FaultInjection::start(&member.node, "fdatasync", "delay_enter=3000000").await);
    }
    wait_until_no_node_is_ready(&tutorial, "disk").await;
    let before = viewers.titles.load(Ordering::Relaxed);
    wait_until(async || viewers.titles.load(Ordering::Relaxed) >= before + 2 * VIEWERS).await;
    viewers.expect_no_failure().await;
    let Tutorial { eu, us, .. } = &tutorial;
    playmark(["probe", "ready", "--node", &eu.address, "--peers", &us.address]).await.expect_success();

    // Without viewers, the verdict must outlast the 10 s that a fast disk needs to clear it.
    let operator = eu.node.with_bearer(&tutorial.issuer.sign("EdDSA", "one", &claims()));
    let stalled_ms = async || operator.status_view().await.stalled.unwrap().duration_ms;
    let idle_from_ms = stalled_ms().await;
    wait_until(async || {
        sleep(VIEWER_PAUSE).await;
        stalled_ms().await > idle_from_ms + 18_000
    })
    .await;
    for member in tutorial.members() {
        let log = member.node.log();
        assert!(log.contains("disk is slow") && !log.contains("stall ended"), "{log}");
    }
    for fault in faults {
        fault.stop().await;
    }
    eu.node.wait_until_ready().await;
}

#[tokio::test]
async fn nodes_that_all_lack_the_keys_still_serve_open_sessions() {
    let mut tutorial = Tutorial::start().await;
    let session = tutorial.proxy.open_session("film").await;
    tutorial.published.set_response("503 Service Unavailable", "");
    for region in ["eu", "us", "ap"] {
        fs::remove_file(tutorial.saved_keys(region).await).unwrap();
    }
    for member in [&mut tutorial.us, &mut tutorial.ap, &mut tutorial.eu] {
        member.restart("INT").await;
        wait_until_failing(member, "/readyz", "the issuer's keys").await;
    }
    wait_until_no_node_is_ready(&tutorial, "the issuer's keys").await;
    let pause = session_heartbeat(&session, 1, 600_000, "paused");
    // The load balancer needs two checks to notice that a node runs again.
    wait_until(async || tutorial.proxy.post_heartbeat(&pause).await.status().is_success()).await;
}

/// If a client could make nodes unready, it could also make all of them so.
#[tokio::test]
async fn rejected_requests_of_a_client_make_no_node_unready() {
    let tutorial = Tutorial::start().await;
    let viewers = tutorial.start_viewers().await;
    tutorial.published.set_response("503 Service Unavailable", "");
    let mut number = 0;
    // An invented key id gets 503 once the node may fetch again, and that fetch fails.
    wait_until(async || {
        number += 1;
        let stranger =
            tutorial.proxy.with_bearer(&tutorial.issuer.sign("EdDSA", &number.to_string(), &claims()));
        stranger.post("/v1/heartbeats", "application/json", "{").await;
        stranger.try_post("/v1/heartbeats", "application/json", " ".repeat(70_000)).await;
        let status = stranger.get_resume_point("film").await.status();
        sleep(VIEWER_PAUSE).await;
        status == StatusCode::SERVICE_UNAVAILABLE
            && tutorial.eu.node.log().contains("cannot fetch issuer keys")
    })
    .await;
    for member in tutorial.members() {
        assert_eq!(member.node.get("/readyz").await.status(), StatusCode::OK);
    }
    let mut removals = tutorial.haproxy.removals().unwrap();
    removals.retain(|line| line.contains("Server playmark/"));
    // On a busy machine, a check can time out.
    assert!(removals.iter().all(|line| line.contains("timeout")), "{removals:?}");
    viewers.expect_no_failure().await;
}
