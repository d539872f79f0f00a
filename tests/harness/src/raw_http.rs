//! Raw HTTP over TCP, for requests that no client library would send.

use serde_json::Value;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{HttpClient, with_timeout};

/// A TCP connection to a node.
pub struct RawConnection(TcpStream);

impl RawConnection {
    /// Connects to the address for players.
    pub async fn connect(node: &HttpClient) -> Self {
        Self(with_timeout(TcpStream::connect(node.address)).await.expect("the node listens"))
    }

    /// Sends bytes, as far as the node accepts them.
    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        // Fails if the node has closed the connection. The test notices when it reads.
        let _ = with_timeout(self.0.write_all(bytes.as_ref())).await;
    }

    /// Reads until the node closes the connection.
    pub async fn read_to_end(mut self) -> String {
        let mut response = Vec::new();
        // The connection is reset if the node closes it before it has read everything.
        let _ = with_timeout(self.0.read_to_end(&mut response)).await;
        String::from_utf8_lossy(&response).into_owned()
    }
}

/// Status and body of a response.
pub fn split_response(response: &str) -> (u16, &str) {
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((response, ""));
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    (status.unwrap_or_else(|| panic!("no answer: {response}")), body)
}

/// A request with `Connection: close`.
pub fn raw_request(first_line: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "{first_line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
    )
}

impl HttpClient {
    /// Gets a path without normalising it.
    pub async fn get_raw(&self, path: &str) -> Value {
        let mut connection = RawConnection::connect(self).await;
        connection.send(raw_request(&format!("GET {path}"), "", "")).await;
        let response = connection.read_to_end().await;
        serde_json::from_str(split_response(&response).1)
            .unwrap_or_else(|error| panic!("{path}: {error} in {response}"))
    }
}
