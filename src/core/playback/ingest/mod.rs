//! Turns reports and commands into registers.

mod accept;
mod arrival;
mod batch;
mod coalesce;
mod command;
mod copy;
mod erasure;
mod heartbeat;
mod import;
mod offline;
mod offline_command;
mod reply;
mod unsigned_end;

pub use accept::{Accepted, HeartbeatSummary, POSITION_MIN_MS, Sender, accept};
pub use batch::fill_defaults;
pub use coalesce::coalesce;
pub use command::{Bookmark, CommandContext};
pub use erasure::{ErasurePlan, ErasurePlanner, ErasureTarget, MARGIN_MS, Margin};
pub use heartbeat::{HEARTBEATS_MAX, Heartbeat, RawHeartbeat};
pub use import::{ImportRow, Imported, Progress, RawRow};
pub use offline::OfflineSession;
pub use offline_command::{CommandKind, OfflineCommand};
pub use reply::{HeartbeatReply, reply};
