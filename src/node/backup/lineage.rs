//! The family tree of a service's cells, according to the watermarks in their erasure logs.
//!
//! Suppose `old` is split into `a` and `b`. Later erasures of its profiles go to their logs. So a backup of `old`
//! needs all three logs, and they are complete only up to the earlier of the ends of `a` and `b`.

use std::collections::{BTreeMap, BTreeSet};

use playmark_core::crdt::WallTime;

use super::log_format::Watermark;

/// What the watermarks of all logs in a directory say about their clusters.
#[derive(Default)]
pub(super) struct Lineage {
    /// The time of each cluster's latest watermark.
    ends: BTreeMap<String, WallTime>,
    /// The successors that this watermark names.
    successors: BTreeMap<String, Vec<String>>,
    /// Pairs of an old cell and a new one, whichever of them says so. The change may not have ended.
    changes: BTreeSet<(String, String)>,
}

/// No log was found for the backup's cluster, or for a cell that has replaced it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissingLog {
    /// The name of that cluster or cell.
    pub cluster: String,
}

impl Lineage {
    pub(super) fn add(
        &mut self,
        Watermark { cluster, complete_ms, predecessors, successors, .. }: Watermark,
    ) {
        self.changes.extend(predecessors.into_iter().map(|old| (old, cluster.clone())));
        self.changes.extend(successors.iter().map(|new| (cluster.clone(), new.clone())));
        // A retired cell can be restored, serve again, and get other successors.
        if self.ends.get(&cluster).is_none_or(|&end| complete_ms >= end) {
            self.successors.insert(cluster.clone(), successors);
            self.ends.insert(cluster, complete_ms);
        }
    }

    /// The clusters of the same service as this one.
    pub(super) fn relatives<'a>(&'a self, cluster: &'a str) -> BTreeSet<&'a str> {
        let mut found = BTreeSet::from([cluster]);
        while let Some((old, new)) = self
            .changes
            .iter()
            .find(|(old, new)| found.contains(old.as_str()) != found.contains(new.as_str()))
        {
            found.extend([old.as_str(), new.as_str()]);
        }
        found
    }

    /// The time up to which all cells that now serve this cluster's profiles have logs.
    pub(super) fn complete_up_to(&self, cluster: &str) -> Result<WallTime, MissingLog> {
        let mut earliest = None;
        let mut waiting = vec![cluster];
        // A name may have been used again.
        let mut seen = BTreeSet::from([cluster]);
        while let Some(cell) = waiting.pop() {
            if let Some(successors) = self.successors.get(cell).filter(|names| !names.is_empty()) {
                waiting.extend(successors.iter().map(String::as_str).filter(|name| seen.insert(name)));
                continue;
            }
            let end = *self.ends.get(cell).ok_or_else(|| MissingLog::of(cell))?;
            earliest = Some(end.min(earliest.unwrap_or(end)));
        }
        earliest.or_else(|| self.ends.get(cluster).copied()).ok_or_else(|| MissingLog::of(cluster))
    }
}

impl MissingLog {
    pub(super) fn of(cluster: &str) -> Self {
        Self { cluster: cluster.to_owned() }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use playmark_core::membership::ClusterId;

    use super::*;

    /// `old` was split into `a`, restored from an earlier backup, and then split into `b`.
    #[test]
    fn restore_follows_only_the_latest_watermark_of_a_cell() {
        let mut watermarks = [
            watermark("old", 10, &["a"]),
            watermark("a", 20, &[]),
            watermark("old", 30, &["b"]),
            watermark("b", 40, &[]),
        ];
        // The logs of several nodes are read in any order.
        for _ in 0..watermarks.len() {
            let mut lineage = Lineage::default();
            for watermark in &watermarks {
                lineage.add(watermark.clone());
            }
            assert_eq!(lineage.complete_up_to("old"), Ok(WallTime::from_ms(40)), "{watermarks:?}");
            assert_eq!(lineage.relatives("old"), BTreeSet::from(["old", "a", "b"]), "all logs still apply");

            lineage.add(watermark("old", 50, &[]));
            assert_eq!(lineage.complete_up_to("old"), Ok(WallTime::from_ms(50)), "it serves again");
            watermarks.rotate_left(1);
        }
    }

    #[test]
    fn logs_are_only_as_complete_as_the_one_that_ends_first() {
        let mut lineage = Lineage::default();
        lineage.add(watermark("old", 10, &["a", "b", "c"]));
        for (cell, end_ms) in [("a", 40), ("b", 20), ("c", 30)] {
            lineage.add(watermark(cell, end_ms, &[]));
        }
        assert_eq!(lineage.complete_up_to("old"), Ok(WallTime::from_ms(20)));
    }

    pub(in crate::backup) fn watermark(cluster: &str, complete_ms: u64, successors: &[&str]) -> Watermark {
        Watermark {
            cluster: cluster.to_owned(),
            cluster_id: ClusterId::default(),
            complete_ms: WallTime::from_ms(complete_ms),
            predecessors: Vec::new(),
            successors: successors.iter().map(ToString::to_string).collect(),
        }
    }
}
