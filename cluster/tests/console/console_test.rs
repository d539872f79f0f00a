//! A running cluster and a browser that shows its console.

use std::{
    fs,
    path::{Path, PathBuf},
};

use harness::Browser;
use serde_json::{Value, json};

use crate::tool::Tool;

/// A running `cluster up`, and a browser with its console.
pub(crate) struct ConsoleTest {
    pub(crate) tool: Tool,
    pub(crate) browser: Browser,
    screenshots: PathBuf,
}

impl ConsoleTest {
    /// Starts a cluster from a named topology, and opens its console.
    pub(crate) async fn start(topology: (&str, &str), arguments: &[&str]) -> Self {
        let tool = Tool::start(topology, arguments).await;
        let url = fs::read_to_string(tool.dir.join("console.url")).unwrap();
        let screenshots = Path::new(env!("CARGO_TARGET_TMPDIR")).join("console");
        fs::create_dir_all(&screenshots).unwrap();
        let browser = Browser::start().await;
        browser.resize(1_280, 1_400).await;
        browser.open(url.trim()).await;
        browser.wait_until("document.querySelector('#nodes td')").await;
        Self { tool, browser, screenshots }
    }

    pub(crate) async fn save_screenshot(&self, name: &str) {
        let file = self.screenshots.join(format!("{name}.png"));
        fs::write(file, self.browser.screenshot().await).unwrap();
    }

    /// Saves a screenshot of the tour. If `UPDATE` is set, also saves it in `docs/guides/tour`.
    pub(crate) async fn save_tour_screenshot(&self, name: &str) {
        let screenshot = self.browser.screenshot().await;
        let mut directories = vec![self.screenshots.clone()];
        if std::env::var_os("UPDATE").is_some() {
            directories.push(PathBuf::from("../docs/guides/tour"));
        }
        for directory in directories {
            fs::write(directory.join(format!("{name}.png")), &screenshot).unwrap();
        }
    }

    pub(crate) async fn click(&self, selector: &str) {
        let script = format!(
            "void document.querySelector({}).dispatchEvent(new MouseEvent('click', {{ bubbles: true }}))",
            json!(selector)
        );
        self.browser.evaluate(&script).await;
    }

    /// Waits until an element contains `words`.
    pub(crate) async fn wait_for_text(&self, selector: &str, words: &str) {
        let selector = json!(selector);
        let words = json!(words);
        self.browser
            .wait_until(&format!("document.querySelector({selector})?.textContent.includes({words})"))
            .await;
    }

    /// Waits until a link has a state, such as `partitioned`.
    pub(crate) async fn wait_for_link_state(&self, link: &str, state: &str) {
        let link = json!(format!("[data-link=\"{link}\"]"));
        self.browser
            .wait_until(&format!("document.querySelector({link})?.dataset.state === {}", json!(state)))
            .await;
    }

    /// The position of a device's film in seconds.
    pub(crate) async fn playback_position(&self, device: &str) -> f64 {
        self.number(&format!("document.querySelector('[data-device={device}] video:last-child').currentTime"))
            .await
    }

    pub(crate) async fn wait_for_position(&self, device: &str, seconds: f64) {
        let video = format!("document.querySelector('[data-device={device}] video:last-child')");
        self.browser.wait_until(&format!("{video}.currentTime >= {seconds}")).await;
    }

    /// Presses Play, and returns the position in seconds at which the film resumes.
    pub(crate) async fn resume(&self, device: &str) -> f64 {
        let element = format!("document.querySelector('[data-device={device}]').dataset");
        self.browser.evaluate(&format!("void delete {element}.resumedMs")).await;
        self.click(&format!("[data-device={device}] .play")).await;
        self.resumed_position(device).await
    }

    /// Presses Play, and Pause as soon as the device has resumed. Nodes store no position of such a glance.
    pub(crate) async fn glance(&self, device: &str) -> f64 {
        // In one script, because each call to the browser can take seconds on a busy machine.
        let script = format!(
            "const [done] = arguments, device = document.querySelector('[data-device={device}]'); \
             const press = () => device.querySelector('.play').click(); \
             const observer = new MutationObserver(() => {{ \
               if (device.dataset.resumedMs) {{ observer.disconnect(); press(); done(); }} }}); \
             observer.observe(device, {{ attributeFilter: ['data-resumed-ms'] }}); \
             press()"
        );
        self.browser.run(&script).await;
        self.resumed_position(device).await
    }

    /// The position in seconds at which a device has resumed last.
    pub(crate) async fn resumed_position(&self, device: &str) -> f64 {
        let resumed_ms = format!("document.querySelector('[data-device={device}]').dataset.resumedMs");
        self.browser.wait_until(&resumed_ms).await;
        self.number(&format!("Number({resumed_ms})")).await / 1e3
    }

    /// Waits until a device shows a message on its film.
    pub(crate) async fn wait_for_notice(&self, device: &str, words: &str) {
        self.wait_for_text(&format!("[data-device={device}] .notice:not([hidden])"), words).await;
    }

    /// Where the film resumes with one of the rules, in seconds.
    pub(crate) async fn answer(&self, rule: &str) -> f64 {
        self.number(&format!("Number(document.querySelector('[data-rule={rule}]').dataset.ms)")).await / 1e3
    }

    /// Waits until an answer has a level: `good`, `warn` or `bad`.
    pub(crate) async fn wait_for_answer(&self, rule: &str, level: &str) {
        let element = format!("document.querySelector('[data-rule={rule}]')");
        self.browser.wait_until(&format!("{element}.dataset.level === '{level}'")).await;
    }

    async fn number(&self, script: &str) -> f64 {
        self.browser.evaluate(script).await.as_f64().unwrap()
    }
}

/// Accessibility violations that are serious or critical.
pub(crate) async fn accessibility_violations(browser: &Browser) -> Value {
    let path = std::env::var("AXE_JS").expect("AXE_JS names axe.min.js; tests/run fetches it");
    let axe = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let script = format!(
        "{axe}; const done = arguments[arguments.length - 1]; \
             axe.run(document).then(({{ violations }}) => done(violations \
               .filter((it) => ['serious', 'critical'].includes(it.impact)) \
               .map((it) => [it.id, it.help, it.nodes.map((node) => node.html.slice(0, 200))])), (error) => done(String(error)));"
    );
    browser.run(&script).await
}
