//! Plays the story of the first screen, and checks where the film resumes.
//!
//! If `STORY_VIDEO` names a file, the test records the story there, for `cluster/demo/record`.

use std::{fs, path::Path};

use serde::Deserialize;
use serde_json::json;

use crate::{console_test::ConsoleTest, partition::TWO_REGIONS, tour::three_regions};

/// Reports are up to a second old, and a loaded machine pauses late.
const TOLERANCE: f64 = 2.5;

/// Collects a [`Step`] each time that a device resumes. The test could miss one, because the story goes on.
const RECORD_STEPS: &str = "window.steps = [], void new MutationObserver(([{ target }]) => { \
    if (!target.dataset.resumedMs) return; \
    const other = [...document.querySelectorAll('.device')].find((it) => it !== target); \
    steps.push({ \
      resumed_s: target.dataset.resumedMs / 1e3, \
      other_s: other.querySelector('video:last-child').currentTime, \
      notice: target.querySelector('.notice:not([hidden])')?.textContent ?? '', \
      link: document.querySelector('#world svg').dataset.state, \
      arrow_from: [...document.querySelectorAll('.device')].find((it) => { \
        const frame = it.querySelector('.frame').getBoundingClientRect(); \
        const { left, right } = document.querySelector('#fallback-read circle').getBoundingClientRect(); \
        const isShown = document.querySelector('#fallback-read').dataset.outcome; \
        return isShown && left < frame.right && right > frame.left; \
      })?.dataset.device ?? '', \
      levels: [...document.querySelectorAll('.answer')].map((it) => it.dataset.level ?? ''), \
    }); \
  }).observe(document.querySelector('#devices'), { subtree: true, attributeFilter: ['data-resumed-ms'] })";

/// The stage when a device has resumed.
#[derive(Debug, Deserialize)]
struct Step {
    resumed_s: f64,
    /// Position at which the other device has stopped.
    other_s: f64,
    notice: String,
    link: String,
    /// Device at which the arrow of a fallback read starts. Empty without an arrow.
    arrow_from: String,
    /// Levels of the three answers.
    levels: Vec<String>,
}

#[tokio::test]
async fn the_story_shows_the_fallback_read_the_warning_and_the_convergence() {
    let test = ConsoleTest::start(("three-regions", &three_regions()), &["--viewers", "10"]).await;
    // The height includes the browser's own bars.
    test.browser.resize(1_280, 863).await;
    test.wait_for_text("#answer", "All is well").await;
    let video = std::env::var_os("STORY_VIDEO");
    if video.is_some() {
        start_recording(&test).await;
    }
    test.browser.evaluate(RECORD_STEPS).await;
    test.click("#story").await;
    // One by one, because the whole story takes longer than a wait.
    for count in 1..=4 {
        test.browser.wait_until(&format!("window.steps.length >= {count}")).await;
    }
    let steps = test.browser.evaluate("window.steps").await;
    let [_, fallback, warning, healed]: [Step; 4] = serde_json::from_value(steps).unwrap();

    // The link is partitioned, and the television still resumes where the phone stopped.
    let phone_stop = fallback.other_s;
    assert!(fallback.link == "partitioned" && fallback.notice.starts_with("Moved from"), "{fallback:?}");
    assert!((fallback.resumed_s - phone_stop).abs() <= TOLERANCE, "{fallback:?}");
    assert_eq!(fallback.arrow_from, "television");
    assert_eq!(fallback.levels, ["good"; 3]);

    let television_stop = warning.other_s;
    assert!(television_stop > phone_stop + 2.0 * TOLERANCE, "{warning:?}");
    assert!(warning.notice.starts_with("Cannot reach Frankfurt"), "{warning:?}");
    assert_eq!(warning.arrow_from, "phone");
    assert!((warning.resumed_s - phone_stop).abs() <= TOLERANCE, "{warning:?}");

    assert!(healed.link == "up" && healed.notice.is_empty() && healed.arrow_from.is_empty(), "{healed:?}");
    assert!((healed.resumed_s - television_stop).abs() <= TOLERANCE, "{healed:?}");
    assert_eq!(healed.levels, ["good", "bad", "bad"]);
    for rule in ["arrival", "clock"] {
        let position = test.answer(rule).await;
        assert!((position - phone_stop).abs() <= TOLERANCE, "{rule}: {position}, not {phone_stop}");
    }
    test.wait_for_position("phone", television_stop).await;
    test.wait_for_text("#story", "Watch").await;
    test.save_screenshot("story").await;
    if let Some(video) = video {
        save_recording(&test, video.as_ref()).await;
    }

    assert_eq!(test.browser.console_errors().await, Vec::<String>::new());
    test.tool.stop().await;
}

#[tokio::test]
async fn the_story_starts_a_killed_node_survives_scrolling_and_heals_when_it_is_stopped() {
    let test = ConsoleTest::start(("two-regions", TWO_REGIONS), &[]).await;
    test.tool.run_successfully(&["kill", "eu"]).await;
    test.wait_for_text("#answer", "is down").await;
    test.click("#story").await;
    test.wait_for_text("#link", "Heal").await;
    test.browser
        .evaluate("void document.body.dispatchEvent(new WheelEvent('wheel', { bubbles: true }))")
        .await;
    test.wait_for_text("#story", "Stop").await;
    test.click("#story").await;
    test.wait_for_text("#link", "Partition").await;
    test.wait_for_text("#caption", "The demo has stopped").await;
    test.tool.stop().await;
}

#[tokio::test]
async fn the_cards_follow_a_seek_and_the_end_of_the_film() {
    let test = ConsoleTest::start(("two-regions", TWO_REGIONS), &[]).await;
    test.resume("phone").await;
    test.click("[data-device=phone] [aria-label='10 seconds forward']").await;
    test.wait_for_position("phone", 11.0).await;
    let resumed_s = test.resume("television").await;
    test.wait_for_position("television", resumed_s + 2.0 * TOLERANCE).await;
    assert!(test.resume("phone").await > resumed_s + TOLERANCE);

    let video = "document.querySelector('[data-device=phone] video:last-child')";
    test.browser.evaluate(&format!("void ({video}.currentTime = {video}.duration - 1)")).await;
    test.wait_for_text("[data-rule=playmark][data-level=good]", "starts over").await;
    assert_eq!(test.browser.console_errors().await, Vec::<String>::new());
    test.tool.stop().await;
}

/// Records the tab.
async fn start_recording(test: &ConsoleTest) {
    let script = "navigator.mediaDevices.getDisplayMedia({ video: { width: 960, frameRate: 10 }, preferCurrentTab: true }) \
        .then((stream) => (window.recorder = new MediaRecorder(stream, { videoBitsPerSecond: 8e6 })).start())";
    let parameters = json!({"expression": script, "userGesture": true, "awaitPromise": true});
    test.browser.send_devtools_command("Runtime.evaluate", parameters).await;
}

/// Writes the recording as `WebM` in Base64.
async fn save_recording(test: &ConsoleTest, file: &Path) {
    let script = "const [done] = arguments, reader = new FileReader(); \
        reader.onload = () => done(reader.result.split(',')[1]); \
        recorder.ondataavailable = ({ data }) => reader.readAsDataURL(data); \
        recorder.stop()";
    let recording = test.browser.run(script).await;
    fs::write(file, recording.as_str().unwrap()).unwrap();
}
