//! The generations of a profile: a service can close a profile, and later open it again under the same id.
//!
//! A closed profile must stay empty, whatever arrives late. So opening it starts a new *generation*, which
//! has its own keys. Players and the API see only the id that all generations share.
//!
//! The tombstone of the first generation has the latest *closing* as its value: its date, and the number of the
//! generation. All these tombstones have the same stamp, so the greatest value wins at every node. The number is only
//! a shortcut: the search for the latest generation continues from there, and also works without it.
//!
//! # Closing during a cut
//!
//! A node that is cut off closes the generation that it knows, while the others may have opened the next one. So
//! each later generation records its *opening*, and a closing with a later date *overtakes* it. A merge cannot apply
//! that, because it concerns two profiles. So reads treat such a generation as closed, until a purge writes its
//! tombstone.

use crate::{
    crdt::{Key, ProfileId, Register, RegisterValue, Stamp, WallTime},
    playback::{
        CLOCKS_APART_MS_MAX, GENERATION_CLOSED, Write, close_generation,
        slot::{OPENING, SETTINGS, TOMBSTONE},
    },
};

/// Reads registers for [`Generation`].
pub trait ReadRegister {
    /// Why a read has failed.
    type Error;

    /// Returns the register under a key.
    ///
    /// # Errors
    /// The store cannot be read.
    fn read_register(&self, key: &Key) -> Result<Option<Register>, Self::Error>;
}

/// The latest generation of a profile id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Generation {
    /// Viewers use it. Every id begins with an open generation.
    Open(ProfileId),
    /// The service has closed it, and not opened another.
    Closed(ProfileId),
}

/// Whether a generation was opened before or after the latest closing of its profile.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpeningOrder {
    /// The closing has overtaken the generation, and ends it.
    Before,
    /// Neither request knew of the other, and clocks cannot tell. The generation stays open.
    Unknown,
    /// The generation is that of a new owner.
    After,
}

/// The latest request to close a profile.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Closing {
    /// Its date.
    pub time: WallTime,
    /// The generation that it has closed, or 0 if that is unknown.
    pub generation: u32,
}

impl Closing {
    /// The key of the register, for any generation of a profile.
    pub fn key(profile: &ProfileId) -> Key {
        profile.generation(1).profile_entry().key(TOMBSTONE)
    }

    /// Reads the closing from a tombstone. `None` if that has none.
    pub fn decode(tombstone: &Register) -> Option<Self> {
        let (time, generation) = tombstone.value.split_first_chunk()?;
        let time = WallTime::from_ms(u64::from_be_bytes(*time));
        Some(Self { time, generation: u32::from_be_bytes(generation.try_into().ok()?) })
    }

    /// Encodes the value. It is big-endian, so that the order of the values is that of the dates.
    pub fn encode(self) -> RegisterValue {
        [&self.time.as_ms().to_be_bytes()[..], &self.generation.to_be_bytes()].concat().into()
    }

    /// Reads the latest closing of a profile.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn read<R: ReadRegister>(store: &R, profile: &ProfileId) -> Result<Option<Self>, R::Error> {
        Ok(store.read_register(&Self::key(profile))?.as_ref().and_then(Self::decode))
    }
}

impl OpeningOrder {
    /// Compares the opening of a generation with the latest closing. Reads nothing for the first generation.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn read<R: ReadRegister>(store: &R, generation: &ProfileId) -> Result<Self, R::Error> {
        if generation.generation_number() <= 1 {
            return Ok(Self::After);
        }
        let Some(opening) = store.read_register(&generation.profile_entry().key(OPENING))? else {
            return Ok(Self::After);
        };
        let closed = Closing::read(store, generation)?.unwrap_or_default().time;
        let known = Closing::decode(&opening).unwrap_or_default().time;
        let opened = opening.stamp.time;
        Ok(if closed <= known || opened.ms_since(closed) > CLOCKS_APART_MS_MAX {
            Self::After
        } else if closed.ms_since(opened) > CLOCKS_APART_MS_MAX {
            Self::Before
        } else {
            Self::Unknown
        })
    }
}

impl Generation {
    /// Finds the latest generation. Reads one register, or up to five if a generation was closed.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn latest<R: ReadRegister>(store: &R, mut generation: ProfileId) -> Result<Self, R::Error> {
        let mut closed = None;
        while let Some(tombstone) = store.read_register(&generation.profile_entry().key(TOMBSTONE))?
            && tombstone.stamp == GENERATION_CLOSED
        {
            let shortcut = Closing::decode(&tombstone).unwrap_or_default().generation;
            let last_closed = generation.generation(shortcut.max(generation.generation_number()));
            generation = last_closed.next_generation();
            closed = Some(last_closed);
        }
        let Some(closed) = closed else { return Ok(Self::Open(generation)) };
        // To open a generation is to write its settings.
        if store.read_register(&generation.profile_entry().key(SETTINGS))?.is_none() {
            return Ok(Self::Closed(closed));
        }
        Ok(match OpeningOrder::read(store, &generation)? {
            OpeningOrder::Before => Self::Closed(generation),
            OpeningOrder::Unknown | OpeningOrder::After => Self::Open(generation),
        })
    }
}

/// Returns the writes that close a generation. The last one has the closing, which follows the one that is `known`.
pub fn closing_writes(generation: &ProfileId, known: Option<Closing>, now: WallTime) -> Vec<Write> {
    let number = generation.generation_number();
    let time = known.map_or(now, |known| known.time.plus_ms(1).max(now));
    let value = Closing { time, generation: number }.encode();
    let mut writes = Vec::from_iter((number > 1).then(|| close_generation(generation)));
    writes.push(Write { value, ..close_generation(&generation.generation(1)) });
    writes
}

/// Returns the write that records the opening of a generation, by a node that knows this closing.
pub fn opening_write(generation: &ProfileId, known: Option<Closing>, now: WallTime) -> Write {
    Write {
        key: generation.profile_entry().key(OPENING),
        stamp: Stamp { time: now, ..Stamp::default() },
        value: known.unwrap_or_default().encode(),
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, collections::BTreeMap, convert::Infallible};

    use super::*;
    use crate::crdt::Dot;

    const CLOSED: u32 = 500;

    #[derive(Default)]
    struct Registers {
        merged: BTreeMap<Key, Register>,
        reads: Cell<usize>,
    }

    impl Registers {
        fn new<'a>(writes: impl Iterator<Item = &'a Write>) -> Self {
            let mut merged = BTreeMap::<Key, Register>::new();
            for Write { key, stamp, value } in writes {
                let register = Register::new(key, *stamp, Dot::default(), value.clone());
                merged.entry(key.clone()).or_insert_with(|| register.clone()).merge(&register);
            }
            Self { merged, ..Self::default() }
        }
    }

    impl ReadRegister for Registers {
        type Error = Infallible;

        fn read_register(&self, key: &Key) -> Result<Option<Register>, Infallible> {
            self.reads.set(self.reads.get() + 1);
            Ok(self.merged.get(key).cloned())
        }
    }

    #[test]
    fn number_of_reads_does_not_grow_with_the_closed_generations() {
        let close = |number| closing_writes(&ada(number), None, WallTime::from_ms(number.into()));
        let writes: Vec<_> = (1..=CLOSED).flat_map(close).collect();
        assert_eq!(find_closed(writes.iter()), (CLOSED, 3));
        assert_eq!(find_closed(writes.iter().rev()), (CLOSED, 3), "writes arrive in any order");
    }

    #[test]
    fn search_continues_after_an_old_shortcut() {
        let mut writes: Vec<_> = (1..=CLOSED).map(|number| close_generation(&ada(number))).collect();
        writes.extend(closing_writes(&ada(CLOSED - 2), None, WallTime::default()));
        assert_eq!(find_closed(writes.iter()), (CLOSED, 5));
    }

    #[test]
    fn closing_ends_a_generation_that_it_does_not_know_if_that_is_certainly_older() {
        let first = Closing { time: WallTime::from_ms(1_000), generation: 1 };
        let opened = WallTime::from_ms(60_000);
        let mut one_side = closing_writes(&ada(1), None, first.time);
        let opening = opening_write(&ada(2), Some(first), opened);
        one_side.extend([Write { key: ada(2).profile_entry().key(SETTINGS), ..opening.clone() }, opening]);
        for (closed_ms, order, expected) in [
            (1_000, OpeningOrder::After, Generation::Open(ada(2))),
            (55_999, OpeningOrder::After, Generation::Open(ada(2))),
            (56_000, OpeningOrder::Unknown, Generation::Open(ada(2))),
            (64_000, OpeningOrder::Unknown, Generation::Open(ada(2))),
            (64_001, OpeningOrder::Before, Generation::Closed(ada(2))),
        ] {
            let other_side = closing_writes(&ada(1), None, WallTime::from_ms(closed_ms));
            let store = Registers::new(one_side.iter().chain(&other_side));
            assert_eq!(OpeningOrder::read(&store, &ada(2)), Ok(order), "{closed_ms}");
            assert_eq!(Generation::latest(&store, ada(1)), Ok(expected), "{closed_ms}");
        }
    }

    #[test]
    fn opening_follows_the_closing_that_it_knows_whatever_the_clocks_say() {
        let closing = Closing { time: WallTime::from_ms(90_000), generation: 1 };
        let mut writes = closing_writes(&ada(1), None, closing.time);
        writes.push(opening_write(&ada(2), Some(closing), WallTime::from_ms(1_000)));
        assert_eq!(OpeningOrder::read(&Registers::new(writes.iter()), &ada(2)), Ok(OpeningOrder::After));
    }

    /// Returns the number of the last closed generation, and the number of reads that found it.
    fn find_closed<'a>(writes: impl Iterator<Item = &'a Write>) -> (u32, usize) {
        let store = Registers::new(writes);
        let found = Generation::latest(&store, ada(1));
        let Ok(Generation::Closed(generation)) = found else { panic!("no generation was opened") };
        (generation.generation_number(), store.reads.get())
    }

    fn ada(generation: u32) -> ProfileId {
        ProfileId::parse("ada").expect("an id").generation(generation)
    }
}
