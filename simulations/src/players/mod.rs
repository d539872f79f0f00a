//! Simulated viewers, who switch between screens, and their players.
//!
//! Players use the real rules of `playback`. A player opens a session at some node, and counts its
//! time from that request. It keeps each sample with the token that it was taken under, and sends
//! it to any node until it is acknowledged. The oracle knows when the viewer really acted.

mod oracle;
mod session;

use std::collections::{BTreeMap, BTreeSet};

use playmark_core::{crdt::TitleId, playback::SessionId};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

pub(crate) use self::oracle::ExpectedResumePoint;
use self::session::{DeliveryState, PlayerSample, PlayerSession, SessionState};
use crate::{
    network::chance,
    params::pick,
    request::{Erasure, ErasureScope, HeartbeatRequest, PlayerId, Request, Response, SessionRequest},
    time::SimTime,
};

/// Time after which a player repeats a request at another node.
const RETRY_MS: u64 = 400;

/// Number of rejections after which a player gives up a sample.
const REJECTIONS_MAX: u32 = 20;

/// Behaviour of viewers, and the network of their players.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ViewerBehaviour {
    pub(crate) viewers: usize,
    /// Maximum number of sessions per viewer.
    pub(crate) sessions: usize,
    /// Maximum number of samples per session.
    pub(crate) samples: u32,
    /// Mean time between two samples.
    pub(crate) interval_ms: u64,
    /// Maximum time from one screen to the next. Sometimes the first screen keeps playing.
    pub(crate) pause_ms: u64,
    /// Percentage of samples after which the player goes offline.
    pub(crate) offline_percent: u32,
    pub(crate) latency_ms: u64,
    /// Percentage of requests and responses that are lost.
    pub(crate) loss_percent: u32,
    /// Percentage of samples that are sent again much later.
    pub(crate) late_percent: u32,
    /// Number of profiles that the viewers share.
    pub(crate) profiles: usize,
    /// Playback speed relative to virtual time, so that a session of seconds can play for long.
    pub(crate) speed: u64,
    /// Mean number of samples for each seek, and for each pause.
    pub(crate) samples_per_seek: i32,
    /// Percentage of sessions that end without a pause or a stop, as with an empty battery.
    pub(crate) vanish_percent: u32,
    /// Percentage of samples after which the viewer erases the title that plays.
    pub(crate) erase_percent: u32,
}

impl Default for ViewerBehaviour {
    /// No viewers.
    fn default() -> Self {
        Self {
            viewers: 0,
            sessions: 0,
            samples: 0,
            interval_ms: 0,
            pause_ms: 0,
            offline_percent: 0,
            latency_ms: 0,
            loss_percent: 0,
            late_percent: 0,
            profiles: 1,
            speed: 10,
            samples_per_seek: 10,
            vanish_percent: 0,
            erase_percent: 0,
        }
    }
}

/// All viewers of a run.
#[derive(Debug)]
pub(crate) struct Players {
    behaviour: ViewerBehaviour,
    nodes: usize,
    sessions: Vec<PlayerSession>,
    /// Number of sessions that each viewer may still open.
    sessions_left: BTreeMap<TitleId, usize>,
    /// The titles that an erasure may have covered.
    erased: BTreeSet<TitleId>,
    /// Whether the fault phase is over. All players then stop.
    is_closing: bool,
}

/// An action that a player wants the simulation to schedule.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most actions send, and the simulation takes them at once")]
pub(crate) enum PlayerAction {
    /// Delivers a request to a node.
    Send { at: SimTime, node: usize, request: Request },
    /// Calls the player again.
    Wake { at: SimTime, player: PlayerId },
    /// Sends a sample again, unless it was acknowledged. If `late`, sends it in any case.
    Resend { at: SimTime, player: PlayerId, sample: usize, late: bool },
}

impl Players {
    /// Creates the viewers. Each starts to watch at a random time.
    pub(crate) fn new(
        behaviour: ViewerBehaviour,
        nodes: usize,
        rng: &mut ChaCha8Rng,
    ) -> (Self, Vec<PlayerAction>) {
        let mut players = Self {
            behaviour,
            nodes,
            sessions: Vec::new(),
            sessions_left: BTreeMap::new(),
            erased: BTreeSet::new(),
            is_closing: false,
        };
        let mut actions = Vec::new();
        for viewer in 0..behaviour.viewers {
            let number = viewer % behaviour.profiles;
            let profile = if number == 0 { "bob".into() } else { format!("bob-{number}") };
            let title = TitleId::parse(&profile, &format!("show-{viewer}")).expect("both are ids");
            players.sessions_left.insert(title.clone(), rng.random_range(1..=behaviour.sessions));
            actions.extend(players.start_session(title, SimTime::default(), rng));
        }
        (players, actions)
    }

    /// Ends the fault phase.
    pub(crate) fn close(&mut self) {
        self.is_closing = true;
    }

    /// The title that a player plays.
    pub(crate) fn title(&self, player: PlayerId) -> &TitleId {
        &self.sessions[player].title
    }

    /// All titles.
    pub(crate) fn titles(&self) -> impl Iterator<Item = &TitleId> {
        self.sessions_left.keys()
    }

    /// All sessions, by player.
    pub(crate) fn sessions(&self) -> &[PlayerSession] {
        &self.sessions
    }

    /// Time that all requests for tokens of a title took. Each can move later event times ahead, and by 1 ms more.
    pub(crate) fn opening_ms(&self, title: &TitleId) -> u64 {
        let tokens = self.sessions_of(title).flat_map(|session| &session.tokens);
        tokens.map(|token| token.delay_ms + 2).sum()
    }

    fn sessions_of(&self, title: &TitleId) -> impl Iterator<Item = &PlayerSession> {
        self.sessions.iter().filter(move |session| session.title == *title)
    }

    /// Whether all sessions have ended, and every sample was acknowledged or given up.
    pub(crate) fn are_done(&self) -> bool {
        self.sessions.iter().all(PlayerSession::is_done)
    }

    /// Gives up the samples that no node has acknowledged.
    pub(crate) fn give_up(&mut self) {
        self.sessions.iter_mut().for_each(PlayerSession::give_up);
    }

    /// Starts the viewer's next session, some time after `at`.
    fn start_session(&mut self, title: TitleId, at: SimTime, rng: &mut ChaCha8Rng) -> Vec<PlayerAction> {
        let sessions_left = self.sessions_left.get_mut(&title).expect("every title has a viewer");
        if *sessions_left == 0 || self.is_closing {
            return Vec::new();
        }
        *sessions_left -= 1;
        let player = self.sessions.len();
        let id = SessionId::from_random(rng.random());
        self.sessions.push(PlayerSession::new(title, id, rng.random_range(1..=self.behaviour.samples)));
        let at = at.plus_us(rng.random_range(0..=self.behaviour.pause_ms * 1_000));
        vec![PlayerAction::Wake { at, player }]
    }

    /// Runs a player that is due.
    pub(crate) fn wake(&mut self, player: PlayerId, at: SimTime, rng: &mut ChaCha8Rng) -> Vec<PlayerAction> {
        match self.sessions[player].state {
            SessionState::WaitingForToken if self.is_closing => {
                self.sessions[player].state = SessionState::Ended;
                Vec::new()
            }
            SessionState::WaitingForToken => self.request_token(player, at, rng),
            SessionState::Playing => self.play(player, at, rng),
            SessionState::LeftPaused => {
                self.sessions[player].close(at, rng);
                self.flush(player, at, rng)
            }
            SessionState::Ended => Vec::new(),
        }
    }

    /// Requests a token, and schedules a retry.
    fn request_token(&mut self, player: PlayerId, at: SimTime, rng: &mut ChaCha8Rng) -> Vec<PlayerAction> {
        let mut actions = self.send_token_request(player, at, rng);
        actions.push(PlayerAction::Wake { at: at.plus_us(RETRY_MS * 1_000), player });
        actions
    }

    fn send_token_request(
        &mut self,
        player: PlayerId,
        at: SimTime,
        rng: &mut ChaCha8Rng,
    ) -> Vec<PlayerAction> {
        let session = &self.sessions[player];
        let running = session.newest_token().map(|token| (token.claims.clone(), token.elapsed_ms(at)));
        let title = session.title.clone();
        let id = session.id;
        let request = SessionRequest { player, title, session: id, running, requested_at: at };
        let node = rng.random_range(0..self.nodes);
        self.send(at, node, Request::Session(request), rng).into_iter().collect()
    }

    /// Takes and sends a sample, then decides what the viewer does next.
    fn play(&mut self, player: PlayerId, at: SimTime, rng: &mut ChaCha8Rng) -> Vec<PlayerAction> {
        let mut actions = Vec::new();
        let session = &mut self.sessions[player];
        if session.is_offline(at) {
            session.take_sample(at, &self.behaviour, rng);
        } else {
            if session.take_reconnect(at) {
                // A player requests a new token when its network is back.
                actions.extend(self.send_token_request(player, at, rng));
            }
            let session = &mut self.sessions[player];
            if chance(rng, self.behaviour.offline_percent) {
                session.go_offline(at.plus_us(rng.random_range(0..=self.behaviour.interval_ms * 6_000)));
            }
            session.take_sample(at, &self.behaviour, rng);
        }
        if chance(rng, self.behaviour.erase_percent) {
            actions.extend(self.erase(player, at, rng));
        }
        let session = &mut self.sessions[player];
        if session.has_all_samples() || self.is_closing {
            if chance(rng, self.behaviour.vanish_percent) {
                session.state = SessionState::Ended;
            } else {
                session.leave(at, rng);
            }
            if session.state == SessionState::LeftPaused {
                let pause = if self.is_closing { 0 } else { self.behaviour.pause_ms * 2_000 };
                actions.push(PlayerAction::Wake { at: at.plus_us(rng.random_range(0..=pause)), player });
            }
            let title = session.title.clone();
            actions.extend(self.start_session(title, at, rng));
        } else {
            let interval = rng.random_range(1..=self.behaviour.interval_ms * 2_000);
            actions.push(PlayerAction::Wake { at: at.plus_us(interval), player });
            // Sometimes the next screen starts while this one plays.
            if chance(rng, 3) {
                let title = session.title.clone();
                actions.extend(self.start_session(title, at, rng));
            }
        }
        actions.extend(self.flush(player, at, rng));
        actions
    }

    /// Sends an erasure of a player's title to a random node.
    fn erase(&mut self, player: PlayerId, at: SimTime, rng: &mut ChaCha8Rng) -> Option<PlayerAction> {
        let title = self.sessions[player].title.clone();
        let scope = pick(rng, &[ErasureScope::Title, ErasureScope::Profile, ErasureScope::Series]);
        let covered = self.sessions_left.keys().filter(|other| match scope {
            ErasureScope::Title => **other == title,
            ErasureScope::Profile | ErasureScope::Series => other.profile == title.profile,
        });
        self.erased.extend(covered.cloned());
        let node = rng.random_range(0..self.nodes);
        self.send(at, node, Request::Erasure(Erasure { title, scope }), rng)
    }

    /// Sends all unsent samples, unless the player is offline.
    fn flush(&mut self, player: PlayerId, at: SimTime, rng: &mut ChaCha8Rng) -> Vec<PlayerAction> {
        let session = &self.sessions[player];
        if session.is_offline(at) && session.state == SessionState::Playing {
            return Vec::new();
        }
        let unsent = self.sessions[player].take_unsent();
        unsent.into_iter().flat_map(|sample| self.send_sample(player, sample, at, rng)).collect()
    }

    /// Sends a sample to a random node, and schedules a retry.
    fn send_sample(
        &mut self,
        player: PlayerId,
        sample: usize,
        at: SimTime,
        rng: &mut ChaCha8Rng,
    ) -> Vec<PlayerAction> {
        let mut actions = self.send_sample_once(player, sample, at, rng);
        let retry = at.plus_us(rng.random_range(RETRY_MS * 500..=RETRY_MS * 1_500));
        actions.push(PlayerAction::Resend { at: retry, player, sample, late: false });
        if chance(rng, self.behaviour.late_percent) {
            let late = at.plus_us(rng.random_range(0..=4_000_000));
            actions.push(PlayerAction::Resend { at: late, player, sample, late: true });
        }
        actions
    }

    fn send_sample_once(
        &mut self,
        player: PlayerId,
        sample: usize,
        at: SimTime,
        rng: &mut ChaCha8Rng,
    ) -> Vec<PlayerAction> {
        let (claims, heartbeat) = self.sessions[player].build_heartbeat(sample, at);
        let node = rng.random_range(0..self.nodes);
        let request =
            HeartbeatRequest { player, sample, claims: Box::new(claims), heartbeat: Box::new(heartbeat) };
        self.send(at, node, Request::Heartbeat(request), rng).into_iter().collect()
    }

    pub(crate) fn resend(
        &mut self,
        player: PlayerId,
        sample: usize,
        late: bool,
        at: SimTime,
        rng: &mut ChaCha8Rng,
    ) -> Vec<PlayerAction> {
        if late {
            return self.send_sample_once(player, sample, at, rng);
        }
        if self.sessions[player].is_finished(sample) {
            return Vec::new();
        }
        let mut actions = self.send_sample_once(player, sample, at, rng);
        let retry = at.plus_us(rng.random_range(RETRY_MS * 500..=RETRY_MS * 1_500));
        actions.push(PlayerAction::Resend { at: retry, player, sample, late: false });
        actions
    }

    fn send(&self, at: SimTime, node: usize, request: Request, rng: &mut ChaCha8Rng) -> Option<PlayerAction> {
        if chance(rng, self.behaviour.loss_percent) {
            return None;
        }
        let at = at.plus_us(rng.random_range(0..=self.behaviour.latency_ms * 1_000));
        Some(PlayerAction::Send { at, node, request })
    }

    /// Latency of a response. `None` if it is lost.
    pub(crate) fn response_delay(&self, rng: &mut ChaCha8Rng) -> Option<u64> {
        let lost = chance(rng, self.behaviour.loss_percent);
        (!lost).then(|| rng.random_range(0..=self.behaviour.latency_ms * 1_000))
    }

    pub(crate) fn handle_response(
        &mut self,
        response: Response,
        at: SimTime,
        rng: &mut ChaCha8Rng,
    ) -> Vec<PlayerAction> {
        match response {
            Response::Stored(_) | Response::Batch(_) => Vec::new(),
            Response::Opened { player, claims, shown, requested_at, opened_at } => {
                let is_first = self.sessions[player].add_token(
                    claims,
                    requested_at,
                    opened_at,
                    pick(rng, &[20_000, 600_000]),
                );
                if !is_first {
                    return Vec::new();
                }
                self.sessions[player].shown = shown;
                vec![PlayerAction::Wake { at, player }]
            }
            Response::Acknowledged(player, sample) => {
                self.sessions[player].mark_acknowledged(sample);
                Vec::new()
            }
            Response::Rejected(player, sample) => {
                self.sessions[player].mark_rejected(sample, REJECTIONS_MAX);
                Vec::new()
            }
        }
    }
}
