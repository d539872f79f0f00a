//! Encoded values decode to the same value, and no input makes a decoder panic.

use playmark_core::{
    crdt::{
        Dot, Key, Register, RegisterValue, TitleId, VALUE_BYTES_MAX, VersionVector, WallTime, decode, encode,
        encode_named,
    },
    playback::{
        Claims, Completion, DEVICE_CHARS_MAX, Device, EndReport, Event, Heartbeat, PlayerState, Policy,
        Rights, SERIES_BYTES_MAX, STATE_BYTES_MAX, Sample, Series, Settings, TOKEN_CHARS_MAX, TitleState,
        TokenError, TokenKeys, Watched, slot::WATCHED,
    },
};
use proptest::{collection::vec, prelude::*};

use crate::{
    fixtures::{NOW, at, id},
    generators::{any_claims, any_sample, any_stamp, colliding_register, colliding_vector, title},
    players::keys,
};

fn day(epoch: u64) -> WallTime {
    WallTime::from_ms(epoch * 86_400_000)
}

proptest! {
    #![proptest_config(crate::generators::keep_failed_seeds())]

    #[test]
    fn register_is_decoded_unchanged(stamp in any_stamp(), value in vec(any::<u8>(), 0..512)) {
        let key = title().key(WATCHED);
        let register = Register::new(&key, stamp, Dot::default(), RegisterValue::from(value));
        let bytes = encode(1, &(&key, &register));
        prop_assert_eq!(decode::<(Key, Register)>(1, &bytes), Ok((key.clone(), register.clone())));
        prop_assert!(register.has_valid_checksum(&key));
    }

    #[test]
    fn version_vector_is_decoded_unchanged(vector in colliding_vector()) {
        prop_assert_eq!(decode::<VersionVector>(3, &encode(3, &vector)), Ok(vector));
    }

    #[test]
    fn both_encodings_are_decoded_and_other_versions_are_rejected(register in colliding_register(title().key(WATCHED))) {
        for bytes in [encode(1, &register), encode_named(1, &register)] {
            prop_assert_eq!(decode::<Register>(1, &bytes), Ok(register.clone()));
            prop_assert!(decode::<Register>(2, &bytes).is_err());
            let longer = [&bytes[..], &[0]].concat();
            prop_assert!(decode::<Register>(1, &longer).is_err());
        }
    }

    #[test]
    fn sample_is_decoded_unchanged_and_its_encoding_is_deterministic(sample in any_sample()) {
        let value = sample.encode();
        let read = Sample::decode(&value);
        prop_assert_eq!(read.as_ref().map(Sample::encode), Ok(value));
        prop_assert_eq!(read, Ok(sample));
    }

    #[test]
    fn token_is_verified_and_decoded_unchanged(claims in any_claims(), issued in 0..1_000_u64) {
        let text = keys().sign(&claims, day(issued));
        prop_assert_eq!(keys().verify(&text), Ok(claims));
    }

    #[test]
    fn token_with_a_flipped_bit_is_rejected(claims in any_claims(), index in any::<prop::sample::Index>(), bit in 0..7_u32) {
        let mut bytes = keys().sign(&claims, day(1)).into_bytes();
        let index = index.index(bytes.len());
        bytes[index] ^= 1_u8 << bit;
        let text = String::from_utf8(bytes).unwrap();
        prop_assert!(keys().verify(&text).is_err());
    }

    #[test]
    fn decoders_never_panic_on_random_bytes(bytes in vec(any::<u8>(), 0..600), version in 0..3_u8) {
        let versioned = [&[version][..], &bytes].concat();
        for input in [&bytes, &versioned] {
            let _ = Sample::decode(input);
            let _ = Watched::decode(input);
            let _ = decode::<Register>(1, input);
            let _ = decode::<Key>(1, input);
            let _ = decode::<VersionVector>(1, input);
            let _ = Heartbeat::from_json(input);
        }
    }

    #[test]
    fn sample_decoder_never_panics_on_corrupt_samples(
        sample in any_sample(),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut value = sample.encode().to_vec();
        for (index, byte) in damage {
            let index = index.index(value.len());
            value[index] = byte;
        }
        let _ = Sample::decode(&value);
    }

    #[test]
    fn token_and_heartbeat_parsers_never_panic_on_random_text(text in "\\PC{0,80}", encoded in "[A-Za-z0-9_-]{0,400}") {
        prop_assert!(keys().verify(&text).is_err());
        let encoded = ["pm1.", &encoded].concat();
        prop_assert!(keys().verify(&encoded).is_err());
        let _ = Heartbeat::from_json(text.as_bytes());
    }

    #[test]
    fn heartbeat_parser_never_panics_on_random_fields(
        field in "seq|elapsed_ms|position_ms|rate|event|session|device|deliberate",
        value in "-?[0-9]{1,30}(\\.[0-9]{1,4})?(e[0-9]{1,3})?|\"\\PC{0,70}\"|\\[\\]|true|null",
    ) {
        let _ = Heartbeat::from_json(format!(r#"{{"{field}":{value}}}"#).as_bytes());
    }
}

#[test]
fn wrong_length_prefix_is_rejected() {
    // A map, an array, a text and a byte string that claim 4 billion entries and have none.
    for marker in [0xdf_u8, 0xdd, 0xdb, 0xc6] {
        let bytes = [1, marker, 0xff, 0xff, 0xff, 0xff];
        assert!(Sample::decode(&bytes).is_err());
        assert!(decode::<VersionVector>(1, &bytes).is_err());
        assert!(decode::<Key>(1, &bytes).is_err());
    }
}

/// Checks that a sample is stored as these bytes after the version and the number of fields.
fn check_sample(sample: &Sample, fields: u8, added: &[u8]) {
    let golden = b"\xa1p\xce\x00\x12\x4f\x80\xa1e\x00";
    let stored = [&[1, fields][..], golden, added].concat();
    assert_eq!(Sample::decode(&stored).as_ref(), Ok(sample));
    assert_eq!(*sample.encode(), *stored);
}

#[test]
fn stored_values_have_stable_formats() {
    let sample = at(1_200_000);
    check_sample(&sample, 0x82, b"");
    check_sample(&Sample { series: Series::parse("dark").ok(), ..sample.clone() }, 0x83, b"\xa1k\xa4dark");
    // A later build may add fields.
    let value = [&[1, 0x83][..], &sample.encode()[2..], b"\xa4late\x93\x01\x02\x03"].concat();
    assert_eq!(Sample::decode(&value), Ok(sample));
    let mark = Watched { watched: true, position_ms: Some(7), series: Series::parse("s").ok() };
    assert_eq!(*mark.encode(), *b"\x02\x83\xa1w\xc3\xa1p\x07\xa1k\xa1s");
    assert_eq!(Watched::decode(&mark.encode()), Ok(mark));
    assert_eq!(*Settings::default().encode(), *b"\x01\x80");
    let settings = Settings { paused: true, completed_percent: Some(80) };
    assert_eq!(*settings.encode(), *b"\x01\x82\xa1p\xc3\xa1c\x50");
    assert_eq!(Settings::decode(&settings.encode()), Ok(settings));
    assert_eq!(Settings::decode(b"\x01\x81\xa4late\x01"), Ok(Settings::default()));
    for (report, bytes) in [
        (EndReport::Other, &b"\x80\0\0\0\0\x6d\xdd\0"[..]),
        (EndReport::Ended, b"\xa0\0\0\0\0\x6d\xdd\0"),
        (EndReport::Stopped, b"\xc0\0\0\0\0\x6d\xdd\0"),
        (EndReport::Seeked { position_ms: 5 }, b"\x80\0\0\0\0\x6d\xdd\0\0\0\0\0\0\0\0\x05"),
    ] {
        let end = Completion { is_certain: true, length_ms: 7_200_000, report };
        assert_eq!(*end.encode(), *bytes);
        assert_eq!(Completion::decode(bytes), Ok(end));
    }
    for bytes in [&b""[..], b"\xe0\0\0\0\0\0\0\0", b"\x80\0\0\0\0\0\0\0\0"] {
        assert!(Completion::decode(bytes).is_err());
    }
    let state = PlayerState { position_ms: 5, text: "de".into() };
    assert_eq!(*state.encode(), *b"\x01\x92\x05\xa2de");
    assert_eq!(PlayerState::decode(&state.encode()), Ok(state));
}

/// Signed with a secret of sevens, on the day of `NOW`.
const TOKEN: &str = "pm1.AABM2wGHoXCjYW5uoWOkZmlsbaFpxBABAQEBAQEBAQEBAQEBAQEBoWHPAAABi8_laAChYs8AAAGLz-Vo\
    AKFyA6F4zwAAAYvVC8QAPj3tZzyL1TZknfBhlt9Qgl97b0TobOgJ6RYEO_CYy2k";

#[test]
fn token_has_a_stable_format_and_a_maximum_length() {
    let state = TitleState::default();
    let policy = Policy::default();
    let claims = Claims::open(title(), id(1), None, Rights::ALL, &state, NOW, &policy);
    assert_eq!(keys().sign(&claims, NOW), TOKEN);
    assert_eq!(keys().verify(TOKEN), Ok(claims.clone()));
    let other = TokenKeys::new(&[8; 32]).unwrap();
    assert_eq!(other.verify(TOKEN), Err(TokenError::BadSignature));
    assert!(TokenKeys::new(&[7; 31]).is_err(), "the secret is too short");

    let sample = largest_sample();
    let max_time = WallTime::from_ms(u64::MAX);
    let longest = Claims {
        title: TitleId::parse(&"p".repeat(128), &"c".repeat(256)).unwrap(),
        device: sample.device,
        anchor: max_time,
        base: max_time,
        expires: max_time,
        series: sample.series,
        incognito: true,
        ..claims
    };
    let text = keys().sign(&longest, NOW);
    assert!(text.len() <= TOKEN_CHARS_MAX, "{} characters", text.len());
    assert_eq!(keys().verify(&text), Ok(longest));
}

fn largest_sample() -> Sample {
    Sample {
        position_ms: u64::MAX,
        duration_ms: Some(u64::MAX),
        event: Event::Restarted,
        rate_thousandths: i32::MIN,
        device: Some(Device::parse(&"𝄞".repeat(DEVICE_CHARS_MAX)).unwrap()),
        series: Some(Series::parse(&"s".repeat(SERIES_BYTES_MAX)).unwrap()),
        row: Some(true),
        has_marker: true,
        glance_ms: Some(599_999),
        is_chosen: true,
    }
}

#[test]
fn largest_values_fit_a_register() {
    let value = largest_sample().encode();
    let state = PlayerState { position_ms: u64::MAX, text: "x".repeat(STATE_BYTES_MAX).into() }.encode();
    assert!(value.len().max(state.len()) <= VALUE_BYTES_MAX, "{} and {} bytes", value.len(), state.len());
    assert_eq!(Sample::decode(&value), Ok(largest_sample()));
}

/// Nodes are upgraded one at a time, so never change what this test expects.
#[test]
fn nodes_of_0_1_and_this_build_read_each_others_values() {
    let old_sample = b"\x01\x88\xa1p\x05\xa1d\x06\xa1e\x00\xa1r\x07\xa1v\xa2TV\xa1k\xa1s\xa1w\xc3\xa1m\xc3";
    let decoded = Sample::decode(old_sample).expect("a new field needs `#[serde(default)]`");
    assert_eq!(*decoded.encode(), *old_sample, "a new field needs its own key, and `skip_serializing_if`");

    let state = PlayerState { position_ms: 5, text: "de".into() }.encode();
    let at_old_node = decode::<(u64, String)>(1, &state);
    assert_eq!(at_old_node, Ok((5, "de".into())), "`PlayerState` cannot grow: add the field to `Sample`");
}

#[test]
fn names_have_a_maximum_length_and_no_control_characters() {
    for good in ["s", "shows/dark 2017", &"ö".repeat(64)] {
        assert!(Series::parse(good).is_ok() && Device::parse(good).is_ok(), "{good}");
    }
    for bad in ["", "a\nb", "\0", &"x".repeat(129)] {
        assert!(Series::parse(bad).is_err() && Device::parse(bad).is_err(), "{bad:?}");
    }
    assert!(Series::parse(&"ö".repeat(65)).is_err() && Device::parse(&"x".repeat(65)).is_err());
}

#[test]
fn token_does_not_depend_on_the_days_on_which_its_node_has_signed() {
    let claims =
        Claims::open(title(), id(1), None, Rights::ALL, &TitleState::default(), NOW, &Policy::default());
    let start_node = || TokenKeys::new(&[7; 32]).unwrap();
    let running = start_node();
    for epoch in [1, 2, 3, 1] {
        assert_eq!(running.sign(&claims, day(epoch)), start_node().sign(&claims, day(epoch)));
    }
}

#[test]
fn signature_of_a_forwarded_request_fits_only_its_text_and_secret() {
    let [own, other] = [[7; 32], [8; 32]].map(|secret| TokenKeys::new(&secret).unwrap());
    let signature = own.sign_forwarding("to a");
    assert!(own.verify_forwarding("to a", &signature));
    assert!(!own.verify_forwarding("to b", &signature));
    assert!(!other.verify_forwarding("to a", &signature));
}
