//! Long messages are split into fragments.

use bytes::Bytes;
use playmark_core::replica::wire::{
    FRAME_BYTES_MAX,
    fragment::{MESSAGE_BYTES_MAX, Reassembler, split},
};

fn message(bytes: usize) -> Vec<u8> {
    (0..251).cycle().take(bytes).collect()
}

fn reassemble(reassembler: &mut Reassembler, frames: &[Bytes]) -> Vec<Bytes> {
    frames.iter().filter_map(|frame| reassembler.push(frame.clone())).collect()
}

#[test]
fn split_messages_are_reassembled_unchanged() {
    let mut reassembler = Reassembler::default();
    for bytes in [0, 3, FRAME_BYTES_MAX, FRAME_BYTES_MAX + 1, MESSAGE_BYTES_MAX] {
        let frames = split(message(bytes)).unwrap();
        assert!(frames.iter().all(|frame| frame.len() <= FRAME_BYTES_MAX));
        assert_eq!(reassemble(&mut reassembler, &frames), [message(bytes)], "{bytes}");
    }
    assert_eq!(split(message(MESSAGE_BYTES_MAX + 1)), None);
}

#[test]
fn lost_fragment_drops_only_its_own_message() {
    let long = message(3 * FRAME_BYTES_MAX);
    let short = message(9);
    let frames = split(long.clone()).unwrap();
    for lost in 0..frames.len() {
        let mut received = frames.clone();
        received.remove(lost);
        let received = [&received[..], &[short.clone().into()], &frames].concat();
        assert_eq!(
            reassemble(&mut Reassembler::default(), &received),
            [short.clone(), long.clone()],
            "without {lost}"
        );
    }
}
