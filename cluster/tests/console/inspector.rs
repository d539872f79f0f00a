//! The profile inspector.

use std::fs;

use harness::{Browser, HttpClient, Node, ServeCommand, playmark_in};
use serde_json::json;
use tempfile::TempDir;

use crate::{
    console_test::{ConsoleTest, accessibility_violations},
    partition::TWO_REGIONS,
};

#[tokio::test]
async fn marks_the_chosen_title_and_lists_changes_only_if_there_are_any() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 2_467_000).await;
    node.store_position("nosferatu", 754_000).await;
    let browser = Browser::start().await;
    browser.open(&format!("http://{}/", node.admin_address)).await;
    browser.wait_until("!document.querySelector('#inspector-section').hidden").await;
    submit(&browser, "#inspect-profile", "ada").await;
    browser.wait_until("document.querySelector('.replica')").await;
    let chosen = "[...document.querySelectorAll('.titles [aria-pressed=true]')].map((it) => it.textContent)";
    assert_eq!(browser.evaluate(&format!("{chosen}.length")).await, 1);

    for (title, position) in [("metropolis", "41:07"), ("nosferatu", "12:34")] {
        let buttons = "[...document.querySelectorAll('.titles button')]";
        browser.evaluate(&format!("void {buttons}.find((it) => it.textContent === '{title}').click()")).await;
        browser
            .wait_until(&format!("document.querySelector('.replica')?.textContent.includes('{position}')"))
            .await;
        assert_eq!(browser.evaluate(chosen).await, json!([title]));
    }
    let shows_changes = "document.querySelector('.timeline').checkVisibility()";
    assert_eq!(browser.evaluate(shows_changes).await, false);
    node.store_position("nosferatu", 900_000).await;
    browser.wait_until(shows_changes).await;
}

#[tokio::test]
async fn warns_while_an_answer_names_an_unreachable_region() {
    let test = ConsoleTest::start(("two-regions", TWO_REGIONS), &[]).await;
    let address = fs::read_to_string(test.tool.dir.join("nodes/eu-1/data/http.addr")).unwrap();
    let eu = HttpClient::new(address.trim().parse().unwrap());
    eu.store_position("metropolis", 2_467_000).await;
    submit(&test.browser, "#inspect-profile", "ada").await;
    test.wait_for_text("[data-replica=us-1]", "41:07").await;

    test.tool.run_successfully(&["partition", "eu", "us"]).await;
    test.wait_for_text("[data-replica=us-1][data-level=warn]", "Cannot reach eu").await;
    test.browser.evaluate("void document.querySelector('#inspector-title').scrollIntoView()").await;
    test.save_screenshot("inspector-warning").await;
    assert_eq!(accessibility_violations(&test.browser).await, json!([]), "with a warning");

    submit(&test.browser, "#inspect-profile", "bob").await;
    test.wait_for_text("#inspector", "Cannot reach eu").await;
    submit(&test.browser, "#inspect-profile", "ada").await;

    test.tool.run_successfully(&["heal"]).await;
    test.wait_for_text("[data-replica=us-1]:not([data-level])", "41:07").await;
    test.tool.stop().await;
}

#[tokio::test]
async fn a_key_that_may_not_read_profiles_gets_the_reason_and_no_empty_list() {
    let home = TempDir::new().unwrap();
    let mut entries = String::new();
    for flags in
        ["--name admin --out admin.key --scope admin", "--name tv --out tv.key --scope play --profile *"]
    {
        let args = ["keys", "new"].into_iter().chain(flags.split(' '));
        entries += &playmark_in(home.path(), args).await.expect_success();
    }
    let keys = home.path().join("keys.toml");
    fs::write(&keys, entries).unwrap();
    let read_key = |name| fs::read_to_string(home.path().join(name)).unwrap().trim().to_owned();
    let node = ServeCommand::new(home.path()).with_setting("auth.keys_file", keys).start().await;
    node.with_bearer(&read_key("tv.key")).store_position("metropolis", 2_467_000).await;

    let browser = Browser::start().await;
    browser.open(&format!("http://{}/", node.admin_address)).await;
    browser.wait_until("!document.querySelector('#access').hidden").await;
    submit(&browser, "#credential", &read_key("admin.key")).await;
    browser.wait_until("!document.querySelector('#inspector-section').hidden").await;
    submit(&browser, "#inspect-profile", "ada").await;
    browser.wait_until("document.querySelector('#inspector .warn')?.textContent.includes('scope')").await;
    let text = browser.evaluate("document.querySelector('#inspector').textContent").await.to_string();
    assert!(!text.contains("No titles"), "{text}");

    for (key, reason) in [("wrong", "not accepted"), ("“key”", "contains “")] {
        submit(&browser, "#credential", key).await;
        wait_for_text(&browser, "#detail", reason).await;
    }
}

#[tokio::test]
async fn finds_any_title_and_explains_commands() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_position("a/../b", 754_000).await;
    for number in 0..20 {
        node.store_position(&number.to_string(), 2_467_000).await;
    }
    node.put("/v1/profiles/ada/watched/0", &json!({"watched": true})).await;
    node.put("/v1/profiles/ada/dismissed/1", &json!({"dismissed": true})).await;
    node.store_position("b", 2_467_000).await;
    node.delete("/v1/profiles/ada/titles/b").await;
    let browser = Browser::start().await;
    browser.open(&format!("http://{}/", node.admin_address)).await;
    browser.wait_until("!document.querySelector('#inspector-section').hidden").await;
    submit(&browser, "#inspect-profile", "ada").await;
    wait_for_text(&browser, "#inspector", "the newest 20").await;
    for (title, text) in
        [("a/../b", "12:34"), ("0", "Marked as watched"), ("1", "Removed from"), ("b", "Erased")]
    {
        submit(&browser, "#inspect-title", title).await;
        wait_for_text(&browser, ".replica", text).await;
    }

    node.kill().await;
    wait_for_text(&browser, "#nodes tbody", "unknown").await;
}

async fn wait_for_text(browser: &Browser, selector: &str, text: &str) {
    browser
        .wait_until(&format!("document.querySelector('{selector}')?.textContent.includes('{text}')"))
        .await;
}

/// Enters a text into a field, and submits its form.
async fn submit(browser: &Browser, field: &str, text: &str) {
    let script = format!("field => {{ field.value = '{text}'; field.form.requestSubmit(); }}");
    browser.evaluate(&format!("({script})(document.querySelector('{field}'))")).await;
}
