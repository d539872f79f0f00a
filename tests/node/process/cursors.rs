//! Cursors of the change log.

use playmark_core::crdt::{Origin, Version, VersionVector};
use playmark_node::{CURSOR_CHARS_MAX, CURSOR_ORIGINS_MAX, ChangeCursor, CursorStatus};
use xxhash_rust::xxh3::xxh3_64;

fn origin(n: u64) -> Origin {
    // Evenly distributed, like random origins.
    Origin::from_random(u128::from(xxh3_64(&n.to_be_bytes())) << 64 | u128::from(n))
}

fn vector(entries: &[(u64, u64)]) -> VersionVector {
    entries.iter().map(|&(n, version)| (origin(n), Version::from_u64(version))).collect()
}

fn create(vector: &VersionVector, hashes: impl IntoIterator<Item = u64>) -> ChangeCursor {
    ChangeCursor::new("demo", vector, vector, hashes)
}

fn cursor(entries: &[(u64, u64)]) -> ChangeCursor {
    let cursor = create(&vector(entries), [1, 2]);
    let read = ChangeCursor::decode(&cursor.encode()).unwrap();
    assert_eq!(read, cursor);
    read
}

#[test]
fn node_that_covers_a_cursor_continues_from_it() {
    let cursor = cursor(&[(1, 10), (2, 20)]);
    for local in [vec![(1, 10), (2, 20)], vec![(1, 11), (2, 20), (3, 5)]] {
        let status = cursor.locate("demo", &vector(&local));
        assert_eq!(status, CursorStatus::Covered(vector(&[(1, 10), (2, 20)])), "{local:?}");
    }
    assert_eq!(cursor.recent_hashes(), [1, 2]);
}

#[test]
fn lagging_node_continues_from_the_minimum_of_both_vectors() {
    let cursor = cursor(&[(1, 10), (2, 20)]);
    assert_eq!(
        cursor.locate("demo", &vector(&[(1, 7), (2, 30)])),
        CursorStatus::Ahead(vector(&[(1, 7), (2, 20)]))
    );
    assert_eq!(cursor.locate("demo", &vector(&[(2, 30), (9, 1)])), CursorStatus::Ahead(vector(&[(2, 20)])));
}

/// A cursor of the cluster `demo` with two recent hashes and two origins, and the start of one with a
/// floor and a hash.
const GOLDEN: [&str; 2] = [
    "AQIH9y-zAAAAAAAAAAEAAAAAAAAAAj5pSHl5hVEcAAAAAAAAABTza0oaRPeL8wAAAAAAAAAK",
    "AYIH9y-zAAAAAAAAA-pm8E98oCk5pgAAAAAAAAABAAAAAAAAAAI",
];

#[test]
fn cursor_keeps_its_encoding() {
    let many: Vec<_> = (1..=CURSOR_ORIGINS_MAX as u64 + 2).map(|n| (n, 1_000 + n)).collect();
    for (entries, golden) in [&[(1, 10), (2, 20)][..], &many].into_iter().zip(GOLDEN) {
        let cursor = cursor(entries);
        assert_eq!(cursor.encode()[..golden.len()], *golden);
        assert_eq!(ChangeCursor::decode(&cursor.encode()), Some(cursor));
    }
}

#[test]
fn cursor_of_another_cluster_is_expired() {
    let cursor = cursor(&[(1, 10)]);
    assert_eq!(cursor.locate("other", &vector(&[(1, 10)])), CursorStatus::Expired);
}

#[test]
fn cursor_expires_unless_the_node_has_the_same_omitted_origins() {
    let many: Vec<_> = (1..=100).map(|n| (n, 1_000 + n)).collect();
    let cursor = cursor(&many);
    assert!(cursor.encode().len() <= CURSOR_CHARS_MAX);
    assert_eq!(cursor.locate("demo", &vector(&many)), CursorStatus::Covered(vector(&many)));
    // A newer origin is above the floor.
    let newer = [&many[..], &[(200, 5_000)]].concat();
    assert_eq!(cursor.locate("demo", &vector(&newer)), CursorStatus::Covered(vector(&many)));
    // An origin below the floor that the cursor may or may not cover.
    let older = [&many[..], &[(201, 7)]].concat();
    assert_eq!(cursor.locate("demo", &vector(&older)), CursorStatus::Expired);
    assert_eq!(cursor.locate("demo", &vector(&many[1..])), CursorStatus::Expired);
    let lags = [&many[..99], &[(100, 1_050)]].concat();
    assert!(matches!(cursor.locate("demo", &vector(&lags)), CursorStatus::Ahead(_)));
}

#[test]
fn cursor_has_a_maximum_length_and_keeps_the_latest_hashes() {
    let many: Vec<_> = (1..=1_000).map(|n| (n, n)).collect();
    let cursor = create(&vector(&many), 0..100);
    assert_eq!(cursor.recent_hashes(), [92, 93, 94, 95, 96, 97, 98, 99]);
    assert!(cursor.encode().len() <= CURSOR_CHARS_MAX, "{}", cursor.encode().len());
}

#[test]
fn invalid_text_is_not_a_cursor() {
    let good = cursor(&[(1, 10)]).encode();
    let cases = ["", "AQ", "nonsense!", &good[1..], &good[..good.len() - 4], &"A".repeat(9_999)];
    for text in cases {
        assert_eq!(ChangeCursor::decode(text), None, "{text}");
    }
}

#[test]
fn cursor_in_the_middle_of_the_log_is_valid_with_many_origins() {
    // Each wrote longer than the time between two starts.
    let log: Vec<_> = (1..=200).map(|n| (n, 1_000 * n, 1_000 * n + 5_500)).collect();
    let latest = vector(&log.iter().map(|&(n, _, last)| (n, last)).collect::<Vec<_>>());
    for read in 0..log.len() {
        let mut received: Vec<_> = log[..read].iter().map(|&(n, _, last)| (n, last)).collect();
        received.push((log[read].0, log[read].1));
        let received = vector(&received);
        let cursor = ChangeCursor::new("demo", &received, &latest, []);
        assert_eq!(cursor.locate("demo", &latest), CursorStatus::Covered(received), "{read}");
    }
}
