//! Stream compression: one endless Zstandard frame (RFC 8878) each, flushed after each write.
//!
//! Traffic between regions costs money, and a heartbeat repeats most of the previous one. A single
//! message compresses badly, because its ids are random. So both ends of a stream keep a window of
//! recent data, and a heartbeat only costs what is new in it. Tables of viewers would save as much,
//! but both ends would have to agree on them.

use std::{fmt, io::Write, mem};

use bytes::{Bytes, BytesMut};
use zstd::{
    stream::{
        raw::{CParameter, DParameter, Decoder, Operation},
        write::Encoder,
    },
    zstd_safe::{InBuffer, OutBuffer},
};

/// The fastest level that also applies entropy coding to literals.
const LEVEL: i32 = 1;

/// Largest window, as log2 of bytes: 50,000 uncompressed heartbeats.
///
/// Each end of a stream needs that much memory once as much data has passed.
pub(crate) const WINDOW_LOG_MAX: u8 = 23;

/// Smallest window (log2 of bytes) with long-distance matching, which finds whole heartbeats.
const LDM_WINDOW_LOG_MIN: u8 = 20;

/// Minimum length of a long-distance match: a session's id and the bytes around it.
const LDM_MATCH_BYTES_MIN: u32 = 32;

/// Interval between offsets that long-distance matching indexes, as log2 of bytes. Each session
/// needs several offsets, because viewers do not report in the same order each second.
const LDM_HASH_RATE_LOG: u32 = 4;

/// Maximum number of bytes decompressed per call. A few bytes of input can expand to a million.
const CHUNK_BYTES: usize = 16 * 1024;

/// The compressing end of a stream.
pub(crate) struct Compressor(Encoder<'static, Vec<u8>>);

impl Compressor {
    /// Creates a compressor with a window of this size, as log2 of bytes.
    pub(crate) fn new(window_log: u8) -> Self {
        let mut encoder = Encoder::new(Vec::new(), LEVEL).expect(OUT_OF_MEMORY);
        let mut parameters = vec![CParameter::WindowLog(window_log.into())];
        if window_log >= LDM_WINDOW_LOG_MIN {
            parameters.extend([
                CParameter::EnableLongDistanceMatching(true),
                CParameter::LdmMinMatch(LDM_MATCH_BYTES_MIN),
                CParameter::LdmHashRateLog(LDM_HASH_RATE_LOG),
                CParameter::LdmHashLog(u32::from(window_log) - LDM_HASH_RATE_LOG - 1),
            ]);
        }
        for parameter in parameters {
            encoder.set_parameter(parameter).expect("it is within its bounds");
        }
        Self(encoder)
    }

    /// Adds data to the next write. Part of it may be compressed immediately.
    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).expect(OUT_OF_MEMORY);
    }

    /// Returns all added data, so that the reader can decompress it without later data.
    pub(super) fn flush(&mut self) -> Bytes {
        self.0.flush().expect(OUT_OF_MEMORY);
        mem::take(self.0.get_mut()).into()
    }
}

/// The decompressing end of a stream.
pub(super) struct Decompressor {
    decoder: Decoder<'static>,
    /// Received data that is not decompressed yet.
    compressed: Bytes,
}

impl Decompressor {
    pub(super) fn new() -> Self {
        let mut decoder = Decoder::new().expect(OUT_OF_MEMORY);
        decoder
            .set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX.into()))
            .expect("it is within its bounds");
        Self { decoder, compressed: Bytes::new() }
    }

    /// Sets the next input. Call it only after [`decompress`](Self::decompress) has returned zero.
    pub(super) fn set_input(&mut self, compressed: Bytes) {
        debug_assert!(self.compressed.is_empty(), "the previous input is decompressed first");
        self.compressed = compressed;
    }

    /// Appends at most [`CHUNK_BYTES`] of decompressed data to `buffer` and returns its length.
    /// Zero means that more input is needed.
    ///
    /// # Errors
    /// If the data is not valid Zstandard, or its window exceeds [`WINDOW_LOG_MAX`].
    pub(super) fn decompress(&mut self, buffer: &mut BytesMut) -> Result<usize, std::io::Error> {
        let before = buffer.len();
        buffer.resize(before + CHUNK_BYTES, 0);
        let mut from = InBuffer::around(&self.compressed);
        let mut to = OutBuffer::around(&mut buffer[before..]);
        let result = loop {
            match self.decoder.run(&mut from, &mut to) {
                // The end of a Zstandard frame. Ours never end, but another one may follow.
                Ok(_) if to.pos() == 0 && from.pos() < self.compressed.len() => {}
                result => break result,
            }
        };
        let read = from.pos();
        let written = to.pos();
        buffer.truncate(before + written);
        self.compressed = self.compressed.slice(read..);
        result.map(|_| written)
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor").finish_non_exhaustive()
    }
}

const OUT_OF_MEMORY: &str = "it fails only if there is no memory";

#[cfg(test)]
mod tests {
    use super::*;

    fn compress(compressor: &mut Compressor, bytes: &[u8]) -> Bytes {
        compressor.add(bytes);
        compressor.flush()
    }

    /// Everything that can be decompressed so far.
    fn decompress(decompressor: &mut Decompressor, compressed: Bytes) -> BytesMut {
        let mut buffer = BytesMut::new();
        decompressor.set_input(compressed);
        while decompressor.decompress(&mut buffer).unwrap() > 0 {}
        buffer
    }

    /// Incompressible bytes.
    fn random_bytes(seed: u64, length: usize) -> Vec<u8> {
        use rand::{RngExt, SeedableRng, rngs::SmallRng};
        let mut bytes = vec![0; length];
        SmallRng::seed_from_u64(seed).fill(&mut bytes[..]);
        bytes
    }

    #[test]
    fn each_write_can_be_decompressed_before_the_next_one() {
        let mut compressor = Compressor::new(LDM_WINDOW_LOG_MIN);
        let mut decompressor = Decompressor::new();
        for length in [0, 1, 100, CHUNK_BYTES, 3 * CHUNK_BYTES + 1] {
            let bytes = random_bytes(length as u64, length);
            let written = compress(&mut compressor, &bytes);
            let chunks = (0..written.len())
                .step_by(1_000)
                .map(|start| written.slice(start..written.len().min(start + 1_000)));
            let read: Vec<u8> = chunks.flat_map(|chunk| decompress(&mut decompressor, chunk)).collect();
            assert_eq!(read, bytes, "{length} bytes");
        }
    }

    #[test]
    fn data_repeated_after_megabytes_compresses_well() {
        let mut compressor = Compressor::new(WINDOW_LOG_MAX);
        let mut decompressor = Decompressor::new();
        let ids = random_bytes(1, 4 * 1024 * 1024);
        decompress(&mut decompressor, compress(&mut compressor, &ids));
        let repeated = compress(&mut compressor, &ids[..64 * 1024]);
        assert!(repeated.len() < 1024, "{} B", repeated.len());
        assert_eq!(decompress(&mut decompressor, repeated), ids[..64 * 1024]);
    }

    #[test]
    fn highly_compressed_data_is_decompressed_in_chunks() {
        let mut compressor = Compressor::new(17);
        let mut decompressor = Decompressor::new();
        decompressor.set_input(compress(&mut compressor, &vec![0; 1024 * 1024]));
        let mut buffer = BytesMut::new();
        assert_eq!(decompressor.decompress(&mut buffer).unwrap(), CHUNK_BYTES);
        assert_eq!(buffer.len(), CHUNK_BYTES);
    }

    #[test]
    fn invalid_data_and_larger_windows_are_rejected() {
        decompress_error(Bytes::from_static(b"\0\0\0\x04none"));
        let mut larger = Compressor::new(WINDOW_LOG_MAX + 1);
        decompress_error(compress(&mut larger, &random_bytes(1, 100)));
    }

    fn decompress_error(bytes: Bytes) -> std::io::Error {
        let mut decompressor = Decompressor::new();
        decompressor.set_input(bytes);
        decompressor.decompress(&mut BytesMut::new()).expect_err("it is rejected")
    }
}
