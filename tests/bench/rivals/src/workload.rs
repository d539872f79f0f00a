//! The workload behind all figures of speed: many sessions that send what the JavaScript SDK sends.
//!
//! A few sessions would flatter any store, because all its caches hit, and peers merge only the last of
//! many writes. So there are 100,000 sessions, each with its own profile and token, and they report in
//! random order.

use std::{
    fmt::Write,
    time::{Duration, Instant},
};

/// Number of sessions that play at the same time.
pub(crate) const SESSIONS: usize = 100_000;

/// Number of connections of players, as a load balancer would keep them. Each has one request in flight.
pub(crate) const CONNECTIONS: usize = 256;

/// The origin of the page with the player.
pub(crate) const PAGE_ORIGIN: &str = "https://tv.example";

/// Number of titles that the sessions play.
const TITLES: u64 = 20_000;

/// Maximum size of a request's body at a node.
const BODY_BYTES_MAX: usize = 64 * 1024;

/// Time between two samples of the SDK.
const SAMPLE_INTERVAL_MS: u64 = 1_000;

/// What Chromium adds to a request of a page.
const BROWSER_HEADERS: &str = "Host: localhost\r\n\
    User-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36\r\n\
    Accept: */*\r\n\
    Sec-Fetch-Site: cross-site\r\n\
    Sec-Fetch-Mode: cors\r\n\
    Sec-Fetch-Dest: empty\r\n\
    Accept-Encoding: gzip, deflate, br, zstd\r\n\
    Accept-Language: en-US,en;q=0.9\r\n";

/// One viewer who plays one title.
pub(crate) struct Session {
    /// A UUID, as most services have.
    pub(crate) profile: String,
    pub(crate) content: String,
    /// Empty until the session is open.
    pub(crate) token: String,
    /// The line of the head with its login, or empty.
    pub(crate) authorization: String,
    /// When the token was requested.
    opened_at: Instant,
    /// The position of the last heartbeat.
    pub(crate) position_ms: u64,
    start_position_ms: u64,
    seq: u64,
}

impl Session {
    /// The viewer with this number. Its ids and its position have no relation to those of its neighbours.
    pub(crate) fn new(number: usize) -> Self {
        let high = scramble(number as u64);
        let low = scramble(high);
        let mut profile = format!("{high:016x}{low:016x}");
        for dash in [8, 13, 18, 23] {
            profile.insert(dash, '-');
        }
        Self {
            profile,
            content: format!("tt{:07}", low % TITLES),
            token: String::new(),
            authorization: String::new(),
            opened_at: Instant::now(),
            position_ms: 0,
            // Past the first 90 s, so that each position counts.
            start_position_ms: 100_000 + high % 3_000_000,
            seq: 0,
        }
    }

    /// The request that opens the session. Send it immediately.
    pub(crate) fn open_request(&mut self) -> String {
        self.opened_at = Instant::now();
        let Self { profile, content, .. } = self;
        let body = format!(r#"{{"profile":"{profile}","content":"{content}","device":"Chrome on Linux"}}"#);
        post("/v1/sessions", "application/json", &self.authorization, &body)
    }

    /// The SDK's request with the last `samples` samples. It takes one each second, and sends them at the
    /// interval that the node requests.
    pub(crate) fn heartbeat_request(&mut self, samples: u64, event: &str) -> String {
        let mut body = String::from("[");
        for age in (0..samples).rev() {
            self.write_sample(&mut body, age * SAMPLE_INTERVAL_MS, event);
            body.push(if age == 0 { ']' } else { ',' });
        }
        post("/v1/heartbeats", "text/plain", "", &body)
    }

    /// When it took its last sample.
    pub(crate) fn reported_at(&self) -> Instant {
        self.opened_at + Duration::from_millis(self.position_ms.saturating_sub(self.start_position_ms))
    }

    /// The request for its resume point.
    pub(crate) fn resume_request(&self) -> String {
        let Self { profile, content, authorization, .. } = self;
        let path = format!("/v1/profiles/{profile}/resume-points/{content}");
        format!("GET {path} HTTP/1.1\r\n{BROWSER_HEADERS}{authorization}Origin: {PAGE_ORIGIN}\r\n\r\n")
    }

    /// Appends a sample with the members of `toHeartbeat` in `src/clients/javascript/js/sample.js`.
    fn write_sample(&mut self, body: &mut String, age_ms: u64, event: &str) {
        let sent_elapsed_ms = u64::try_from(self.opened_at.elapsed().as_millis()).expect("a run is short");
        let elapsed_ms = sent_elapsed_ms.saturating_sub(age_ms);
        // Sessions store nothing in their first three seconds.
        let played_ms = 3_000 + elapsed_ms;
        self.seq += 1;
        self.position_ms = self.start_position_ms + elapsed_ms;
        let Self { token, seq, position_ms, .. } = self;
        write!(
            body,
            r#"{{"token":"{token}","seq":{seq},"elapsed_ms":{elapsed_ms},"position_ms":{position_ms},"duration_ms":7200000,"event":"{event}","rate":1,"played_ms":{played_ms},"deliberate":false,"sent_elapsed_ms":{sent_elapsed_ms}}}"#
        )
        .expect("a string has room");
    }
}

/// A gateway's request with one heartbeat each of as many sessions as fit. Returns it with their number.
pub(crate) fn batch_request(sessions: &mut [Session]) -> (String, usize) {
    let mut body = String::with_capacity(BODY_BYTES_MAX);
    let mut count = 0;
    for session in sessions {
        // The members beside the token have less than 200 bytes.
        if body.len() + session.token.len() + 200 > BODY_BYTES_MAX {
            break;
        }
        session.write_sample(&mut body, 0, "playing");
        body.push('\n');
        count += 1;
    }
    (post("/v1/heartbeats", "application/x-ndjson", "", &body), count)
}

/// Puts sessions into a random order (Fisher and Yates).
pub(crate) fn shuffle(sessions: &mut [Session], seed: u64) {
    let mut random = seed;
    for last in (1..sessions.len()).rev() {
        random = scramble(random);
        let other = usize::try_from(random % (last as u64 + 1)).expect("it is an index");
        sessions.swap(last, other);
    }
}

fn post(path: &str, content_type: &str, authorization: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "POST {path} HTTP/1.1\r\n{BROWSER_HEADERS}{authorization}Origin: {PAGE_ORIGIN}\r\nContent-Type: {content_type}\r\n\
         Content-Length: {length}\r\n\r\n{body}"
    )
}

/// A step of `SplitMix64` (Steele et al. 2014).
fn scramble(number: u64) -> u64 {
    let mut bits = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
