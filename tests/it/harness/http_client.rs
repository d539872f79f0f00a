//! An HTTP client of a node.

use std::net::SocketAddr;

use reqwest::{
    Body, Client, Response, StatusCode,
    header::{self, HeaderName},
};
use serde_json::{Value, json};

use crate::wait::{wait_until, with_timeout};

/// The address of a node and a client for it. Clones share their connections.
#[derive(Clone)]
pub(crate) struct HttpClient {
    pub(crate) address: SocketAddr,
    client: Client,
}

impl HttpClient {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address, client: Client::new() }
    }

    /// A client with this bearer credential.
    pub(crate) fn with_bearer(&self, credential: &str) -> Self {
        self.with_authorization(&format!("Bearer {credential}"))
    }

    /// A client with this `Authorization` header.
    pub(crate) fn with_authorization(&self, authorization: &str) -> Self {
        let value = authorization.parse().expect("a header's value");
        let client =
            Client::builder().default_headers([(header::AUTHORIZATION, value)].into_iter().collect());
        Self { address: self.address, client: client.build().expect("a client") }
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    pub(crate) async fn get(&self, path: &str) -> Response {
        with_timeout(self.client.get(self.url(path)).send()).await.expect("the node answers")
    }

    /// Gets a path. Returns `None` if there is no response.
    pub(crate) async fn try_get(&self, path: &str) -> Option<Response> {
        with_timeout(self.client.get(self.url(path)).send()).await.ok()
    }

    pub(crate) async fn get_with_header(&self, path: &str, header: &str, value: &str) -> Response {
        let request = self.client.get(self.url(path)).header(header, value);
        with_timeout(request.send()).await.expect("the node answers")
    }

    /// Posts a body. Returns `None` if the node is gone.
    pub(crate) async fn try_post(
        &self,
        path: &str,
        content_type: &str,
        body: impl Into<Body>,
    ) -> Option<Response> {
        let request = self.client.post(self.url(path)).header(header::CONTENT_TYPE, content_type).body(body);
        with_timeout(request.send()).await.ok()
    }

    pub(crate) async fn post(&self, path: &str, content_type: &str, body: impl Into<Body>) -> Response {
        self.try_post(path, content_type, body).await.expect("the node answers")
    }

    /// Puts a JSON body with additional headers.
    pub(crate) async fn put(&self, path: &str, headers: &[(HeaderName, &str)], body: &Value) -> Response {
        let request = self.client.put(self.url(path)).header(header::CONTENT_TYPE, "application/json");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(name, *value));
        with_timeout(request.body(body.to_string()).send()).await.expect("the node answers")
    }

    pub(crate) async fn delete(&self, path: &str) -> Response {
        with_timeout(self.client.delete(self.url(path)).send()).await.expect("the node answers")
    }

    /// Opens a session for the profile `ada`.
    pub(crate) async fn open_session(&self, content: &str) -> Value {
        let body = json!({ "profile": "ada", "content": content, "device": "TV" });
        let response = self.post("/v1/sessions", "application/json", body.to_string()).await;
        assert_eq!(response.status(), StatusCode::CREATED);
        response.json().await.expect("it is JSON")
    }

    pub(crate) async fn post_heartbeat(&self, heartbeat: &Value) -> Response {
        self.post("/v1/heartbeats", "application/json", heartbeat.to_string()).await
    }

    /// Sends a heartbeat, and returns the dot of its acknowledgement.
    pub(crate) async fn store_heartbeat(&self, heartbeat: &Value) -> String {
        let response = self.post_heartbeat(heartbeat).await;
        let (status, dot) = (response.status(), response.headers().get("playmark-dot").cloned());
        assert!(status.is_success(), "{heartbeat}: {status} {}", response.text().await.expect("it is text"));
        dot.expect("an acknowledgement has a dot").to_str().expect("it is ASCII").to_owned()
    }

    /// Gets the resume point of the profile `ada`.
    pub(crate) async fn get_resume_point(&self, content: &str) -> Response {
        self.get(&resume_point_path("ada", content)).await
    }

    pub(crate) async fn get_resume_point_if_changed(&self, content: &str, etags: &str) -> Response {
        let request = self.client.get(self.url(&resume_point_path("ada", content)));
        with_timeout(request.header(header::IF_NONE_MATCH, etags).send()).await.expect("the node answers")
    }

    /// Gets a path below the profile `ada`, and parses the response.
    pub(crate) async fn get_profile_path(&self, path: &str) -> Value {
        let response = self.get(&format!("/v1/profiles/ada/{path}")).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        response.json().await.expect("it is JSON")
    }

    pub(crate) async fn resume_point(&self, content: &str) -> Value {
        self.get_resume_point(content).await.json().await.expect("it is JSON")
    }

    /// Gets the resume point of a title that must have no position.
    pub(crate) async fn expect_no_position(&self, content: &str) -> Value {
        let response = self.get_resume_point(content).await;
        assert_eq!(response.status(), StatusCode::OK, "{content}");
        let point: Value = response.json().await.expect("it is JSON");
        assert_eq!(point.get("position_ms"), Some(&Value::Null), "{point}");
        point
    }

    /// The position of a title. `None` if it has none.
    pub(crate) async fn position(&self, content: &str) -> Option<u64> {
        self.resume_point(content).await["position_ms"].as_u64()
    }

    /// Waits until the node is ready.
    pub(crate) async fn wait_until_ready(&self) {
        wait_until(async || self.get("/readyz").await.status().is_success()).await;
    }

    pub(crate) async fn status(&self) -> Value {
        self.get("/v1/admin/status").await.json().await.expect("it is JSON")
    }

    /// Checks that the node is ready, and that no incarnation of it has ever written anything.
    pub(crate) async fn assert_no_writes(&self, action: &str) {
        assert_eq!(self.get("/readyz").await.status(), StatusCode::OK, "after {action}");
        let status = self.status().await;
        assert_eq!(status["vector"], json!([]), "after {action}");
        assert_eq!(status["heartbeats_total"], 0, "after {action}");
    }
}

/// Path of a resume point.
pub(crate) fn resume_point_path(profile: &str, content: &str) -> String {
    title_path("resume-points", profile, content)
}

/// Path of a resource of a title, with percent-encoded ids.
pub(crate) fn title_path(resource: &str, profile: &str, content: &str) -> String {
    let encoded = |id: &str| {
        id.bytes().fold(String::new(), |text, byte| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' => {
                text + char::from(byte).encode_utf8(&mut [0])
            }
            _ => text + &format!("%{byte:02X}"),
        })
    };
    format!("/v1/profiles/{}/{resource}/{}", encoded(profile), encoded(content))
}

/// A heartbeat with a token. Its elapsed time is short enough for a new session.
pub(crate) fn session_heartbeat(session: &Value, seq: u32, position_ms: u64, event: &str) -> Value {
    json!({
        "token": session["token"], "seq": seq, "elapsed_ms": seq, "sent_elapsed_ms": seq,
        "position_ms": position_ms, "event": event, "played_ms": 4_000,
    })
}

/// A minimal heartbeat without a token, from a session that has played.
pub(crate) fn anonymous_heartbeat(content: &str, position_ms: u64, event: &str) -> Value {
    let mut heartbeat = title_json("ada", content);
    heartbeat["position_ms"] = json!(position_ms);
    heartbeat["event"] = json!(event);
    heartbeat["played_ms"] = json!(4_000);
    heartbeat
}

/// A JSON object with only the profile and the title.
pub(crate) fn title_json(profile: &str, content: &str) -> Value {
    json!({ "profile": profile, "content": content })
}
