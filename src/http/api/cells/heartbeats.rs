//! Splits a batch of heartbeats by cell, and merges the results in request order.

use std::collections::BTreeSet;

use axum::{
    body::Bytes,
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use playmark_core::{
    crdt::ProfileId,
    playback::{Heartbeat, TokenKeys},
};
use playmark_node::DurabilityLevel;
use playmark_util::fairness::Slice;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};

use super::{Delivery, Part, read_part};
use crate::{
    api::{
        ingest::{self, ForwardedSeqs, HEARTBEAT_INTERVAL, HeartbeatTexts, ItemResult, SEQ},
        params::{DURABILITY, parse_durability},
    },
    problems::Problem,
    server::{
        body,
        cells::Outgoing,
        handler::Handler,
        ignored::{IGNORED, add_ignored_header},
    },
};

/// A heartbeat of the request.
struct Item<'a> {
    /// The heartbeat's index in the request.
    index: usize,
    /// The default `seq`: the heartbeat's index among those that could be parsed.
    seq: u32,
    text: &'a [u8],
}

/// Heartbeat results, kept exactly as their cells encoded them.
#[derive(Serialize, Deserialize)]
struct Results {
    results: Vec<Box<RawValue>>,
}

pub(super) async fn route(delivery: &Delivery<'_>, request: Outgoing) -> Result<Response, Problem> {
    let bytes = request.body.clone();
    let media_type = body::parse_media_type(&request.headers);
    let texts = match ingest::split_heartbeats(media_type, &bytes) {
        Ok(HeartbeatTexts::List(texts)) => texts,
        Ok(HeartbeatTexts::Object(heartbeat)) => match profile_of(&heartbeat) {
            Some(profile) => return Ok(delivery.deliver(delivery.find(&profile)?, request).await),
            None => return Ok(delivery.routing.call_local(&request).await),
        },
        Err(_) => return Ok(delivery.routing.call_local(&request).await),
    };
    // A retired cell splits a forwarded part again, and must keep the indexes of the client's
    // original request.
    let mut seqs = ForwardedSeqs::parse(&request.headers);
    let mut parts = Vec::new();
    let mut without_profile = Vec::new();
    let mut results = vec![None; texts.len()];
    let mut parsed = 0;
    let Handler { app, auth, .. } = delivery.routing.handler;
    let parsing = app.guard.limits.locks.parse_list(auth, texts.len()).await?;
    let mut slice = Slice::for_list(texts.len());
    for (index, text) in texts.into_iter().enumerate() {
        slice.yield_if_over().await;
        let heartbeat = match Heartbeat::from_json(text) {
            Ok(heartbeat) => heartbeat,
            Err(error) => {
                // The text may not even be JSON, so it cannot be forwarded in a JSON array.
                results[index] = Some(encode(&ItemResult::from(Problem::from(error))));
                continue;
            }
        };
        let item = Item { index, seq: seqs.take_next().unwrap_or(parsed), text };
        parsed += 1;
        match profile_of(&heartbeat) {
            Some(profile) => delivery.assign(&mut parts, &profile, item)?,
            None => without_profile.push(item),
        }
    }
    drop(parsing);
    match parts.as_mut_slice() {
        [] => return Ok(delivery.routing.call_local(&request).await),
        [Part { destination, .. }] => return Ok(delivery.deliver(*destination, request).await),
        [first, ..] => {
            // Every cell rejects heartbeats without a profile, and gives the same reason.
            first.items.append(&mut without_profile);
        }
    }
    parse_durability(&request.path.clone().into())?;
    let requests = parts.iter().map(|part| (part.destination, to_request(&request, &part.items))).collect();
    let mut responses = delivery.deliver_all(requests).await;
    if responses.iter().all(|response| response.status() == StatusCode::TOO_MANY_REQUESTS) {
        return Ok(responses.swap_remove(0));
    }
    join(parts, responses, results).await
}

/// Returns the profile that a heartbeat belongs to. As in the handler, the token takes precedence.
fn profile_of(heartbeat: &Heartbeat) -> Option<ProfileId> {
    match &heartbeat.token {
        Some(token) => TokenKeys::unverified_profile(token),
        None => heartbeat.profile.clone(),
    }
}

/// Builds a request for a subset of the heartbeats in `whole`. At least one is left out, so the
/// body is no longer than the original.
fn to_request(whole: &Outgoing, items: &[Item<'_>]) -> Outgoing {
    let texts: Vec<_> = items.iter().map(|item| item.text).collect();
    let body = [b"[", &texts.join(&b',')[..], b"]"].concat();
    let seqs: Vec<_> = items.iter().map(|item| item.seq.to_string()).collect();
    let mut headers = whole.headers.clone();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(SEQ, HeaderValue::try_from(seqs.join(",")).expect("digits and commas"));
    Outgoing { method: whole.method.clone(), path: whole.path.clone(), headers, body: body.into() }
}

/// Merges the responses to the parts into one. `results` already holds the results of the
/// heartbeats that are in no part.
async fn join(
    parts: Vec<Part<'_, Item<'_>>>,
    responses: Vec<Response>,
    mut results: Vec<Option<Box<RawValue>>>,
) -> Result<Response, Problem> {
    let mut headers = JoinedHeaders::default();
    let mut has_failed = false;
    for (Part { items, .. }, response) in parts.into_iter().zip(responses) {
        let of_part = match read_part::<Results>(response).await {
            Ok((head, Results { results })) if results.len() == items.len() => {
                headers.add(&head);
                results
            }
            // One rate-limited viewer must not fail a request that also carries the heartbeats of
            // other viewers.
            Err(refused)
                if refused.status() == StatusCode::TOO_MANY_REQUESTS
                    && let Ok(problem) = serde_json::from_slice(refused.body()) =>
            {
                vec![encode(&ItemResult::refused(problem)); items.len()]
            }
            failed => {
                has_failed = true;
                results_of_failed(failed.err().as_ref().map(Response::body), items.len())
            }
        };
        for (item, result) in items.iter().zip(of_part) {
            results[item.index] = Some(result);
        }
    }
    let results: Vec<_> = results.into_iter().flatten().collect();
    if has_failed {
        return Err(Problem::PARTLY_FAILED.with("results", json!(results)));
    }
    let mut response = body::json_response(&Results { results });
    headers.add_to(response.headers_mut());
    Ok(response)
}

/// Builds one result per heartbeat for a part that failed with the error `document`.
fn results_of_failed(document: Option<&Bytes>, count: usize) -> Vec<Box<RawValue>> {
    let document: &[u8] = document.map_or(&[], |bytes| bytes);
    // A retired cell has split the part again.
    if let Ok(Results { results }) = serde_json::from_slice(document)
        && results.len() == count
    {
        return results;
    }
    // Whatever error the cell returned, the heartbeats are not at fault, and must be resent.
    let mut problem = Problem::OUTCOME_UNKNOWN.because("this profile's cell failed; resend the heartbeat");
    if let Ok(document) = serde_json::from_slice::<Value>(document)
        && let Some(detail) = document["detail"].as_str()
    {
        problem = problem.because(detail.to_owned());
    }
    vec![encode(&ItemResult::from(problem)); count]
}

fn encode(result: &ItemResult) -> Box<RawValue> {
    serde_json::value::to_raw_value(result).expect("a result can be encoded as JSON")
}

/// The response headers of all parts, merged for the whole request.
#[derive(Default)]
struct JoinedHeaders {
    /// The lowest durability of any part.
    durability: Option<DurabilityLevel>,
    /// The longest heartbeat interval of any part.
    interval_ms: u64,
    ignored: BTreeSet<String>,
}

impl JoinedHeaders {
    fn add(&mut self, headers: &HeaderMap) {
        let text =
            |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let durability = DurabilityLevel::parse(text(DURABILITY)).unwrap_or_default();
        self.durability = Some(self.durability.map_or(durability, |lowest| lowest.min(durability)));
        self.interval_ms = self.interval_ms.max(text(HEARTBEAT_INTERVAL).parse().unwrap_or_default());
        self.ignored.extend(text(IGNORED).split(", ").filter(|name| !name.is_empty()).map(str::to_owned));
    }

    fn add_to(self, headers: &mut HeaderMap) {
        headers.insert(DURABILITY, HeaderValue::from_static(self.durability.unwrap_or_default().as_str()));
        headers.insert(HEARTBEAT_INTERVAL, self.interval_ms.into());
        add_ignored_header(headers, self.ignored.iter().map(String::as_str));
    }
}
