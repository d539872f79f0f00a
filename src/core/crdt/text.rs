//! A small-string type for ids, which stores short ones inline.
//!
//! A heartbeat's ids are copied into its key, its index entry and its batch, and compared with the
//! ids in the cache. Behind a pointer, each comparison would risk a cache miss, and each copy would
//! update a shared reference count. Small-string libraries inline at most 24 bytes, but most
//! services identify profiles by a 36-byte UUID.

use std::{
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
    ops::Deref,
    sync::Arc,
};

use arrayvec::ArrayString;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, Visitor},
};

/// Maximum length that is stored inline: a UUID with a short prefix.
pub(crate) const INLINE_BYTES_MAX: usize = 40;

/// An immutable text. It compares, hashes and encodes like a `str`.
#[derive(Clone)]
pub(crate) enum Text {
    Inline(ArrayString<INLINE_BYTES_MAX>),
    Shared(Arc<str>),
}

const _: () = assert!(size_of::<Text>() == 48);

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        ArrayString::from(text).map_or_else(|_| Self::Shared(text.into()), Self::Inline)
    }
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Self::Inline(text) => text,
            Self::Shared(text) => text,
        }
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Text {}

impl PartialOrd for Text {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Text {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }
}

impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct TextVisitor;

        impl Visitor<'_> for TextVisitor {
            type Value = Text;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Text, E> {
                Ok(text.into())
            }
        }

        from.deserialize_str(TextVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_texts_are_ordered_like_strings() {
        let longest = "b".repeat(INLINE_BYTES_MAX);
        let texts = [String::new(), "a".repeat(100), longest.clone(), longest + "a", "c".to_owned()];
        for one in &texts {
            assert_eq!(&*Text::from(one.as_str()), one);
            for other in &texts {
                assert_eq!(Text::from(one.as_str()).cmp(&other.as_str().into()), one.cmp(other));
            }
        }
    }
}
