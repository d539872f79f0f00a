//! One session on one screen.

use bugs::{Bug, planted};
use playmark_core::{
    crdt::{Stamp, TitleId, WallTime},
    playback::{Claims, Event, Heartbeat, SessionId},
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::ViewerBehaviour;
use crate::{network::chance, params::pick, request::only_series, time::SimTime};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SessionState {
    /// Without a token yet.
    WaitingForToken,
    Playing,
    /// Left paused.
    LeftPaused,
    /// Takes no more samples. Some may be unacknowledged.
    Ended,
}

/// A token, and the time from which its holder counts.
#[derive(Clone, Debug)]
pub(super) struct PlayerToken {
    pub(super) claims: Box<Claims>,
    requested_at: SimTime,
    /// Time from the request until the node opened the session.
    pub(super) delay_ms: u64,
}

/// A session, as its player knows it.
#[derive(Debug)]
pub(crate) struct PlayerSession {
    pub(crate) title: TitleId,
    pub(crate) id: SessionId,
    pub(super) state: SessionState,
    pub(super) tokens: Vec<PlayerToken>,
    pub(crate) samples: Vec<PlayerSample>,
    /// The stamp of the resume point when the session was opened.
    pub(crate) shown: Option<Stamp>,
    sample_count: u32,
    position_ms: u64,
    played_ms: u64,
    deliberate: bool,
    is_paused: bool,
    last_sample_at: SimTime,
    offline_until: Option<SimTime>,
}

/// A sample, as the player took it, and its delivery state.
#[derive(Clone, Debug)]
pub(crate) struct PlayerSample {
    token: usize,
    pub(crate) seq: u32,
    /// Time since the token's request. Without movement, that of the last movement.
    elapsed_ms: u64,
    pub(crate) position_ms: u64,
    event: Event,
    pub(crate) played_ms: u64,
    deliberate: bool,
    /// When the viewer really acted.
    pub(crate) moved_at: SimTime,
    pub(super) delivery: DeliveryState,
    rejections: u32,
}

/// Delivery state of a sample.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DeliveryState {
    Unsent,
    Sent,
    Acknowledged,
    /// Rejected so often that its player gave up.
    GivenUp,
}

impl PlayerSample {
    /// Whether its acknowledgement covers a power cut.
    pub(crate) fn is_synced(&self) -> bool {
        self.event.requires_sync()
    }

    /// Whether the viewer chose a position in this session.
    pub(crate) fn is_chosen(&self) -> bool {
        self.deliberate
    }
}

impl PlayerToken {
    pub(super) fn elapsed_ms(&self, at: SimTime) -> u64 {
        u64::try_from(at.since(self.requested_at).as_millis()).expect("a session is short")
    }
}

impl PlayerSession {
    pub(super) fn new(title: TitleId, id: SessionId, sample_count: u32) -> Self {
        Self {
            title,
            id,
            state: SessionState::WaitingForToken,
            tokens: Vec::new(),
            samples: Vec::new(),
            shown: None,
            sample_count,
            position_ms: 0,
            played_ms: 0,
            deliberate: false,
            is_paused: false,
            last_sample_at: SimTime::default(),
            offline_until: None,
        }
    }

    pub(super) fn newest_token(&self) -> Option<&PlayerToken> {
        self.tokens.last()
    }

    /// Adds a token, and returns whether it is the first. Ignores responses to older requests.
    pub(super) fn add_token(
        &mut self,
        claims: Box<Claims>,
        requested_at: SimTime,
        opened_at: SimTime,
        position_ms: u64,
    ) -> bool {
        let is_first = self.tokens.is_empty();
        let is_newer = self.newest_token().is_none_or(|token| token.requested_at < requested_at);
        if self.state == SessionState::Ended || !is_newer {
            return false;
        }
        let delay_ms = u64::try_from(opened_at.since(requested_at).as_millis()).expect("a response is fast");
        self.tokens.push(PlayerToken { claims, requested_at, delay_ms });
        if is_first {
            self.state = SessionState::Playing;
            self.position_ms = position_ms;
            self.last_sample_at = opened_at;
        }
        is_first
    }

    pub(super) fn is_offline(&self, at: SimTime) -> bool {
        self.offline_until.is_some_and(|until| at < until)
    }

    pub(super) fn go_offline(&mut self, until: SimTime) {
        self.offline_until = Some(until);
    }

    /// Whether the network is back. Returns true once.
    pub(super) fn take_reconnect(&mut self, at: SimTime) -> bool {
        self.offline_until.take_if(|until| *until <= at).is_some()
    }

    pub(super) fn has_all_samples(&self) -> bool {
        u32::try_from(self.samples.len()).expect("a session has few samples") >= self.sample_count
    }

    pub(super) fn take_sample(&mut self, at: SimTime, behaviour: &ViewerBehaviour, rng: &mut ChaCha8Rng) {
        let since_last =
            u64::try_from(at.since(self.last_sample_at).as_millis()).expect("a session is short");
        self.last_sample_at = at;
        let event = match rng.random_range(0..behaviour.samples_per_seek) {
            0 => Event::Seeked,
            1 if !self.samples.is_empty() => Event::Paused,
            _ => Event::Playing,
        };
        if event == Event::Paused {
            self.is_paused = true;
            return self.repeat_sample(event, at);
        }
        if event == Event::Seeked {
            self.position_ms = rng.random_range(10_000..5_000_000);
            self.deliberate = true;
        } else if !self.is_paused {
            self.position_ms += since_last * behaviour.speed;
            self.played_ms += since_last * behaviour.speed;
        }
        self.is_paused = false;
        let token = self.tokens.len() - 1;
        let elapsed_ms = self.tokens[token].elapsed_ms(at);
        self.push(token, elapsed_ms, event, at);
    }

    /// The viewer leaves. The player is stopped, or paused and possibly stopped later.
    pub(super) fn leave(&mut self, at: SimTime, rng: &mut ChaCha8Rng) {
        self.offline_until = None;
        let event = pick(rng, &[Event::Stopped, Event::Paused]);
        self.repeat_sample(event, at);
        self.state = if event == Event::Paused { SessionState::LeftPaused } else { SessionState::Ended };
    }

    /// Ends a session that was left paused. Only some of them send a stop.
    pub(super) fn close(&mut self, at: SimTime, rng: &mut ChaCha8Rng) {
        if chance(rng, 70) {
            self.repeat_sample(Event::Stopped, at);
        }
        self.state = SessionState::Ended;
    }

    /// Reports without movement. The sample repeats the time and token of the last one.
    fn repeat_sample(&mut self, event: Event, at: SimTime) {
        let last = self.samples.last().expect("the first sample has a movement");
        let token = last.token;
        let mut elapsed_ms = last.elapsed_ms;
        let moved_at = last.moved_at;
        if planted(Bug::NewStampWithoutMovement) {
            elapsed_ms = self.tokens[token].elapsed_ms(at);
        }
        self.push(token, elapsed_ms, event, moved_at);
    }

    fn push(&mut self, token: usize, elapsed_ms: u64, event: Event, moved_at: SimTime) {
        let seq = u32::try_from(self.samples.len()).expect("a session has few samples") + 1;
        let position_ms = self.position_ms;
        let played_ms = self.played_ms;
        let deliberate = self.deliberate;
        self.samples.push(PlayerSample {
            token,
            seq,
            elapsed_ms,
            position_ms,
            event,
            played_ms,
            deliberate,
            moved_at,
            delivery: DeliveryState::Unsent,
            rejections: 0,
        });
    }

    pub(super) fn take_unsent(&mut self) -> Vec<usize> {
        let mut unsent = Vec::new();
        for (index, sample) in self.samples.iter_mut().enumerate() {
            if sample.delivery == DeliveryState::Unsent {
                sample.delivery = DeliveryState::Sent;
                unsent.push(index);
            }
        }
        unsent
    }

    /// The request that the player sends: the sample, with the token that it was taken under.
    pub(super) fn build_heartbeat(&self, sample: usize, at: SimTime) -> (Claims, Heartbeat) {
        let sample = &self.samples[sample];
        let use_newest = planted(Bug::NewestTokenOnOldSamples);
        let token = &self.tokens[if use_newest { self.tokens.len() - 1 } else { sample.token }];
        let heartbeat = Heartbeat {
            token: None,
            profile: None,
            content: None,
            session: None,
            device: None,
            seq: Some(sample.seq),
            order: None,
            elapsed_ms: Some(sample.elapsed_ms),
            sent_elapsed_ms: Some(token.elapsed_ms(at).max(sample.elapsed_ms)),
            position_ms: sample.position_ms,
            duration_ms: None,
            credits_ms: None,
            event: sample.event,
            rate_thousandths: 1_000,
            played_ms: Some(sample.played_ms),
            // These players start anywhere, so their short viewings must not be glances.
            deliberate: sample.deliberate.then_some(true),
            series: Some(only_series()),
            live: None,
            row: None,
            state: None,
            next: None,
            ignored: Vec::new(),
        };
        ((*token.claims).clone(), heartbeat)
    }

    pub(super) fn mark_acknowledged(&mut self, sample: usize) {
        self.samples[sample].delivery = DeliveryState::Acknowledged;
    }

    pub(super) fn mark_rejected(&mut self, sample: usize, rejections_max: u32) {
        let sample = &mut self.samples[sample];
        sample.rejections += 1;
        if sample.rejections >= rejections_max && sample.delivery == DeliveryState::Sent {
            sample.delivery = DeliveryState::GivenUp;
        }
    }

    pub(super) fn give_up(&mut self) {
        for sample in self.samples.iter_mut().filter(|sample| sample.delivery == DeliveryState::Sent) {
            sample.delivery = DeliveryState::GivenUp;
        }
    }

    pub(super) fn is_finished(&self, sample: usize) -> bool {
        matches!(self.samples[sample].delivery, DeliveryState::Acknowledged | DeliveryState::GivenUp)
    }

    pub(super) fn is_done(&self) -> bool {
        match self.state {
            SessionState::WaitingForToken | SessionState::Playing | SessionState::LeftPaused => false,
            SessionState::Ended => (0..self.samples.len()).all(|sample| self.is_finished(sample)),
        }
    }

    /// The stamp of a sample by the rules: anchor plus elapsed time.
    pub(super) fn stamp(&self, sample: &PlayerSample) -> Stamp {
        let time: WallTime = self.tokens[sample.token].claims.anchor.plus_ms(sample.elapsed_ms);
        Stamp { time, counter: sample.seq, writer: *self.id.as_bytes() }
    }
}
