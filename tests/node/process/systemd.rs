//! Notifications to systemd, with the shipped unit file.

use std::{path::Path, process::Stdio};

use harness::{binary, send_signal, with_timeout};
use tempfile::TempDir;
use tokio::{
    net::{TcpStream, UnixDatagram},
    process::Command,
};

const UNIT: &str = include_str!("../../../cluster/deploy/packages/playmark.service");

/// The command line of the unit, with this build and this configuration.
fn command(configuration: &Path) -> Command {
    let line = UNIT.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap();
    let mut args = line.split(' ');
    assert_eq!(args.next(), Some("/usr/local/bin/playmark"));
    let mut command = Command::new(binary());
    command.args(args.map(|arg| if arg.starts_with('/') { configuration.as_os_str() } else { arg.as_ref() }));
    command
}

#[tokio::test]
async fn node_notifies_systemd_when_it_is_ready_and_when_it_stops() {
    assert!(UNIT.contains("Type=notify\n"), "systemd waits for the notification");
    let (unit, _) = UNIT.split_once("[Service]").unwrap();
    assert!(unit.contains("StartLimitIntervalSec=0\n"), "systemd never gives up");
    let home = TempDir::new().unwrap();
    let configuration = home.path().join("playmark.toml");
    let socket = home.path().join("notify");
    std::fs::write(&configuration, "[http]\nlisten = \"127.0.0.1:0\"\ndrain_s = 0\n").unwrap();
    let supervisor = UnixDatagram::bind(&socket).unwrap();
    let mut command = command(&configuration);
    command.env("NOTIFY_SOCKET", &socket).current_dir(home.path()).kill_on_drop(true);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut node = command.spawn().unwrap();
    assert!(recv_notification(&supervisor).await.contains("READY=1"));
    let address = std::fs::read_to_string(home.path().join("playmark-data/http.addr")).unwrap();
    assert!(TcpStream::connect(address.trim()).await.is_ok(), "it serves players");
    send_signal("TERM", node.id().unwrap()).await;
    assert!(recv_notification(&supervisor).await.contains("STOPPING=1"));
    assert_eq!(with_timeout(node.wait()).await.unwrap().code(), Some(0));
    assert!(
        home.path().join("playmark-data/store").exists(),
        "the data directory is in the working directory"
    );
}

async fn recv_notification(supervisor: &UnixDatagram) -> String {
    let mut buffer = [0; 1_024];
    let count = with_timeout(supervisor.recv(&mut buffer)).await.unwrap();
    String::from_utf8(buffer[..count].to_vec()).unwrap()
}
