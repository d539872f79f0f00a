//! Deletions of a series or a span of time.
//!
//! Each deletion is a register of the profile. A merge cannot apply it, because its scope depends
//! on register values. Instead, every read filters out the data that it covers, whenever that data
//! was reported. The node that executes the command also removes what it has stored. Data that
//! arrives later stays stored until a node [removes it](Deletions::remove_covered).

use std::sync::Arc;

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

/// A value that wins over all others with its stamp: their first bytes are lower.
const ERASED: &[u8] = &[0xFF];

/// What a deletion covers, up to its stamp.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DeletionScope {
    /// The titles of which a report or the mark names this series.
    #[serde(rename = "s")]
    Series(Series),
    /// What the viewer did from the first to the last of these times, in milliseconds.
    #[serde(rename = "t")]
    Span(u64, u64),
}

/// A deletion of a part of a profile.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Deletion {
    /// What the deletion covers.
    pub scope: DeletionScope,
    /// When the deletion was requested, and the last stamp that it deletes.
    pub tombstone: Tombstone,
}

/// The deletions of a profile. Most profiles have none.
// Invariant: series deletions come before span deletions.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Deletions(Option<Arc<[Deletion]>>);

impl Deletion {
    /// Returns the register of the deletion. A repeated one replaces it.
    pub fn to_write(&self, profile: &ProfileId) -> Write {
        let Tombstone { stamp, requested_at } = self.tombstone;
        let digest: [u8; 32] = Sha256::digest(encode_named(FORMAT, &self.scope)).into();
        let id = std::array::from_fn(|index| digest[index]);
        let slot = Slot { kind: SlotKind::Tombstone.number(), id };
        Write {
            key: profile.profile_entry().key(slot),
            stamp,
            value: encode_named(FORMAT, &(&self.scope, requested_at)).into(),
        }
    }

    /// Decodes a register of a profile's own entry. `None` if it is not a scoped deletion.
    pub fn decode(slot: Slot, register: &Register) -> Option<Self> {
        if SlotKind::from_slot(slot) != Some(SlotKind::Tombstone) || slot == TOMBSTONE {
            return None;
        }
        let (scope, requested_at) = decode(FORMAT, &register.value).ok()?;
        Some(Self { scope, tombstone: Tombstone { stamp: register.stamp, requested_at } })
    }

    fn is_span(&self) -> bool {
        matches!(self.scope, DeletionScope::Span(..))
    }
}

impl DeletionScope {
    /// Whether this is a span that contains the event time.
    pub(super) fn contains(&self, time: WallTime) -> bool {
        match self {
            Self::Series(_) => false,
            Self::Span(from_ms, to_ms) => (*from_ms..=*to_ms).contains(&time.as_ms()),
        }
    }
}

/// Returns the series that the reports and the mark of a title name.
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

/// Returns one write for each covered register of a title that still has its value. These win at every node.
pub(super) fn overwrite(
    title: &TitleId,
    registers: &[(Slot, Register)],
    is_covered: impl Fn(Stamp) -> bool,
) -> Vec<Write> {
    let mut writes = Vec::new();
    for (slot, register) in registers {
        if has_data(*slot, register) && is_covered(register.stamp) {
            writes.push(Write { key: title.key(*slot), stamp: register.stamp, value: ERASED.into() });
        }
    }
    writes
}

fn has_data(slot: Slot, register: &Register) -> bool {
    slot != TOMBSTONE && *register.value != *ERASED
}

/// The deletions that apply to one title. Finding them requires decoding its reports, so a read
/// does it only once.
struct TitleDeletions<'a> {
    /// The latest deletion of a series that the title names.
    series: Option<Tombstone>,
    spans: &'a [Deletion],
}

impl TitleDeletions<'_> {
    fn hides(&self, slot: Slot, register: &Register) -> bool {
        let Register { stamp, value, .. } = register;
        slot != TOMBSTONE && (**value == *ERASED || self.is_in_series(*stamp) || self.is_in_span(*stamp))
    }

    fn is_in_series(&self, stamp: Stamp) -> bool {
        self.series.is_some_and(|tombstone| stamp <= tombstone.stamp)
    }

    fn is_in_span(&self, stamp: Stamp) -> bool {
        self.spans.iter().any(|span| span.scope.contains(stamp.time) && stamp <= span.tombstone.stamp)
    }
}

impl Deletions {
    /// Reads the deletions among the registers of a profile's own entry.
    pub fn new(registers: &[(Slot, Register)]) -> Self {
        let mut deletions: Vec<_> =
            registers.iter().filter_map(|(slot, register)| Deletion::decode(*slot, register)).collect();
        deletions.sort_unstable_by_key(Deletion::is_span);
        if deletions.is_empty() { Self(None) } else { Self(Some(deletions.into())) }
    }

    /// Stamp of the latest deletion.
    pub fn latest(&self) -> Option<Stamp> {
        self.0.as_ref()?.iter().map(|deletion| deletion.tombstone.stamp).max()
    }

    /// The greatest stamp among the blanked registers of a title that [`Self::apply`] leaves out.
    pub(super) fn latest_blanked(&self, registers: &[(Slot, Register)]) -> Option<Stamp> {
        if self.is_empty() {
            return None;
        }
        let blanked = registers.iter().filter(|(_, register)| *register.value == *ERASED);
        blanked.map(|(_, register)| register.stamp).max()
    }

    /// The last event time that a deletion may cover in a title of this series.
    pub(super) fn reach(&self, series: Option<&Series>) -> Option<WallTime> {
        let reaches =
            self.0.as_ref()?.iter().filter_map(|Deletion { scope, tombstone: Tombstone { stamp, .. } }| {
                match scope {
                    DeletionScope::Series(deleted) => (Some(deleted) == series).then_some(stamp.time),
                    DeletionScope::Span(_, to_ms) => Some(WallTime::from_ms(stamp.time.as_ms().min(*to_ms))),
                }
            });
        reaches.max()
    }

    /// Leaves out the deleted registers of a title.
    #[must_use]
    pub fn apply(&self, registers: Arc<[(Slot, Register)]>) -> Arc<[(Slot, Register)]> {
        let Some(deletions) = self.of_title(&*registers) else { return registers };
        if !registers.iter().any(|(slot, register)| deletions.hides(*slot, register)) {
            return registers;
        }
        registers.iter().filter(|(slot, register)| !deletions.hides(*slot, register)).cloned().collect()
    }

    /// Whether the profile has no deletions.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the writes that remove the stored registers of a title which reads leave out. They change no
    /// answer, and are the same at every node.
    pub fn remove_covered(&self, title: &TitleId, registers: &[(Slot, Register)]) -> Vec<Write> {
        let Some(deletions) = self.of_title(registers) else { return Vec::new() };
        let mut writes = overwrite(title, registers, |stamp| deletions.is_in_span(stamp));
        if registers.iter().any(|(slot, it)| has_data(*slot, it) && deletions.is_in_series(it.stamp)) {
            // The title must stay deleted when no register names its series any more.
            writes.extend(deletions.series.map(|tombstone| tombstone.to_write(title)));
        }
        writes
    }

    /// Whether a write to a title would be deleted immediately. `registers` are those of the title.
    pub fn covers(&self, registers: &[(Slot, Register)], write: &Write) -> bool {
        if self.0.is_none() {
            return false;
        }
        let Write { key, stamp, value } = write;
        let register = Register::new(key, *stamp, Dot::default(), value.clone());
        let written = (key.slot, register.clone());
        let after = registers.iter().filter(|(slot, _)| *slot != key.slot).chain([&written]);
        self.of_title(after).is_some_and(|deletions| deletions.hides(key.slot, &register))
    }

    /// Returns `None` if the profile has no deletions.
    fn of_title<'a>(
        &self,
        registers: impl IntoIterator<Item = &'a (Slot, Register)>,
    ) -> Option<TitleDeletions<'_>> {
        let all = self.0.as_deref()?;
        let (of_series, spans) = all.split_at(all.partition_point(|deletion| !deletion.is_span()));
        let named = named_series(registers);
        let mut series = None;
        for Deletion { scope, tombstone } in of_series {
            if matches!(scope, DeletionScope::Series(deleted) if named.contains(deleted)) {
                series = series.max(Some(*tombstone));
            }
        }
        Some(TitleDeletions { series, spans })
    }
}
