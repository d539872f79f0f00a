//! Admission: handles a player's request before and after the replica.

use std::collections::BTreeSet;

use playmark_core::{
    admission::{Decision, HeartbeatAdmission},
    crdt::{Origin, WallTime},
    deferral::Window,
    driver::DurabilityLevel,
    playback::{
        Claims, ErasurePlanner, ErasureTarget, Margin, Policy, ProfileState, RejectReason, Rights, Sender,
        TitleState, Write,
    },
    store::Read,
};

use crate::{
    disk::Disk,
    request::{Erasure, ErasureScope, HeartbeatRequest, SessionRequest, only_series},
};

/// Decides on a report, from the committed state of its title.
pub(super) fn decide_heartbeat(
    request: &HeartbeatRequest,
    state: &TitleState,
    window: Window,
    wall: WallTime,
) -> Result<Decision, RejectReason> {
    let policy = Policy::default();
    HeartbeatAdmission::new(&policy, DurabilityLevel::Process, window, wall).decide(
        &request.heartbeat,
        Sender::Signed(&request.claims),
        state,
    )
}

/// Opens a session or renews its token. Returns `None` if its authorisation has expired.
pub(super) fn open_session(open: &SessionRequest, disk: &Disk, wall: WallTime) -> Option<Claims> {
    let state = disk.image().title_state(&open.title);
    if let Some((claims, sent_elapsed_ms)) = &open.running {
        return claims.renew(*sent_elapsed_ms, &state, wall);
    }
    let title = open.title.clone();
    let session = open.session;
    Some(Claims::open(title, session, None, Rights::ALL, &state, wall, &Policy::default()))
}

/// Returns the writes of an erasure, with the clock-skew margin of a node that has peers.
pub(super) fn erase(erasure: &Erasure, disk: &Disk, origin: Origin, wall: WallTime) -> Vec<Write> {
    let Erasure { title, scope } = erasure;
    let image = disk.image();
    let registers = image.title(&title.profile.profile_entry());
    let planner = ErasurePlanner { origin, now: wall, margin: Margin::ClockSkew };
    let target = match scope {
        ErasureScope::Title => return vec![planner.title_tombstone(title, &image.title_state(title))],
        ErasureScope::Profile => ErasureTarget::Profile,
        ErasureScope::Series => ErasureTarget::Series(only_series()),
    };
    let plan = planner.plan(&title.profile, &registers, target, BTreeSet::new());
    let mut writes = Vec::new();
    for title in image.store().titles(&title.profile, None, usize::MAX).expect("memory can be read") {
        // An empty profile state also exposes the registers that earlier erasures hide.
        let stored = TitleState::new(image.title(&title).into(), ProfileState::default());
        writes.extend(plan.title_tombstone(&title, &stored));
    }
    writes.push(plan.final_write());
    writes
}
