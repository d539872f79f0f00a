//! Decides whether a short viewing that the viewer did not choose carries on from her place.
//!
//! Such a viewing is a *glance*. Its player may have started at an old position, because it was offline or
//! another device was. No node can tell when the report arrives, since the real place may arrive later. So
//! every read decides, going through the positions in the order of their event times.

use crate::{
    crdt::{Stamp, WallTime},
    playback::{
        COUNTS_FROM_MS, Event, SPAN_MS_MAX, Sample, SessionPosition,
        policy::{GLANCE_MS_MAX, GLANCE_TOLERANCE_MS},
    },
};

/// Playing time from which glances that continue each other stand in for earlier ones that the title has dropped.
const CHAIN_MS_MIN: u64 = 60_000;

/// Glances that continue each other, but do not count yet.
#[derive(Clone, Copy)]
struct Detour {
    stop_ms: u64,
    played_ms: u64,
}

/// Sets `counts` for the glances and the starts among a title's positions, and sorts them by stamp.
///
/// The title may have dropped glances before `dropped_until`. `finished_at` returns the time of the latest end or
/// mark before a time, unless the viewer had played on since.
pub(super) fn judge_glances(
    positions: &mut [SessionPosition],
    dropped_until: Option<WallTime>,
    finished_at: impl Fn(Option<&SessionPosition>, WallTime) -> Option<WallTime>,
) {
    positions.sort_unstable_by_key(|position| (position.stamp, position.counts));
    let mut place = None;
    let mut detour: Option<Detour> = None;
    for index in 0..positions.len() {
        let (earlier, [position, ..]) = positions.split_at_mut(index) else { break };
        let SessionPosition { stamp, sample, counts, .. } = position;
        let current = place.map(|index: usize| &earlier[index]);
        if *counts && let Some(played_ms) = sample.glance_ms {
            let total_ms = detour.and_then(|detour| detour.add(sample, played_ms)).unwrap_or(played_ms);
            let is_chain = total_ms > played_ms && total_ms >= CHAIN_MS_MIN;
            let bridges_gap = |since| is_chain && dropped_until.is_some_and(|until| since < until);
            let began_at = stamp.time.minus_ms(played_ms);
            *counts = total_ms >= GLANCE_MS_MAX
                || match finished_at(current, stamp.time).filter(|finished_at| *finished_at < began_at) {
                    Some(at) => bridges_gap(at) || began_at_start(sample, *stamp, at, earlier),
                    None => current.is_none_or(|place| {
                        (bridges_gap(place.stamp.time) && sample.position_ms > place.sample.position_ms)
                            || carries_on(sample, &place.sample, earlier)
                    }),
                };
            detour = Some(Detour { stop_ms: sample.position_ms, played_ms: total_ms });
        } else if !*counts && let Some(place) = current {
            // A clip without a credits marker may be an advertisement, so its end proves nothing.
            let is_over = sample.event == Event::Ended || sample.is_at_very_end();
            *counts = sample.position_ms >= place.sample.position_ms
                && !is_over
                && finished_at(current, stamp.time).is_none();
        }
        if *counts {
            place = Some(index);
            detour = None;
        }
    }
}

impl Detour {
    /// The total playing time, if a glance continues the detour. What she watches twice adds nothing.
    fn add(self, glance: &Sample, played_ms: u64) -> Option<u64> {
        let further_ms = glance.position_ms.checked_sub(self.stop_ms)?;
        has_played_through(glance, self.stop_ms)
            .then(|| played_ms.max(self.played_ms + played_ms.min(further_ms)))
    }
}

/// Whether a glance began at the start of a title that the viewer had finished.
fn began_at_start(glance: &Sample, stamp: Stamp, finished_at: WallTime, earlier: &[SessionPosition]) -> bool {
    // The playing time does not show that if the app has skipped an intro, or the speed has changed.
    let mut own = earlier.iter().filter(|it| it.stamp.writer == stamp.writer && it.stamp.time > finished_at);
    glance.glance_start_ms() <= COUNTS_FROM_MS || own.any(|it| it.sample.position_ms < COUNTS_FROM_MS)
}

/// Whether a glance carries on from a place. `earlier` has all positions before the glance.
fn carries_on(glance: &Sample, place: &Sample, earlier: &[SessionPosition]) -> bool {
    // No player can resume at a live position that counts from 1970, or beyond the end of a new cut.
    let length_ms = glance.duration_ms.filter(|_| glance.has_marker).unwrap_or(SPAN_MS_MAX);
    if has_played_through(glance, place.position_ms) || place.position_ms > length_ms {
        return true;
    }
    let start_ms = glance.glance_start_ms();
    let mut samples = earlier.iter().map(|older| &older.sample);
    // Apps rewind a little or skip an intro, so some distance from the place proves nothing.
    let is_behind = place.position_ms.saturating_sub(glance.position_ms) > COUNTS_FROM_MS;
    let has_missed_rewind = start_ms.saturating_sub(place.position_ms) > GLANCE_MS_MAX
        && samples.clone().any(|older| older.is_chosen || older.position_ms > start_ms);
    let has_resumed_older = samples.any(|older| start_ms.abs_diff(older.position_ms) <= GLANCE_TOLERANCE_MS);
    !is_behind && !has_missed_rewind && !has_resumed_older
}

fn has_played_through(glance: &Sample, position_ms: u64) -> bool {
    (glance.glance_start_ms().saturating_sub(GLANCE_TOLERANCE_MS)..=glance.position_ms).contains(&position_ms)
}
