//! Tests that search the journals' bytes and the tables' decompressed rows.

use std::{path::Path, thread, time::Duration};

use super::*;
use crate::{DamagedStore, Faults, OpenError, Options, files::FileExt as _, journal};

const SECRET: &[u8] = b"a secret";

fn open(folder: &Path) -> (Store, Faults) {
    let faults = Faults::new();
    let options = Options { faults: Some(faults.clone()), ..Options::default() };
    (Store::open(folder, options).unwrap(), faults)
}

fn write(store: &Store, keyspace: &str, key: &[u8], value: Option<&[u8]>) {
    let keyspace = store.keyspace(keyspace).unwrap();
    let mut batch = Batch::new();
    match value {
        Some(value) => batch.put(&keyspace, key, value),
        None => batch.remove(&keyspace, key),
    };
    store.commit(batch, Durability::Synced).wait().unwrap();
}

/// Leaves the secret as a key and as a value, in a table and in the journal.
fn fill(store: &Store) {
    write(store, "rows", SECRET, Some(b"named"));
    write(store, "rows", b"kept", Some(SECRET));
    store.keyspace("rows").unwrap().engine.rotate_memtable_and_wait().unwrap();
    write(store, "other", b"kept", Some(b"plain"));
    write(store, "rows", b"kept", Some(&SECRET.repeat(100)));
    write(store, "rows", b"kept", Some(b"plain"));
    write(store, "rows", SECRET, None);
}

fn assert_rows(store: &Store) {
    for name in ["rows", "other"] {
        let rows = store.keyspace(name).unwrap().prefix(b"").map(Result::unwrap);
        let rows: Vec<_> = rows.map(|(key, value)| [&key[..], &value[..]].concat()).collect();
        assert_eq!(rows, [b"keptplain"], "{name}");
    }
}

fn erase(store: &Store) -> Result<(), EraseError> {
    let mut polls = 0..6_000;
    store.erase(&[&store.keyspace("rows").unwrap()], &mut || {
        thread::sleep(Duration::from_millis(10));
        polls.next().is_some()
    })
}

fn is_erased(store: &Store) -> bool {
    let has_secret = |bytes: &[u8]| bytes.windows(SECRET.len()).any(|part| part == SECRET);
    let keyspace = store.keyspace("rows").unwrap();
    let version = keyspace.engine.tree.current_version();
    let mut rows = version.iter_tables().flat_map(|table| table.iter()).map(Result::unwrap);
    !rows.any(|row| has_secret(&row.key.user_key) || has_secret(&row.value))
        && table_files(&keyspace).unwrap().len() == version.table_count()
        && !has_secret(&journal::read(&store.path().join("engine/0.jnl")).unwrap())
}

#[test]
fn old_rows_leave_new_and_reopened_journals_and_later_writes_survive() {
    let folder = tempfile::tempdir().unwrap();
    for life in 0..4_u8 {
        let (store, faults) = open(folder.path());
        assert_eq!(store.trimmed(), 0);
        assert_eq!(store.keyspace("later").unwrap().prefix(b"").count(), usize::from(life) * 2);
        for round in 0..if life < 3 { 2 } else { 0 } {
            fill(&store);
            assert!(!is_erased(&store));
            erase(&store).unwrap();
            assert!(is_erased(&store));
            write(&store, "later", &[life, round], Some(b""));
        }
        assert_rows(&store);
        if life != 1 {
            faults.crash(0);
        }
    }
}

#[test]
fn only_snapshots_of_the_keyspace_hold_an_erasure_up() {
    let store = Store::temporary(Options::default()).unwrap();
    let [rows, other] = ["rows", "other"].map(|name| store.keyspace(name).unwrap());
    write(&store, "rows", b"kept", Some(SECRET));
    write(&store, "other", b"kept", Some(b"old"));
    let whole = store.snapshot();
    let part = store.snapshot_of(&[&other]);
    fill(&store);
    assert!(matches!(store.erase(&[&rows], &mut || false), Err(EraseError::InUse { .. })));
    assert_eq!(&*whole.get(&rows, b"kept").unwrap().unwrap(), SECRET);
    drop(whole);
    erase(&store).unwrap();
    assert!(is_erased(&store));
    assert_eq!(&*part.get(&other, b"kept").unwrap().unwrap(), b"old");
}

#[test]
fn a_crash_while_the_journal_is_blanked_loses_nothing() {
    type Crash = fn(&fs::File);
    let crashes: [Crash; 4] = [
        |journal| journal.set_len(0).unwrap(),
        |journal| journal.set_len(512).unwrap(),
        |journal| journal.write_all_at(&[0; 512], 0).unwrap(),
        |_| {},
    ];
    for crash in crashes {
        let folder = tempfile::tempdir().unwrap();
        let (store, faults) = open(folder.path());
        fill(&store);
        store.inner.shared.blank_journals().unwrap();
        faults.crash(0);
        drop(store);
        crash(&fs::File::options().write(true).open(folder.path().join("engine/0.jnl")).unwrap());
        let (store, _) = open(folder.path());
        assert_rows(&store);
        erase(&store).unwrap();
        assert!(is_erased(&store));
    }
}

#[test]
fn a_blanked_journal_that_loses_its_synced_end_is_refused_and_repaired() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let path = data.join("engine/0.jnl");
    let (store, faults) = open(&data);
    fill(&store);
    erase(&store).unwrap();
    let blank = journal::read(&path).unwrap();
    write(&store, "other", b"lost", Some(b""));
    faults.crash(0);
    drop(store);
    fs::write(path, blank).unwrap();
    assert!(matches!(Store::open(&data, Options::default()), Err(OpenError::Damaged { .. })));
    let damaged = DamagedStore::open(&data, &Options::default()).unwrap();
    let copy = Store::temporary(Options::default()).unwrap();
    damaged.copy(&copy, &[]).unwrap();
    assert!(damaged.is_whole(&copy, "other", b""));
    assert_rows(&copy);
}

#[test]
#[ignore = "long: fills several journals"]
fn erasures_between_heavy_writes_and_crashes_lose_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let mut written = 0_u32;
    for batches in [250, 20, 250, 0] {
        let (store, faults) = open(folder.path());
        let bulk = store.keyspace("bulk").unwrap();
        assert_eq!(bulk.prefix(b"").count(), written as usize);
        let mut write_bulk = |batches| {
            for _ in 0..batches {
                let mut batch = Batch::new();
                for _ in 0..100 {
                    batch.put(&bulk, written.to_be_bytes(), &[7; 3000]);
                    written += 1;
                }
                store.commit(batch, Durability::Synced).wait().unwrap();
            }
        };
        fill(&store);
        write_bulk(batches);
        thread::scope(|scope| {
            scope.spawn(|| (0..3).for_each(|_| erase(&store).unwrap()));
            write_bulk(50);
        });
        assert_rows(&store);
        faults.crash(0);
    }
}

#[test]
fn a_clean_shutdown_leaves_no_long_journal_to_replay() {
    let folder = tempfile::tempdir().unwrap();
    let rows = crate::writer::MAX_JOURNALS_AT_CLOSE as usize / 2_000 + 1;
    for life in 0..3 {
        let (store, _) = open(folder.path());
        let keyspace = store.keyspace("many").unwrap();
        assert_eq!(keyspace.prefix(b"").count(), life * rows);
        assert!(keyspace.engine.tree.active_memtable().len() <= 1, "rows were replayed");
        let mut batch = Batch::new();
        for row in life * rows..(life + 1) * rows {
            batch.put(&keyspace, row.to_be_bytes(), &[1; 2_000]);
        }
        store.commit(batch, Durability::Buffered).wait().unwrap();
    }
}

#[test]
fn a_quiet_store_keeps_its_old_writes_when_its_journal_is_destroyed() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let path = data.join("engine/0.jnl");
    let faults = Faults::new();
    faults.set_journal_age(Duration::from_millis(150));
    let options = Options { faults: Some(faults.clone()), ..Options::default() };
    let store = Store::open(&data, options).unwrap();
    fill(&store);
    let has_only_anchor = || {
        let journal = journal::read(&path).unwrap();
        let has = |bytes: &[u8]| journal.windows(bytes.len()).any(|part| part == bytes);
        has(ANCHOR) && !has(SECRET)
    };
    assert!((0..6_000).any(|_| {
        thread::sleep(Duration::from_millis(10));
        has_only_anchor()
    }));
    write(&store, "other", b"lost", Some(b"too young"));
    faults.crash(0);
    drop(store);
    let journal = journal::read(&path).unwrap();
    let young = journal.windows(9).position(|part| part == b"too young");
    let file = fs::File::options().write(true).open(&path).unwrap();
    file.write_all_at(&[0xaa; 9], young.unwrap_or_default() as u64).unwrap();
    let damaged = DamagedStore::open(&data, &Options::default()).unwrap();
    let copy = Store::temporary(Options::default()).unwrap();
    damaged.copy(&copy, &[]).unwrap();
    assert!(damaged.is_whole(&copy, "rows", b""));
    assert!(copy.keyspace("rows").unwrap().get(b"kept").unwrap().is_some());
}
