//! The layout of each kind of console, on a laptop and on a phone.

use std::fs;

use harness::{Browser, Node, ServeCommand, direct_client};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;

use crate::{
    console_test::{ConsoleTest, accessibility_violations},
    tour::three_regions,
};

/// Width and height of the page on screens of 1366 × 768 and 390 × 844, without the browser's bars.
const VIEWPORTS: [(u32, u32); 2] = [(1_366, 650), (390, 740)];

/// The parts that explain the demo and show its result.
const STAGE: &str = "'#summary', '#story', '#caption', '.play', '#world svg', '#link', '#players', '.answer'";

#[tokio::test]
async fn the_consoles_of_a_cluster_fit_a_laptop_and_a_phone() {
    let test = ConsoleTest::start(("three-regions", &three_regions()), &["--viewers", "10"]).await;
    let browser = &test.browser;
    check_stage(browser).await;
    browser.wait_until("!document.querySelector('#viewers').hidden").await;
    check_sections(
        browser,
        &["stage", "inspector-section", "traffic", "nodes-section", "viewers", "network"],
    )
    .await;
    let figures = "[...document.querySelectorAll('#viewers dd')].filter((it) => it.checkVisibility()).length";
    assert_eq!(browser.evaluate(figures).await, 4, "the other figures are folded away");

    // A partition has the longest texts, also in the header.
    test.click("[data-device=television] .play").await;
    test.wait_for_position("television", 4.5).await;
    test.click("#link").await;
    test.wait_for_text("#question", "All three make a fallback read").await;
    test.wait_for_text("#answer", "isolated").await;
    check_stage(browser).await;

    test.click("[data-device=television] .play").await;
    test.click("#players").await;
    test.wait_for_text("#answer", "Players cannot reach").await;
    test.glance("phone").await;
    test.wait_for_notice("phone", "Cannot reach").await;
    check_stage(browser).await;
    test.save_screenshot("phone-warning").await;
    assert_eq!(accessibility_violations(browser).await, json!([]), "with a warning");

    test.click("#link").await;
    test.wait_for_answer("playmark", "good").await;
    test.click("#inspect").await;
    test.wait_for_text("[data-replica=eu-1]", "won").await;
    check_stage(browser).await;
    check_links(browser).await;

    let address = fs::read_to_string(test.tool.dir.join("nodes/eu-1/data/admin.addr")).unwrap();
    browser.open(&format!("http://{}/console", address.trim())).await;
    browser.wait_until("document.querySelector('#links td')").await;
    check_layout(browser, "layout.outsideFirstScreen('#inspect')").await;
    check_sections(browser, &["inspector-section", "traffic", "nodes-section", "network"]).await;
    assert_eq!(accessibility_violations(browser).await, json!([]));
    test.tool.stop().await;
}

#[tokio::test]
async fn a_node_without_data_shows_requests_that_work() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let browser = Browser::start().await;
    browser.open(&first_page(&node)).await;
    browser.wait_until("document.querySelector('#first-write').textContent").await;
    check_layout(&browser, "layout.outsideFirstScreen('#first-write')").await;
    check_sections(&browser, &["start"]).await;
    check_links(&browser).await;
    assert_eq!(accessibility_violations(&browser).await, json!([]));

    paste(&browser, "#first-write", &node).await;
    browser.wait_until("document.querySelector('#start-state').textContent.includes('has data')").await;
    let resume_point = paste(&browser, "#first-read", &node).await;
    assert!(resume_point.contains(r#""position_ms":2467000"#), "{resume_point}");
    browser.evaluate("void document.querySelector('#inspect').click()").await;
    browser.wait_until("document.querySelector('.replica')?.textContent.includes('41:07')").await;
    check_layout(&browser, "[]").await;

    // With data, the inspector comes first. A single node needs no map.
    browser.open(&first_page(&node)).await;
    browser.wait_until("document.querySelector('#nodes td')").await;
    check_layout(&browser, "layout.outsideFirstScreen('#inspect')").await;
    check_sections(&browser, &["inspector-section", "traffic", "nodes-section"]).await;
    assert_eq!(browser.console_errors().await, Vec::<String>::new());
}

#[tokio::test]
async fn a_node_with_authentication_asks_for_a_credential_first() {
    let home = TempDir::new().unwrap();
    let keys = home.path().join("keys.toml");
    fs::write(&keys, "").unwrap();
    let node = ServeCommand::new(home.path()).with_setting("auth.keys_file", keys).start().await;
    let browser = Browser::start().await;
    browser.open(&first_page(&node)).await;
    browser.wait_until("!document.querySelector('#access').hidden").await;
    check_layout(&browser, "layout.outsideFirstScreen('#credential')").await;
    check_sections(&browser, &["access"]).await;
    assert_eq!(accessibility_violations(&browser).await, json!([]));
}

fn first_page(node: &Node) -> String {
    format!("http://{}/", node.admin_address)
}

async fn check_stage(browser: &Browser) {
    check_layout(browser, &format!("[...layout.outsideFirstScreen({STAGE}), ...layout.stageFaults()]")).await;
}

/// Checks each viewport for the faults of any page, and for those that the expression lists.
async fn check_layout(browser: &Browser, more_faults: &str) {
    browser.evaluate(&format!("(() => {{ {} }})()", include_str!("layout.js"))).await;
    // On a busy machine, the first rows of a table arrive after the page.
    let tables = "[...document.querySelectorAll('tbody')].filter((it) => it.checkVisibility())";
    browser.wait_until(&format!("{tables}.every((it) => it.textContent.trim())")).await;
    for (width, height) in VIEWPORTS {
        browser.set_viewport(width, height).await;
        // The map follows a new width a frame later.
        let map = "document.querySelector('#map')";
        let is_drawn =
            format!("!{map}.clientWidth || {map}.firstChild.viewBox.baseVal.width === {map}.clientWidth");
        browser.wait_until(&format!("innerWidth === {width} && ({is_drawn})")).await;
        let faults = browser.evaluate(&format!("[...layout.faults(), ...{more_faults}]")).await;
        assert_eq!(faults, json!([]), "{width} × {height}");
    }
}

/// Checks which sections are visible, in which order. Call [`check_layout`] first.
async fn check_sections(browser: &Browser, expected: &[&str]) {
    assert_eq!(browser.evaluate("layout.sections()").await, json!(expected));
}

/// Checks that the page links the API and the SDK, and that all its links work.
async fn check_links(browser: &Browser) {
    let urls = browser.evaluate("[...document.links].map((link) => link.href)").await;
    let urls: Vec<String> = serde_json::from_value(urls).unwrap();
    for path in ["/openapi.json", "/sdk/playmark.js"] {
        assert!(urls.iter().any(|url| url.ends_with(path)), "{path}: {urls:?}");
    }
    for url in urls {
        assert_eq!(direct_client().get(&url).send().await.unwrap().status(), 200, "{url}");
    }
}

/// Runs a command of the page in a shell, and returns its output.
async fn paste(browser: &Browser, selector: &str, node: &Node) -> String {
    let command = browser.evaluate(&format!("document.querySelector('{selector}').textContent")).await;
    let command = command.as_str().unwrap();
    assert!(command.contains(&format!("http://{}/v1/", node.address)), "{command}");
    let output = Command::new("sh").args(["-c", command]).output().await.unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}
