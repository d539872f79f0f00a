//! The conformance suite: every store must behave like the in-memory store.
//!
//! Replicas are tested on [`MemoryStore`] and run on RocksDB. So [`check`] commits the same random
//! batches to both, interrupts the store, and compares all reads. Keys, versions and values are ones
//! that stores are likely to get wrong.

use std::{
    fmt::Debug,
    ops::{ControlFlow, Range},
};

use rand::{RngExt, SeedableRng, rngs::SmallRng};

use crate::{
    crdt::{
        CONTENT_BYTES_MAX, Day, Dot, EntryKind, IndexEntry, Key, Now, Origin, PROFILE_BYTES_MAX, ProfileId,
        Register, SHARDS, Slot, Span, Stamp, TitleId, VALUE_BYTES_MAX, Version, WallTime,
    },
    store::{Batch, CommitMode, MemoryStore, Read, Store, StoreError, TitleRegisters},
};

/// Number of batches per seed: enough to write, replace and delete most keys.
pub const BATCHES_PER_SEED: usize = 200;

/// Maximum number of changes of each kind in one batch.
const CHANGES_MAX: usize = 12;

/// Average number of batches between two interruptions, and between two syncs.
const INTERRUPT_ONE_IN: u32 = 10;

/// Names of metadata.
const METADATA: [&str; 5] = ["", "a", "ab", "a\0", "ä"];

/// Commits random batches, sometimes interrupts the store, and compares its reads with those of an in-memory store.
///
/// `interrupt` does anything that no read may notice, such as a flush, a restart or a crash. It can also cut the
/// power of both stores, if they then lose the same batches. Everything that can be read is compared afterwards.
///
/// # Panics
/// Panics if the stores differ. The message contains the seed.
///
/// ```
/// use playmark_core::store::{MemoryStore, conformance};
///
/// conformance::check(MemoryStore::default(), 1, |store, _| store);
/// ```
pub fn check<S: Store>(mut store: S, seed: u64, mut interrupt: impl FnMut(S, &mut MemoryStore) -> S) {
    let mut rng = SmallRng::seed_from_u64(seed);
    let titles = titles();
    let mut model = MemoryStore::default();
    for step in 1..=BATCHES_PER_SEED {
        let batch = batch(&mut rng, &titles, &model);
        let mode = if rng.random_ratio(1, 8) { CommitMode::Synced } else { CommitMode::Buffered };
        expect_ok(store.commit(&batch, mode));
        expect_ok(model.commit(&batch, mode));
        let is_interrupted = rng.random_ratio(1, INTERRUPT_ONE_IN) || step == BATCHES_PER_SEED;
        if is_interrupted {
            store = interrupt(store, &mut model);
        }
        if rng.random_ratio(1, INTERRUPT_ONE_IN) {
            expect_ok(store.sync());
            expect_ok(model.sync());
        }
        let stores =
            Stores { store: store.reader(), model: &model, context: format!("seed {seed}, step {step}") };
        stores.compare(&mut rng, &titles);
        if is_interrupted {
            stores.compare_lists(&titles);
        }
    }
}

fn batch(rng: &mut SmallRng, titles: &[TitleId], model: &MemoryStore) -> Batch {
    // Any time, so that a cache flushes at any moment.
    let time = Now::at_ms(rng.random_range(0..60_000)).mono;
    let mut batch = Batch { time, is_bulk: rng.random_ratio(1, 4), ..Batch::default() };
    if rng.random_ratio(1, 16) {
        return batch;
    }
    if rng.random() {
        add_heartbeats(&mut batch, rng, titles, model);
    }
    for _ in 0..rng.random_range(0..=CHANGES_MAX) {
        let key = key(rng, titles);
        let register = rng.random_ratio(2, 3).then(|| register(rng, &key));
        batch.registers.insert(key, register);
    }
    for _ in 0..rng.random_range(0..=CHANGES_MAX) {
        let Key { title, slot } = key(rng, titles);
        let kind = pick(rng, &[EntryKind::FilteredTitle, EntryKind::WholeTitle, EntryKind::Register(slot)]);
        let day = (kind == EntryKind::FilteredTitle && rng.random()).then(|| Day(rng.random()));
        let entry = rng.random_ratio(2, 3).then(|| IndexEntry { key: title.entry(kind), day });
        let dot = Dot { origin: pick(rng, &origins()), version: pick(rng, &versions()) };
        batch.changes.push((dot, entry));
    }
    for _ in 0..rng.random_range(0..3) {
        // Includes small versions, so that most would lower the vector.
        let version = Version::from_u64(rng.random::<u64>() >> rng.random_range(0..64));
        batch.vector.advance(pick(rng, &origins()), version);
    }
    if rng.random_ratio(1, 4) {
        let value = vec![rng.random(); rng.random_range(0..100)];
        batch.metadata.insert(pick(rng, &METADATA).into(), value);
    }
    batch
}

/// Replaces stored registers and logs them, as heartbeats do. A cache and its journal treat those specially.
fn add_heartbeats(batch: &mut Batch, rng: &mut SmallRng, titles: &[TitleId], model: &MemoryStore) {
    for _ in 0..rng.random_range(0..=CHANGES_MAX) {
        let title = pick(rng, titles);
        let Some((slot, _)) = expect_ok(model.title(&title)).pop() else { continue };
        let key = title.key(slot);
        let mut dot = Dot { origin: pick(rng, &origins()), version: pick(rng, &versions()) };
        let Register { stamp, value, .. } = register(rng, &key);
        batch.changes.push((dot, Some(IndexEntry::new(title.entry(EntryKind::FilteredTitle), stamp))));
        // The register of a relayed write has another dot than its index entry.
        if rng.random_ratio(1, 8) {
            dot.origin = pick(rng, &origins());
        }
        batch.registers.insert(key.clone(), Some(Register::new(&key, stamp, dot, value)));
    }
}

/// A register with small or extreme values.
fn register(rng: &mut SmallRng, key: &Key) -> Register {
    let number = pick(rng, &[0, 1, u64::MAX]);
    let stamp = Stamp { time: WallTime::from_ms(number), counter: rng.random(), writer: rng.random() };
    let dot = Dot { origin: pick(rng, &origins()), version: Version::from_u64(number) };
    let value = vec![rng.random(); pick(rng, &[0, 1, VALUE_BYTES_MAX])];
    Register::new(key, stamp, dot, value.into())
}

fn key(rng: &mut SmallRng, titles: &[TitleId]) -> Key {
    pick(rng, titles).key(pick(rng, &slots()))
}

fn pick<T: Clone>(rng: &mut SmallRng, from: &[T]) -> T {
    from[rng.random_range(0..from.len())].clone()
}

/// Two stores with the same batches.
struct Stores<'a> {
    store: &'a dyn Read,
    model: &'a dyn Read,
    context: String,
}

impl Stores<'_> {
    /// Compares all titles, the change index, the vector and the metadata, and some lists.
    fn compare(&self, rng: &mut SmallRng, titles: &[TitleId]) {
        for title in titles {
            self.expect_same(|store| store.title(title));
        }
        let key = key(rng, titles);
        self.expect_same(|store| store.register(&key));
        self.expect_same(|store| Ok(store.shared_title(&key.title)?.unwrap_or_default()));
        let TitleId { profile, content } = &key.title;
        for (after, limit) in [(None, usize::MAX), (None, 2), (Some(content), 2), (Some(content), 0)] {
            self.expect_same(|store| store.titles(profile, after, limit));
            self.expect_same(|store| store.titles_with_registers(profile, after, limit));
        }
        let shard = profile.shard();
        let shards = pick(rng, &[0..SHARDS, 0..shard, shard..shard + 1, shard..shard]);
        for (after, limit) in [(None, usize::MAX), (Some(&key.title), usize::MAX), (Some(&key.title), 2)] {
            self.expect_same(|store| visited_titles(store, shards.clone(), after, limit));
        }
        for origin in origins() {
            let part = Span { origin, after: pick(rng, &versions()), up_to: pick(rng, &versions()) };
            let all = Span { origin, after: Version::ZERO, up_to: Version::from_u64(u64::MAX) };
            for (span, limit) in [(part, usize::MAX), (all, usize::MAX), (all, rng.random_range(0..4))] {
                self.expect_same(|store| store.changes(span, limit));
            }
            self.expect_same(|store| store.change(Dot { origin, version: part.up_to }));
        }
        self.expect_same(|store| store.vector());
        for name in METADATA {
            self.expect_same(|store| store.metadata(name));
        }
    }

    /// Compares the lists of every profile and its shard, and where they continue after every title.
    fn compare_lists(&self, titles: &[TitleId]) {
        for title @ TitleId { profile, content } in titles {
            if title.is_profile_entry() {
                let shard = profile.shard();
                self.expect_same(|store| store.titles_with_registers(profile, None, usize::MAX));
                self.expect_same(|store| visited_titles(store, shard..shard + 1, None, usize::MAX));
            }
            self.expect_same(|store| store.titles(profile, Some(content), usize::MAX));
            self.expect_same(|store| visited_titles(store, 0..SHARDS, Some(title), 1));
        }
    }

    fn expect_same<T: PartialEq + Debug>(&self, read: impl Fn(&dyn Read) -> Result<T, StoreError>) {
        let [actual, expected] = [self.store, self.model].map(|store| expect_ok(read(store)));
        assert_eq!(actual, expected, "{}", self.context);
    }
}

/// The first `limit` titles that the store visits.
fn visited_titles(
    store: &dyn Read,
    shards: Range<u16>,
    after: Option<&TitleId>,
    limit: usize,
) -> Result<Vec<TitleRegisters>, StoreError> {
    let mut visited = Vec::new();
    store.visit_titles(shards, after, &mut |title| {
        visited.push(title);
        if visited.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(visited)
}

fn expect_ok<T>(result: Result<T, StoreError>) -> T {
    result.expect("a store on an intact device does not fail")
}

/// Titles whose ids are prefixes of each other, also across the border between profile and content, and the entries
/// for the profiles themselves.
fn titles() -> Vec<TitleId> {
    let longest = "💜".repeat(CONTENT_BYTES_MAX / 4);
    let mut titles = Vec::new();
    for profile in profiles() {
        titles.push(profile.profile_entry());
        for content in ["b", "bb", "b ", "c", "bc", "b/c", "\u{10ffff}\u{10ffff}", &longest] {
            titles.push(TitleId::parse(profile.as_str(), content).expect("all of them are ids"));
        }
    }
    titles
}

/// Profiles that collide. Stores sort by shard first, so a common prefix matters only within one shard.
fn profiles() -> Vec<ProfileId> {
    let shortest = ProfileId::parse("a").expect("it is an id");
    let shard = shortest.shard();
    let longer = find_profile("ab", shard);
    let longest_prefix = "a".repeat(PROFILE_BYTES_MAX - SUFFIX_BYTES);
    vec![
        shortest,
        find_profile(longer.as_str(), shard),
        longer,
        find_profile(&longest_prefix, shard),
        // The least and the greatest character that can follow another id.
        find_profile("a ", shard),
        find_profile("a\u{10ffff}", shard),
        find_profile("a", shard + 1),
        find_profile("\u{10ffff}", 0),
        find_profile("ä", SHARDS - 1),
    ]
}

/// Number of digits that [`find_profile`] appends. They give 24 ids per shard.
const SUFFIX_BYTES: usize = 5;

/// A profile in this shard whose id begins with `prefix`.
fn find_profile(prefix: &str, shard: u16) -> ProfileId {
    let ids = (0..100_000).map(|number| ProfileId::parse(&format!("{prefix}{number:0SUFFIX_BYTES$}")));
    ids.flatten().find(|profile| profile.shard() == shard).expect("each shard has such an id")
}

/// Slots at the limits of kinds and ids.
fn slots() -> [Slot; 7] {
    [(0, 0), (0, u128::MAX), (1, 0), (1, 0xff), (1, 0xff << 120), (0xff, 0), (0xff, u128::MAX)]
        .map(|(kind, id)| Slot { kind, id: id.to_be_bytes() })
}

/// Adjacent origins, and the greatest one.
fn origins() -> [Origin; 5] {
    [0, 1, 0xff, 0x100, u128::MAX].map(Origin::from_random)
}

/// Versions around byte limits, where byte order and numeric order may differ.
fn versions() -> [Version; 12] {
    [1, 0x7f, 0x80, 0xfe, 0xff, 0x100, 0x101, 0xffff, 0x1_0000, 0xffff_ffff_ffff, u64::MAX - 1, u64::MAX]
        .map(Version::from_u64)
}
