//! Starts a node, restarts its replica after a failure, and stops it.
//!
//! [`node`] puts the parts together, and starts their [`tasks`]. The [`supervisor`] then runs one [`incarnation`]
//! after another.

pub(crate) mod cluster_name;
pub(crate) mod damage;
pub mod identity;
pub(crate) mod incarnation;
pub(crate) mod node;
mod peer_setup;
pub(crate) mod supervisor;
mod tasks;
