//! The list of cells for the console's page, which any running node provides.

use std::sync::Arc;

use axum::{
    Router,
    extract::State,
    http::{StatusCode, header},
    middleware,
    response::{IntoResponse, Response},
    routing::get,
};

use super::{ConsoleBackend, guard};

const PATH: &str = "/v1/admin/cells";

pub(super) fn router<B: ConsoleBackend>(backend: Arc<B>) -> Router {
    let router = Router::new().route(PATH, get(get_cells::<B>)).with_state(backend);
    router.layer(middleware::from_fn(guard::check_request))
}

async fn get_cells<B: ConsoleBackend>(State(backend): State<Arc<B>>) -> Response {
    let cluster = backend.cluster();
    let Some(node) = cluster.running().into_iter().next() else {
        return (StatusCode::SERVICE_UNAVAILABLE, "no node is running\n").into_response();
    };
    match cluster.api().file(&cluster.admin_url(&node), PATH).await {
        Ok(response) => {
            let headers = [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
            (headers, response.into_body()).into_response()
        }
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{node}: {error}\n")).into_response(),
    }
}
