//! Conditional requests with `If-None-Match`.

use harness::{HttpClient, Node};
use reqwest::{StatusCode, header};
use serde_json::json;

const CONTINUE_WATCHING: &str = "/v1/profiles/ada/continue-watching?limit=1";
const HISTORY: &str = "/v1/profiles/ada/history";
const RESUME_POINT: &str = "/v1/profiles/ada/resume-points/metropolis";
const SETTINGS: &str = "/v1/profiles/ada/settings";

async fn tag(node: &HttpClient, path: &str) -> String {
    let response = node.get(path).await;
    assert_eq!(response.status(), StatusCode::OK, "{path}");
    assert_eq!(response.headers()[header::CACHE_CONTROL], "private, no-cache", "{path}");
    let tag = response.headers()[header::ETAG].to_str().unwrap().to_owned();
    assert!(tag.starts_with('"'), "{path}: a strong tag, and not {tag}");
    tag
}

#[tokio::test]
async fn matching_etag_returns_304_until_the_response_changes() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 61_000).await;
    for (position_ms, path) in (99_000..).zip([CONTINUE_WATCHING, HISTORY, RESUME_POINT, SETTINGS]) {
        let before = tag(&node, path).await;
        for tags in [before.clone(), format!("\"other\", W/{before}"), "*".to_owned()] {
            let not_modified = node.get_with_header(path, "If-None-Match", &tags).await;
            assert_eq!(not_modified.status(), StatusCode::NOT_MODIFIED, "{path} {tags}");
            assert_eq!(not_modified.headers()[header::ETAG], before.as_str(), "{path}");
            assert_eq!(not_modified.headers()[header::CACHE_CONTROL], "private, no-cache", "{path}");
            assert!(!not_modified.headers().keys().any(|name| name.as_str().contains("token")), "{path}");
            assert_eq!(not_modified.text().await.unwrap(), "", "{path}");
        }
        assert_eq!(
            node.get_with_header(path, "If-None-Match", "\"other\"").await.status(),
            StatusCode::OK,
            "{path}"
        );

        node.store_position("metropolis", position_ms).await;
        node.put(SETTINGS, &json!({ "recording": true, "completed_percent": 80 })).await;
        let changed = node.get_with_header(path, "If-None-Match", &before).await;
        assert_eq!(changed.status(), StatusCode::OK, "{path}");
        assert_ne!(changed.headers()[header::ETAG], before.as_str(), "{path}");
        node.put(SETTINGS, &json!({"recording": true})).await;
    }
}

#[tokio::test]
async fn changes_of_other_titles_keep_the_etag() {
    let (_home, node) = Node::start_in_temp_dir().await;
    node.store_position("metropolis", 610_000).await;
    let tags = [tag(&node, RESUME_POINT).await, tag(&node, SETTINGS).await];
    let list_tag = tag(&node, CONTINUE_WATCHING).await;
    node.store_position("nosferatu", 500_000).await;
    for (path, tag) in [RESUME_POINT, SETTINGS].into_iter().zip(&tags) {
        let not_modified = node.get_with_header(path, "If-None-Match", tag).await;
        assert_eq!(not_modified.status(), StatusCode::NOT_MODIFIED, "{path}");
    }
    assert_eq!(
        node.get_with_header(CONTINUE_WATCHING, "If-None-Match", &list_tag).await.status(),
        StatusCode::OK
    );
}
