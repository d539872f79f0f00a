//! The console with a screen reader, with only a keyboard, and with reduced motion.

use serde_json::{Value, json};

use crate::{
    console_test::{ConsoleTest, accessibility_violations},
    partition::TWO_REGIONS,
};

/// Roles and names of everything that gets the focus, in this order.
const FOCUS_ORDER: [&str; 19] = [
    "link Skip to operations",
    "link Operations",
    "button Switch to dark",
    "button Watch the demo (45 s)",
    "button Play on the phone",
    "button Partition regions",
    "button Block players",
    "button Play on the TV",
    "textbox Profile",
    "textbox Title",
    "button Inspect",
    "region Table of nodes",
    "button eu and us: up; press to partition",
    "button Heal all",
    "button Check consistency",
    "region Table of links",
    "link HTTP API (OpenAPI)",
    "link JavaScript SDK",
    "link SDK types",
];

impl ConsoleTest {
    async fn press_key(&self, key: &str) {
        let (code, text) = if key == "Enter" { (13, "\r") } else { (9, "") };
        for (kind, text) in [("keyDown", text), ("keyUp", "")] {
            let event = json!({"type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text});
            self.browser.send_devtools_command("Input.dispatchKeyEvent", event).await;
        }
    }

    /// Waits until screen readers have got a text that contains `words`.
    async fn wait_for_announcement(&self, words: &str) {
        self.browser
            .wait_until(&format!("window.announcements?.some((it) => it.includes({}))", json!(words)))
            .await;
    }

    /// Role and name of the focused element, as screen readers get them.
    async fn focused_element(&self) -> String {
        let tree = self.browser.send_devtools_command("Accessibility.getFullAXTree", json!({})).await;
        // The page itself comes first.
        let node = tree["nodes"].as_array().unwrap().iter().rfind(|node| is_focused(node)).unwrap();
        [&node["role"], &node["name"]].map(|it| it["value"].as_str().unwrap_or_default()).join(" ")
    }
}

#[tokio::test]
async fn has_no_serious_accessibility_violations() {
    let test = ConsoleTest::start(("two-regions", TWO_REGIONS), &[]).await;
    test.wait_for_link_state("eu us", "up").await;
    for (name, width, height) in [("light", 1_440, 900), ("dark", 1_440, 900), ("phone", 390, 844)] {
        if name == "dark" {
            test.click("#theme").await;
        }
        test.browser.set_viewport(width, height).await;
        test.save_screenshot(name).await;
        assert_eq!(accessibility_violations(&test.browser).await, json!([]), "{name}");
        let wide = test
            .browser
            .evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth");
        assert_eq!(wide.await, json!(0), "{name}: the page itself does not scroll sideways");
    }
    test.tool.stop().await;
}

#[tokio::test]
async fn works_with_a_screen_reader_and_a_keyboard() {
    let test = ConsoleTest::start(("two-regions", TWO_REGIONS), &[]).await;
    test.wait_for_link_state("eu us", "up").await;
    for expected in FOCUS_ORDER {
        test.press_key("Tab").await;
        assert_eq!(test.focused_element().await, expected);
    }

    // Numbers change every second, so nothing else may announce its changes.
    let live =
        "document.querySelectorAll('[aria-live], [role=status], [role=log], [role=alert], output').length";
    assert_eq!(test.browser.evaluate(live).await, 1);
    let record = "void new MutationObserver(([{ target }]) => \
        (window.announcements ??= []).push(target.textContent)).observe(document.querySelector('#announcement'), { childList: true })";
    test.browser.evaluate(record).await;
    test.browser.evaluate("document.querySelector('#link').focus()").await;
    test.press_key("Enter").await;
    test.wait_for_announcement("The regions cannot reach each other").await;
    assert_eq!(test.focused_element().await, "button Heal the link");
    test.press_key("Enter").await;
    test.wait_for_announcement("The regions are catching up").await;

    let features = json!({"features": [{"name": "prefers-reduced-motion", "value": "reduce"}]});
    test.browser.send_devtools_command("Emulation.setEmulatedMedia", features).await;
    // Some may have started before.
    test.browser.wait_until("document.getAnimations().length === 0").await;
    let count_animations = "void setInterval(() => (window.animations = \
        Math.max(window.animations ?? 0, document.getAnimations().length)), 20)";
    test.browser.evaluate(count_animations).await;
    test.browser.evaluate("document.querySelector('#story').focus()").await;
    test.press_key("Enter").await;
    test.wait_for_announcement("Watch on the phone").await;
    test.wait_for_position("phone", 3.0).await;
    assert_eq!(test.browser.evaluate("window.animations").await, 0);
    test.press_key("Tab").await;
    test.wait_for_text("#story", "Watch").await;
    test.tool.stop().await;
}

fn is_focused(node: &Value) -> bool {
    let properties = node["properties"].as_array().into_iter().flatten();
    properties.into_iter().any(|it| it["name"] == "focused" && it["value"]["value"] == true)
}
