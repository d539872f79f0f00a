//! Finds the backups and erasure logs in buckets and folders.
//!
//! The search goes by names, down to [`DEPTH_MAX`] folders deep. So it reads a node's `backup.dir`, a bucket that
//! nodes have filled, one that was filled by copying each `backup.dir`, and a copy of either.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use anyhow::ensure;

use super::{
    files::{STORE, file_error},
    log_file::read_last_watermark,
    log_format::{ERASURES_EXTENSION, Watermark, open_for_appending},
    manifest::Manifest,
    place::{Listing, Place, Source},
    upload::{BACKUPS_FOLDER, ERASURES_FOLDER, TAIL_SUFFIX},
};

/// Maximum number of folders between a source and its backups.
const DEPTH_MAX: usize = 2;

/// Maximum number of folders that are listed, and of backups: 30 years of daily ones from nine nodes.
const FOLDERS_MAX: usize = 100_000;

/// Number of digits of the time in a backup's name.
const TIME_DIGITS: usize = 13;

/// What some sources hold.
#[derive(Default, Debug)]
pub(super) struct Catalog {
    /// In the order of the sources.
    pub(super) backups: Vec<FoundBackup>,
    pub(super) logs: Vec<FoundLog>,
    /// Why each backup that cannot be used was left out.
    pub(super) skipped: Vec<String>,
    folders: usize,
}

#[derive(Debug)]
pub(super) struct FoundBackup {
    pub(super) place: Place,
    /// Without its list of files.
    pub(super) manifest: Manifest,
    pub(super) bytes: u64,
}

#[derive(Debug)]
pub(super) struct FoundLog {
    pub(super) place: Place,
    /// The log itself, or a copy on this machine.
    pub(super) path: PathBuf,
    /// The node that has written it, by its name.
    pub(super) node: String,
    pub(super) last: Option<Watermark>,
}

impl Catalog {
    /// Lists the backups, and downloads all logs into `work`. May leave out the backups of other clusters.
    pub(super) fn read(sources: &[Source], cluster: Option<&str>, work: &Path) -> anyhow::Result<Self> {
        let mut catalog = Self::default();
        for source in sources {
            if let Source::Folder(path) = source
                && source.is_one_backup()
            {
                let place = Place::Local(path.clone());
                catalog
                    .backups
                    .push(FoundBackup::new(Manifest::read(&place).map_err(|it| place.error(it))?, place));
                let path = fs::canonicalize(path).map_err(file_error(path))?;
                let folder = Place::Local(path.parent().unwrap_or(&path).to_owned());
                catalog.add_logs(&folder, &folder.list().map_err(|error| folder.error(error))?, work)?;
            } else {
                catalog.add_folder(&source.open()?, cluster, 0, work)?;
            }
        }
        Ok(catalog)
    }

    fn add_folder(
        &mut self,
        folder: &Place,
        cluster: Option<&str>,
        depth: usize,
        work: &Path,
    ) -> anyhow::Result<()> {
        let listing = folder.list().map_err(|error| folder.error(error))?;
        self.add_logs(folder, &listing, work)?;
        self.folders += listing.folders.len();
        ensure!(
            self.folders <= FOLDERS_MAX,
            "{folder}: over {FOLDERS_MAX} folders: name one with only backups"
        );
        for name in &listing.folders {
            let inner = folder.join(name);
            if is_backup_name(name) {
                self.add_backup(inner)?;
            } else if depth == DEPTH_MAX || name == "lost+found" || name.ends_with(".partial") {
                // Only root can read the one, and the other is no backup yet.
            } else if let Some(own) = cluster
                && name == BACKUPS_FOLDER
                && listing.folders.contains(ERASURES_FOLDER)
                && inner.list().is_ok_and(|clusters| clusters.folders.contains(own))
            {
                // The manifests of all cells would take minutes.
                self.add_folder(&inner.join(own), cluster, DEPTH_MAX, work)?;
            } else {
                self.add_folder(&inner, cluster, depth + 1, work)?;
            }
        }
        Ok(())
    }

    fn add_backup(&mut self, place: Place) -> anyhow::Result<()> {
        match Manifest::read(&place) {
            Ok(manifest) => self.backups.push(FoundBackup::new(manifest, place)),
            // The backup's upload has not ended.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                self.skipped.push(format!("{place}: {error}"));
            }
            // A broken connection is no reason to choose an older backup.
            Err(error) => return Err(place.error(error)),
        }
        Ok(())
    }

    fn add_logs(&mut self, folder: &Place, listing: &Listing, work: &Path) -> anyhow::Result<()> {
        for name in listing.files.keys() {
            if Path::new(name).extension().is_none_or(|extension| extension != ERASURES_EXTENSION) {
                continue;
            }
            let place = folder.join(name);
            let tail = format!("{name}{TAIL_SUFFIX}");
            let tail = listing.files.contains_key(&tail).then(|| folder.join(&tail));
            let path = if let (Place::Local(path), None) = (&place, &tail) {
                path.clone()
            } else {
                let copy = work.join(format!("{}.{ERASURES_EXTENSION}", self.logs.len()));
                copy_log(&place, tail.as_ref(), &copy).map_err(|error| place.error(error))?;
                copy
            };
            let node = name.split('.').next().unwrap_or_default().to_owned();
            self.logs.push(FoundLog { last: read_last_watermark(&path), place, path, node });
        }
        Ok(())
    }
}

impl FoundBackup {
    fn new(manifest: Manifest, place: Place) -> Self {
        let bytes = manifest.files.iter().fold(0, |sum: u64, file| sum.saturating_add(file.bytes));
        Self { place, manifest: Manifest { files: Vec::new(), ..manifest }, bytes }
    }

    /// Names a file that the backup lacks. Other tools may upload the manifest first, and a bucket expires files
    /// one by one.
    pub(super) fn find_missing_file(&self) -> io::Result<Option<String>> {
        let found = match self.place.join(STORE).list() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Listing::default(),
            listing => listing?,
        };
        let mut expected = Manifest::read(&self.place)?.files.into_iter();
        Ok(expected.find(|file| found.files.get(&file.name) != Some(&file.bytes)).map(|file| file.name))
    }
}

fn is_backup_name(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(_, time)| time.len() == TIME_DIGITS && time.parse::<u64>().is_ok())
}

/// Joins a log and its tail. A node may be uploading both, so the tail is read first: a later log includes it, but a
/// later tail could leave a gap.
fn copy_log(log: &Place, tail: Option<&Place>, copy: &Path) -> io::Result<()> {
    let tail_copy = copy.with_extension("tail");
    let mut tail_file = File::create(&tail_copy)?;
    if let Some(tail) = tail {
        io::copy(&mut tail.open()?, &mut tail_file)?;
    }
    io::copy(&mut log.open()?, &mut File::create(copy)?)?;
    io::copy(&mut File::open(&tail_copy)?, &mut open_for_appending(copy)?)?;
    fs::remove_file(tail_copy)
}
