//! Kinds of slots, and ids of sessions.

use playmark_core::{
    crdt::Slot,
    playback::{SessionId, SlotKind, slot::TOMBSTONE},
};

#[test]
fn slot_kind_numbers_are_stable() {
    let names = (1..=10).map(|number| SlotKind::from_repr(number).unwrap().as_str());
    let expected = "start session completed watched dismissed tombstone settings state next clip";
    assert_eq!(names.collect::<Vec<_>>().join(" "), expected);
    assert_eq!(SlotKind::from_slot(Slot { kind: 11, id: [0; 16] }), None);
    assert_eq!(SlotKind::from_slot(TOMBSTONE), Some(SlotKind::Tombstone));
}

#[test]
fn uuid_is_kept_and_other_text_is_hashed_into_one() {
    let text = "0190b7f2-6c1d-4a4e-9d3b-1f2e3d4c5b6a";
    assert_eq!(SessionId::parse(text).unwrap().to_string(), text);
    let id = SessionId::parse("living room").unwrap();
    assert_eq!(SessionId::parse(&id.to_string()), Ok(id));
    assert_ne!(SessionId::parse("living room 2"), Ok(id));
}

#[test]
fn session_id_has_1_to_256_bytes() {
    assert!(SessionId::parse("").is_err());
    assert!(SessionId::parse(&"x".repeat(256)).is_ok());
    assert!(SessionId::parse(&"x".repeat(257)).is_err());
}

#[test]
fn each_device_has_one_default_session() {
    assert_eq!(SessionId::from_device(Some("tv")), SessionId::from_device(Some("tv")));
    assert_ne!(SessionId::from_device(Some("tv")), SessionId::from_device(None));
    assert_ne!(SessionId::parse("tv"), Ok(SessionId::from_device(Some("tv"))));
    assert!(SessionId::parse("\u{0}tv").is_err(), "it could be the id of a device");
}
