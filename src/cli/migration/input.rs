//! Opens a file or a stream, and decompresses it.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Cursor, Read},
    path::Path,
};

use anyhow::bail;
use flate2::read::MultiGzDecoder;

use crate::progress::{progress_bar, progress_counter};

/// The text of a file or a stream.
pub(super) type Input = Box<dyn BufRead>;

/// The name of the standard input.
const STANDARD_INPUT: &str = "-";

/// Whether the path can be read only once, or has no folder for files beside it.
pub(super) fn is_stream(path: &Path) -> bool {
    // File descriptor paths are symlinks, and may resolve to a regular file.
    let is_descriptor = ["/dev/stdin", "/dev/fd", "/proc"].iter().any(|start| path.starts_with(start));
    path == Path::new(STANDARD_INPUT) || is_descriptor || !path.is_file()
}

/// Opens a file or a stream, and shows the progress of reading it.
pub(super) fn open(path: &Path) -> anyhow::Result<Input> {
    let bytes: Box<dyn Read> = if path == Path::new(STANDARD_INPUT) {
        Box::new(progress_counter("bytes").wrap_read(io::stdin()))
    } else if is_stream(path) {
        Box::new(progress_counter("bytes").wrap_read(File::open(path)?))
    } else {
        Box::new(progress_bar(path.metadata()?.len(), "bytes").wrap_read(File::open(path)?))
    };
    decode(bytes)
}

/// Recognises the encoding by its first bytes, because a stream has no name.
fn decode(mut bytes: Box<dyn Read>) -> anyhow::Result<Input> {
    let mut start = Vec::new();
    // A pipe may deliver one byte at a time.
    bytes.by_ref().take(4).read_to_end(&mut start)?;
    let mut whole = Cursor::new(start.clone()).chain(bytes);
    match start[..] {
        [0x1f, 0x8b, ..] => return decode(Box::new(MultiGzDecoder::new(whole))),
        [0x28, 0xb5, 0x2f, 0xfd] => return decode(Box::new(zstd::Decoder::new(whole)?)),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
            bail!("input is UTF-16: convert it with `iconv -f UTF-16 -t UTF-8`")
        }
        [b'P', b'A', b'R', b'1'] | [b'P', b'K', 3, 4] | [0xfd, b'7', b'z', b'X'] | [b'B', b'Z', b'h', _] => {
            bail!(
                "input is Parquet, zip, xz or bzip2: pipe it in as CSV or JSON lines, with `-` as the \
                file name"
            )
        }
        // The byte order mark, which spreadsheets write.
        [0xef, 0xbb, 0xbf, _] => whole.read_exact(&mut [0; 3])?,
        _ => {}
    }
    Ok(Box::new(BufReader::new(whole)))
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, read::GzEncoder};

    use super::*;

    #[test]
    fn compressed_text_is_read_and_must_be_complete() {
        let text = "\u{feff}profile,content\n".as_bytes();
        let mut gzip = Vec::new();
        GzEncoder::new(text, Compression::fast()).read_to_end(&mut gzip).unwrap();
        let zstd = zstd::encode_all(text, 1).unwrap();
        for bytes in [text, &gzip, &zstd] {
            assert_eq!(read(bytes).unwrap(), "profile,content\n");
        }
        for bytes in [gzip, zstd] {
            assert!(read(&bytes[..bytes.len() - 3]).is_err(), "it was cut");
        }
        assert!(read(b"\xff\xfep\0").expect_err("not UTF-8").to_string().contains("iconv"));
    }

    fn read(bytes: &[u8]) -> anyhow::Result<String> {
        Ok(io::read_to_string(decode(Box::new(Cursor::new(bytes.to_vec())))?)?)
    }
}
