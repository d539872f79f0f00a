//! The examples for common issuers in `docs/operations/security.md`.
//!
//! Each test starts a node with the settings in the page's table, and sends the claims in
//! `issuer_examples.json`. Only the issuer's host and the expiry are replaced.

use harness::{
    HttpClient, Issuer, JwksServer, Node, ServeCommand, ada_claims, expect_problem, title_path, wait_until,
};
use reqwest::StatusCode;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::auth::open;

const PAGE: &str = include_str!("../../../docs/operations/security.md");

/// For each issuer, the `claims` of a token in its documented format, and a `profile` that they open.
const TOKENS: &str = include_str!("issuer_examples.json");

#[tokio::test]
async fn example_of_keycloak_works() {
    Example::start("Keycloak", &[]).await.check().await;
}

#[tokio::test]
async fn example_of_auth0_works() {
    Example::start("Auth0", &[]).await.check().await;
}

#[tokio::test]
async fn example_of_cognito_works() {
    Example::start("Amazon Cognito", &[]).await.check().await;
}

#[tokio::test]
async fn example_of_okta_works() {
    Example::start("Okta", &[]).await.check().await;
}

#[tokio::test]
async fn example_of_entra_works() {
    Example::start("Microsoft Entra ID", &[]).await.check().await;
}

#[tokio::test]
async fn example_of_firebase_works() {
    let example = Example::start("Firebase Authentication", &[]).await;
    example.check().await;
    let household = example.client_with("profiles", &json!(["ada"]));
    assert_eq!(open(&household, "ada").await.status(), StatusCode::CREATED);
    expect_problem(open(&household, &example.profile).await, 403, "forbidden", "`sub` is replaced").await;
}

#[tokio::test]
async fn missing_setting_is_named_with_its_claim() {
    for (issuer, setting, status, claim) in [
        ("Keycloak", "profiles_claim", 403, "`profiles`"),
        ("Amazon Cognito", "audience_claim", 401, "`aud`"),
        ("Amazon Cognito", "scope_prefix", 403, "`scope`"),
        ("Okta", "scope_claim", 403, "`scope`"),
        ("Firebase Authentication", "viewer_scopes", 403, "`scope`"),
    ] {
        let example = Example::start(issuer, &[setting]).await;
        let response = open(&example.client(), &example.profile).await;
        assert_eq!(response.status(), status, "{issuer} without {setting}");
        let problem: Value = response.json().await.unwrap();
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.contains(claim) && detail.contains(&format!("auth.{setting}")), "{issuer}: {detail}");
        assert!(issuer != "Okta" || PAGE.contains(detail), "the page quotes this error: {detail}");
    }
}

/// A node with the configuration of an example, and its issuer.
struct Example {
    node: Node,
    issuer: Issuer,
    claims: Value,
    /// A profile that the claims open.
    profile: String,
    _home: TempDir,
}

impl Example {
    /// Starts the example for this product, without some of its settings.
    async fn start(product: &str, omitted: &[&str]) -> Self {
        let mut configuration = documented_configuration(product);
        let tokens: Value = serde_json::from_str(TOKENS).unwrap();
        let profile = tokens[product]["profile"].as_str().unwrap().to_owned();
        let mut claims = tokens[product]["claims"].clone();
        claims["exp"] = ada_claims()["exp"].clone();

        let home = TempDir::new().unwrap();
        let issuer = Issuer::new();
        let server = JwksServer::start(home.path()).await;
        let auth = configuration["auth"].as_table_mut().unwrap();
        auth.retain(|key, _| !omitted.contains(&key));
        auth.insert("jwks_ca_file".into(), server.ca.display().to_string().into());
        if auth.contains_key("jwks_url") {
            auth["jwks_url"] = server.url().into();
            server.set_response("200 OK", &Issuer::rsa_certificates("one").to_string());
        } else {
            let name = server.replace_host(auth["issuer"].as_str().unwrap());
            server.publish_metadata(&name);
            server.set_response("200 OK", &Issuer::rsa_keys("one").to_string());
            auth["issuer"] = name.into();
            claims["iss"] = server.replace_host(claims["iss"].as_str().unwrap()).into();
        }
        let node = ServeCommand::with_config(home.path(), &configuration.to_string()).start().await;
        let example = Self { node, issuer, claims, profile, _home: home };
        let client = example.client();
        let profile = example.profile.as_str();
        wait_until(async || open(&client, profile).await.status() != StatusCode::SERVICE_UNAVAILABLE).await;
        example
    }

    /// Checks that the token has the four scopes of an app for its profile, and nothing else.
    async fn check(&self) {
        let client = self.client();
        let opened = open(&client, &self.profile).await;
        assert_eq!(opened.status(), StatusCode::CREATED, "{:?}", opened.text().await);
        let watched = title_path("watched", &self.profile, "metropolis");
        assert_eq!(client.put(&watched, &json!({"watched": true})).await.status(), StatusCode::NO_CONTENT);
        let path = format!("/v1/profiles/{}", self.profile);
        assert_eq!(client.get_json(&format!("{path}/history")).await["titles"][0]["content"], "metropolis");
        assert_eq!(client.get(&format!("{path}/events")).await.status(), StatusCode::OK);

        expect_problem(open(&client, "eve").await, 403, "forbidden", "another profile").await;
        expect_problem(client.delete(&format!("{path}/account")).await, 403, "forbidden", "the account")
            .await;
        expect_problem(client.get("/v1/admin/status").await, 403, "forbidden", "administration").await;
        let audience = if self.claims["aud"].is_null() { "client_id" } else { "aud" };
        for (claim, setting) in [(audience, "auth.audience"), ("iss", "auth.issuer")] {
            let response =
                open(&self.client_with(claim, &json!("https://shop.example")), &self.profile).await;
            let detail = expect_problem(response, 401, "unauthenticated", claim).await["detail"].to_string();
            assert!(detail.contains(&format!("`{claim}`")) && detail.contains(setting), "{detail}");
        }
    }

    fn client(&self) -> HttpClient {
        self.node.with_bearer(&self.issuer.sign("RS256", "one", &self.claims))
    }

    /// A client whose token has another value in one claim.
    fn client_with(&self, claim: &str, value: &Value) -> HttpClient {
        let mut claims = self.claims.clone();
        claims[claim] = value.clone();
        self.node.with_bearer(&self.issuer.sign("RS256", "one", &claims))
    }
}

/// The `[auth]` section that the page's table gives for a product: each code span of the last column.
fn documented_configuration(product: &str) -> toml::Table {
    let start = format!("| [{product}]");
    let row = PAGE.lines().find(|line| line.starts_with(&start)).expect("the table lists the product");
    let (_, cell) = row.rsplit_once(" | ").unwrap();
    let settings: Vec<_> = cell.split('`').skip(1).step_by(2).collect();
    format!("[auth]\n{}", settings.join("\n")).parse().unwrap()
}
