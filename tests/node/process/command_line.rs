//! The command line: how commands find their node, the help, completions and manual pages.

use std::{fs, path::Path};

use harness::{Node, ServeCommand, binary, playmark, playmark_in, playmark_with, with_timeout};
use tempfile::TempDir;
use tokio::process::Command;

/// Starts a node whose key is in `operator.key`, and writes its configuration with the port that it has got.
async fn install(home: &Path) -> Node {
    let args = ["keys", "new", "--name", "operator", "--scope", "admin", "--out", "operator.key"];
    let keys = home.join("keys.toml");
    fs::write(&keys, playmark_in(home, args).await.expect_success()).unwrap();
    let lines = format!("auth.keys_file = '{}'\nhttp.allowed_hosts = 'tv.example'\n", keys.display());
    let node = ServeCommand::with_config(home, &lines).start().await;
    // A mistake in another key must not disable the commands.
    let installed = format!("{lines}admin.listen = '0.0.0.0:{}'\nregoin = 'eu'\n", node.admin_address.port());
    fs::write(home.join("installed.toml"), installed).unwrap();
    node
}

const INSTALLED: (&str, &str) = ("PLAYMARK_CONFIG", "installed.toml");

#[tokio::test]
async fn command_finds_the_address_and_the_key_of_its_machine() {
    let home = TempDir::new().unwrap();
    let home = home.path();
    let _node = install(home).await;
    let bundle = playmark_with(home, &[INSTALLED], ["support-bundle"]).await.expect_success();
    assert!(bundle.contains("playmark_build_info") && bundle.contains("== installed.toml"), "{bundle}");

    fs::remove_file(home.join("operator.key")).unwrap();
    let errors = playmark_with(home, &[INSTALLED], ["purge"]).await.expect_failure(1);
    assert!(errors.contains("--key-file") && errors.contains("operator.key"), "{errors}");
    assert!(!errors.contains("Authorization"), "{errors}");
}

#[tokio::test]
async fn key_of_the_machine_goes_to_no_other_address() {
    let home = TempDir::new().unwrap();
    let home = home.path();
    let node = install(home).await;
    let address = node.admin_address.to_string();
    let named = ("PLAYMARK_ADMIN", address.as_str());
    let errors = playmark_with(home, &[INSTALLED, named], ["support-bundle"]).await.expect_failure(1);
    assert!(errors.contains("--key-file"), "{errors}");
    let key = ("PLAYMARK_KEY_FILE", "operator.key");
    playmark_with(home, &[named, key], ["support-bundle"]).await.expect_success();
}

#[tokio::test]
async fn command_says_why_it_cannot_find_the_address() {
    let home = TempDir::new().unwrap();
    for (text, error) in [
        ("[admin", "installed.toml"),
        ("admin.listen = '7081'", "must be an address"),
        ("http.listen = '127.0.0.1:0'", "admin.addr"),
        ("admin.tls = true", "--admin https://NAME:7081"),
    ] {
        fs::write(home.path().join("installed.toml"), text).unwrap();
        let errors = playmark_with(home.path(), &[INSTALLED], ["purge"]).await.expect_failure(2);
        assert!(errors.contains(error) && errors.contains("--admin"), "{text}: {errors}");
    }
}

#[tokio::test]
async fn help_lists_the_commands_of_an_operator_by_task() {
    let help = playmark(["--help"]).await.expect_success();
    assert!(help.contains("\nTroubleshoot:\n  status "), "{help}");
    assert!(!help.contains("probe"), "{help}");
    let generate = playmark(["generate", "--help"]).await.expect_success();
    assert!(generate.contains("machines") && !generate.contains("openapi"), "{generate}");
    let serve = playmark(["serve", "--help"]).await.expect_success();
    let flags: Vec<_> =
        serve.lines().filter_map(|line| line.trim().strip_prefix("--")?.split(' ').next()).collect();
    assert_eq!(
        flags,
        ["config", "data-dir", "http-listen", "kubernetes-pod", "kubernetes-key-file", "kubernetes-ticket"]
    );
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn bash_completes_a_flag() {
    let script = r#"source <("$0" generate completions bash)
        COMP_WORDS=(playmark status --key) COMP_CWORD=2
        _playmark playmark --key status
        echo "${COMPREPLY[@]}""#;
    let output = with_timeout(Command::new("bash").args(["-c", script, binary()]).output()).await;
    assert_eq!(String::from_utf8_lossy(&output.unwrap().stdout), "--key-file\n");
}

#[tokio::test]
async fn manual_has_a_page_for_each_command() {
    let home = TempDir::new().unwrap();
    playmark_in(home.path(), ["generate", "manual", "--out", "man1"]).await.expect_success();
    for (page, text) in [
        ("playmark.1", r"playmark\-status(1)"),
        ("playmark-status.1", "PLAYMARK_KEY_FILE"),
        ("playmark-certs-node.1", r"\-\-region"),
    ] {
        let page = fs::read_to_string(home.path().join("man1").join(page)).unwrap();
        assert!(page.contains(text), "{text}: {page}");
    }
}
