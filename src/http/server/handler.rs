//! Runs the handler of an authorised request at this node.

use axum::{
    extract::Request,
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode},
    response::Response,
    routing::MethodRouter,
};
use playmark_core::{crdt::ProfileId, playback::json::Ignored};
use playmark_node::UnreachableRegion;
use tower_service::Service;

use crate::{
    auth::RequestAuth,
    listener::load::ThreadLoad,
    problems::Problem,
    server::{
        app::App,
        body::check_empty,
        endpoint::Entrance,
        exchange::Exchange,
        guard::check_node,
        ignored::{IgnoredNames, add_ignored_header},
        metrics::requested_wait,
        policy::Purpose,
        promotion::Promotion,
    },
};

/// Marks the response of a node that may lack recent writes.
pub(crate) const STALE: HeaderName = HeaderName::from_static("playmark-stale");

const UNREACHABLE: HeaderName = HeaderName::from_static("playmark-unreachable");

/// The handler of an authorised request. If the request is split by cell, the handler runs on the
/// local part.
#[derive(Clone, Copy)]
pub(crate) struct Handler<'a> {
    pub(crate) app: &'a App,
    pub(crate) exchange: &'a Exchange<'a>,
    pub(crate) auth: &'a RequestAuth,
}

impl Handler<'_> {
    /// Checks that the node can serve the request, commits what it must see, and calls the function of its route.
    pub(crate) async fn run(self, mut request: Request) -> Result<Response, Problem> {
        let endpoint = self.exchange.endpoint.ok_or(Problem::NOT_FOUND)?;
        let operation = endpoint
            .operation(request.method())
            .ok_or_else(|| endpoint.method_not_allowed(request.method()))?;
        check_node(&self.app.node, operation.policy.purpose, request.method())?;
        if operation.policy.purpose != Purpose::Operate {
            let load = ThreadLoad::current();
            self.app.node.report_request_thread(load.wait, load.percent);
        }
        let unknown_parameters = operation.check_query(&request)?;
        if request.method() == Method::DELETE {
            check_empty(self.app, self.auth, std::mem::take(request.body_mut())).await?;
        }
        let promotion = self.promote_profile().await?;
        // Every request takes the steps above. The entrances differ in how the function gets its arguments.
        match &operation.entrance {
            Entrance::Direct(handler) => {
                let mut response = handler(self.app, self.auth, request).await?;
                add_ignored_header(
                    response.headers_mut(),
                    unknown_parameters.iter().map(|it| it.name.as_str()),
                );
                Ok(response)
            }
            Entrance::Extractors(handler) => {
                Ok(self.call_with_extractors(handler, request, promotion, unknown_parameters).await)
            }
        }
    }

    /// Commits the deferred heartbeats of the profile in the path, so that the request sees all that this node has
    /// acknowledged. A read does this too, and goes ahead if it fails.
    async fn promote_profile(self) -> Result<Promotion, Problem> {
        let Self { app, exchange, .. } = self;
        if let Some(Ok(profile)) = exchange.path.find("profile").map(ProfileId::parse_normalized) {
            match exchange.policy.purpose {
                Purpose::Read => return Ok(Promotion::run(app, &profile).await),
                Purpose::Write => app.ingest().promote(&profile).await?,
                Purpose::Operate => {}
            }
        }
        Ok(Promotion::Complete)
    }

    /// Gives the handler's extractors their inputs, calls it, and adds the node's warnings to the response.
    async fn call_with_extractors(
        self,
        handler: &MethodRouter,
        mut request: Request,
        promotion: Promotion,
        unknown_parameters: Vec<Ignored>,
    ) -> Response {
        let Self { app, exchange, auth } = self;
        let purpose = exchange.policy.purpose;
        // Some writes also read: a new session, and a sync.
        let unreachable = app.node.unreachable_regions();
        if promotion == Promotion::Failed {
            request.extensions_mut().insert(promotion);
        }
        // Check before reading, because the node may catch up between the read and the response.
        let is_stale = purpose == Purpose::Read && promotion.is_stale(app);
        let ignored = IgnoredNames::default();
        ignored.extend(unknown_parameters);
        request.extensions_mut().insert(ignored.clone());
        request.extensions_mut().insert(auth.clone());
        request.extensions_mut().insert(exchange.path.clone());
        if purpose == Purpose::Operate {
            request.extensions_mut().insert(exchange.listener);
        }
        let Ok(mut response) = requested_wait::measure(handler.clone().call(request)).await;
        if purpose != Purpose::Operate && response.status() < StatusCode::BAD_REQUEST {
            let headers = response.headers_mut();
            ignored.add_to(headers);
            add_unreachable_header(headers, &unreachable);
            if is_stale {
                headers.insert(STALE, HeaderValue::from_static("true"));
            }
        }
        response
    }
}

/// Lists the unreachable regions in a header (an RFC 9651 list), which also works for responses
/// that are not a JSON object.
fn add_unreachable_header(headers: &mut HeaderMap, regions: &[UnreachableRegion]) {
    if regions.is_empty() {
        return;
    }
    let mut items = Vec::new();
    for UnreachableRegion { region, since } in regions {
        items.push(format!("\"{region}\";since_ms={}", since.as_ms()));
    }
    headers.insert(UNREACHABLE, HeaderValue::try_from(items.join(", ")).expect("names of regions are ASCII"));
}
