//! Splits heartbeats by their cells, and joins the results in the order of the request.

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
    /// Its index in the request.
    index: usize,
    /// Its index among those that could be parsed, which is the default of `seq`.
    seq: u32,
    text: &'a [u8],
}

/// The results of heartbeats, which stay as their cells wrote them.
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
    // A retired cell splits a part again, so these are the indexes in the client's request.
    let mut seqs = ForwardedSeqs::parse(&request.headers);
    let mut parts = Vec::new();
    let mut without_profile = Vec::new();
    let mut results = vec![None; texts.len()];
    let mut parsed = 0;
    let Handler { app, auth, .. } = delivery.routing.handler;
    let parsing = app.guard.limits.locks.parse_list(auth, texts.len()).await?;
    let mut slice = Slice::for_list(texts.len());
    for (index, text) in texts.into_iter().enumerate() {
        slice.renew_if_over().await;
        let heartbeat = match Heartbeat::from_json(text) {
            Ok(heartbeat) => heartbeat,
            Err(error) => {
                // It may not even be JSON, so it cannot be in a list.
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
            // Any cell rejects them, with the same reason.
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

/// The profile for which a handler reads and writes. A token decides, as it does there.
fn profile_of(heartbeat: &Heartbeat) -> Option<ProfileId> {
    match &heartbeat.token {
        Some(token) => TokenKeys::unverified_profile(token),
        None => heartbeat.profile.clone(),
    }
}

/// Creates the request for some heartbeats of another. It lacks at least one, so it is not longer.
fn to_request(whole: &Outgoing, items: &[Item<'_>]) -> Outgoing {
    let texts: Vec<_> = items.iter().map(|item| item.text).collect();
    let body = [b"[", &texts.join(&b',')[..], b"]"].concat();
    let seqs: Vec<_> = items.iter().map(|item| item.seq.to_string()).collect();
    let mut headers = whole.headers.clone();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(SEQ, HeaderValue::try_from(seqs.join(",")).expect("digits and commas"));
    Outgoing { method: whole.method.clone(), path: whole.path.clone(), headers, body: body.into() }
}

/// Creates the response from those of the parts. `results` has those of the heartbeats that are in no part.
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
            // A viewer's excess is no failure of the request, which also has the heartbeats of others.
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

/// The results of a part that has failed with this error document.
fn results_of_failed(document: Option<&Bytes>, count: usize) -> Vec<Box<RawValue>> {
    let document: &[u8] = document.map_or(&[], |bytes| bytes);
    // A retired cell has split the part again.
    if let Ok(Results { results }) = serde_json::from_slice(document)
        && results.len() == count
    {
        return results;
    }
    // Whatever the cell has said about the request, these heartbeats are not wrong, and must be sent again.
    let mut problem = Problem::OUTCOME_UNKNOWN.because("the cell of this profile has failed; send it again");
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

/// What the headers of several responses say about the whole request.
#[derive(Default)]
struct JoinedHeaders {
    /// The lowest.
    durability: Option<DurabilityLevel>,
    /// The longest.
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
