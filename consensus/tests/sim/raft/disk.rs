//! A replica's rows on the simulated disk, and its queue of pending disk operations.
//!
//! In the simulator, a sync blocks all later effects, including messages that Raft would send
//! without waiting for the sync. So the simulator's syncs take no time here, and the [`Queue`]
//! models the sync latency instead.

use std::{collections::VecDeque, ops::Range, time::Duration};

use aether_consensus::raft::proto::{Base, Digest, Entry, HardState, Log, LogId, Stored, Write};
use aether_core::{
    Time,
    wire::{Reader, Writer},
};
use aether_sim::{Change, Disk, Draw};

use super::group::{encode, read_id, write_id};

const HARD: &[u8] = b"hard";
const BASE: &[u8] = b"base";
const MACHINE: &[u8] = b"machine";
const ENTRY: &[u8] = b"entry";

/// The state machine, which is its own snapshot.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Machine {
    pub(super) applied: Base,
    /// A digest of all applied entries.
    pub(super) digest: u64,
    /// The checksum that members compare.
    pub(super) compared: Digest,
}

impl Machine {
    pub(super) fn write(&self, writer: &mut Writer) {
        self.applied.write(writer.u64(self.digest));
        self.compared.write(writer);
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Self {
        Self {
            digest: reader.u64().unwrap(),
            applied: Base::read(reader).unwrap(),
            compared: Digest::read(reader).unwrap(),
        }
    }

    pub(super) fn row(&self) -> Change {
        (MACHINE.into(), Some(encode(|writer| self.write(writer))))
    }
}

fn entry_key(index: u64) -> Vec<u8> {
    [ENTRY, &index.to_be_bytes()].concat()
}

pub(super) fn rows(write: &Write) -> Vec<Change> {
    let erase = |range: &Range<u64>| range.clone().map(|index| (entry_key(index), None));
    match write {
        Write::HardState(HardState { term, vote }) => {
            let mut writer = Writer::default();
            writer.u64(*term);
            vote.iter().for_each(|id| write_id(&mut writer, *id));
            vec![(HARD.into(), Some(writer.finish()))]
        }
        Write::Append { index, entry } => {
            vec![(entry_key(*index), Some(encode(|writer| entry.write(writer))))]
        }
        Write::Truncate(remove) => erase(remove).collect(),
        Write::Compact { base, remove } | Write::Install { base, remove } => {
            erase(remove).chain([(BASE.into(), Some(encode(|it| base.write(it))))]).collect()
        }
    }
}

fn base(disk: &Disk) -> Base {
    disk.get(BASE).map(|bytes| Base::read(&mut Reader::new(bytes)).unwrap()).unwrap_or_default()
}

pub(super) fn hard_state(disk: &Disk) -> HardState {
    let read = |mut it: Reader<'_>| HardState { term: it.u64().unwrap(), vote: read_id(&mut it) };
    disk.get(HARD).map(Reader::new).map(read).unwrap_or_default()
}

pub(super) fn load(disk: &Disk) -> (Stored, Machine) {
    let machine = disk.get(MACHINE).map(|it| Machine::read(&mut Reader::new(it)));
    let machine = machine.unwrap_or_default();
    let base = base(disk);
    let rows = disk.iter().filter(|(key, _)| key.starts_with(ENTRY));
    let entries = rows.zip(base.last.index + 1..).map(|((key, bytes), index)| {
        assert_eq!(key, entry_key(index), "the log has no gaps");
        Entry::read(&mut Reader::new(bytes)).unwrap()
    });
    let (log, applied) = (Log::new(base, entries), machine.applied.last);
    assert_eq!(log.id(applied.index), Some(applied));
    (Stored { hard: hard_state(disk), log, applied: applied.index }, machine)
}

/// Whether an entry, or a snapshot that covers it, is synced to the disk.
pub(super) fn holds(disk: &Disk, id: LogId) -> bool {
    let term = |bytes| Entry::read(&mut Reader::new(bytes)).unwrap().term;
    disk.get(&entry_key(id.index)).map(term) == Some(id.term) || base(disk).last.index >= id.index
}

#[derive(Debug)]
pub(super) enum Job {
    Write(Vec<Change>),
    Sync(u64),
}

/// A queue that runs disk jobs in order. Jobs queued behind a sync in progress exist only in
/// memory.
#[derive(Debug, Default)]
pub(super) struct Queue {
    pub(super) jobs: VecDeque<Job>,
    /// The time at which the sync in progress completes.
    pub(super) due: Option<Time>,
    /// The end of a disk stall: new syncs don't complete before this time.
    pub(super) stalled: Option<Time>,
}

impl Queue {
    pub(super) fn pop(&mut self, now: Time, draw: &mut Draw) -> Option<Job> {
        if let Job::Sync(_) = self.jobs.front()? {
            let due = *self.due.get_or_insert_with(|| {
                let most = Duration::from_millis(if draw.chance(0.2) { 60 } else { 5 });
                now.max(self.stalled.unwrap_or(now)) + draw.duration(Duration::ZERO..=most)
            });
            self.due.take_if(|_| now >= due)?;
        }
        self.jobs.pop_front()
    }
}
