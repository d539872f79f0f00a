//! Serving the JavaScript module and its types.

use harness::Node;
use reqwest::{Response, StatusCode};

#[tokio::test]
async fn sdk_files_are_served_with_etags() {
    let (_home, node) = Node::start_in_temp_dir().await;
    for (path, kind, word) in [
        ("/sdk/playmark.js", "text/javascript", "export{"),
        ("/sdk/playmark.d.ts", "application/typescript", "interface ResumePoint"),
    ] {
        let response = node.get(path).await;
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        assert!(header_text(&response, "content-type").starts_with(kind), "{path}");
        assert_eq!(header_text(&response, "cache-control"), "no-cache", "{path}");
        let tag = header_text(&response, "etag");
        assert!(response.text().await.unwrap().contains(word), "{path}");
        let again = node.get_with_header(path, "if-none-match", &tag).await;
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED, "{path}");
        assert_eq!(again.headers()["etag"].to_str().unwrap(), tag, "{path}");
        let other = node.get_with_header(path, "if-none-match", "\"other\"").await;
        assert_eq!(other.status(), StatusCode::OK, "{path}");
    }
}

#[tokio::test]
async fn browsers_can_keep_the_compressed_module() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let response = node.get_with_header("/sdk/playmark.js", "accept-encoding", "gzip, br").await;
    assert_eq!(
        (header_text(&response, "content-encoding"), header_text(&response, "vary")),
        ("gzip".into(), "accept-encoding".into())
    );
    let versioned = header_text(&response, "content-location");
    let compressed = response.bytes().await.unwrap();

    let kept = node.get(&versioned).await;
    assert_eq!(kept.headers()["cache-control"], "public, max-age=31536000, immutable");
    let module = kept.text().await.unwrap();
    assert!(module.contains("export{"));
    assert!(compressed.len() < module.len() / 2);
    // After an upgrade, pages with the old URL still work.
    let old = node.get("/sdk/0123456789abcdef/playmark.js").await;
    assert_eq!(old.status(), StatusCode::OK);
    assert_eq!(old.headers()["cache-control"], "no-cache");
}

fn header_text(response: &Response, name: &str) -> String {
    response.headers()[name].to_str().unwrap().to_owned()
}
