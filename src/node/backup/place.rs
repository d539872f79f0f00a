//! A file or a folder with backups, on this machine or in a bucket.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::{self, File},
    io::{self, Read},
    path::PathBuf,
};

use playmark_util::text::escape;

use super::bucket::{Bucket, BucketOptions};

/// Where to look for backups and erasure logs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    /// One backup, or a folder of them.
    Folder(PathBuf),
    /// A bucket to which nodes have uploaded.
    Bucket(BucketOptions),
}

/// A file or a folder that can be read.
#[derive(Clone, Debug)]
pub(super) enum Place {
    Local(PathBuf),
    Remote(Bucket),
}

/// The content of a folder.
#[derive(Default, Debug)]
pub(super) struct Listing {
    /// Names and sizes.
    pub(super) files: BTreeMap<String, u64>,
    pub(super) folders: BTreeSet<String>,
}

impl Source {
    /// Whether this is one backup, which leaves nothing to choose.
    pub fn is_one_backup(&self) -> bool {
        matches!(self, Self::Folder(path) if path.join(super::manifest::MANIFEST).exists())
    }

    pub(super) fn open(&self) -> anyhow::Result<Place> {
        Ok(match self {
            Self::Folder(path) => Place::Local(path.clone()),
            Self::Bucket(options) => Place::Remote(options.connect()?),
        })
    }
}

impl Place {
    pub(super) fn join(&self, name: &str) -> Self {
        match self {
            Self::Local(path) => Self::Local(path.join(name)),
            Self::Remote(bucket) => Self::Remote(bucket.join(name)),
        }
    }

    pub(super) fn list(&self) -> io::Result<Listing> {
        let folder = match self {
            Self::Local(path) => path,
            Self::Remote(bucket) => return bucket.list(),
        };
        let mut listing = Listing::default();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // A broken link counts as a file, and fails whoever needs it.
            match fs::metadata(entry.path()) {
                Ok(found) if found.is_dir() => drop(listing.folders.insert(name)),
                found => drop(listing.files.insert(name, found.map_or(0, |file| file.len()))),
            }
        }
        Ok(listing)
    }

    pub(super) fn open(&self) -> io::Result<Box<dyn Read>> {
        Ok(match self {
            Self::Local(path) => Box::new(File::open(path)?),
            Self::Remote(bucket) => Box::new(bucket.open()?),
        })
    }

    /// Names this place in an error.
    pub(super) fn error(&self, error: impl fmt::Display) -> anyhow::Error {
        anyhow::anyhow!("{self}: {error}")
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(path) => escape(&path.to_string_lossy()).fmt(f),
            Self::Remote(bucket) => escape(&bucket.url().to_string()).fmt(f),
        }
    }
}
