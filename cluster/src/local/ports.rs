//! Reserves ports, so that a node can use the same one after a restart.

use std::{
    collections::BTreeMap,
    fs, io,
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    ops::Range,
};

use anyhow::{Context, Result};
use tokio::net::TcpSocket;

/// Default start of the range from which Linux assigns ports.
const EPHEMERAL_MIN: u16 = 32_768;

/// Below this one, many ports are registered for services.
const PORT_MIN: u16 = 10_000;

/// Maximum number of ports to try. If so many out of thousands fail, all of them will.
const ATTEMPTS_MAX: usize = 1_000;

/// Chooses free ports and reserves them until it is dropped.
///
/// A killed node must find its port free when it restarts, and several clusters may run at the same
/// time. A port that the kernel assigned (bind to port 0) could become the local port of any
/// connection. So ports are chosen from below the kernel's range.
///
/// Each port is reserved by a TCP socket that is bound but never listens. Other clusters then find
/// the port in use. The node can still listen on it, because servers set `SO_REUSEADDR`. A UDP port
/// is reserved with a TCP socket too.
///
/// Only Linux lets two sockets bind one address like that. Elsewhere, a cluster just remembers its own
/// ports, so another cluster can take the port of a node that is down.
#[derive(Debug)]
pub(crate) struct Ports {
    range: Range<u16>,
    reserved: BTreeMap<SocketAddr, Option<TcpSocket>>,
    /// The UDP sockets that claim preferred TCP ports.
    claims: Vec<UdpSocket>,
}

impl Ports {
    pub(super) fn new() -> Self {
        let text = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
        let first =
            text.split_whitespace().next().and_then(|port| port.parse().ok()).unwrap_or(EPHEMERAL_MIN);
        // If the kernel assigns almost all ports, any port has to do.
        let from = if first > PORT_MIN + 1_000 { PORT_MIN..first } else { PORT_MIN..u16::MAX };
        Self { range: from, reserved: BTreeMap::new(), claims: Vec::new() }
    }

    /// Returns a free TCP address on loopback, with port `preferred` if it is not 0 and is free.
    ///
    /// Two clusters that start together prefer the same ports. The first to bind the UDP port of the same
    /// number gets one. A TCP reservation would fail for a minute after a node that listened there has
    /// exited, while its connections linger.
    pub(super) fn tcp(&mut self, preferred: u16) -> Result<SocketAddr> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, preferred));
        if preferred != 0
            && let Ok(claim) = UdpSocket::bind(address)
            && TcpListener::bind(address).is_ok()
        {
            self.claims.push(claim);
            return Ok(address);
        }
        self.reserve_random(|_| Ok(()))
    }

    /// Returns a free UDP address on loopback.
    pub(crate) fn udp(&mut self) -> Result<SocketAddr> {
        self.reserve_random(|address| UdpSocket::bind(address).map(drop))
    }

    fn reserve_random(&mut self, check: impl Fn(SocketAddr) -> io::Result<()>) -> Result<SocketAddr> {
        for _ in 0..ATTEMPTS_MAX {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, rand::random_range(self.range.clone())));
            if check(address).is_ok() && self.reserve(address).is_ok() {
                return Ok(address);
            }
        }
        None.context("no free loopback port")
    }

    fn reserve(&mut self, address: SocketAddr) -> io::Result<()> {
        if self.reserved.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let socket = TcpSocket::new_v4()?;
        // Bind before allowing reuse, so that it fails if any other socket is bound to the port.
        socket.bind(address)?;
        socket.set_reuseaddr(true)?;
        self.reserved.insert(address, cfg!(target_os = "linux").then_some(socket));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{thread, time::Duration};

    use tokio::time::Instant;

    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn only_servers_can_use_a_reserved_port() {
        let mut ports = Ports::new();
        let address = ports.tcp(0).unwrap();
        for _ in 0..2 {
            assert!(Ports::new().reserve(address).is_err());
            let server = retry(|| TcpListener::bind(address));
            assert!(Ports::new().reserve(address).is_err());
            drop(server);
        }
        drop(ports);
        retry(|| Ports::new().reserve(address));
    }

    #[test]
    fn uses_the_preferred_port_unless_it_is_in_use() {
        let mut ports = Ports::new();
        let preferred = ports.tcp(0).unwrap();
        let mut first = Ports::new();
        assert_eq!(first.tcp(preferred.port()).unwrap(), preferred);
        // No node listens there yet.
        assert_ne!(ports.tcp(preferred.port()).unwrap(), preferred);
        drop(first);
        let _server = retry(|| TcpListener::bind(preferred));
        assert_ne!(ports.tcp(preferred.port()).unwrap(), preferred);
    }

    /// A process that another test is starting keeps a closed socket open until its `exec`.
    fn retry<T>(bind: impl Fn() -> io::Result<T>) -> T {
        let started_at = Instant::now();
        loop {
            match bind() {
                Ok(bound) => return bound,
                Err(error) => assert!(started_at.elapsed() < Duration::from_mins(1), "{error}"),
            }
            thread::yield_now();
        }
    }
}
