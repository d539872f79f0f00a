//! The `OpenAPI` document against a running node.
//!
//! For each field of each body, the tests send values that the document forbids. The node must
//! reject them and name the field, which proves that it reads it.

use harness::{HttpClient, Node, expect_problem, playmark};
use reqwest::{Response, StatusCode};
use serde_json::{Map, Value, json};

#[tokio::test]
async fn node_serves_the_openapi_document_that_the_command_prints() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let printed = playmark(["generate", "openapi"]).await.expect_success();
    let response = node.get("/openapi.json").await;
    assert_eq!(response.headers()["content-type"], "application/json");
    let tag = response.headers()["etag"].to_str().unwrap().to_owned();
    assert!(response.bytes().await.unwrap() == printed, "they differ");
    let again = node.get_with_header("/openapi.json", "if-none-match", &tag).await;
    assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
}

#[tokio::test]
async fn type_of_every_problem_links_to_its_page() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let document = document(&node).await;
    let mut found = 0;
    for name in document["components"]["responses"].as_object().unwrap().keys() {
        for kind in name.split('.').skip(1) {
            let kind = &format!("/problems/{kind}");
            let page = node.get(kind).await;
            assert_eq!(page.status(), StatusCode::OK, "{kind}");
            let page = page.text().await.unwrap();
            assert!(page.contains(&format!("\"type\": \"{kind}\"")), "{kind}: {page}");
            found += 1;
        }
    }
    assert!(found > 10, "{found}");
    expect_problem(node.get("/problems/no-such-problem").await, 404, "not-found", "no such problem").await;
}

/// Operations that ignore fields without a meaning.
const LENIENT: [&str; 4] = ["openSession", "sendHeartbeats", "putProgress", "setResumePoint"];

#[tokio::test]
async fn request_bodies_are_validated_as_documented() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let document = document(&node).await;
    // An import has no other type than JSON lines. `import.rs` tests it.
    let with_body = operations(&document).into_iter().filter(has_json_body);
    let mut tried = 0;
    for operation in with_body {
        let mut schema = operation.body(&document);
        if schema["items"].is_object() {
            schema = resolve(&document, &schema["items"]);
        }
        let example = schema["example"].as_object().unwrap().clone();
        let response = operation.send(&node, &Value::Object(example.clone())).await;
        assert!(response.status().is_success(), "{}: {}", operation.path, response.status());
        let is_lenient = LENIENT.contains(&operation.definition["operationId"].as_str().unwrap());
        for (field, wrong) in invalid_values(&document, schema, &example) {
            let target = format!("{} {field} {wrong:?}", operation.path);
            let response = operation.send(&node, &with_field(&example, &field, wrong)).await;
            if is_lenient && response.status().is_success() {
                continue;
            }
            let refused = expect_problem(response, 422, "invalid", &target).await;
            assert_eq!(refused["field"], json!(field), "{target}");
            tried += 1;
        }
        for no_object in [json!(null), json!(7), json!("text")] {
            expect_problem(operation.send(&node, &no_object).await, 422, "invalid", operation.path).await;
        }
    }
    assert!(tried > 40, "{tried}");
}

#[tokio::test]
async fn sync_items_are_validated_as_documented() {
    let (_home, node) = Node::start_in_temp_dir().await;
    let document = document(&node).await;
    for (part, schema) in [("sessions", "OfflineSession"), ("commands", "Command")] {
        let schema = &document["components"]["schemas"][schema];
        let mut example = schema["example"].as_object().unwrap().clone();
        if part == "commands" {
            example.insert("token".into(), node.open_session("metropolis").await["token"].clone());
            example.insert("elapsed_ms".into(), json!(5));
            example.insert("sent_elapsed_ms".into(), json!(5));
        }
        let accepted = sync_item(&node, part, &Value::Object(example.clone())).await;
        assert_eq!(accepted["problem"], Value::Null, "{accepted}");
        for (field, wrong) in invalid_values(&document, schema, &example) {
            let mut item = example.clone();
            if ["dismissed", "position"].contains(&field.as_str()) {
                item.remove("watched");
            }
            let refused = sync_item(&node, part, &with_field(&item, &field, wrong.clone())).await;
            assert_eq!(refused["problem"]["field"], json!(field), "{part} {field} {wrong:?}: {refused}");
        }
    }
}

/// Values that the schema of an object forbids: for each field another type, and values out of
/// bounds. `None` omits a required field.
fn invalid_values(
    document: &Value,
    schema: &Value,
    example: &Map<String, Value>,
) -> Vec<(String, Option<Value>)> {
    let mut invalid_values = Vec::new();
    for (field, property) in schema["properties"].as_object().into_iter().flatten() {
        let mut one_of = property["oneOf"].as_array().into_iter().flatten();
        let not_null = one_of.find(|candidate| candidate["type"] != "null").unwrap_or(property);
        let target = resolve(document, not_null);
        let is_text = target["type"] == "string" || target["type"][0] == "string";
        invalid_values.push((field.clone(), Some(if is_text { json!([7]) } else { json!("text") })));
        if target["enum"].is_array() {
            invalid_values.push((field.clone(), Some(json!("other"))));
        }
        if let Some(max) = target["maxLength"].as_u64() {
            let long = "x".repeat(usize::try_from(max).unwrap() + 1);
            invalid_values.push((field.clone(), Some(json!(long))));
        }
        if let Some(max) = target["maximum"].as_f64() {
            invalid_values.push((field.clone(), Some(json!(2.0 * max + 1.0))));
        }
        // Players report slightly negative positions before the first frame. They mean 0.
        if let Some(min) = target["minimum"].as_f64()
            && field != "position_ms"
        {
            invalid_values.push((field.clone(), Some(json!(min - 1.0))));
        }
    }
    let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    invalid_values.extend(required.map(|field| (field.to_owned(), None)));
    for field in example.keys() {
        assert!(invalid_values.iter().any(|(tried, _)| tried == field), "{field} is not described");
    }
    invalid_values
}

fn with_field(example: &Map<String, Value>, field: &str, value: Option<Value>) -> Value {
    let mut body = example.clone();
    match value {
        Some(value) => body.insert(field.to_owned(), value),
        None => body.remove(field),
    };
    Value::Object(body)
}

/// An operation of the document.
struct Operation<'a> {
    path: &'a str,
    method: &'a str,
    definition: &'a Value,
}

impl<'a> Operation<'a> {
    /// The JSON schema of its body.
    fn body(&self, document: &'a Value) -> &'a Value {
        resolve(document, &self.definition["requestBody"]["content"]["application/json"]["schema"])
    }

    /// Sends the request for a title of the profile `ada`.
    async fn send(&self, node: &Node, body: &Value) -> Response {
        let path = self.path.replace("{profile}", "ada").replace("{content}", "metropolis");
        match self.method {
            "put" => node.put(&path, body).await,
            "post" => node.post_json(&path, body).await,
            other => panic!("{other} has no body"),
        }
    }
}

fn operations(document: &Value) -> Vec<Operation<'_>> {
    let paths = document["paths"].as_object().unwrap().iter();
    let operations = paths.flat_map(|(path, item)| {
        let methods = item.as_object().unwrap().iter();
        methods.map(move |(method, definition)| Operation { path, method, definition })
    });
    operations.collect()
}

/// Resolves a reference. Returns other schemas unchanged.
fn resolve<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    let Some(reference) = schema["$ref"].as_str() else { return schema };
    document.pointer(&reference[1..]).unwrap()
}

async fn document(node: &Node) -> Value {
    node.get_json("/openapi.json").await
}

fn has_json_body(operation: &Operation<'_>) -> bool {
    operation.definition["requestBody"]["content"]["application/json"].is_object()
}

async fn sync_item(node: &HttpClient, part: &str, item: &Value) -> Value {
    let body = json!({"profile": "ada", part: [item]});
    let response = node.post_json("/v1/sync", &body).await;
    assert_eq!(response.status(), StatusCode::OK, "{body}");
    response.json::<Value>().await.unwrap()[part][0].clone()
}
