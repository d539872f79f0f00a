//! Credential files that are reloaded when they change.

use std::{fs, path::Path};

use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

use crate::file_watch::Reloaded;

/// Maximum file size, enough for thousands of keys.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Reads a file, and reads it again when it changes.
///
/// # Errors
/// Describes why the first version of the file is invalid.
pub(super) fn watch<T: Send + Sync + 'static>(
    path: &Path,
    parse: fn(&[u8]) -> Result<T, String>,
) -> Result<Reloaded<T>, String> {
    let file = path.to_owned();
    Reloaded::start([path], move || read(&file, parse), || {})
}

/// Tells two versions of a file apart, without revealing it.
pub(super) fn fingerprint(content: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(content.trim_ascii_end())[..4])
}

fn read<T>(path: &Path, parse: fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
    let with_path = |error: String| format!("{}: {error}", path.display());
    let length = fs::metadata(path).map_err(|error| with_path(error.to_string()))?.len();
    if length > FILE_BYTES_MAX {
        return Err(with_path(format!("it has {length} bytes, but the maximum is {FILE_BYTES_MAX}")));
    }
    parse(&fs::read(path).map_err(|error| with_path(error.to_string()))?).map_err(with_path)
}
