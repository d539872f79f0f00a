//! The demo, which the local cluster adds to the console of the nodes.
//!
//! Its files are in `cluster/demo`. They are compiled into this program, so a release needs no
//! other files, and a node contains none of them.

use axum::{
    extract::Path,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};

/// The markup of the demo.
const STAGE: &str = include_str!("../../demo/stage/stage.html");

/// Name and content of every file below `/demo`. `cluster/demo/film/make` draws the film.
const FILES: [(&str, &[u8]); 13] = [
    ("stage.css", include_bytes!("../../demo/stage/stage.css")),
    ("main.js", include_bytes!("../../demo/stage/main.js")),
    ("stage.js", include_bytes!("../../demo/stage/stage.js")),
    ("story.js", include_bytes!("../../demo/stage/story.js")),
    ("players.js", include_bytes!("../../demo/stage/players.js")),
    ("network.js", include_bytes!("../../demo/stage/network.js")),
    ("answers.js", include_bytes!("../../demo/stage/answers.js")),
    ("arrow.js", include_bytes!("../../demo/stage/arrow.js")),
    ("baselines.js", include_bytes!("../../demo/stage/baselines.js")),
    ("world.js", include_bytes!("../../demo/stage/world.js")),
    ("commands.js", include_bytes!("../../demo/stage/commands.js")),
    ("viewers.js", include_bytes!("../../demo/stage/viewers.js")),
    ("film.webm", include_bytes!("../../demo/film/film.webm")),
];

/// The tags of a node's page at which the demo is added.
const NODE_SCRIPT: &str = r#"<script type="module" src="/console/main.js"></script>"#;
const NODE_MAIN: &str = r#"<main id="main">"#;

/// Replaces [`NODE_SCRIPT`]. The demo's script imports the node's, so both see the first overview.
const DEMO_HEAD: &str = r#"<link rel="stylesheet" href="/demo/stage.css">
<script type="module" src="/demo/main.js"></script>"#;

/// Adds the demo to the page of a node.
pub(super) fn add_to_page(page: &str) -> String {
    let page = page.replacen(NODE_SCRIPT, DEMO_HEAD, 1);
    page.replacen(NODE_MAIN, &format!("{NODE_MAIN}\n{STAGE}"), 1)
}

/// Lets the page play the film from memory. The policy of a node allows no media.
pub(super) fn allow_film(headers: &mut HeaderMap) {
    let Some(policy) = headers.get_mut(header::CONTENT_SECURITY_POLICY) else { return };
    let extended = [policy.as_bytes(), b"; media-src blob:"].concat();
    *policy = HeaderValue::from_bytes(&extended).expect("both parts are valid in a header");
}

/// Responds with a file of the demo.
pub(super) async fn get_file(Path(name): Path<String>) -> Response {
    let Some((_, content)) = FILES.iter().find(|(file_name, _)| *file_name == name) else {
        return (StatusCode::NOT_FOUND, "demo file not found\n").into_response();
    };
    let kind = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("webm") => "video/webm",
        _ => "text/javascript; charset=utf-8",
    };
    ([(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "no-cache")], *content).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_of_a_node_gets_the_demo_and_uses_all_its_files() {
        let page = add_to_page(include_str!("../../../src/http/admin/console/console.html"));
        assert!(page.contains(DEMO_HEAD) && page.contains(STAGE), "{page}");
        // The film is no text.
        let texts = FILES.iter().filter_map(|(_, content)| str::from_utf8(content).ok());
        let texts: String = texts.chain([page.as_str()]).collect();
        for (name, _) in FILES {
            assert!(texts.contains(&format!("/{name}\"")), "{name} is used");
        }
        assert!(!texts.contains("innerHTML"), "a script writes data as markup");
    }
}
