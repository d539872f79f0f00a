//! A browser that plays the film, with its site and node.

use harness::{Browser, Node, TokenSigner, claims};
use playmark_core::playback::Claims;
use playmark_util::clock::Clock;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    TestSite,
    test_site::{CannedResponse, ProxyMode},
};

/// Playing time from which nodes store positions without a seek.
const ENGAGED_MS: u64 = 3_000;

pub(super) struct TestPlayer {
    pub(super) browser: Browser,
    pub(super) site: TestSite,
    pub(super) node: Node,
    home: TempDir,
}

impl TestPlayer {
    /// Starts all three, without opening a page.
    pub(super) async fn start() -> Self {
        let (home, node) = Node::start_in_temp_dir().await;
        let site = TestSite::start(Some(node.address)).await;
        Self { browser: Browser::start().await, site, node, home }
    }

    /// Plays up to this position, and waits until the node has acknowledged the samples so far.
    pub(super) async fn start_playing(until_ms: u64) -> Self {
        let player = Self::start().await;
        player.play(until_ms).await;
        player.wait_until_acknowledged().await;
        player
    }

    /// Plays until the node stores the session's positions, which it does after 3 s of playing time.
    ///
    /// The position does not prove that: on a busy machine, the SDK counts less time than the film
    /// has moved.
    pub(super) async fn start_engaged() -> Self {
        let player = Self::start().await;
        player.play(ENGAGED_MS).await;
        player.wait_until_engaged().await;
        player.wait_until_acknowledged().await;
        player
    }

    /// Like `start_playing`, but offline, in a session that was opened in the past.
    pub(super) async fn start_offline(ago_ms: u64, until_ms: u64) -> Self {
        let player = Self::start().await;
        player.set_next_session(&claims("film", Clock::wall().minus_ms(ago_ms)));
        player.browser.open(&player.page()).await;
        player.browser.wait_until("window.session?.id").await;
        player.site.set_mode(ProxyMode::DropRequests);
        player.browser.play_until(until_ms).await;
        player
    }

    /// The next session is opened with these claims.
    pub(super) fn set_next_session(&self, claims: &Claims) {
        self.set_next_session_with_interval(claims, 1_000);
    }

    /// Like `set_next_session`, with this heartbeat interval.
    pub(super) fn set_next_session_with_interval(&self, claims: &Claims, interval_ms: u64) {
        let body = json!({
            "session": claims.session.to_string(), "token": self.signer().sign(claims),
            "anchor_ms": claims.anchor.as_ms(), "expires_ms": claims.expires.as_ms(),
            "heartbeat_interval_ms": interval_ms, "resume": null,
        });
        self.site.respond_once("/v1/sessions", CannedResponse { status: 201, retry_after_s: None, body });
    }

    /// Signs tokens with the node's key.
    pub(super) fn signer(&self) -> TokenSigner {
        TokenSigner::from_home(self.home.path())
    }

    /// Opens the page, and plays up to this position.
    pub(super) async fn play(&self, until_ms: u64) {
        self.browser.play(&self.page(), until_ms).await;
    }

    /// URL of the page that plays the film.
    pub(super) fn page(&self) -> String {
        self.site.page("tv", Some("film"), &[])
    }

    /// URL of a page that plays nothing, and only sends stored samples.
    pub(super) fn idle_page(&self) -> String {
        self.site.page("tv", None, &[])
    }

    /// Waits until nodes have acknowledged all samples and commands.
    pub(super) async fn wait_until_acknowledged(&self) {
        self.browser.wait_until("window.playmark && (playmark.pending === 0 || void playmark.send())").await;
    }

    /// Waits until the node has stored a position.
    pub(super) async fn wait_until_engaged(&self) {
        self.wait_for_resume_point(|point| point["position_ms"].is_u64()).await;
    }

    /// Waits until the resume point has this event.
    pub(super) async fn wait_for_event(&self, event: &str) -> Value {
        self.wait_for_resume_point(|point| point["event"] == event).await
    }

    /// Waits until the resume point meets a condition.
    pub(super) async fn wait_for_resume_point(&self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        self.node.wait_for_resume_point("film", is_wanted).await
    }
}

/// Whether a sample has enough playing time for a node to store it.
pub(super) fn is_engaged(sample: &Value) -> bool {
    sample["played_ms"].as_u64() >= Some(ENGAGED_MS)
}
