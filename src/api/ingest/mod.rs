//! Accepts heartbeats, for the heartbeat endpoint and for offline sync.
//!
//! A request's heartbeats are validated ([`admission`]), then written together. Invalid ones are
//! rejected alone.

mod admission;
mod results;

pub(super) use results::{HeartbeatResults, ItemResult, ItemStatus};

use axum::http::HeaderMap;
use serde_json::value::RawValue;

use self::{
    admission::{Admission, Admitted},
    results::{build_result, build_results, next_outcome},
};
use crate::{
    crdt::Dot,
    fairness::{SLICE_BYTES, next_slice, next_slice_for_title},
    node::{DurabilityLevel, Reservation, WriteResponse},
    playback::{HEARTBEATS_MAX, Heartbeat, fill_defaults},
    server::{
        App, Problem,
        auth::RequestAuth,
        body::{MediaType, check_count, parse_media_type, unsupported_media_type},
    },
};

/// Size of a small heartbeat: profile, title, position and event, with their names.
const HEARTBEAT_BYTES_MIN: usize = 60;

/// Estimates from its size how many heartbeats a body has. Usual ones are larger, so it is mostly too high.
pub(super) fn estimate_count(bytes: &[u8]) -> usize {
    (bytes.len() / HEARTBEAT_BYTES_MIN).clamp(1, HEARTBEATS_MAX)
}

/// The parsed heartbeats of a request. Each of several has its own result.
pub(super) enum Heartbeats {
    One(Box<Heartbeat>),
    Many(Vec<Result<Heartbeat, Problem>>),
}

/// Parses heartbeats: an object, a list, or one object per line.
pub(super) async fn parse_heartbeats(headers: &HeaderMap, bytes: &[u8]) -> Result<Heartbeats, Problem> {
    let supported = "application/json, application/x-ndjson or text/plain";
    let media_type = parse_media_type(headers).ok_or_else(|| unsupported_media_type(supported))?;
    if media_type != MediaType::JsonLines {
        if bytes.trim_ascii_start().starts_with(b"[") {
            let list: Vec<&RawValue> = serde_json::from_slice(bytes)
                .map_err(|error| Problem::INVALID.because(format!("the body is not JSON: {error}")))?;
            return parse_all(list.into_iter().map(|item| item.get().as_bytes()).collect()).await;
        }
        match Heartbeat::from_json(bytes) {
            Ok(heartbeat) => return Ok(Heartbeats::One(heartbeat.into())),
            // As a whole, several lines are not JSON.
            Err(error) if error.field().is_none() && media_type == MediaType::Text && has_lines(bytes) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let lines = bytes.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
    parse_all(lines.filter(|line| !line.is_empty()).collect()).await
}

fn has_lines(bytes: &[u8]) -> bool {
    bytes.trim_ascii().contains(&b'\n')
}

async fn parse_all(items: Vec<&[u8]>) -> Result<Heartbeats, Problem> {
    check_count("heartbeats", items.len(), HEARTBEATS_MAX)?;
    let mut heartbeats = Vec::with_capacity(items.len());
    let mut parsed_bytes = 0;
    for item in items {
        heartbeats.push(Heartbeat::from_json(item).map_err(Problem::from));
        parsed_bytes += item.len();
        if parsed_bytes > SLICE_BYTES {
            parsed_bytes = 0;
            next_slice().await;
        }
    }
    Ok(Heartbeats::Many(heartbeats))
}

/// The result of a single heartbeat.
pub(super) struct SingleResult {
    /// The write that is current now.
    pub(super) dot: Option<Dot>,
    pub(super) achieved: DurabilityLevel,
    /// The result, if the player must react to it.
    pub(super) result: Option<ItemResult>,
}

/// Validates and writes one heartbeat.
pub(super) async fn accept_one(
    app: &App,
    auth: &RequestAuth,
    mut heartbeat: Heartbeat,
    durability: DurabilityLevel,
) -> Result<SingleResult, Problem> {
    fill_defaults([&mut heartbeat]);
    let now = app.node.now().wall;
    let admitted = Admission::new(app, auth, now).admit(&heartbeat).await?;
    let written = write(app, [&admitted], durability).await?;

    let outcome = next_outcome(&mut written.outcomes.iter(), &admitted)?;
    let result = build_result(app, &admitted, outcome, admitted.claims.as_deref(), now)?;
    // Players without a token are simple ones that read only the status, so they get the short response.
    // But the developer of any player must see a mistake.
    let must_react = admitted.claims.is_some() && result.must_react() || result.ignored.is_some();
    Ok(SingleResult { dot: result.dot, achieved: written.durability, result: must_react.then_some(result) })
}

/// Validates many heartbeats, writes them together, and returns the durability that was reached.
pub(super) async fn accept_many(
    app: &App,
    auth: &RequestAuth,
    mut heartbeats: Vec<Result<Heartbeat, Problem>>,
    durability: DurabilityLevel,
    reservation: Option<Reservation>,
) -> Result<(Vec<ItemResult>, DurabilityLevel), Problem> {
    fill_defaults(heartbeats.iter_mut().flatten());
    let now = app.node.now().wall;
    let admitted = admit_all(Admission::new(app, auth, now), heartbeats).await?;
    // The write reserves its own places, now that the number of registers is known.
    drop(reservation);
    let written = write(app, admitted.iter().flatten(), durability).await?;
    let results = build_results(app, admitted, &written, now).await?;
    Ok((results, written.durability))
}

async fn admit_all(
    mut admission: Admission<'_>,
    heartbeats: Vec<Result<Heartbeat, Problem>>,
) -> Result<Vec<Result<Admitted, Problem>>, Problem> {
    let mut admitted = Vec::with_capacity(heartbeats.len());
    for heartbeat in heartbeats {
        // Players that send one heartbeat share the thread with gateways that send hundreds.
        next_slice_for_title(admitted.len()).await;
        let result = match heartbeat {
            Ok(heartbeat) => admission.admit(&heartbeat).await,
            Err(problem) => Err(problem),
        };
        admitted.push(isolate_error(result)?);
    }
    Ok(admitted)
}

/// Separates errors of a heartbeat from errors of the node. The latter fail the whole request,
/// because some clients only check the status.
pub(super) fn isolate_error<T>(result: Result<T, Problem>) -> Result<Result<T, Problem>, Problem> {
    match result {
        Err(reason) if reason.is_server_error() => Err(reason),
        result => Ok(result),
    }
}

/// Writes the registers of all heartbeats of a request together.
///
/// A position comes after the other registers of its heartbeat, so it has the greatest dot. Clients
/// that wait for this dot have all of them.
async fn write(
    app: &App,
    admitted: impl IntoIterator<Item = &Admitted>,
    durability: DurabilityLevel,
) -> Result<WriteResponse, Problem> {
    let mut writes = Vec::new();
    let mut durability = durability;
    let mut count = 0;
    let mut has_pause = false;
    for Admitted { accepted, .. } in admitted {
        count += 1;
        // A pause or a stop is the last heartbeat for a long time. No later one would repair its loss.
        if accepted.requires_sync {
            durability = durability.max(DurabilityLevel::Synced);
            has_pause |= accepted.is_recorded;
        }
        writes.extend_from_slice(&accepted.writes);
    }
    let written = if writes.is_empty() && has_pause && durability == DurabilityLevel::Synced {
        // A pause at the stored position writes nothing. But the heartbeat that stored it may not be synced yet.
        app.node.sync().await?
    } else {
        app.node.write(writes, durability).await?
    };
    app.node.counters().heartbeats.add(count);
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_errors_reject_a_heartbeat_and_server_errors_the_request() {
        assert_eq!(isolate_error::<()>(Err(Problem::INVALID)), Ok(Err(Problem::INVALID)));
        assert_eq!(isolate_error::<()>(Err(Problem::UNAVAILABLE)), Err(Problem::UNAVAILABLE));
    }
}
