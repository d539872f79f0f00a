//! The tarball of a release: the local cluster runs from it without a compiler.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
};

use cluster::local::StateDir;
use harness::direct_client;
use serde_json::Value;
use tokio::process::Command;

use crate::harness::LOW_LATENCY;

const README: &str = include_str!("../../../README.md");
const GUIDE: &str = include_str!("../../../docs/guides/local-cluster.md");

/// Starts a cluster for the README's examples, and makes curl print each response on its own line.
const README_PRELUDE: &str = r#"
set -e
export PLAYMARK_CLUSTER_DIR="$(mktemp -d)"
cluster/up >"$PLAYMARK_CLUSTER_DIR/log" &
trap "kill $!; wait" EXIT
eu=$(cluster/ctl url eu) us=$(cluster/ctl url us)
curl() { command curl -fsS "$@" && echo; }
"#;

/// Packs the programs of this build, and unpacks them in a folder.
async fn unpack_release(home: &Path) -> PathBuf {
    let programs = Path::new(env!("CARGO_BIN_EXE_cluster")).parent().unwrap();
    let packages = home.join("packages");
    let mut pack = Command::new("scripts/release");
    // The test does not use the Debian package, whose compression takes longest.
    pack.arg("--pack").arg(programs).arg(&packages).env("DPKG_DEB_COMPRESSOR_LEVEL", "0");
    assert!(pack.status().await.unwrap().success());
    let mut unpack = Command::new("sh");
    unpack.args(["-c", "tar -xzf packages/*.tar.gz"]).current_dir(home);
    assert!(unpack.status().await.unwrap().success());
    fs::remove_dir_all(&packages).unwrap();
    let mut entries = fs::read_dir(home).unwrap().flatten();
    entries.next().unwrap().path()
}

/// A command of the release, without the environment of the test.
fn command(release: &Path, name: &str, state: &Path) -> Command {
    let mut command = Command::new(release.join(name));
    command.env_clear().env("PATH", "/usr/bin:/bin").env("PLAYMARK_CLUSTER_DIR", state);
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

#[tokio::test]
async fn unpacked_release_runs_the_local_cluster() {
    let home = tempfile::tempdir().unwrap();
    let release = unpack_release(home.path()).await;
    check_console(&release).await;
    tokio::join!(run_script_of_the_guide(&release), run_script_of_the_guide(&release));
    run_examples_of_the_readme(&release).await;
}

/// Each response must match the next JSON in the README, which is either a block or a shell comment.
async fn run_examples_of_the_readme(release: &Path) {
    let mut script = README_PRELUDE.to_owned();
    let mut excerpts = Vec::new();
    let blocks = pages::blocks(README);
    // The first block starts the cluster and these tests.
    for pages::Block { language, code, line } in &blocks[1..] {
        match language.as_str() {
            "sh" => {
                script += &code.replace("127.0.0.1:7080", "$eu").replace("127.0.0.1:7180", "$us");
                excerpts.extend(code.lines().filter_map(|line| line.strip_prefix("# ")));
            }
            "json" => excerpts.push(code),
            // `tests/run browser` runs the first such block.
            "js" if *code == pages::first_block(README, "js") => {}
            _ => panic!("no test runs the block at README.md:{line}"),
        }
    }
    let output = run_script(release, &script).await;
    let responses: Vec<_> = output.lines().filter(|line| line.starts_with('{')).collect();
    assert!(!responses.is_empty() && responses.len() == excerpts.len(), "{output}");
    for pair in excerpts.into_iter().zip(responses) {
        let [excerpt, response] = <[&str; 2]>::from(pair).map(|text| text.parse().unwrap());
        assert!(is_excerpt(&excerpt, &response), "the README shows {excerpt} for {response}");
    }
}

/// Whether two values are equal, except that objects in the first may omit fields.
fn is_excerpt(excerpt: &Value, whole: &Value) -> bool {
    match (excerpt, whole) {
        (Value::Object(fields), _) => fields.iter().all(|(name, value)| is_excerpt(value, &whole[name])),
        (Value::Array(items), Value::Array(all)) => {
            items.len() == all.len() && items.iter().zip(all).all(|(item, whole)| is_excerpt(item, whole))
        }
        _ => excerpt == whole,
    }
}

async fn run_script_of_the_guide(release: &Path) {
    let script = pages::first_block(GUIDE, "sh");
    assert!(script.contains("partition eu") && !script.contains("sleep"), "{script}");
    run_script(release, &script).await;
}

/// Runs a script in the unpacked release, and returns its output.
async fn run_script(release: &Path, script: &str) -> String {
    let folder = StateDir::temporary().unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-xc", script]).current_dir(release).stdin(Stdio::null());
    shell.env_clear().env("PATH", "/usr/bin:/bin").env("TMPDIR", folder.path());
    let output = shell.output().await.unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{stdout}\n{stderr}");
    stdout.into_owned()
}

async fn check_console(release: &Path) {
    let state_dir = StateDir::temporary().unwrap();
    let state = state_dir.path().join("cluster");
    let topology = state_dir.path().join("topology.toml");
    fs::write(&topology, LOW_LATENCY).unwrap();
    let mut up = command(release, "cluster/up", &state);
    up.arg(&topology).args(["--viewers", "3"]).stdout(Stdio::null());
    let _running = up.spawn().expect("the release has this command");
    let status = command(release, "cluster/ctl", &state).arg("status").output().await;
    let status = String::from_utf8(status.expect("the release has this command").stdout).unwrap();
    let console = status.lines().find_map(|line| line.strip_prefix("console: ")).unwrap();
    let origin = console.trim_end_matches("/console");
    for page in ["/console", "/demo/main.js", "/demo/stage.css", "/demo/film.webm", "/problems/invalid"] {
        let response = direct_client().get(format!("{origin}{page}")).send().await.unwrap();
        assert_eq!(response.status(), 200, "{page}");
    }
    let page = direct_client().get(console).send().await.unwrap().text().await.unwrap();
    assert!(page.contains("Watch the demo"), "{page}");
}
