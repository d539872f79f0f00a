//! Media elements that play advertisements and several titles, in six players.

use std::ffi::OsStr;

use axum::{
    Router,
    extract::{Path, RawQuery},
    http::{HeaderMap, StatusCode, header},
    response::{Html, IntoResponse, Response},
    routing::get,
};
use harness::title_path;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::OnceCell;

use super::{
    TestPlayer,
    encoder::{H264_WITH_SOUND, PATTERN, ffmpeg},
    streams::players_folder,
    test_site::serve_range,
};

const PLAYERS: [&str; 6] = ["plain", "hls", "shaka", "videojs", "dash", "vidstack"];
const ORDERS: [&str; 2] = ["attach-first", "load-first"];

/// Names and lengths of the files.
const MEDIA: [(&str, u32); 3] = [("ad", 6), ("film", 120), ("next", 120)];

const EXAMPLES_PAGE: &str =
    r#"<!doctype html><title>Examples</title><script type="module" src="/bundles/examples.js"></script>"#;

/// A part of Vidstack that it loads from another site.
const VIDSTACK_ICONS: &str = "https://cdn.jsdelivr.net/npm/media-icons@1.1.5/dist/cdn.js/+esm";

#[tokio::test]
async fn every_player_resumes_and_reports_only_the_title() {
    media().await; // players do not wait for the encoder
    let TestPlayer { browser, site, node, .. } = &TestPlayer::start().await;
    for player in PLAYERS {
        for order in ORDERS {
            for (title, position_ms) in [("film", 60_000), ("next", 30_000)] {
                let path = title_path("resume-points", "ada", &format!("{title}-{player}-{order}"));
                let stored = json!({"position_ms": position_ms, "duration_ms": 120_000});
                assert!(node.put(&path, &stored).await.status().is_success());
            }
        }
    }
    browser.open(&format!("http://{}/titles", site.address)).await;
    for player in PLAYERS {
        for order in ORDERS {
            let result = format!("window.results?.['{player} {order}']");
            browser.wait_until(&format!("{result}?.film")).await;
            let result = browser.evaluate(&result).await;
            check_positions(&result["film"], 60.0, 75.0);
            check_positions(&result["next"], 30.0, 45.0);
        }
    }
}

/// Checks that there are samples, and that all positions are in this range of seconds.
#[track_caller]
pub(super) fn check_positions(reported: &Value, from: f64, to: f64) {
    let positions: Vec<f64> = serde_json::from_value(reported.clone()).unwrap();
    // While a request is slow, samples replace each other.
    assert!(positions.len() >= 2, "{positions:?}");
    assert!(positions.iter().all(|position| (from..to).contains(position)), "{positions:?}");
}

#[tokio::test]
async fn advertisement_is_announced_and_not_reported() {
    media().await;
    let player = TestPlayer::start_engaged().await;
    let browser = &player.browser;
    let samples = "received.filter(([name]) => name === 'sent').length";

    // Inside the source of the film, only the page knows.
    browser.evaluate("session.update({ isAd: () => window.isAd })").await;
    browser.evaluate("void (window.isAd = true)").await;
    player.wait_until_acknowledged().await;
    let count = browser.evaluate(samples).await;
    let ad_end_ms = browser.play_for(3_500).await;
    assert_eq!(browser.evaluate(samples).await, count);
    browser.evaluate("void (window.isAd = false)").await;
    browser.wait_until(&format!("{samples} > {count}")).await;

    browser.evaluate("session.update({ isAd: undefined })").await;
    // In a loop, because a busy machine may count less than 5 s of the advertisement's 6 s.
    browser.evaluate("void ((video.src = '/media/ad.mp4'), (video.loop = true), video.play())").await;
    browser.wait_until("received.some(([, { kind }]) => kind === 'other-source')").await;
    player.wait_until_acknowledged().await;
    assert!(player.node.position("film").await >= Some(ad_end_ms));
}

/// The page, the packages of the players, and the files.
pub(super) fn router() -> Router {
    Router::new()
        .route("/titles", get(async || Html(include_str!("titles.html"))))
        .route("/examples", get(async || Html(EXAMPLES_PAGE)))
        .route("/bundles/{name}", get(serve_bundle))
        .route("/packages/{*path}", get(serve_package))
        .route("/media/{*path}", get(serve_media))
}

async fn serve_package(Path(path): Path<String>) -> Response {
    let Ok(script) = std::fs::read_to_string(players_folder().join("node_modules").join(path)) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let script = script.replace(VIDSTACK_ICONS, "data:text/javascript,");
    ([(header::CONTENT_TYPE, "text/javascript")], script).into_response()
}

/// The bundle of `examples.js` or `integrations.js`.
async fn serve_bundle(Path(name): Path<String>) -> Response {
    let script = std::fs::read(players_folder().join(name)).expect("`tests/run browser` builds it");
    ([(header::CONTENT_TYPE, "text/javascript")], script).into_response()
}

async fn serve_media(Path(path): Path<String>, RawQuery(query): RawQuery, headers: HeaderMap) -> Response {
    let path = media().await.path().join(path);
    let Ok(mut content) = std::fs::read(&path) else { return StatusCode::NOT_FOUND.into_response() };
    if query.as_deref() == Some("advertisement") {
        content = add_advertisement(&String::from_utf8(content).unwrap()).into();
    }
    let kind = match path.extension().and_then(OsStr::to_str) {
        Some("m3u8") => "application/vnd.apple.mpegurl",
        Some("mpd") => "application/dash+xml",
        _ => "video/mp4",
    };
    serve_range(&headers, kind, &content.into())
}

/// Adds an interstitial before the film to its HLS playlists.
fn add_advertisement(playlist: &str) -> String {
    let playlist = playlist.replace(".m3u8", ".m3u8?advertisement");
    let Some((_, start)) = playlist.split_once("#EXT-X-PROGRAM-DATE-TIME:") else { return playlist };
    let start = start.lines().next().unwrap_or_default();
    let interstitial = format!(
        "#EXT-X-DATERANGE:ID=\"ad\",CLASS=\"com.apple.hls.interstitial\",START-DATE=\"{start}\",\
         X-ASSET-URI=\"/media/ad/master.m3u8\",CUE=\"PRE\"\n#EXTINF"
    );
    playlist.replacen("#EXTINF", &interstitial, 1)
}

/// The folder with the files. Each is there as MP4, HLS and DASH.
pub(super) async fn media() -> &'static TempDir {
    static FOLDER: OnceCell<TempDir> = OnceCell::const_new();
    FOLDER.get_or_init(encode_media).await
}

async fn encode_media() -> TempDir {
    let folder = TempDir::new().unwrap();
    for (name, length_s) in MEDIA {
        std::fs::create_dir(folder.path().join(name)).unwrap();
        let mp4 = format!("-t {length_s} -g 20 -movflags +faststart {name}.mp4");
        ffmpeg(folder.path(), &[PATTERN, H264_WITH_SOUND, &mp4]).await;
        let dash =
            format!("-i {name}.mp4 -c copy -f dash -seg_duration 2 -hls_playlist 1 {name}/manifest.mpd");
        ffmpeg(folder.path(), &[&dash]).await;
    }
    folder
}
