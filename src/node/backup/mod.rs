//! Makes a consistent backup of the store while the node serves requests, and restores a node from
//! one.
//!
//! The [schedule] decides when to [create] a backup, from an [inventory] of the disks.
//!
//! An old copy claims to know everything up to its time, and has the ID of a replica that may still
//! run. So a restored node gets a new replica ID and a new origin. It must catch up with a peer
//! before it serves requests, unless the operator declares it the last copy.
//!
//! Erased data stays erased. Each node logs erasures next to its backups, and [uploads](upload) both. A restore
//! [finds](catalog) them, [chooses](choice) a backup and [the logs that apply](log_selection), and refuses if
//! they may lack erasures, unless the operator accepts that. A *rollback* skips the logs on purpose, and
//! gives the store a new cluster ID.

mod bucket;
mod catalog;
mod choice;
mod chosen;
mod create;
mod data_dir;
mod earlier_store;
mod erasure_log;
mod files;
mod inventory;
mod lineage;
mod log_file;
mod log_format;
mod log_selection;
mod log_snapshot;
mod log_task;
mod manifest;
mod paced_file;
mod place;
mod refusal;
mod replay;
mod restore;
mod retention;
mod rollbacks;
mod room;
mod schedule;
mod source;
mod upload;

pub use bucket::{BucketOptions, BucketUrl};
pub use choice::Choice;
pub use chosen::ChosenBackup;
pub use create::Backup;
pub use data_dir::{DataDir, OldData};
pub(super) use earlier_store::has_files_of_earlier_store;
pub use inventory::BackupInventory;
pub use lineage::MissingLog;
pub use log_format::{Erased, LoggedErasure};
pub(super) use log_task::log_erasures;
pub use manifest::Manifest;
pub use place::Source;
pub use refusal::{ClusterSummary, RestoreRefusal};
pub use restore::{LogTolerance, PlannedLogs, RestoreMode, RestoreOptions, RestorePlan, Restored};
pub use retention::{BackupOptions, NodeBackups};
pub use schedule::Backups;
pub(super) use source::BackupSource;
pub use upload::UploadStatus;
