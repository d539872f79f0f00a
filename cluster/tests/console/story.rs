//! Plays the story of the first screen, and checks where the film resumes.
//!
//! If `STORY_VIDEO` names a file, the test records the story there, for `cluster/demo/record`.

use std::{fs, path::Path};

use serde_json::json;

use crate::{console_test::ConsoleTest, tour::three_regions};

/// Positions in seconds at which the story leaves the phone and the television.
const PHONE_STOP: f64 = 9.0;
const TELEVISION_STOP: f64 = 20.0;
/// Reports are up to a second old, and a loaded machine pauses late.
const TOLERANCE: f64 = 2.5;

#[tokio::test]
async fn the_story_ends_with_three_answers() {
    let test = ConsoleTest::start(("three-regions", &three_regions()), &["--viewers", "50"]).await;
    // The height includes the browser's own bars.
    test.browser.resize(1_280, 863).await;
    test.wait_for_text("#answer", "All is well").await;
    let video = std::env::var_os("STORY_VIDEO");
    if video.is_some() {
        start_recording(&test).await;
    }
    test.click("#story").await;
    test.wait_for_text("#question", "Where the television resumed").await;
    test.wait_for_text("#question", "Where the phone resumed").await;
    for (rule, level, expected) in
        [("playmark", "good", TELEVISION_STOP), ("arrival", "bad", PHONE_STOP), ("clock", "bad", PHONE_STOP)]
    {
        test.wait_for_answer(rule, level).await;
        let position = test.answer(rule).await;
        assert!((position - expected).abs() <= TOLERANCE, "{rule}: {position}, not {expected}");
    }
    test.wait_for_position("phone", TELEVISION_STOP).await;
    test.wait_for_text("#story", "Watch").await;
    test.save_screenshot("story").await;
    if let Some(video) = video {
        save_recording(&test, video.as_ref()).await;
    }

    // A touch stops the story.
    test.click("#story").await;
    test.wait_for_text("#story", "Stop").await;
    test.wait_for_position("phone", 0.5).await;
    let touch = "void document.body.dispatchEvent(new PointerEvent('pointerdown', { bubbles: true }))";
    test.browser.evaluate(touch).await;
    test.wait_for_text("#story", "Watch").await;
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
    fs::write(file, recording.as_str().expect("it is text")).expect("the file is writable");
}
