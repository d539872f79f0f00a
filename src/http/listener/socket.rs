//! The socket of a client, with limits on what a slow client can hold.
//!
//! A client that does not read its responses would tie up memory and a connection, so a write fails
//! if the client accepts no data for [`WRITE_TIMEOUT`].
//!
//! A server that closes a socket with unread data resets the connection, and the client may lose
//! the last response (RFC 9112, 9.6). So after that response the socket stops sending, but reads
//! until the client closes or [`LINGER_TIMEOUT`] is over.
//!
//! Reads are limited by `HEAD_TIMEOUT` (heads and idle connections) and `BODY_TIMEOUT` (bodies).

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

use crate::listener::connections::Activity;

/// Maximum time for which a client may accept no data while the server has some to send.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum time for a client to finish sending after the server's last response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);

/// Bytes of a closing connection that are discarded in one read.
const DISCARD_BUFFER_BYTES: usize = 4 * 1024;

pub(super) struct Socket<S> {
    inner: S,
    activity: Arc<Activity>,
    write_timeout: Duration,
    /// Runs while the client accepts no data, and while the socket lingers.
    timer: Option<Pin<Box<Sleep>>>,
    is_shut_down: bool,
}

impl<S> Socket<S> {
    pub(super) fn new(inner: S, activity: Arc<Activity>) -> Self {
        Self { inner, activity, write_timeout: WRITE_TIMEOUT, timer: None, is_shut_down: false }
    }

    /// Passes on the result of a write, or fails if the client has accepted nothing for too long.
    fn check_stalled(
        &mut self,
        context: &mut Context<'_>,
        result: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if result.is_ready() {
            self.timer = None;
            self.activity.touch();
            return result;
        }
        let limit = self.write_timeout;
        ready!(self.timer.get_or_insert_with(|| Box::pin(sleep(limit))).as_mut().poll(context));
        self.activity.record_stall();
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Socket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.inner).poll_read(context, buffer);
        if read.is_ready() {
            self.activity.touch();
        }
        read
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Socket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_write(context, bytes);
        self.check_stalled(context, result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_write_vectored(context, slices);
        self.check_stalled(context, result)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    /// Stops sending. If the client is still sending, waits until it has finished.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.is_shut_down {
            ready!(Pin::new(&mut this.inner).poll_shutdown(context))?;
            this.is_shut_down = true;
            this.timer = None;
        }
        let timer = this.timer.get_or_insert_with(|| Box::pin(sleep(LINGER_TIMEOUT)));
        while timer.as_mut().poll(context).is_pending() {
            let mut buffer = [0; DISCARD_BUFFER_BYTES];
            let mut discarded = ReadBuf::new(&mut buffer);
            match Pin::new(&mut this.inner).poll_read(context, &mut discarded) {
                // Unread data means that the client is still sending.
                Poll::Ready(Ok(())) if !discarded.filled().is_empty() => this.activity.linger(),
                Poll::Pending if this.activity.is_lingering() => return Poll::Pending,
                Poll::Ready(_) | Poll::Pending => break,
            }
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn a_write_fails_if_the_client_accepts_no_data() {
        let (client, server) = duplex(4);
        let mut socket = Socket::new(server, Activity::for_test());
        socket.write_timeout = Duration::from_millis(1);
        socket.write_all(b"four").await.unwrap();
        let error = socket.write_all(b"more").await.expect_err("the buffer is full");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(socket.activity.stall_count(), 1);
        drop(client);
    }

    #[tokio::test]
    async fn a_socket_lingers_until_the_client_has_sent_everything() {
        let (mut client, server) = duplex(1_024);
        let mut socket = Socket::new(server, Activity::for_test());
        socket.write_all(b"last").await.unwrap();
        let sending = async {
            client.write_all(&vec![0; 64 * 1024]).await.expect("the server continues to read");
            let mut received = String::new();
            client.read_to_string(&mut received).await.unwrap();
            drop(client);
            received
        };
        // The client is sending when the server closes.
        let (received, closed) = tokio::join!(sending, socket.shutdown());
        closed.unwrap();
        assert_eq!(received, "last");
    }
}
