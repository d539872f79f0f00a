//! A UDP socket of the simulated network, as QUIC uses it.

use std::{
    fmt,
    io::{self, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use parking_lot::Mutex;
use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit},
};

use crate::network::{Inbox, Network};

/// The socket of a process.
pub(crate) struct Socket {
    address: SocketAddr,
    network: Arc<Network>,
    inbox: Arc<Mutex<Inbox>>,
}

impl Socket {
    pub(crate) fn bind(address: SocketAddr, network: &Arc<Network>) -> Self {
        Self { address, network: Arc::clone(network), inbox: network.bind(address) }
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.network.send(self.address, transmit.destination, transmit.contents);
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metadata: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut inbox = self.inbox.lock();
        let Some((addr, bytes)) = inbox.datagrams.pop_front() else {
            inbox.reader = Some(context.waker().clone());
            return Poll::Pending;
        };
        let len = bytes.len();
        buffers[0][..len].copy_from_slice(&bytes);
        metadata[0] = RecvMeta { addr, len, stride: len, ecn: None, dst_ip: None };
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    /// QUIC searches for the path's maximum datagram size only if datagrams are never fragmented.
    fn may_fragment(&self) -> bool {
        false
    }
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Socket").field(&self.address).finish()
    }
}

/// Sending never waits, because the network drops excess datagrams.
#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
