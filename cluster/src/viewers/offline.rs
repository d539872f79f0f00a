//! A device that plays offline, and syncs when it is online again.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{
    film::Film,
    player::{Player, ms},
};
use crate::{
    api::{Event, Heartbeat, OfflineSession, SyncRequest},
    history::{Recorder, Report},
};

/// Maximum number of samples kept. Later ones replace the oldest, whose data they include.
const SAMPLES_MAX: usize = 512;

/// A session that started offline.
#[derive(Debug)]
pub(super) struct OfflinePlayback {
    session: String,
    started_at: Instant,
    samples: Vec<Heartbeat>,
}

impl OfflinePlayback {
    /// Plays offline from `position` until the duration `until` has passed.
    pub(super) async fn watch(
        film: Film,
        session: String,
        position: Duration,
        (interval, until): (Duration, Duration),
    ) -> Self {
        let started_at = Instant::now();
        let mut player = Player::start("".into(), started_at, film.length(), position, started_at);
        let mut samples = Vec::new();
        while started_at.elapsed() + interval < until {
            sleep(interval).await;
            samples.push(player.sample(Event::Playing, Instant::now()));
        }
        sleep(until.saturating_sub(started_at.elapsed())).await;
        samples.push(player.sample(Event::Stopped, Instant::now()));
        samples.drain(..samples.len().saturating_sub(SAMPLES_MAX));
        Self { session, started_at, samples }
    }

    /// The first request when online again, for the token of the session.
    pub(super) fn session_request(&self, film: Film, device: &str) -> SyncRequest {
        SyncRequest {
            profile: film.profile(),
            sessions: vec![OfflineSession {
                content: film.content(),
                session: self.session.clone(),
                device: device.to_owned(),
                elapsed_ms: self.samples.last().map_or(0, |sample| sample.elapsed_ms),
                started_ago_ms: ms(self.started_at.elapsed()),
            }],
            ..SyncRequest::default()
        }
    }

    /// The second request: all samples, with the token from the first response.
    pub(super) fn heartbeats_request(&self, film: Film, token: &str) -> SyncRequest {
        let mut heartbeats = self.samples.clone();
        for heartbeat in &mut heartbeats {
            heartbeat.token = token.into();
            heartbeat.sent_elapsed_ms = ms(self.started_at.elapsed());
        }
        SyncRequest { profile: film.profile(), heartbeats, ..SyncRequest::default() }
    }

    /// All samples, for the history.
    pub(super) fn reports(&self, recorder: &Recorder) -> Vec<Report> {
        let mut reports = Vec::new();
        for sample in &self.samples {
            let at = self.started_at + Duration::from_millis(sample.elapsed_ms);
            reports.push(Report::new(&self.session, recorder.ms(at), sample));
        }
        reports
    }

    /// Last position of the viewer.
    pub(super) fn position_ms(&self) -> u64 {
        self.samples.last().map_or(0, |sample| sample.position_ms)
    }
}
