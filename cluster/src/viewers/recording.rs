//! Records the viewers' requests in a history, for its checker.

use tokio::time::Instant;

use super::{SharedState, film::Film, offline::OfflinePlayback};
use crate::{
    api::{ApiError, HeartbeatResult, ResumePoint, SyncResponse},
    history::{Action, Answer, Includes, Report},
};

impl SharedState {
    /// Records an attempt to send a heartbeat.
    pub(super) fn record_report(
        &self,
        (region, sent_at): (usize, Instant),
        film: Film,
        report: &Report,
        response: &Result<HeartbeatResult, ApiError>,
    ) {
        let answer = match response {
            Ok(result) => result.answer(),
            Err(_) => Answer::of(response),
        };
        let dot = response.as_ref().ok().and_then(|result| result.dot.clone());
        self.record(
            region,
            sent_at,
            Action::Report { title: film.title(), report: report.clone(), answer, dot },
        );
    }

    /// Records an attempt to send the samples of an offline session.
    pub(super) fn record_offline(
        &self,
        (region, sent_at): (usize, Instant),
        film: Film,
        offline: &OfflinePlayback,
        response: &Result<SyncResponse, ApiError>,
    ) {
        for (index, report) in offline.reports(&self.recorder).into_iter().enumerate() {
            let result = response.as_ref().ok().and_then(|response| response.heartbeats.get(index));
            let answer = result.map_or(Answer::of(response), HeartbeatResult::answer);
            let dot = result.and_then(|result| result.dot.clone());
            self.record(region, sent_at, Action::Report { title: film.title(), report, answer, dot });
        }
    }

    /// Records the answer to a read that named the write `after`. `point` is `None` if there is no position.
    pub(super) fn record_read(
        &self,
        (region, sent_at): (usize, Instant),
        film: Film,
        point: Option<&ResumePoint>,
        after: Option<&str>,
    ) {
        let is_stale = point.is_some_and(|point| point.stale);
        let includes = match after {
            Some(dot) if !is_stale => Includes::Write(dot.to_owned()),
            Some(_) | None => Includes::PreviousHistory,
        };
        let position_ms = point.and_then(|point| point.position_ms);
        let action = Action::Read { title: film.title(), position_ms, includes };
        self.record(region, sent_at, action);
    }

    /// Records an attempt to erase a title.
    pub(super) fn record_erasure(
        &self,
        (region, sent_at): (usize, Instant),
        film: Film,
        response: &Result<(), ApiError>,
    ) {
        self.record(
            region,
            sent_at,
            Action::Erase { title: film.title(), up_to_ms: None, answer: Answer::of(response) },
        );
    }

    fn record(&self, region: usize, sent_at: Instant, action: Action) {
        self.recorder.record(self.regions[region].name.as_str(), sent_at, action);
    }
}

impl HeartbeatResult {
    fn answer(&self) -> Answer {
        match (self.result.as_deref(), &self.dot) {
            (Some("refused"), _) => Answer::Failed,
            (Some("superseded"), _) | (_, Some(_)) => Answer::Ok,
            (_, None) => Answer::Deferred,
        }
    }
}
