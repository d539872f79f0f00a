//! Two devices on the first screen during a partition of their regions.

use serde_json::json;

use crate::console_test::{ConsoleTest, accessibility_violations};

/// Two regions with a short delay and no simulated viewers, which keeps the test fast.
pub(crate) const TWO_REGIONS: &str = r#"
cluster = "demo"
[[regions]]
name = "eu"
[[regions]]
name = "us"
[[links]]
from = "eu"
to = "us"
delay_ms = 20
"#;

#[tokio::test]
async fn resumes_on_the_other_side_after_a_partition() {
    let test = ConsoleTest::start(("two-regions", TWO_REGIONS), &[]).await;
    test.wait_for_link_state("eu us", "up").await;
    let button_positions = "JSON.stringify([...document.querySelectorAll('main button')].filter((it) => it.offsetParent).map((it) => \
        [it.getBoundingClientRect().x, it.getBoundingClientRect().y + scrollY].map(String)).slice(0, 8))";
    let before = test.browser.evaluate(button_positions).await;

    test.click("[data-device=television] .play").await;
    test.wait_for_position("television", 4.5).await;
    test.wait_for_text("[data-device=television] .status", "started at 0:00").await;
    test.click("#link").await;
    test.wait_for_link_state("eu us", "partitioned").await;
    test.wait_for_text("#log", "partitioned eu→us, us→eu").await;
    test.wait_for_text("#answer", "Partitioned links: eu–us").await;

    // `us` lacks the latest position. A player can get it from `eu`, until that is isolated from players too.
    let partitioned_at = test.playback_position("television").await;
    test.wait_for_position("television", partitioned_at + 6.0).await;
    test.wait_for_text("#question", "All three make a fallback read").await;
    test.wait_for_answer("playmark", "good").await;
    test.wait_for_answer("arrival", "good").await;
    test.click("#players").await;
    test.wait_for_text("[data-device=television] .status", "no response").await;
    test.wait_for_text("[data-rule=playmark] .verdict", "with warning").await;
    test.wait_for_answer("arrival", "warn").await;
    assert!(test.answer("playmark").await <= partitioned_at, "us lacks the latest position");
    test.click("#players").await;
    test.wait_for_text("[data-device=television] .status", "reconnected").await;
    test.browser.wait_until("Number.parseFloat(document.querySelector('#lag').textContent) > 0").await;
    test.save_screenshot("partition").await;

    test.click("[data-device=television] .play").await;
    let left = test.playback_position("television").await;
    test.click("#link").await;
    test.wait_for_text("#log", "healed eu→us").await;
    test.wait_for_text("#log", "all regions converged").await;
    test.wait_for_link_state("eu us", "up").await;
    test.wait_for_text("#lag", "0 ms").await;
    test.wait_for_text("#answer", "All is well").await;
    let right = test.resume("phone").await;
    assert!((right - left).abs() <= 1.5, "left at {left}, right resumes at {right}");

    // The field already has the profile of the first screen.
    test.click("#inspect").await;
    test.wait_for_text("[data-replica=us-1]", "won").await;
    test.wait_for_text("[data-replica=eu-1]", "won").await;
    // The film plays, so changes arrive at each replica.
    let rows = "document.querySelectorAll('.timeline tbody tr').length";
    test.browser.wait_until(&has_three_events("eu-1")).await;
    test.browser.wait_until(&has_three_events("us-1")).await;
    assert!(test.browser.evaluate(rows).await.as_f64().unwrap() <= 30.0, "the oldest rows are removed");
    test.browser.evaluate("void document.querySelector('#inspector-title').scrollIntoView()").await;
    test.save_screenshot("healed").await;
    assert_eq!(accessibility_violations(&test.browser).await, json!([]), "with an inspected viewer");
    assert_eq!(test.browser.evaluate(button_positions).await, before, "buttons stay where they are");
    assert_eq!(test.browser.console_errors().await, Vec::<String>::new());
    test.tool.stop().await;
}

/// Returns a script that checks whether the timeline names a node three times.
fn has_three_events(name: &str) -> String {
    format!(
        "[...document.querySelectorAll('.timeline tbody tr')].filter((it) => it.textContent.includes('{name}')).length >= 3"
    )
}
