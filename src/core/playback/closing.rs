//! Orders the requests that close a profile and those that open it.
//!
//! A node that is cut off closes the generation that it knows, while the others may have opened the next one. So
//! each later generation records its *opening*, and a closing with a later date *overtakes* it. A merge cannot apply
//! that, because it concerns two profiles. So reads treat such a generation as closed, until a purge writes its
//! tombstone.
//!
//! A wrong date would erase a new owner. So a request has a date only if its node's clock agrees with its last
//! reading of each field. The node decides that once and stores it, so all replicas agree for good.
//!
//! ```text
//! register                           value
//! tombstone of the first generation  Closing: the latest date of all requests
//! one for each request to close      its date, if it has one
//! opening of a later generation      Opening: its date, if it has one, and the requests that its node knew
//! ```

use xxhash_rust::xxh3::xxh3_64;

use crate::{
    crdt::{Key, ProfileId, Register, RegisterValue, Slot, Stamp, TitleId, VALUE_BYTES_MAX, WallTime},
    playback::{
        CLOCKS_APART_MS_MAX, CommandContext, TitleState, Write, close_generation,
        slot::{DELETIONS_MAX, OPENING, TOMBSTONE},
    },
};

/// The generation that holds the requests to close a profile. A closed generation keeps no registers, and no
/// profile reaches this number.
const REQUESTS_GENERATION: u32 = u32::MAX;

// An opening has two times and the id of each request.
const _: () = assert!((2 + DELETIONS_MAX) * size_of::<u64>() <= VALUE_BYTES_MAX);

/// Reads registers to find the closings and openings of a profile.
pub trait ReadRegister {
    /// Why a read has failed.
    type Error;

    /// Returns the register under a key.
    ///
    /// # Errors
    /// The store cannot be read.
    fn read_register(&self, key: &Key) -> Result<Option<Register>, Self::Error>;
}

/// The latest of all requests to close a profile.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Closing {
    /// Its date. A request without one adds a millisecond to the date before it.
    pub time: WallTime,
    /// The generation that it has closed, or 0 if that is unknown.
    pub generation: u32,
}

impl Closing {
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

    /// Reads the latest closing, for any generation of a profile. The default if there is none.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn read<R: ReadRegister>(store: &R, profile: &ProfileId) -> Result<Self, R::Error> {
        let tombstone = store.read_register(&profile.generation(1).profile_entry().key(TOMBSTONE))?;
        Ok(tombstone.as_ref().and_then(Self::decode).unwrap_or_default())
    }

    /// Returns the tombstones that close a generation after this closing.
    pub fn write_next(self, generation: &ProfileId, date: Option<WallTime>) -> Vec<Write> {
        let number = generation.generation_number();
        // Always a greater value, so that a replica which has this node's later writes has the tombstone too.
        let time = self.time.plus_ms(1).max(date.unwrap_or_default());
        let value = Self { time, generation: number }.encode();
        let mut writes = Vec::from_iter((number > 1).then(|| close_generation(generation)));
        writes.push(Write { value, ..close_generation(&generation.generation(1)) });
        writes
    }
}

/// One request to close a profile. The dot of its register is the id of the erasure.
///
/// Its slot is of the tombstones' kind. So a profile keeps the latest [`DELETIONS_MAX`], and they expire.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CloseRequest {
    id: u64,
    /// `None` if the clock of its node was not confirmed.
    pub date: Option<WallTime>,
}

impl CloseRequest {
    /// The entry that holds the requests, for any generation of a profile.
    pub fn entry(profile: &ProfileId) -> TitleId {
        profile.generation(REQUESTS_GENERATION).profile_entry()
    }

    /// Whether a key is that of a request.
    pub fn has_key(key: &Key) -> bool {
        key.title.profile.generation_number() == REQUESTS_GENERATION
    }

    /// Returns the write that records a request. The title of `context` is the [entry](Self::entry).
    pub fn write(context: &CommandContext<'_>, date: Option<WallTime>) -> Write {
        let CommandContext { title, state, origin, now, .. } = *context;
        let stamp = Stamp { time: state.next_time(now), counter: 0, writer: *origin.as_bytes() };
        let slot = Slot { kind: TOMBSTONE.kind, id: u128::from(request_id(stamp)).to_be_bytes() };
        Write { key: title.key(slot), stamp, value: encode_numbers([date.unwrap_or_default().as_ms()]) }
    }

    /// Reads a request from its register.
    pub fn decode(register: &Register) -> Self {
        Self { id: request_id(register.stamp), date: decode_numbers(register).next().and_then(decode_date) }
    }

    /// Whether a generation was certainly opened after this request.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn precedes<R: ReadRegister>(self, store: &R, generation: &ProfileId) -> Result<bool, R::Error> {
        let Some(opening) = Opening::read(store, generation)? else { return Ok(false) };
        Ok(opening.known_requests.contains(&self.id) || is_certainly_before(self.date, opening.date))
    }
}

/// The request that has opened a later generation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Opening {
    /// `None` if the clock of its node was not confirmed.
    date: Option<WallTime>,
    /// The [time](Closing::time) of the latest closing that its node knew.
    known_time: WallTime,
    /// The ids of the requests to close that its node knew.
    known_requests: Vec<u64>,
}

impl Opening {
    /// Creates the opening of a node that knows this closing, and this state of the [requests](CloseRequest::entry).
    pub fn new(date: Option<WallTime>, known: Closing, requests: &TitleState) -> Self {
        let known_requests =
            requests.registers.iter().map(|(_, request)| request_id(request.stamp)).collect();
        Self { date, known_time: known.time, known_requests }
    }

    /// Returns the write that records it.
    pub fn to_write(&self, generation: &ProfileId) -> Write {
        let times = [self.date.unwrap_or_default().as_ms(), self.known_time.as_ms()];
        Write {
            key: generation.profile_entry().key(OPENING),
            // If two nodes open the same generation, the one that may be later wins: no date, or else the greater.
            stamp: Stamp { counter: self.date.is_none().into(), ..Stamp::default() },
            value: encode_numbers(times.into_iter().chain(self.known_requests.iter().copied())),
        }
    }

    fn read<R: ReadRegister>(store: &R, generation: &ProfileId) -> Result<Option<Self>, R::Error> {
        Ok(store.read_register(&generation.profile_entry().key(OPENING))?.as_ref().and_then(Self::decode))
    }

    fn decode(register: &Register) -> Option<Self> {
        let mut numbers = decode_numbers(register);
        let date = decode_date(numbers.next()?);
        let known_time = WallTime::from_ms(numbers.next()?);
        Some(Self { date, known_time, known_requests: numbers.collect() })
    }
}

/// Whether a closing that did not know a generation ends it. Reads nothing for the first generation.
///
/// # Errors
/// The store cannot be read.
pub fn is_overtaken<R: ReadRegister>(store: &R, generation: &ProfileId) -> Result<bool, R::Error> {
    if generation.generation_number() <= 1 {
        return Ok(false);
    }
    let Some(opening) = Opening::read(store, generation)? else { return Ok(false) };
    let closed = Closing::read(store, generation)?.time;
    Ok(closed > opening.known_time && is_certainly_before(opening.date, Some(closed)))
}

/// Whether both requests have dates, and these are further apart than two clocks.
fn is_certainly_before(first: Option<WallTime>, second: Option<WallTime>) -> bool {
    let (Some(first), Some(second)) = (first, second) else { return false };
    second.ms_since(first) > CLOCKS_APART_MS_MAX
}

fn request_id(stamp: Stamp) -> u64 {
    xxh3_64(&[&stamp.time.as_ms().to_be_bytes()[..], &stamp.writer].concat())
}

/// Big-endian, so that the value of a request begins with 0. That is the format of no deletion.
fn encode_numbers(numbers: impl IntoIterator<Item = u64>) -> RegisterValue {
    numbers.into_iter().flat_map(u64::to_be_bytes).collect::<Vec<_>>().into()
}

fn decode_numbers(register: &Register) -> impl Iterator<Item = u64> {
    register.value.as_chunks().0.iter().copied().map(u64::from_be_bytes)
}

/// A missing date is stored as 0.
fn decode_date(ms: u64) -> Option<WallTime> {
    (ms > 0).then(|| WallTime::from_ms(ms))
}
