//! Completes the `OpenAPI` document with everything that follows from rules.

use axum::http::Method;
use utoipa::openapi::{
    Components, Header, OpenApi, PathItem, Ref, RefOr, ResponseBuilder, SecurityRequirement, Server,
    ServerBuilder,
    path::{Operation, ParameterIn},
    schema::{AnyOfBuilder, ArrayItems, Object, Schema, Type},
};

use super::{
    descriptions::{describe_fields, describe_headers},
    errors, nullability,
};
use crate::{
    auth::{Access, Scope},
    server::policy::{Policy, Purpose},
};

/// Adds security, errors and descriptions to all operations. `find_policy` gets the method and the pattern of each.
pub(crate) fn complete(document: &mut OpenApi, find_policy: impl Fn(&Method, &str) -> Policy) {
    let components = document.components.get_or_insert_default();
    refer_to_items(components);
    let paths = std::mem::take(&mut document.paths.paths);
    for (pattern, mut item) in paths {
        for (method, operation) in operations(&mut item) {
            let Policy { purpose, access, .. } = find_policy(&method, &pattern);
            operation.operation_id = operation.operation_id.as_deref().map(to_camel_case);
            if method == Method::GET {
                describe_revalidation(operation);
            }
            if purpose == Purpose::Read {
                describe_staleness(operation);
            }
            if purpose != Purpose::Operate {
                describe_common_headers(operation);
            }
            operation.security = security(access);
            operation.servers = access.is_for_operators().then(operator_servers);
            errors::add_errors(operation, access, &mut components.responses);
            operation.responses.responses.values_mut().for_each(describe_headers);
        }
        // OpenAPI has no wildcard parameters.
        document.paths.paths.insert(pattern.replace("{*", "{"), item);
    }
    components.responses.values_mut().for_each(describe_headers);
    for schema in components.schemas.values_mut() {
        for_each_object(schema, &mut describe_fields);
        let RefOr::T(Schema::OneOf(composite)) = schema else { continue };
        if composite.items.iter().any(is_empty) {
            let any = composite.items.drain(..).fold(AnyOfBuilder::new(), AnyOfBuilder::item);
            *schema = any.description(composite.description.take()).into();
        }
    }
    nullability::remove_nulls(document);
}

/// Replaces the items of generic lists by references. Without that, generated clients have a second class
/// for each.
fn refer_to_items(components: &mut Components) {
    let named = components.schemas.clone();
    for schema in components.schemas.values_mut() {
        for_each_object(schema, &mut |object| {
            for field in object.properties.values_mut() {
                let RefOr::T(Schema::Array(array)) = field else { continue };
                let ArrayItems::RefOrSchema(item) = &mut array.items else { continue };
                if let Some((name, _)) = named.iter().find(|(_, schema)| *schema == &**item) {
                    **item = Ref::from_schema_name(name).into();
                }
            }
        });
    }
}

/// Operations have the names of their handlers.
fn to_camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel_case = words.next().unwrap_or_default().to_owned();
    for word in words {
        camel_case += &(word[..1].to_ascii_uppercase() + &word[1..]);
    }
    camel_case
}

/// Adds the tag and the response 304 to operations with `If-None-Match`.
fn describe_revalidation(operation: &mut Operation) {
    let mut parameters = operation.parameters.iter().flatten();
    if !parameters.any(|item| matches!(item, RefOr::T(parameter) if parameter.name == "If-None-Match")) {
        return;
    }
    let not_modified = ResponseBuilder::new().description("The client's copy is up to date.");
    let responses = &mut operation.responses.responses;
    responses.entry("304".into()).or_insert(not_modified.build().into());
    for status in ["200", "304"] {
        if let Some(RefOr::T(response)) = responses.get_mut(status) {
            response.headers.insert("ETag".into(), RefOr::T(Header::default()));
        }
    }
}

/// Adds the header that each read of viewers' data can have.
fn describe_staleness(operation: &mut Operation) {
    for status in ["200", "304"] {
        if let Some(RefOr::T(response)) = operation.responses.responses.get_mut(status) {
            response.headers.insert("Playmark-Stale".into(), RefOr::T(Header::default()));
        }
    }
}

/// Adds the headers that each response about viewers' data can have.
fn describe_common_headers(operation: &mut Operation) {
    for response in operation.responses.responses.values_mut() {
        if let RefOr::T(response) = response {
            for name in ["Playmark-Cell", "Playmark-Ignored", "Playmark-Unreachable"] {
                response.headers.insert(name.into(), RefOr::T(Header::default()));
            }
        }
    }
}

/// Whether the schema is an object without properties. Every object matches it, so a `oneOf` with
/// it would match twice. Such unions become `anyOf`.
fn is_empty(schema: &RefOr<Schema>) -> bool {
    matches!(schema, RefOr::T(Schema::Object(object)) if object.properties.is_empty()
        && object.schema_type == Type::Object.into())
}

/// Visits an object, or the objects that a schema is composed of.
pub(super) fn for_each_object(schema: &mut RefOr<Schema>, visit: &mut dyn FnMut(&mut Object)) {
    let RefOr::T(schema) = schema else { return };
    let items = match schema {
        Schema::Object(object) => return visit(object),
        Schema::OneOf(composite) => &mut composite.items,
        Schema::AllOf(composite) => &mut composite.items,
        Schema::AnyOf(composite) => &mut composite.items,
        Schema::Array(_) | _ => return,
    };
    for item in items {
        for_each_object(item, visit);
    }
}

/// The operations of a path with their methods.
pub(crate) fn operations(item: &mut PathItem) -> impl Iterator<Item = (Method, &mut Operation)> {
    let PathItem { get, put, post, delete, .. } = item;
    let all = [(Method::GET, get), (Method::PUT, put), (Method::POST, post), (Method::DELETE, delete)];
    all.into_iter().filter_map(|(method, operation)| Some((method, operation.as_mut()?)))
}

/// The names of an operation's query parameters.
pub(crate) fn query_parameters(operation: &Operation) -> Vec<String> {
    let mut names = Vec::new();
    for parameter in operation.parameters.iter().flatten() {
        if let RefOr::T(parameter) = parameter
            && parameter.parameter_in == ParameterIn::Query
        {
            names.push(parameter.name.clone());
        }
    }
    names
}

/// The servers of operations that exist only at `admin.listen`.
fn operator_servers() -> Vec<Server> {
    let default = "The default `admin.listen` address.";
    let own = "The node serving this document, if fetched from `admin.listen`.";
    vec![
        ServerBuilder::new().url("http://127.0.0.1:7081").description(Some(default)).build(),
        ServerBuilder::new().url("/").description(Some(own)).build(),
    ]
}

/// The accepted credentials. The empty requirement allows none at all, for nodes on the loopback.
fn security(access: Access) -> Option<Vec<SecurityRequirement>> {
    let scopes: &[Scope] = match access {
        Access::Public | Access::HealthCheck | Access::Console => return None,
        Access::InHandler => &[Scope::Play],
        Access::Scope(scopes)
        | Access::Profile(scopes)
        | Access::AllProfiles(scopes)
        | Access::Operator(scopes)
        | Access::OperatorOrCell(scopes) => scopes,
    };
    let names = scopes.iter().map(|scope| scope.as_str());
    Some(vec![SecurityRequirement::new("credential", names), SecurityRequirement::default()])
}
