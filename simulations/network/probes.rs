//! Numbered frames between all nodes. They check that a link delivers the frames of a priority unchanged,
//! in order and exactly once, until it ends.

use std::collections::BTreeMap;

use playmark_transport::{Link, LinkId, Priority};

/// The first byte of a probe. Messages start with another one, because they are maps.
const PROBE: u8 = 0;

/// The numbers of the next probes, by link and priority.
#[derive(Default)]
pub(crate) struct Probes {
    sent: BTreeMap<(LinkId, u8), u32>,
    received: BTreeMap<(LinkId, u8), u32>,
}

impl Probes {
    /// Sends a probe of each priority.
    pub(crate) fn send(&mut self, link: &Link) {
        for priority in Priority::ALL {
            let number = self.sent.entry((link.id(), priority as u8)).or_default();
            // A full queue rejects the frame, and the next probe has its number.
            if link.send(probe(priority as u8, *number), priority).is_ok() {
                *number += 1;
            }
        }
    }

    /// Checks a received frame. Returns whether it is a probe.
    pub(crate) fn receive(&mut self, link: LinkId, frame: &[u8]) -> bool {
        let &[PROBE, priority, ..] = frame else { return false };
        let number = self.received.entry((link, priority)).or_default();
        assert!(*frame == probe(priority, *number), "{link:?} did not deliver probe {number} of {priority}");
        *number += 1;
        true
    }
}

fn probe(priority: u8, number: u32) -> Vec<u8> {
    let length = number.wrapping_mul(97) % 300;
    let mut frame = vec![PROBE, priority];
    for index in 0..=length {
        frame.extend((number ^ index).to_be_bytes());
    }
    frame
}
