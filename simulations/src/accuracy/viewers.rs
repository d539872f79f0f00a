//! Simulates the viewers of a group.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
};

use playmark_core::{
    crdt::{ProfileId, TitleId, WallTime},
    playback::{Claims, Heartbeat, RejectReason, SessionId},
};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    Partitions, Population,
    catalogue::Programme,
    distributions::{
        CLOCK_CORRECTION_PERCENT, Client, DUPLICATE_DELAY, DUPLICATE_PERCENT, LATENCY_MS,
        LOOKS_FOR_PLACE_PERCENT, LOST_PERCENT, MISROUTED_PERCENT, NODE_SKEW_MS, PARTITION,
        PARTITION_INTERVAL, SIMULATION_MS, Sitting, ViewerDevice,
    },
    event::{PlayerRequest, PlayerResponse, ViewerEvent},
    regions::{Regions, Reply},
    screen::{Screen, ScreenSample},
    stale_starts::LocalStart,
    stats::AccuracyStats,
    truth::GroundTruth,
};
use crate::{
    network::chance,
    time::{SimTime, WallClock},
};

/// Initial and maximum time after which a player repeats a request.
pub(super) const RETRY_MS: u64 = 2_000;
const RETRY_MS_MAX: u64 = 120_000;

#[derive(Debug)]
pub(super) struct Viewer {
    pub(super) profile: ProfileId,
    pub(super) devices: Vec<ViewerDevice>,
    /// When each device is online again.
    pub(super) offline_until: Vec<SimTime>,
    /// The latest time of a node that each device knows.
    pub(super) last_server_times: Vec<Option<WallTime>>,
    /// The titles that the viewer watches, one after the other. More are drawn after the last.
    pub(super) programmes: Vec<Programme>,
    /// Index of the current title.
    pub(super) current: usize,
    /// Set while the viewer marks several episodes.
    pub(super) season: Option<Season>,
    /// What the viewer sometimes does, in a population with habits.
    pub(super) habit: Sitting,
    /// Whether the viewer looks for her place if a title starts far from it.
    pub(super) looks_for_place: bool,
}

/// Episodes that a viewer marks at once, as indexes of the viewer's titles.
#[derive(Debug)]
pub(super) struct Season {
    /// Those whose requests the app has yet to send.
    pub(super) unmarked: Vec<usize>,
    /// The furthest one. The viewer continues after it.
    pub(super) last: usize,
}

impl Viewer {
    /// The current title.
    pub(super) fn programme(&self) -> &Programme {
        &self.programmes[self.current]
    }
}

/// Some viewers, their screens, and three regions.
pub(super) struct ViewerGroup {
    pub(super) rng: ChaCha8Rng,
    /// Decides which requests of fallback reads are lost. It is separate, so that they change nothing else.
    pub(super) fallback_read_rng: ChaCha8Rng,
    pub(super) partitions: Partitions,
    pub(super) viewers: Vec<Viewer>,
    pub(super) screens: Vec<Screen>,
    pub(super) truth: BTreeMap<TitleId, GroundTruth>,
    /// By title and device.
    pub(super) local_starts: BTreeMap<(TitleId, usize), LocalStart>,
    /// When each recording started.
    pub(super) recorded_from: BTreeMap<TitleId, SimTime>,
    pub(super) regions: Regions,
    queue: BinaryHeap<Reverse<(SimTime, u64)>>,
    events: BTreeMap<u64, ViewerEvent>,
    event_count: u64,
    pub(super) has_habits: bool,
    pub(super) stats: AccuracyStats,
}

impl ViewerGroup {
    /// Creates a group. Partitions and clocks are the same in all groups of a seed.
    pub(super) fn new(population: Population, number: u64, viewers: u64) -> Self {
        let Population { seed, has_habits, partitions, .. } = population;
        let mut shared_rng = ChaCha8Rng::seed_from_u64(seed);
        let offsets_ms = [(); 3].map(|()| shared_rng.random_range(-NODE_SKEW_MS..=NODE_SKEW_MS));
        let regions = Regions::new(offsets_ms.map(|offset_ms| WallClock { offset_ms, drift_ppm: 0 }));
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(number + 1);
        let mut fallback_read_rng = ChaCha8Rng::seed_from_u64(seed);
        fallback_read_rng.set_stream(u64::MAX - number);
        let mut group = Self {
            rng,
            fallback_read_rng,
            partitions,
            viewers: Vec::new(),
            screens: Vec::new(),
            truth: BTreeMap::new(),
            local_starts: BTreeMap::new(),
            recorded_from: BTreeMap::new(),
            regions,
            queue: BinaryHeap::new(),
            events: BTreeMap::new(),
            event_count: 0,
            has_habits,
            stats: AccuracyStats::default(),
        };
        if partitions != Partitions::Never {
            group.schedule_partitions(&mut shared_rng);
        }
        for viewer in 0..viewers {
            group.add_viewer(number * viewers + viewer);
        }
        group
    }

    fn schedule_partitions(&mut self, shared_rng: &mut ChaCha8Rng) {
        let mut at = SimTime::default();
        while at.as_ms() < SIMULATION_MS {
            at = add_ms(at, PARTITION_INTERVAL.draw_ms(shared_rng));
            self.schedule(
                at,
                ViewerEvent::Partition([shared_rng.random(), shared_rng.random(), shared_rng.random()]),
            );
            at = add_ms(at, PARTITION.draw_ms(shared_rng));
            self.schedule(at, ViewerEvent::Partition([false; 3]));
        }
    }

    fn add_viewer(&mut self, number: u64) {
        let profile = ProfileId::parse(&format!("viewer-{number}")).expect("an id");
        let mut devices = ViewerDevice::draw_household(&mut self.rng);
        let habits = Sitting::HABITS.len();
        let at = usize::try_from(number).expect("it fits");
        if self.has_habits {
            let client = [Client::Full, Client::Plain, Client::Simple][at / habits % 3];
            for device in &mut devices {
                device.client = client;
                device.is_mobile &= client != Client::Simple;
            }
        }
        let count = devices.len();
        let programmes = Programme::draw_several(&profile, 0, &mut self.rng);
        let viewer = self.viewers.len();
        self.viewers.push(Viewer {
            profile,
            devices,
            offline_until: vec![SimTime::default(); count],
            last_server_times: vec![None; count],
            programmes,
            current: 0,
            season: None,
            habit: Sitting::HABITS[at % habits],
            looks_for_place: chance(&mut self.rng, LOOKS_FOR_PLACE_PERCENT),
        });
        let first = self.rng.random_range(1..SIMULATION_MS / 2);
        self.schedule(SimTime::from_ms(first), ViewerEvent::StartWatching(viewer));
    }

    /// Simulates the week until all reports have arrived. Then asks every node about every title.
    pub(super) fn run(mut self) -> AccuracyStats {
        let mut now = SimTime::default();
        while let Some(Reverse((at, number))) = self.queue.pop() {
            now = at;
            let event = self.events.remove(&number).expect("every queued event is stored");
            self.handle_event(event, at);
        }
        self.regions.set_partition([false; 3], now);
        for viewer in 0..self.viewers.len() {
            self.check_at_rest(viewer);
        }
        self.check_deletions();
        self.stats
    }

    pub(super) fn schedule(&mut self, at: SimTime, event: ViewerEvent) {
        self.event_count += 1;
        self.queue.push(Reverse((at, self.event_count)));
        self.events.insert(self.event_count, event);
    }

    fn handle_event(&mut self, event: ViewerEvent, at: SimTime) {
        match event {
            ViewerEvent::StartWatching(viewer) => self.start_watching(viewer, at),
            ViewerEvent::NextReport { screen, playback_number } => self.play(screen, playback_number, at),
            ViewerEvent::PausedReport { screen, playback_number } => {
                self.report_paused(screen, playback_number, at);
            }
            ViewerEvent::TurnOff { screen, playback_number } => self.turn_off(screen, playback_number, at),
            ViewerEvent::Online { viewer, device } => self.handle_online(viewer, device, at),
            ViewerEvent::Retry { screen, sample, after_ms } => self.retry(screen, sample, after_ms, at),
            ViewerEvent::Request { screen, node, request, sent_at } => {
                self.handle_request(screen, node, request, sent_at, at);
            }
            ViewerEvent::Response { screen, response, sent_at, server_time } => {
                let Screen { viewer, device, .. } = self.screens[screen];
                self.viewers[viewer].last_server_times[device] =
                    self.viewers[viewer].last_server_times[device].max(Some(server_time));
                self.viewers[viewer].devices[device].correct_clock(server_time, at);
                self.handle_response(screen, response, sent_at, at);
            }
            ViewerEvent::Partition(partitioned) => self.regions.set_partition(partitioned, at),
        }
    }

    pub(super) fn is_online(&self, screen: usize, at: SimTime) -> bool {
        let Screen { viewer, device, .. } = self.screens[screen];
        self.viewers[viewer].offline_until[device] <= at
    }

    pub(super) fn device(&self, screen: usize) -> &ViewerDevice {
        let Screen { viewer, device, .. } = self.screens[screen];
        &self.viewers[viewer].devices[device]
    }

    /// Handles the end of an outage: the device sends its unacknowledged samples.
    fn handle_online(&mut self, viewer: usize, device: usize, at: SimTime) {
        if self.viewers[viewer].offline_until[device] > at {
            return;
        }
        let wall = &mut self.viewers[viewer].devices[device].wall;
        if wall.offset_ms.abs() > 1_000 && chance(&mut self.rng, CLOCK_CORRECTION_PERCENT) {
            wall.offset_ms = 0;
        }
        for screen in 0..self.screens.len() {
            let entry = &self.screens[screen];
            if (entry.viewer, entry.device) != (viewer, device) {
                continue;
            }
            // Running sessions request a new token. Earlier samples keep theirs.
            self.request_token(screen, at);
            for sample in 0..self.screens[screen].samples.len() {
                self.send_sample(screen, sample, RETRY_MS, at);
            }
        }
    }

    /// Requests a token until there is a response. An offline session sends its clock readings.
    pub(super) fn request_token(&mut self, screen: usize, at: SimTime) {
        let entry = &self.screens[screen];
        let started_offline = entry.tokens.is_empty() && !entry.samples.is_empty();
        if entry.needs_no_token() || !self.is_online(screen, at) {
            return;
        }
        let device = self.device(screen);
        let request = if started_offline {
            PlayerRequest::DerivedToken(entry.offline_session(device, at))
        } else {
            PlayerRequest::Token { running: entry.running_token(device, at) }
        };
        if started_offline && entry.has_unknown_start(device) {
            self.truth.entry(entry.programme.title.clone()).or_default().lacks_event_time = true;
            self.screens[screen].lacks_event_time = true;
        }
        self.send(screen, request, at);
        let retry = ViewerEvent::Retry { screen, sample: None, after_ms: RETRY_MS };
        self.schedule(add_ms(at, RETRY_MS), retry);
    }

    /// Sends a sample until it is acknowledged, if it has a token and the device is online.
    pub(super) fn send_sample(&mut self, screen: usize, sample: usize, retry_ms: u64, at: SimTime) {
        if !self.is_online(screen, at) || self.screens[screen].samples[sample].is_acknowledged {
            return;
        }
        let Some((claims, heartbeat)) = self.screens[screen].build_heartbeat(sample, self.device(screen), at)
        else {
            return;
        };
        let request = PlayerRequest::Report { sample, claims, heartbeat };
        if self.device(screen).client == Client::Simple {
            // It never repeats a report.
            let Screen { samples, programme, .. } = &mut self.screens[screen];
            samples[sample].is_acknowledged = true;
            samples[sample].is_delivered = true;
            self.truth.get_mut(&programme.title).expect("a sample was taken").in_flight -= 1;
            return self.send(screen, request, at);
        }
        if chance(&mut self.rng, DUPLICATE_PERCENT) {
            let late = add_ms(at, DUPLICATE_DELAY.draw_ms(&mut self.rng));
            let node = self.rng.random_range(0..3);
            self.schedule(
                late,
                ViewerEvent::Request { screen, node, request: request.clone(), sent_at: None },
            );
        }
        self.send(screen, request, at);
        let after_ms = (retry_ms * 2).min(RETRY_MS_MAX);
        self.schedule(add_ms(at, retry_ms), ViewerEvent::Retry { screen, sample: Some(sample), after_ms });
    }

    fn retry(&mut self, screen: usize, sample: Option<usize>, after_ms: u64, at: SimTime) {
        match sample {
            Some(sample) => self.send_sample(screen, sample, after_ms, at),
            None if self.screens[screen].is_waiting_for_token() => self.request_token(screen, at),
            None => {}
        }
    }

    fn send(&mut self, screen: usize, request: PlayerRequest, at: SimTime) {
        let home_region = self.device(screen).home_region;
        let is_misrouted = chance(&mut self.rng, MISROUTED_PERCENT);
        let node = if is_misrouted { self.rng.random_range(0..3) } else { home_region };
        if let Some(arrives_at) = self.arrival_time(at) {
            self.schedule(arrives_at, ViewerEvent::Request { screen, node, request, sent_at: Some(at) });
        }
    }

    fn arrival_time(&mut self, at: SimTime) -> Option<SimTime> {
        let lost = chance(&mut self.rng, LOST_PERCENT);
        (!lost).then(|| add_ms(at, self.rng.random_range(10..=LATENCY_MS)))
    }

    fn handle_request(
        &mut self,
        screen: usize,
        node: usize,
        request: PlayerRequest,
        sent_at: Option<SimTime>,
        at: SimTime,
    ) {
        let title = self.screens[screen].programme.title.clone();
        let session = self.screens[screen].id;
        let response = match request {
            PlayerRequest::Token { running: Some((claims, sent_ms)) } => {
                let new_token = self.regions.renew_token(node, at, &claims, sent_ms);
                new_token.map_or(PlayerResponse::Expired, |claims| PlayerResponse::Token(Box::new(claims)))
            }
            PlayerRequest::Token { running: None } => {
                let mut signer = node;
                if !self.screens[screen].sitting.is_in_menu() {
                    let programme = self.screens[screen].programme.clone();
                    let answers = self.collect_answers(node, &programme, at);
                    self.check_reopening(&answers, &programme, self.screens[screen].device);
                    signer = answers.winner;
                }
                let claims = self.regions.open_session(signer, at, &title, session);
                PlayerResponse::Token(Box::new(claims))
            }
            PlayerRequest::DerivedToken(offline) => {
                let claims = self.regions.derive_token(node, at, &title, &offline);
                PlayerResponse::DerivedToken(Box::new(claims))
            }
            PlayerRequest::Report { sample, claims, heartbeat } => {
                self.handle_report(screen, sample, node, &claims, &heartbeat, at)
            }
        };
        let server_time = self.regions.wall(node, at);
        if let (Some(sent_at), Some(arrives_at)) = (sent_at, self.arrival_time(at)) {
            self.schedule(arrives_at, ViewerEvent::Response { screen, response, sent_at, server_time });
        }
    }

    fn handle_report(
        &mut self,
        screen: usize,
        sample: usize,
        node: usize,
        claims: &Claims,
        heartbeat: &Heartbeat,
        at: SimTime,
    ) -> PlayerResponse {
        self.stats.arrivals += 1;
        let entry = &mut self.screens[screen];
        if !std::mem::replace(&mut entry.samples[sample].is_delivered, true) {
            self.truth.get_mut(&entry.programme.title).expect("a sample was taken").in_flight -= 1;
        }
        let ScreenSample { device_time, is_ad, mark, .. } = entry.samples[sample];
        if mark.is_none() && !is_ad {
            self.regions.report_to_baselines(node, at, claims, heartbeat, device_time);
        }
        let reply = match mark {
            Some(mark) => self.regions.handle_mark(node, at, claims, heartbeat, mark),
            None => self.regions.handle_heartbeat(node, at, claims, heartbeat),
        };
        let new_token = match reply {
            Reply::Accepted(new_token) => new_token,
            // Limit: a device whose wall clock was set can timestamp a later session before the deletion.
            Reply::Rejected(RejectReason::Erased)
                if entry.is_deleted || self.truth[&entry.programme.title].lacks_event_time =>
            {
                None
            }
            Reply::Rejected(error) => {
                self.stats.violations.push(format!("{}: rejected: {error}", entry.programme.title));
                None
            }
        };
        PlayerResponse::Accepted { sample, new_token }
    }

    /// A random session ID.
    pub(super) fn new_session(&mut self) -> SessionId {
        SessionId::from_random(self.rng.random())
    }
}

pub(super) fn add_ms(at: SimTime, ms: u64) -> SimTime {
    at.plus_us(ms * 1_000)
}
