//! A `backup.dir` on a volume that has stopped responding.

use std::{fs, path::Path};

use harness::{LoadGenerator, Node, ServeCommand, wait_until};
use tempfile::TempDir;

use crate::{
    regions::backups::{create_backup, erasure_log},
    store::disk::Disk,
};

#[tokio::test]
async fn store_recovers_while_the_erasure_log_and_a_backup_hang() {
    let home = TempDir::new().unwrap();
    let backups = home.path().join("backups");
    let disk = Disk::new();
    // The store fails when its log reaches 128 KB. The signal is ignored, so that the write returns an error.
    let limited = ["sh", "-c", "trap '' XFSZ; ulimit -f 256; exec \"$@\"", "sh"];
    // The load ends at its first error, which must be the store's and not a 429.
    let serve = serve_with_backups_on(&disk, home.path()).with_setting("limits.subject_requests_per_s", "0");
    let node = serve.run_under(&limited).start().await;
    create_backup(&node).await;

    fs::write(disk.hang_switch(), []).unwrap();
    erase_and_wait_for_line(&node, &backups, "bob").await;
    node.post("/v1/admin/backups", "application/json", "").await.error_for_status().unwrap();
    let load = LoadGenerator::create(&node, 8).await.start(&node).wait_until_stopped().await;
    wait_until(async || node.status_view().await.incarnations_total == 2).await;
    node.wait_until_ready().await;
    load.assert_nothing_lost(&node).await;

    fs::remove_file(disk.hang_switch()).unwrap();
    erase_and_wait_for_line(&node, &backups, "cy").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn hanging_erasure_log_is_a_warning_and_delays_no_shutdown() {
    let home = TempDir::new().unwrap();
    let backups = home.path().join("backups");
    let disk = Disk::new();
    let node = serve_with_backups_on(&disk, home.path()).start().await;
    create_backup(&node).await;
    fs::write(disk.hang_switch(), []).unwrap();
    erase_and_wait_for_line(&node, &backups, "bob").await;
    wait_until(async || {
        let alarms = node.status_view().await.members.remove(0).health.alarms;
        alarms.iter().any(|alarm| !alarm.is_critical && alarm.text.contains("erasure log"))
    })
    .await;
    node.stop().await;
}

fn serve_with_backups_on(disk: &Disk, home: &Path) -> ServeCommand {
    let backups = home.join("backups");
    let wrapper = disk.wrapper(&[format!("PLAYMARK_IT_STORE={}", backups.display())]);
    let wrapper: Vec<_> = wrapper.iter().map(String::as_str).collect();
    ServeCommand::new(home).with_setting("backup.dir", backups).run_under(&wrapper)
}

/// Waits until the line is written, which precedes its sync.
async fn erase_and_wait_for_line(node: &Node, backups: &Path, profile: &str) {
    node.delete(&format!("/v1/profiles/{profile}")).await.error_for_status().unwrap();
    let log = erasure_log(backups);
    wait_until(async || fs::read_to_string(&log).unwrap().contains(&format!("\"{profile}\""))).await;
}
