//! Starts a node, restarts its replica after a failure, and stops it.
//!
//! The [`supervisor`] runs one [`incarnation`] after another. State that outlives them is kept in
//! the [`context`].

pub(crate) mod cluster_name;
pub(crate) mod context;
pub(crate) mod damage;
pub mod identity;
pub(crate) mod incarnation;
mod peer_setup;
pub(crate) mod supervisor;
