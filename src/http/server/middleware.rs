//! What happens to every request before and after its handler: [`admit`], [`run`] and [`record`].
//!
//! These are plain functions, and no layers of the router, because each layer costs as much as parsing a heartbeat.

use std::time::Duration;

use axum::{
    body::{Body, HttpBody},
    extract::Request,
    http::{HeaderName, HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use playmark_util::timeout::with_timeout;
use rand::Rng;
use tokio::time::{Instant, sleep};
use tracing::Instrument;

pub(crate) use crate::server::request_log::REQUEST_ID;
use crate::{
    auth::{Access, RequestAuth},
    problems::{Problem, Reason},
    server::{
        app::App,
        budget,
        caller::Caller,
        cells::Relayed,
        cors::{self, Origins},
        guard::{Arrival, Listener},
        policy::Purpose,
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

/// What the node knows about a request, from its arrival until its response.
pub(crate) struct Exchange<'a> {
    pub(crate) arrival: Arrival<'a>,
    pub(crate) caller: Caller,
    logged: LoggedRequest,
    allowed_origin: Option<HeaderValue>,
    started: Instant,
}

impl<'a> Exchange<'a> {
    /// Starts the timing of a request, and identifies its caller.
    pub(crate) fn begin(app: &App, arrival: Arrival<'a>, request: &Request) -> Self {
        let started = Instant::now();
        let caller = Caller::identify(app, arrival.peer, request);
        let logged = LoggedRequest::new(request, caller.network());
        let allowed_origin = app.guard.origins(arrival.listener).allow_origin(request.headers());
        Self { arrival, caller, logged, allowed_origin, started }
    }

    /// The id of the request in the log.
    pub(crate) fn id(&self) -> &HeaderValue {
        &self.logged.id
    }
}

/// Answers a request if it is a preflight. That comes before all checks, because browsers send it without a
/// credential.
pub(crate) fn answer_preflight(app: &App, listener: Listener, request: &Request) -> Option<Response> {
    let origins = app.guard.origins(listener);
    if request.method() != Method::OPTIONS || *origins == Origins::None {
        return None;
    }
    let mut response = cors::preflight_response();
    origins.add_headers(origins.allow_origin(request.headers()), response.headers_mut());
    Some(response)
}

/// Checks the rate limits, the address and the credential of a request.
pub(crate) fn admit(
    app: &App,
    exchange: &mut Exchange<'_>,
    request: &Request,
) -> Result<RequestAuth, Problem> {
    let Exchange { arrival, caller, logged, .. } = exchange;
    if let Caller::Unproven(network, problem) = caller {
        app.guard.limits.check_address(*network)?;
        return Err(Problem::clone(problem));
    }
    let auth = app.guard.check(&app.node, *arrival, caller.network(), caller.is_cell(), request)?;
    logged.set_caller(&auth);
    Ok(auth)
}

/// Runs the handler of an admitted request, for a limited time. A stream that it returns ends with the credential.
pub(crate) fn run<F: Future<Output = Response>>(
    app: &App,
    exchange: &Exchange<'_>,
    auth: &RequestAuth,
    request: Request,
    handler: impl FnOnce(Request) -> F,
) -> impl Future<Output = Response> {
    let authorization = request.headers().get(header::AUTHORIZATION).cloned();
    // In a box, so that an idle connection does not keep the memory of the largest handler.
    let running = Box::pin(handler(request)).instrument(exchange.logged.span());
    async move {
        let Some(response) = with_timeout(REQUEST_TIMEOUT, running).await else { return timed_out() };
        if response.body().size_hint().exact().is_none()
            && let Some(recheck) = authorization.and_then(|header| app.guard.recheck(auth, header))
        {
            return recheck.apply(response, &app.node);
        }
        response
    }
}

/// Counts and logs a response, and adds the headers that all responses have.
pub(crate) async fn record(app: &App, exchange: Exchange<'_>, mut response: Response) -> Response {
    let Exchange { arrival, caller, logged, allowed_origin, started } = exchange;
    let purpose = arrival.policy.purpose;
    if purpose != Purpose::Operate && budget::is_large(&response) {
        response = Box::pin(app.budget.count_response(response)).await;
    }
    // A cell checks a new connection first. The request for which it has connected comes next.
    let proves_connection = caller.is_cell() && arrival.policy.access == Access::HealthCheck;
    if app.connections.is_draining() && !proves_connection {
        // The client connects to another node. hyper removes this header from HTTP/2 responses.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    caller.add_proof(&mut response);
    adapt_to_method(&logged.method, &mut response);
    let status = response.status();
    let duration = started.elapsed();
    let reason = response.extensions().get().map_or("", |Reason(reason)| reason);
    app.metrics.responses.record(arrival.pattern, status, reason);
    if response.extensions().get::<Relayed>().is_some() {
        app.metrics.latency.record_forwarded(purpose, status, duration);
    } else {
        app.metrics.latency.record(purpose, status, duration);
    }
    let request_id = logged.finish(arrival.pattern, arrival.policy, status, duration, &app.metrics.slow_log);
    response.headers_mut().insert(REQUEST_ID, request_id);
    // Also to errors, so that pages can read them.
    app.guard.origins(arrival.listener).add_headers(allowed_origin, response.headers_mut());
    if status == StatusCode::TOO_MANY_REQUESTS {
        let delay = rand::rng().random_range(REJECT_DELAY / 2..REJECT_DELAY * 3 / 2);
        sleep(delay).await;
    }
    response
}

fn adapt_to_method(method: &Method, response: &mut Response) {
    // Caches never store the responses to other methods by themselves (RFC 9110, 9.2.3).
    if method == Method::GET || method == Method::HEAD {
        response.headers_mut().entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    }
    if method == Method::HEAD {
        // Only the router removes the body, and rejected requests do not reach it. HTTP/2 would send it.
        *response.body_mut() = Body::empty();
    }
}

fn timed_out() -> Response {
    let detail =
        format!("no result within {REQUEST_TIMEOUT:?}; the request may have taken effect; send it again");
    Problem::OUTCOME_UNKNOWN.because(detail).into_response()
}
