//! The stored value of a title: all its registers, ordered by slot.
//!
//! ```text
//! title     sum of the checksums (u64 BE) │ register │ register │ …
//! register  slot kind │ flags │ writer? │ slot id? │ origin? │ stamp │ version │ length │ value
//! stamp     time − the previous register's time │ counter
//! version   time − the stamp's time │ counter
//! ```
//!
//! One session usually writes all registers of a title, at one node and within an hour. So a
//! register omits a writer or origin that repeats the previous one, and a slot id that is zero or
//! equals the writer. Numbers are LEB128 varints, and differences are zigzag-encoded first.
//!
//! Checksums do not compress, so only their sum is stored. They come from the nodes that accepted
//! the writes, which keeps the check end-to-end. A mismatch makes the whole title unreadable.
//!
//! Rejected: hashes instead of ids in the keys. They reorder the keys, and still reveal the history.

use playmark_core::crdt::{Dot, Origin, Register, Slot, Stamp, TitleId, VALUE_BYTES_MAX, Version, WallTime};

const HAS_WRITER: u8 = 1;
const HAS_SLOT_ID: u8 = 1 << 1;
const HAS_ORIGIN: u8 = 1 << 2;
const SLOT_ID_IS_WRITER: u8 = 1 << 3;

/// Set in every byte of a varint except the last.
const CONTINUES: u8 = 0x80;

/// Appends the encoded registers to `bytes`.
pub(super) fn encode(registers: &[&(Slot, Register)], bytes: &mut Vec<u8>) {
    bytes.extend(sum_checksums(registers.iter().copied()).to_be_bytes());
    let mut previous_stamp = Stamp::default();
    let mut previous_origin = Origin::default();
    for (slot, Register { stamp, dot, value, .. }) in registers {
        bytes.push(slot.kind);
        let flags_index = bytes.len();
        bytes.push(0);
        if stamp.writer != previous_stamp.writer {
            bytes[flags_index] |= HAS_WRITER;
            bytes.extend(stamp.writer);
        }
        if slot.id == stamp.writer {
            bytes[flags_index] |= SLOT_ID_IS_WRITER;
        } else if slot.id != [0; 16] {
            bytes[flags_index] |= HAS_SLOT_ID;
            bytes.extend(slot.id);
        }
        if dot.origin != previous_origin {
            bytes[flags_index] |= HAS_ORIGIN;
            bytes.extend(dot.origin.as_bytes());
        }
        put_time(bytes, stamp.time, previous_stamp.time);
        put_number(bytes, stamp.counter.into());
        put_time(bytes, dot.version.wall(), stamp.time);
        put_number(bytes, dot.version.logical().into());
        put_number(bytes, value.len() as u64);
        bytes.extend_from_slice(value);
        previous_stamp = *stamp;
        previous_origin = dot.origin;
    }
}

/// Decodes a title's registers. Returns `None` if they are malformed, or their checksums have another sum.
pub(super) fn decode(title: &TitleId, mut bytes: &[u8]) -> Option<Vec<(Slot, Register)>> {
    let bytes = &mut bytes;
    let sum = u64::from_be_bytes(take(bytes)?);
    let mut registers = Vec::new();
    // Each register starts from the fields of the previous one.
    let mut key = title.key(Slot::FIRST);
    let mut stamp = Stamp::default();
    let mut dot = Dot::default();
    while !bytes.is_empty() {
        let [kind, flags] = take(bytes)?;
        if flags & HAS_WRITER != 0 {
            stamp.writer = take(bytes)?;
        }
        key.slot = Slot { kind, id: [0; 16] };
        if flags & SLOT_ID_IS_WRITER != 0 {
            key.slot.id = stamp.writer;
        } else if flags & HAS_SLOT_ID != 0 {
            key.slot.id = take(bytes)?;
        }
        if flags & HAS_ORIGIN != 0 {
            dot.origin = Origin::from_bytes(take(bytes)?);
        }
        stamp.time = take_time(bytes, stamp.time)?;
        stamp.counter = take_number(bytes)?;
        dot.version = Version::new(take_time(bytes, stamp.time)?, take_number(bytes)?);
        let length: usize = take_number(bytes).filter(|&length| length <= VALUE_BYTES_MAX)?;
        let value = bytes.split_off(..length)?;
        registers.push((key.slot, Register::new(&key, stamp, dot, value.into())));
    }
    (sum == sum_checksums(registers.iter())).then_some(registers)
}

fn sum_checksums<'a>(registers: impl Iterator<Item = &'a (Slot, Register)>) -> u64 {
    registers.fold(0, |sum, (_, register)| sum.wrapping_add(register.checksum))
}

/// Appends the difference from `base`. It wraps, so any time can be restored.
fn put_time(bytes: &mut Vec<u8>, time: WallTime, base: WallTime) {
    let difference = time.as_ms().wrapping_sub(base.as_ms()).cast_signed();
    put_number(bytes, ((difference << 1) ^ (difference >> 63)).cast_unsigned());
}

fn take_time(bytes: &mut &[u8], base: WallTime) -> Option<WallTime> {
    let zigzag: u64 = take_number(bytes)?;
    let difference = (zigzag >> 1) ^ (zigzag & 1).wrapping_neg();
    Some(WallTime::from_ms(base.as_ms().wrapping_add(difference)))
}

fn put_number(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= CONTINUES.into() {
        bytes.push(number.to_le_bytes()[0] | CONTINUES);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
}

fn take_number<T: TryFrom<u64>>(bytes: &mut &[u8]) -> Option<T> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let [byte] = take(bytes)?;
        number |= u64::from(byte & !CONTINUES) << shift;
        if byte & CONTINUES == 0 {
            return number.try_into().ok();
        }
    }
    None
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::Index};

    use super::*;

    fn film() -> TitleId {
        TitleId::parse("ann", "film").unwrap()
    }

    /// Ids that are often zero or repeated, so that all flags occur.
    fn any_id() -> impl Strategy<Value = [u8; 16]> {
        prop_oneof![Just([0; 16]), Just([1; 16]), any::<[u8; 16]>()]
    }

    fn any_number() -> impl Strategy<Value = u64> {
        prop_oneof![0..300_u64, Just(1 << 63), Just(u64::MAX), any::<u64>()]
    }

    prop_compose! {
        fn any_register()(
            kind: u8, id in any_id(), time in any_number(), counter: u32, writer in any_id(),
            origin in any_id(), version in any_number(), value in vec(any::<u8>(), 0..200),
        ) -> (Slot, Register) {
            let slot = Slot { kind, id };
            let stamp = Stamp { time: WallTime::from_ms(time), counter, writer };
            let dot = Dot { origin: Origin::from_bytes(origin), version: Version::from_u64(version) };
            (slot, Register::new(&film().key(slot), stamp, dot, value.into()))
        }
    }

    fn encoded(registers: &[(Slot, Register)]) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode(&Vec::from_iter(registers), &mut bytes);
        bytes
    }

    proptest! {
        #[test]
        fn arbitrary_registers_survive_encoding(registers in vec(any_register(), 1..8)) {
            prop_assert_eq!(decode(&film(), &encoded(&registers)), Some(registers));
        }

        #[test]
        fn truncated_or_misplaced_title_is_corrupt(registers in vec(any_register(), 1..4), end: Index) {
            let bytes = encoded(&registers);
            prop_assert_eq!(decode(&film(), &bytes[..end.index(bytes.len())]), None);
            prop_assert_eq!(decode(&film().profile.profile_entry(), &bytes), None);
        }

        #[test]
        fn flipped_bit_changes_no_slot_stamp_or_value(registers in vec(any_register(), 1..4), bit: Index) {
            let mut bytes = encoded(&registers);
            let bit = bit.index(8 * bytes.len());
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Some(decoded) = decode(&film(), &bytes) {
                let checksum = |(_, register): &(Slot, Register)| register.checksum;
                prop_assert!(decoded.iter().map(checksum).eq(registers.iter().map(checksum)));
            }
        }
    }
}
