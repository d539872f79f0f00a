//! The fallback read: a player asks the regions that its node cannot reach for a later resume point.
//!
//! As with the SDK, the film plays meanwhile, and heartbeats do not wait. But each region gets only
//! one request for a session, with the client's timeout of 2.5 s.

use std::{collections::BTreeMap, future, sync::Arc, time::Duration};

use axum::http::StatusCode;
use tokio::{task::JoinSet, time::Instant};

use super::{
    film::Film,
    viewer::{Playback, Viewer},
};
use crate::api::{ApiError, OpenedSession};

/// Time for which a region is not asked after a failure. It doubles with each further one.
const BACKOFF: Duration = Duration::from_secs(10);
const BACKOFF_MAX: Duration = Duration::from_mins(5);

/// A fallback read in progress. A drop cancels its requests.
#[derive(Debug)]
pub(super) struct FallbackRead {
    requests: JoinSet<Reply>,
    replies: Vec<Reply>,
    /// Number of regions that the first answer named.
    named: usize,
    /// Version of the first answer.
    version: String,
    /// Last acknowledged position of the previous device, only for the statistics.
    expected_ms: Option<u64>,
    /// Whether the viewer has chosen a position since the first answer.
    pub(super) has_chosen: bool,
}

/// The response of one region.
#[derive(Debug)]
struct Reply {
    region: usize,
    requested_at: Instant,
    response: Result<OpenedSession, ApiError>,
}

/// The regions that have failed a device's fallback reads, by their index.
#[derive(Default, Debug)]
pub(super) struct Backoffs(BTreeMap<usize, Backoff>);

#[derive(Debug)]
struct Backoff {
    next: Duration,
    until: Instant,
}

impl Viewer {
    /// Starts a fallback read if the answer `first` names regions as unreachable.
    pub(super) fn start_fallback_read(
        &self,
        film: Film,
        first: &OpenedSession,
        expected_ms: Option<u64>,
    ) -> Option<FallbackRead> {
        if first.unreachable.is_empty() {
            return None;
        }
        let mut requests = JoinSet::new();
        for (region, address) in self.shared.regions.iter().enumerate() {
            let is_named = first.unreachable.iter().any(|named| named.region == address.name.as_str());
            if !is_named || !self.backoffs.allows(region, Instant::now()) {
                continue;
            }
            let shared = Arc::clone(&self.shared);
            let api = self.api.clone();
            let device = self.device_name();
            requests.spawn(async move {
                let url = shared.regions[region].first_url();
                let (response, requested_at) = shared.open_session(&api, region, url, film, &device).await;
                Reply { region, requested_at, response }
            });
        }
        Some(FallbackRead {
            requests,
            replies: Vec::new(),
            named: first.unreachable.len(),
            version: first.version.clone(),
            expected_ms,
            has_chosen: false,
        })
    }

    /// Waits for the fallback read, if there is one. Continues from the latest answer, under its token.
    pub(super) async fn finish_fallback_read(&mut self, playback: &mut Playback) {
        let Some(mut fallback_read) = playback.fallback_read.take() else { return };
        fallback_read.collect_replies().await;
        let mut answered = 0;
        for reply in &fallback_read.replies {
            match &reply.response {
                Err(error) if !reply.is_closed() => {
                    self.backoffs.record_failure(reply.region, error.retry_after(), Instant::now());
                    self.record_error(reply.region, error);
                }
                Ok(_) | Err(_) => {
                    self.backoffs.reset(reply.region);
                    answered += 1;
                }
            }
        }
        self.shared.stats.made_fallback_read();
        if answered < fallback_read.named {
            self.shared.stats.failed_fallback_read();
        }
        let Some((latest, requested_at)) = fallback_read.later_answer() else { return };
        playback.continue_in(latest, requested_at);
        let position_ms = latest.resume.as_ref().and_then(|resume| resume.position_ms);
        if position_ms.is_some() && position_ms == fallback_read.expected_ms {
            self.shared.stats.found_by_fallback_read();
        }
    }
}

/// Resolves when all regions of a fallback read have replied, and never without one. It is cancel safe.
pub(super) async fn wait_for_replies(fallback_read: Option<&mut FallbackRead>) {
    match fallback_read {
        Some(fallback_read) => fallback_read.collect_replies().await,
        None => future::pending().await,
    }
}

impl FallbackRead {
    /// Waits for all regions, because the erasure of a slow one may beat the position of a fast one.
    async fn collect_replies(&mut self) {
        while let Some(joined) = self.requests.join_next().await {
            self.replies.push(joined.expect("a request does not panic"));
        }
    }

    /// The answer that replaces the first one, and the time of its request.
    fn later_answer(&self) -> Option<(&OpenedSession, Instant)> {
        // The other regions may still have positions of an account that is closed.
        if self.has_chosen || self.replies.iter().any(Reply::is_closed) {
            return None;
        }
        let mut version = &self.version;
        let mut latest = None;
        for reply in &self.replies {
            if let Ok(opened) = &reply.response
                && opened.version > *version
            {
                version = &opened.version;
                latest = Some((opened, reply.requested_at));
            }
        }
        latest
    }
}

impl Reply {
    fn is_closed(&self) -> bool {
        matches!(&self.response, Err(ApiError::Rejected(problem)) if problem.status == StatusCode::GONE)
    }
}

impl Backoffs {
    fn allows(&self, region: usize, now: Instant) -> bool {
        self.0.get(&region).is_none_or(|backoff| backoff.until <= now)
    }

    fn record_failure(&mut self, region: usize, retry_after: Option<Duration>, now: Instant) {
        let delay = self.0.get(&region).map_or(BACKOFF, |backoff| backoff.next);
        let until = now + delay.max(retry_after.unwrap_or_default());
        self.0.insert(region, Backoff { next: BACKOFF_MAX.min(delay * 2), until });
    }

    fn reset(&mut self, region: usize) {
        self.0.remove(&region);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Problem;

    #[test]
    fn only_a_greater_version_replaces_the_first_answer() {
        assert_eq!(chosen(&fallback_read("b", [Ok(answer("a")), Ok(answer("b"))])), None);
        assert_eq!(chosen(&fallback_read("b", [Ok(answer("d")), Ok(answer("c"))])), Some("d"));
        let limited = rejection(StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(chosen(&fallback_read("b", [Err(limited), Ok(answer("c"))])), Some("c"));
    }

    #[test]
    fn nothing_moves_after_a_closed_account_or_a_choice_of_the_viewer() {
        assert_eq!(chosen(&fallback_read("b", [Ok(answer("c")), Err(rejection(StatusCode::GONE))])), None);
        assert_eq!(chosen(&FallbackRead { has_chosen: true, ..fallback_read("b", [Ok(answer("c"))]) }), None);
    }

    #[test]
    fn a_region_that_fails_is_asked_less_often_until_it_answers() {
        let now = Instant::now();
        let mut backoffs = Backoffs::default();
        for (retry_after_s, expected_s) in [(None, 10), (Some(1), 20), (Some(90), 90), (None, 80)] {
            backoffs.record_failure(1, retry_after_s.map(Duration::from_secs), now);
            assert!(!backoffs.allows(1, now + Duration::from_secs(expected_s - 1)));
            assert!(backoffs.allows(1, now + Duration::from_secs(expected_s)));
        }
        assert!(backoffs.allows(0, now));
        backoffs.reset(1);
        assert!(backoffs.allows(1, now));
    }

    fn chosen(fallback_read: &FallbackRead) -> Option<&str> {
        fallback_read.later_answer().map(|(opened, _)| opened.version.as_str())
    }

    fn fallback_read<const N: usize>(
        version: &str,
        responses: [Result<OpenedSession, ApiError>; N],
    ) -> FallbackRead {
        let replies = responses.map(|response| Reply { region: 0, requested_at: Instant::now(), response });
        FallbackRead {
            requests: JoinSet::new(),
            replies: replies.into(),
            named: N,
            version: version.to_owned(),
            expected_ms: None,
            has_chosen: false,
        }
    }

    fn answer(version: &str) -> OpenedSession {
        let body = serde_json::json!({"session": "s", "token": "t", "anchor_ms": 0, "version": version});
        serde_json::from_value(body).unwrap()
    }

    fn rejection(status: StatusCode) -> ApiError {
        ApiError::Rejected(Problem {
            status,
            readiness: String::new(),
            detail: String::new(),
            token: None,
            retry_after: None,
        })
    }
}
