//! How `cluster/up` and `tests/run` prepare a machine, that plain cargo works beside them, and how
//! `tests/run` chooses and measures its steps.

#![cfg(test)]

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use tempfile::TempDir;

/// Replaces the function that compiles RocksDB.
const FAKE_COMPILER: &str = r#"is_linux() { true; }
    compile_rocksdb() { mkdir -p "$1"; : >"$1/librocksdb.a"; echo "$2" >"$1/stamp"; }"#;

#[test]
fn plain_cargo_links_the_library_of_the_scripts_until_the_cache_is_deleted() {
    let clone = FakeClone::new();
    assert_eq!(clone.cargo_settings(), "none none");

    clone.run(&format!("{FAKE_COMPILER}; prepare_rocksdb"));
    let settings = clone.cargo_settings();
    let library = Path::new(settings.strip_suffix(" 1").expect("the library is static"));
    assert!(library.starts_with(clone.cache()) && library.join("librocksdb.a").exists(), "{settings}");

    fs::remove_dir_all(clone.cache()).unwrap();
    assert_eq!(clone.cargo_settings(), "none none");
}

#[test]
fn plain_cargo_does_not_link_the_library_of_another_version() {
    let clone = FakeClone::new();
    clone.run(&format!("{FAKE_COMPILER}; rocksdb_version() {{ echo 0.1.0; }}; prepare_rocksdb"));
    assert_eq!(clone.cargo_settings(), "none none");
}

#[test]
fn library_of_the_user_may_be_shared_but_must_exist() {
    let clone = FakeClone::new();
    let folder = clone.home.path().join("lib");
    fs::create_dir(&folder).unwrap();
    let script = "ROCKSDB_LIB_DIR=$PLAYMARK_CACHE/../lib; prepare_rocksdb";
    let errors = String::from_utf8(clone.try_run(script).stderr).unwrap();
    assert!(errors.contains("no librocksdb"), "{errors}");

    fs::create_dir_all(clone.cache()).unwrap();
    fs::write(folder.join("librocksdb.so"), "").unwrap();
    clone.run(script);
    let settings = clone.cargo_settings();
    assert!(settings.ends_with("/lib none"), "{settings}");
}

#[cfg(target_os = "linux")]
#[test]
fn finished_library_needs_no_lock() {
    let clone = FakeClone::new();
    clone.run(&format!("{FAKE_COMPILER}; prepare_rocksdb"));
    clone.run(&format!("{FAKE_COMPILER}; flock() {{ exit 1; }}; prepare_rocksdb"));
}

#[test]
fn npm_runs_only_if_the_packages_have_changed() {
    let clone = FakeClone::new();
    let npm = r#"npm() { mkdir "$3/node_modules"; printf 'npm ' >>log; }"#;
    let log = clone.run(&format!(
        "{npm}; for packages in a@1 a@1 a@2; do prepare_npm named $packages; printf '%s ' $packages >>log; done
         mkdir app
         for text in old old new; do echo $text >app/package.json; prepare_npm app; printf '%s ' $text >>log; done
         cat log"
    ));
    assert_eq!(log, "npm a@1 a@1 npm a@2 npm old old npm new ");
}

/// Otherwise `cargo build` and `cargo test` would each compile their own copy of most dependencies.
#[test]
fn tests_enable_no_feature_that_a_build_lacks() {
    let list_crates = |edges: &str| -> BTreeSet<String> {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["tree", "--frozen", "--prefix", "none", "--format", "{p} {f}", "--edges", edges]);
        stdout(cargo.output().unwrap()).lines().map(|line| line.replace(" (*)", "")).collect()
    };
    let built = list_crates("normal,build");
    let tested = list_crates("normal,build,dev");
    let different: Vec<_> = built.difference(&tested).collect();
    assert!(different.is_empty(), "enable their features in tests/harness/Cargo.toml: {different:?}");
}

#[test]
fn compilers_fit_into_the_memory_of_a_container() {
    // The second is a container of cgroups v1, which sees only its own group, as the root.
    for (groups, limit_file) in [
        ("0::/pod/container\n", "sys/fs/cgroup/pod/memory.max"),
        ("5:cpu:/other\n4:memory:/docker/1f\n", "sys/fs/cgroup/memory/memory.limit_in_bytes"),
    ] {
        let clone = FakeClone::new();
        for (file, text) in [
            ("proc/meminfo", "MemAvailable: 64000000 kB\n"),
            ("proc/self/cgroup", groups),
            ("sys/fs/cgroup/pod/container/memory.max", "max\n"),
            (limit_file, "4294967296\n"),
        ] {
            write(&clone.root().join(file), text);
        }
        assert_eq!(clone.run("nproc() { echo 32; }; compilers ."), "2\n", "{groups}");
    }
}

/// rustc refuses a crate whose dependency comes from another compilation, even if the file has the same name.
#[test]
fn new_clone_starts_with_the_dependencies_of_only_one_clone() {
    let clone = FakeClone::new();
    let library = |target: &str, name: &str| {
        clone.root().join(format!("{target}/debug/build/{name}/1f/out/lib{name}.rmeta"))
    };
    for (target, crates) in [("first", &["serde"][..]), ("second", &["serde", "toml"])] {
        for name in crates {
            write(&library(target, name), target);
        }
        clone.run(&format!("CARGO_TARGET_DIR=$PWD/{target}; share_dependencies"));
    }

    clone.run("CARGO_TARGET_DIR=$PWD/new; prepare_builds");
    for name in ["serde", "toml"] {
        assert_eq!(fs::read_to_string(library("new", name)).unwrap(), "second");
    }
}

/// With the real cargo, whose layout of the build folder is no stable interface.
#[test]
fn new_clone_compiles_its_own_packages_but_no_dependency() {
    let clone = FakeClone::new();
    let manifest = |name: &str| format!("[package]\nname = '{name}'\nedition = '2024'\n");
    let dependency = "[dependencies]\nlibrary.path = 'library'\n[workspace]";
    for (file, text) in [
        ("own/Cargo.toml", manifest("playmark-core") + dependency),
        ("own/src/lib.rs", "pub use library;".to_owned()),
        ("own/library/Cargo.toml", manifest("library")),
        ("own/library/src/lib.rs", String::new()),
    ] {
        write(&clone.root().join(file), &text);
    }
    let build = "cargo build --offline --manifest-path own/Cargo.toml 2>&1";
    assert!(clone.run(&format!("{build}; share_dependencies")).contains("Compiling library"));

    let log = clone.run(&format!("CARGO_TARGET_DIR=$PWD/new; prepare_builds; {build}"));
    assert!(log.contains("Compiling playmark-core") && !log.contains("Compiling library"), "{log}");
}

#[test]
fn table_of_folders_shows_the_steps_that_run() {
    let (page, script) = (read("tests/README.md"), read("tests/run"));
    let table = page.lines().skip_while(|line| !line.starts_with("|---")).skip(1);
    let rows: Vec<_> = table.take_while(|line| line.starts_with('|')).collect();
    assert_eq!(rows.len(), script.matches("/*) echo ").count(), "each case of steps_for needs a row");
    for row in rows {
        let cells: Vec<_> = row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        let (folder, steps) = (cells[2].strip_prefix("tests/run ").unwrap(), cells[3]);
        assert!(Path::new(folder).is_dir(), "{folder}");
        // A step would take precedence over a folder of the same name.
        assert!(!script.contains(&format!("\nstep_{folder}()")), "{folder}");
        let output = Command::new("tests/run").args(["--call", "steps_for", folder]).output().unwrap();
        assert_eq!(stdout(output).trim(), steps);
        for step in steps.split(' ') {
            assert!(script.contains(&format!("\nstep_{step}()")), "{step}");
        }
    }
}

#[test]
fn every_page_that_another_step_executes_is_named() {
    let script = read("tests/run");
    let call = |folder| {
        stdout(Command::new("tests/run").args(["--call", "further_steps_for", folder]).output().unwrap())
    };
    let named = call("docs") + &call("src/cli") + &call("tests");
    for line in named.lines() {
        let (path, steps) = line.split_once(" tests/run ").unwrap();
        assert!(Path::new(path.trim()).exists(), "{line}");
        assert!(steps.split(' ').all(|step| script.contains(&format!("\nstep_{step}()"))), "{line}");
    }
    // A quote follows the name of a page that code opens, but not one that a comment mentions.
    let pattern = r#"(guides|operations|reference)/[a-z-]+\.md""#;
    let mut grep = Command::new("grep");
    grep.args([
        "-rIohE",
        pattern,
        "tests/clients",
        "tests/deploy",
        "tests/interop",
        "tests/node",
        "cluster/tests",
    ]);
    for page in stdout(grep.output().unwrap()).lines() {
        let page = page.trim_end_matches('"');
        assert!(named.contains(page), "add docs/{page} to further_steps in tests/run");
    }
}

#[test]
fn step_is_charged_for_its_children_and_keeps_its_exit_code() {
    let clone = FakeClone::new();
    write(&clone.root().join("cpu-time.c"), &read("tests/harness/cpu-time.c"));
    // The limit kills the inner shell after a second of CPU time. A busy host of a VM can add to that.
    let output = clone.run(
        r"cc -o cpu-time cpu-time.c
          ./cpu-time seconds bash -c '(ulimit -t 1; while :; do :; done); exit 77' || echo $?
          ./cpu-time none bash -c 'kill -KILL $$' || echo $?
          echo $(($(cat seconds) >= 1)) $(($(cat none) < $(cat seconds)))",
    );
    assert_eq!(output, "77\n137\n1 1\n");
}

/// The scripts and cargo's configuration, beside a program that prints what cargo tells the build of RocksDB.
struct FakeClone {
    home: TempDir,
}

impl FakeClone {
    fn new() -> Self {
        // Characters that the shell or TOML could misread.
        let home = TempDir::with_prefix("ada's \"home\" ").unwrap();
        let clone = Self { home };
        let root = clone.root();
        for file in
            [".cargo/config.toml", "Cargo.lock", "cluster/scripts/prepare.sh", "cluster/scripts/rocksdb.sh"]
        {
            write(&root.join(file), &read(file));
        }
        write(&root.join("probe/Cargo.toml"), "[package]\nname = 'probe'\nedition = '2024'\n[workspace]");
        let program = r#"fn main() {
            let variables = [option_env!("ROCKSDB_LIB_DIR"), option_env!("ROCKSDB_STATIC")];
            print!("{}", variables.map(|value| value.unwrap_or("none")).join(" "));
        }"#;
        write(&root.join("probe/src/main.rs"), program);
        clone
    }

    fn root(&self) -> PathBuf {
        self.home.path().join("clone")
    }

    fn cache(&self) -> PathBuf {
        self.home.path().join("cache")
    }

    /// Runs functions of the scripts, which must succeed, and returns their output.
    fn run(&self, script: &str) -> String {
        stdout(self.try_run(script))
    }

    fn try_run(&self, script: &str) -> Output {
        let script = format!("set -euo pipefail; . cluster/scripts/prepare.sh; {script}");
        self.command("bash").args(["-c", &script]).output().unwrap()
    }

    /// The values of `ROCKSDB_LIB_DIR` and `ROCKSDB_STATIC` for plain cargo in a new shell.
    fn cargo_settings(&self) -> String {
        let mut cargo = self.command(env!("CARGO"));
        cargo.args(["run", "--quiet", "--offline", "--manifest-path", "probe/Cargo.toml"]);
        stdout(cargo.output().unwrap())
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.root()).env("PLAYMARK_CACHE", self.cache());
        command.env("CARGO_TARGET_DIR", self.root().join("target"));
        command.env_remove("ROCKSDB_LIB_DIR").env_remove("ROCKSDB_STATIC");
        command
    }
}

fn read(file: &str) -> String {
    fs::read_to_string(file).unwrap()
}

fn write(file: &Path, text: &str) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, text).unwrap();
}

fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
