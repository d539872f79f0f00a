//! What happens to every request before and after its handler.
//!
//! One function, and no layers of the router, because each layer costs as much as parsing a heartbeat.

use std::{net::SocketAddr, time::Duration};

use axum::{
    body::Body,
    extract::Request,
    http::{HeaderName, HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use rand::Rng;
use tokio::time::{Instant, sleep};
use tracing::Instrument;

pub(crate) use crate::server::request_log::REQUEST_ID;
use playmark_core::cells::{CellState, Hop};
use playmark_util::timeout::with_timeout;

use crate::{
    auth::{Purpose, RequestAuth},
    listener::{ToNode, client_network::ClientNetwork},
    problems::{Problem, Reason},
    server::{
        app::App,
        budget,
        cells::{BodyHash, FORWARDED, Forwarding, PROOF, PROOF_PATH, Relayed, check_whole_service, prove},
        cors::{self, Origins},
        guard::{Listener, Route, check_node},
        request_log::LoggedRequest,
    },
};

/// Marks the response of a node that may lack recent writes.
pub(crate) const STALE: HeaderName = HeaderName::from_static("playmark-stale");

/// Maximum duration of a request: its body, its write and the wait for a peer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Mean delay of a 429 response. It slows down clients that do not wait before they retry.
///
/// The delays are random, so that the next requests of such clients do not come together. Others would
/// have to wait for all of them.
const REJECT_DELAY: Duration = Duration::from_millis(100);

/// Where a request comes from, and what it asks for.
pub(crate) struct Arrival<'a> {
    pub(crate) listener: Listener,
    pub(crate) peer: SocketAddr,
    /// The pattern of its route, or `None` if none matches.
    pub(crate) pattern: Option<&'a str>,
    /// The profile in its path, decoded.
    pub(crate) profile: Option<&'a str>,
}

/// What the checks have found out about a request that may run.
pub(crate) struct Checked {
    pub(crate) auth: RequestAuth,
    pub(crate) hop: Hop,
    /// The address that the limits count.
    pub(crate) client: Option<ClientNetwork>,
    /// The body that another node has signed.
    pub(crate) signed_body: Option<BodyHash>,
    purpose: Purpose,
    is_export: bool,
}

impl Checked {
    /// Returns an error if the state of this node does not allow it to handle the request itself.
    pub(crate) fn check_node(&self, app: &App, method: &Method) -> Result<(), Problem> {
        check_node(&app.node, self.purpose, method)?;
        // A node on a copy of a cell's backup has no file. The store itself refuses the profiles of other cells.
        let is_own_export = self.is_export && app.node.mark().state == CellState::Serving;
        if self.purpose != Purpose::Operate && app.cells.is_none() && !is_own_export {
            check_whole_service(&app.node)?;
        }
        Ok(())
    }
}

/// Checks, times, limits and logs a request. Calls `handler` if it may run.
pub(crate) async fn handle_request<F: Future<Output = Response>>(
    app: &App,
    Arrival { listener, peer, pattern, profile }: Arrival<'_>,
    mut request: Request,
    handler: impl FnOnce(Request, Checked) -> F,
) -> Response {
    let origins = app.guard.origins(listener);
    let allowed_origin = origins.allow_origin(request.headers());
    // First, because browsers send no credential with a preflight request.
    if request.method() == Method::OPTIONS && *origins != Origins::None {
        let mut response = cors::preflight_response();
        origins.add_headers(allowed_origin, response.headers_mut());
        return response;
    }
    let started = Instant::now();
    let mut route = Route::new(listener, request.method(), pattern, profile);
    let mut client = app.guard.client(peer, request.headers());
    let forwarding = verify_forwarding(app, &request);
    let mut hop = Hop::Client;
    let mut signed_body = None;
    let mut proof = None;
    if let Ok(Some(forwarding)) = &forwarding {
        proof = Some(prove(&app.tokens, &request.headers()[FORWARDED]));
        route.is_forwarded = true;
        client = forwarding.client;
        hop = forwarding.hop;
        signed_body = forwarding.body;
    }
    // Caches never store the responses to other methods by themselves (RFC 9110, 9.2.3).
    let is_cacheable = request.method() == Method::GET || request.method() == Method::HEAD;
    let is_head = request.method() == Method::HEAD;
    // Before the read: the node may catch up before it responds.
    let is_stale = route.purpose == Purpose::Read && app.node.is_behind();
    let mut logged = LoggedRequest::new(&request, client);
    let admitted = match forwarding {
        Ok(_) => app.guard.check(&app.node, route, peer, client, &request),
        Err(problem) => app.guard.limits.check_address(client).and(Err(problem)),
    };
    let mut response = match admitted {
        Ok(auth) => {
            let span = logged.start(&auth);
            let recheck = app.guard.recheck(&auth, request.headers());
            if app.cells.is_some() {
                // If the request is forwarded, both cells log the same id.
                request.headers_mut().insert(REQUEST_ID, logged.id.clone());
            }
            let is_export = pattern == Some("/v1/profiles/{profile}/export");
            let checked = Checked { auth, hop, client, signed_body, purpose: route.purpose, is_export };
            // In a box, so that an idle connection does not keep the memory of the largest handler.
            let running = Box::pin(handler(request, checked));
            let response = with_timeout(REQUEST_TIMEOUT, running.instrument(span)).await;
            match (response, recheck) {
                (Some(response), Some(recheck)) => recheck.apply(response, &app.node),
                (Some(response), None) => response,
                (None, _) => timed_out(),
            }
        }
        Err(problem) => problem.into_response(),
    };
    if route.purpose != Purpose::Operate && budget::is_large(&response) {
        response = Box::pin(app.budget.count_response(response)).await;
    }
    let is_relayed = app.cells.is_some() && response.extensions().get::<Relayed>().is_some();
    // Another cell says for itself whether it is behind.
    if is_stale && response.status() < StatusCode::BAD_REQUEST && !is_relayed {
        response.headers_mut().insert(STALE, HeaderValue::from_static("true"));
    }
    // The request for which another cell has connected comes next.
    let proves_connection = proof.is_some() && pattern == Some(PROOF_PATH);
    if let Some(proof) = proof {
        response.headers_mut().insert(PROOF, proof);
        response.extensions_mut().insert(ToNode);
    }
    if is_cacheable {
        response.headers_mut().entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    }
    if is_head {
        // Only the router removes the body, and rejected requests do not reach it. HTTP/2 would send it.
        *response.body_mut() = Body::empty();
    }
    if app.connections.is_draining() && !proves_connection {
        // The client connects to another node. hyper removes this header from HTTP/2 responses.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    let status = response.status();
    let duration = started.elapsed();
    let reason = response.extensions().get().map_or("", |Reason(reason)| reason);
    app.metrics.responses.record(pattern, status, reason);
    if is_relayed {
        app.metrics.latency.record_forwarded(route.purpose, status, duration);
    } else {
        app.metrics.latency.record(route.purpose, status, duration);
    }
    let may_take_long = route.purpose == Purpose::Operate;
    let slow_log = if may_take_long { None } else { Some(&app.metrics.slow_log) };
    let request_id = logged.finish(pattern, status, duration, slow_log);
    response.headers_mut().insert(REQUEST_ID, request_id);
    // Also to errors, so that pages can read them.
    origins.add_headers(allowed_origin, response.headers_mut());
    if response.status() == StatusCode::TOO_MANY_REQUESTS {
        let delay = rand::rng().random_range(REJECT_DELAY / 2..REJECT_DELAY * 3 / 2);
        sleep(delay).await;
    }
    response
}

/// What the node of another cell asserts about a request, if one has forwarded it.
fn verify_forwarding<'a>(app: &App, request: &'a Request) -> Result<Option<Forwarding<'a>>, Problem> {
    if app.cells.is_none() && request.headers().contains_key(FORWARDED) {
        return Err(
            Problem::UNAVAILABLE.because("this node has no cells_file, and rejects forwarded requests")
        );
    }
    Forwarding::verify(request, &app.tokens, app.node.name().cluster(), app.node.now().wall)
}

fn timed_out() -> Response {
    let detail =
        format!("no result within {REQUEST_TIMEOUT:?}; the request may have taken effect; send it again");
    Problem::OUTCOME_UNKNOWN.because(detail).into_response()
}
