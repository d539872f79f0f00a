//! The console's page, which the nodes provide.
//!
//! Every node contains the page and the player's module. Each file is fetched once, from any node
//! that responds, and then cached. So the page still works after its nodes were killed.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

use axum::{
    body::Bytes,
    extract::State,
    http::{HeaderMap, HeaderValue, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};

use super::demo;
use crate::api::{Api, ApiError};

/// Maximum number and size of cached files. Other files are fetched each time.
const FILES_MAX: usize = 64;
const FILE_BYTES_MAX: usize = 4 << 20;

/// Response headers of a node that are passed on.
const FORWARDED_HEADERS: [header::HeaderName; 4] =
    [header::CONTENT_TYPE, header::CONTENT_SECURITY_POLICY, header::ETAG, header::REFERRER_POLICY];

/// Serves the page.
#[derive(Clone, Debug)]
pub(super) struct Page {
    api: Api,
    nodes: Arc<[String]>,
    files: Arc<Mutex<BTreeMap<String, File>>>,
}

#[derive(Clone, Debug)]
struct File {
    headers: HeaderMap,
    body: Bytes,
}

impl Page {
    /// Creates a page that these nodes provide.
    pub(super) fn new(api: Api, nodes: Vec<String>) -> Self {
        Self { api, nodes: nodes.into(), files: Arc::default() }
    }

    async fn file(&self, path: &str) -> Result<File, StatusCode> {
        if let Some(file) = self.cache().get(path) {
            return Ok(file.clone());
        }
        let mut error = StatusCode::SERVICE_UNAVAILABLE;
        for node in self.nodes.iter() {
            match self.fetch(node, path).await {
                Ok(file) => {
                    let mut cache = self.cache();
                    if cache.len() < FILES_MAX && file.body.len() <= FILE_BYTES_MAX {
                        cache.insert(path.to_owned(), file.clone());
                    }
                    return Ok(file);
                }
                Err(ApiError::Rejected(problem)) => error = problem.status,
                Err(ApiError::NoResponse(_)) => {}
            }
        }
        Err(error)
    }

    async fn fetch(&self, node: &str, path: &str) -> Result<File, ApiError> {
        let response = self.api.file(node, path).await?;
        let mut headers = HeaderMap::new();
        for name in FORWARDED_HEADERS {
            if let Some(value) = response.headers().get(&name) {
                headers.insert(name, value.clone());
            }
        }
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        Ok(File { headers, body: response.into_body() })
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<String, File>> {
        self.files.lock().expect("no thread panics while it holds the lock")
    }
}

/// Responds with the page of the nodes, and the demo in it.
pub(super) async fn get_page(State(page): State<Page>) -> Response {
    let File { mut headers, body } = match page.file("/console").await {
        Ok(file) => file,
        Err(status) => return explain(status),
    };
    // The tag is that of the page without the demo.
    headers.remove(header::ETAG);
    demo::allow_film(&mut headers);
    (headers, demo::add_to_page(&String::from_utf8_lossy(&body))).into_response()
}

/// Responds with the file that the nodes have under the same path.
pub(super) async fn get_file(State(page): State<Page>, uri: Uri) -> Response {
    match page.file(uri.path()).await {
        Ok(File { headers, body }) => (headers, body).into_response(),
        Err(status) => explain(status),
    }
}

/// Says why a file is missing.
fn explain(status: StatusCode) -> Response {
    let error = if status == StatusCode::SERVICE_UNAVAILABLE {
        "no node is available to serve this page: start one with cluster/ctl start REGION\n"
    } else {
        "file not found on any node\n"
    };
    (status, error).into_response()
}
