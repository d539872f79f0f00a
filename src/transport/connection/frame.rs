//! Frames on a stream: opaque bytes after their length, a big-endian `u32`.

use bytes::{Buf, Bytes, BytesMut};
use quinn::{ReadError, RecvStream, SendStream, WriteError};
use tokio::task::yield_now;

use super::{CloseReason, Compressor, ProtocolViolation, compression::Decompressor};

/// Maximum length of a frame in bytes: a few dozen registers. It bounds a reader's memory and the
/// delay of urgent frames.
pub const FRAME_BYTES_MAX: usize = 64 * 1_024;

const PREFIX_BYTES: usize = size_of::<u32>();

/// Splits the bytes of a stream into frames. Buffers at most two frames.
#[derive(Debug)]
pub struct FrameDecoder {
    decompressor: Option<Decompressor>,
    buffer: BytesMut,
    limit: usize,
}

impl FrameDecoder {
    /// Decodes the hello stream, whose frames have at most `limit` bytes.
    pub fn uncompressed(limit: usize) -> Self {
        Self { decompressor: None, buffer: BytesMut::new(), limit }
    }

    /// Decodes any other stream.
    pub fn compressed() -> Self {
        Self { decompressor: Some(Decompressor::new()), buffer: BytesMut::new(), limit: FRAME_BYTES_MAX }
    }

    /// Returns the next frame, or `None` if it needs more input.
    ///
    /// # Errors
    /// The frame exceeds the limit, or the stream is not valid Zstandard. Close the connection.
    pub fn poll_frame(&mut self) -> Result<Option<Bytes>, ProtocolViolation> {
        loop {
            if let Some(frame) = split_frame(&mut self.buffer, self.limit)? {
                return Ok(Some(frame));
            }
            let Some(decompressor) = &mut self.decompressor else { return Ok(None) };
            let decompressed = decompressor.decompress(&mut self.buffer);
            if decompressed.map_err(|error| ProtocolViolation::BadCompression(error.to_string()))? == 0 {
                return Ok(None);
            }
        }
    }

    /// Adds received bytes. Call it only after [`FrameDecoder::poll_frame`] has returned `None`.
    pub fn handle_input(&mut self, bytes: Bytes) {
        match &mut self.decompressor {
            Some(decompressor) => decompressor.set_input(bytes),
            None => self.buffer.extend_from_slice(&bytes),
        }
    }
}

/// Reads frames from a stream.
pub(crate) struct FrameReader {
    stream: RecvStream,
    decoder: FrameDecoder,
}

impl FrameReader {
    pub(crate) fn new(stream: RecvStream, decoder: FrameDecoder) -> Self {
        Self { stream, decoder }
    }

    /// Sets the maximum length of the next frames.
    pub(crate) fn set_limit(&mut self, limit: usize) {
        self.decoder.limit = limit;
    }

    /// Returns the next frame. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Bytes, CloseReason> {
        loop {
            if let Some(frame) = self.decoder.poll_frame()? {
                return Ok(frame);
            }
            match self.stream.read_chunk(FRAME_BYTES_MAX, true).await {
                Ok(Some(chunk)) => self.decoder.handle_input(chunk.bytes),
                Ok(None) | Err(ReadError::Reset(_)) => return Err(ProtocolViolation::StreamEnded.into()),
                Err(error) => return Err(CloseReason::lost(&error)),
            }
        }
    }
}

/// Removes the first complete frame from `buffer`. Rejects a length above `limit` immediately.
fn split_frame(buffer: &mut BytesMut, limit: usize) -> Result<Option<Bytes>, ProtocolViolation> {
    let Some(prefix) = buffer.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    let bytes = u32::from_be_bytes(*prefix);
    let length = usize::try_from(bytes).unwrap_or(usize::MAX);
    if length > limit {
        return Err(ProtocolViolation::FrameTooLarge { bytes });
    }
    if buffer.len() - PREFIX_BYTES < length {
        return Ok(None);
    }
    buffer.advance(PREFIX_BYTES);
    Ok(Some(buffer.split_to(length).freeze()))
}

/// Writes frames to a stream.
pub(crate) struct FrameWriter {
    stream: SendStream,
    compressor: Option<Compressor>,
}

impl FrameWriter {
    /// Writes to `stream`, compressed if there is a `compressor`.
    pub(crate) fn new(stream: SendStream, compressor: Option<Compressor>) -> Self {
        Self { stream, compressor }
    }

    /// Writes frames of at most [`FRAME_BYTES_MAX`] bytes, in order.
    pub(crate) async fn write(
        &mut self,
        frames: impl Iterator<Item = Bytes> + Send,
    ) -> Result<(), CloseReason> {
        let mut chunks = match &mut self.compressor {
            Some(compressor) => vec![compress(compressor, frames).await],
            None => frames.flat_map(|frame| [prefix(&frame), frame]).collect(),
        };
        match self.stream.write_all_chunks(&mut chunks).await {
            Ok(()) => Ok(()),
            Err(WriteError::Stopped(_)) => Err(ProtocolViolation::StreamEnded.into()),
            Err(error) => Err(CloseReason::lost(&error)),
        }
    }
}

async fn compress(compressor: &mut Compressor, frames: impl Iterator<Item = Bytes> + Send) -> Bytes {
    for (index, frame) in frames.enumerate() {
        if index > 0 {
            // A long frame takes half a millisecond, so other tasks get a turn.
            yield_now().await;
        }
        compressor.add(&prefix(&frame));
        compressor.add(&frame);
    }
    compressor.flush()
}

fn prefix(frame: &Bytes) -> Bytes {
    let length = u32::try_from(frame.len()).expect("a frame is far below four gibibytes");
    Bytes::copy_from_slice(&length.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_complete_however_the_bytes_arrive() {
        let frames: [&[u8]; 3] = [b"one", b"", b"three"];
        let bytes: Vec<u8> = frames
            .iter()
            .flat_map(|frame| {
                let frame = Bytes::copy_from_slice(frame);
                [prefix(&frame), frame].concat()
            })
            .collect();
        for step in 1..=bytes.len() {
            let mut buffer = BytesMut::new();
            let mut out = Vec::new();
            for part in bytes.chunks(step) {
                buffer.extend_from_slice(part);
                while let Some(frame) = split_frame(&mut buffer, 5).unwrap() {
                    out.push(frame);
                }
            }
            assert_eq!(out, frames, "in steps of {step}");
            assert!(buffer.is_empty());
        }
    }
}
