//! The examples for common issuers in `docs/operations/authentication.md`.
//!
//! Each test starts a node with the example's configuration, and sends the example's claims. Only the
//! issuer's host and the expiry are replaced.

use harness::{
    HttpClient, Issuer, JwksServer, Node, ServeCommand, ada_claims, expect_problem, title_path, wait_until,
};
use reqwest::StatusCode;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::auth::open;

const PAGE: &str = include_str!("../../../docs/operations/authentication.md");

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
    expect_problem(open(&household, example.profile).await, 403, "forbidden", "`sub` is replaced").await;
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
        let response = open(&example.client(), example.profile).await;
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
    /// The profile that the page promises.
    profile: &'static str,
    _home: TempDir,
}

impl Example {
    /// Starts the example with this heading, without some of its settings.
    async fn start(heading: &str, omitted: &[&str]) -> Self {
        let (_, section) = PAGE.split_once(&format!("\n### {heading}\n")).unwrap();
        let mut configuration: toml::Table = pages::first_block(section, "toml").parse().unwrap();
        let mut claims: Value = serde_json::from_str(&pages::first_block(section, "json")).unwrap();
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
        let profile = between(section, "This token opens the profile `", "`");
        let example = Self { node, issuer, claims, profile, _home: home };
        let client = example.client();
        wait_until(async || open(&client, profile).await.status() != StatusCode::SERVICE_UNAVAILABLE).await;
        example
    }

    /// Checks that the token has the four scopes of an app for its profile, and nothing else.
    async fn check(&self) {
        let client = self.client();
        let opened = open(&client, self.profile).await;
        assert_eq!(opened.status(), StatusCode::CREATED, "{:?}", opened.text().await);
        let watched = title_path("watched", self.profile, "metropolis");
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
            let response = open(&self.client_with(claim, &json!("https://shop.example")), self.profile).await;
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

fn between<'a>(text: &'a str, before: &str, after: &str) -> &'a str {
    let (_, rest) = text.split_once(before).unwrap_or_else(|| panic!("the example lacks {before}"));
    rest.split_once(after).unwrap().0
}
