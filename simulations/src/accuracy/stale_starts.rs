//! Titles that start at an old position, because their device is offline or another one is.
//!
//! Most viewers then look for their place, and watch on from there. The others leave after a glance, and expect
//! their place to be kept. They go by what a service without faults would have shown them, so every system gets
//! the same requests.

use super::{
    catalogue::TitleKind,
    distributions::Sitting,
    stats::{FAR_OFF_MS, only_playmark},
    viewers::ViewerGroup,
};
use crate::time::SimTime;

/// A viewer opens a begun title on a device without a network.
pub(super) const OFFLINE_START: &str = "start without a network";
/// The nodes have all reports of a title, whose last viewing was a glance at an old position.
pub(super) const AFTER_GLANCE: &str = "start, after a glance at an old position";

/// Where a device starts a title without asking a node.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct LocalStart {
    /// What the device could know.
    pub(super) ideal_ms: u64,
    /// What Playmark's clients know.
    pub(super) playmark_ms: u64,
}

impl ViewerGroup {
    /// Lets a device learn where the viewer's title starts, as its home screen shows it.
    pub(super) fn read_home_screen(&mut self, viewer: usize, device: usize, at: SimTime) {
        let programme = self.viewers[viewer].programme();
        let truth = self.truth_of(programme);
        if truth.in_flight > 0 && truth.last_device == Some(device) {
            return; // it knows more than the nodes
        }
        let node = self.viewers[viewer].devices[device].home_region;
        let point = self.regions.resume(node, &programme.title);
        let start = LocalStart {
            ideal_ms: if truth.in_flight == 0 { truth.viewing.start_ms() } else { truth.uploaded_ms },
            playmark_ms: point.resume_position_ms(self.regions.wall(node, at)),
        };
        self.local_starts.insert((programme.title.clone(), device), start);
    }

    /// Where a device starts the viewer's title.
    pub(super) fn local_start(&self, viewer: usize, device: usize) -> LocalStart {
        let title = self.viewers[viewer].programme().title.clone();
        self.local_starts.get(&(title, device)).copied().unwrap_or_default()
    }

    /// Notes the position of a screen on its device, and whether the nodes are about to get it.
    pub(super) fn note_position(&mut self, screen: usize, at: SimTime) {
        let is_online = self.is_online(screen, at);
        let entry = &self.screens[screen];
        let title = &entry.programme.title;
        let truth = self.truth.get_mut(title).expect("a sample was taken");
        let local = self.local_starts.entry((title.clone(), entry.device)).or_default();
        if entry.is_watching() {
            truth.has_glanced = false;
            local.ideal_ms = truth.viewing.start_ms();
            if is_online {
                truth.uploaded_ms = local.ideal_ms;
            }
        }
        if let Some(start_ms) = entry.remembered_ms() {
            local.playmark_ms = start_ms;
        }
    }

    /// Checks where a begun title starts on a device without a network.
    pub(super) fn check_offline_start(&mut self, viewer: usize, device: usize) {
        let truth = self.truth_of(self.viewers[viewer].programme());
        if truth.viewing.is_new() || truth.has_mark || truth.has_deletion || truth.lacks_event_time {
            return;
        }
        let error_ms = self.local_start(viewer, device).playmark_ms.abs_diff(truth.viewing.start_ms());
        self.stats.add_answer(OFFLINE_START, only_playmark(Some(error_ms)));
    }

    /// Turns a sitting into a glance if it starts far from the viewer's place, and she does not look for that.
    pub(super) fn glance_if_lost(&mut self, viewer: usize, device: usize, sitting: Sitting) -> Sitting {
        let programme = self.viewers[viewer].programme();
        let off_ms = self.local_start(viewer, device).ideal_ms.abs_diff(self.viewing(programme).start_ms());
        let is_lost =
            sitting == Sitting::Continues && off_ms > FAR_OFF_MS && programme.kind != TitleKind::Short;
        if !is_lost || self.viewers[viewer].looks_for_place {
            return sitting;
        }
        self.truth.entry(programme.title.clone()).or_default().has_glanced = true;
        Sitting::Glance
    }
}
