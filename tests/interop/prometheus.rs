//! The alerts and the dashboard, with a real Prometheus.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    thread,
    time::Duration,
};

use harness::{
    HttpClient, Service, ThreeRegions, direct_client, percent_encode, wait_for, wait_until, with_timeout,
};
use reqwest::Client;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};

const ALERTS: &str = include_str!("../../cluster/deploy/helm/alerts.yaml");
const RUNBOOKS: &str = "docs/operations/runbooks.md";
const DASHBOARD: &str = include_str!("../../cluster/deploy/monitoring/dashboard.json");
const CELLS_DASHBOARD: &str = include_str!("../../cluster/deploy/monitoring/dashboard-cells.json");

/// A Prometheus that scrapes these nodes and evaluates the alerts.
struct Prometheus {
    _process: Child,
    log: PathBuf,
    url: String,
    client: Client,
}

impl Prometheus {
    async fn start(home: &Path, nodes: &[String]) -> Self {
        let configuration = format!(
            "global: {{ scrape_interval: 2s, scrape_timeout: 2s, evaluation_interval: 1s }}\n\
             rule_files: [alerts.yaml]\n\
             scrape_configs:\n  - job_name: playmark\n    static_configs: [{{ targets: {nodes:?} }}]\n"
        );
        Self::start_with(home, &configuration, &ALERTS.replace("interval: 15s", "interval: 1s")).await
    }

    /// Starts it, and waits until it answers queries.
    async fn start_with(home: &Path, configuration: &str, alerts: &str) -> Self {
        fs::write(home.join("prometheus.yml"), configuration).unwrap();
        fs::write(home.join("alerts.yaml"), alerts).unwrap();
        let log = home.join("log");
        let mut command = Command::new("prometheus");
        // Debian's default for the data is one folder for the whole machine.
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
        command.args(["--web.listen-address=127.0.0.1:0", "--log.format=json"]).current_dir(home);
        command.stdout(Stdio::null()).stderr(fs::File::create(&log).unwrap()).kill_on_drop(true);
        let mut process = command.spawn().expect("Prometheus is installed");
        let address = wait_for(async || {
            let text = fs::read_to_string(&log).unwrap();
            assert!(process.try_wait().unwrap().is_none(), "Prometheus ended: {text}");
            let mut entries = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let listening = entries.find(|entry| entry["msg"] == "Listening on")?;
            text.contains("Server is ready").then(|| listening["address"].as_str().unwrap().to_owned())
        })
        .await;
        assert!(home.join("data/wal").exists(), "each Prometheus has its own data");
        Self { _process: process, log, url: format!("http://{address}/api/v1"), client: direct_client() }
    }

    async fn get(&self, path: &str) -> Value {
        let response = with_timeout(self.client.get(format!("{}{path}", self.url)).send()).await;
        response.expect("Prometheus answers").json().await.unwrap()
    }

    /// Whether a query returns data.
    async fn has_data(&self, query: &str) -> bool {
        let encoded = percent_encode(query);
        let answer = self.get(&format!("/query?query={encoded}")).await;
        assert_eq!(answer["status"], "success", "{query}: {answer}");
        answer["data"]["result"].as_array().is_some_and(|result| !result.is_empty())
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("Prometheus said:\n{}", fs::read_to_string(&self.log).unwrap_or_default());
        }
    }
}

/// The queries of the dashboards, and the metrics of the alerts.
fn queries() -> BTreeSet<String> {
    let mut queries = dashboard_queries(DASHBOARD);
    queries.extend(dashboard_queries(CELLS_DASHBOARD));
    let words = ALERTS.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    queries.extend(words.filter(|word| word.starts_with("playmark_")).map(str::to_owned));
    queries
}

fn dashboard_queries(json: &str) -> BTreeSet<String> {
    let dashboard: Value = serde_json::from_str(json).unwrap();
    let mut queries = BTreeSet::new();
    for panel in dashboard["panels"].as_array().unwrap() {
        if panel["type"] == "row" {
            continue;
        }
        for target in panel["targets"].as_array().unwrap() {
            let query = target["expr"].as_str().unwrap();
            // The verdict covers all nodes.
            let is_selective = query.contains("instance=~\"$instance\"") || query.contains("ALERTS");
            assert!(is_selective, "{query} ignores the selected nodes");
            // Grafana makes the range four times this step, which spans two scrapes even a minute apart.
            assert!(!query.contains("$__rate_interval") || target["interval"] == "30s", "{query}");
            queries.insert(query.replace("$__rate_interval", "10s").replace("$instance", ".+"));
        }
    }
    for variable in dashboard["templating"]["list"].as_array().unwrap() {
        let definition = variable["query"].as_str().unwrap();
        let Some(arguments) = definition.strip_prefix("label_values(") else { continue };
        let (selector, label) = arguments.trim_end_matches(')').rsplit_once(", ").unwrap();
        let selector = selector.replace("$cluster", ".+").replace("$region", ".+");
        queries.insert(format!("{selector} and {{{label}=~\".+\"}}"));
    }
    queries
}

#[tokio::test]
async fn all_queries_of_the_dashboard_and_the_alerts_return_data() {
    let cluster = ThreeRegions::start().await;
    let serve_sa = cluster.authority.prepare_node("sa", &[("eu", cluster.eu_address)]).await;
    let sa = serve_sa.with_refusing_bucket().await.start().await;
    let home = TempDir::new().unwrap();
    let service = Service::start("a=0-2047 b=2048-4095").await;
    let [a, b] = ["a", "b"].map(|name| service.cell(name));
    let nodes = [&cluster.eu, &cluster.us, &cluster.ap, &sa, a, b].map(|node| node.admin_address.to_string());
    let prometheus = Prometheus::start(home.path(), &nodes).await;
    let mut missing = queries();
    assert!(missing.len() > 30, "{missing:?}");
    let mut position_ms = 0;
    wait_for(async || {
        position_ms += 100;
        cluster.us.store_position("metropolis", position_ms).await;
        cluster.us.get("/nowhere").await;
        // Always reads the disk.
        cluster.us.get("/v1/admin/shards/0").await;
        a.store_heartbeat(&json!({ "profile": b.profile(), "content": "film", "position_ms": position_ms }))
            .await;
        while let Some(query) = missing.first()
            && prometheus.has_data(query).await
        {
            missing.pop_first();
            println!("waiting for {:?}", missing.first());
        }
        missing.is_empty().then_some(())
    })
    .await;
    let response = prometheus.get("/rules").await;
    let groups = response["data"]["groups"].as_array().unwrap();
    let rules: Vec<_> = groups.iter().flat_map(|group| group["rules"].as_array().unwrap()).collect();
    assert!(rules.len() > 10 && rules.iter().all(|rule| rule["health"] != "err"), "{rules:?}");
}

#[tokio::test]
async fn recorded_faults_cause_only_the_right_alert() {
    test_rules("tests/deploy/alerts/alerts.test.yaml").await;
}

#[tokio::test]
async fn faults_of_cells_cause_only_the_right_alert() {
    test_rules("tests/deploy/alerts/alerts-cells.test.yaml").await;
}

#[tokio::test]
async fn incident_pages_once_and_quiet_night_never() {
    test_rules("tests/deploy/alerts/incidents.test.yaml").await;
}

#[tokio::test]
async fn lost_links_page_once_and_for_their_cause() {
    test_rules("tests/deploy/alerts/links.test.yaml").await;
}

#[tokio::test]
async fn slow_troubles_cause_only_the_right_warning() {
    test_rules("tests/deploy/alerts/warnings.test.yaml").await;
}

async fn test_rules(file: &str) {
    let mut command = Command::new("promtool");
    command.args(["test", "rules", file]).kill_on_drop(true);
    let result = with_timeout(command.output()).await.expect("Prometheus is installed");
    let output = [result.stdout, result.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
    assert!(result.status.success(), "{}", output.concat());
}

#[test]
fn each_alert_has_a_severity_and_a_runbook_that_begins_with_an_action() {
    let page = fs::read_to_string(RUNBOOKS).unwrap();
    let mut sections: BTreeMap<_, _> =
        page.split("\n### ").skip(1).map(|section| section.split_once("\n\n").unwrap()).collect();
    for alert in ALERTS.split("- alert: ").skip(1) {
        let name = alert.lines().next().unwrap();
        assert!(alert.contains("severity: critical") || alert.contains("severity: warning"), "{name}");
        assert!(alert.contains(&format!("runbook: {RUNBOOKS}#{}\n", name.to_lowercase())), "{name}");

        let text = sections.remove(name).unwrap_or_else(|| panic!("{name} has no runbook"));
        let verbs =
            ["Check", "Correct", "Enlarge", "Finish", "Give", "Raise", "Renew", "Run", "Send", "Start"];
        assert!(verbs.iter().any(|verb| text.starts_with(&format!("**{verb} "))), "{name}: {text}");
        // The diagnosis of a page can be wrong, so its first step changes nothing.
        let only_looks =
            ["**Run `playmark status`", "**Send a request"].iter().any(|step| text.starts_with(step));
        assert!(only_looks || alert.contains("severity: warning"), "{name}: {text}");
    }
    assert!(sections.is_empty(), "these are no alerts: {:?}", sections.keys());
}

/// Prometheus scrapes and evaluates once a minute by default, which is longer than some rules look back.
#[tokio::test]
async fn documented_job_and_rules_set_their_own_intervals() {
    let page = fs::read_to_string("docs/operations/monitoring.md").unwrap();
    let home = TempDir::new().unwrap();
    let mut configuration = pages::first_block(&page, "yaml").replace("/etc/prometheus/", "");
    // Without its targets, which are other machines.
    configuration.truncate(configuration.find("    static_configs:").unwrap());
    fs::write(home.path().join("playmark.key"), "").unwrap();
    let prometheus = Prometheus::start_with(home.path(), &configuration, ALERTS).await;
    let rules = prometheus.get("/rules").await;
    let groups = rules["data"]["groups"].as_array().unwrap();
    assert!(!groups.is_empty() && groups.iter().all(|group| group["interval"] == 15), "{rules}");
    let loaded = prometheus.get("/status/config").await;
    let (_, job) = loaded["data"]["yaml"].as_str().unwrap().split_once("job_name: playmark").unwrap();
    assert!(job.contains("scrape_interval: 15s"), "{job}");
}

/// Alertmanager notifies of a new alert in a known group only at this interval, and not if it has ended by then.
#[test]
fn tutorial_pages_for_an_incident_that_closely_follows_another() {
    let page = fs::read_to_string("docs/operations/tutorial.md").unwrap();
    assert!(page.contains("  group_by: [alertname]\n  group_interval: 30s\n"));
}

#[tokio::test]
async fn lag_grows_while_a_region_is_isolated() {
    let cluster = ThreeRegions::start().await;

    assert_eq!(cluster.eu.status_view().await.region_lag_ms["ap"], 0);
    // It answers nobody, like a node behind a partition.
    cluster.ap.signal("STOP").await;
    wait_until(async || lag_to_ap(&cluster.eu).await > Duration::from_secs(1)).await;
    assert_eq!(cluster.eu.status_view().await.region_lag_ms["us"], 0);
    cluster.eu.wait_until_logged(&["region unreachable"]).await;
    let status = cluster.eu.status_view().await;
    assert!(status.members.iter().all(|it| it.name == "ap-1" || it.health.alarms.is_empty()), "{status:?}");
    cluster.ap.signal("CONT").await;
    wait_until(async || lag_to_ap(&cluster.eu).await.is_zero()).await;
    cluster.eu.wait_until_logged(&["region reachable again"]).await;
}

async fn lag_to_ap(node: &HttpClient) -> Duration {
    Duration::from_millis(node.status_view().await.region_lag_ms["ap"])
}
