//! Slots of a title, writes to them, and the sessions that own them.

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use strum::{FromRepr, IntoStaticStr};
use uuid::Uuid;

use crate::crdt::{IdError, Key, RegisterValue, Slot, Stamp, TitleId, WallTime};

/// Maximum sessions per title. Enough for a household's devices, and to undo a mistake.
pub const SESSIONS_MAX: usize = 8;
/// Maximum ends per title: one a week for five years.
pub const COMPLETIONS_MAX: usize = 256;
/// Maximum series erasures per profile. Beyond this limit, late reports can resurrect data that
/// the oldest one covered.
pub const SERIES_ERASURES_MAX: usize = 128;

/// The kind of a slot. Numbers are on disk and never reused.
///
/// ```text
/// kind            id           value            stamp
/// 1 start         session      Sample           time, seq, session
/// 2 session       session      Sample           time, seq, session
/// 3 completed     session      Completion       time, 0, session
/// 4 watched       zeros        Watched          the command's
/// 5 dismissed     zeros        Dismissal        the command's
/// 6 tombstone     zeros        Tombstone        the command's
/// 6 tombstone     its hash     SeriesErasure    the command's
/// 7 settings      zeros        Settings         the command's
/// 8 state         session      PlayerState      time, seq, session
/// 9 next          zeros        a content id     time, seq, session, or the command's
/// 10 clip         session      Sample           time, seq, session
/// 10 clip         its glances  Sample           time, seq, session
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, FromRepr, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[repr(u8)]
pub enum SlotKind {
    /// Latest report near the start of the title. A title keeps only one.
    Start = 1,
    /// Latest report of a session that counts.
    Session = 2,
    /// The session reached the end.
    Completed = 3,
    /// The viewer marked the title as watched or unwatched.
    Watched = 4,
    /// The viewer removed the title from the continue-watching row.
    Dismissed = 5,
    /// Tombstone: everything with a stamp at or below its own is deleted.
    Tombstone = 6,
    /// The profile's settings.
    Settings = 7,
    /// Text that the player stores with its position.
    State = 8,
    /// The title that follows this one.
    Next = 9,
    /// Like `session`, for a report that may turn out not to count: a glance, or a film so short that it can be an
    /// advertisement for a longer title.
    Clip = 10,
}

impl SlotKind {
    /// The kind's name in responses of the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// The kind's number in stored keys.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The kind of a slot, or `None` if only a later build knows it.
    pub fn from_slot(slot: Slot) -> Option<Self> {
        Self::from_repr(slot.kind)
    }

    /// Whether a slot of this kind belongs to a session.
    pub const fn has_session(self) -> bool {
        match self {
            Self::Start | Self::Session | Self::Clip | Self::Completed | Self::State => true,
            Self::Watched | Self::Dismissed | Self::Tombstone | Self::Settings | Self::Next => false,
        }
    }

    const fn for_session(self, session: SessionId) -> Slot {
        Slot { kind: self.number(), id: session.0 }
    }

    /// The slot of a kind that has only one.
    const fn singleton(self) -> Slot {
        Slot { kind: self.number(), id: [0; 16] }
    }
}

/// Slot of the viewer's watched mark.
pub const WATCHED: Slot = SlotKind::Watched.singleton();
/// Slot that records the removal from the continue-watching row.
pub const DISMISSED: Slot = SlotKind::Dismissed.singleton();
/// Slot of the tombstone.
pub const TOMBSTONE: Slot = SlotKind::Tombstone.singleton();
/// Slot of the title that follows this one.
pub const NEXT: Slot = SlotKind::Next.singleton();
/// Slot of a profile's settings.
pub const SETTINGS: Slot = SlotKind::Settings.singleton();

/// Whether a slot holds a position.
pub fn is_position(slot: Slot) -> bool {
    matches!(SlotKind::from_slot(slot), Some(SlotKind::Start | SlotKind::Session | SlotKind::Clip))
}

/// Slot of a session's latest report near the start of the title.
pub const fn start(session: SessionId) -> Slot {
    SlotKind::Start.for_session(session)
}

/// Slot of a session's latest report that counts.
pub const fn session(session: SessionId) -> Slot {
    SlotKind::Session.for_session(session)
}

/// Slot of a session's latest report that counts, if the film is short.
pub const fn clip(session: SessionId) -> Slot {
    SlotKind::Clip.for_session(session)
}

/// Slot of a session's latest glance. It replaces neither a longer viewing nor an advertisement.
pub const fn glance(session: SessionId) -> Slot {
    flip(clip(session), GLANCE_BIT)
}

/// Slot of a session's latest glance at a short film, or near the start of any. It replaces no other glance.
pub const fn minor_glance(session: SessionId) -> Slot {
    flip(glance(session), MINOR_BIT)
}

/// Whether a register with this stamp is a glance.
pub(super) fn is_glance(slot: Slot, stamp: Stamp) -> bool {
    slot.kind == SlotKind::Clip.number() && (slot.id[0] ^ stamp.writer[0]) & GLANCE_BIT != 0
}

/// The second slot for the heartbeats of a session that are numbered, but timestamped on arrival.
///
/// Even numbers go there. If two heartbeats overtake each other on their way to different nodes, both are then
/// stored, and reads can order them.
pub(super) const fn even(slot: Slot) -> Slot {
    flip(slot, EVEN_BIT)
}

/// Whether a register with this stamp is a position in an [`even`] slot.
pub(super) fn is_even(slot: Slot, stamp: Stamp) -> bool {
    (slot.id[0] ^ stamp.writer[0]) & EVEN_BIT != 0 && is_position(slot)
}

const GLANCE_BIT: u8 = 0x80;
const EVEN_BIT: u8 = 0x40;
const MINOR_BIT: u8 = 0x20;

/// Derives a slot. Unlike a hash, the id compresses well beside the session's.
const fn flip(mut slot: Slot, bit: u8) -> Slot {
    slot.id[0] ^= bit;
    slot
}

/// Slot that records that a session reached the end.
pub const fn completed(session: SessionId) -> Slot {
    SlotKind::Completed.for_session(session)
}

/// Slot of the text that a player stores with its position.
pub const fn state(session: SessionId) -> Slot {
    SlotKind::State.for_session(session)
}

/// A register to write.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Write {
    /// Title and slot of the register.
    pub key: Key,
    /// When the viewer acted. The highest stamp wins.
    pub stamp: Stamp,
    /// Encoded value. Its type depends on the slot.
    pub value: RegisterValue,
}

/// Id of a session: one load of one source on one page or screen.
///
/// A reload, a second load, a duplicated tab and a restart each start a new session. Players may
/// send any text as id. Text that is not a UUID is hashed into one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId([u8; 16]);

/// Maximum length of an id in bytes. Fits a UUID with braces, a hexadecimal hash or a short URL.
pub const SESSION_BYTES_MAX: usize = 256;

impl SessionId {
    /// Creates an id from 128 random bits, as a version 4 UUID (RFC 9562, 5.4).
    pub fn from_random(bits: u128) -> Self {
        Self(uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid().into_bytes())
    }

    /// Creates an id from its stored bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Parses an id. Hashes text that is not a UUID into a version 8 UUID with SHA-256 (RFC 9562,
    /// 5.8).
    ///
    /// # Errors
    /// The text is empty, longer than [`SESSION_BYTES_MAX`] bytes or contains control characters.
    pub fn parse(text: &str) -> Result<Self, IdError> {
        if let Ok(uuid) = Uuid::parse_str(text) {
            return Ok(Self(uuid.into_bytes()));
        }
        let fits = (1..=SESSION_BYTES_MAX).contains(&text.len());
        if !fits || text.chars().any(char::is_control) {
            return Err(IdError::InvalidId { kind: "a session id", max: SESSION_BYTES_MAX });
        }
        Ok(Self::from_hash(text.as_bytes()))
    }

    /// The default session of a device, for players that send no session id.
    pub fn from_device(device: Option<&str>) -> Self {
        // Players cannot send a zero byte, so the id never equals one of theirs.
        let mut name = vec![0];
        name.extend_from_slice(device.unwrap_or_default().as_bytes());
        Self::from_hash(&name)
    }

    /// The session of a row that another store has given this event time.
    ///
    /// The id depends only on the row, so a repeated import writes the same registers.
    pub(super) fn from_import(title: &TitleId, time: WallTime) -> Self {
        // Neither ids nor the names of devices contain a zero byte.
        let profile = title.profile.as_str();
        let content = title.content.as_str();
        Self::from_hash(format!("\0{profile}\0{content}\0{}", time.as_ms()).as_bytes())
    }

    /// Id for an end at this time. A client without tokens may never change its session, so each of its
    /// ends needs its own slot.
    pub(super) fn at(self, time: WallTime) -> Self {
        Self::from_hash(&[&self.0[..], &time.as_ms().to_be_bytes()].concat())
    }

    /// Id for a seek to the end at this time. It replaces neither an end that the session has played to, nor
    /// another seek.
    pub(super) fn of_seek(self, time: WallTime) -> Self {
        Self::from_hash(&[&self.0[..], b"seek", &time.as_ms().to_be_bytes()].concat())
    }

    /// Id for the end of a clip, which does not replace that of the film.
    pub(super) fn of_clip(self) -> Self {
        Self::from_hash(&[&self.0[..], b"clip"].concat())
    }

    /// Returns the 16 bytes.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    fn from_hash(name: &[u8]) -> Self {
        let digest: [u8; 32] = Sha256::digest(name).into();
        let (half, _) = digest.split_first_chunk::<16>().expect("sixteen is less than thirty-two");
        Self(uuid::Builder::from_custom_bytes(*half).into_uuid().into_bytes())
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Uuid::from_bytes(self.0).fmt(f)
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", u128::from_be_bytes(self.0) >> 96)
    }
}
