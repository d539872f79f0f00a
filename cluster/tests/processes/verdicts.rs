//! Runs the table of verdicts in `docs/guides/local-cluster.md`: each fault, `check`, and the repair.

use std::{fs, time::Duration};

use harness::direct_client;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::{
    harness::{LOW_LATENCY, TIMEOUT},
    tool::Tool,
};

const PAGE: &str = include_str!("../../../docs/guides/local-cluster.md");

const CONVERGED: &str = "all regions converged";

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A row of the table.
#[derive(Debug)]
struct Experiment {
    faults: Vec<&'static str>,
    /// Parts of the output of `check` during the fault.
    verdict: Vec<&'static str>,
    exit_code: i32,
    repairs: Vec<&'static str>,
}

#[tokio::test]
#[ignore = "slow"]
async fn regions_converge_as_documented_with_faults_of_the_network() {
    run_experiments(Experiment::is_about_the_network).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn regions_converge_as_documented_with_faults_of_nodes() {
    run_experiments(|experiment| !experiment.is_about_the_network()).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn heartbeats_on_the_disk_of_a_killed_node_are_not_counted_as_lost() {
    // These viewers leave many titles, whose last heartbeats only `eu` has then.
    let tool = start_tool(&format!("{LOW_LATENCY}viewers.haste = 30.0")).await;
    tool.run_line("partition eu").await;
    tool.run_line("kill eu").await;
    tool.wait_for_verdict(&[CONVERGED], 0).await;
    assert_eq!(tool.viewer_figures().await["acknowledged_lost"], Value::Null);
    tool.stop().await;
}

#[tokio::test]
async fn removed_node_is_no_member_for_the_others() {
    let tool = start_tool(LOW_LATENCY).await;
    tool.run_line("remove eu").await;
    for node in ["us-1", "ap-1"] {
        let lacks_eu = |status: &Value| !status["peers"].to_string().contains("eu-1");
        wait_for_json(&tool.url(node, "admin.addr", "/v1/admin/status"), lacks_eu).await;
    }
    tool.stop().await;
}

/// Runs rows of the table in their order, with one cluster.
async fn run_experiments(is_included: impl Fn(&Experiment) -> bool) {
    let mut experiments = read_table();
    experiments.retain(is_included);
    assert!(experiments.len() >= 5, "{experiments:?}");
    let tool = start_tool(LOW_LATENCY).await;
    for experiment in experiments {
        println!("{experiment:?}");
        for command in &experiment.faults {
            tool.run_line(command).await;
        }
        // From then on, each node has its own warning in its answers.
        if experiment.silences_eu() {
            tool.wait_until_eu_is_unreachable().await;
        }
        tool.wait_for_verdict(&experiment.verdict, experiment.exit_code).await;
        for command in &experiment.repairs {
            let output = tool.run_line(command).await;
            assert!(!output.contains("still partitioned") && !output.contains("not compared"), "{output}");
            if is_too_slow(&output) {
                tool.wait_for_verdict(&[CONVERGED], 0).await;
            } else {
                assert!(output.contains(CONVERGED), "{output}");
            }
        }
        // The other faults take a disk away, and may lose its latest writes.
        if !experiment.repairs.is_empty() {
            let figures = tool.viewer_figures().await;
            assert_eq!(figures["wrong_resumes"], 0, "{figures}");
            assert_eq!(figures["acknowledged_lost"].as_u64().unwrap_or_default(), 0, "{figures}");
        }
    }
    tool.stop().await;
}

fn read_table() -> Vec<Experiment> {
    let (_, table) = PAGE.split_once("\n| fault |").unwrap();
    let mut experiments = Vec::new();
    // The rest of the heading, and the line below it.
    for row in table.lines().skip(2).take_while(|line| line.starts_with('|')) {
        let cells: Vec<_> = row.trim_matches('|').split('|').collect();
        let [faults, verdict, exit_code, repairs] = cells[..] else { panic!("not four cells: {row}") };
        experiments.push(Experiment {
            faults: code_spans(faults),
            verdict: code_spans(verdict),
            exit_code: exit_code.trim().parse().unwrap(),
            repairs: code_spans(repairs),
        });
    }
    experiments
}

fn code_spans(text: &str) -> Vec<&str> {
    text.split('`').skip(1).step_by(2).collect()
}

impl Experiment {
    fn is_about_the_network(&self) -> bool {
        self.repairs == ["heal"]
    }

    fn silences_eu(&self) -> bool {
        self.verdict.iter().any(|text| text.contains("eu-1"))
    }
}

async fn start_tool(topology: &str) -> Tool {
    Tool::start(("topology", topology), &["--viewers", "9", "--heartbeat-interval-ms", "500"]).await
}

impl Tool {
    /// Runs a command that must succeed, unless the nodes are too slow for its comparison. Returns its output.
    async fn run_line(&self, command: &str) -> String {
        let result = self.run(&command.split(' ').collect::<Vec<_>>()).await;
        let output = String::from_utf8_lossy(&result.stdout).into_owned();
        assert!(result.status.success() || is_too_slow(&output), "{command}: {output}");
        output
    }

    /// Repeats `check` until it gives a verdict. Nodes may be behind until then, but no answers may differ.
    async fn wait_for_verdict(&self, verdict: &[&str], exit_code: i32) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let result = self.run(&["check"]).await;
            let output = String::from_utf8_lossy(&result.stdout);
            assert!(!output.contains("different answers"), "{output}");
            let has_compared = !output.contains("(0 titles");
            let has_verdict = verdict.iter().all(|text| output.contains(text));
            if has_compared && has_verdict && result.status.code() == Some(exit_code) {
                return;
            }
            assert!(Instant::now() < deadline, "expected {verdict:?} and exit code {exit_code}: {output}");
        }
    }

    async fn wait_until_eu_is_unreachable(&self) {
        let names_eu = |point: &Value| point["unreachable"].to_string().contains(r#""eu""#);
        for node in ["us-1", "ap-1"] {
            wait_for_json(&self.url(node, "http.addr", "/v1/profiles/ada/resume-points/film"), names_eu)
                .await;
        }
    }

    /// The URL of a path at a node, for the address in one of its files.
    fn url(&self, node: &str, file: &str, path: &str) -> String {
        let address = fs::read_to_string(self.dir.join(format!("nodes/{node}/data/{file}")));
        format!("http://{}{path}", address.unwrap().trim())
    }

    /// The figures of the simulated viewers, as the console shows them after its next update.
    async fn viewer_figures(&self) -> Value {
        let console = fs::read_to_string(self.dir.join("console.url")).unwrap();
        let url = console.trim().replace("/console", "/v1/admin/overview");
        let old = wait_for_json(&url, |_| true).await;
        wait_for_json(&url, |overview| overview["at_ms"] != old["at_ms"]).await["viewers"].take()
    }
}

/// Whether a comparison has ended with a timeout, as on a busy machine.
fn is_too_slow(output: &str) -> bool {
    output.contains("is behind") || output.contains("did not respond")
}

async fn wait_for_json(url: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let body = direct_client().get(url).send().await.unwrap().json().await.unwrap();
        if is_wanted(&body) {
            return body;
        }
        assert!(Instant::now() < deadline, "{url}: {body}");
        sleep(POLL_INTERVAL).await;
    }
}
