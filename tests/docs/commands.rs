//! Runs the commands of the documentation as a reader pastes them.
//!
//! The tests run every `sh` block that contains no entry of [`NOT_RUN`]. They also check that the
//! files, packages and flags exist that pages name anywhere.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Stdio,
};

use harness::{NO_URL, Node, ServeCommand, binary, cell_entry, playmark, playmark_in, with_timeout};
use playmark_http::problems::PROBLEMS;
use tempfile::TempDir;
use tokio::{net::UdpSocket, process::Command};

/// The pages whose commands build on each other or need a cluster, in the order in which an operator needs them.
const OPERATIONS: &[&str] = &[
    "docs/operations/install.md",
    "docs/operations/security.md",
    "docs/operations/load-balancers.md",
    CLUSTER,
    "docs/operations/monitoring.md",
    "docs/operations/backups.md",
];

/// The page that configures and initialises a cluster.
const CLUSTER: &str = "docs/operations/cluster.md";

/// The page that needs three machines. `tests/run tutorial` runs all its commands.
const TUTORIAL: &str = "docs/operations/tutorial.md";

/// The tests skip a block that contains one of these.
const NOT_RUN: &[&str] = &[
    // `tests/run unit` runs it.
    "cargo core",
    // Takes minutes. `tests/run seeds` runs it.
    "cargo sim ",
    // Runs tests a second time.
    "cargo test ",
    "tests/run",
    // Builds and runs a cluster until it is stopped. `tests/run processes` tests all its commands.
    "cluster/up",
    "cluster/scripts/soak",
    // Needs the local cluster. `cluster/tests/programs/release.rs` runs these blocks of the README.
    "cluster/ctl ",
    // Needs root, and certificates of certbot.
    "/etc/letsencrypt",
    // Need Kubernetes. `tests/run kubernetes` installs the chart in a real one.
    "helm ",
    "kubectl ",
    // Needs Node.js. `tests/run browser` builds the package.
    "npm install",
    // Needs a container engine. `tests/run deploy compose` runs such commands with Podman.
    "docker ",
    // Need the stores that they export. `tests/run migration` runs these blocks.
    "aws s3 ",
    "cqlsh ",
    "mariadb ",
    "psql ",
    "redis-cli ",
    // Needs a backup from before a mistake. `tests/run migration` runs the page.
    "playmark recover ",
    // Needs old history and a list of profiles. `tests/run migration` runs these blocks.
    "erase_old_history.py",
    // Need keys and history. `tests/run copies migration` runs these blocks.
    "examples/gateway.py",
    "examples/home_screen.py",
    "examples/move_titles.py",
    "playmark erase old-titles.txt",
    // Needs a restored cluster. `tests/run s3` runs this block.
    "playmark open ",
    // Need the machines of the tutorial. `tests/run tutorial` runs these blocks.
    "--key-file machines/authority/",
    "seed.partial",
    // Needs root and systemd. `tests/node/process/systemd.rs` starts a node as the unit does.
    "systemctl ",
    // Needs a service with a certificate. `tests/run load` runs such commands.
    "playmark-load ",
    // Benchmarks need a release build, and take minutes.
    "tests/bench/",
    // Needs a release build. `tests/run costs` runs the same program under valgrind.
    "valgrind ",
];

/// Packages with benches, tests and programs that the documentation names.
const MANIFESTS: &[&str] = &[
    "Cargo.toml",
    "cluster/Cargo.toml",
    "simulations/Cargo.toml",
    "src/core/Cargo.toml",
    "tests/bench/Cargo.toml",
    "tests/bench/load/Cargo.toml",
];

/// Programs of this repository, and the files that declare their flags.
const FLAGS: &[(&str, &str)] = &[
    ("cargo costs", "tests/bench/src/bin/costs"),
    ("cargo sim ", "simulations/src"),
    ("cluster/", "cluster"),
    ("playmark-load ", "tests/bench/load/src/bin"),
    ("tests/bench/rivals/run", "tests/bench/rivals"),
];

/// Prepares the shell. It prints each command with its page and line, and fails after HTTP errors.
/// Servers and event streams end after a second.
const PRELUDE: &str = r#"
unset BASH_ENV
exec 2>&1
export PLAYMARK_HTTP__LISTEN=127.0.0.1:0
for_a_second() { timeout 1 "$@" || [ $? = 124 ]; }
playmark() { if [ "$1" = serve ]; then for_a_second "$BINARY" "$@"; else "$BINARY" "$@"; fi; }
python3() { for_a_second python3 "$@"; }
sudo() { echo "add this block to NOT_RUN in tests/docs/commands.rs"; return 1; }
curl() {
  set -- --fail-with-body --no-progress-meter "$@"
  if [[ "$*" =~ " -"s?"N " ]]; then
    command curl --max-time 1 "$@" || [ $? = 28 ]
  else
    command curl --max-time 30 "$@"
  fi
}
trap 'echo "$0:$LINENO: $BASH_COMMAND" >&2' DEBUG
"#;

#[tokio::test]
async fn commands_work_as_pasted() {
    let tested_elsewhere = [OPERATIONS, &[TUTORIAL]].concat();
    for page in pages().iter().filter(|page| !tested_elsewhere.contains(&page.as_str())) {
        let blocks = blocks(page);
        if !blocks.is_empty() {
            let (home, node) = Node::start_in_temp_dir().await;
            let replacements = [
                ("127.0.0.1:7080", node.address.to_string()),
                ("127.0.0.1:7081", node.admin_address.to_string()),
                ("127.0.0.1 8000", "127.0.0.1 0".to_owned()),
                // The length of a film.
                ("-t 120 ", "-t 1 ".to_owned()),
            ];
            paste(home.path(), &blocks, &replacements).await;
        }
    }
}

#[tokio::test]
async fn operators_can_create_check_back_up_and_restore_a_cluster() {
    paste_operations(None).await;
}

#[tokio::test]
async fn operators_can_create_check_back_up_and_restore_a_cell() {
    let cell = |name, shards| cell_entry(name, shards, &[NO_URL.to_owned()]);
    paste_operations(Some([cell("demo", "0-4094"), cell("other", "4095")].concat())).await;
}

/// Runs the pages for operators against three nodes, which have this file of cells.
async fn paste_operations(cells: Option<String>) {
    let home = TempDir::new().unwrap();
    if let Some(cells) = cells {
        fs::write(home.path().join("cells.toml"), cells).unwrap();
    }
    let blocks: Vec<_> = OPERATIONS.iter().flat_map(|page| blocks(page)).collect();
    let found = blocks.iter().position(|block| block.commands.starts_with("playmark init"));
    let init = found.unwrap();
    paste(home.path(), &blocks[..init], &[]).await;

    // The page has created this node's certificate with OpenSSL.
    let own_ca = configuration_of(home.path(), "eu-2");
    let own_ca = own_ca.replace("[replication]\n", "[replication]\nadvertise = \"none\"\n");
    fs::write(home.path().join("eu-2.toml"), own_ca).unwrap();
    playmark_in(home.path(), ["check", "--config", "eu-2.toml"]).await.expect_success();

    let idle_socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let serve_eu = configure_node(home.path(), "eu", idle_socket.local_addr().unwrap());
    let eu = serve_eu.start().await;
    let command = format!("playmark init --force --admin {}", eu.admin_address);
    paste(home.path(), &blocks[init..=init], &[("playmark init", command)]).await;
    let us = configure_node(home.path(), "us", serve_eu.replication_address()).start().await;
    let ap = configure_node(home.path(), "ap", serve_eu.replication_address()).start().await;
    for node in [&eu, &us, &ap] {
        node.wait_until_ready().await;
    }

    // The guide to erasing purges only a standalone node, without a key.
    let admin = eu.admin_address.to_string();
    let purge = ["purge", "--admin", admin.as_str(), "--key-file", "admin.key"];
    playmark_in(home.path(), purge).await.expect_success();

    let replacements = [
        ("127.0.0.1:7081", eu.admin_address.to_string()),
        ("10.0.0.1:7081", eu.admin_address.to_string()),
        ("10.1.0.1:7081", us.admin_address.to_string()),
        ("10.2.0.1:7081", ap.admin_address.to_string()),
        // The shell completes the name, which contains the time of the backup.
        ("/backups/eu-1-1795623248758", home.path().join("backups/eu-1-*").display().to_string()),
        ("/var/lib/playmark/playmark-data", home.path().join("restored").display().to_string()),
    ];
    paste(home.path(), &blocks[init + 1..], &replacements).await;
    assert!(home.path().join("restored/store").exists(), "the page restores a backup");
}

#[tokio::test]
async fn subcommands_and_flags_of_playmark_exist() {
    for page in &pages() {
        for arguments in read(page).split('`').filter_map(|code| code.strip_prefix("playmark ")) {
            playmark(arguments.split(' ').chain(["--help"])).await.expect_success();
        }
    }
}

#[test]
fn files_packages_and_flags_in_commands_exist() {
    let mut unknown = Vec::new();
    for page in &pages() {
        for (index, line) in read(page).lines().enumerate() {
            let names = [unknown_files(line), unknown_names(line), unknown_flags(line)].concat();
            unknown.extend(names.iter().map(|name| format!("{page}:{}: {name}", index + 1)));
        }
    }
    assert!(unknown.is_empty(), "these do not exist:\n{}", unknown.join("\n"));
}

/// A fenced `sh` block.
struct Block {
    page: String,
    /// Number of its first line on the page.
    line: usize,
    commands: String,
}

/// The blocks of a page that can be run here.
fn blocks(page: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    for pages::Block { language, line, code } in pages::blocks(&read(page)) {
        if language == "sh" && !NOT_RUN.iter().any(|text| code.contains(text)) {
            blocks.push(Block { page: page.to_owned(), line, commands: code });
        }
    }
    blocks
}

/// Runs the blocks of each page in one shell, with other addresses and directories.
async fn paste(home: &Path, blocks: &[Block], replacements: &[(&str, String)]) {
    for blocks in blocks.chunk_by(|block, next| block.page == next.page) {
        paste_page(home, &blocks[0].page, blocks, replacements).await;
    }
}

async fn paste_page(home: &Path, page: &str, blocks: &[Block], replacements: &[(&str, String)]) {
    let mut script = String::new();
    for block in blocks {
        // Empty lines, so that the shell counts the lines of the page.
        script += &"\n".repeat(block.line - 1 - script.lines().count());
        script += &block.commands;
    }
    let script = replace_all(script, replacements);
    let prelude = home.join("prelude");
    fs::write(&prelude, PRELUDE).unwrap();
    let mut shell = Command::new("bash");
    shell.args(["-euo", "pipefail", "-c", &script, page]).current_dir(home);
    shell.env("BASH_ENV", &prelude).env("BINARY", binary());
    shell.stdin(Stdio::null()).kill_on_drop(true);
    let result = with_timeout(shell.output()).await.unwrap();
    let output = String::from_utf8_lossy(&result.stdout);
    assert!(result.status.success(), "the last of these commands of {page} failed:\n{output}");
    assert!(!output.contains(PROBLEMS), "the node rejected a part of a request of {page}:\n{output}");
}

/// Copies the files of a node into a folder of its own. Returns the page's configuration for that folder.
fn configuration_of(home: &Path, node: &str) -> String {
    let certs = home.join(format!("certs-{node}"));
    fs::create_dir(&certs).unwrap();
    for file in ["ca.crt", "cluster.secret", &format!("{node}.crt"), &format!("{node}.key")] {
        fs::copy(home.join("certs").join(file), certs.join(file)).unwrap();
    }
    let mut blocks = pages::blocks(&read(CLUSTER)).into_iter();
    let configuration = blocks.find(|block| block.language == "toml").unwrap();
    let replacements = [
        ("/etc/playmark/keys.toml", format!("{}/keys.toml", home.display())),
        ("/etc/playmark/certs", certs.display().to_string()),
        // Without this line, the node advertises the port that it got.
        ("advertise = \"eu.example.net:7090\"\n", String::new()),
    ];
    replace_all(configuration.code, &replacements)
}

/// Configures a node as the page does, but on free ports, and with backups.
fn configure_node(home: &Path, region: &str, join: SocketAddr) -> ServeCommand {
    let configuration = configuration_of(home, &format!("{region}-1"));
    let node_home = home.join(region);
    let file = node_home.join("playmark.toml");
    fs::create_dir(&node_home).expect("it is the only node of its region");
    fs::write(&file, configuration).unwrap();
    let command = ServeCommand::with_config_file(&node_home, &file)
        .with_flag("--data-dir", node_home.join("data"))
        .with_flag("--http-listen", "127.0.0.1:0")
        .with_setting("replication.listen", "127.0.0.1:0")
        .with_setting("replication.join", join.to_string())
        .with_setting("backup.dir", home.join("backups"));
    let cells = home.join("cells.toml");
    if cells.exists() { command.with_setting("cells_file", cells) } else { command }
}

fn replace_all(text: String, replacements: &[(&str, String)]) -> String {
    replacements.iter().fold(text, |text, (old, new)| text.replace(old, new))
}

/// Paths in a line that the repository does not contain.
fn unknown_files(line: &str) -> Vec<&str> {
    let folders = ["cluster/", "docs/", "simulations/", "src/", "tests/"];
    let mut paths = split_words(line);
    paths.retain(|word| folders.iter().any(|folder| word.starts_with(folder)) && !word.contains('*'));
    paths.retain(|path| !Path::new(path).exists());
    paths
}

/// Aliases, packages, benches and tests in a `cargo` command that the workspace does not have, and
/// unknown subcommands of the simulator.
fn unknown_names(line: &str) -> Vec<&str> {
    let Some((_, arguments)) = line.split_once("cargo ") else { return Vec::new() };

    let words = [vec!["cargo"], split_words(arguments)].concat();
    let unknown = words.windows(2).filter(|pair| match **pair {
        ["cargo", name] => {
            !["bench", "build", "clippy", "install", "run", "test"].contains(&name)
                && !has_match(&[".cargo/config.toml"], &format!("^{name} = "))
        }
        ["sim", name] => !has_match(&["simulations/src/main.rs"], &format!("^    {name} \\{{")),
        ["-p" | "--bench" | "--test", name] => !has_match(MANIFESTS, &format!("^name = \"{name}\"")),
        _ => false,
    });
    unknown.map(|pair| pair[1]).collect()
}

/// Flags in a line that the program before them does not have.
fn unknown_flags(line: &str) -> Vec<&str> {
    let mut unknown = Vec::new();
    for &(program, sources) in FLAGS {
        let (_, arguments) = line.split_once(program).unwrap_or_default();
        for word in split_words(arguments) {
            if let Some(name) = word.strip_prefix("--")
                && name.starts_with(char::is_alphabetic)
                && !has_match(&[sources], &format!("\\b{}: |{word}\\b", name.replace('-', "_")))
            {
                unknown.push(word);
            }
        }
    }
    unknown
}

/// Searches files and folders for a regular expression. Ignores case, because `clap` derives the
/// names of subcommands from variants.
fn has_match(files: &[&str], pattern: &str) -> bool {
    let mut grep = std::process::Command::new("grep");
    grep.args(["-rqiE", "-e", pattern]).args(files).status().unwrap().success()
}

fn split_words(text: &str) -> Vec<&str> {
    let words = text.split(|c: char| c.is_whitespace() || "`()[]'\"=,;:|#".contains(c));
    words.filter(|word| !word.is_empty()).collect()
}

/// The README and the pages in `docs`.
fn pages() -> Vec<String> {
    let mut pages = vec!["README.md".to_owned()];
    let mut folders = vec![PathBuf::from("docs")];
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).unwrap().flatten().map(|entry| entry.path()) {
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path.display().to_string());
            }
        }
    }
    pages
}

fn read(file: &str) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{file}: {error}"))
}
