use std::{fs, path::Path};

use aether_store::{Faults, Options};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::*;
use crate::raft::{
    proto::{LogId, Payload, Stored},
    storage::{Head, KEYSPACES},
    ticket::{Invitation, Secret},
};

const SLOT: Slot = 7;

/// One replica's disk, written as the host writes it.
struct Disk {
    storage: Storage,
    journal: Journal,
    faults: Faults,
    /// 0 until the replica gets a new incarnation.
    salt: u64,
    mark: Mark,
}

impl Disk {
    fn open(folder: &Path) -> Self {
        let faults = Faults::default();
        let options = Options { faults: Some(faults.clone()), ..Options::default() };
        let storage = Storage::open(&Store::open(folder, options).unwrap()).unwrap();
        let journal = Journal::recover(&storage).unwrap();
        let record = storage.disk().unwrap();
        let (salt, mark) = record.map(|record| (record.salt, record.mark)).unwrap_or_default();
        let mut disk = Self { storage, journal, faults, salt, mark };
        if record.is_none() {
            let group = Invitation { secret: Secret([1; 16]), name: "g".into(), contacts: vec![] };
            let mut batch = Batch::new();
            disk.storage.put_group(&mut batch, SLOT, &group);
            disk.commit(batch);
            disk.apply_through(0);
        }
        disk.checkpoint();
        disk.restart();
        disk
    }

    fn commit(&self, batch: Batch) -> bool {
        self.storage.store.commit(batch, Durability::Synced).wait().is_ok()
    }

    fn append(&mut self, writes: impl IntoIterator<Item = Write>) -> bool {
        writes.into_iter().for_each(|write| self.journal.write(SLOT, write));
        self.mark.synced += 1;
        let batch = self.journal.append(&self.mark);
        self.commit(batch)
    }

    fn checkpoint(&mut self) {
        let mut batch = Batch::new();
        self.mark.synced += 1;
        self.journal.checkpoint(&self.storage, &mut batch);
        self.storage.put_mark(&mut batch, Format::Journaled, self.salt, &self.mark);
        assert!(self.commit(batch));
    }

    fn restart(&mut self) {
        let batch = self.journal.restart(&self.mark);
        assert!(self.commit(batch));
    }

    fn apply_through(&self, index: u64) {
        let mut batch = Batch::new();
        self.storage.put_head(&mut batch, SLOT, &Head { applied: base(index), ..Head::default() });
        assert!(self.commit(batch));
    }

    fn crash(self, folder: &Path) -> Self {
        self.faults.crash(0);
        drop(self);
        Self::open(folder)
    }

    fn load(&self) -> Stored {
        self.storage.load(SLOT).unwrap().0
    }

    /// Counts the entries in the engine, with any that the log's base hides.
    fn stored_entries(&self) -> usize {
        let prefix = [&[4][..], &SLOT.to_be_bytes(), &[3]].concat();
        self.storage.store.keyspace(KEYSPACES[0]).unwrap().prefix(&prefix).count()
    }
}

fn base(index: u64) -> Base {
    Base { last: LogId { term: 0, index }, ..Base::default() }
}

fn entry(time: u64, len: usize) -> Entry {
    Entry { term: 0, time, payload: Payload::Data(vec![1; len].into()) }
}

fn appends(indexes: Range<u64>, len: usize) -> impl Iterator<Item = Write> {
    indexes.map(move |index| Write::Append { index, entry: entry(index, len) })
}

#[test]
fn synced_writes_survive_crashes_between_any_steps() {
    for seed in 0..4 {
        let folder = tempfile::tempdir().unwrap();
        let mut rng = StdRng::seed_from_u64(seed);
        let mut disk = Disk::open(folder.path());
        let mut entries = Vec::new();
        let mut first = 1;
        let mut term = 0;
        for step in 0..100 {
            let end = first + entries.len() as u64;
            let index = rng.random_range(first..=end);
            match rng.random_range(0..12) {
                0 => {
                    entries.truncate(usize::try_from(index - first).unwrap());
                    disk.append([Write::Truncate(index..end)]);
                }
                1 => {
                    entries.drain(..usize::try_from(index - first).unwrap());
                    disk.append([Write::Compact { base: base(index - 1), remove: first..index }]);
                    disk.apply_through(index - 1);
                    first = index;
                }
                2 => {
                    term += 1;
                    disk.append([Write::HardState(HardState { term, vote: None })]);
                }
                3 => {
                    disk.checkpoint();
                    disk.restart();
                }
                4 => {
                    disk = disk.crash(folder.path());
                    let Stored { hard, log, .. } = disk.load();
                    let found = log.indexes().map(|index| log.entry(index).unwrap().clone());
                    assert_eq!(found.collect::<Vec<_>>(), entries, "seed {seed}");
                    assert_eq!((hard.term, log.indexes().start), (term, first), "seed {seed}");
                    assert_eq!(disk.stored_entries(), entries.len(), "seed {seed}");
                    assert_eq!(disk.salt, 0, "seed {seed}");
                }
                _ => {
                    entries.push(entry(step, 100));
                    disk.append([Write::Append { index: end, entry: entry(step, 100) }]);
                }
            }
        }
    }
}

#[test]
fn marks_survive_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(folder.path());
    let peer = PublicKey::from_bytes([3; 32]);
    let seen = Mark { run: 4, nonce: 5, synced: 6 };
    disk.journal.put_seen(peer, seen);
    disk.append([]);
    let before = disk.mark;
    let inventory = disk.crash(folder.path()).storage.inventory().unwrap();
    assert_eq!(inventory.seen[&peer], seen);
    assert_eq!(inventory.mark.unwrap().synced, before.synced + 1, "a start is one more commit");
}

#[test]
fn entries_that_are_compacted_in_time_never_reach_the_engine() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(folder.path());
    disk.append(appends(1..11, 100));
    disk.append([Write::Compact { base: base(8), remove: 1..9 }]);
    assert_eq!(disk.stored_entries(), 0);
    assert!(disk.journal.changes.replicas[&SLOT].removed.is_empty());
    disk.checkpoint();
    assert_eq!(disk.stored_entries(), 2);
}

#[test]
fn entries_are_kept_until_their_rows_are_stored() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(folder.path());
    disk.append(appends(1..11, 100));
    disk.append([Write::Compact { base: base(3), remove: 1..4 }]);
    disk.apply_through(5);
    disk.append([Write::Compact { base: base(8), remove: 4..9 }]);
    assert_eq!(disk.crash(folder.path()).load().log.indexes(), 4..11);
}

#[test]
fn a_journal_from_before_the_last_checkpoint_is_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(folder.path());
    disk.append(appends(1..4, 100));
    disk.journal.write(SLOT, Write::Truncate(2..4));
    disk.checkpoint();
    assert_eq!(disk.crash(folder.path()).load().log.indexes(), 1..2);
}

#[test]
fn a_replica_whose_journal_is_cut_short_keeps_its_state_under_a_new_incarnation() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(folder.path());
    disk.append(appends(1..4, 100));
    disk.append(appends(4..9, 1000));
    disk.apply_through(6);
    drop(disk);
    let file = folder.path().join(format!("logs/{JOURNAL}.log"));
    fs::File::options().write(true).open(file).unwrap().set_len(2000).unwrap();
    let disk = Disk::open(folder.path());
    let stored = disk.load();
    assert_eq!((stored.applied, stored.log.indexes(), disk.stored_entries()), (6, 7..7, 0));
    assert_ne!(disk.salt, 0);
}

#[test]
fn a_lost_vote_costs_the_incarnation_once_though_no_row_shows_the_loss() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join(format!("logs/{JOURNAL}.log"));
    let mut disk = Disk::open(folder.path());
    disk.append(appends(1..4, 100));
    let before = fs::read(&file).unwrap();
    disk.append([Write::HardState(HardState { term: 1, vote: None })]);
    drop(disk);
    fs::write(file, before).unwrap();
    let disk = Disk::open(folder.path());
    assert_eq!(disk.load().log.indexes(), 1..4);
    let salt = disk.salt;
    assert_ne!(salt, 0);
    assert_eq!(disk.crash(folder.path()).salt, salt);
}

#[test]
fn a_checkpoint_that_the_engine_has_lost_costs_the_incarnation() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(folder.path());
    disk.mark.synced += 1;
    disk.restart();
    assert_ne!(disk.crash(folder.path()).salt, 0);
}

#[test]
fn a_commit_of_several_records_is_whole_or_absent() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(folder.path());
    assert!(disk.append(appends(1..3, MAX_RECORD)));
    disk.faults.tear_next_write(2 * MAX_RECORD as u64 + 1000);
    assert!(!disk.append(appends(3..6, MAX_RECORD)));
    drop(disk);
    assert_eq!(Disk::open(folder.path()).load().log.indexes(), 1..3);
}

#[test]
fn a_checkpoint_is_due_for_a_long_file_or_many_kept_entries() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(folder.path());
    for index in 1..=32 {
        assert!(!disk.journal.is_full());
        let compact = Write::Compact { base: base(index), remove: index..index + 1 };
        let writes = appends(index..index + 1, 1 << 20).chain([compact]);
        writes.for_each(|write| disk.journal.write(SLOT, write));
        drop(disk.journal.append(&disk.mark));
    }
    assert!(disk.journal.is_full());
    disk.restart();
    assert!(!disk.journal.is_full());
    appends(33..41, 1 << 20).for_each(|write| disk.journal.write(SLOT, write));
    assert!(disk.journal.is_full());
}

#[test]
fn a_checkpoint_is_due_for_many_small_entries_to_add_or_remove() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(folder.path());
    let last = MAX_ROWS as u64;
    disk.append(appends(1..last, 1));
    assert!(!disk.journal.is_full());
    disk.append(appends(last..last + 1, 1));
    assert!(disk.journal.is_full());

    disk.checkpoint();
    disk.restart();
    assert!(!disk.journal.is_full());
    disk.append([Write::Compact { base: base(last), remove: 1..last + 1 }]);
    assert!(disk.journal.is_full());
}
