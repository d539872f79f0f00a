//! One session on one device: its tokens, its samples and their requests.

use bugs::{Bug, planted};
use playmark_core::{
    crdt::WallTime,
    playback::{COUNTS_FROM_MS, Claims, Event, Heartbeat, OfflineSession, PLAYED_MS_MIN, SessionId},
};

use super::{
    catalogue::Programme,
    distributions::{Client, DeviceTime, Sitting, ViewerDevice},
    truth::Viewing,
};
use crate::time::SimTime;

/// Time until a device sleeps after its last sample. Some clocks stop then.
const SLEEP_DELAY_MS: u64 = 60_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ScreenPhase {
    /// Waits for a token before it plays.
    WaitingForToken,
    Playing,
    /// Paused during a sitting.
    Paused,
    /// Left paused.
    LeftPaused,
    /// Takes no more samples. Some may be in flight.
    Ended,
}

/// What a viewer does when a player has stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Afterwards {
    Break,
    /// The next title plays immediately, on the same device.
    NextTitle,
}

/// A mark as watched or unwatched.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScreenMark {
    pub(super) watched: bool,
    /// Where the title plays. `None` in a menu.
    pub(super) position_ms: Option<u64>,
}

/// A token, and the time from which its holder counts.
#[derive(Clone, Debug)]
pub(super) struct ScreenToken {
    pub(super) claims: Box<Claims>,
    pub(super) requested_at: SimTime,
}

/// A sample, as the player took it.
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
#[derive(Clone, Debug)]
pub(super) struct ScreenSample {
    /// Index of its token. `None` while a session that started offline has none.
    token: Option<usize>,
    seq: u32,
    /// Time from the token's request, or from the start of the session, to the last movement.
    elapsed_ms: u64,
    position_ms: u64,
    /// Length of the title, as far as the player knows.
    duration_ms: u64,
    /// Whether it belongs to an advertisement or a notice.
    pub(super) is_ad: bool,
    /// The mark that the app sends instead of a heartbeat. It is timestamped, stored and repeated like a sample.
    pub(super) mark: Option<ScreenMark>,
    event: Event,
    played_ms: u64,
    deliberate: bool,
    /// When the player last moved, by the device's clock.
    pub(super) device_time: DeviceTime,
    pub(super) is_acknowledged: bool,
    /// Whether a node has received it.
    pub(super) is_delivered: bool,
}

#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
#[derive(Debug)]
pub(super) struct Screen {
    pub(super) viewer: usize,
    pub(super) device: usize,
    pub(super) programme: Programme,
    recorded_from: Option<SimTime>,
    /// Length of an advertisement or a notice that plays in the same player.
    pub(super) ad_ms: Option<u64>,
    /// Length of the title at the last movement.
    duration_ms: u64,
    /// Set while the player runs on, although the viewer no longer watches the title.
    pub(super) afterwards: Option<Afterwards>,
    /// Whether the player has ended, and is about to return to the start.
    pub(super) must_rewind: bool,
    /// What the viewer had done with the title before.
    pub(super) viewing_before: Viewing,
    /// Whether the viewer has deleted the session.
    pub(super) is_deleted: bool,
    /// Whether the session started offline, and nodes cannot timestamp it.
    pub(super) lacks_event_time: bool,
    pub(super) id: SessionId,
    pub(super) sitting: Sitting,
    pub(super) phase: ScreenPhase,
    /// Increased whenever the viewer leaves or continues, which makes earlier events stale.
    pub(super) playback_number: u32,
    pub(super) tokens: Vec<ScreenToken>,
    pub(super) samples: Vec<ScreenSample>,
    pub(super) position_ms: u64,
    /// Remaining duration of this sitting.
    pub(super) remaining_ms: u64,
    /// Start of the session, in virtual time and on the device's wall clock.
    pub(super) started_at: SimTime,
    started_wall: WallTime,
    /// The latest time of a node that the device knew then.
    last_server_time: Option<WallTime>,
    moved_at: SimTime,
    played_ms: u64,
    deliberate: bool,
}

/// Initial values of a screen.
pub(super) struct ScreenOptions {
    pub(super) viewer: usize,
    pub(super) device: usize,
    pub(super) programme: Programme,
    /// When the recording started, if the title is one.
    pub(super) recorded_from: Option<SimTime>,
    pub(super) viewing_before: Viewing,
    pub(super) id: SessionId,
    pub(super) sitting: Sitting,
    pub(super) position_ms: u64,
    pub(super) remaining_ms: u64,
    pub(super) last_server_time: Option<WallTime>,
}

impl Screen {
    pub(super) fn new(options: ScreenOptions, device: &ViewerDevice, at: SimTime) -> Self {
        let ScreenOptions {
            viewer,
            device: number,
            programme,
            recorded_from,
            viewing_before,
            id,
            sitting,
            position_ms,
            remaining_ms,
            last_server_time,
        } = options;
        Self {
            viewer,
            device: number,
            programme,
            recorded_from,
            ad_ms: None,
            duration_ms: 0,
            afterwards: None,
            must_rewind: false,
            viewing_before,
            is_deleted: false,
            lacks_event_time: false,
            id,
            sitting,
            phase: ScreenPhase::WaitingForToken,
            playback_number: 0,
            tokens: Vec::new(),
            samples: Vec::new(),
            position_ms,
            remaining_ms,
            started_at: at,
            started_wall: device.wall.read(at),
            last_server_time,
            moved_at: at,
            played_ms: 0,
            deliberate: false,
        }
    }

    /// Starts or continues to play.
    pub(super) fn start_playing(&mut self, at: SimTime) {
        self.phase = ScreenPhase::Playing;
        self.moved_at = at;
        self.playback_number += 1;
    }

    /// Plays until `at`.
    pub(super) fn play_until(&mut self, at: SimTime) {
        let played_ms = ms_between(self.moved_at, at);
        self.moved_at = at;
        self.position_ms = self.end_ms().min(self.position_ms + played_ms);
        self.played_ms += played_ms;
        self.remaining_ms = self.remaining_ms.saturating_sub(played_ms);
    }

    /// Whether the title, or the advertisement, has played to its very end.
    pub(super) fn is_at_end(&self) -> bool {
        self.position_ms == self.end_ms()
    }

    fn end_ms(&self) -> u64 {
        self.ad_ms.unwrap_or(self.programme.length_ms)
    }

    /// Seeks, on the viewer's request.
    pub(super) fn seek(&mut self, position_ms: u64) {
        self.position_ms = position_ms;
        self.deliberate = true;
    }

    /// Length of the title. A recording grows until it is complete.
    pub(super) fn length_ms(&self, at: SimTime) -> u64 {
        let final_ms = self.programme.length_ms;
        self.recorded_from.map_or(final_ms, |start| ms_between(start, at).min(final_ms))
    }

    /// Whether the viewer means to be at the player's position.
    pub(super) fn is_watching(&self) -> bool {
        self.sitting.is_wanted() && self.afterwards.is_none() && (self.deliberate || self.played_ms > 0)
    }

    /// Where a client would start the title offline after the latest sample. `None` if that changes nothing.
    pub(super) fn remembered_ms(&self) -> Option<u64> {
        let is_end = self.position_ms >= self.programme.credits_ms;
        let counts =
            self.deliberate || (self.played_ms >= PLAYED_MS_MIN && self.position_ms >= COUNTS_FROM_MS);
        (self.ad_ms.is_none() && (counts || is_end)).then_some(if is_end { 0 } else { self.position_ms })
    }

    /// Adds a mark to the samples, with the current time.
    pub(super) fn take_mark(&mut self, watched: bool, device: &ViewerDevice, at: SimTime) -> usize {
        self.moved_at = at;
        let sample = self.take_sample(Event::Playing, device, at);
        let position_ms = (!self.sitting.is_in_menu()).then_some(self.position_ms);
        self.samples[sample].mark = Some(ScreenMark { watched, position_ms });
        sample
    }

    /// Takes a sample of a movement.
    pub(super) fn take_sample(&mut self, event: Event, device: &ViewerDevice, at: SimTime) -> usize {
        self.duration_ms = self.length_ms(at);
        let token = self.tokens.len().checked_sub(1);
        let requested_at = token.map_or(self.started_at, |token| self.tokens[token].requested_at);
        self.push_sample(event, token, ms_between(requested_at, at), device.read_clock(at))
    }

    /// Takes a sample without movement. It repeats the time and token of the last one.
    pub(super) fn repeat_sample(&mut self, event: Event, at: SimTime) -> usize {
        let last = self.samples.last().expect("the first sample has a movement");
        let token = last.token;
        let mut elapsed_ms = last.elapsed_ms;
        if planted(Bug::NewStampWithoutMovement) {
            elapsed_ms =
                ms_between(token.map_or(self.started_at, |token| self.tokens[token].requested_at), at);
        }
        self.push_sample(event, token, elapsed_ms, last.device_time)
    }

    fn push_sample(
        &mut self,
        event: Event,
        token: Option<usize>,
        elapsed_ms: u64,
        device_time: DeviceTime,
    ) -> usize {
        let seq = u32::try_from(self.samples.len()).expect("a session has few samples") + 1;
        let position_ms = self.position_ms;
        let played_ms = self.played_ms;
        let deliberate = self.deliberate;
        self.samples.push(ScreenSample {
            token,
            seq,
            elapsed_ms,
            position_ms,
            duration_ms: self.ad_ms.unwrap_or(self.duration_ms),
            is_ad: self.ad_ms.is_some(),
            mark: None,
            event,
            played_ms,
            deliberate,
            device_time,
            is_acknowledged: false,
            is_delivered: false,
        });
        self.samples.len() - 1
    }

    /// Adds a token. Ignores the response to an older request.
    pub(super) fn add_token(&mut self, claims: Box<Claims>, requested_at: SimTime) {
        if self.tokens.last().is_none_or(|newest| newest.requested_at < requested_at) {
            self.tokens.push(ScreenToken { claims, requested_at });
        }
    }

    /// Sets the first token of a session that started offline, for all its samples.
    pub(super) fn set_derived_token(&mut self, claims: Box<Claims>) {
        if !self.tokens.is_empty() {
            return;
        }
        self.tokens.push(ScreenToken { claims, requested_at: self.started_at });
        self.samples.iter_mut().for_each(|sample| sample.token = Some(0));
    }

    /// What the player sends to get a token when it is online again.
    pub(super) fn offline_session(&self, device: &ViewerDevice, at: SimTime) -> OfflineSession {
        let last_ms = self.samples.last().map_or(0, |sample| sample.elapsed_ms);
        // The wall clock may have been set back.
        let by_wall_ms = device.wall.read(at).ms_since(self.started_wall);
        let counted_ms = self.counted_ms(device, self.started_at, last_ms, at);
        OfflineSession {
            content: self.programme.title.content.clone(),
            session: self.id,
            device: None,
            series: None,
            elapsed_ms: last_ms,
            started_ago_ms: Some(if device.counts_sleep {
                ms_between(self.started_at, at)
            } else {
                by_wall_ms.max(counted_ms)
            }),
            last_server_time: self.last_server_time,
        }
    }

    /// Whether nodes cannot timestamp the start, because the device's only clock was set.
    pub(super) fn has_unknown_start(&self, device: &ViewerDevice) -> bool {
        !device.counts_sleep && device.wall.read(self.started_at) != self.started_wall
    }

    /// Whether it waits for a token, or has samples without one.
    pub(super) fn is_waiting_for_token(&self) -> bool {
        self.phase == ScreenPhase::WaitingForToken || (self.tokens.is_empty() && !self.samples.is_empty())
    }

    /// Whether it needs no more tokens.
    pub(super) fn needs_no_token(&self) -> bool {
        self.phase == ScreenPhase::Ended && !self.is_waiting_for_token()
    }

    /// Time since the last movement.
    pub(super) fn ms_since_movement(&self, at: SimTime) -> u64 {
        ms_between(self.moved_at, at)
    }

    /// The newest token, and the time that the player has counted under it.
    pub(super) fn running_token(&self, device: &ViewerDevice, at: SimTime) -> Option<(Box<Claims>, u64)> {
        let token = self.tokens.last()?;
        let last_ms = self.samples.last().map_or(0, |sample| sample.elapsed_ms);
        Some((token.claims.clone(), self.counted_ms(device, token.requested_at, last_ms, at)))
    }

    fn counted_ms(&self, device: &ViewerDevice, from: SimTime, last_ms: u64, at: SimTime) -> u64 {
        let passed_ms = ms_between(from, at);
        let is_awake = device.counts_sleep || self.phase == ScreenPhase::Playing;
        if is_awake { passed_ms } else { passed_ms.min(last_ms + SLEEP_DELAY_MS) }
    }

    /// The request for a sample, with the token that it was taken under. `None` if it has none.
    pub(super) fn build_heartbeat(
        &self,
        sample: usize,
        device: &ViewerDevice,
        at: SimTime,
    ) -> Option<(Box<Claims>, Box<Heartbeat>)> {
        let sample = &self.samples[sample];
        let newest = planted(Bug::NewestTokenOnOldSamples);
        let token = &self.tokens[if newest { self.tokens.len().checked_sub(1) } else { sample.token }?];
        let mut heartbeat = Heartbeat {
            token: None,
            profile: None,
            content: None,
            session: None,
            device: None,
            series: self.programme.series.clone(),
            seq: Some(sample.seq),
            order: None,
            elapsed_ms: Some(sample.elapsed_ms),
            sent_elapsed_ms: Some(self.counted_ms(device, token.requested_at, sample.elapsed_ms, at)),
            position_ms: sample.position_ms,
            duration_ms: Some(sample.duration_ms),
            // It comes from the catalogue, so an advertisement has that of the title.
            credits_ms: self.programme.marker_ms(),
            event: sample.event,
            rate_thousandths: 1_000,
            played_ms: Some(sample.played_ms),
            deliberate: Some(sample.deliberate),
            live: None,
            row: None,
            state: Some(sample.position_ms.to_string().into()),
            next: self.programme.next.clone(),
            ignored: Vec::new(),
        };
        if device.client != Client::Full {
            heartbeat.played_ms = None;
            heartbeat.deliberate = None;
            heartbeat.event = if sample.event == Event::Restarted { Event::Seeked } else { sample.event };
        }
        if device.client == Client::Simple {
            heartbeat.seq = None;
            heartbeat.elapsed_ms = None;
        }
        Some((token.claims.clone(), Box::new(heartbeat)))
    }
}

pub(super) fn ms_between(earlier: SimTime, later: SimTime) -> u64 {
    later.as_ms().saturating_sub(earlier.as_ms())
}
