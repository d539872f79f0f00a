//! Worlds in which clients record a history.

use playmark_core::playback::SlotKind::{Session, Start};
use rand::Rng;
use rand_chacha::ChaCha8Rng;

use super::{Mesh, Profile, pick};
use crate::{players::ViewerBehaviour, world::Disaster};

impl Profile {
    /// The same world without what `docs/GUARANTEES.md` excludes, and with faults that peers cannot hide.
    pub(crate) fn for_clients(mut self, rng: &mut ChaCha8Rng) -> Self {
        self.heals_core_first = false;
        if self.behaviour.viewers > 0 {
            // Nodes date the reports of players, so clients have to know how wrong their clocks can be.
            (self.skew_ms, self.drift_ppm, self.clock_fault) = (self.skew_ms.min(300), 0, None);
            (self.clock_jump_interval_ms, self.stall_interval_ms) = (0, 0);
        }
        if let Some(Disaster::MachineRestore | Disaster::MachineRestoreWithClock) = self.disaster {
            (self.disaster, self.load.has_durable_writes) = (Some(Disaster::Blackout), true);
        }
        // Clients see only the winner of a title. If it has no other register, they see every lost write.
        let load = &mut self.load;
        match rng.random_range(0..3) {
            0 => load.kinds = &[Start],
            1 => (load.kinds, load.titles, load.sessions) = (&[Session], load.titles * 4, 1),
            _ if self.disaster == Some(Disaster::MachineLoss) => self.target_new_relay(rng),
            _ => {}
        }
        self
    }

    /// Targets a new machine that changes its donors, and is the only source of nodes that lag.
    fn target_new_relay(&mut self, rng: &mut ChaCha8Rng) {
        (self.nodes, self.mesh, self.faults_ms) = (pick(rng, &[4, 5]), Mesh::Star, 6_000);
        (self.cut_interval_ms, self.cut_duration_ms, self.detected_percent) = (300, 500, 100);
        (self.crash_interval_ms, self.behaviour) = (0, ViewerBehaviour::default());
        self.initial_cluster_state = super::InitialClusterState::New;
        let load = &mut self.load;
        (load.kinds, load.titles, load.sessions) = (&[Session], pick(rng, &[8, 30]), 1);
        (load.writes, load.burst, load.value_bytes_max, load.disorder_ms) = (600, 4, 8, 0);
    }
}
