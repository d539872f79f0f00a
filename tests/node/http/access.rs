//! The table of permissions in `access.txt`, cell by cell. `docs/operations/security.md` summarises it.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    HttpClient, Issuer, KeyFile, Node, ada_claims, anonymous_heartbeat, direct_client, session_heartbeat,
    title_json, with_timeout,
};
use reqwest::{Client, header};
use serde_json::{Value, json};
use tempfile::TempDir;

const TABLE: &str = include_str!("access.txt");

const APP_SCOPES: &[&str] = &["play", "read", "write", "events"];

/// The columns that are keys or bearer tokens: name, scopes and profile.
const CREDENTIALS: [(&str, &[&str], &str); 14] = [
    ("play", &["play"], "ada"),
    ("read", &["read"], "ada"),
    ("write", &["write"], "ada"),
    ("events", &["events"], "ada"),
    ("mark", &["mark"], "*"),
    ("import", &["import"], "*"),
    ("erase", &["erase"], "*"),
    ("close", &["close"], "*"),
    ("inspect", &["inspect"], "*"),
    ("app", APP_SCOPES, "ada"),
    ("stranger", APP_SCOPES, "eve"),
    ("service", APP_SCOPES, "*"),
    ("metrics", &["metrics"], "*"),
    ("admin", &["admin"], "*"),
];

#[test]
fn table_has_every_operation_of_the_openapi_document() {
    let mut operations = BTreeSet::new();
    for (path, item) in document()["paths"].as_object().expect("there are paths") {
        let methods = item.as_object().expect("a path has operations").keys();
        operations.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let documented: BTreeSet<_> = rows().iter().map(|row| format!("{} {}", row.method, row.path)).collect();
    let differing: Vec<_> = operations.symmetric_difference(&documented).collect();
    assert!(differing.is_empty(), "correct tests/node/http/access.txt for {differing:?}");
}

#[tokio::test]
async fn keys_open_exactly_the_cells_of_the_table() {
    let home = TempDir::new().expect("a directory can be made");
    let keys = KeyFile::empty(home.path());
    let mut credentials = BTreeMap::new();
    for (name, scopes, profile) in CREDENTIALS {
        credentials.insert(name, keys.add_key(name, scopes, &[profile]).await);
    }
    check_table(&keys.start_node(home.path()).await, credentials).await;
}

#[tokio::test]
async fn bearer_tokens_open_exactly_the_cells_of_the_table() {
    let home = TempDir::new().expect("a directory can be made");
    let issuer = Issuer::new();
    let mut credentials = BTreeMap::new();
    for (name, scopes, profile) in CREDENTIALS {
        let mut claims = ada_claims();
        claims["sub"] = json!(name);
        claims["scope"] = json!(scopes.join(" "));
        claims["profiles"] = json!([profile]);
        credentials.insert(name, issuer.sign("HS256", "", &claims));
    }
    check_table(&issuer.serve(home.path()).start().await, credentials).await;
}

/// A row of the table.
struct Row {
    method: &'static str,
    path: &'static str,
    /// An optional field of the body that needs another scope.
    field: Option<&'static str>,
    is_for_operators: bool,
    /// Whether each credential is allowed, by the name of its column.
    cells: Vec<(&'static str, bool)>,
}

/// What became of a request.
#[derive(PartialEq, Eq, Debug)]
enum Outcome {
    Allowed,
    Denied,
    /// The address does not have the operation.
    Absent,
}

/// A node with credentials for all columns.
struct Fixture {
    client: Client,
    credentials: BTreeMap<&'static str, String>,
    service: HttpClient,
    /// The dot of a write.
    dot: String,
    document: Value,
}

async fn check_table(node: &Node, credentials: BTreeMap<&'static str, String>) {
    let service = node.with_bearer(&credentials["service"]);
    let dot = service.store_position("metropolis", 610_000).await;
    let fixture = Fixture { client: direct_client(), credentials, service, dot, document: document() };
    let mut wrong = Vec::new();
    let mut rows = rows();
    // A closed profile stays closed.
    rows.sort_by_key(|row| row.path.ends_with("/account"));
    for row in rows {
        assert_eq!(row.cells.len(), CREDENTIALS.len() + 2, "{}", row.path);
        for &(column, is_allowed) in &row.cells {
            for address in [node.address, node.admin_address] {
                let expected = match is_allowed {
                    _ if row.is_for_operators && address == node.address => Outcome::Absent,
                    true => Outcome::Allowed,
                    false => Outcome::Denied,
                };
                let outcome = fixture.send(&row, column, &format!("http://{address}")).await;
                if outcome != expected {
                    let method = row.method;
                    let path = row.path;
                    wrong
                        .push(format!("{method} {path}, {column}, {address}: {outcome:?}, not {expected:?}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "http.listen is {}\n{}", node.address, wrong.join("\n"));
}

impl Fixture {
    /// Sends a valid request for the operation of a row, with the credential of a column.
    async fn send(&self, row: &Row, column: &str, origin: &str) -> Outcome {
        let url = format!("{origin}{}", self.fill_in(row));
        let mut request = self.client.request(row.method.parse().expect("a method"), url);
        let mut body = self.body(row);
        match column {
            "none" => {}
            "session" => {
                let session = self.service.open_session("metropolis").await;
                request = request.bearer_auth(session["token"].as_str().expect("a token"));
                let heartbeat = session_heartbeat(&session, 1, 610_000, "playing");
                match row.path {
                    "/v1/heartbeats" => body = heartbeat,
                    "/v1/sync" => body["heartbeats"] = json!([heartbeat]),
                    _ => {}
                }
            }
            _ => request = request.bearer_auth(&self.credentials[column]),
        }
        if !body.is_null() {
            let kind = if row.path == "/v1/import" { "application/x-ndjson" } else { "application/json" };
            request = request.header(header::CONTENT_TYPE, kind).body(body.to_string());
        }
        classify(row, with_timeout(request.send()).await.expect("the node answers")).await
    }

    fn fill_in(&self, row: &Row) -> String {
        let mut path = row.path.replace("/problems/{name}", "/problems/invalid");
        for (parameter, value) in [
            ("{profile}", "ada"),
            ("{content}", "metropolis"),
            ("{series}", "silent"),
            ("{dot}", &self.dot),
            ("{name}", "unknown"),
            ("{group}", "0"),
            ("{shard}", "0"),
            ("{file}", "main.js"),
            ("{cell}", "other"),
            ("/v1/changes", "/v1/changes?cell=local"),
            ("{version}", "unknown"),
        ] {
            path = path.replace(parameter, value);
        }
        if row.method == "DELETE" && path.ends_with("/history") { path + "?to_ms=0" } else { path }
    }

    /// A valid body for the profile `ada`, or `null` if the operation has none.
    fn body(&self, row: &Row) -> Value {
        match (row.path, row.field) {
            ("/v1/sessions", _) => title_json("ada", "metropolis"),
            ("/v1/heartbeats", _) => anonymous_heartbeat("metropolis", 610_000, "playing"),
            ("/v1/sync", Some("commands")) => json!({"profile": "ada", "commands": []}),
            ("/v1/sync", Some("cursor")) => json!({"profile": "ada", "cursor": ""}),
            ("/v1/sync", _) => json!({"profile": "ada"}),
            ("/v1/import", _) => {
                json!({"profile": "ada", "content": "faust", "time_ms": 1_764_621_667_000_u64, "position_ms": 610_000})
            }
            _ => {
                let operation = &self.document["paths"][row.path][row.method.to_lowercase()];
                let reference =
                    operation["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str();
                let schema = reference.and_then(|reference| self.document.pointer(&reference[1..]));
                schema.map_or(Value::Null, |schema| schema["example"].clone())
            }
        }
    }
}

async fn classify(row: &Row, response: reqwest::Response) -> Outcome {
    let status = response.status();
    // The body of a stream never ends.
    if status.is_success() && row.path != "/v1/import" {
        return Outcome::Allowed;
    }
    let body: Value = with_timeout(response.json()).await.expect("it is JSON");
    let is_elsewhere = body["detail"].as_str().is_some_and(|detail| detail.contains("admin.listen"));
    match status.as_u16() {
        401 | 403 => Outcome::Denied,
        404 if is_elsewhere => Outcome::Absent,
        200 if body["rejected"][0]["problem"]["status"] == 403 => Outcome::Denied,
        200 if body["rejected"] == json!([]) => Outcome::Allowed,
        // The handler has run: a single node has no such backup, peer, cell or version, and needs no `init`.
        404 | 409 if row.is_for_operators || row.path.contains("{version}") => Outcome::Allowed,
        // So has this one. It takes no JSON, and the request has no body.
        422 if row.path.ends_with("/steps") => Outcome::Allowed,
        _ => panic!("{} {}: {status} {body}", row.method, row.path),
    }
}

fn rows() -> Vec<Row> {
    let mut lines = TABLE.lines().skip_while(|line| !line.starts_with('|'));
    let columns = split_cells(lines.next().unwrap());
    let mut rows = Vec::new();
    for line in lines {
        let [operation, address, symbols @ ..] = &split_cells(line)[..] else { panic!("{line}") };
        assert!(["both", "admin"].contains(address), "{line}");
        assert!(symbols.iter().all(|symbol| ["✓", "–"].contains(symbol)), "{line}");
        let mut code = operation.split('`').skip(1).step_by(2);
        let (method, path) = code.next().and_then(|text| text.split_once(' ')).expect("a method and a path");
        let cells =
            columns[2..].iter().zip(symbols).map(|(column, symbol)| (*column, *symbol == "✓")).collect();
        rows.push(Row { method, path, field: code.next(), is_for_operators: *address == "admin", cells });
    }
    rows
}

fn split_cells(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}

fn document() -> Value {
    serde_json::from_str(playmark_http::routes::openapi_json()).expect("it is JSON")
}
