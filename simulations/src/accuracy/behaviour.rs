//! Behaviour of viewers: they start, play, pause, seek and leave.

use std::collections::BTreeSet;

use playmark_core::playback::Event;
use rand::RngExt;

use super::{
    catalogue::{Programme, TitleKind},
    distributions::{
        ADVERTISEMENT_MS, DELETED, DELETION_MARGIN_MS, DELETION_PERCENT, FAR_SEEK_PERCENT, GAP,
        GIVE_UP_PERCENT, GLANCE, INTERVAL_MS, LEFT_ON, LEFT_PAUSED_PERCENT, LONG_MISTAKE, NOTICE_MS,
        OFFLINE_PERCENT, OUTAGE, OUTAGE_PERCENT, PAUSE, PAUSE_PERCENT, PAUSED_INTERVAL_MS,
        PLAYER_CRASH_PERCENT, PREPARES_PERCENT, PREVIEW, RECONNECT_DELAY, RECORDING_DELAY_MS,
        RECORDING_HEAD_START, RETURN_PERCENT, SEEK_PERCENT, SHORT_SEEK_MS, SIMULATION_MS, SITTING, Sitting,
        WHOLE_EPISODE_PERCENT, WRONG_START,
    },
    event::{PlayerResponse, ViewerEvent},
    screen::{Screen, ScreenOptions, ScreenPhase},
    truth::Viewing,
    viewers::{RETRY_MS, ViewerGroup, add_ms},
};
use crate::{network::chance, params::pick, time::SimTime};

/// Time after which a player that fails reports it.
const FAILURE_DELAY_MS: u64 = 1_500;
/// Length of a pause after which a player renews its token first.
const REVALIDATE_AFTER_MS: u64 = 300_000;
/// Maximum length of a manual rewind.
const REWIND_MS_MAX: u64 = 120_000;
/// The last part of a title, into which viewers do not jump from afar.
const UNSPOILT_MS: u64 = 600_000;

impl ViewerGroup {
    pub(super) fn start_watching(&mut self, viewer: usize, at: SimTime) {
        if at.as_ms() >= SIMULATION_MS {
            return;
        }
        self.check_card_after_break(viewer);
        if chance(&mut self.rng, DELETION_PERCENT) {
            self.delete_last_hours(viewer, at);
            return self.schedule(add_ms(at, DELETION_MARGIN_MS), ViewerEvent::StartWatching(viewer));
        }
        if chance(&mut self.rng, RETURN_PERCENT)
            && let Some(screen) = self.find_paused_screen(viewer, at)
        {
            self.screens[screen].remaining_ms = self.draw_sitting_ms(viewer);
            self.screens[screen].phase = ScreenPhase::WaitingForToken;
            self.screens[screen].playback_number += 1;
            return self.request_token(screen, at);
        }
        let number = self.rng.random_range(0..self.viewers[viewer].devices.len());
        let remaining_ms = self.draw_sitting_ms(viewer);
        let was_online = self.viewers[viewer].offline_until[number] <= at;
        let starts_offline =
            self.viewers[viewer].devices[number].is_mobile && chance(&mut self.rng, OFFLINE_PERCENT);
        if starts_offline {
            let reconnect_ms = remaining_ms + RECONNECT_DELAY.draw_ms(&mut self.rng);
            self.lose_network(viewer, number, add_ms(at, reconnect_ms));
        }
        let sitting = if self.skip_rest_of_episode(viewer) {
            Sitting::Continues
        } else {
            self.draw_menu_sitting(viewer).unwrap_or_else(|| self.draw_sitting(viewer))
        };
        if was_online && (!starts_offline || chance(&mut self.rng, PREPARES_PERCENT)) {
            self.read_home_screen(viewer, number, at);
        }
        if (starts_offline || !was_online) && !sitting.is_in_menu() {
            self.check_offline_start(viewer, number);
        }
        let sitting = self.glance_if_lost(viewer, number, sitting);
        self.start_session(viewer, number, sitting, remaining_ms, at);
    }

    /// Draws the time for which the viewer wants to watch.
    pub(super) fn draw_sitting_ms(&mut self, viewer: usize) -> u64 {
        let Programme { kind, length_ms, .. } = *self.viewers[viewer].programme();
        if kind == TitleKind::Episode && chance(&mut self.rng, WHOLE_EPISODE_PERCENT) {
            return length_ms;
        }
        SITTING.draw_ms(&mut self.rng)
    }

    fn draw_sitting(&mut self, viewer: usize) -> Sitting {
        let sitting = if self.has_habits {
            Sitting::draw_with(self.viewers[viewer].habit, &mut self.rng)
        } else {
            Sitting::draw(&mut self.rng)
        };
        self.adapt_sitting(viewer, sitting)
    }

    /// Replaces a sitting that makes no sense for the viewer's title.
    pub(super) fn adapt_sitting(&self, viewer: usize, sitting: Sitting) -> Sitting {
        let programme = self.viewers[viewer].programme();
        // A short title is over before the viewer notices a mistake, and has no advertisements.
        let is_short = programme.kind == TitleKind::Short;
        let is_at_once = matches!(sitting, Sitting::FailedStart | Sitting::Peek);
        let sitting = if is_short && !is_at_once { Sitting::Continues } else { sitting };
        if sitting.is_wanted() && self.viewing(programme).is_finished { Sitting::Restarts } else { sitting }
    }

    /// Deletes the titles that the viewer has opened in the last hours, with all their sessions.
    fn delete_last_hours(&mut self, viewer: usize, at: SimTime) {
        let from = SimTime::from_ms(at.as_ms().saturating_sub(DELETED.draw_ms(&mut self.rng)));
        let recent =
            self.screens.iter().filter(|screen| screen.viewer == viewer && screen.started_at >= from);
        let titles: BTreeSet<_> = recent.map(|screen| screen.programme.title.clone()).collect();
        for screen in self.screens.iter_mut().filter(|screen| titles.contains(&screen.programme.title)) {
            screen.is_deleted = true;
            // Players that were left paused get an error, and open a new session later.
            screen.phase = ScreenPhase::Ended;
            screen.playback_number += 1;
        }
        for title in titles {
            self.regions.delete_title(self.viewers[viewer].devices[0].home_region, at, &title);
            let truth = self.truth.entry(title).or_default();
            truth.viewing = Viewing::default();
            truth.has_deletion = true;
        }
    }

    /// The screen on which the viewer paused this title, if it is online.
    fn find_paused_screen(&self, viewer: usize, at: SimTime) -> Option<usize> {
        let title = &self.viewers[viewer].programme().title;
        let screen = self.screens.iter().rposition(|screen| {
            screen.viewer == viewer
                && screen.phase == ScreenPhase::LeftPaused
                && screen.programme.title == *title
                && screen.sitting.is_wanted()
        })?;
        self.is_online(screen, at).then_some(screen)
    }

    fn lose_network(&mut self, viewer: usize, device: usize, until: SimTime) {
        let offline_until = &mut self.viewers[viewer].offline_until[device];
        if until > *offline_until {
            *offline_until = until;
            self.schedule(until, ViewerEvent::Online { viewer, device });
        }
    }

    pub(super) fn start_session(
        &mut self,
        viewer: usize,
        device: usize,
        sitting: Sitting,
        remaining_ms: u64,
        at: SimTime,
    ) {
        let id = self.new_session();
        let programme = self.viewers[viewer].programme().clone();
        let recorded_from = (programme.kind == TitleKind::Recording).then(|| {
            let start =
                SimTime::from_ms(at.as_ms().saturating_sub(RECORDING_HEAD_START.draw_ms(&mut self.rng)));
            *self.recorded_from.entry(programme.title.clone()).or_insert(start)
        });
        let viewing_before = self.viewing(&programme);
        let start_ms = viewing_before.start_ms();
        let position_ms = match sitting {
            Sitting::Continues | Sitting::LeftInAd => start_ms,
            Sitting::Rewinds => start_ms.saturating_sub(self.rng.random_range(0..=REWIND_MS_MAX)),
            Sitting::Glance => self.local_start(viewer, device).ideal_ms,
            Sitting::Preview => self.rng.random_range(0..programme.length_ms * 9 / 10),
            Sitting::Restarts
            | Sitting::FailedStart
            | Sitting::Peek
            | Sitting::WrongStart
            | Sitting::SilentRestart
            | Sitting::LongMistake
            | Sitting::Notice
            | Sitting::MarksWatched
            | Sitting::MarksByMistake
            | Sitting::MarksUnwatched
            | Sitting::MarksSeason => 0,
        };
        let remaining_ms = match sitting {
            Sitting::WrongStart => WRONG_START.draw_ms(&mut self.rng),
            Sitting::LongMistake => LONG_MISTAKE.draw_ms(&mut self.rng),
            Sitting::Preview => PREVIEW.draw_ms(&mut self.rng),
            Sitting::Glance => GLANCE.draw_ms(&mut self.rng),
            Sitting::Continues
            | Sitting::Rewinds
            | Sitting::Restarts
            | Sitting::FailedStart
            | Sitting::Peek
            | Sitting::SilentRestart
            | Sitting::LeftInAd
            | Sitting::Notice
            | Sitting::MarksWatched
            | Sitting::MarksByMistake
            | Sitting::MarksUnwatched
            | Sitting::MarksSeason => remaining_ms,
        };
        let is_episode = programme.kind == TitleKind::Episode;
        let last_server_time = self.viewers[viewer].last_server_times[device];
        let options = ScreenOptions {
            viewer,
            device,
            programme,
            recorded_from,
            viewing_before,
            id,
            sitting,
            position_ms,
            remaining_ms,
            last_server_time,
        };
        let screen = self.screens.len();
        self.screens.push(Screen::new(options, &self.viewers[viewer].devices[device], at));
        if !sitting.is_in_menu() {
            self.stats.sessions += 1;
            self.stats.episode_sessions += u64::from(is_episode);
            self.stats.offline += u64::from(!self.is_online(screen, at));
        }
        if self.is_online(screen, at) {
            self.request_token(screen, at);
        } else {
            self.take_first_samples(screen, at);
        }
    }

    /// Takes the first samples, before anything has played.
    fn take_first_samples(&mut self, screen: usize, at: SimTime) {
        self.screens[screen].start_playing(at);
        match self.screens[screen].sitting {
            Sitting::FailedStart => {
                self.take_sample(screen, Event::Playing, at);
                let playback_number = self.screens[screen].playback_number;
                self.schedule(
                    add_ms(at, FAILURE_DELAY_MS),
                    ViewerEvent::NextReport { screen, playback_number },
                );
                return;
            }
            Sitting::Notice => return self.play_advertisement(screen, NOTICE_MS, at),
            Sitting::MarksWatched
            | Sitting::MarksByMistake
            | Sitting::MarksUnwatched
            | Sitting::MarksSeason => {
                return self.mark_in_menu(screen, at);
            }
            Sitting::Restarts => self.screens[screen].seek(0),
            Sitting::Continues | Sitting::Rewinds | Sitting::LeftInAd => {
                // Many players start at 0, and then seek to the resume point.
                let last_position_ms = std::mem::take(&mut self.screens[screen].position_ms);
                if chance(&mut self.rng, 30) {
                    self.take_sample(screen, Event::Playing, at);
                }
                self.screens[screen].position_ms = last_position_ms;
            }
            Sitting::Peek
            | Sitting::WrongStart
            | Sitting::SilentRestart
            | Sitting::LongMistake
            | Sitting::Preview
            | Sitting::Glance => {}
        }
        let event =
            if self.screens[screen].sitting == Sitting::Restarts { Event::Restarted } else { Event::Playing };
        self.take_sample(screen, event, at);
        let playback_number = self.screens[screen].playback_number;
        let wait_ms = match self.screens[screen].sitting {
            Sitting::Peek => self.rng.random_range(500..2_500),
            Sitting::WrongStart | Sitting::Preview | Sitting::Glance => {
                self.screens[screen].remaining_ms.min(INTERVAL_MS)
            }
            Sitting::Continues
            | Sitting::Rewinds
            | Sitting::Restarts
            | Sitting::FailedStart
            | Sitting::SilentRestart
            | Sitting::LongMistake
            | Sitting::LeftInAd
            | Sitting::Notice
            | Sitting::MarksWatched
            | Sitting::MarksByMistake
            | Sitting::MarksUnwatched
            | Sitting::MarksSeason => INTERVAL_MS,
        };
        self.schedule(add_ms(at, wait_ms), ViewerEvent::NextReport { screen, playback_number });
    }

    /// Takes a sample of a movement, and sends it.
    pub(super) fn take_sample(&mut self, screen: usize, event: Event, at: SimTime) {
        let device = self.device(screen).clone();
        let sample = self.screens[screen].take_sample(event, &device, at);
        self.stats.samples += 1;
        self.send_new_sample(screen, sample, at);
        let entry = &self.screens[screen];
        if entry.is_watching() {
            let truth = self.truth.get_mut(&entry.programme.title).expect("a sample was taken");
            truth.viewing.watch(entry.position_ms, entry.programme.credits_ms);
            truth.last_device = Some(entry.device);
        }
        self.note_position(screen, at);
    }

    /// Reports that nothing has moved.
    fn repeat_sample(&mut self, screen: usize, event: Event, at: SimTime) {
        let sample = self.screens[screen].repeat_sample(event, at);
        self.stats.samples += 1;
        self.send_new_sample(screen, sample, at);
    }

    pub(super) fn send_new_sample(&mut self, screen: usize, sample: usize, at: SimTime) {
        let truth = self.truth.entry(self.screens[screen].programme.title.clone()).or_default();
        if truth.in_flight == 0 {
            truth.uploaded_ms = truth.viewing.start_ms();
        }
        truth.in_flight += 1;
        self.send_sample(screen, sample, RETRY_MS, at);
    }

    /// Makes a player's next report.
    pub(super) fn play(&mut self, screen: usize, playback_number: u32, at: SimTime) {
        if self.screens[screen].playback_number != playback_number {
            return;
        }
        match self.screens[screen].phase {
            ScreenPhase::Paused => return self.end_pause(screen, at),
            ScreenPhase::Playing => {}
            ScreenPhase::WaitingForToken | ScreenPhase::LeftPaused | ScreenPhase::Ended => return,
        }
        if let Some(afterwards) = self.screens[screen].afterwards {
            return self.report_running_on(screen, afterwards, at);
        }
        match self.screens[screen].sitting {
            Sitting::FailedStart => {
                self.repeat_sample(screen, Event::Failed, at);
                self.repeat_sample(screen, Event::Stopped, at);
                return self.stop_watching(screen, ScreenPhase::Ended, at);
            }
            Sitting::Peek => {
                self.screens[screen].play_until(at);
                self.take_sample(screen, Event::Stopped, at);
                return self.stop_watching(screen, ScreenPhase::Ended, at);
            }
            Sitting::MarksByMistake => return self.take_back_mark(screen, at),
            Sitting::Continues
            | Sitting::Rewinds
            | Sitting::Restarts
            | Sitting::WrongStart
            | Sitting::SilentRestart
            | Sitting::LongMistake
            | Sitting::Preview
            | Sitting::Glance
            | Sitting::LeftInAd
            | Sitting::Notice
            | Sitting::MarksWatched
            | Sitting::MarksUnwatched
            | Sitting::MarksSeason => {}
        }
        self.screens[screen].play_until(at);
        let Screen { sitting, position_ms, remaining_ms, .. } = self.screens[screen];
        let Programme { credits_ms, exit_ms, .. } = self.screens[screen].programme;
        let is_done = position_ms >= exit_ms || (remaining_ms == 0 && position_ms >= credits_ms);
        if sitting.is_wanted() && is_done {
            return self.finish_title(screen, at);
        }
        if remaining_ms > 0 {
            return self.continue_playing(screen, at);
        }
        if sitting == Sitting::LeftInAd {
            self.take_sample(screen, Event::Playing, at);
            return self.play_advertisement(screen, ADVERTISEMENT_MS, at);
        }
        if sitting.is_wanted() && chance(&mut self.rng, GIVE_UP_PERCENT) {
            return self.give_up(screen, at);
        }
        self.leave(screen, at);
    }

    fn continue_playing(&mut self, screen: usize, at: SimTime) {
        let playback_number = self.screens[screen].playback_number;
        let mut wait_ms = INTERVAL_MS;
        let Screen { programme, sitting, .. } = &self.screens[screen];
        let may_seek = programme.kind != TitleKind::Short && *sitting != Sitting::Glance;
        if may_seek && chance(&mut self.rng, SEEK_PERCENT) {
            let position_ms = self.draw_seek_ms(screen, at);
            self.screens[screen].seek(position_ms);
            self.take_sample(screen, Event::Seeked, at);
        } else if chance(&mut self.rng, PAUSE_PERCENT) {
            self.take_sample(screen, Event::Paused, at);
            self.screens[screen].phase = ScreenPhase::Paused;
            self.schedule(
                add_ms(at, PAUSED_INTERVAL_MS),
                ViewerEvent::PausedReport { screen, playback_number },
            );
            wait_ms = PAUSE.draw_ms(&mut self.rng);
        } else {
            self.take_sample(screen, Event::Playing, at);
        }
        let Screen { viewer, device, .. } = self.screens[screen];
        if self.viewers[viewer].devices[device].is_mobile && chance(&mut self.rng, OUTAGE_PERCENT) {
            let until = add_ms(at, OUTAGE.draw_ms(&mut self.rng));
            self.lose_network(viewer, device, until);
        }
        self.schedule(add_ms(at, wait_ms), ViewerEvent::NextReport { screen, playback_number });
    }

    /// Draws the target of a seek.
    fn draw_seek_ms(&mut self, screen: usize, at: SimTime) -> u64 {
        let entry = &self.screens[screen];
        let available_ms = entry.length_ms(at).saturating_sub(RECORDING_DELAY_MS);
        let targets_ms = if chance(&mut self.rng, FAR_SEEK_PERCENT) {
            0..=available_ms.min(entry.programme.length_ms - UNSPOILT_MS)
        } else {
            entry.position_ms.saturating_sub(SHORT_SEEK_MS)..=entry.position_ms + SHORT_SEEK_MS
        };
        self.rng.random_range(targets_ms).min(available_ms)
    }

    /// Continues after a pause. After a long one, an online player renews its token first.
    fn end_pause(&mut self, screen: usize, at: SimTime) {
        let paused_ms = self.screens[screen].ms_since_movement(at);
        if paused_ms > REVALIDATE_AFTER_MS && self.is_online(screen, at) {
            self.screens[screen].phase = ScreenPhase::WaitingForToken;
            self.screens[screen].playback_number += 1;
            return self.request_token(screen, at);
        }
        self.resume_playing(screen, at);
    }

    fn resume_playing(&mut self, screen: usize, at: SimTime) {
        self.screens[screen].start_playing(at);
        let playback_number = self.screens[screen].playback_number;
        self.take_sample(screen, Event::Playing, at);
        self.schedule(add_ms(at, INTERVAL_MS), ViewerEvent::NextReport { screen, playback_number });
    }

    fn leave(&mut self, screen: usize, at: SimTime) {
        if chance(&mut self.rng, PLAYER_CRASH_PERCENT) {
            // The last seconds are never reported. The truth is the last position that was.
            return self.stop_watching(screen, ScreenPhase::Ended, at);
        }
        if !chance(&mut self.rng, LEFT_PAUSED_PERCENT) {
            self.take_sample(screen, Event::Stopped, at);
            return self.stop_watching(screen, ScreenPhase::Ended, at);
        }
        self.take_sample(screen, Event::Paused, at);
        self.stop_watching(screen, ScreenPhase::LeftPaused, at);
        let playback_number = self.screens[screen].playback_number;
        self.schedule(add_ms(at, PAUSED_INTERVAL_MS), ViewerEvent::PausedReport { screen, playback_number });
        let off_at = add_ms(at, LEFT_ON.draw_ms(&mut self.rng));
        self.schedule(off_at, ViewerEvent::TurnOff { screen, playback_number });
    }

    /// The viewer leaves a screen, and starts to watch again some time later.
    pub(super) fn stop_watching(&mut self, screen: usize, phase: ScreenPhase, at: SimTime) {
        self.count_break(screen);
        self.screens[screen].phase = phase;
        self.screens[screen].playback_number += 1;
        let next = add_ms(at, GAP.draw_ms(&mut self.rng));
        self.schedule(next, ViewerEvent::StartWatching(self.screens[screen].viewer));
    }

    /// Counts a break after the viewer has watched a show.
    fn count_break(&mut self, screen: usize) {
        let Screen { programme, sitting, .. } = &self.screens[screen];
        if programme.kind != TitleKind::Episode || !sitting.is_wanted() {
            return;
        }
        if !self.viewing(programme).is_finished {
            self.stats.breaks_in_episodes += 1;
        } else if programme.next.is_some() {
            self.stats.breaks_between_episodes += 1;
        }
    }

    pub(super) fn report_paused(&mut self, screen: usize, playback_number: u32, at: SimTime) {
        let entry = &self.screens[screen];
        if entry.playback_number == playback_number
            && matches!(entry.phase, ScreenPhase::Paused | ScreenPhase::LeftPaused)
        {
            self.repeat_sample(screen, Event::Paused, at);
            self.schedule(
                add_ms(at, PAUSED_INTERVAL_MS),
                ViewerEvent::PausedReport { screen, playback_number },
            );
        }
    }

    pub(super) fn turn_off(&mut self, screen: usize, playback_number: u32, at: SimTime) {
        if self.screens[screen].playback_number != playback_number {
            return;
        }
        if pick(&mut self.rng, &[true, true, false]) {
            self.repeat_sample(screen, Event::Stopped, at);
        }
        self.screens[screen].phase = ScreenPhase::Ended;
        self.screens[screen].playback_number += 1;
    }

    pub(super) fn handle_response(
        &mut self,
        screen: usize,
        response: PlayerResponse,
        sent_at: SimTime,
        at: SimTime,
    ) {
        match response {
            PlayerResponse::Accepted { sample, new_token } => {
                self.screens[screen].samples[sample].is_acknowledged = true;
                if let Some(claims) = new_token {
                    self.screens[screen].add_token(claims, sent_at);
                }
            }
            PlayerResponse::DerivedToken(claims) => {
                self.screens[screen].set_derived_token(claims);
                for sample in 0..self.screens[screen].samples.len() {
                    self.send_sample(screen, sample, RETRY_MS, at);
                }
            }
            PlayerResponse::Expired if self.screens[screen].phase == ScreenPhase::WaitingForToken => {
                self.screens[screen].phase = ScreenPhase::Ended;
                let Screen { viewer, device, remaining_ms, .. } = self.screens[screen];
                let sitting = self.draw_sitting(viewer);
                self.start_session(viewer, device, sitting, remaining_ms, at);
            }
            PlayerResponse::Expired => {}
            PlayerResponse::Token(claims) => {
                let is_first = self.screens[screen].tokens.is_empty();
                self.screens[screen].add_token(claims, sent_at);
                if self.screens[screen].phase != ScreenPhase::WaitingForToken {
                    return;
                }
                if is_first { self.take_first_samples(screen, at) } else { self.resume_playing(screen, at) }
            }
        }
    }
}
