//! All routes: what each is, the router that serves them, and the `OpenAPI` document that describes them.
//!
//! One list creates both, so they cannot diverge. This is the only file that knows all endpoints.
//! To follow a request through a node, begin at `Routes::respond`.

use std::{collections::BTreeMap, net::SocketAddr, sync::LazyLock};

use axum::{
    extract::Request,
    http::{HeaderMap, Method},
    response::{IntoResponse, Response},
    routing::MethodRouter,
};
use utoipa::openapi::OpenApi;
use utoipa_axum::{
    router::{OpenApiRouter, UtoipaMethodRouter},
    routes,
};

use crate::{
    admin::{self, console, health, metrics, overview, problems, shards},
    api::{
        cells, changes, commands, erasures, events, export, heartbeats, import, lists, requests,
        resume_points, series, settings, sync,
    },
    auth::{Access, Scope},
    listener::Respond,
    sdk,
    server::{
        App, Listener,
        endpoint::{DirectHandler, Endpoint, Entrance, Operation},
        etag,
        exchange::Exchange,
        handler::Handler,
        openapi::{self, params::IfNoneMatchHeader},
        policy::{Policy, Purpose, ToCell},
        steps,
    },
};

/// The routes in the order of the document. Each says what it does with viewers' data, who may use it at which
/// address, and how it finds its cell.
#[rustfmt::skip]
fn routes() -> Vec<Route> {
    use Access::{AllProfiles, Console, HealthCheck, InHandler, Operator, OperatorOrCell, Profile, Public};
    use Scope::{Admin, Close, Erase, Events, Import, Inspect, Mark, Metrics, Play, Read, Write};
    use ToCell::{ByBody, ByDot, ByHeartbeat, ByName, ByPath, ByPathOrCopy, ByQuery, ByRow, Never};
    vec![
        Route::write(routes!(resume_points::open_session), InHandler, ByBody),
        // Nearly all requests are heartbeats, so their handler takes no extractors. All checks apply to it, too.
        Route::write(documented::<heartbeats::Documentation>(), InHandler, ByHeartbeat)
            .direct(|app, auth, request| Box::pin(heartbeats::send_heartbeats(app, auth, request))),
        Route::write(routes!(sync::sync), InHandler, ByBody),
        // The handler checks the profile of each row.
        Route::write(routes!(import::import_rows), Access::Scope(&[Write, Import]), ByRow),
        Route::read(routes!(resume_points::get_resume_point), Profile(&[Play, Read]), ByPath),
        Route::write(routes!(commands::set_resume_point), Profile(&[Write, Mark]), ByPath),
        Route::read(routes!(resume_points::batch_get_resume_points), Profile(&[Play, Read]), ByPath),
        Route::read(routes!(lists::list_continue_watching), Profile(&[Read]), ByPath),
        Route::read(routes!(lists::list_history), Profile(&[Read]), ByPath),
        Route::write(routes!(erasures::erase_history), Profile(&[Write, Erase]), ByPath),
        Route::read(routes!(series::list_series), Profile(&[Read]), ByPath),
        Route::read(routes!(series::get_series), Profile(&[Read]), ByPath),
        Route::write(routes!(erasures::erase_series), Profile(&[Write, Erase]), ByPath),
        Route::read(routes!(lists::list_plays), Profile(&[Read]), ByPath),
        Route::write(routes!(commands::mark_watched), Profile(&[Write, Mark]), ByPath),
        Route::write(routes!(commands::dismiss), Profile(&[Write, Mark]), ByPath),
        Route::write(routes!(erasures::erase_title), Profile(&[Write, Erase]), ByPath),
        Route::read(routes!(settings::get_settings), Profile(&[Read]), ByPath),
        Route::write(routes!(settings::update_settings), Profile(&[Write]), ByPath),
        Route::read(routes!(export::export_profile), Profile(&[Read]), ByPathOrCopy),
        Route::write(routes!(erasures::erase_profile), Profile(&[Write, Erase]), ByPath),
        // Every app has `write`, to mark titles as watched. An account is the service's business.
        Route::write(routes!(erasures::close_profile), AllProfiles(&[Write, Close]), ByPath),
        // Only the client that erased knows the dot, and it reveals nothing about a profile.
        Route::read(routes!(erasures::get_erasure), Access::Scope(&[Write, Erase, Close]), ByDot),
        Route::read(routes!(events::follow_profile), Profile(&[Events]), ByPath),
        Route::read(routes!(changes::list_changes), AllProfiles(&[Events]), ByQuery),
        Route::operate(routes!(health::get_status), Operator(&[Admin, Inspect]), Never),
        Route::operate(routes!(metrics::get_metrics), Operator(&[Metrics, Admin]), Never),
        Route::operate(routes!(health::healthz), HealthCheck, Never),
        Route::operate(routes!(health::readyz), HealthCheck, Never),
        Route::operate(routes!(health::readyz_reads), HealthCheck, Never),
        Route::operate(routes!(get_open_api), Public, Never),
        Route::operate(routes!(overview::get_overview), Operator(&[Admin, Inspect]), Never),
        Route::operate(routes!(overview::follow_overview), Operator(&[Admin, Inspect]), Never),
        Route::operate(routes!(overview::get_metrics_history), Operator(&[Admin, Inspect]), Never),
        Route::operate(routes!(admin::backups::create_backup), Operator(&[Admin]), Never),
        Route::operate(routes!(admin::backups::get_backup), Operator(&[Admin]), Never),
        Route::operate(routes!(admin::commands::purge), Operator(&[Admin]), Never),
        Route::operate(routes!(admin::commands::init_cluster), Operator(&[Admin]), Never),
        Route::operate(routes!(admin::gate::open_cluster), Operator(&[Admin]), Never),
        Route::operate(routes!(admin::commands::remove_node), Operator(&[Admin]), Never),
        Route::operate(routes!(admin::cells::list_cells), Operator(&[Admin, Inspect]), Never),
        Route::operate(routes!(admin::cells::run_cell_step), OperatorOrCell(&[Admin]), ByName),
        Route::operate(routes!(shards::get_shard_digests), Operator(&[Admin]), Never),
        Route::operate(routes!(shards::get_shard), Operator(&[Admin]), Never),
        Route::operate(routes!(health::get_root), HealthCheck, Never),
        Route::operate(routes!(console::get_console), Console, Never),
        Route::operate(routes!(console::get_console_file), Console, Never),
        Route::operate(routes!(problems::get_problem), Public, Never),
        Route::operate(routes!(sdk::get_module), Public, Never),
        Route::operate(routes!(sdk::get_versioned_module), Public, Never),
        Route::operate(routes!(sdk::get_module_types), Public, Never),
    ]
}

/// One method of one pattern.
struct Route {
    method: Method,
    pattern: String,
    policy: Policy,
    /// The names that its query may have.
    parameters: Vec<String>,
    /// The handler with its documentation.
    handler: UtoipaMethodRouter<App>,
    /// A handler that takes no extractors. `handler` then has only its documentation.
    direct: Option<DirectHandler>,
}

impl Route {
    fn read(handler: UtoipaMethodRouter<App>, access: Access, to_cell: ToCell) -> Self {
        Self::new(handler, Policy { purpose: Purpose::Read, access, to_cell })
    }

    fn write(handler: UtoipaMethodRouter<App>, access: Access, to_cell: ToCell) -> Self {
        Self::new(handler, Policy { purpose: Purpose::Write, access, to_cell })
    }

    fn operate(handler: UtoipaMethodRouter<App>, access: Access, to_cell: ToCell) -> Self {
        Self::new(handler, Policy { purpose: Purpose::Operate, access, to_cell })
    }

    fn new(mut handler: UtoipaMethodRouter<App>, policy: Policy) -> Self {
        let mut found = Vec::new();
        for (pattern, item) in &mut handler.1.paths {
            for (method, operation) in openapi::operations(item) {
                found.push((method, pattern.clone(), openapi::query_parameters(operation)));
            }
        }
        let [(method, pattern, parameters)] = found.try_into().expect("a route has one handler");
        Self { method, pattern, policy, parameters, handler, direct: None }
    }

    fn direct(self, handler: DirectHandler) -> Self {
        Self { direct: Some(handler), ..self }
    }
}

/// Returns the documentation of a route, without a handler for axum.
fn documented<D: utoipa::OpenApi>() -> UtoipaMethodRouter<App> {
    let OpenApi { paths, components, .. } = D::openapi();
    (components.unwrap_or_default().schemas.into_iter().collect(), paths, MethodRouter::new())
}

/// The routes of one address of a node.
#[derive(Debug)]
pub struct Routes {
    app: App,
    listener: Listener,
    /// Matches paths to endpoints. axum's router does not fit, because the checks need a request's
    /// route before any handler runs.
    router: matchit::Router<Endpoint>,
}

impl Routes {
    /// Creates all routes.
    ///
    /// # Panics
    /// Never: the patterns are valid and differ.
    pub fn new(app: App, listener: Listener) -> Self {
        let mut by_pattern = BTreeMap::<String, Vec<Operation>>::new();
        for Route { method, pattern, policy, parameters, handler: (_, _, handler), direct } in routes() {
            let entrance = match direct {
                Some(direct) => Entrance::Direct(direct),
                None => Entrance::Extractors(Box::new(handler.with_state(app.clone()))),
            };
            by_pattern.entry(pattern).or_default().push(Operation { method, policy, parameters, entrance });
        }
        let mut router = matchit::Router::new();
        for (pattern, operations) in by_pattern {
            router.insert(pattern.clone(), Endpoint { pattern, operations }).expect("the patterns differ");
        }
        Self { app, listener, router }
    }
}

impl Respond for Routes {
    async fn respond(&self, request: Request, peer: SocketAddr) -> Response {
        let Self { app, listener, router } = self;
        let mut exchange = Exchange::begin(app, router, *listener, peer, &request);
        if let Some(response) = steps::answer_preflight(app, &exchange, &request) {
            return response;
        }
        let response = match steps::authorize(app, &mut exchange, &request) {
            Ok(auth) => {
                let handler = Handler { app, exchange: &exchange, auth: &auth };
                let response = steps::run_limited(handler, request, cells::dispatch).await;
                steps::limit_stranger(app, &exchange, response)
            }
            Err(problem) => problem.into_response(),
        };
        steps::finish(app, exchange, response).await
    }
}

/// The `OpenAPI` document, as it is checked in and served.
///
/// # Panics
/// If the document cannot be encoded as JSON, which a test rules out.
pub fn openapi_json() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        let json = document().to_pretty_json().expect("a document can be encoded as JSON");
        json + "\n"
    });
    &TEXT
}

fn document() -> OpenApi {
    let mut all = OpenApiRouter::with_openapi(openapi::base_document(requests::additional_schemas()));
    let routes = routes();
    for route in &routes {
        all = all.routes(route.handler.clone());
    }
    let mut document = all.into_openapi();
    openapi::complete(&mut document, |method, pattern| {
        let route = routes.iter().find(|route| route.method == method && route.pattern == pattern);
        route.expect("the routes have made the document").policy
    });
    document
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
        serde_json::from_str(openapi_json()).unwrap()
    }

    #[test]
    fn the_checked_in_document_is_up_to_date() {
        let checked_in = include_str!("../../docs/reference/openapi.json");
        let fix = "cargo run -- generate openapi > docs/reference/openapi.json";
        assert!(
            checked_in == openapi_json(),
            "docs/reference/openapi.json is out of date; update it with: {fix}"
        );
    }

    /// A wrong line in the list would expose a profile, or store it in the wrong cell.
    #[test]
    fn every_route_has_the_purpose_the_access_and_the_cell_that_its_path_suggests() {
        for Route { method, pattern, policy: Policy { purpose, access, to_cell }, .. } in routes() {
            let route = format!("{method} {pattern}");
            let is_admin = pattern.starts_with("/v1/admin/");
            assert!(!is_admin || access.is_for_operators() && access.needs_credential(), "{route}");
            let has_data = pattern.starts_with("/v1/") && !is_admin;
            assert_eq!(purpose != Purpose::Operate, has_data, "{route}");
            assert!(!has_data || access.needs_credential() && to_cell != ToCell::Never, "{route}");
            let is_read = method == Method::GET || pattern.ends_with(":batchGet");
            assert_eq!(purpose == Purpose::Read, has_data && is_read, "{route}");
            let has_profile = pattern.contains("{profile}");
            assert_eq!(matches!(to_cell, ToCell::ByPath | ToCell::ByPathOrCopy), has_profile, "{route}");
            assert!(!has_profile || matches!(access, Access::Profile(_) | Access::AllProfiles(_)), "{route}");
        }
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
        let of_routes = routes().into_iter().flat_map(|route| route.handler.0);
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
        let declared = document["tags"].as_array().unwrap().iter();
        let tags: BTreeSet<_> = declared.filter_map(|tag| tag["name"].as_str()).collect();
        let mut names = BTreeSet::new();
        let paths = document["paths"].as_object().unwrap();
        for (path, item) in paths {
            for (method, operation) in item.as_object().unwrap() {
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
    fn the_problem_schema_has_the_fields_of_all_types() {
        let document = json();
        let problem = &document["components"]["schemas"]["Problem"];
        let described: BTreeSet<_> = problem["properties"].as_object().unwrap().keys().collect();
        let common = ["type", "title", "status", "detail"].map(str::to_owned);
        let nested = types::ALL.iter().flat_map(|kind| kind.fields()).map(|(name, _)| name);
        let expected: BTreeSet<_> = common.iter().cloned().chain(nested).collect();
        assert_eq!(described, expected.iter().collect());
        assert_eq!(problem["required"], serde_json::json!(common));
    }

    #[test]
    fn every_error_type_is_a_response_of_some_operation() {
        let document = json();
        let responses: Vec<_> = document["components"]["responses"].as_object().unwrap().keys().collect();
        for kind in types::ALL.iter().filter(|kind| kind.name != "method-not-allowed") {
            let is_returned = responses.iter().any(|name| name.split('.').any(|name| name == kind.name));
            assert!(is_returned, "no operation returns {}", kind.name);
        }
    }

    #[test]
    fn every_type_and_field_has_a_description() {
        let document = json();
        for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
            assert!(schema["description"].is_string(), "{name}");
            let lists = ["allOf", "oneOf", "anyOf"].map(|keyword| schema[keyword].as_array());
            let parts = lists.into_iter().flatten().flatten().chain([schema]);
            for (field, value) in parts.filter_map(|part| part["properties"].as_object()).flatten() {
                assert!(has_description(value), "{name}.{field}");
            }
        }
    }

    /// Whether a field has a description, directly or through its type.
    fn has_description(field: &Value) -> bool {
        let nested =
            ["oneOf", "allOf"].iter().flat_map(|keyword| field[keyword].as_array().into_iter().flatten());
        field["description"].is_string() || field["$ref"].is_string() || nested.clone().any(has_description)
    }
}
