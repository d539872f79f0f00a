//! Removes `null` from the schemas of responses.
//!
//! Responses omit absent fields and never send `null`. Requests may do either.

use std::collections::BTreeSet;

use utoipa::openapi::{
    Components, Content, OpenApi, RefOr,
    path::Parameter,
    schema::{Object, Schema, SchemaType, Type},
};

use super::postprocess::{for_each_object, operations};

/// Removes `null` from schemas that only responses use, and from parameters and whole bodies.
pub(super) fn remove_nulls(document: &mut OpenApi) {
    let Some(mut components) = document.components.take() else { return };
    let mut request_schemas = BTreeSet::new();
    for (_, operation) in document.paths.paths.values_mut().flat_map(operations) {
        for parameter in operation.parameters.iter_mut().flatten() {
            if let RefOr::T(Parameter { schema: Some(schema), .. }) = parameter {
                strip_null(schema);
            }
        }
        let Some(RefOr::T(body)) = &mut operation.request_body else { continue };
        for content in body.content.values_mut() {
            let RefOr::T(Content { schema: Some(schema), .. }) = content else { continue };
            strip_null(schema);
            collect_references(schema, &components, &mut request_schemas);
        }
    }
    for (name, schema) in &mut components.schemas {
        if !request_schemas.contains(name) {
            for_each_object(schema, &mut |Object { properties, required, .. }| {
                let optional = properties.iter_mut().filter(|(name, _)| !required.contains(name));
                optional.for_each(|(_, field)| strip_null(field));
            });
        }
    }
    document.components = Some(components);
}

/// Collects the names of all components that a schema refers to. Each is the end of a path, so the
/// text of the schema contains them.
fn collect_references(schema: &RefOr<Schema>, components: &Components, references: &mut BTreeSet<String>) {
    let text = serde_json::to_string(schema).expect("a schema can be encoded as JSON");
    for name in text.split("#/components/schemas/").skip(1).filter_map(|rest| rest.split('"').next()) {
        if references.insert(name.to_owned()) {
            collect_references(&components.schemas[name], components, references);
        }
    }
}

fn strip_null(field: &mut RefOr<Schema>) {
    let RefOr::T(schema) = field else { return };
    match schema {
        Schema::Object(Object { schema_type, .. }) => strip_null_type(schema_type),
        Schema::Array(array) => strip_null_type(&mut array.schema_type),
        Schema::OneOf(composite) => {
            composite.items.retain(|item| !is_null(item));
            if let [only] = composite.items.as_slice() {
                let only = only.clone();
                let description = composite.description.take();
                *field = only;
                if let (RefOr::Ref(reference), Some(description)) = (field, description) {
                    reference.description = description;
                }
            }
        }
        Schema::AllOf(_) | Schema::AnyOf(_) | _ => {}
    }
}

fn strip_null_type(found: &mut SchemaType) {
    if let SchemaType::Array(types) = found {
        types.retain(|kind| *kind != Type::Null);
        if let [only] = types.as_slice() {
            *found = SchemaType::Type(only.clone());
        }
    }
}

fn is_null(schema: &RefOr<Schema>) -> bool {
    matches!(schema, RefOr::T(Schema::Object(object)) if object.schema_type == SchemaType::Type(Type::Null))
}
