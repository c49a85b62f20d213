//! Writers that are faster than the disk, and threads that hang.

use std::{fs, thread, time::Duration};

use aether_store::{Batch, CommitError, Durability, Faults, Keyspace, Options, Store, WriteError};

use crate::{chain, open};

fn put(keyspace: &Keyspace, key: u32, value: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.put(keyspace, key.to_be_bytes(), value);
    batch
}

/// Regression test: while a write buffer was full, each commit sent the engine's thread a message,
/// and the thread deadlocked once a thousand were queued.
#[test]
fn thousands_of_small_commits_while_tables_are_merged_dont_stop_the_engine() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { write_buffer: 4 << 10, ..Options::default() };
    let store = Store::open(folder.path(), options).unwrap();
    let keyspace = store.keyspace("k").unwrap();
    for round in 0..20_u32 {
        let tickets: Vec<_> = (0..1000)
            .map(|n| {
                let key = (round * 1000 + n).wrapping_mul(2_654_435_761);
                store.commit(put(&keyspace, key, &[7; 100]), Durability::Buffered)
            })
            .collect();
        tickets.into_iter().for_each(|ticket| ticket.wait().unwrap());
    }
    assert_eq!(keyspace.range::<&[u8]>(..).count(), 20_000);
    // Everything but the write buffer has been flushed, and the journals are deleted.
    keyspace.merge().unwrap();
    assert!(keyspace.disk_bytes() > 0);
}

/// Keyspaces in the first format were configured for the engine to flush and compact itself.
#[test]
fn a_folder_of_the_first_format_is_taken_over() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    drop(Store::open(&data, Options::default()).unwrap().keyspace("other").unwrap());
    {
        let engine = fjall::Database::builder(data.join("engine")).open().unwrap();
        let made = || fjall::KeyspaceCreateOptions::default().max_memtable_size(1 << 10);
        engine.keyspace("k", made).unwrap();
    }
    fs::remove_file(data.join("CLOSED")).unwrap();
    fs::write(data.join("FORMAT"), "aether store 1\n").unwrap();
    for round in 0..3_u32 {
        let store = Store::open(&data, Options::default()).unwrap();
        assert_eq!(fs::read_to_string(data.join("FORMAT")).unwrap(), "aether store 2\n");
        let keyspace = store.keyspace("k").unwrap();
        for n in 0..2000 {
            let batch = put(&keyspace, round * 2000 + n, &[7; 100]);
            drop(store.commit(batch, Durability::Buffered));
        }
        store.commit(Batch::new(), Durability::Synced).wait().unwrap();
        assert_eq!(keyspace.disk_bytes(), 0, "the engine wrote a table by itself");
        assert_eq!(keyspace.range::<&[u8]>(..).count() as u32, (round + 1) * 2000);
    }
}

#[test]
fn a_merge_keeps_the_newest_of_each_key_while_others_are_written() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { write_buffer: 16 << 10, ..Options::default() };
    let store = Store::open(folder.path(), options).unwrap();
    let keyspace = store.keyspace("k").unwrap();
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in 0..40_u8 {
                for key in 0..500 {
                    let batch = put(&keyspace, key, &[round; 64]);
                    drop(store.commit(batch, Durability::Buffered));
                }
                store.commit(Batch::new(), Durability::Buffered).wait().unwrap();
            }
        });
        while !writer.is_finished() {
            keyspace.merge().unwrap();
        }
    });
    keyspace.merge().unwrap();
    let values: Vec<_> = keyspace.range::<&[u8]>(..).map(|row| row.unwrap().1).collect();
    assert_eq!(values.len(), 500);
    assert!(values.iter().all(|value| **value == [39; 64]));
}

#[test]
fn a_commit_that_hangs_fails_in_time_and_so_do_all_behind_it() {
    for stall in [Faults::stall, Faults::stall_tables] {
        let folder = tempfile::tempdir().unwrap();
        // A slow disk may take longer for this commit than the store below would wait.
        let (store, _) = open(folder.path());
        let first = put(&store.keyspace("k").unwrap(), 1, b"v");
        store.commit(first, Durability::Synced).wait().unwrap();
        drop(store);
        let faults = Faults::with_patience(Duration::from_millis(600));
        let options = Options { faults: Some(faults.clone()), ..Options::default() };
        let store = Store::open(folder.path(), options).unwrap();
        let (keyspace, log) = (store.keyspace("k").unwrap(), store.log_apart("votes").unwrap().log);
        stall(&faults);
        // Large enough to make the store check on flush progress.
        let large = vec![7; 1 << 20];
        let hangs = store.commit(put(&keyspace, 2, &large), Durability::Synced);
        let behind: Vec<_> =
            (3..9).map(|n| store.commit(put(&keyspace, n, b"v"), Durability::Synced)).collect();
        for ticket in [hangs].into_iter().chain(behind) {
            let error = ticket.wait().unwrap_err();
            let CommitError::Poisoned { cause } = &error else { panic!("{error:?}") };
            assert!(matches!(**cause, WriteError::Hangs { .. }), "{}", chain(&error));
        }
        assert!(store.health().is_err());
        store.commit(put(&keyspace, 10, b"v"), Durability::Synced).wait().unwrap_err();
        assert!(keyspace.get(&2_u32.to_be_bytes()).unwrap().is_none(), "it isn't acknowledged");
        let ending = store.ending();
        drop((store, keyspace, log));
        assert!(ending.wait(Duration::from_secs(30)));
        Store::open(folder.path(), Options::default()).unwrap();
    }
}

#[test]
fn what_waits_for_space_is_written_once_there_is_some_and_keeps_its_place() {
    let folder = tempfile::tempdir().unwrap();
    let (store, faults) = open(folder.path());
    let keyspace = store.keyspace("k").unwrap();
    let patient = |key, value| {
        let mut batch = put(&keyspace, key, value);
        batch.wait_for_room();
        store.commit(batch, Durability::Synced)
    };
    faults.fill_disk(0);
    let first = patient(1, b"first");
    let refused = store.commit(put(&keyspace, 1, b"refused"), Durability::Synced);
    let second = patient(1, b"second");
    let error = refused.wait().unwrap_err();
    assert!(matches!(error, CommitError::DiskFull { .. }), "{error:?}");
    assert!(matches!(store.check_room(1), Err(CommitError::DiskFull { .. })));
    store.health().unwrap();
    assert_eq!(keyspace.get(&1_u32.to_be_bytes()).unwrap(), None);
    faults.free_disk();
    first.wait().unwrap();
    second.wait().unwrap();
    assert_eq!(keyspace.get(&1_u32.to_be_bytes()).unwrap().as_deref(), Some(&b"second"[..]));
    store.check_room(1).unwrap();

    // A closing store doesn't wait for disk space.
    faults.fill_disk(0);
    let lost = patient(2, b"lost");
    drop((store, keyspace));
    assert!(matches!(lost.wait().unwrap_err(), CommitError::DiskFull { .. }));
}
