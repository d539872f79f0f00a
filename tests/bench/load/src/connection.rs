//! An HTTP/1.1 client that takes little CPU time.

use std::{
    borrow::Cow,
    fmt::{self, Write},
    io::{self, ErrorKind},
    str::{self, FromStr},
    sync::Arc,
    time::Duration,
};

use httparse::Status;
use serde::Deserialize;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, timeout},
};

use crate::{
    endpoint::{Endpoint, Stream},
    failure::Failure,
};

/// Maximum time for a response: as long as the SDK waits for its last node.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum number of headers in a response.
const HEADERS_MAX: usize = 64;

/// Free space in the buffer before each read. Most responses fit.
const READ_BYTES_MIN: usize = 4_096;

/// A request, for any server.
#[derive(Clone, Debug)]
pub struct Request {
    method: &'static str,
    path: String,
    credential: Option<Arc<str>>,
    content_type: Option<&'static str>,
    body: String,
}

impl Request {
    /// A `GET` request. The path may have a query.
    pub fn get(path: impl Into<String>) -> Self {
        Self { method: "GET", path: path.into(), credential: None, content_type: None, body: String::new() }
    }

    /// A `POST` request.
    pub fn post(path: impl Into<String>, content_type: &'static str, body: String) -> Self {
        Self { method: "POST", content_type: Some(content_type), body, ..Self::get(path) }
    }

    /// A `DELETE` request.
    pub fn delete(path: String) -> Self {
        Self { method: "DELETE", ..Self::get(path) }
    }

    pub(crate) fn with_credential(self, credential: Option<&Arc<str>>) -> Self {
        Self { credential: credential.cloned(), ..self }
    }

    /// Appends the request as it is sent to a server.
    pub fn write(&self, text: &mut String, endpoint: &Endpoint) {
        endpoint.write_head(text, self.method, &self.path);
        if let Some(credential) = &self.credential {
            text.extend(["Authorization: Bearer ", credential, "\r\n"]);
        }
        if let Some(content_type) = self.content_type {
            write!(text, "Content-Type: {content_type}\r\nContent-Length: {}\r\n", self.body.len())
                .expect("a string has room");
        }
        text.extend(["\r\n", &self.body]);
    }
}

/// A successful response.
#[derive(Debug)]
pub struct Response<'a> {
    /// Without the framing of chunks.
    pub body: &'a [u8],
    /// `Playmark-Heartbeat-Interval-Ms`
    pub(crate) interval: Option<Duration>,
    /// `Playmark-Cell`
    pub(crate) cell: Option<String>,
}

impl<'a> Response<'a> {
    /// The body as text.
    pub fn text(&self) -> Cow<'a, str> {
        String::from_utf8_lossy(self.body)
    }

    /// Parses the body.
    pub fn json<T: Deserialize<'a>>(&self) -> Result<T, Failure> {
        serde_json::from_slice(self.body).map_err(|_| Failure::unexpected(self.body))
    }
}

/// A persistent connection with one request in flight. It connects whenever it must.
pub struct Connection {
    endpoint: Endpoint,
    /// A request takes it, and returns it after the response. So a failed or cancelled request closes it.
    stream: Option<Box<dyn Stream>>,
    sent: String,
    received: Vec<u8>,
}

/// What the client needs of a response's head.
#[derive(Default)]
struct Head {
    bytes: usize,
    status: u16,
    content_length: Option<usize>,
    is_chunked: bool,
    is_last: bool,
    interval: Option<Duration>,
    cell: Option<String>,
}

impl Connection {
    /// Does not connect yet.
    pub fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, stream: None, sent: String::new(), received: Vec::new() }
    }

    /// Sends a request, and reads the response. Any status but 2xx is a failure.
    pub async fn send(&mut self, request: &Request) -> Result<Response<'_>, Failure> {
        self.sent.clear();
        request.write(&mut self.sent, &self.endpoint);
        let result = timeout(TIMEOUT, self.exchange()).await;
        let endpoint = &self.endpoint;
        let head = result
            .map_err(|_| Failure::new("timeout", format!("{endpoint} did not respond within {TIMEOUT:?}")))?
            .map_err(|error| Failure::new("connection failed", format!("{endpoint}: {error}")))?;
        let body = &self.received[head.bytes..];
        if !(200..300).contains(&head.status) {
            return Err(Failure::rejected(head.status, body));
        }
        Ok(Response { body, interval: head.interval, cell: head.cell })
    }

    /// The same, and also returns the time until the response.
    pub async fn time(&mut self, request: &Request) -> Result<(Duration, Response<'_>), Failure> {
        let sent_at = Instant::now();
        let response = self.send(request).await?;
        Ok((sent_at.elapsed(), response))
    }

    async fn exchange(&mut self) -> io::Result<Head> {
        if let Some(stream) = self.stream.take() {
            let result = self.exchange_on(stream).await;
            // A server may close an idle connection at any time. Browsers then repeat the request, too.
            if result.is_ok() || !self.received.is_empty() {
                return result;
            }
        }
        // Boxed, because a TLS handshake would add kilobytes to the task of each viewer.
        let stream = Box::pin(self.endpoint.connect()).await?;
        self.exchange_on(stream).await
    }

    /// Leaves the head and the body of the response in `received`.
    async fn exchange_on(&mut self, mut stream: Box<dyn Stream>) -> io::Result<Head> {
        self.received.clear();
        stream.write_all(self.sent.as_bytes()).await?;
        stream.flush().await?;
        let mut head = loop {
            self.read(&mut stream).await?;
            if let Some(head) = Head::parse(&self.received)? {
                break head;
            }
        };
        if head.is_chunked {
            self.read_chunks(&mut stream, head.bytes).await?;
        } else if let Some(length) = head.content_length {
            self.read_up_to(&mut stream, head.bytes.saturating_add(length)).await?;
        } else if head.status != 204 {
            stream.read_to_end(&mut self.received).await?;
            head.is_last = true;
        }
        if !head.is_last {
            self.stream = Some(stream);
        }
        Ok(head)
    }

    /// Reads a chunked body that begins at `body_end`, and removes its framing (RFC 9112, 7.1).
    async fn read_chunks(&mut self, stream: &mut Box<dyn Stream>, mut body_end: usize) -> io::Result<()> {
        loop {
            let parsed = httparse::parse_chunk_size(&self.received[body_end..]);
            let Status::Complete((line_bytes, size)) = parsed.map_err(|_| invalid("missing chunk size"))?
            else {
                self.read(stream).await?;
                continue;
            };
            self.received.drain(body_end..body_end + line_bytes);
            body_end += u32::try_from(size).map_err(|_| invalid("a chunk is too large"))? as usize;
            let line_end = body_end + "\r\n".len();
            self.read_up_to(stream, line_end).await?;
            self.received.drain(body_end..line_end);
            if size == 0 {
                return Ok(());
            }
        }
    }

    async fn read_up_to(&mut self, stream: &mut Box<dyn Stream>, end: usize) -> io::Result<()> {
        while self.received.len() < end {
            self.read(stream).await?;
        }
        Ok(())
    }

    async fn read(&mut self, stream: &mut Box<dyn Stream>) -> io::Result<()> {
        self.received.reserve(READ_BYTES_MIN);
        if stream.read_buf(&mut self.received).await? == 0 {
            return Err(io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection"));
        }
        Ok(())
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.debug_tuple("Connection").field(&self.endpoint).finish()
    }
}

impl Head {
    /// Returns `None` if the head is not complete yet.
    fn parse(received: &[u8]) -> io::Result<Option<Self>> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut response = httparse::Response::new(&mut headers);
        let parsed = response.parse(received).map_err(|_| invalid("the response is not HTTP/1.1"))?;
        let Status::Complete(bytes) = parsed else { return Ok(None) };
        let mut head =
            Self { bytes, status: response.code.expect("the head is complete"), ..Self::default() };
        for &httparse::Header { name, value } in &*response.headers {
            if name.eq_ignore_ascii_case("content-length") {
                head.content_length = parse_value(value);
            } else if name.eq_ignore_ascii_case("transfer-encoding") {
                head.is_chunked = value.eq_ignore_ascii_case(b"chunked");
            } else if name.eq_ignore_ascii_case("connection") {
                head.is_last = value.eq_ignore_ascii_case(b"close");
            } else if name.eq_ignore_ascii_case("playmark-heartbeat-interval-ms") {
                head.interval = parse_value(value).filter(|&ms| ms > 0).map(Duration::from_millis);
            } else if name.eq_ignore_ascii_case("playmark-cell") {
                head.cell = parse_value(value);
            }
        }
        Ok(Some(head))
    }
}

fn parse_value<T: FromStr>(value: &[u8]) -> Option<T> {
    str::from_utf8(value).ok()?.parse().ok()
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason)
}
