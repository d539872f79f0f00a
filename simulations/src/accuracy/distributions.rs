//! Distributions and probabilities for the behaviour of viewers, their devices and networks.
//!
//! A distribution is given by its deciles, in seconds, and draws are uniform between two
//! neighbours. All figures are estimates, not measurements. Those of shows are tuned to three shares
//! in real viewing histories, and every run prints what it has reached: 79 % of the sessions are episodes,
//! 43 % of the breaks in a show lie between two episodes, and one episode in seven is left before 95 %.
//! The viewing histories are Netflix exports of 34 profiles from public repositories. They are personal data, so
//! this repository neither links nor ships them.

use std::ops::RangeInclusive;

use playmark_core::crdt::WallTime;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::{
    network::chance,
    params::pick,
    time::{SimTime, WallClock},
};

/// A distribution: minimum, nine deciles and maximum, in seconds.
pub(super) struct Deciles([u64; 11]);

impl Deciles {
    pub(super) fn draw_ms(&self, rng: &mut ChaCha8Rng) -> u64 {
        let tenth = rng.random_range(0..10);
        rng.random_range(self.0[tenth] * 1_000..=self.0[tenth + 1] * 1_000)
    }
}

/// Duration of the simulation.
pub(super) const SIMULATION_MS: u64 = 7 * 86_400_000;
/// Percentage of a viewer's choices that are a show, and a film. The others are lists of short titles.
pub(super) const SHOW_PERCENT: u32 = 63;
pub(super) const FILM_PERCENT: u32 = 18;
/// Number of episodes in a show, and of short titles in a list.
pub(super) const EPISODES: RangeInclusive<usize> = 3..=8;
pub(super) const SHORTS: RangeInclusive<usize> = 1..=3;
/// Lengths of episodes, films and short titles.
pub(super) const EPISODES_MS: [u64; 2] = [22 * 60_000, 43 * 60_000];
pub(super) const FILM_MS: u64 = 2 * 3_600_000;
pub(super) const SHORT_MS: RangeInclusive<u64> = 20_000..=85_000;
/// Where the credits of episodes and films begin, in thousandths of the length.
pub(super) const EPISODE_CREDITS_PERMILLE: RangeInclusive<u64> = 950..=990;
pub(super) const FILM_CREDITS_PERMILLE: RangeInclusive<u64> = 920..=980;
/// Length of the credits of a short title.
pub(super) const SHORT_CREDITS_MS: u64 = 1_000;
/// Percentage of shows and films for which the service knows where the credits begin.
pub(super) const MARKER_PERCENT: u32 = 50;
/// Percentage of episodes with a successor in which the viewer presses "next episode" before the credits, and
/// the position of that press, in thousandths of the length.
pub(super) const SKIP_PERCENT: u32 = 17;
pub(super) const SKIP_PERMILLE: RangeInclusive<u64> = 850..=940;
/// Percentage of the other titles that the viewer leaves during the credits.
pub(super) const LEAVES_IN_CREDITS_PERCENT: u32 = 50;
/// Percentage of sittings in a show that last as long as an episode.
pub(super) const WHOLE_EPISODE_PERCENT: u32 = 65;
/// Percentage of ends after which the next title plays immediately, if there is one.
pub(super) const BINGE_PERCENT: u32 = 25;
/// Percentage of ends after which a viewer with habits watches the title again.
pub(super) const REWATCH_PERCENT: u32 = 25;
/// Percentage of sittings that end with a mark as watched, because the viewer has had enough of the title.
pub(super) const GIVE_UP_PERCENT: u32 = 3;
/// Percentage of the titles left during the credits that the viewer marks as unwatched there, after falling asleep.
pub(super) const SLEPT_PERCENT: u32 = 3;
/// Percentage of sittings in which the viewer only marks the current title as watched, and of those that are a mistake.
pub(super) const MENU_WATCHED_PERCENT: u32 = 3;
pub(super) const MENU_MISTAKE_PERCENT: u32 = 25;
/// Percentage of sittings in a show in which the viewer only marks its episodes as watched, from the first to
/// an unfinished one. The app sends these marks in any order.
pub(super) const MENU_SEASON_PERCENT: u32 = 2;
/// Percentage of returns to a begun episode in which the viewer skips its rest, and opens the next one. The app
/// sends no mark.
pub(super) const SKIP_REST_PERCENT: u32 = 15;
/// Percentage of sittings after an end in which the viewer only marks that title as unwatched.
pub(super) const MENU_UNWATCHED_PERCENT: u32 = 4;
/// Time from a mark until the viewer has left the player, or has noticed the mistake.
pub(super) const WAY_OUT: Deciles = Deciles([0, 1, 2, 3, 4, 6, 8, 11, 15, 25, 60]);
/// Time for which a player runs on while the app loads the next title or screen.
pub(super) const LOADING: Deciles = Deciles([0, 0, 0, 1, 1, 1, 2, 2, 3, 5, 15]);
/// Percentage of devices whose player rewinds after the end, and the time until it does.
const REWINDING_PERCENT: u32 = 15;
pub(super) const REWIND_DELAY_MS: u64 = 100;
/// Lengths of an advertisement and of a notice that play under the id of a title.
pub(super) const ADVERTISEMENT_MS: u64 = 15_000;
pub(super) const NOTICE_MS: u64 = 60_000;
/// Percentage of films that are recordings, and time from the start of one until its viewer starts.
pub(super) const RECORDING_PERCENT: u32 = 25;
pub(super) const RECORDING_HEAD_START: Deciles =
    Deciles([120, 120, 130, 150, 200, 300, 600, 1_200, 2_400, 3_600, 7_200]);
/// Minimum distance of players from the end of a running recording.
pub(super) const RECORDING_DELAY_MS: u64 = 60_000;
/// Interval between reports of a playing and of a paused player.
pub(super) const INTERVAL_MS: u64 = 10_000;
pub(super) const PAUSED_INTERVAL_MS: u64 = 300_000;
/// Duration of a sitting.
pub(super) const SITTING: Deciles = Deciles([10, 60, 180, 300, 500, 800, 1_200, 1_800, 2_700, 4_000, 7_200]);
/// Duration of a start by mistake that the viewer notices late, and of a preview.
pub(super) const LONG_MISTAKE: Deciles = Deciles([80, 90, 100, 120, 140, 160, 180, 200, 230, 260, 300]);
pub(super) const PREVIEW: Deciles = Deciles([3, 4, 6, 8, 10, 12, 15, 18, 22, 26, 30]);
/// Duration of a start by mistake.
pub(super) const WRONG_START: Deciles = Deciles([4, 6, 8, 10, 13, 17, 21, 26, 34, 45, 80]);
/// Percentage of viewers who look for their place if a title starts far from it, and how long the others watch.
pub(super) const LOOKS_FOR_PLACE_PERCENT: u32 = 67;
pub(super) const GLANCE: Deciles = Deciles([3, 5, 8, 12, 20, 30, 45, 70, 120, 240, 900]);
/// Percentage of offline sittings just before which the viewer has opened the app with a network.
pub(super) const PREPARES_PERCENT: u32 = 50;
/// Time until the next sitting. Three in ten continue within minutes, mostly on another screen.
pub(super) const GAP: Deciles =
    Deciles([6, 20, 60, 600, 3_600, 7_200, 14_400, 28_800, 50_000, 72_000, 172_800]);
/// Duration of a pause.
pub(super) const PAUSE: Deciles = Deciles([2, 5, 10, 20, 40, 60, 120, 200, 280, 600, 1_800]);
/// Time for which a screen that was left paused stays on.
pub(super) const LEFT_ON: Deciles =
    Deciles([60, 300, 900, 1_800, 3_600, 7_200, 14_400, 21_600, 28_800, 36_000, 50_000]);
/// Duration of a network outage during a sitting.
pub(super) const OUTAGE: Deciles = Deciles([5, 10, 20, 30, 60, 120, 300, 600, 1_200, 2_400, 7_200]);
/// Time from the end of a sitting until an offline device is online again.
pub(super) const RECONNECT_DELAY: Deciles =
    Deciles([30, 300, 900, 1_800, 3_600, 7_200, 14_400, 28_800, 43_200, 86_400, 200_000]);
/// Delay of a duplicated report.
pub(super) const DUPLICATE_DELAY: Deciles =
    Deciles([1, 5, 10, 30, 60, 120, 600, 1_800, 3_600, 7_200, 86_400]);
/// Duration of a partition between regions, and time between two of them.
pub(super) const PARTITION: Deciles =
    Deciles([5, 30, 60, 120, 300, 600, 1_200, 1_800, 3_600, 10_800, 43_200]);
pub(super) const PARTITION_INTERVAL: Deciles =
    Deciles([60, 600, 1_800, 3_600, 7_200, 10_800, 14_400, 21_600, 28_800, 36_000, 86_400]);

/// Percentage of reports and responses that are lost.
pub(super) const LOST_PERCENT: u32 = 2;
/// Percentage of reports that arrive a second time, late.
pub(super) const DUPLICATE_PERCENT: u32 = 2;
/// Percentage of requests that do not go to the nearest region.
pub(super) const MISROUTED_PERCENT: u32 = 5;
/// Maximum latency of a request or a response.
pub(super) const LATENCY_MS: u64 = 400;
/// Maximum offset of a node's clock, in either direction.
pub(super) const NODE_SKEW_MS: i64 = 500;
/// Percentage of sittings that end with a paused screen, and with a player that crashes.
pub(super) const LEFT_PAUSED_PERCENT: u32 = 25;
pub(super) const PLAYER_CRASH_PERCENT: u32 = 4;
/// Percentage of reports that are a seek, and that start a pause.
pub(super) const SEEK_PERCENT: u32 = 2;
pub(super) const PAUSE_PERCENT: u32 = 2;
/// Percentage of seeks that go anywhere in the title. The others go at most [`SHORT_SEEK_MS`] back or forth.
pub(super) const FAR_SEEK_PERCENT: u32 = 20;
pub(super) const SHORT_SEEK_MS: u64 = 120_000;
/// Percentage of sittings on a mobile device that start offline, and of reports before an outage.
pub(super) const OFFLINE_PERCENT: u32 = 20;
pub(super) const OUTAGE_PERCENT: u32 = 1;
/// Percentage of sittings that return to a screen that was left paused, if there is one.
pub(super) const RETURN_PERCENT: u32 = 30;
/// Percentage of sittings before which the viewer deletes the titles of the last hours, and their duration.
pub(super) const DELETION_PERCENT: u32 = 2;
pub(super) const DELETED: Deciles =
    Deciles([60, 600, 1_200, 1_800, 2_700, 3_600, 5_400, 7_200, 9_000, 14_400, 28_800]);
/// Minimum time between a deletion and the next session. Exceeds all errors of
/// clocks that nodes trust.
pub(super) const DELETION_MARGIN_MS: u64 = 60_000;
/// Percentage of wrong wall clocks that are corrected while their device is offline.
pub(super) const CLOCK_CORRECTION_PERCENT: u32 = 10;

/// How a viewer starts to watch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Sitting {
    /// Continues at the last position.
    Continues,
    /// Continues a little earlier.
    Rewinds,
    /// Restarts on purpose.
    Restarts,
    /// The player fails: it reports position 0, `failed` and `stopped`.
    FailedStart,
    /// Watches for a second or two.
    Peek,
    /// Starts the title by mistake, and notices it within a minute.
    WrongStart,
    /// Restarts on purpose, but the player does not say so.
    SilentRestart,
    /// Starts the title by mistake, and notices it after some minutes.
    LongMistake,
    /// A preview plays by itself, from the middle.
    Preview,
    /// Wants to continue, but the title starts at an old position. Leaves without looking for the place.
    Glance,
    /// Continues, and leaves while an advertisement plays in the same player.
    LeftInAd,
    /// A notice plays instead of the title, such as "not available here".
    Notice,
    /// Only marks the title as watched, because the viewer has seen it elsewhere.
    MarksWatched,
    /// Marks it as watched by mistake, and takes that back.
    MarksByMistake,
    /// Only marks the title that the viewer has just finished as unwatched, to see it again.
    MarksUnwatched,
    /// Only marks one of several episodes as watched.
    MarksSeason,
}

impl Sitting {
    /// What one viewer in nine sometimes does.
    pub(super) const HABITS: [Self; 9] = [
        Self::Continues,
        Self::FailedStart,
        Self::Peek,
        Self::WrongStart,
        Self::LongMistake,
        Self::Preview,
        Self::LeftInAd,
        Self::Restarts,
        Self::SilentRestart,
    ];

    /// Whether the viewer wants to watch the title.
    pub(super) fn is_wanted(self) -> bool {
        matches!(
            self,
            Self::Continues | Self::Rewinds | Self::Restarts | Self::SilentRestart | Self::LeftInAd
        )
    }

    /// Whether the viewer only marks the title, and no player runs.
    pub(super) fn is_in_menu(self) -> bool {
        matches!(self, Self::MarksWatched | Self::MarksByMistake | Self::MarksUnwatched | Self::MarksSeason)
    }

    /// Draws a sitting of a viewer with this habit.
    pub(super) fn draw_with(habit: Self, rng: &mut ChaCha8Rng) -> Self {
        match rng.random_range(0..100) {
            0..30 => habit,
            30..50 => Self::Rewinds,
            _ => Self::Continues,
        }
    }

    pub(super) fn draw(rng: &mut ChaCha8Rng) -> Self {
        match rng.random_range(0..100) {
            0..8 => Self::FailedStart,
            8..12 => Self::Peek,
            12..14 => Self::Restarts,
            14..30 => Self::Rewinds,
            30..34 => Self::WrongStart,
            34..37 => Self::LeftInAd,
            37..39 => Self::Notice,
            _ => Self::Continues,
        }
    }
}

/// What a player reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Client {
    Full,
    /// Neither the playing time nor what the viewer has chosen.
    Plain,
    /// Only positions, without a token or a time.
    Simple,
}

/// A device ignores smaller changes of its clock correction, so that rounding does not reorder its reports.
const CORRECTION_TOLERANCE_MS: u64 = 2_000;

/// A reading of a device's wall clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeviceTime {
    pub(super) raw: WallTime,
    /// Adjusted by what earlier responses have revealed about the clock's error.
    pub(super) corrected: WallTime,
}

/// A device of a household.
#[derive(Clone, Debug)]
pub(super) struct ViewerDevice {
    /// Whether it is mobile, and may be offline.
    pub(super) is_mobile: bool,
    /// Whether the clock of the player counts sleep.
    pub(super) counts_sleep: bool,
    /// Whether its player returns to the start after the end, and plays on.
    pub(super) rewinds_after_end: bool,
    pub(super) wall: WallClock,
    /// What a baseline's app adds to the wall clock to get the servers' time.
    correction_ms: i64,
    /// The nearest region.
    pub(super) home_region: usize,
    pub(super) client: Client,
}

impl ViewerDevice {
    /// A television, and one or two mobile devices.
    pub(super) fn draw_household(rng: &mut ChaCha8Rng) -> Vec<Self> {
        let home_region = rng.random_range(0..3);
        let count = rng.random_range(2..=3);
        (0..count).map(|number| Self::draw(number > 0, home_region, rng)).collect()
    }

    fn draw(is_mobile: bool, home_region: usize, rng: &mut ChaCha8Rng) -> Self {
        // Browsers have no clock that counts sleep, but applications do.
        let counts_sleep = chance(rng, 60);
        let offset_ms = draw_clock_offset_ms(rng);
        let wall = WallClock { offset_ms, drift_ppm: rng.random_range(-50..=50) };
        let home_region = if is_mobile && chance(rng, 30) { rng.random_range(0..3) } else { home_region };
        let rewinds_after_end = chance(rng, REWINDING_PERCENT);
        Self {
            is_mobile,
            counts_sleep,
            rewinds_after_end,
            wall,
            correction_ms: 0,
            home_region,
            client: Client::Full,
        }
    }

    pub(super) fn read_clock(&self, at: SimTime) -> DeviceTime {
        let raw = self.wall.read(at);
        DeviceTime {
            raw,
            corrected: WallTime::from_ms(raw.as_ms().saturating_add_signed(self.correction_ms)),
        }
    }

    /// Learns the servers' time from a response's `Date` header, which counts whole seconds.
    pub(super) fn correct_clock(&mut self, server_time: WallTime, at: SimTime) {
        let date_ms = server_time.as_ms() / 1_000 * 1_000;
        let correction_ms = date_ms.cast_signed() - self.wall.read(at).as_ms().cast_signed();
        if correction_ms.abs_diff(self.correction_ms) > CORRECTION_TOLERANCE_MS {
            self.correction_ms = correction_ms;
        }
    }
}

/// Offset of a wall clock. Seven in ten are correct, the others off by minutes, hours or years.
fn draw_clock_offset_ms(rng: &mut ChaCha8Rng) -> i64 {
    const YEAR_MS: i64 = 365 * 86_400_000;
    let size = match rng.random_range(0..100) {
        0..70 => rng.random_range(0..1_000),
        70..88 => rng.random_range(10_000..900_000),
        88..95 => rng.random_range(1..=12) * 3_600_000,
        _ => pick(rng, &[2, 20, 50]) * YEAR_MS,
    };
    if rng.random() { size } else { -size }
}
