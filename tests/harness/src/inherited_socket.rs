//! Gives a free port to a server that cannot report which one it has chosen.

use std::{
    io,
    net::{SocketAddr, TcpListener},
    os::fd::OwnedFd,
};

use tokio::process::Command;

/// A command whose program inherits a listening socket as descriptor 3, and the address of that socket. Unlike a
/// port that is closed again, no other program can take it before this one has started.
pub fn command_with_socket(program: &str) -> io::Result<(Command, SocketAddr)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"exec "$0" "$@" 3<&0 </dev/null"#, program]);
    shell.stdin(OwnedFd::from(listener)).kill_on_drop(true);
    Ok((shell, address))
}
