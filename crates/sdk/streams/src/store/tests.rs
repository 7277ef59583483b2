//! Store tests: rollback, retention and disk spill.

use super::*;
use keld_env::os::OsDisk;

const CACHES: Caches = Caches { block_bytes: 1 << 20, keeps_files_open: true };
const NO_CACHES: Caches = Caches { block_bytes: 0, keeps_files_open: false };

fn value(time: i64) -> Vec<u8> {
    time.to_string().into_bytes()
}

fn put(store: &mut Store, key: &[u8], time: i64) {
    store.put(key, time, &value(time));
}

fn entry(time: i64) -> Entry {
    Entry { time, value: Raw::from_vec(value(time)) }
}

fn all(store: &Store) -> Vec<(Vec<u8>, i64)> {
    let all = store.range(&[], &[u8::MAX; 40], usize::MAX).expect("readable");
    all.into_iter().map(|(key, entry)| (key.to_vec(), entry.time)).collect()
}

fn keys(store: &Store) -> Vec<Vec<u8>> {
    all(store).into_iter().map(|(key, _)| key).collect()
}

fn raw(bytes: &[u8]) -> Raw {
    Raw::from(bytes)
}

#[test]
fn uncommitted_changes_are_rolled_back() {
    let mut store = Store::new(StoreOptions::new(Kind::Buffer));
    put(&mut store, b"a", 1);
    put(&mut store, b"b", 2);
    assert_eq!(store.changes().expect("in memory").len(), 2);
    store.commit();
    store.see(9);
    put(&mut store, b"a", 5);
    put(&mut store, b"a", 6);
    store.remove(b"b");
    put(&mut store, b"c", 7);
    assert_eq!(store.between(0, 9), [(raw(b"a"), entry(6)), (raw(b"c"), entry(7))]);
    assert_eq!(store.committed(b"a"), Ok(Some(entry(1))));
    store.roll_back();
    assert_eq!(store.see(0), (-1, 0));
    assert_eq!(store.between(0, 9), [(raw(b"a"), entry(1)), (raw(b"b"), entry(2))]);
    assert_eq!(keys(&store), [b"a", b"b"]);
    assert_eq!(store.changes(), Ok(Vec::new()));
}

#[test]
fn a_commit_gives_each_changed_key_once_and_drops_old_windows() {
    let shape = StoreOptions::new(Kind::Windows { retention: 10 });
    let mut store = Store::new(shape);
    for start in [0, 5, 11] {
        put(&mut store, &window_key(b"a", start, 0), start);
        put(&mut store, &window_key(b"a", start, 0), start + 1);
    }
    let changes = store.changes().expect("in memory");
    store.commit();
    assert_eq!(changes.len(), 3);
    assert_eq!(changes[0].now, Some(entry(1)));
    assert_eq!(keys(&store), [5, 11].map(|start| window_key(b"a", start, 0).to_vec()));
    let mut other = Store::new(shape.sorted());
    for Changed { key, now, .. } in changes {
        other.restore(&key, now.as_ref().map(|now| (now.time, &now.value[..])));
    }
    assert_eq!(other.see(0), (12, 12));
    other.roll_back();
    let windows = other.windows(b"a", 0, 100).expect("in memory");
    assert!(windows.into_iter().map(|(start, _)| start).eq([5, 11]));
}

#[test]
fn a_window_scan_excludes_keys_that_share_the_prefix() {
    let mut store = Store::new(StoreOptions::new(Kind::Windows { retention: 100 }).sorted());
    for key in [&b"a"[..], b"a\0\0\0\0\0\0\0\x05", b"", b"b"] {
        put(&mut store, &window_key(key, 5, 1), 5);
        put(&mut store, &window_key(key, 5, 2), 5);
        put(&mut store, &window_key(key, 7, 3), 7);
    }
    let starts = |from, to| -> Vec<i64> {
        let windows = store.windows(b"a", from, to).expect("in memory");
        windows.into_iter().map(|(start, _)| start).collect()
    };
    assert_eq!(starts(0, 9), [5, 5, 7]);
    assert_eq!(starts(6, 7), [7]);
    assert_eq!(starts(8, 7), [0; 0]);
    assert_eq!(store.range(b"b", b"a", 9), Ok(Vec::new()));
}

#[test]
fn a_key_expires_when_unchanged_for_the_retention_time() {
    let mut store = Store::new(StoreOptions::new(Kind::Keys { kept: Some(10) }));
    put(&mut store, b"a", 1);
    put(&mut store, b"b", 1);
    put(&mut store, b"a", 9);
    store.commit();
    put(&mut store, b"c", 15);
    assert_eq!(store.get(b"b"), Ok(None), "also before it is swept out");
    store.commit();
    assert_eq!(keys(&store), [b"a", b"c"]);
    put(&mut store, b"c", 40);
    store.commit();
    assert_eq!(keys(&store), [b"c"]);
}

/// A state store under test, with plain maps of the current and the committed entries that the
/// store is expected to hold.
struct Compared {
    store: Store,
    model: BTreeMap<Vec<u8>, i64>,
    committed: BTreeMap<Vec<u8>, i64>,
}

impl Compared {
    fn check(&mut self, key: &[u8]) {
        let found = self.store.get(key).expect("readable").map(|entry| entry.time);
        assert_eq!(found, self.model.get(key).copied(), "{key:?}");
        let found = self.store.committed(key).expect("readable").map(|entry| entry.time);
        assert_eq!(found, self.committed.get(key).copied(), "committed {key:?}");
    }

    fn save(&mut self, offset: i64) {
        let afterwards =
            if offset % 3 == 0 { AfterSave::OnDiskOnly } else { AfterSave::InMemoryToo };
        let (keyspace, changes, counters) =
            self.store.unsaved(afterwards).expect("it has a drawer");
        let snapshot = Snapshot { offset, counters, ..Snapshot::default() };
        keyspace.write(changes, &snapshot, || ()).expect("written");
    }
}

#[test]
fn a_store_matches_the_model_with_entries_in_memory_or_on_disk() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut seed = 7_u64;
    let mut below = |bound: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % bound
    };
    for (name, is_sorted) in [("hashed-0", false), ("sorted-0", true)] {
        let kind = Kind::Keys { kept: None };
        let shape =
            if is_sorted { StoreOptions::new(kind).sorted() } else { StoreOptions::new(kind) };
        let state_db = StateDb::open(&OsDisk, folder.path(), CACHES)
            .unwrap_or_else(|error| panic!("{error:?}"));
        let mut it = Compared {
            store: Store::new(shape),
            model: BTreeMap::new(),
            committed: BTreeMap::new(),
        };
        it.store.open(state_db.keyspace(name, kind).expect("a drawer"), None, 0).expect("opens");
        for round in 0..400 {
            for _ in 0..below(8) {
                let key = format!("key-{}", below(60)).into_bytes();
                if below(3) == 0 {
                    it.store.remove(&key);
                    it.model.remove(&key);
                } else {
                    put(&mut it.store, &key, round);
                    it.model.insert(key.clone(), round);
                }
                it.check(&key);
            }
            if below(4) == 0 {
                it.store.roll_back();
                it.model = it.committed.clone();
            } else {
                it.store.commit();
                it.committed = it.model.clone();
                if below(6) == 0 {
                    it.save(round);
                }
                if below(3) == 0 {
                    it.store.shrink();
                }
            }
            it.check(format!("key-{}", below(60)).as_bytes());
            let expected: Vec<_> =
                it.model.iter().map(|(key, time)| (key.clone(), *time)).collect();
            assert_eq!(all(&it.store), expected, "round {round}");
        }
        put(&mut it.store, b"last", 400);
        it.store.commit();
        it.committed.insert(b"last".to_vec(), 400);
        it.save(400);
        drop(it.store);
        drop(state_db);

        // Another process reads the same contents, whether or not they fit in memory.
        let state_db = StateDb::open(&OsDisk, folder.path(), CACHES)
            .unwrap_or_else(|error| panic!("{error:?}"));
        for bytes_max in [0, usize::MAX] {
            let keyspace = state_db.keyspace(name, kind).expect("a drawer");
            let snapshot = keyspace.snapshot().expect("readable").expect("written");
            assert_eq!(snapshot.offset, 400);
            let mut store = Store::new(shape);
            store.open(keyspace, Some(&snapshot), bytes_max).expect("opens");
            assert_eq!(store.is_partly_out, bytes_max == 0);
            let expected: Vec<_> = it.committed.clone().into_iter().collect();
            assert_eq!(all(&store), expected);
            assert_eq!(store.range(&[], b"key-2", 2).expect("readable").len(), 2);
        }
    }
}

/// Creates an empty state store that can write its entries to the on-disk database `state_db`.
fn with_keyspace(state_db: &StateDb, kind: Kind) -> Store {
    let mut store = Store::new(StoreOptions::new(kind));
    store.open(state_db.keyspace("a-0", kind).expect("a drawer"), None, 0).expect("opens");
    store
}

fn save(store: &mut Store, afterwards: AfterSave) {
    store.commit();
    let (keyspace, changes, counters) = store.unsaved(afterwards).expect("a keyspace");
    keyspace.write(changes, &Snapshot { counters, ..Snapshot::default() }, || ()).expect("written");
}

#[test]
fn only_a_key_that_was_saved_leaves_a_tombstone() {
    let folder = tempfile::tempdir().expect("a folder");
    let state_db = StateDb::open(&OsDisk, folder.path(), CACHES).expect("it opens");
    let mut store = with_keyspace(&state_db, Kind::Keys { kept: None });
    put(&mut store, b"saved", 1);
    save(&mut store, AfterSave::InMemoryToo);
    put(&mut store, b"unsaved", 2);
    store.commit();

    store.remove(b"saved");
    store.remove(b"unsaved");
    store.commit();
    assert!(store.slots.get(b"saved").is_some());
    assert!(store.slots.get(b"unsaved").is_none());
}

#[test]
fn a_range_is_scanned_in_memory_until_its_entries_are_evicted() {
    let folder = tempfile::tempdir().expect("a folder");
    let state_db = StateDb::open(&OsDisk, folder.path(), CACHES).expect("it opens");
    let mut store = with_keyspace(&state_db, Kind::Keys { kept: None });
    put(&mut store, b"a1", 1);
    save(&mut store, AfterSave::OnDiskOnly);
    put(&mut store, b"b1", 2);
    save(&mut store, AfterSave::InMemoryToo);

    assert_eq!(store.range(b"a", b"b", 9), Ok(vec![(raw(b"a1"), entry(1))]));
    assert_eq!(store.range(b"b", b"c", 9), Ok(vec![(raw(b"b1"), entry(2))]));
    assert!(store.resident.contains(b"b", b"c") && !store.resident.contains(b"a", b"b"));

    store.shrink();
    store.shrink();
    assert!(store.slots.is_empty());
    assert_eq!(store.range(b"b", b"c", 9), Ok(vec![(raw(b"b1"), entry(2))]));
}

#[test]
fn a_window_that_opens_and_closes_within_one_commit_is_not_logged() {
    let mut store = Store::new(StoreOptions::new(Kind::Windows { retention: 10 }).timed(true));
    store.load_watermark(None);
    for start in [0, 20] {
        put(&mut store, &window_key(b"a", start, 0), start);
    }
    assert_eq!(store.changelog().expect("in memory").len(), 2);

    store.advance_watermark(20);
    let logged = store.changelog().expect("in memory").into_iter().map(|(key, _)| key);
    assert!(logged.eq([&window_key(b"a", 20, 0)[..]]));
}

#[test]
fn a_restore_that_spills_to_disk_keeps_the_last_value_of_each_key() {
    let folder = tempfile::tempdir().expect("a folder");
    let state_db = StateDb::open(&OsDisk, folder.path(), CACHES).expect("it opens");
    let mut store = with_keyspace(&state_db, Kind::Keys { kept: Some(1_000_000) });
    let mut model = BTreeMap::new();
    for time in 0..3_500_i64 {
        // Some keys recur often. Most have their last change in an earlier file.
        let key =
            raw(format!("key-{}", if time % 2 == 0 { time % 74 } else { time / 4 }).as_bytes());
        let length = if time % 499 == 0 { 40_000 } else { time % 300 };
        let value: Raw = value(time).into_iter().cycle().take(length as usize).collect();
        let entry = (time % 7 != 0).then_some(Entry { time, value });
        store.restore(&key, entry.as_ref().map(|entry| (time, &entry.value[..])));
        model.insert(key, entry);
        if time % 1_000 == 999 {
            assert!(store.bytes() > 100_000, "what waits is counted");
            let (keyspace, changes, counters) =
                store.unsaved(AfterSave::OnDiskOnly).expect("a drawer");
            assert_eq!(matches!(changes, Changes::RestoreBuffer(_)), time > 1_000);
            assert_eq!((counters, store.bytes()), ([time, time, 0], 0));
            keyspace.write(changes, &Snapshot::default(), || ()).expect("written");
        }
    }
    store.end_restore();
    let expected: Vec<_> =
        model.into_iter().filter_map(|(key, entry)| Some((key, entry?))).collect();
    assert!(store.range(&[], KEYS_END, usize::MAX) == Ok(expected));
}

#[test]
fn the_snapshot_timestamp_of_an_idle_store_is_renewed_periodically() {
    let folder = tempfile::tempdir().expect("a folder");
    let state_db = StateDb::open(&OsDisk, folder.path(), CACHES).expect("it opens");
    let mut store = with_keyspace(&state_db, Kind::Keys { kept: None });
    put(&mut store, b"a", 1);
    store.commit();
    let due = 5 + state_db::RENEWAL_MS;
    for (wall_ms, dated) in [(5, 5), (due - 1, 5), (due, due), (due + 1, due)] {
        let (keyspace, changes, counters) = store.unsaved(AfterSave::OnDiskOnly).expect("a drawer");
        let snapshot = Snapshot { wall_ms, counters, mirrored_end: Some(7), ..Snapshot::default() };
        keyspace.write(changes, &snapshot, || ()).expect("written");
        assert_eq!(keyspace.snapshot(), Ok(Some(Snapshot { wall_ms: dated, ..snapshot })));
    }
    assert_eq!(keys(&store), [b"a"]);
}

#[test]
fn the_copy_of_a_mirror_drops_only_the_windows_that_its_changelog_has_lost() {
    let folder = tempfile::tempdir().expect("a folder");
    let state_db = StateDb::open(&OsDisk, folder.path(), CACHES).expect("it opens");
    let kind = Kind::Windows { retention: 10 };
    let mut offset = 0;
    let mut copy = |starts: &[i64]| {
        let mut store = with_keyspace(&state_db, kind);
        for &start in starts {
            store.restore(&window_key(b"a", start, 0), Some((start + 5, &b"1"[..])));
            offset += 1;
        }
        let (keyspace, changes, _) = store.unsaved(AfterSave::OnDiskOnly).expect("a keyspace");
        let snapshot = Snapshot { offset, ..Snapshot::default() };
        keyspace.write(changes, &snapshot, || ()).expect("written");
    };
    let keyspace = state_db.keyspace("a-0", kind).expect("a keyspace");
    let windows_at = |log_start: i64| -> Vec<i64> {
        keyspace.expire_trimmed(log_start).expect("readable");
        let keys = keyspace.range(&[], KEYS_END).map(|it| it.expect("readable").0);
        keys.map(|key| window_of(&key).expect("a window").1).collect()
    };

    copy(&[0, 10]);
    assert_eq!(windows_at(0), [0, 10]);
    copy(&[10, 20]);
    assert_eq!(windows_at(0), [0, 10, 20]);
    // The record at offset 1 is gone, but its window has a later one.
    assert_eq!(windows_at(2), [10, 20]);

    copy(&[20]);
    assert_eq!(windows_at(4), [20]);
    copy(&[15]);
    assert_eq!(windows_at(4), [15, 20], "a late record opens an earlier window");
}

#[test]
fn corrupt_files_are_an_error_or_discarded() {
    let folder = tempfile::tempdir().expect("a folder");
    let kind = Kind::Keys { kept: None };
    let open = || {
        StateDb::open(&OsDisk, folder.path(), NO_CACHES).unwrap_or_else(|error| panic!("{error:?}"))
    };
    let state_db = open();
    assert!(matches!(StateDb::open(&OsDisk, folder.path(), NO_CACHES), Err(OpenError::Taken)));
    let keyspace = state_db.keyspace("a-0", kind).expect("a drawer");
    let write = |keyspace: &Keyspace| {
        let changes =
            (0..3_000_i64).map(|number| (raw(&number.to_be_bytes()), Some(entry(number))));
        let changes = Changes::Sorted(changes.collect());
        keyspace.write(changes, &Snapshot::default(), || ()).expect("written");
    };
    write(&keyspace);
    drop((keyspace, state_db));

    let mut files = vec![folder.path().to_owned()];
    let mut damaged = 0;
    while let Some(path) = files.pop() {
        if path.is_dir() {
            let found = std::fs::read_dir(&path).expect("readable");
            files.extend(found.map(|file| file.expect("readable").path()));
        } else if path.components().any(|part| part.as_os_str() == "tables") {
            let mut bytes = std::fs::read(&path).expect("readable");
            let middle = bytes.len() / 4;
            bytes[middle..middle + 64].fill(0xaa);
            std::fs::write(&path, bytes).expect("written");
            damaged += 1;
        }
    }
    assert!(damaged > 0, "no tables were found");
    let state_db = open();
    let keyspace = state_db.keyspace("a-0", kind).expect("a drawer");
    let mut store = Store::new(StoreOptions::new(kind));
    let read = match keyspace.snapshot() {
        Ok(Some(snapshot)) => store.open(keyspace.clone(), Some(&snapshot), usize::MAX),
        Ok(None) => Ok(()),
        Err(error) => Err(error),
    };
    assert!(read.is_err() || store.bytes() == 0, "damage went unseen");
    drop((keyspace, store));

    // Writes after the keyspace was emptied survive a reopen.
    let keyspace = state_db.empty_keyspace("a-0", kind).expect("emptied");
    assert_eq!(keyspace.snapshot(), Ok(None));
    write(&keyspace);
    drop((keyspace, state_db));
    let keyspace = open().keyspace("a-0", kind).expect("a drawer");
    assert_eq!(keyspace.snapshot(), Ok(Some(Snapshot::default())));
}
