//! Files that other programs read while the tool runs.

use std::{fs, path::Path};

use anyhow::{Context, Result};

/// Replaces the content of a file at once, so that no reader finds a part of it.
pub(crate) fn replace(file: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    let unfinished = file.with_added_extension("new");
    fs::write(&unfinished, content).with_context(|| unfinished.display().to_string())?;
    fs::rename(&unfinished, file).with_context(|| file.display().to_string())
}
