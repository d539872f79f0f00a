//! Starts the `WebDriver` server of a browser engine, which in turn starts the browser.

use std::{
    env, io,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::{Command as Program, Stdio},
};

use fantoccini::wd::Capabilities;
use serde_json::json;
use tempfile::TempDir;
use tokio::{
    net::TcpSocket,
    process::{Child, Command},
};

use crate::{direct_client, wait_for};

/// Attempts to start a driver. Chromium's also listens on `::1`, and exits if its port is in use there.
const STARTS_MAX: usize = 5;

/// A browser engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Engine {
    /// Headless Chromium, the only one with the `DevTools` protocol.
    Chromium,
    /// Headless Firefox.
    Firefox,
    /// The GTK port of Safari's engine. It needs a display, such as that of `xvfb-run`.
    WebKit,
}

impl Engine {
    /// The engine that `PLAYMARK_TEST_ENGINE` names, by default Chromium.
    #[expect(clippy::disallowed_methods, reason = "`tests/run` chooses")]
    pub fn selected() -> Self {
        match env::var("PLAYMARK_TEST_ENGINE").as_deref() {
            Err(_) | Ok("chromium") => Self::Chromium,
            Ok("firefox") => Self::Firefox,
            Ok("webkit") => Self::WebKit,
            Ok(other) => panic!("PLAYMARK_TEST_ENGINE must be chromium, firefox or webkit, not {other}"),
        }
    }

    /// The command that starts the driver. The browser keeps its files in `home`.
    fn driver_command(self, home: &Path) -> Command {
        match self {
            Self::Chromium => Command::new("chromedriver"),
            Self::Firefox => {
                let mut command = Command::new("geckodriver");
                command.arg("--profile-root").arg(home);
                command
            }
            Self::WebKit => {
                let mut command = Command::new("WebKitWebDriver");
                // Root usually runs the tests in a container, which may not allow the sandbox's namespaces.
                if rustix::process::geteuid().is_root() {
                    command.env("WEBKIT_DISABLE_SANDBOX_THIS_IS_DANGEROUS", "1");
                }
                command
            }
        }
    }

    fn capabilities(self, home: &Path) -> Capabilities {
        let capabilities = match self {
            Self::Chromium => json!({
                "goog:chromeOptions": { "args": chromium_flags(home) },
                "goog:loggingPrefs": { "browser": "ALL" },
            }),
            Self::Firefox => {
                // When the last page of a site is left, Firefox otherwise aborts its `pagehide` listeners at random.
                let prefs = json!({ "dom.abort_script_on_child_shutdown": false });
                json!({ "moz:firefoxOptions": { "args": ["-headless"], "prefs": prefs } })
            }
            Self::WebKit => json!({}),
        };
        serde_json::from_value(capabilities).expect("they are an object")
    }
}

/// A running driver. Dropping it kills the driver and its browser.
pub(crate) struct WebDriver {
    pub(crate) url: String,
    /// What a client requests to get a browser with an empty profile.
    pub(crate) capabilities: Capabilities,
    process: Child,
    _home: TempDir,
}

impl WebDriver {
    /// Starts the driver of an engine on a free port, and waits until it responds.
    pub(crate) async fn start(engine: Engine) -> Self {
        let home = TempDir::new().expect("the temporary directory is writable");
        for _ in 0..STARTS_MAX {
            let (_reservation, address) = reserve_port().expect("loopback has a free port");
            let mut command = engine.driver_command(home.path());
            command.arg(format!("--port={}", address.port())).kill_on_drop(true);
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            let mut process =
                command.spawn().expect("the `run` script of the tests has installed the driver");
            let url = format!("http://{address}");
            if has_started(&mut process, &url).await {
                return Self { url, capabilities: engine.capabilities(home.path()), process, _home: home };
            }
        }
        panic!("the driver of {engine:?} exits at its start")
    }
}

impl Drop for WebDriver {
    fn drop(&mut self) {
        // The browser is the driver's child, and would outlive it.
        if let Some(driver) = self.process.id() {
            let _ = Program::new("pkill").args(["-KILL", "--parent", &driver.to_string()]).status();
        }
    }
}

/// Binds a socket that never listens, so that only a server can take its port. WebKit's driver cannot choose one.
fn reserve_port() -> io::Result<(TcpSocket, SocketAddr)> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    socket.set_reuseaddr(true)?;
    let address = socket.local_addr()?;
    Ok((socket, address))
}

/// Waits until a driver responds or exits.
async fn has_started(process: &mut Child, url: &str) -> bool {
    let client = direct_client();
    wait_for(async || {
        if !matches!(process.try_wait(), Ok(None)) {
            return Some(false);
        }
        client.get(format!("{url}/status")).send().await.is_ok().then_some(true)
    })
    .await
}

fn chromium_flags(home: &Path) -> Vec<String> {
    let profile = format!("--user-data-dir={}", home.display());
    let flags = [
        "--headless",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--disable-dev-shm-usage",
        // The suggestions of the address bar are pages, whose loading is half the CPU time of a start.
        "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup",
        "--autoplay-policy=no-user-gesture-required",
        "--auto-accept-this-tab-capture",
        "--hide-scrollbars",
        &profile,
    ];
    flags.map(str::to_owned).into()
}
