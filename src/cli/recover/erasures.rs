//! The erasures that have removed something of a backup, and which of them a recovery undoes.

use std::{collections::BTreeMap, fmt};

use playmark_core::{
    crdt::{ContentId, Dot, Series, Stamp, WallTime},
    playback::{ResumePoint, Tombstone, revival::is_revived},
};
use playmark_node::{Erased, LoggedErasure};

use crate::{migration::Register, output::to_timestamp};

/// An erasure, as the cluster or an erasure log has it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Erasure {
    /// When a node accepted it.
    pub(super) made_at: WallTime,
    /// The last event time that it covers.
    pub(super) until: WallTime,
    erased: Erased,
}

/// A profile's erasures by what they erase, and then by the time that they cover.
pub(super) struct Erasures(BTreeMap<Erased, BTreeMap<WallTime, Erasure>>);

impl Erasure {
    fn new(erased: Erased, stamp: Stamp, dot: Dot) -> Self {
        // A restore or a split renews the dot. Only an erasure of old history is later than what it covers.
        let is_by_date = erased == Erased::Profile || is_revived(stamp);
        let made_at = if is_by_date { dot.version.wall() } else { dot.version.wall().min(stamp.time) };
        Self { made_at, until: stamp.time, erased }
    }

    /// Returns `None` for a closing, which only a new id gets around.
    pub(super) fn from_log(line: LoggedErasure) -> Option<Self> {
        (line.tombstone != Tombstone::CLOSED).then(|| Self::new(line.erased, line.tombstone.stamp, line.dot))
    }

    /// Reads a tombstone of an export. Returns `None` if the node could not decode it.
    pub(super) fn from_export(
        content: Option<&ContentId>,
        tombstone: &Register,
    ) -> anyhow::Result<Option<Self>> {
        let erased = match (content, tombstone.text("series"), tombstone.text("value_base64url")) {
            (_, _, Some(_)) => return Ok(None),
            (Some(content), ..) => Erased::Title(content.clone()),
            (None, Some(series), _) => Erased::Series(Series::parse(series)?),
            (None, None, _) => Erased::Profile,
        };
        Ok(Some(Self::new(erased, tombstone.stamp()?, tombstone.text("dot").unwrap_or_default().parse()?)))
    }
}

impl fmt::Display for Erasure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3}  ", to_timestamp(self.made_at))?;
        match &self.erased {
            Erased::Title(content) => write!(f, "the title {:?}", content.as_str()),
            Erased::Series(series) => write!(f, "the series {:?}", series.as_str()),
            Erased::Profile | Erased::Range(_) => {
                write!(f, "everything up to {:.0}", to_timestamp(self.until))
            }
        }
    }
}

impl Erasures {
    /// Indexes erasures. Of several records of one, the earliest says when it was made.
    pub(super) fn new(mut all: Vec<Erasure>) -> Self {
        all.sort();
        let mut index = BTreeMap::<_, BTreeMap<_, _>>::new();
        for erasure in all {
            index.entry(erasure.erased.clone()).or_default().entry(erasure.until).or_insert(erasure);
        }
        Self(index)
    }

    /// The erasures that apply to a title with this resume point.
    pub(super) fn of_title(
        &self,
        content: &ContentId,
        point: &ResumePoint,
    ) -> impl Iterator<Item = &Erasure> {
        let reported = point.positions().filter_map(|position| position.sample.series.clone());
        let mut targets = Vec::from_iter(reported.chain(point.marked_series.clone()).map(Erased::Series));
        targets.extend([Erased::Profile, Erased::Title(content.clone())]);
        targets.into_iter().filter_map(|erased| self.0.get(&erased)).flat_map(BTreeMap::values)
    }
}
