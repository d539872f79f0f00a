//! Operations behind HAProxy and nginx. They must cost players neither a request nor a position.

use std::{
    fmt::Write,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use harness::{
    Authority, Haproxy, HttpClient, Node, ServeCommand, anonymous_heartbeat, expect_full_batch_stored,
    full_batch, playmark, session_heartbeat, wait_for, wait_until, with_timeout,
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep},
};

/// Players, and the interval of their heartbeats.
const PLAYERS: usize = 100;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Mounts a small disk for the store, which is lost with the process. A separate mount namespace needs no
/// root.
pub(super) const MOUNT_256_MB: &str =
    r#"mkdir -p "$0" && mount -t tmpfs -o size=256m tmpfs "$0" && exec "$@""#;

/// Enough to leave less free space than the reserve.
pub(super) const BALLAST_BYTES: usize = 160 * 1_024 * 1_024;

/// A node, and the command that starts it again at the same addresses.
pub(super) struct Member {
    pub(super) serve: ServeCommand,
    pub(super) node: Node,
    /// The address for players.
    pub(super) address: String,
}

impl Member {
    pub(super) async fn start(serve: ServeCommand) -> Self {
        let node = serve.start().await;
        let file = serve.store().with_file_name("http.addr");
        let address = wait_for(async || fs::read_to_string(&file).ok()).await.trim().to_owned();
        let serve = serve.with_replication_address(serve.replication_address());
        Self { serve: serve.replace_flag("--http-listen", &address), node, address }
    }

    /// Starts a node without authentication, which must be told to accept a proxy.
    async fn start_open(serve: ServeCommand) -> Self {
        Self::start(serve.with_setting("http.unauthenticated", "true")).await
    }

    /// Restarts the node. `INT` skips the time in which it still serves.
    pub(super) async fn restart(&mut self, signal: &str) {
        self.node.signal(signal).await;
        self.node.wait_until_exited().await;
        self.node = self.serve.start().await;
    }

    /// Waits until HAProxy sends players to the node.
    async fn wait_until_used(&self) {
        wait_until(async || self.node.status().await["heartbeats_total"] != 0).await;
    }
}

/// Players that report without retries.
struct Players {
    tasks: JoinSet<(String, u64, Vec<String>)>,
    sent: Arc<AtomicUsize>,
    stop: watch::Sender<bool>,
}

impl Players {
    async fn start(proxy: &HttpClient) -> Self {
        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        let sent = Arc::<AtomicUsize>::default();
        for number in 0..PLAYERS {
            let content = format!("film {number}");
            let session = proxy.open_session(&content).await;
            tasks.spawn(play(proxy.clone(), content, session, Arc::clone(&sent), stopped.clone()));
        }
        Self { tasks, sent, stop }
    }

    /// Waits until each player has sent about this number of heartbeats.
    async fn wait_for_heartbeats(&self, count: usize) {
        let before = self.sent.load(Ordering::Relaxed);
        wait_until(async || self.sent.load(Ordering::Relaxed) - before >= count * PLAYERS).await;
    }

    /// Stops all players. Returns the last position of each title.
    async fn stop(self) -> Vec<(String, u64)> {
        self.stop.send_replace(true);
        let mut positions = Vec::new();
        let mut errors = Vec::new();
        for (content, position, failed) in self.tasks.join_all().await {
            positions.push((content, position));
            errors.extend(failed);
        }
        let sent = self.sent.load(Ordering::Relaxed);
        assert!(
            errors.is_empty(),
            "{} of {sent} requests failed, the first with {}",
            errors.len(),
            errors[0]
        );
        positions
    }
}

/// Sends heartbeats until `stopped`. Returns the title, its last position, and the errors.
async fn play(
    proxy: HttpClient,
    content: String,
    session: Value,
    sent: Arc<AtomicUsize>,
    stopped: watch::Receiver<bool>,
) -> (String, u64, Vec<String>) {
    let mut seq = 0;
    let mut errors = Vec::new();
    while !*stopped.borrow() {
        seq += 1;
        let heartbeat = session_heartbeat(&session, seq, u64::from(seq) * 1_000, "playing").to_string();
        match proxy.try_post("/v1/heartbeats", "application/json", heartbeat).await {
            Some(response) if response.status().is_success() => {}
            Some(response) => errors.push(format!("{}: {:?}", response.status(), response.text().await)),
            None => errors.push("no response".to_owned()),
        }
        sent.fetch_add(1, Ordering::Relaxed);
        sleep(HEARTBEAT_INTERVAL).await;
    }
    (content, u64::from(seq) * 1_000, errors)
}

/// A proxy for these nodes, configured by `playmark generate haproxy`, and a client for it.
async fn start_haproxy(home: &Path, nodes: &[&str]) -> (Haproxy, HttpClient) {
    start_haproxy_with(home, nodes.iter().map(|node| format!("--node={node}")).collect()).await
}

/// The same with any flags of `playmark generate haproxy`.
pub(crate) async fn start_haproxy_with(home: &Path, flags: Vec<String>) -> (Haproxy, HttpClient) {
    let mut args =
        Vec::from(["generate", "haproxy", "--keep-user", "--bind", Haproxy::BIND].map(str::to_owned));
    args.extend(flags);
    run_haproxy(home, &playmark(args).await.expect_success()).await
}

/// Runs HAProxy with a configuration that binds [`Haproxy::BIND`].
pub(super) async fn run_haproxy(home: &Path, configuration: &str) -> (Haproxy, HttpClient) {
    let haproxy = Haproxy::run(home, configuration).unwrap();
    let client = HttpClient::new(haproxy.address);
    wait_until_serving(&client).await;
    (haproxy, client)
}

async fn wait_until_serving(proxy: &HttpClient) {
    wait_until(async || proxy.try_get("/healthz").await.is_some_and(|response| response.status() == 200))
        .await;
}

/// Starts nginx with the lines of the documentation, but with enough patience for a busy machine.
async fn start_nginx(home: &Path, nodes: [&str; 3]) -> (Child, HttpClient) {
    run_nginx(home, &nginx_recipe().replace("_timeout 3s", "_timeout 20s"), nodes).await
}

fn nginx_recipe() -> String {
    let page = fs::read_to_string("docs/operations/load-balancers.md").unwrap();
    pages::first_block(&page, "nginx")
}

async fn run_nginx(home: &Path, recipe: &str, nodes: [&str; 3]) -> (Child, HttpClient) {
    // nginx cannot report which free port it has chosen.
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let mut recipe = recipe.replace("listen 80;", &format!("listen {address};"));
    for (index, node) in nodes.into_iter().enumerate() {
        recipe = recipe.replace(&format!("10.0.0.{}:7080", index + 1), node);
    }
    // One process that needs no root, with its files in the folder of the test.
    let mut text =
        "daemon off; master_process off; pid nginx.pid; events {} http { access_log off;".to_owned();
    for kind in ["client_body", "fastcgi", "proxy", "scgi", "uwsgi"] {
        let _ = writeln!(text, "{kind}_temp_path {kind};");
    }
    fs::write(home.join("nginx.conf"), format!("{text}{recipe}}}")).unwrap();
    let mut command = Command::new("nginx");
    command.arg("-p").arg(home).args(["-c", "nginx.conf", "-e", "nginx.log"]).kill_on_drop(true);
    let process = command.spawn().expect("nginx is installed");
    let client = HttpClient::new(address);
    wait_until_serving(&client).await;
    (process, client)
}

/// Replaces the secrets of session tokens, and waits until all nodes have reloaded them.
async fn write_secrets(authority: &Authority, secrets: &[&str]) {
    let before = ["eu", "us", "ap"].map(|region| (region, count_reloads(authority, region)));
    fs::write(authority.certs_dir().join("cluster.secret"), secrets.join("\n")).unwrap();
    for (region, reloads) in before {
        wait_until(async || count_reloads(authority, region) > reloads).await;
    }
}

fn count_reloads(authority: &Authority, region: &str) -> usize {
    let log = fs::read_to_string(authority.home_dir(region).join("log"));
    log.unwrap().matches("file reloaded").count()
}

#[tokio::test]
async fn operations_cost_no_request_and_no_position() {
    let authority = Authority::create().await;
    let us_store = authority.home_dir("us").join("data/store");
    let small_disk = us_store.to_str().unwrap();
    let mount = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", MOUNT_256_MB, small_disk];
    let wrong_clock = authority.certs_dir().join("clock.toml");
    fs::write(&wrong_clock, "").unwrap();
    let small_reserve = authority.certs_dir().join("disk.toml");
    fs::write(&small_reserve, "disk_reserve_mb = 64").unwrap();

    // The default, which other tests disable.
    let serve = authority.prepare_node("eu", &[]).await.with_setting("http.drain_s", "7");
    let mut eu = Member::start_open(serve).await;
    let eu_address = eu.serve.replication_address();
    let serve = authority.prepare_node("us", &[("eu", eu_address)]).await.with_setting("http.drain_s", "7");
    let mut us = Member::start_open(serve.with_flag("--config", small_reserve).run_under(&mount)).await;
    let peers = [("eu", eu_address), ("us", us.serve.replication_address())];
    let serve = authority.prepare_node("ap", &peers).await.with_setting("http.drain_s", "7");
    let mut ap = Member::start_open(serve.with_flag("--config", &wrong_clock)).await;

    let (_haproxy, proxy) =
        start_haproxy(&authority.home_dir("eu"), &[&eu.address, &us.address, &ap.address]).await;
    let players = Players::start(&proxy).await;
    for node in [&eu, &us, &ap] {
        node.wait_until_used().await;
    }

    // Another secret for session tokens, and another certificate.
    let secret = fs::read_to_string(authority.certs_dir().join("cluster.secret")).unwrap();
    let old = secret.trim();
    let new = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
    write_secrets(&authority, &[old, new]).await;
    write_secrets(&authority, &[new, old]).await;
    authority.renew_certificate("eu").await;
    eu.restart("TERM").await;
    eu.wait_until_used().await;

    // A clock that is an hour ahead.
    fs::write(&wrong_clock, "[testing]\nclock_offset_ms = 3600000").unwrap();
    ap.restart("TERM").await;
    players.wait_for_heartbeats(6).await;
    fs::write(&wrong_clock, "").unwrap();
    ap.restart("INT").await;
    ap.wait_until_used().await;

    // A full disk, which is replaced by an empty one.
    let ballast = PathBuf::from(format!("/proc/{}/root{small_disk}/ballast", us.node.pid()));
    fs::write(&ballast, vec![0; BALLAST_BYTES]).unwrap();
    wait_until(async || us.node.status().await["disk_full"] == true).await;
    players.wait_for_heartbeats(6).await;
    us.restart("INT").await;
    us.wait_until_used().await;

    for (content, position) in players.stop().await {
        for member in [&eu, &us, &ap] {
            member.node.wait_until_position(&content, position).await;
        }
    }
}

#[tokio::test]
async fn stale_node_gets_reads_only_if_no_other_is_left_and_marks_all_of_them() {
    let authority = Authority::create().await;
    let eu = Member::start_open(authority.prepare_node("eu", &[]).await).await;
    let peers = [("eu", eu.serve.replication_address())];
    let reserve = authority.certs_dir().join("disk.toml");
    fs::write(&reserve, "disk_reserve_mb = 64").unwrap();
    let us_store = authority.home_dir("us").join("data/store");
    let small_disk = us_store.to_str().unwrap();
    let mount = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", MOUNT_256_MB, small_disk];
    let serve = authority.prepare_node("us", &peers).await.with_flag("--config", reserve).run_under(&mount);
    let us = Member::start_open(serve).await;
    let (_haproxy, proxy) = start_haproxy(&authority.home_dir("eu"), &[&eu.address, &us.address]).await;
    eu.node.store_position("film", 600_000).await;
    us.node.wait_until_position("film", 600_000).await;

    let ballast = PathBuf::from(format!("/proc/{}/root{small_disk}/ballast", us.node.pid()));
    fs::write(&ballast, vec![0; BALLAST_BYTES]).unwrap();
    wait_until(async || us.node.status().await["disk_full"] == true).await;
    eu.node.store_position("film", 2_467_000).await;
    // If the nodes take turns, every second read is old.
    wait_until(async || {
        for _ in 0..10 {
            if proxy.position("film").await != Some(2_467_000) {
                return false;
            }
        }
        true
    })
    .await;

    eu.node.kill().await;
    wait_until(async || proxy.get_resume_point("film").await.status() == 200).await;
    let batch = json!({ "contents": ["film"] });
    let mut responses = vec![proxy.post_json("/v1/profiles/ada/resume-points:batchGet", &batch).await];
    for path in ["resume-points/film", "continue-watching", "history", "plays"] {
        responses.push(proxy.get(&format!("/v1/profiles/ada/{path}")).await);
    }
    for response in responses {
        let url = response.url().clone();
        assert!(response.headers().contains_key("playmark-stale"), "{url}");
        assert_eq!(response.json::<Value>().await.unwrap()["stale"], true, "{url}");
    }
    for path in ["/v1/profiles/ada/export", "/v1/profiles/ada/settings", "/v1/changes"] {
        assert!(proxy.get(path).await.headers().contains_key("playmark-stale"), "{path}");
    }
    let mut events = proxy.get("/v1/profiles/ada/events").await;
    let first = with_timeout(events.chunk()).await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&first).contains("event: stale"), "{first:?}");
}

#[tokio::test]
async fn full_disk_and_killed_node_cost_no_request_behind_nginx() {
    let authority = Authority::create().await;
    let eu = Member::start_open(authority.prepare_node("eu", &[]).await).await;
    let peers = [("eu", eu.serve.replication_address())];
    let reserve = authority.certs_dir().join("disk.toml");
    fs::write(&reserve, "disk_reserve_mb = 64").unwrap();
    let us_store = authority.home_dir("us").join("data/store");
    let small_disk = us_store.to_str().unwrap();
    let mount = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", MOUNT_256_MB, small_disk];
    let serve = authority.prepare_node("us", &peers).await.with_flag("--config", reserve).run_under(&mount);
    let us = Member::start_open(serve).await;
    let ap = Member::start_open(authority.prepare_node("ap", &peers).await).await;
    let (_nginx, proxy) =
        start_nginx(&authority.home_dir("eu"), [&eu.address, &us.address, &ap.address]).await;
    let players = Players::start(&proxy).await;
    for node in [&eu, &us, &ap] {
        node.wait_until_used().await;
    }

    let ballast = PathBuf::from(format!("/proc/{}/root{small_disk}/ballast", us.node.pid()));
    fs::write(&ballast, vec![0; BALLAST_BYTES]).unwrap();
    wait_until(async || us.node.status().await["disk_full"] == true).await;
    players.wait_for_heartbeats(2).await;
    ap.node.kill().await;
    players.wait_for_heartbeats(2).await;
    for (content, position) in players.stop().await {
        eu.node.wait_until_position(&content, position).await;
    }

    // The node tells nginx not to buffer a stream, which would hold the first event back.
    let mut events = proxy.get("/v1/profiles/ada/events").await;
    assert!(with_timeout(events.chunk()).await.unwrap().is_some());
}

/// To nginx, a pooled connection to a dead machine is one that accepts a request and never answers.
#[tokio::test]
async fn dead_machine_delays_players_only_briefly_behind_nginx() {
    let (home, node) = Node::start_with_config("http.unauthenticated = true").await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dead = silent.local_addr().unwrap().to_string();
    let live = node.address.to_string();
    // nginx starts with the first server, which `run_nginx` uses for its own check.
    let (_nginx, proxy) = run_nginx(home.path(), &nginx_recipe(), [&live, &dead, &live]).await;
    let heartbeat = anonymous_heartbeat("film", 61_000, "playing");
    let sent = Instant::now();
    assert_eq!(proxy.post_heartbeat(&heartbeat).await.status(), 204);
    assert!(sent.elapsed() < Duration::from_secs(15), "{:?}", sent.elapsed());
    with_timeout(silent.accept()).await.expect("nginx tried the dead machine");
}

#[tokio::test]
async fn generated_haproxy_never_serves_as_root() {
    let (home, node) = Node::start_with_config("http.unauthenticated = true").await;
    let generate = ["generate", "haproxy", "--bind", Haproxy::BIND, "--node", &node.address.to_string()];
    let configuration = playmark(generate).await.expect_success();
    assert!(configuration.contains("    user haproxy\n    group haproxy\n"), "{configuration}");
    // Only root can start that configuration.
    if fs::metadata(home.path()).unwrap().uid() == 0 {
        let (haproxy, _) = run_haproxy(home.path(), &configuration).await;
        let status = fs::read_to_string(format!("/proc/{}/status", haproxy.pid())).unwrap();
        for line in
            status.lines().filter(|line| ["Uid:", "Gid:", "Groups:"].iter().any(|it| line.starts_with(it)))
        {
            assert!(line.split_whitespace().all(|id| id != "0"), "{line}");
        }
    }
}

#[tokio::test]
async fn full_batch_passes_through_haproxy_and_nginx() {
    let (home, node) = Node::start_with_config("http.unauthenticated = true").await;
    let address = node.address.to_string();
    let (_haproxy, haproxy) = start_haproxy(home.path(), &[&address]).await;
    let (_nginx, nginx) = start_nginx(home.path(), [&address; 3].map(String::as_str)).await;
    for proxy in [haproxy, nginx] {
        expect_full_batch_stored(proxy.post_heartbeat(&json!(full_batch(&node).await)).await).await;
    }
}

/// Passes all checks, but ends each other connection after a request has arrived, as a killed node does.
async fn die_during_each_write(listener: TcpListener, deaths: Arc<AtomicUsize>) {
    let mut connections = JoinSet::new();
    while let Ok((mut stream, _)) = listener.accept().await {
        let deaths = Arc::clone(&deaths);
        connections.spawn(async move {
            let mut method = [0; 4];
            if stream.read_exact(&mut method).await.is_err() {
                return;
            }
            if &method == b"POST" {
                deaths.fetch_add(1, Ordering::Relaxed);
                return;
            }
            let _ =
                stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n").await;
            let _ = stream.read_to_end(&mut Vec::new()).await;
        });
    }
}

#[tokio::test]
async fn node_that_dies_during_a_request_costs_none_whatever_its_size() {
    let (home, node) = Node::start_with_config("http.unauthenticated = true").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dying = listener.local_addr().unwrap().to_string();
    let deaths = Arc::<AtomicUsize>::default();
    let mut tasks = JoinSet::new();
    tasks.spawn(die_during_each_write(listener, Arc::clone(&deaths)));
    let (_haproxy, proxy) = start_haproxy(home.path(), &[&dying, &node.address.to_string()]).await;
    for padding in [0, 60_000] {
        let body = anonymous_heartbeat("film", 61_000, "playing").to_string() + &" ".repeat(padding);
        let head = format!(
            "POST /v1/heartbeats HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        let before = deaths.load(Ordering::Relaxed);
        while deaths.load(Ordering::Relaxed) < before + 3 {
            let mut stream = TcpStream::connect(proxy.address).await.unwrap();
            stream.write_all(head.as_bytes()).await.unwrap();
            // Many clients send the body in a second packet. After this, HAProxy has read the first.
            proxy.get("/healthz").await;
            let _ = stream.write_all(body.as_bytes()).await;
            let mut response = Vec::new();
            let _ = with_timeout(stream.read_to_end(&mut response)).await;
            let response = String::from_utf8_lossy(&response);
            assert!(response.starts_with("HTTP/1.1 204"), "with {padding} more bytes: {response}");
        }
    }
}
