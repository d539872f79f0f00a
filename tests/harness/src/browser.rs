//! Controls a browser over `WebDriver`.

use std::time::Duration;

use fantoccini::{Client, ClientBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::{Engine, direct_client, web_driver::WebDriver, with_timeout};

/// Only failing tests wait this long. Two loaded cores need seconds to start a browser.
const BROWSER_TIMEOUT: Duration = Duration::from_mins(1);
/// Each poll passes through three processes, and takes milliseconds of CPU time.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The network state of a browser.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Network {
    /// Requests reach their servers.
    Online,
    /// Every request fails at once.
    Offline,
}

/// A browser with an empty profile. Dropping it kills the browser.
pub struct Browser {
    client: Client,
    driver: WebDriver,
}

impl Browser {
    /// Starts a browser of the [selected](Engine::selected) engine.
    pub async fn start() -> Self {
        let driver = WebDriver::start(Engine::selected()).await;
        let mut client = ClientBuilder::new(HttpConnector::new());
        client.capabilities(driver.capabilities.clone());
        let client = client.connect(&driver.url).await.expect("the browser starts");
        Self { client, driver }
    }

    /// Opens a page, and waits until it has loaded.
    pub async fn open(&self, url: &str) {
        self.client.goto(url).await.expect("the page loads");
    }

    /// Sets the size of the page, without the browser's own bars. Only in Chromium.
    pub async fn set_viewport(&self, width: u32, height: u32) {
        let metrics = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.send_devtools_command("Emulation.setDeviceMetricsOverride", metrics).await;
    }

    /// Navigates back in the history.
    pub async fn back(&self) {
        self.client.back().await.expect("the history has a page");
    }

    /// Evaluates an expression in the page.
    pub async fn evaluate(&self, expression: &str) -> Value {
        let script = format!("return {expression}");
        // WebKit's driver would wait forever for a page that hangs.
        let result = with_timeout(self.client.execute(&script, Vec::new())).await;
        result.unwrap_or_else(|error| panic!("{expression}: {error}"))
    }

    /// Waits until an expression is true.
    pub async fn wait_until(&self, expression: &str) {
        let deadline = Instant::now() + BROWSER_TIMEOUT;
        while self.evaluate(&format!("Boolean({expression})")).await != json!(true) {
            let state = "[window.received, window.video?.currentTime, window.video?.error?.message]";
            assert!(
                Instant::now() < deadline,
                "never: {expression}; received {}",
                self.evaluate(state).await
            );
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Opens a page, and plays the film up to this position.
    pub async fn play(&self, url: &str, until_ms: u64) {
        self.open(url).await;
        self.wait_until("window.session?.id").await;
        self.play_until(until_ms).await;
    }

    /// Plays up to this position.
    pub async fn play_until(&self, position_ms: u64) {
        self.evaluate("void video.play()").await;
        self.wait_until(&format!("video.currentTime * 1000 >= {position_ms}")).await;
    }

    /// Plays for this time from the current position, which is later on a busy machine. Returns the
    /// position that the film has then passed.
    pub async fn play_for(&self, duration_ms: u64) -> u64 {
        let until_ms = self.position_ms().await + duration_ms;
        self.play_until(until_ms).await;
        until_ms
    }

    /// Pauses, and waits until the module has handled the event.
    pub async fn pause(&self) {
        self.evaluate("void video.pause()").await;
        self.wait_until("video.pauseHandled").await;
    }

    /// Seeks, and waits until the module has handled the event.
    pub async fn seek(&self, position_s: u64) {
        // `video.seeking` becomes false before the event fires. This listener runs after the module's.
        let listen = "video.addEventListener('seeked', () => (video.seekHandled = true), { once: true })";
        self.evaluate(&format!(
            "void (video.seekHandled = false, {listen}, video.currentTime = {position_s})"
        ))
        .await;
        self.wait_until(&format!("video.seekHandled && !video.seeking && video.currentTime >= {position_s}"))
            .await;
    }

    /// The kinds of all problems that the module has reported.
    pub async fn problems(&self) -> Value {
        self.evaluate("received.filter(([name]) => name === 'problem').map(([, { kind }]) => kind)").await
    }

    /// The samples in the module's database.
    pub async fn stored_samples(&self) -> Vec<Value> {
        serde_json::from_value(self.read_database("samples", "getAll").await).expect("a list")
    }

    /// The keys of the module's other data, such as its cursor.
    pub async fn stored_keys(&self) -> Vec<Value> {
        serde_json::from_value(self.read_database("device", "getAllKeys").await).expect("a list")
    }

    /// Waits until the module's database has a sample that meets a condition.
    pub async fn wait_for_stored_sample(&self, is_wanted: impl Fn(&Value) -> bool) {
        let deadline = Instant::now() + BROWSER_TIMEOUT;
        loop {
            let samples = self.stored_samples().await;
            if samples.iter().any(&is_wanted) {
                return;
            }
            assert!(Instant::now() < deadline, "the wanted sample is never stored: {samples:?}");
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the module's writes have reached its database. Leaving the page could abort them.
    pub async fn wait_for_database_writes(&self) {
        // A transaction that reads starts after all earlier ones that write.
        self.read_database("samples", "count").await;
    }

    /// Calls a method of an object store in the module's database.
    async fn read_database(&self, store: &str, method: &str) -> Value {
        let script = format!(
            "const [done] = arguments;
             indexedDB.open('playmark').onsuccess = ({{ target: {{ result: database }} }}) => {{
               const transaction = database.transaction([...database.objectStoreNames]);
               const request = transaction.objectStore('{store}').{method}();
               request.onsuccess = () => done(request.result);
               database.close();
             }};"
        );
        self.run(&script).await
    }

    /// Switches the browser's network on or off, and waits until the page notices. Only in Chromium.
    pub async fn set_network(&self, network: Network) {
        let offline = network == Network::Offline;
        let conditions =
            json!({"offline": offline, "latency": 0, "downloadThroughput": -1, "uploadThroughput": -1});
        self.send_devtools_command("Network.enable", json!({})).await;
        self.send_devtools_command("Network.emulateNetworkConditions", conditions).await;
        self.wait_until(&format!("navigator.onLine === {}", !offline)).await;
    }

    /// Sends a command of the Chrome `DevTools` protocol, and returns its result.
    pub async fn send_devtools_command(&self, cmd: &str, params: Value) -> Value {
        let session = self.client.session_id().await.expect("the driver responds").expect("a session");
        let url = format!("{}/session/{session}/goog/cdp/execute", self.driver.url);
        let payload = json!({"cmd": cmd, "params": params}).to_string();
        let response = direct_client().post(url).body(payload).send().await.expect("it answers");
        assert!(response.status().is_success(), "{cmd}: {response:?}");
        response.json::<Value>().await.expect("it is JSON")["value"].take()
    }

    /// Position of the film.
    pub async fn position_ms(&self) -> u64 {
        self.evaluate("Math.round(video.currentTime * 1000)").await.as_u64().expect("a number")
    }

    /// Runs an asynchronous script. Returns what the script passes to its last argument.
    pub async fn run(&self, script: &str) -> Value {
        let result = with_timeout(self.client.execute_async(script, Vec::new())).await;
        result.unwrap_or_else(|error| panic!("{script}: {error}"))
    }

    /// Resizes the window.
    pub async fn resize(&self, width: u32, height: u32) {
        self.client.set_window_size(width, height).await.expect("a window has a size");
    }

    /// Takes a screenshot as PNG.
    pub async fn screenshot(&self) -> Vec<u8> {
        self.client.screenshot().await.expect("it can be drawn")
    }

    /// Warnings and errors on the console since the last call. Only in Chromium.
    pub async fn console_errors(&self) -> Vec<String> {
        let session = self.client.session_id().await.expect("the driver responds").expect("a session");
        let url = format!("{}/session/{session}/se/log", self.driver.url);
        let response = direct_client().post(url).body(json!({"type": "browser"}).to_string()).send().await;
        let payload: Value = response.expect("it answers").json().await.expect("it is JSON");
        let entries = payload["value"].as_array().cloned().unwrap_or_else(|| panic!("{payload}"));
        let bad = entries.iter().filter(|entry| entry["level"] == "SEVERE" || entry["level"] == "WARNING");
        bad.map(|entry| entry["message"].to_string()).collect()
    }

    /// Closes the current tab, and switches to an empty one.
    pub async fn close_tab(&self) {
        let page = self.client.window().await.expect("a tab is open");
        let empty = self.client.new_window(true).await.expect("a tab can be opened").handle;
        self.client.switch_to_window(page).await.expect("it is still there");
        self.client.close_window().await.expect("it can be closed");
        self.client.switch_to_window(empty).await.expect("it was opened");
    }
}
