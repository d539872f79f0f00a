//! Formats: what a decoder accepts is encoded, and decoded again, unchanged.

use std::fmt::Debug;

use playmark_core::{
    crdt::{Key, Register, VersionVector, decode, encode, encode_named},
    membership::{MemberUpdate, Members},
    playback::{Completion, PageCursor, PlayerState, Sample, Settings, TokenKeys, Watched},
    replica::wire,
};
use playmark_node::ChangeCursor;

fn check<T: PartialEq + Debug, E: Debug>(
    input: &[u8],
    decode: impl Fn(&[u8]) -> Result<T, E>,
    encode: impl Fn(&T) -> Vec<u8>,
) {
    if let Ok(value) = decode(input) {
        assert_eq!(decode(&encode(&value)).expect("it was just encoded"), value);
    }
}

/// Messages of peers.
pub(crate) fn check_message(input: &[u8]) {
    check(input, wire::decode, wire::encode);
}

/// Values in the store, and in the file of members.
pub(crate) fn check_value(input: &[u8]) {
    check(input, Sample::decode, |value| value.encode().to_vec());
    check(input, Watched::decode, |value| value.encode().to_vec());
    check(input, Settings::decode, |value| value.encode().to_vec());
    check(input, Completion::decode, |value| value.encode().to_vec());
    check(input, PlayerState::decode, |value| value.encode().to_vec());
    check(input, Members::decode, Members::encode);
    check(input, |bytes| decode::<MemberUpdate>(1, bytes), |value| encode_named(1, value));
    check(input, |bytes| decode::<VersionVector>(1, bytes), |value| encode(1, value));
    check(input, |bytes| decode::<(Key, Register)>(1, bytes), |value| encode(1, value));
}

/// Cursors of lists and change streams, which clients send back.
pub(crate) fn check_cursor(input: &[u8]) {
    let Ok(text) = str::from_utf8(input) else { return };
    if let Ok(cursor) = PageCursor::parse(text) {
        assert_eq!(PageCursor::parse(&cursor.to_text()), Ok(cursor));
    }
    if let Some(cursor) = ChangeCursor::decode(text) {
        let vector = VersionVector::default();
        let _ = cursor.locate("local", &vector);
        assert_eq!(ChangeCursor::decode(&cursor.encode()), Some(cursor));
    }
}

/// The one token in the corpus. Accepting any other one would be a forgery.
const TOKEN: &str = "pm1.AABM2wGHoXCjYW5uoWOkZmlsbaFpxBABAQEBAQEBAQEBAQEBAQEBoWHPAAABi8_laAChYs8AAAGLz-Vo\
    AKFyA6F4zwAAAYvVC8QAPj3tZzyL1TZknfBhlt9Qgl97b0TobOgJ6RYEO_CYy2k";

/// Session tokens.
pub(crate) fn check_token(input: &[u8]) {
    let Ok(text) = str::from_utf8(input) else { return };
    let keys = TokenKeys::new(&[7; 32]).expect("it is long enough");
    assert_eq!(keys.verify(text).is_ok(), text == TOKEN, "{text}");
}
