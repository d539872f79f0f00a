//! Sessions of which one or two requests fail, each at another place.

use harness::{title_path, wait_until};

use super::TestPlayer;

/// All sessions follow one film. Timeouts are a fifth, so that the test takes seconds.
pub(super) const PAGE: &str = r#"<!doctype html><title>Faults</title>
<video id="video" src="/film.webm" muted></video>
<script type="module">
  import { Playmark } from "/sdk/playmark.js";
  const setTimer = setTimeout.bind(window);
  window.setTimeout = (callback, ms) => setTimer(callback, ms >= 4_000 ? ms / 5 : ms);
  window.players = {};
  for (const fault of ["slow", "hanging", "garbled"]) {
    for (const first of [0, 1, 2, 3]) {
      for (const last of [first, first + 1]) {
        const profile = `${fault}-${first}-${last}`;
        const servers = [`${location.origin}/faults/${profile}`];
        players[profile] = new Playmark({ profile, servers, database: profile });
        // An element has one session, so each gets its own view of the element.
        const get = (_, name) => video[name]?.bind?.(video) ?? video[name];
        const set = (_, name, value) => Reflect.set(video, name, value);
        players[profile].attach(new Proxy({}, { get, set }), "film");
      }
    }
  }
</script>
"#;

#[tokio::test]
async fn everything_played_arrives_whichever_request_fails() {
    let TestPlayer { browser, site, node, .. } = &TestPlayer::start().await;
    browser.open(&format!("http://{}/faults", site.address)).await;
    browser.play_until(10_000).await;
    let keys = browser.evaluate("Object.keys(players)").await;
    let profiles: Vec<String> = serde_json::from_value(keys).unwrap();
    assert_eq!(profiles.len(), 24);
    for profile in &profiles {
        let path = title_path("resume-points", profile, "film");
        wait_until(async || {
            let point = node.get_json(&path).await;
            point["position_ms"].as_u64() > Some(10_000)
        })
        .await;
    }
    browser.evaluate("void video.pause()").await;
    let is_all_sent = "Object.values(players).every((player) => player.pending === 0 || void player.send())";
    browser.wait_until(is_all_sent).await;
}
