//! Streams between nodes. The frames do not depend on how the bytes arrive, and hellos are decoded as
//! they were encoded.

use bytes::Bytes;
use playmark_transport::{FRAME_BYTES_MAX, FrameDecoder, HELLO_BYTES_MAX, PeerHello, ProtocolViolation};

/// Enough for a long input. A compressed one can expand to gigabytes.
const FRAMES_MAX: usize = 256;

/// The first byte selects the kind of stream, and the size of the pieces in which it arrives.
pub(crate) fn check(input: &[u8]) {
    let Some((&first, bytes)) = input.split_first() else { return };
    let is_hello = first & 1 == 0;
    let limit = if is_hello { HELLO_BYTES_MAX } else { FRAME_BYTES_MAX };
    let whole = decode(is_hello, bytes, bytes.len().max(1));
    let pieces = decode(is_hello, bytes, usize::from(first / 2) + 1);
    let Ok(frames) = whole else { return };
    assert!(frames.iter().all(|frame| frame.len() <= limit), "a frame exceeds the limit");
    assert_eq!(pieces.expect("it was valid as a whole"), frames);
    for frame in frames {
        if let Ok(hello) = PeerHello::decode(&frame) {
            assert_eq!(PeerHello::decode(&hello.encode()), Ok(hello));
        }
    }
}

fn decode(is_hello: bool, bytes: &[u8], size: usize) -> Result<Vec<Bytes>, ProtocolViolation> {
    let mut decoder =
        if is_hello { FrameDecoder::uncompressed(HELLO_BYTES_MAX) } else { FrameDecoder::compressed() };
    let mut frames = Vec::new();
    for piece in bytes.chunks(size) {
        decoder.handle_input(Bytes::copy_from_slice(piece));
        while let Some(frame) = decoder.poll_frame()? {
            if frames.len() == FRAMES_MAX {
                return Ok(frames);
            }
            frames.push(frame);
        }
    }
    Ok(frames)
}
