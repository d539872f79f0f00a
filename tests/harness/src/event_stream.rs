//! A client for server-sent events.

use reqwest::{Response, StatusCode, header};
use serde_json::Value;

use crate::{HttpClient, with_timeout};

/// An event stream and its latest cursor.
pub struct EventStream {
    response: Response,
    unread: String,
    /// The last received id, with or without an event.
    pub cursor: String,
}

/// A received event.
pub struct ReceivedEvent {
    /// The field `event`, such as `resume`.
    pub kind: String,
    /// The field `data`, parsed.
    pub data: Value,
}

impl ReceivedEvent {
    /// The title of the event, or an empty text.
    pub fn content(&self) -> &str {
        self.data["content"].as_str().unwrap_or_default()
    }

    /// The position of the event, or 0.
    pub fn position_ms(&self) -> u64 {
        self.data["position_ms"].as_u64().unwrap_or_default()
    }
}

impl EventStream {
    /// Follows the profile `ada` from now on. Returns once the node has sent the first cursor.
    pub async fn open(node: &HttpClient, query: &str) -> Self {
        let mut stream =
            Self::from_response(node.get(&format!("/v1/profiles/ada/events{query}")).await).await;
        while stream.cursor.is_empty() && !stream.unread.contains("\n\n") {
            assert!(stream.read_chunk().await, "the stream ended before its first cursor");
        }
        stream.skip_blocks_without_event();
        stream
    }

    /// Follows the profile `ada` from a cursor.
    pub async fn open_after(node: &HttpClient, cursor: &str) -> Self {
        let mut stream = Self::from_response(
            node.get_with_header("/v1/profiles/ada/events", "Last-Event-ID", cursor).await,
        )
        .await;
        if stream.cursor.is_empty() {
            cursor.clone_into(&mut stream.cursor);
        }
        stream
    }

    async fn from_response(response: Response) -> Self {
        assert_eq!(response.status(), StatusCode::OK);
        assert_eq!(response.headers()[header::CONTENT_TYPE], "text/event-stream");
        let mut stream = Self { response, unread: String::new(), cursor: String::new() };
        while stream.unread.is_empty() {
            assert!(stream.read_chunk().await, "the stream ended before its first block");
        }
        stream.skip_blocks_without_event();
        stream
    }

    /// Skips everything before the next event.
    fn skip_blocks_without_event(&mut self) {
        while self.unread.contains("\n\n") && !self.unread.starts_with("event:") {
            self.parse_block();
        }
    }

    /// Waits for the next event. Returns `None` if the stream has ended properly.
    pub async fn next(&mut self) -> Option<ReceivedEvent> {
        // The timeout covers the whole wait, because keep-alives arrive even without events.
        with_timeout(self.next_event()).await
    }

    async fn next_event(&mut self) -> Option<ReceivedEvent> {
        loop {
            if !self.unread.contains("\n\n") {
                if !self.read_chunk().await {
                    return None;
                }
                continue;
            }
            if let Some(event) = self.parse_block() {
                return Some(event);
            }
        }
    }

    /// Waits for the next event, which must be about this title.
    pub async fn expect_event(&mut self, content: &str) -> ReceivedEvent {
        let event = self.next().await.expect("the stream goes on");
        assert_eq!((event.kind.as_str(), event.content()), ("resume", content), "{}", event.data);
        event
    }

    async fn read_chunk(&mut self) -> bool {
        let chunk = with_timeout(self.response.chunk()).await.expect("the stream is not cut");
        let text = chunk.map(|bytes| String::from_utf8(bytes.to_vec()).expect("it is text"));
        self.unread.push_str(text.as_deref().unwrap_or_default());
        text.is_some()
    }

    /// Parses the text up to the next empty line.
    fn parse_block(&mut self) -> Option<ReceivedEvent> {
        let (block, rest) = self.unread.split_once("\n\n").expect("a block ends with an empty line");
        let mut kind = None;
        let mut data = None;
        for line in block.lines() {
            match line.split_once(": ") {
                Some(("event", value)) => kind = Some(value.to_owned()),
                Some(("data", value)) => data = Some(value.to_owned()),
                Some(("id", value)) => value.clone_into(&mut self.cursor),
                _ => {}
            }
        }
        self.unread = rest.to_owned();
        Some(ReceivedEvent { kind: kind?, data: serde_json::from_str(&data?).expect("it is JSON") })
    }
}
