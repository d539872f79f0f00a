//! The status of a node that serves playback, but rejects every "continue watching" row.

use harness::{Issuer, KeyFile, ada_claims};
use serde_json::json;
use tempfile::TempDir;

#[tokio::test]
async fn rejected_rows_are_critical_unless_a_stranger_sends_them() {
    let home = TempDir::new().unwrap();
    let keys = KeyFile::empty(home.path());
    let operator = keys.add_key("operator", &["admin", "play"], &["*"]).await;
    let without_scope = keys.add_key("backend", &["write"], &["*"]).await;
    let issuer = Issuer::new();
    let mut claims = ada_claims();
    claims["aud"] = json!("another service");
    let wrong_audience = issuer.sign("HS256", "", &claims);
    let (unsigned, _) = wrong_audience.rsplit_once('.').unwrap();
    let forged = format!("{unsigned}.AAAA");

    let serve = issuer.serve(home.path()).with_setting("auth.keys_file", &keys.file);
    let serve = serve.with_setting("auth.audience", "playmark");
    for (credential, is_critical) in
        [(&*without_scope, true), (&wrong_audience, true), (&forged, false), ("pmk_guessed", false)]
    {
        let node = serve.start_for_players().await;
        let operator = node.with_bearer(&operator);
        // Only the failures after the first status of a ready node count.
        operator.status().await;
        operator.store_in_new_session("film", 61_000, "playing").await;
        let backend = node.with_bearer(credential);
        for _ in 0..130 {
            assert!(backend.get("/v1/profiles/ada/continue-watching").await.status().is_client_error());
        }
        let alarms = operator.status_view().await.members.remove(0).health.alarms;
        assert_eq!(alarms.iter().any(|alarm| alarm.is_critical), is_critical, "{credential}: {alarms:?}");
        let failing = "playmark_requests_failing{handler=\"/v1/profiles/{profile}/continue-watching\"} 1\n";
        assert_eq!(operator.get_text("/metrics").await.contains(failing), is_critical, "{credential}");
        assert_eq!(node.get_text("/readyz").await, "ready\n");
    }
}
