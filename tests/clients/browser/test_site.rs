//! A web site with one film, and a proxy to the node that injects network faults.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::{
    Router,
    body::{Body, Bytes},
    extract::{Path, Request, State},
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{Html, IntoResponse, Response},
    routing::{any, get},
};
use harness::{Engine, direct_client, wait_for, wait_until};
use serde_json::{Value, json};
use tokio::{
    net::TcpListener,
    sync::{OnceCell, watch},
    time::Instant,
};

use super::{
    encoder::{PATTERN, ffmpeg},
    faults, package, scenarios, shows,
    streams::{self, LiveStreams},
    titles,
};

/// Longer than the interval of heartbeats, and shorter than a timeout.
const SLOW_RESPONSE: Duration = Duration::from_millis(1_500);

/// The page's query parameters: `server` is a node, `eu` the address of that region, `attach` the
/// title to play, and `wall` the error of the wall clock in milliseconds.
const PAGE: &str = r#"<!doctype html><title>Cinema</title>
<video id="video" muted></video>
PLAYER
<script type="module">
  const params = new URLSearchParams(location.search);
  const servers = params.getAll("server");
  const [wall, monotonic] = [Date.now.bind(Date), performance.now.bind(performance)];
  const offset = { wall: Number(params.get("wall")), monotonic: 0 };
  let stopped = null;
  Date.now = () => (stopped?.wall ?? wall()) + offset.wall;
  performance.now = () => (stopped?.monotonic ?? monotonic()) + offset.monotonic;
  // Between these two calls, no time passes for the page, however long the test takes.
  window.stopClocks = () => (stopped = { wall: wall(), monotonic: monotonic() });
  window.startClocks = () => (stopped = null);
  // The monotonic clock stops while a device sleeps, except on Windows.
  window.sleep = (ms) => (offset.wall += ms);
  window.sleepOnWindows = (ms) => (window.sleep(ms), (offset.monotonic += ms));
  // `pass` advances both clocks, while the page runs.
  window.pass = (ms) => {
    for (; ms > 0; ms -= 5_000) {
      window.sleepOnWindows(Math.min(ms, 5_000));
      window.session?.observe();
    }
  };
  window.received = [];
  const { Playmark } = await import(`${servers[0]}/sdk/playmark.js`);
  const [device, changes] = [params.get("device"), params.has("changes")];
  window.credential = params.get("credential");
  const credential = window.credential && (() => window.credential);
  // The module waits 1 s for its database, and then continues without the samples of earlier pages.
  // A busy machine can take longer, so this stretches the timeouts that the constructor sets.
  const setTimer = window.setTimeout;
  window.setTimeout = (callback, ms) => setTimer(callback, ms * 30);
  const regions = params.has("eu") ? { eu: params.get("eu") } : {};
  window.playmark = new Playmark({ profile: "ada", servers, regions, device, changes, credential });
  window.setTimeout = setTimer;
  playmark.addEventListener("problem", ({ detail }) => received.push(["problem", detail]));
  for (const name of ["sent", "changed"]) playmark.addEventListener(name, ({ detail }) => received.push([name, detail]));
  if (params.has("attach")) {
    window.session = playmark.attach(video, params.get("attach"), { incognito: params.has("incognito") });
    for (const name of ["opened", "resume", "fallback"]) session.addEventListener(name, ({ detail }) => received.push([name, detail]));
    // These listeners run after those of the module.
    video.addEventListener("pause", () => (video.pauseHandled = true));
    video.addEventListener("play", () => (video.pauseHandled = false));
  }
</script>
"#;

/// Defines `load`, which loads the film with a query string.
const FILE_PLAYER: &str = r#"<script>
  window.load = (query) => (video.src = `/film.webm${query}`);
  load("");
</script>"#;

/// The same through hls.js. For a plain file, WebKit's GTK port often reports a length of a few milliseconds.
const STREAM_PLAYER: &str = r#"<script src="/players/hls.js"></script>
<script>
  const hls = new Hls();
  hls.attachMedia(video);
  window.load = (query) => hls.loadSource(`/stream/film.m3u8${query}`);
  load("");
</script>"#;

/// The state of the network between pages and the node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ProxyMode {
    Forward,
    /// Delays heartbeats sent with `fetch` until the state is `Forward`. Beacons pass.
    DelayHeartbeats,
    /// Delays the responses to heartbeats and syncs until the state is `Forward`.
    DelayResponses,
    /// Delivers requests but drops responses.
    DropResponses,
    /// Drops requests.
    DropRequests,
}

/// A response that the site sends instead of the node's.
pub(super) struct CannedResponse {
    pub(super) status: u16,
    pub(super) retry_after_s: Option<u64>,
    pub(super) body: Value,
}

/// A request that the site received.
#[derive(Clone, Debug)]
pub(super) struct ReceivedRequest {
    pub(super) path: String,
    pub(super) query: Option<String>,
    pub(super) at: Instant,
    pub(super) body: Value,
    /// The node's response, once there is one.
    pub(super) response: Value,
    /// Whether it got a [`CannedResponse`] instead.
    is_canned: bool,
}

impl ReceivedRequest {
    /// Its heartbeats. The SDK sends a list or a single object.
    pub(super) fn heartbeats(&self) -> &[Value] {
        match &self.body {
            Value::Array(list) => list,
            single if single.get("seq").is_some() => std::slice::from_ref(single),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Object(_) => &[],
        }
    }
}

/// The running site.
pub(super) struct TestSite {
    pub(super) address: SocketAddr,
    pub(super) live_streams: Arc<LiveStreams>,
    mode: watch::Sender<ProxyMode>,
    state: Arc<ProxyState>,
}

struct ProxyState {
    film: Bytes,
    node: Option<SocketAddr>,
    /// Latency of every request to the node.
    latency: Duration,
    mode: watch::Receiver<ProxyMode>,
    /// Prepared responses by path.
    canned_responses: Mutex<Vec<(&'static str, CannedResponse)>>,
    requests: Mutex<Vec<ReceivedRequest>>,
    /// Number of requests that were delayed, and of those that were then answered (`late`).
    delayed: AtomicUsize,
    late: AtomicUsize,
    /// Number of requests for each fault.
    faulty: Mutex<BTreeMap<String, usize>>,
}

impl TestSite {
    /// Starts a site in front of a node, if there is one.
    pub(super) async fn start(node: Option<SocketAddr>) -> Self {
        Self::start_with_latency(node, Duration::ZERO).await
    }

    /// Starts a site with this latency to its node.
    pub(super) async fn start_with_latency(node: Option<SocketAddr>, latency: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (mode, mode_receiver) = watch::channel(ProxyMode::Forward);
        let canned_responses = Mutex::default();
        let incoming = Mutex::default();
        let delayed = 0.into();
        let late = 0.into();
        let state = Arc::new(ProxyState {
            film: film().await,
            node,
            latency,
            mode: mode_receiver,
            canned_responses,
            requests: incoming,
            delayed,
            late,
            faulty: Mutex::default(),
        });
        let live_streams = Arc::default();
        let router = Router::new()
            .route("/", get(serve_page))
            .route("/elsewhere", get(async || Html("<!doctype html><title>Elsewhere</title>")))
            .route("/example/{node}", get(async |Path(node): Path<String>| Html(example(&node))))
            .route("/example/film.webm", get(serve_film))
            .route("/example/playmark.js", get(forward_module))
            .route("/film.webm", get(serve_film))
            .route("/stream/{file}", get(serve_stream))
            .route("/shows/episode.webm", get(serve_film))
            .route("/first-frame", get(async || Html(include_str!("first_frame.html"))))
            .route("/faults", get(async || Html(faults::PAGE)))
            .route("/faults/{fault}/{*path}", any(forward_with_fault))
            .fallback(forward_request)
            .with_state(Arc::clone(&state))
            .merge(streams::router(Arc::clone(&live_streams)))
            .merge(titles::router())
            .merge(scenarios::router())
            .merge(shows::router())
            .merge(package::router());
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { address, live_streams, mode, state }
    }

    /// URL of a page that uses these servers, by default this site.
    pub(super) fn page(&self, device: &str, attach: Option<&str>, servers: &[SocketAddr]) -> String {
        let addresses = if servers.is_empty() { &[self.address] } else { servers };
        let servers: Vec<_> = addresses.iter().map(|server| format!("&server=http://{server}")).collect();
        let attach = attach.map_or_default(|content| format!("&attach={content}"));
        format!("http://{}/?device={device}{attach}{}", self.address, servers.concat())
    }

    /// URL of a page without a player.
    pub(super) fn blank_page(&self) -> String {
        format!("http://{}/elsewhere", self.address)
    }

    /// URL of the example page in the documentation, with this node. The site has a copy of the module.
    pub(super) fn example(&self, node: SocketAddr) -> String {
        format!("http://{}/example/{node}", self.address)
    }

    pub(super) fn set_mode(&self, mode: ProxyMode) {
        self.mode.send_replace(mode);
    }

    /// Sends this response to the next request for the path.
    pub(super) fn respond_once(&self, path: &'static str, response: CannedResponse) {
        self.state.canned_responses.lock().unwrap().push((path, response));
    }

    /// All requests for a path, whatever their outcome.
    pub(super) fn requests(&self, path: &str) -> Vec<ReceivedRequest> {
        let incoming = self.state.requests.lock().unwrap();
        incoming.iter().filter(|entry| entry.path == path).cloned().collect()
    }

    /// Waits until a request for a path has got the response of [`TestSite::respond_once`], and returns it.
    pub(super) async fn wait_for_canned_request(&self, path: &str) -> ReceivedRequest {
        wait_for(async || self.requests(path).into_iter().find(|request| request.is_canned)).await
    }

    /// All requests with heartbeats.
    pub(super) fn heartbeat_requests(&self) -> Vec<ReceivedRequest> {
        self.requests("/v1/heartbeats")
    }

    pub(super) async fn wait_for_delayed_request(&self) {
        wait_until(async || self.state.delayed.load(Ordering::SeqCst) > 0).await;
    }

    /// Waits until the node has answered all delayed requests.
    pub(super) async fn wait_for_delayed_responses(&self) {
        wait_until(async || {
            self.state.late.load(Ordering::SeqCst) == self.state.delayed.load(Ordering::SeqCst)
        })
        .await;
    }
}

async fn serve_page() -> Html<String> {
    if Engine::selected() != Engine::WebKit {
        return Html(PAGE.replace("PLAYER", FILE_PLAYER));
    }
    stream().await; // the player does not wait for the encoder
    Html(PAGE.replace("PLAYER", STREAM_PLAYER))
}

/// The example page in the documentation, with the node's address replaced.
fn example(node: &str) -> String {
    let page = pages::first_block(include_str!("../../../docs/guides/sdk.md"), "html");
    assert!(page.contains("127.0.0.1:7080"), "the page uses the default address");
    page.replace("127.0.0.1:7080", node)
}

async fn serve_film(State(state): State<Arc<ProxyState>>, headers: HeaderMap) -> Response {
    serve_range(&headers, "video/webm", &state.film)
}

async fn serve_stream(Path(file): Path<String>, headers: HeaderMap) -> Response {
    let Stream { playlist, segments } = stream().await;
    if file == "film.m3u8" {
        playlist.clone().into_response()
    } else {
        serve_range(&headers, "video/mp4", segments)
    }
}

/// Serves a file or a byte range of it, because browsers need ranges to seek.
pub(super) fn serve_range(headers: &HeaderMap, kind: &str, file: &Bytes) -> Response {
    let length = file.len();
    let incoming = headers.get(header::RANGE).and_then(|range| range.to_str().ok()?.strip_prefix("bytes="));
    let (from, to) = incoming.and_then(|range| range.split_once('-')).unwrap_or_default();
    let from = from.parse().unwrap_or(0_usize).min(length - 1);
    let to = to.parse().unwrap_or(length - 1).clamp(from, length - 1);
    let content = [
        (header::CONTENT_TYPE, kind.to_owned()),
        (header::ACCEPT_RANGES, "bytes".to_owned()),
        (header::CONTENT_RANGE, format!("bytes {from}-{to}/{length}")),
    ];
    (StatusCode::PARTIAL_CONTENT, content, file.slice(from..=to)).into_response()
}

/// Serves the copy of the module that the example page imports.
async fn forward_module(state: State<Arc<ProxyState>>, mut request: Request) -> Response {
    *request.uri_mut() = "/sdk/playmark.js".parse().unwrap();
    forward_request(state, request).await
}

/// Forwards a request, unless it is one that fails. A fault such as `slow-0-1` names its kind, and its
/// first and last request.
async fn forward_with_fault(
    State(state): State<Arc<ProxyState>>,
    Path((fault, path)): Path<(String, String)>,
    mut request: Request,
) -> Response {
    let index = {
        let mut counts = state.faulty.lock().unwrap();
        let count = counts.entry(fault.clone()).or_default();
        *count += 1;
        *count - 1
    };
    let parts: Vec<_> = fault.split('-').collect();
    let [kind, first, last] = parts[..] else { return StatusCode::NOT_FOUND.into_response() };
    let range = first.parse().unwrap()..=last.parse().unwrap();
    if range.contains(&index) {
        match kind {
            "slow" => tokio::time::sleep(SLOW_RESPONSE).await,
            "hanging" => std::future::pending().await,
            "failing" => return StatusCode::INTERNAL_SERVER_ERROR.into_response(),
            _ => return axum::Json(json!({"hello": 1})).into_response(),
        }
    }
    *request.uri_mut() = format!("/{path}").parse().unwrap();
    forward_request(State(state), request).await
}

/// Forwards a request to the node, subject to the network state.
async fn forward_request(State(state): State<Arc<ProxyState>>, request: Request) -> Response {
    let path = request.uri().path().to_owned();
    let is_beacon = request.headers().get("sec-fetch-mode").is_some_and(|mode| mode == "no-cors");
    let is_module = path.starts_with("/sdk/");
    let Some(node) = state.node else { return StatusCode::NOT_FOUND.into_response() };
    let (parts, body) = request.into_parts();
    let body = axum::body::to_bytes(body, 1 << 20).await.unwrap();
    let mode = *state.mode.borrow();
    let content: Value = serde_json::from_slice(&body).unwrap_or_default();
    let incoming = ReceivedRequest {
        path: path.clone(),
        query: parts.uri.query().map(str::to_owned),
        at: Instant::now(),
        body: content,
        response: Value::Null,
        is_canned: false,
    };
    let index = state.record(incoming);
    if mode == ProxyMode::DropRequests && !is_module {
        return StatusCode::BAD_GATEWAY.into_response();
    }
    if let Some(response) = state.take_canned_response(&path) {
        state.requests.lock().unwrap()[index].is_canned = true;
        return response;
    }
    let is_heartbeat = path == "/v1/heartbeats";
    let late = is_heartbeat && !is_beacon && mode == ProxyMode::DelayHeartbeats;
    let slow = (is_heartbeat || path == "/v1/sync") && mode == ProxyMode::DelayResponses;
    let path = parts.uri.path_and_query().map_or("/", |entry| entry.as_str());
    let client = direct_client();
    let mut headers = parts.headers;
    headers.remove(header::HOST);
    let forward = client.request(parts.method, format!("http://{node}{path}")).headers(headers).body(body);
    // A separate task, because a request that was sent arrives even if its page is closed.
    let forwarded = tokio::spawn(async move {
        tokio::time::sleep(state.latency).await;
        state.delay(late).await;
        let response = forward.send().await.unwrap();
        let status = response.status();
        let headers = response.headers().clone();
        let body = response.bytes().await.unwrap();
        state.requests.lock().unwrap()[index].response = serde_json::from_slice(&body).unwrap_or_default();
        state.delay(slow).await;
        if late || slow {
            state.late.fetch_add(1, Ordering::SeqCst);
        }
        (status, headers, Body::from(body)).into_response()
    });
    let response = forwarded.await.unwrap();
    if mode == ProxyMode::DropResponses && !is_module {
        StatusCode::BAD_GATEWAY.into_response()
    } else {
        response
    }
}

impl ProxyState {
    /// Records a request, and returns its index.
    fn record(&self, incoming: ReceivedRequest) -> usize {
        let mut all = self.requests.lock().unwrap();
        all.push(incoming);
        all.len() - 1
    }

    /// Waits until the network state is `Forward`.
    async fn delay(&self, is_delayed: bool) {
        if is_delayed {
            self.delayed.fetch_add(1, Ordering::SeqCst);
            let _ = self.mode.clone().wait_for(|&mode| mode == ProxyMode::Forward).await;
        }
    }

    fn take_canned_response(&self, path: &str) -> Option<Response> {
        let mut canned_responses = self.canned_responses.lock().unwrap();
        let next = canned_responses.iter().position(|(canned_path, _)| *canned_path == path)?;
        let (_, CannedResponse { status, retry_after_s, body }) = canned_responses.remove(next);
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        let exposed = HeaderValue::from_static("retry-after, playmark-heartbeat-interval-ms");
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
        headers.extend(retry_after_s.map(|wait_s| (header::RETRY_AFTER, wait_s.into())));
        let status = StatusCode::from_u16(status).unwrap();
        Some((status, headers, axum::Json(body)).into_response())
    }
}

/// Two minutes of test pattern.
async fn film() -> Bytes {
    static FILM: OnceCell<Bytes> = OnceCell::const_new();
    FILM.get_or_init(encode_film).await.clone()
}

async fn encode_film() -> Bytes {
    let home = tempfile::TempDir::new().unwrap();
    let codec = "-c:v libvpx -deadline realtime -cpu-used 8 -g 10 -b:v 60k";
    ffmpeg(home.path(), &[PATTERN, codec, "-t 120 -cues_to_front 1 -f webm film.webm"]).await;
    std::fs::read(home.path().join("film.webm")).unwrap().into()
}

/// The film for HLS, with all segments in one file.
struct Stream {
    playlist: Bytes,
    segments: Bytes,
}

async fn stream() -> &'static Stream {
    static STREAM: OnceCell<Stream> = OnceCell::const_new();
    STREAM.get_or_init(encode_stream).await
}

/// Leaves out the sound, with which WebKit's GTK port sometimes never finishes a seek.
async fn encode_stream() -> Stream {
    let home = tempfile::TempDir::new().unwrap();
    let codec = "-c:v libx264 -preset ultrafast -pix_fmt yuv420p -g 10";
    let hls = "-f hls -hls_playlist_type vod -hls_segment_type fmp4 -hls_flags single_file film.m3u8";
    ffmpeg(home.path(), &[PATTERN, codec, "-t 120", hls]).await;
    let read = |name| std::fs::read(home.path().join(name)).unwrap().into();
    Stream { playlist: read("film.m3u8"), segments: read("film.m4s") }
}
