//! Generators of random values.
//!
//! Their domains are small on purpose: laws break if stamps, values, dots or IDs are equal.

use playmark_core::{
    crdt::{
        Dot, Key, Origin, Register, RegisterValue, Slot, Stamp, TitleId, Version, VersionVector, WallTime,
    },
    playback::{
        Claims, Device, Event, Rights, Sample, Series, SessionId,
        slot::{DISMISSED, TOMBSTONE, WATCHED, completed, session, start},
    },
};
use proptest::{collection::vec, option, prelude::*, sample::select, test_runner::FileFailurePersistence};

/// Saves the seed of a failed case beside its test, in `NAME.seeds`. Every later run repeats it first.
pub(crate) fn keep_failed_seeds() -> ProptestConfig {
    ProptestConfig::with_failure_persistence(FileFailurePersistence::WithSource("seeds"))
}

pub(crate) fn title() -> TitleId {
    TitleId::parse("ann", "film").unwrap()
}

pub(crate) fn any_stamp() -> impl Strategy<Value = Stamp> {
    (any::<u64>(), any::<u32>(), any::<[u8; 16]>()).prop_map(|(ms, counter, writer)| Stamp {
        time: WallTime::from_ms(ms),
        counter,
        writer,
    })
}

pub(crate) fn colliding_stamp() -> impl Strategy<Value = Stamp> {
    (0..4_u64, 0..2_u32, 0..3_u8).prop_map(|(ms, counter, writer)| Stamp {
        time: WallTime::from_ms(ms),
        counter,
        writer: [writer; 16],
    })
}

fn colliding_dot() -> impl Strategy<Value = Dot> {
    (0..3_u128, 1..4_u64).prop_map(|(origin, version)| Dot {
        origin: Origin::from_random(origin),
        version: Version::from_u64(version),
    })
}

/// A register of this key. Equal stamps, values and dots are common.
pub(crate) fn colliding_register(key: Key) -> impl Strategy<Value = Register> {
    (colliding_stamp(), colliding_dot(), vec(0..2_u8, 0..2))
        .prop_map(move |(stamp, dot, value)| Register::new(&key, stamp, dot, RegisterValue::from(value)))
}

pub(crate) fn colliding_vector() -> impl Strategy<Value = VersionVector> {
    vec((0..4_u128, 0..4_u64), 0..5).prop_map(|entries| {
        entries
            .into_iter()
            .map(|(origin, version)| (Origin::from_random(origin), Version::from_u64(version)))
            .collect()
    })
}

/// A slot of a title with more sessions than it may keep.
pub(crate) fn slot_of_many_sessions() -> impl Strategy<Value = Slot> {
    let id = (0..12_u8).prop_map(|n| SessionId::from_bytes([n; 16]));
    prop_oneof![
        6 => id.clone().prop_map(start),
        6 => id.clone().prop_map(session),
        2 => id.prop_map(completed),
        1 => select(vec![WATCHED, DISMISSED, TOMBSTONE]),
        1 => Just(Slot { kind: 200, id: [0; 16] }),
    ]
}

/// A write to a title with more sessions than it may keep.
pub(crate) fn write_of_many_sessions() -> impl Strategy<Value = (Slot, Register)> {
    let stamp = (0..40_u64, 0..2_u32, 0..12_u8);
    (slot_of_many_sessions(), stamp, colliding_dot()).prop_map(|(slot, (ms, counter, writer), dot)| {
        // Tombstones have low stamps, because they would delete everything otherwise.
        let ms = if slot.kind == TOMBSTONE.kind { ms / 4 } else { ms };
        let stamp = Stamp { time: WallTime::from_ms(ms), counter, writer: [writer; 16] };
        (slot, Register::new(&title().key(slot), stamp, dot, RegisterValue::default()))
    })
}

pub(crate) fn any_event() -> impl Strategy<Value = Event> {
    (0..7_u8).prop_map(|number| Event::try_from(number).unwrap())
}

fn any_device() -> impl Strategy<Value = Device> {
    "\\PC{1,64}".prop_filter_map("not a device", |text| Device::parse(&text).ok())
}

fn any_series() -> impl Strategy<Value = Series> {
    "\\PC{1,32}".prop_filter_map("not a series", |text| Series::parse(&text).ok())
}

fn any_wall() -> impl Strategy<Value = WallTime> {
    any::<u64>().prop_map(WallTime::from_ms)
}

pub(crate) fn any_sample() -> impl Strategy<Value = Sample> {
    let numbers = (any::<u64>(), option::of(any::<u64>()), any::<i32>());
    let names = (option::of(any_device()), option::of(any_series()));
    (numbers, any_event(), names, any::<(Option<bool>, bool, Option<u64>, bool)>()).prop_map(
        |(numbers, event, names, (row, has_marker, glance_ms, is_chosen))| {
            let (position_ms, duration_ms, rate_thousandths) = numbers;
            let (device, series) = names;
            Sample {
                position_ms,
                duration_ms,
                event,
                rate_thousandths,
                device,
                series,
                row,
                has_marker,
                glance_ms,
                is_chosen,
            }
        },
    )
}

pub(crate) fn any_claims() -> impl Strategy<Value = Claims> {
    let title = ("\\PC{1,20}", "\\PC{1,20}");
    let times = (any_wall(), any_wall(), any_wall());
    let names = (option::of(any_device()), option::of(any_series()));
    let flags = (any::<[bool; 4]>(), any::<Option<bool>>());
    (title, any::<[u8; 16]>(), names, times, flags).prop_filter_map(
        "not a title",
        |((profile, content), session, (device, series), (anchor, base, expires), (flags, row))| {
            let [read, write, incognito, live] = flags;
            Some(Claims {
                title: TitleId::parse(&profile, &content).ok()?,
                session: SessionId::from_bytes(session),
                device,
                anchor,
                base,
                rights: Rights { read, write },
                expires,
                series,
                incognito,
                live,
                row,
            })
        },
    )
}
