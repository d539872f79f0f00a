//! Partial erasures: those of a series or a time range.
//!
//! A partial erasure is a register in the profile's own entry. A merge cannot apply it, because its
//! scope depends on register values, so every read filters out what it covers. The node that
//! accepts the request also removes what it has already stored: it writes a tombstone for each
//! title in a series, and *blanks* each register in a time range. Data that arrives later stays on
//! disk until a purge [removes it](PartialErasures::remove_covered).
//!
//! A profile *forgets* all but its [latest erasures](super::slot::PARTIAL_ERASURES_MAX). From then
//! on, only those tombstones and blanks keep the data erased.

use std::{ops::RangeInclusive, sync::Arc};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{
    crdt::{Dot, ProfileId, Register, Slot, Stamp, TitleId, WallTime, decode, encode_named},
    playback::{
        Sample, Series, SlotKind, Tombstone, Watched, Write,
        slot::{TOMBSTONE, WATCHED, is_position},
    },
};

/// Format version of the values that this build writes.
const FORMAT: u8 = 1;

/// The value of a blanked register. It sorts above every real value, so it wins at the same stamp.
const BLANK: &[u8] = &[0xFF];

/// The first bytes of a time range's slot id, if it ends in the past or with its erasure. Its start
/// and its end follow, in 48 bits each.
const PAST_RANGE_TAG: &[u8; 4] = b"past";
const OPEN_RANGE_TAG: &[u8; 4] = b"open";

/// What a partial erasure covers, up to its stamp.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PartialScope {
    /// Every title with a report or mark that names this series.
    #[serde(rename = "s")]
    Series(Series),
    /// The viewer's activity between these two times, inclusive, in milliseconds.
    #[serde(rename = "t")]
    TimeRange(u64, u64),
}

/// The stored record that a series or a time range was erased.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartialErasure {
    /// What the erasure covers.
    pub scope: PartialScope,
    /// When the erasure was requested, and the last stamp it covers.
    pub tombstone: Tombstone,
}

/// A profile's partial erasures. Most profiles have none.
// Invariant: series come before time ranges.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct PartialErasures(Option<Arc<[PartialErasure]>>);

impl PartialErasure {
    /// Returns the write that stores the erasure, replacing any earlier one with the same scope.
    pub fn to_write(&self, profile: &ProfileId) -> Write {
        let Tombstone { stamp, requested_at } = self.tombstone;
        Write {
            key: profile.profile_entry().key(self.slot()),
            stamp,
            value: encode_named(FORMAT, &(&self.scope, requested_at)).into(),
        }
    }

    /// Decodes a register in a profile's own entry, if it holds a partial erasure.
    pub fn decode(slot: Slot, register: &Register) -> Option<Self> {
        if SlotKind::from_slot(slot) != Some(SlotKind::Tombstone) || slot == TOMBSTONE {
            return None;
        }
        let (scope, requested_at) = decode(FORMAT, &register.value).ok()?;
        Some(Self { scope, tombstone: Tombstone { stamp: register.stamp, requested_at } })
    }

    /// Recovers the erasure of a time range from its slot, which the change index still names after
    /// the profile has forgotten it. It gets the earliest stamp that it can have had.
    pub fn from_slot(slot: Slot) -> Option<Self> {
        let (tag, times) = slot.id.split_first_chunk().filter(|_| slot.kind == TOMBSTONE.kind)?;
        let decode_ms = |bytes: &[u8]| bytes.iter().fold(0, |ms, &byte| (ms << 8) | u64::from(byte));
        let from_ms = decode_ms(&times[..6]);
        let to_ms = decode_ms(&times[6..]);
        let time = match tag {
            OPEN_RANGE_TAG => WallTime::from_ms(to_ms),
            PAST_RANGE_TAG => WallTime::from_ms(to_ms + 1),
            _ => return None,
        };
        let tombstone = Tombstone::at(Stamp { time, ..Stamp::default() });
        Some(Self { scope: PartialScope::TimeRange(from_ms, to_ms), tombstone })
    }

    /// Returns the event times to [blank](PartialErasures::remove_restored) in a backup that has
    /// not seen this erasure, or `None` for a series. `latest` is the profile's latest erasure there.
    pub fn range_in_backup(&self, latest: Option<Stamp>, made_at: WallTime) -> Option<RangeInclusive<u64>> {
        let PartialScope::TimeRange(from_ms, to_ms) = self.scope else { return None };
        // An open range also blanked whatever was dated ahead. Only an earlier backup is sure to hold
        // no later activity. Clocks can be wrong, so its own erasures must confirm that it is earlier.
        let erased_at = self.tombstone.stamp.time;
        let is_earlier = made_at <= erased_at && latest.is_none_or(|stamp| stamp.time < erased_at);
        Some(if self.is_open_range() && is_earlier { from_ms..=u64::MAX } else { from_ms..=to_ms })
    }

    fn slot(&self) -> Slot {
        let bytes = match self.scope {
            PartialScope::Series(_) => Sha256::digest(encode_named(FORMAT, &self.scope)).to_vec(),
            PartialScope::TimeRange(from_ms, to_ms) => {
                let tag = if self.is_open_range() { OPEN_RANGE_TAG } else { PAST_RANGE_TAG };
                [tag, &from_ms.to_be_bytes()[2..], &to_ms.to_be_bytes()[2..]].concat()
            }
        };
        Slot { kind: TOMBSTONE.kind, id: std::array::from_fn(|index| bytes[index]) }
    }

    /// Whether this is a time range that was erased "up to now", and so ends with its stamp.
    fn is_open_range(&self) -> bool {
        matches!(self.scope, PartialScope::TimeRange(_, to_ms) if to_ms == self.tombstone.stamp.time.as_ms())
    }

    fn is_time_range(&self) -> bool {
        matches!(self.scope, PartialScope::TimeRange(..))
    }
}

impl PartialScope {
    /// Whether this is a time range that contains `time`.
    pub(super) fn contains(&self, time: WallTime) -> bool {
        match self {
            Self::Series(_) => false,
            Self::TimeRange(from_ms, to_ms) => (*from_ms..=*to_ms).contains(&time.as_ms()),
        }
    }
}

/// Returns the series named by a title's reports and mark.
pub(super) fn named_series<'a>(registers: impl IntoIterator<Item = &'a (Slot, Register)>) -> Vec<Series> {
    let mut named = Vec::new();
    for (slot, Register { value, .. }) in registers {
        if *slot == WATCHED {
            named.extend(Watched::decode(value).ok().and_then(|mark| mark.series));
        } else if is_position(*slot) {
            named.extend(Sample::decode(value).ok().and_then(|sample| sample.series));
        }
    }
    named.dedup();
    named
}

/// Returns the writes that overwrite a title's covered registers with [`BLANK`]. A tombstone would
/// not do, because it also deletes everything older.
pub(super) fn blank(
    title: &TitleId,
    registers: &[(Slot, Register)],
    is_covered: impl Fn(Stamp) -> bool,
) -> Vec<Write> {
    let mut writes = Vec::new();
    for (slot, register) in registers {
        if has_data(*slot, register) && is_covered(register.stamp) {
            writes.push(Write { key: title.key(*slot), stamp: register.stamp, value: BLANK.into() });
        }
    }
    writes
}

fn has_data(slot: Slot, register: &Register) -> bool {
    slot != TOMBSTONE && *register.value != *BLANK
}

/// The erasures that apply to one title. A read finds them once, since that means decoding reports.
struct TitleErasures<'a> {
    /// The latest erasure of a series that the title names.
    series: Option<Tombstone>,
    time_ranges: &'a [PartialErasure],
}

impl TitleErasures<'_> {
    fn hides(&self, slot: Slot, register: &Register) -> bool {
        let Register { stamp, value, .. } = register;
        slot != TOMBSTONE && (**value == *BLANK || self.is_in_series(*stamp) || self.is_in_time_range(*stamp))
    }

    fn is_in_series(&self, stamp: Stamp) -> bool {
        self.series.is_some_and(|tombstone| stamp <= tombstone.stamp)
    }

    fn is_in_time_range(&self, stamp: Stamp) -> bool {
        self.time_ranges.iter().any(|it| it.scope.contains(stamp.time) && stamp <= it.tombstone.stamp)
    }
}

impl PartialErasures {
    /// Collects the partial erasures from a profile's own entry.
    pub fn new(registers: &[(Slot, Register)]) -> Self {
        let mut erasures: Vec<_> =
            registers.iter().filter_map(|(slot, register)| PartialErasure::decode(*slot, register)).collect();
        erasures.sort_unstable_by_key(PartialErasure::is_time_range);
        if erasures.is_empty() { Self(None) } else { Self(Some(erasures.into())) }
    }

    /// Stamp of the latest erasure.
    pub fn latest(&self) -> Option<Stamp> {
        self.0.as_ref()?.iter().map(|erasure| erasure.tombstone.stamp).max()
    }

    /// The greatest stamp among a title's blanked registers, which [`Self::apply`] hides.
    pub(super) fn latest_blanked(&self, registers: &[(Slot, Register)]) -> Option<Stamp> {
        if self.is_empty() {
            return None;
        }
        let blanked = registers.iter().filter(|(_, register)| *register.value == *BLANK);
        blanked.map(|(_, register)| register.stamp).max()
    }

    /// The last event time that an erasure may cover in a title of this series.
    pub(super) fn reach(&self, series: Option<&Series>) -> Option<WallTime> {
        let reaches = self.0.as_ref()?.iter().filter_map(|PartialErasure { scope, tombstone }| match scope {
            PartialScope::Series(erased) => (Some(erased) == series).then_some(tombstone.stamp.time),
            PartialScope::TimeRange(_, to_ms) => Some(tombstone.stamp.time.min(WallTime::from_ms(*to_ms))),
        });
        reaches.max()
    }

    /// Filters out a title's erased registers.
    #[must_use]
    pub fn apply(&self, registers: Arc<[(Slot, Register)]>) -> Arc<[(Slot, Register)]> {
        let Some(erasures) = self.for_title(&*registers) else { return registers };
        if !registers.iter().any(|(slot, register)| erasures.hides(*slot, register)) {
            return registers;
        }
        registers.iter().filter(|(slot, register)| !erasures.hides(*slot, register)).cloned().collect()
    }

    /// Whether the profile has no partial erasures.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the writes that remove a title's hidden registers. Every node computes the same
    /// writes, and they do not affect what reads return.
    pub fn remove_covered(&self, title: &TitleId, registers: &[(Slot, Register)]) -> Vec<Write> {
        let Some(erasures) = self.for_title(registers) else { return Vec::new() };
        let mut writes = blank(title, registers, |stamp| erasures.is_in_time_range(stamp));
        if registers.iter().any(|(slot, it)| has_data(*slot, it) && erasures.is_in_series(it.stamp)) {
            // The title must stay erased even once no register names its series.
            writes.extend(erasures.series.map(|tombstone| tombstone.to_write(title)));
        }
        writes
    }

    /// Returns the writes that keep a restored title erased, however many erasures its profile then
    /// forgets. `self` holds the backup's own erasures, and `ranges` the event times of those it missed.
    pub fn remove_restored(
        &self,
        ranges: &[RangeInclusive<u64>],
        title: &TitleId,
        registers: &[(Slot, Register)],
    ) -> Vec<Write> {
        let mut writes =
            blank(title, registers, |stamp| ranges.iter().any(|it| it.contains(&stamp.time.as_ms())));
        writes.extend(self.remove_covered(title, registers));
        writes
    }

    /// Whether the profile holds exactly this erasure.
    pub fn contains(&self, erasure: &PartialErasure) -> bool {
        self.0.as_ref().is_some_and(|erasures| erasures.contains(erasure))
    }

    /// Whether a write to a title with these `registers` would be hidden immediately.
    pub fn covers(&self, registers: &[(Slot, Register)], write: &Write) -> bool {
        if self.0.is_none() {
            return false;
        }
        let Write { key, stamp, value } = write;
        let register = Register::new(key, *stamp, Dot::default(), value.clone());
        let written = (key.slot, register.clone());
        let after = registers.iter().filter(|(slot, _)| *slot != key.slot).chain([&written]);
        self.for_title(after).is_some_and(|erasures| erasures.hides(key.slot, &register))
    }

    /// Returns `None` if the profile has no partial erasures.
    fn for_title<'a>(
        &self,
        registers: impl IntoIterator<Item = &'a (Slot, Register)>,
    ) -> Option<TitleErasures<'_>> {
        let all = self.0.as_deref()?;
        let (series_erasures, time_ranges) =
            all.split_at(all.partition_point(|erasure| !erasure.is_time_range()));
        let named = named_series(registers);
        let mut series = None;
        for PartialErasure { scope, tombstone } in series_erasures {
            if matches!(scope, PartialScope::Series(erased) if named.contains(erased)) {
                series = series.max(Some(*tombstone));
            }
        }
        Some(TitleErasures { series, time_ranges })
    }
}
