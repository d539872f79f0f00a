//! Decides whether a short viewing that the viewer did not choose carries on from her place.
//!
//! Such a viewing is a *glance*. Its player may have started at an old position, because it was offline or
//! another device was. No node can tell when the report arrives, since the real place may arrive later. So
//! every read decides, going through the positions in the order of their event times.

use crate::{
    crdt::WallTime,
    playback::{
        COUNTS_FROM_MS, Event, SPAN_MS_MAX, Sample, SessionPosition,
        policy::{GLANCE_MS_MAX, GLANCE_TOLERANCE_MS},
    },
};

/// Sets `counts` for the glances and the start among a title's positions, and sorts them by stamp.
///
/// `finished_at` returns the time of the latest end or mark before a time, unless the viewer had played on since.
pub(super) fn judge_glances(
    positions: &mut [SessionPosition],
    finished_at: impl Fn(Option<&SessionPosition>, WallTime) -> Option<WallTime>,
) {
    positions.sort_unstable_by_key(|position| (position.stamp, position.counts));
    let mut place = None;
    // Where the latest glance that does not count has stopped, and how long the viewer had watched by then.
    let mut detour: Option<(u64, u64)> = None;
    for index in 0..positions.len() {
        let (earlier, [position, ..]) = positions.split_at_mut(index) else { break };
        let SessionPosition { stamp, sample, counts, .. } = position;
        let current = place.map(|index: usize| &earlier[index]);
        if let Some(played_ms) = sample.glance_ms {
            // Glances that continue each other add up to a long viewing.
            let before = detour.filter(|(stop_ms, _)| is_near(sample.glance_start_ms(), *stop_ms));
            let total_ms = before.map_or(0, |(_, total_ms)| total_ms).saturating_add(played_ms);
            let began_at = stamp.time.minus_ms(played_ms);
            *counts = total_ms >= GLANCE_MS_MAX
                || match finished_at(current, stamp.time).filter(|finished_at| *finished_at < began_at) {
                    Some(_) => sample.glance_start_ms() <= COUNTS_FROM_MS,
                    None => current.is_none_or(|place| carries_on(sample, &place.sample, earlier)),
                };
            detour = Some((sample.position_ms, total_ms));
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

/// Whether a glance carries on from a place. `earlier` has all positions before the glance.
fn carries_on(glance: &Sample, place: &Sample, earlier: &[SessionPosition]) -> bool {
    let start_ms = glance.glance_start_ms();
    let played = start_ms.saturating_sub(GLANCE_TOLERANCE_MS)..=glance.position_ms;
    // No player can resume at a live position that counts from 1970, or beyond the end of a new cut.
    let length_ms = glance.duration_ms.filter(|_| glance.has_marker).unwrap_or(SPAN_MS_MAX);
    if played.contains(&place.position_ms) || place.position_ms > length_ms {
        return true;
    }
    // Apps rewind a little or skip an intro, so some distance from the place proves nothing.
    let is_behind = place.position_ms.saturating_sub(glance.position_ms) > COUNTS_FROM_MS;
    let has_missed_rewind = place.is_chosen && start_ms.saturating_sub(place.position_ms) > GLANCE_MS_MAX;
    let has_resumed_older = earlier.iter().any(|older| is_near(start_ms, older.sample.position_ms));
    !is_behind && !has_missed_rewind && !has_resumed_older
}

fn is_near(one_ms: u64, other_ms: u64) -> bool {
    one_ms.abs_diff(other_ms) <= GLANCE_TOLERANCE_MS
}
