//! The npm package: what it contains, and that it plays in a browser of 2016.

use axum::{
    Router,
    extract::Path,
    http::{StatusCode, header},
    response::{Html, IntoResponse, Response},
    routing::get,
};
use serde_json::{Value, json};

use super::{TestPlayer, shows::app_folder};

/// `tests/run browser` builds the package there.
const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/clients/javascript/dist");

#[tokio::test]
async fn package_plays_in_chromium_53() {
    let player = TestPlayer::start().await;
    let TestPlayer { browser, site, .. } = &player;
    browser.open(&format!("http://{}/old-browser", site.address)).await;
    browser.wait_until("window.removed").await;
    assert_eq!(browser.evaluate("removed").await, json!([true, true, true, true]));
    player.wait_for_resume_point(|point| point["position_ms"].as_u64() > Some(3_000)).await;
    assert_eq!(browser.evaluate("window.problem").await, json!(null));
}

#[test]
fn installed_package_has_its_texts_and_no_install_script() {
    let installed = app_folder().join("node_modules/playmark");
    let manifest = std::fs::read(installed.join("package.json")).unwrap();
    let manifest: Value = serde_json::from_slice(&manifest).unwrap();
    for script in ["preinstall", "install", "postinstall", "prepare"] {
        assert_eq!(manifest["scripts"][script], Value::Null, "{script}");
    }
    for file in ["README.md", "LICENSE-APACHE", "LICENSE-MIT", "dist/playmark.classic.js"] {
        assert!(installed.join(file).exists(), "{file}");
    }
}

/// The page and the package.
pub(super) fn router() -> Router {
    Router::new()
        .route("/old-browser", get(async || Html(include_str!("old_browser.html"))))
        .route("/package/{file}", get(serve_file))
}

async fn serve_file(Path(file): Path<String>) -> Response {
    match std::fs::read(format!("{PACKAGE}/{file}")) {
        Ok(script) => ([(header::CONTENT_TYPE, "text/javascript")], script).into_response(),
        Err(_) => StatusCode::NOT_FOUND.into_response(),
    }
}
