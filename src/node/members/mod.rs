//! A node's view of the cluster: the member list, and the regions that it cannot reach.

mod file;
mod outages;
pub(crate) mod regions;

pub(crate) use file::{MembersFile, read};
pub(crate) use outages::RegionOutages;
pub use outages::UnreachableRegion;
