//! Creating and locking store directories.

use std::{
    fs,
    path::{Path, PathBuf},
};

use playmark_core::store::StoreError;
use playmark_rocks::{RocksOptions, RocksStore};

use crate::store::{
    child::{self, RunningChild},
    crash,
};

#[test]
fn directory_is_created_with_its_parents() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("a/b/store");
    drop(open(&directory).unwrap());
    open(&directory).unwrap();
}

#[test]
fn directory_is_locked_until_store_and_readers_are_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path()).unwrap();
    let reader = store.share_reader();
    for holder in [Box::new(store) as Box<dyn std::fmt::Debug>, Box::new(reader)] {
        let error = expect_locked(directory.path());
        assert!(error.contains(&directory.path().display().to_string()), "{error}");
        drop(holder);
    }
    open(directory.path()).unwrap();
}

#[test]
fn directory_is_locked_until_the_other_process_exits() {
    if let Some(directory) = child::directory() {
        return crash::commit_until_killed(&directory);
    }
    let directory = tempfile::tempdir().unwrap();
    let test = "store::directory::directory_is_locked_until_the_other_process_exits";
    let mut child = RunningChild::start(test, directory.path());
    child.read_until(|_| true).unwrap();
    expect_locked(directory.path());
    child.kill();
    open(directory.path()).unwrap();
}

#[test]
fn missing_store_is_not_created_on_reopen() {
    let parent = tempfile::tempdir().unwrap();
    let [mounted, moved] = ["store", "gone"].map(|name| parent.path().join(name));
    drop(open(&mounted).unwrap());
    fs::rename(&mounted, &moved).unwrap();
    assert!(matches!(reopen(&mounted), Err(StoreError::Io(_))), "it may come back");
    fs::create_dir(&mounted).expect("a mount point stays");
    assert!(matches!(reopen(&mounted), Err(StoreError::Io(_))), "it may come back");
    assert_eq!(files(&mounted), []);
    fs::remove_dir(&mounted).unwrap();
    fs::rename(&moved, &mounted).unwrap();
    let reopened = reopen(&mounted).unwrap();
    assert!(matches!(reopen(&mounted), Err(StoreError::Io(_))), "its holder may end");
    drop(reopened);
}

#[test]
fn store_of_another_format_is_rejected_and_left_unchanged() {
    for format in ["playmark store 6\n", "playmark store 100\n", "", "playmark store 8"] {
        let directory = tempfile::tempdir().unwrap();
        drop(open(directory.path()).unwrap());
        fs::write(directory.path().join("FORMAT"), format).unwrap();
        let before = files(directory.path());
        let error = expect_cannot_open(directory.path());
        assert!(
            error.contains("its format is") && error.contains("run the release that wrote it"),
            "{error}"
        );
        assert_eq!(files(directory.path()), before);
    }
}

#[test]
fn foreign_database_is_rejected_and_left_unchanged() {
    let directory = tempfile::tempdir().unwrap();
    drop(rocksdb::DB::open_default(directory.path()).unwrap());
    let before = files(directory.path());
    let error = expect_cannot_open(directory.path());
    assert!(error.contains("not a playmark store"), "{error}");
    assert_eq!(files(directory.path()), before);
}

#[test]
fn file_instead_of_a_directory_is_rejected() {
    let parent = tempfile::tempdir().unwrap();
    let file = parent.path().join("store");
    fs::write(&file, "text").unwrap();
    expect_cannot_open(&file);
    assert_eq!(fs::read(&file).unwrap(), b"text");
}

fn open(directory: &Path) -> Result<RocksStore, StoreError> {
    RocksStore::open(directory, RocksOptions::default())
}

/// Expects another process to have the directory open. That error is temporary.
fn expect_locked(directory: &Path) -> String {
    match open(directory) {
        Err(StoreError::Io(error)) if error.contains("another process has it open") => error,
        result => panic!("another process has it open: {result:?}"),
    }
}

fn expect_cannot_open(directory: &Path) -> String {
    match open(directory) {
        Err(StoreError::CannotOpen(error)) => error,
        result => panic!("the store should be rejected as unusable: {result:?}"),
    }
}

/// Names and contents of the files in a directory.
fn files(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let entries = fs::read_dir(directory).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let mut files: Vec<_> = paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect();
    files.sort();
    files
}

fn reopen(path: &Path) -> Result<RocksStore, StoreError> {
    RocksStore::reopen(path, RocksOptions::default())
}
