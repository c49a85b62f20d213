//! Logs in a store.

use std::fs;

use aether_store::{Batch, DamagedStore, Durability, Log, LogError, Options, Position, Store};

use crate::open;

fn append(store: &Store, log: &Log, record: &[u8]) {
    let mut batch = Batch::new();
    batch.append(log, record);
    store.commit(batch, Durability::Synced).wait().unwrap();
}

fn rewrite(store: &Store, log: &Log, records: &[&[u8]]) -> bool {
    let mut batch = Batch::new();
    batch.rewrite(log, records.iter().map(|record| record.to_vec()).collect());
    store.commit(batch, Durability::Synced).wait().is_ok()
}

#[test]
fn records_come_back_in_order() {
    let folder = tempfile::tempdir().unwrap();
    let (store, _) = open(folder.path());
    let opened = store.log("votes").unwrap();
    assert!(opened.records.is_empty() && opened.truncated == 0);
    for record in [&b"one"[..], b"", b"three"] {
        append(&store, &opened.log, record);
    }
    drop((store, opened));
    let (store, _) = open(folder.path());
    let opened = store.log("votes").unwrap();
    assert_eq!(opened.records, [&b"one"[..], b"", b"three"]);
    append(&store, &opened.log, b"four");
    let again = store.log("votes").unwrap();
    assert_eq!(again.records.len(), 4, "an open log is read again");
    append(&store, &again.log, b"five");
    append(&store, &opened.log, b"six");
    drop((store, opened, again));
    let (store, _) = open(folder.path());
    assert_eq!(store.log("votes").unwrap().records[3..], [&b"four"[..], b"five", b"six"]);
}

#[test]
fn a_rewrite_replaces_all_records_and_goes_on() {
    let folder = tempfile::tempdir().unwrap();
    let (store, faults) = open(folder.path());
    let log = store.log("votes").unwrap().log;
    append(&store, &log, b"old");
    let mut batch = Batch::new();
    batch.append(&log, b"lost").rewrite(&log, vec![b"new".to_vec()]).append(&log, b"newer");
    store.commit(batch, Durability::Buffered).wait().unwrap();
    faults.crash(0);
    drop((store, log));
    let (store, faults) = open(folder.path());
    let opened = store.log("votes").unwrap();
    assert_eq!(opened.records, [b"new"], "a rewrite is synced, what follows is only buffered");

    append(&store, &opened.log, b"more");
    faults.fail_next_sync();
    assert!(!rewrite(&store, &opened.log, &[b"never"]));
    drop((store, opened));
    let (store, _) = open(folder.path());
    assert_eq!(store.log("votes").unwrap().records, [&b"new"[..], b"more"]);
}

#[test]
fn appends_to_a_preallocated_log_overwrite_its_zeros() {
    let folder = tempfile::tempdir().unwrap();
    let (store, faults) = open(folder.path());
    let log = store.log_apart("votes").unwrap().log;
    let mut batch = Batch::new();
    batch.preallocate(&log, vec![b"one".to_vec()]).append(&log, b"two");
    store.commit(batch, Durability::Synced).wait().unwrap();
    let len = || folder.path().join("logs/votes.log").metadata().unwrap().len();
    let allocated = len();
    append(&store, &log, b"three");
    assert_eq!(len(), allocated);
    assert_eq!(store.cut().unwrap().files[0].1.limit(), 4 * 24 + 11, "a cut has no zeros");

    faults.leave_zeros();
    faults.crash(0);
    drop((store, log));
    let opened = open(folder.path()).0.log_apart("votes").unwrap();
    assert_eq!(opened.records, [&b"one"[..], b"two", b"three"]);
    assert_eq!(opened.truncated, 0);
}

#[test]
fn a_file_cut_short_and_a_file_with_zeros_are_torn() {
    let folder = tempfile::tempdir().unwrap();
    let (store, _) = open(folder.path());
    let log = store.log("votes").unwrap().log;
    append(&store, &log, b"one");
    append(&store, &log, b"two");
    drop((store, log));
    let path = folder.path().join("logs/votes.log");
    let whole = fs::read(&path).unwrap();
    let zeros = [&whole[..], &[0; 100]].concat();
    for (bytes, records, truncated) in [(&whole[..whole.len() - 1], 1, 26), (&zeros, 2, 100)] {
        fs::write(&path, bytes).unwrap();
        let (store, _) = open(folder.path());
        if records == 1 {
            assert!(matches!(
                store.log("votes"),
                Err(LogError::Shortened { end: 51, synced: 78, .. })
            ));
        }
        store.accept_shortened("votes").unwrap();
        let opened = store.log("votes").unwrap();
        assert_eq!((opened.records.len(), opened.truncated), (records, truncated));
        append(&store, &opened.log, b"three");
        drop((store, opened));
        let (store, _) = open(folder.path());
        assert_eq!(store.log("votes").unwrap().records.last().unwrap(), b"three");
    }
}

#[test]
fn a_log_of_a_newer_format_or_another_name_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (store, _) = open(folder.path());
    store.log("votes").unwrap();
    let path = folder.path().join("logs/votes.log");
    fs::copy(&path, folder.path().join("logs/tips.log")).unwrap();
    assert!(matches!(store.log("tips"), Err(LogError::Corrupt { offset: 0, .. })));
    let mut bytes = fs::read(&path).unwrap();
    bytes[7] = 3;
    fs::write(&path, bytes).unwrap();
    drop(store);
    let (store, _) = open(folder.path());
    assert!(matches!(store.log("votes"), Err(LogError::Newer { version: 3, .. })));
    // A flipped bit looks the same.
    assert!(store.log("votes").unwrap_err().to_string().contains("`aether repair`"));
}

#[test]
fn a_log_apart_waits_for_nothing_else_and_is_read_like_others() {
    let folder = tempfile::tempdir().unwrap();
    let (store, faults) = open(folder.path());
    let (votes, rows) = (store.log_apart("votes").unwrap().log, store.keyspace("k").unwrap());
    append(&store, &votes, b"one");
    // The engine's disk hangs.
    faults.stall();
    let mut batch = Batch::new();
    batch.put(&rows, b"k", b"v");
    let hangs = store.commit(batch, Durability::Synced);
    let mut batch = Batch::new();
    batch.append(&votes, b"two");
    store.commit(batch, Durability::Buffered).wait().unwrap();
    faults.resume();
    hangs.wait().unwrap();
    let again = store.log_apart("votes").unwrap();
    assert_eq!(again.records, [b"one", b"two"], "an open log is read again");
    append(&store, &again.log, b"six");
    assert!(rewrite(&store, &votes, &[b"new"]));
    append(&store, &votes, b"end");
    faults.crash(0);
    drop((store, votes, rows, again));
    let (store, faults) = open(folder.path());
    let votes = store.log_apart("votes").unwrap();
    assert_eq!(votes.records, [b"new", b"end"]);
    // A failure in a dedicated log poisons the whole store.
    faults.fail_next_sync();
    let mut batch = Batch::new();
    batch.append(&votes.log, b"lost");
    assert!(store.commit(batch, Durability::Synced).wait().is_err());
    assert!(store.health().is_err());
}

#[test]
#[should_panic(expected = "needs its own batch")]
fn what_is_for_a_log_apart_is_a_batch_of_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let (store, _) = open(folder.path());
    let (votes, tips) = (store.log_apart("votes").unwrap().log, store.log("tips").unwrap().log);
    Batch::new().append(&votes, b"a").append(&tips, b"b");
}

#[test]
fn a_segment_outlasts_rewrites_a_power_loss_and_a_repair() {
    let folder = tempfile::tempdir().unwrap();
    let (old, new) = (folder.path().join("old"), folder.path().join("new"));
    let (store, faults) = open(&old);
    let log = store.log_apart("votes").unwrap().log;
    for segment in [1, 2] {
        let mut batch = Batch::new();
        batch.roll(&log, vec![b"first".to_vec()], segment);
        store.commit(batch, Durability::Buffered).wait().unwrap();
        append(&store, &log, &[segment as u8; 9]);
    }
    assert!(rewrite(&store, &log, &[b"other"]));
    faults.crash(0);
    drop((store, log));
    let (store, _) = open(&new);
    let damaged = DamagedStore::open(&old, &Options::default()).unwrap();
    damaged.copy(&store, &[]).unwrap();
    assert_eq!(store.log("votes").unwrap().records, [b"other"]);

    let segments = store.segments("votes").unwrap();
    assert_eq!(segments.list().unwrap(), [1, 2]);
    let second = |segment| Position::start(segment).next(b"first".len()).next(9);
    let read = |segment| segments.read(second(segment), |record| Some(record.to_vec()));
    assert_eq!([read(1).unwrap(), read(2).unwrap()], [[1; 9], [2; 9]]);
    assert!(matches!(segments.read(second(1), |_| None::<()>), Err(LogError::Corrupt { .. })));
    segments.remove_below(9).unwrap();
    assert!(matches!(read(1), Err(LogError::Io { .. })) && !segments.contains(1));
    assert!(segments.contains(2), "the newest stays");
}

#[test]
fn a_segment_is_never_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    let (store, _) = open(folder.path());
    let log = store.log("votes").unwrap().log;
    let roll = |record: &[u8]| {
        let mut batch = Batch::new();
        batch.roll(&log, vec![record.to_vec()], 1);
        store.commit(batch, Durability::Synced).wait()
    };
    assert!(roll(b"one").is_ok() && roll(b"two").is_err());
    let (segments, first) =
        (store.segments("votes").unwrap(), Position::start(1).next(b"one".len()));
    assert!(segments.read(first, |record| Some(record == b"one")).unwrap());
}
