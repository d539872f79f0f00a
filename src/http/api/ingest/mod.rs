//! Heartbeat ingestion, shared by the heartbeat endpoint and offline sync: parses heartbeats,
//! identifies their senders, submits them to the node, and builds the results.

mod overload;
mod parse;
mod results;
mod senders;

pub(super) use overload::{shed, stretch_interval_ms};
pub(super) use parse::{
    Form, ForwardedSeqs, HeartbeatTexts, Heartbeats, SEQ, parse_heartbeats, split_heartbeats,
};
pub(super) use results::{HeartbeatResults, ItemResult, ItemStatus, Refusal};

use axum::http::HeaderName;
use playmark_core::playback::{Heartbeat, fill_defaults};
use playmark_node::{DurabilityLevel, HeartbeatIngest, IngestError, PendingHeartbeat, WriteGroup};
use playmark_util::fairness::Slice;

use self::senders::{Identity, Senders};
use crate::{
    auth::RequestAuth,
    problems::Problem,
    server::{
        App,
        limits::{AdmittedItems, Burst},
    },
};

pub(super) const HEARTBEAT_INTERVAL: HeaderName = HeaderName::from_static("playmark-heartbeat-interval-ms");

/// The outcome of a request's heartbeats.
pub(super) struct Submitted {
    /// One result per heartbeat, in request order.
    pub(super) results: Vec<Result<ItemResult, Refusal>>,
    /// The durability level that all accepted heartbeats have reached.
    pub(super) durability: DurabilityLevel,
}

/// A heartbeat that the node has accepted.
struct Item<'a> {
    heartbeat: &'a Heartbeat,
    identity: Identity,
    pending: PendingHeartbeat,
}

/// A valid heartbeat from an authorised sender.
pub(super) struct Identified<'a> {
    heartbeat: &'a Heartbeat,
    identity: Identity,
}

/// Fills in the defaults of a request's heartbeats, and verifies their senders.
pub(super) async fn identify<'a>(
    app: &'a App,
    auth: &'a RequestAuth,
    heartbeats: &'a mut [Result<Heartbeat, Problem>],
) -> Vec<Result<Identified<'a>, Problem>> {
    fill_defaults(heartbeats.iter_mut().flatten());
    let mut senders = Senders::new(app, auth);
    let mut identified = Vec::with_capacity(heartbeats.len());
    let mut slice = Slice::for_list(heartbeats.len());
    for parsed in &*heartbeats {
        slice.yield_if_over().await;
        identified.push(match parsed {
            Ok(heartbeat) => senders.identify(heartbeat).map(|identity| Identified { heartbeat, identity }),
            Err(problem) => Err(problem.clone()),
        });
    }
    identified
}

/// Refuses the heartbeats of viewers who are over their write limit. Other viewers are unaffected.
///
/// # Errors
/// Fails if no heartbeat is left after applying the limit, so that a player's request gets a 429 as
/// a whole.
pub(super) fn apply_limit<'a>(
    app: &'a App,
    auth: &'a RequestAuth,
    heartbeats: &mut [Result<Identified<'_>, Problem>],
) -> Result<AdmittedItems<'a>, Problem> {
    let mut admitted = app.guard.limits.writes.begin(auth);
    let mut refusal = None;
    let now = app.node.now().wall;
    for item in &mut *heartbeats {
        let Ok(Identified { identity, .. }) = item else { continue };
        // An expired token can still deliver old samples, but it gets a smaller burst: a device
        // that was sold must not lock out the profile's owner.
        let has_expired = identity.claims().is_some_and(|claims| now > claims.authorised_until());
        let burst = if has_expired { Burst::Reduced } else { Burst::Full };
        if let Err(problem) = admitted.add(&identity.sender().title().profile, 1, burst) {
            refusal.get_or_insert_with(|| problem.clone());
            *item = Err(problem);
        }
    }
    match refusal {
        Some(problem) if heartbeats.iter().all(Result::is_err) => Err(problem),
        Some(_) | None => Ok(admitted),
    }
}

/// Submits heartbeats to the node, which writes the valid ones together. Invalid ones are refused
/// individually. With a `group`, they are durable only once that has finished.
///
/// # Errors
/// A node failure fails the whole request, because some clients only check the status.
pub(super) async fn submit(
    app: &App,
    heartbeats: Vec<Result<Identified<'_>, Problem>>,
    durability: DurabilityLevel,
    group: Option<&mut WriteGroup<'_>>,
) -> Result<Submitted, Problem> {
    // Count only heartbeats that passed all checks, so that refused ones take no queue capacity
    // from other viewers.
    let mut ingest = app.ingest().heartbeats(heartbeats.iter().flatten().count(), durability)?;
    let mut items = Vec::with_capacity(heartbeats.len());
    let mut slice = Slice::for_list(heartbeats.len());
    for identified in heartbeats {
        // Players that send one heartbeat share the thread with gateways that send hundreds.
        slice.yield_if_over().await;
        let Identified { heartbeat, identity } = match identified {
            Ok(identified) => identified,
            Err(problem) => {
                items.push(Err(problem.into()));
                continue;
            }
        };
        items.push(match ingest.accept(heartbeat, identity.sender()).await {
            Ok(pending) => Ok(Item { heartbeat, identity, pending }),
            Err(IngestError::Rejected(reason)) => {
                let renewed = ingest.renew_after(reason, heartbeat, identity.claims()).await;
                Err(Refusal::new(app, reason, renewed))
            }
            Err(failure) => return Err(failure.into()),
        });
    }
    let pending = items.iter_mut().flatten().map(|item| &mut item.pending);
    let durability = ingest.store(pending, group).await?;
    Ok(Submitted { results: build_results(app, &ingest, &items).await?, durability })
}

/// Creates the result of each heartbeat, after the commit.
async fn build_results(
    app: &App,
    ingest: &HeartbeatIngest<'_>,
    items: &[Result<Item<'_>, Refusal>],
) -> Result<Vec<Result<ItemResult, Refusal>>, Problem> {
    let mut results = Vec::with_capacity(items.len());
    let mut slice = Slice::for_list(items.len());
    let mut later = items;
    while let Some(item) = later.split_off_first() {
        slice.yield_if_over().await;
        let Item { heartbeat, identity, pending } = match item {
            Ok(item) => item,
            Err(refusal) => {
                results.push(Err(refusal.clone()));
                continue;
            }
        };
        let receipt = match ingest.receipt(pending, heartbeat, identity.claims()).await {
            Ok(receipt) => receipt,
            Err(IngestError::Rejected(reason)) => {
                results.push(Err(Refusal::new(app, reason, None)));
                continue;
            }
            Err(failure) => return Err(failure.into()),
        };
        let mut result = ItemResult::of_heartbeat(heartbeat, &pending.summary, &receipt);
        // Only the last result of a session carries the renewed token and the resume point.
        if receipt.has_news() && !later.iter().flatten().any(|other| other.pending.is_same_session(pending)) {
            result.add_news(app, &pending.summary.title, receipt);
        }
        results.push(Ok(result));
    }
    Ok(results)
}
