//! Tests the `cluster` tool: its subcommands, and its cleanup.

use std::{
    fs,
    path::Path,
    process::Stdio,
    time::{Duration, SystemTime},
};

use cluster::local::StateDir;
use harness::direct_client;
use tokio::time::{Instant, interval};

use crate::{
    harness::{LOW_LATENCY, TIMEOUT},
    tool::{Tool, command},
};

/// The origin of Vite's development server.
const DEV_SERVER: &str = "http://localhost:5173";

const ONE_NODE: &str = "cluster = 'demo'\nregions = [{ name = 'eu' }]";

/// Starts three regions with a few viewers.
async fn start_tool() -> Tool {
    Tool::start(("topology", LOW_LATENCY), &["--viewers", "12", "--heartbeat-interval-ms", "100"]).await
}

impl Tool {
    /// The process IDs of the nodes, from the output of `status`.
    async fn node_pids(&self) -> Vec<String> {
        let stdout = self.run_successfully(&["status"]).await;
        stdout.lines().filter_map(|line| Some(line.split_once("process ")?.1.to_owned())).collect()
    }

    async fn film_url(&self, region: &str) -> String {
        let url = self.run_successfully(&["url", region]).await;
        format!("{}/v1/profiles/ada/resume-points/film", url.trim())
    }

    /// Reads a resume point as a page of this origin does.
    async fn read_as_page(&self, region: &str, origin: &str) -> reqwest::Response {
        let request = direct_client().get(self.film_url(region).await).header("origin", origin);
        request.send().await.unwrap()
    }
}

/// Waits until all processes have ended.
async fn wait_until_exited(processes: &[String]) {
    assert_eq!(processes.len(), 3);
    let deadline = Instant::now() + TIMEOUT;
    let mut ticks = interval(Duration::from_millis(20));
    while processes.iter().any(|pid| has_threads(pid)) {
        assert!(Instant::now() < deadline, "some of {processes:?} are left");
        ticks.tick().await;
    }
}

/// Whether a process has a thread that is neither a zombie nor dead. Until its last thread ends,
/// its files are open and the store is locked.
fn has_threads(pid: &str) -> bool {
    if !cfg!(target_os = "linux") {
        let pid = pid.parse().ok().and_then(rustix::process::Pid::from_raw).unwrap();
        return rustix::process::test_kill_process(pid).is_ok();
    }
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let mut states = threads.filter_map(|thread| {
        let stat = fs::read_to_string(thread.path().join("stat")).ok()?;
        // The state follows the name, which ends at the last `)` (proc(5)).
        stat.rsplit_once(") ")?.1.chars().next()
    });
    states.any(|state| !matches!(state, 'Z' | 'X'))
}

#[tokio::test]
async fn regions_converge_after_partitions_and_crashes() {
    let tool = start_tool().await;
    assert_eq!(tool.run_successfully(&["partition", "eu", "us", "--one-way"]).await, "partitioned eu→us\n");
    assert_eq!(tool.run_successfully(&["partition", "eu", "us"]).await, "partitioned us→eu\n");
    let stdout = tool.run_successfully(&["heal"]).await;
    assert!(stdout.starts_with("healed eu→us, us→eu\nall regions converged after "), "{stdout}");

    assert_eq!(tool.run_successfully(&["kill", "ap"]).await, "killed ap-1\n");
    assert_eq!(tool.run_successfully(&["kill", "ap"]).await, "already down\n");
    let stdout = tool.run_successfully(&["start", "ap-1"]).await;
    assert!(stdout.contains("all regions converged"), "{stdout}");
    assert!(tool.run_successfully(&["check"]).await.contains("all regions converged"));

    let rejected = tool.run(&["kill", "mars"]).await;
    assert_eq!(rejected.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&rejected.stdout).contains("named mars"));
    tool.stop().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn isolates_a_region_from_the_players() {
    let tool = start_tool().await;
    let stdout = tool.run_successfully(&["partition", "eu", "players"]).await;
    assert!(stdout.starts_with("partitioned eu↔players\n") && stdout.contains("ctl pause eu"), "{stdout}");
    assert!(
        tool.run_successfully(&["partition", "eu", "players"]).await.starts_with("already partitioned\n")
    );
    let stdout = tool.run_successfully(&["check"]).await;
    assert!(
        stdout.contains("all regions converged") && stdout.contains("still partitioned: eu↔players"),
        "{stdout}"
    );
    assert!(tool.run_successfully(&["heal", "eu", "players"]).await.starts_with("healed eu↔players\n"));

    tool.run_successfully(&["partition", "us", "players"]).await;
    tool.run_successfully(&["partition", "us", "eu"]).await;
    let stdout = tool.run_successfully(&["heal"]).await;
    assert!(stdout.starts_with("healed eu→us, us→eu, us↔players\n") && !stdout.contains("still"), "{stdout}");
    for rejected in [&["partition", "mars", "players"][..], &["partition", "eu", "players", "--one-way"]] {
        assert_eq!(tool.run(rejected).await.status.code(), Some(1), "{rejected:?}");
    }
    tool.stop().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn reads_show_an_isolation_and_its_end_as_soon_as_the_command_returns() {
    let tool = Tool::start(("topology", LOW_LATENCY), &["--viewers", "0"]).await;
    let stdout = tool.run_successfully(&["partition", "eu"]).await;
    assert!(stdout.starts_with("partitioned eu→us, eu→ap, us→eu, ap→eu\n"), "{stdout}");
    for (region, silent) in [("us", "eu"), ("ap", "eu"), ("eu", "us"), ("eu", "ap")] {
        let point = tool.read_as_page(region, DEV_SERVER).await.text().await.unwrap();
        assert!(point.contains(&format!(r#"{{"region":"{silent}""#)), "{region}: {point}");
    }
    assert!(tool.run_successfully(&["heal", "eu"]).await.starts_with("healed eu→us, eu→ap, us→eu, ap→eu\n"));
    let point = tool.read_as_page("us", DEV_SERVER).await.text().await.unwrap();
    assert!(!point.contains(r#""region":"eu""#), "{point}");

    assert_eq!(tool.run(&["partition", "mars"]).await.status.code(), Some(1));
    assert_eq!(tool.run(&["partition", "eu", "--one-way"]).await.status.code(), Some(2));
    tool.stop().await;
}

#[tokio::test]
async fn only_pages_of_this_machine_may_use_the_nodes() {
    let tool = Tool::start(("topology", ONE_NODE), &["--viewers", "0"]).await;
    for origin in [DEV_SERVER, "http://127.0.0.1:8000"] {
        let response = tool.read_as_page("eu", origin).await;
        assert_eq!(response.status(), 200, "{origin}");
        assert_eq!(response.headers()["access-control-allow-origin"], origin);
    }
    let response = tool.read_as_page("eu", "https://evil.example").await;
    assert_eq!(response.status(), 403);
    assert!(!response.headers().contains_key("access-control-allow-origin"));

    let request = direct_client().get(tool.film_url("eu").await).header("host", "evil.example");
    assert_eq!(request.send().await.unwrap().status(), 403, "DNS rebinding");
    tool.stop().await;
}

#[tokio::test]
async fn settings_for_authentication_are_rejected() {
    let state_dir = StateDir::temporary().unwrap();
    let mut up = command(state_dir.path());
    let output = up.arg("up").env("PLAYMARK_AUTH__KEYS_FILE", "keys").output().await.unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("does not check credentials: unset PLAYMARK_AUTH__KEYS_FILE"), "{stderr}");
}

#[tokio::test]
async fn check_fails_if_no_node_runs() {
    let tool = start_tool().await;
    for region in ["eu", "us", "ap"] {
        tool.run_successfully(&["kill", region]).await;
    }
    let result = tool.run(&["check"]).await;
    assert_eq!(result.status.code(), Some(1), "{}", String::from_utf8_lossy(&result.stdout));
    tool.stop().await;
}

#[tokio::test]
async fn heal_undoes_slow_and_loss() {
    let tool = start_tool().await;
    assert_eq!(
        tool.run_successfully(
            // Longer than the heal waits. So the packets in flight must not delay later ones.
            &["slow", "eu", "us", "--delay-ms", "60000"]
        )
        .await,
        "slowed eu→us, us→eu\n"
    );
    let stdout = tool.run_successfully(&["loss", "eu", "ap", "5", "--one-way"]).await;
    assert_eq!(stdout, "5 % packet loss: eu→ap\n");
    let stdout = tool.run_successfully(&["heal"]).await;
    assert!(
        stdout.starts_with("healed ") && stdout.contains("eu→ap") && stdout.contains("us→eu"),
        "{stdout}"
    );
    for rejected in
        [&["loss", "eu", "us", "101"][..], &["slow", "eu", "us"], &["slow", "eu", "mars", "--delay-ms", "1"]]
    {
        assert_ne!(tool.run(rejected).await.status.code(), Some(0), "{rejected:?}");
    }
    tool.stop().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn pauses_wipes_skews_adds_and_removes_single_nodes() {
    let tool = start_tool().await;
    assert_eq!(tool.run_successfully(&["pause", "us"]).await, "paused us-1\n");
    assert!(tool.run_successfully(&["status"]).await.contains("paused"));
    assert!(tool.run_successfully(&["check"]).await.contains("not compared: us-1 (paused)"));
    assert!(tool.run_successfully(&["start", "us"]).await.contains("all regions converged"));
    let stdout = tool.run_successfully(&["wipe", "ap"]).await;
    assert!(
        stdout.starts_with("ready with an empty disk") && stdout.contains("all regions converged"),
        "{stdout}"
    );
    let stdout = tool.run_successfully(&["skew", "ap", "-1500"]).await;
    assert!(stdout.contains("offset of -1500 ms") && stdout.contains("all regions converged"), "{stdout}");
    let stdout = tool.run_successfully(&["add", "eu"]).await;
    assert!(
        stdout.contains("eu-2, http://127.0.0.1:") && stdout.contains("all regions converged"),
        "{stdout}"
    );
    assert_eq!(tool.run_successfully(&["remove", "eu-1"]).await, "removed eu-1\n");
    assert!(tool.run_successfully(&["check"]).await.contains("all regions converged"));
    let stdout = tool.run_successfully(&["diagnostics"]).await;
    let file = stdout.trim().strip_prefix("diagnostics: ").unwrap();
    let page = fs::read_to_string(file).unwrap();
    for expected in ["`pause us` | done", "`wipe ap` | done", "`remove eu-1` | done", "all regions converged"]
    {
        assert!(page.contains(expected), "{expected}: {page}");
    }
    tool.stop().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn all_regions_converge_after_chaos() {
    let tool = start_tool().await;
    let stdout = tool.run_successfully(&["chaos", "--seed", "3", "--minutes", "0.2"]).await;
    assert!(stdout.starts_with("chaos with seed 3: ") && stdout.contains("chaos finished"), "{stdout}");
    let end = stdout.rsplit_once("chaos finished").unwrap().1;
    assert!(end.contains("all regions converged"), "{stdout}");
    tool.stop().await;
}

#[tokio::test]
async fn help_does_not_call_a_kill_a_power_failure() {
    let output = command(Path::new("unused")).args(["kill", "--help"]).output().await;
    let help = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(help.contains("SIGKILL") && !help.contains("power"), "{help}");
}

#[tokio::test]
async fn ctrl_c_shuts_down_all_nodes() {
    let mut tool = start_tool().await;
    let processes = tool.node_pids().await;
    assert!(tool.stop_with("INT").await.success());
    wait_until_exited(&processes).await;
    let result = tool.run(&["heal"]).await;
    assert_eq!(result.status.code(), Some(3));
}

#[tokio::test]
async fn nodes_exit_if_the_tool_is_killed_and_keep_their_data() {
    let mut tool = start_tool().await;
    let processes = tool.node_pids().await;
    tool.stop_with("KILL").await;
    wait_until_exited(&processes).await;
    let identity = tool.dir.join("nodes/eu-1/data/store/IDENTITY");
    let before = created_at(&identity);

    let topology = tool.dir.with_file_name("topology.toml");
    let restarted = command(&tool.dir).arg("up").arg(topology).arg("--keep").stdout(Stdio::null()).spawn();
    tool.up = restarted.unwrap();
    tool.wait_until_responsive().await;
    assert_eq!(created_at(&identity), before, "the node continues with its data");
    assert!(tool.run_successfully(&["check"]).await.contains("all regions converged"));
    tool.stop().await;
}

fn created_at(file: &Path) -> SystemTime {
    fs::metadata(file).and_then(|metadata| metadata.created()).unwrap()
}
