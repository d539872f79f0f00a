//! Keys of registers: profile, content and slot.

use std::fmt;

use icu_normalizer::ComposingNormalizerBorrowed;
use serde::{Deserialize, Deserializer, Serialize, de::Error};
use xxhash_rust::xxh3::xxh3_64;

use crate::crdt::{IdError, Text};

/// Number of shards for profiles. Few enough to list, and enough to spread them in small steps.
pub const SHARDS: u16 = 4_096;

/// Maximum length of a profile id. Fits an account and a profile, each a UUID or a mail address.
pub const PROFILE_BYTES_MAX: usize = 128;
/// Maximum length of a content id. Fits a path-like id. Clients hash longer ones.
pub const CONTENT_BYTES_MAX: usize = 256;
/// Maximum length of a series' key. Fits a catalogue path or a hexadecimal hash.
pub const SERIES_BYTES_MAX: usize = 128;

/// The profile of a cell's own registers. No client can name it, because of its control character.
const CELL_PROFILE: &str = "cell\u{1F}0";

const NFC: ComposingNormalizerBorrowed<'static> = ComposingNormalizerBorrowed::new_nfc();

/// Whether a text has 1 to `max` bytes, and no control characters.
pub(crate) fn is_text(text: &str, max: usize) -> bool {
    // Nearly all ids are ASCII, which is checked at once and not by character.
    let has_controls = if text.is_ascii() {
        text.bytes().fold(false, |found, byte| found | byte.is_ascii_control())
    } else {
        text.chars().any(char::is_control)
    };
    (1..=max).contains(&text.len()) && !has_controls
}

fn is_profile_id(text: &str, max: usize) -> bool {
    is_text(text, max) || text == CELL_PROFILE
}

macro_rules! id {
    ($(#[$doc:meta])* $name:ident, $kind:literal, $max:ident, $is_valid:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
        pub struct $name(Text);

        impl $name {
            /// Parses an id.
            ///
            /// # Errors
            /// Fails if the text is empty, too long, or contains control characters.
            pub fn parse(text: &str) -> Result<Self, IdError> {
                if $is_valid(text, $max) {
                    Ok(Self(text.into()))
                } else {
                    Err(IdError::InvalidId { kind: $kind, max: $max })
                }
            }

            /// Parses an id from a client, and converts it to the Unicode normal form C. So both
            /// spellings of an accented letter are one id.
            ///
            /// # Errors
            /// See [`Self::parse`].
            pub fn parse_normalized(text: &str) -> Result<Self, IdError> {
                if text == CELL_PROFILE {
                    return Err(IdError::InvalidId { kind: $kind, max: $max });
                }
                if text.is_ascii() { Self::parse(text) } else { Self::parse(&NFC.normalize(text)) }
            }

            /// The id as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                Self::parse(&Text::deserialize(from)?).map_err(Error::custom)
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> Self {
                id.as_str().into()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }
    };
}

id! {
    /// A viewer within an account. 1 to 128 bytes without control characters.
    ProfileId, "a profile id", PROFILE_BYTES_MAX, is_profile_id
}

id! {
    /// A film, an episode, a recording or a book. 1 to 256 bytes without control characters.
    ContentId, "a content id", CONTENT_BYTES_MAX, is_text
}

id! {
    /// Key of a series, which only groups titles. 1 to 128 bytes without control characters.
    Series, "a series key", SERIES_BYTES_MAX, is_text
}

impl ProfileId {
    /// The id under which a cell stores registers about itself. It belongs to no viewer.
    pub fn of_cell() -> Self {
        Self(CELL_PROFILE.into())
    }

    /// Whether this is [`Self::of_cell`].
    pub fn is_of_cell(&self) -> bool {
        self.as_str() == CELL_PROFILE
    }

    /// The shard of the profile and all its data: a hash below [`SHARDS`].
    ///
    /// # Panics
    /// Never: a remainder is below its divisor.
    pub fn shard(&self) -> u16 {
        let hash = xxh3_64(self.as_str().as_bytes()) % u64::from(SHARDS);
        u16::try_from(hash).expect("the remainder is below the number of shards")
    }

    /// The title id for data of the whole profile: its tombstone and its settings.
    ///
    /// The entry's content id is empty. [`ContentId::parse`] rejects empty ids, so no client can
    /// use it.
    pub fn profile_entry(&self) -> TitleId {
        TitleId { profile: self.clone(), content: ContentId("".into()) }
    }
}

impl ContentId {
    /// Parses the content id of a key, which is empty for data of a whole profile.
    ///
    /// # Errors
    /// As for [`ContentId::parse`], except that an empty text is valid.
    pub fn parse_or_empty(text: &str) -> Result<Self, IdError> {
        if text.is_empty() { Ok(Self("".into())) } else { Self::parse(text) }
    }
}

/// One content of one viewer. Its registers are read and pruned together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct TitleId {
    /// The viewer.
    pub profile: ProfileId,
    /// The content. Empty for data of the whole profile.
    #[serde(deserialize_with = "deserialize_content")]
    pub content: ContentId,
}

fn deserialize_content<'de, D: Deserializer<'de>>(from: D) -> Result<ContentId, D::Error> {
    let text = Text::deserialize(from)?;
    ContentId::parse_or_empty(&text).map_err(Error::custom)
}

/// Identifies a register within a title. `playback` defines the meaning of kind and id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Slot {
    /// Number of the kind. Numbers are never reused.
    pub kind: u8,
    /// Id within the kind, such as a session id. Zeros if a title has only one such register.
    #[serde(with = "serde_bytes")]
    pub id: [u8; 16],
}

/// The key of a register.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Key {
    /// The title that the register belongs to.
    pub title: TitleId,
    /// The register within the title.
    pub slot: Slot,
}

impl Slot {
    /// The lowest slot of a title.
    pub const FIRST: Self = Self { kind: 0, id: [0; 16] };
    /// The highest slot of a title.
    pub const LAST: Self = Self { kind: u8::MAX, id: [u8::MAX; 16] };
}

impl TitleId {
    /// Parses a profile id and a content id.
    ///
    /// # Errors
    /// Fails if one of them is not a valid id.
    pub fn parse(profile: &str, content: &str) -> Result<Self, IdError> {
        Ok(Self { profile: ProfileId::parse(profile)?, content: ContentId::parse(content)? })
    }

    /// Returns whether this id is for data of the whole profile, not for a title.
    pub fn is_profile_entry(&self) -> bool {
        self.content.as_str().is_empty()
    }

    /// The key of one of the title's registers.
    pub fn key(&self, slot: Slot) -> Key {
        Key { title: self.clone(), slot }
    }
}

impl fmt::Display for TitleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.profile, self.content)
    }
}
