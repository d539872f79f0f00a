//! All routes: the router that serves them, and the `OpenAPI` document that describes them.
//!
//! One list creates both, so they cannot diverge. This is the only file that knows all endpoints.

use std::{collections::BTreeMap, net::SocketAddr, sync::LazyLock};

use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderMap, Method},
    response::{IntoResponse, Response},
    routing::MethodRouter,
};
use futures_util::future::BoxFuture;
use percent_encoding::percent_decode_str;
use tower_service::Service;
use utoipa::openapi::OpenApi;
use utoipa_axum::{
    router::{OpenApiRouter, UtoipaMethodRouter},
    routes,
};

use crate::{
    admin::{self, console, health, metrics, overview, problems, shards},
    api::{
        cells::{LocalHandler, RoutedBy, Routing},
        changes, commands, erasures, events, export, heartbeats, import, lists, requests, resume_points,
        settings, sync,
    },
    listener::Respond,
    problems::Problem,
    sdk,
    server::{
        App, Listener, etag,
        middleware::{self, Arrival, Checked},
        openapi::{self, params::IfNoneMatchHeader},
    },
};

/// The routes of one address of a node.
///
/// It finds a request's route itself, because the checks need it before any handler runs.
#[derive(Debug)]
pub struct Routes {
    app: App,
    listener: Listener,
    endpoints: matchit::Router<Endpoint>,
}

/// The handlers of one pattern.
#[derive(Debug)]
struct Endpoint {
    pattern: String,
    /// It has only this pattern. So a request cannot be checked for one route, and then reach another.
    router: Router,
}

/// What the path of a request names. The parameters are decoded.
#[derive(Default)]
struct Target<'a> {
    endpoint: Option<&'a Endpoint>,
    profile: Option<String>,
    cell: Option<String>,
}

impl Routes {
    /// Creates all routes.
    ///
    /// # Panics
    /// Never: the patterns are valid and differ.
    pub fn new(app: App, listener: Listener) -> Self {
        let mut handlers = BTreeMap::<String, MethodRouter<App>>::new();
        for (_, paths, methods) in routes() {
            for pattern in paths.paths.into_keys() {
                let others = handlers.remove(&pattern).unwrap_or_default();
                handlers.insert(pattern, others.merge(methods.clone()));
            }
        }
        let mut endpoints = matchit::Router::new();
        for (pattern, methods) in handlers {
            let methods = methods.fallback(async || Problem::METHOD_NOT_ALLOWED);
            let router = Router::new().route(&pattern, methods).with_state(app.clone());
            endpoints.insert(pattern.clone(), Endpoint { pattern, router }).expect("the patterns differ");
        }
        Self { app, listener, endpoints }
    }

    /// Answers a request here, or brings it to the cells of its profiles.
    async fn dispatch(&self, target: &Target<'_>, request: Request, checked: Checked) -> Response {
        let Target { endpoint, profile, cell } = target;
        let Some(endpoint) = endpoint else { return Problem::NOT_FOUND.into_response() };
        let app = &self.app;
        let handler = Handler { app, endpoint, checked: &checked };
        if let Some(cells) = &app.cells
            && let Some(routed_by) =
                RoutedBy::find(request.method(), &endpoint.pattern, profile.as_deref(), cell.as_deref())
        {
            let routing = Routing {
                app,
                cells,
                checked: &checked,
                routed_by,
                local: &handler,
                has_forwarded: false.into(),
            };
            // In a box, so that the requests of a node without cells do not have its size.
            return Box::pin(routing.respond(request)).await;
        }
        handler.run(request).await
    }
}

/// The handler of one request.
struct Handler<'a> {
    app: &'a App,
    endpoint: &'a Endpoint,
    checked: &'a Checked,
}

impl Handler<'_> {
    async fn run(&self, mut request: Request) -> Response {
        let Self { app, endpoint: Endpoint { pattern, router }, checked } = *self;
        if let Err(problem) = checked.check_node(app, request.method()) {
            return problem.into_response();
        }
        let auth = checked.auth.clone();
        // Nearly all requests are heartbeats. They need nothing of axum's router, which allocates a dozen times.
        if pattern == heartbeats::PATH && request.method() == Method::POST {
            return heartbeats::send_heartbeats(State(app.clone()), auth, request).await.into_response();
        }
        request.extensions_mut().insert(auth);
        let Ok(response) = router.clone().call(request).await;
        response
    }
}

impl LocalHandler for Handler<'_> {
    fn call(&self, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(self.run(request))
    }
}

impl Respond for Routes {
    async fn respond(&self, request: Request, peer: SocketAddr) -> Response {
        let mut target = Target::default();
        if let Ok(found) = self.endpoints.at(request.uri().path()) {
            let decode =
                |name| Some(percent_decode_str(found.params.get(name)?).decode_utf8().ok()?.into_owned());
            target = Target { endpoint: Some(found.value), profile: decode("profile"), cell: decode("cell") };
        }
        let pattern = target.endpoint.map(|endpoint| endpoint.pattern.as_str());
        let arrival = Arrival { listener: self.listener, peer, pattern, profile: target.profile.as_deref() };
        let handler = |request, checked| self.dispatch(&target, request, checked);
        middleware::handle_request(&self.app, arrival, request, handler).await
    }
}

/// The `OpenAPI` document, as it is checked in and served.
///
/// # Panics
/// Never: a test generates it.
pub fn openapi_json() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        let json = document().to_pretty_json().expect("a document can be encoded as JSON");
        json + "\n"
    });
    &TEXT
}

fn document() -> OpenApi {
    let mut all = OpenApiRouter::with_openapi(openapi::base_document(requests::additional_schemas()));
    for routes in routes() {
        all = all.routes(routes);
    }
    let mut document = all.into_openapi();
    openapi::complete(&mut document);
    document
}

/// The routes in the order of the document, each with its schemas.
fn routes() -> Vec<UtoipaMethodRouter<App>> {
    vec![
        routes!(resume_points::open_session),
        routes!(heartbeats::send_heartbeats),
        routes!(sync::sync),
        routes!(import::import_rows),
        routes!(resume_points::get_resume_point, commands::set_resume_point),
        routes!(resume_points::batch_get_resume_points),
        routes!(lists::list_continue_watching),
        routes!(lists::list_history, erasures::erase_history),
        routes!(lists::get_series, erasures::erase_series),
        routes!(lists::list_watched),
        routes!(commands::mark_watched),
        routes!(commands::dismiss),
        routes!(erasures::erase_title),
        routes!(settings::get_settings, settings::update_settings),
        routes!(export::export_profile),
        routes!(erasures::erase_profile),
        routes!(settings::open_profile, erasures::close_profile),
        routes!(erasures::get_erasure),
        routes!(events::follow_profile),
        routes!(changes::list_changes),
        routes!(health::get_status),
        routes!(metrics::get_metrics),
        routes!(health::healthz),
        routes!(health::readyz),
        routes!(health::readyz_reads),
        routes!(get_open_api),
        routes!(overview::get_overview),
        routes!(overview::follow_overview),
        routes!(overview::get_metrics_history),
        routes!(admin::backups::create_backup),
        routes!(admin::backups::get_backup),
        routes!(admin::commands::purge),
        routes!(admin::commands::init_cluster),
        routes!(admin::commands::remove_node),
        routes!(admin::cells::list_cells),
        routes!(admin::cells::run_cell_step),
        routes!(shards::get_shard_digests),
        routes!(shards::get_shard),
        routes!(console::get_root),
        routes!(console::get_console),
        routes!(console::get_console_file),
        routes!(problems::get_problem),
        routes!(sdk::get_module),
        routes!(sdk::get_versioned_module),
        routes!(sdk::get_module_types),
    ]
}

/// Serves this document.
#[utoipa::path(
    get,
    path = "/openapi.json",
    tag = "documentation",
    summary = "Get this document",
    params(IfNoneMatchHeader),
    responses((status = 200, description = "An OpenAPI 3.1 document.", content_type = "application/json", body = Object)),
)]
async fn get_open_api(headers: HeaderMap) -> Response {
    etag::serve_file(&headers, "application/json", openapi_json())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;
    use crate::problems::types;

    fn json() -> Value {
        serde_json::from_str(openapi_json()).expect("it is JSON")
    }

    #[test]
    fn the_checked_in_document_is_up_to_date() {
        let checked_in = include_str!("../../docs/reference/openapi.json");
        let fix = "cargo run -p playmark -- generate openapi > docs/reference/openapi.json";
        assert!(
            checked_in == openapi_json(),
            "docs/reference/openapi.json is out of date; update it with: {fix}"
        );
    }

    #[test]
    fn all_references_resolve() {
        let document = json();
        let pieces = openapi_json().split("\"$ref\": \"#").skip(1);
        let references: BTreeSet<_> = pieces.filter_map(|rest| rest.split('"').next()).collect();
        assert!(references.len() > 50, "{references:?}");
        for reference in references {
            assert!(document.pointer(reference).is_some(), "{reference}");
        }
    }

    #[test]
    fn no_two_schemas_share_a_name() {
        let mut known = BTreeMap::new();
        let of_routes = routes().into_iter().flat_map(|(schemas, ..)| schemas);
        for (name, schema) in requests::additional_schemas().into_iter().chain(of_routes) {
            let schema = serde_json::json!(schema);
            let first = known.entry(name.clone()).or_insert_with(|| schema.clone());
            assert_eq!(*first, schema, "{name}");
        }
        assert!(known.len() > 50, "{}", known.len());
    }

    #[test]
    fn every_operation_has_a_unique_id_and_a_summary() {
        let document = json();
        let declared = document["tags"].as_array().expect("there are tags").iter();
        let tags: BTreeSet<_> = declared.filter_map(|tag| tag["name"].as_str()).collect();
        let mut names = BTreeSet::new();
        let paths = document["paths"].as_object().expect("there are paths");
        for (path, item) in paths {
            for (method, operation) in item.as_object().expect("a path has operations") {
                let id = operation["operationId"].as_str().unwrap_or_default();
                let summary = operation["summary"].as_str().unwrap_or_default();
                assert!(names.insert(id.to_owned()), "{method} {path}");
                assert!(!id.is_empty() && !summary.is_empty(), "{method} {path}");
                let tag = operation["tags"][0].as_str().unwrap_or_default();
                assert!(tags.contains(tag), "{method} {path}: {tag}");
                let needs_auth = path.starts_with("/v1/") || path == "/metrics";
                assert_eq!(operation["security"].is_array(), needs_auth, "{method} {path}");
            }
        }
        assert!(names.len() > 25, "{names:?}");
    }

    #[test]
    fn the_problem_schema_has_the_members_of_all_types() {
        let document = json();
        let problem = &document["components"]["schemas"]["Problem"];
        let described: BTreeSet<_> = problem["properties"].as_object().expect("it has some").keys().collect();
        let common = ["type", "title", "status", "detail"].map(str::to_owned);
        let nested = types::ALL.iter().flat_map(|kind| kind.members()).map(|(name, _)| name);
        let expected: BTreeSet<_> = common.iter().cloned().chain(nested).collect();
        assert_eq!(described, expected.iter().collect());
        assert_eq!(problem["required"], serde_json::json!(common));
    }

    #[test]
    fn every_error_type_is_a_response_of_some_operation() {
        let document = json();
        let responses: Vec<_> =
            document["components"]["responses"].as_object().expect("there are some").keys().collect();
        for kind in types::ALL.iter().filter(|kind| kind.name != "method-not-allowed") {
            let is_returned = responses.iter().any(|name| name.split('.').any(|name| name == kind.name));
            assert!(is_returned, "no operation returns {}", kind.name);
        }
    }

    #[test]
    fn every_type_and_member_has_a_description() {
        let document = json();
        for (name, schema) in document["components"]["schemas"].as_object().expect("there are some") {
            assert!(schema["description"].is_string(), "{name}");
            let lists = ["allOf", "oneOf", "anyOf"].map(|keyword| schema[keyword].as_array());
            let parts = lists.into_iter().flatten().flatten().chain([schema]);
            for (member, value) in parts.filter_map(|part| part["properties"].as_object()).flatten() {
                assert!(has_description(value), "{name}.{member}");
            }
        }
    }

    /// Whether a member has a description, directly or through its type.
    fn has_description(member: &Value) -> bool {
        let nested =
            ["oneOf", "allOf"].iter().flat_map(|keyword| member[keyword].as_array().into_iter().flatten());
        member["description"].is_string() || member["$ref"].is_string() || nested.clone().any(has_description)
    }
}
