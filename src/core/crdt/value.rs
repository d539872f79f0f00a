//! The value of a register.

use std::{cmp::Ordering, fmt, ops::Deref, sync::Arc};

use arrayvec::ArrayVec;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Maximum length of a value without an allocation: a position with its length and the name of a device.
const INLINE_BYTES_MAX: usize = 56;

/// Opaque, immutable bytes. It compares like a slice, and is cheap to clone.
///
/// Short values are stored inline. Each heartbeat replaces a value, and reaching the old one
/// through a pointer would cost a cache miss.
#[derive(Clone)]
pub struct RegisterValue(Bytes);

#[derive(Clone)]
enum Bytes {
    Inline(ArrayVec<u8, INLINE_BYTES_MAX>),
    Shared(Arc<[u8]>),
}

const _: () = assert!(size_of::<RegisterValue>() == 64);

impl RegisterValue {
    /// Whether the value is stored on the heap.
    pub(crate) fn is_allocated(&self) -> bool {
        matches!(self.0, Bytes::Shared(_))
    }
}

impl Default for RegisterValue {
    fn default() -> Self {
        Self(Bytes::Inline(ArrayVec::new()))
    }
}

impl From<&[u8]> for RegisterValue {
    fn from(bytes: &[u8]) -> Self {
        let mut inline = ArrayVec::new();
        match inline.try_extend_from_slice(bytes) {
            Ok(()) => Self(Bytes::Inline(inline)),
            Err(_) => Self(Bytes::Shared(bytes.into())),
        }
    }
}

impl From<Vec<u8>> for RegisterValue {
    fn from(bytes: Vec<u8>) -> Self {
        bytes.as_slice().into()
    }
}

impl<const N: usize> From<[u8; N]> for RegisterValue {
    fn from(bytes: [u8; N]) -> Self {
        bytes.as_slice().into()
    }
}

impl Serialize for RegisterValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for RegisterValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(Self::from)
    }
}

impl Deref for RegisterValue {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Bytes::Inline(bytes) => bytes,
            Bytes::Shared(bytes) => bytes,
        }
    }
}

impl AsRef<[u8]> for RegisterValue {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl PartialEq for RegisterValue {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for RegisterValue {}

impl PartialOrd for RegisterValue {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for RegisterValue {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }
}

impl fmt::Debug for RegisterValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Values decide between equal stamps, so all builds must order them alike.
    #[test]
    fn short_and_long_values_are_ordered_like_slices() {
        let values =
            [vec![], vec![1; 100], vec![2; INLINE_BYTES_MAX], vec![2; INLINE_BYTES_MAX + 1], vec![3]];
        for one in &values {
            assert_eq!(*RegisterValue::from(one.clone()), **one);
            for other in &values {
                assert_eq!(RegisterValue::from(one.clone()).cmp(&other.clone().into()), one.cmp(other));
            }
        }
    }
}
