//! A file system that becomes read-only under an idle node, which has no write that could fail.

use harness::{ServeCommand, wait_until};
use tempfile::TempDir;
use tokio::process::Command;

#[tokio::test]
async fn idle_node_notices_that_its_store_is_read_only() {
    let home = TempDir::new().unwrap();
    let serve =
        ServeCommand::new(home.path()).run_under(&["unshare", "--user", "--map-root-user", "--mount"]);
    let node = serve.start_for_players().await;
    let run_beside_node = async |script| {
        let mut command = Command::new("nsenter");
        command.args(["--user", "--mount", "--preserve-credentials", "--target", &node.pid().to_string()]);
        let status = command.args(["sh", "-c", script]).arg(serve.store()).status().await;
        assert!(status.expect("nsenter is installed").success());
    };
    run_beside_node(r#"mount --bind -o ro "$0" "$0""#).await;
    wait_until(async || node.get_text("/v1/admin/status").await.contains("Read-only file system")).await;
    run_beside_node(r#"umount --lazy "$0""#).await;
    node.wait_until_ready().await;
}
