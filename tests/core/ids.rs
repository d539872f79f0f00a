//! The text forms of ids, which appear in dots, certificates and traces.

use std::hash::{BuildHasher, RandomState};

use playmark_core::crdt::{Origin, ProfileId, Region, Version, WallTime};

#[test]
fn origin_is_32_hexadecimal_digits_and_8_in_traces() {
    let text = "0123456789abcdef0011223344556677";
    let origin: Origin = text.parse().unwrap();
    assert_eq!(format!("{origin} {origin:?}"), format!("{text} 01234567"));
    for invalid in [&text[1..], &format!("+{}", &text[1..])] {
        assert!(invalid.parse::<Origin>().is_err(), "{invalid}");
    }
}

#[test]
fn version_shows_its_time_and_counter() {
    assert_eq!(Version::new(WallTime::from_ms(1_500), 7).to_string(), "1500.7");
}

#[test]
fn region_is_a_dns_label() {
    assert_eq!("eu-west-1".parse::<Region>().unwrap().to_string(), "eu-west-1");
    for invalid in ["", "-eu", "eu-", "eu.west", &"e".repeat(33)] {
        assert!(invalid.parse::<Region>().is_err(), "{invalid}");
    }
}

/// Equal hashes would give right answers, but turn each cache lookup into a scan.
#[test]
fn different_ids_have_different_hashes() {
    let state = RandomState::new();
    let [ann, bob] = ["ann", "bob"].map(|id| state.hash_one(ProfileId::parse(id).unwrap()));
    assert_ne!(ann, bob);
}
