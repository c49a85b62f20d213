//! The journal: one file in which the writes of all Raft groups on a node become durable.
//!
//! A round waits only for an append to this file, which has a thread of its own. The storage engine
//! gets the writes at the next *checkpoint*, which starts the journal anew. By then a busy group
//! has compacted most of its entries, so they never reach the engine.
//!
//! The journal is one of the store's logs. Its first record is the disk's [`Mark`] at the
//! checkpoint. With a later mark in the engine, another checkpoint has succeeded, and the journal
//! is obsolete. Each further record has a byte that says whether it ends a commit, and a part of
//! that commit. A commit is the disk's new mark and a series of items:
//!
//! | tag | item |
//! |---|---|
//! | 0 | a peer (32), and the latest mark seen of it |
//! | 1 | a slot (8), and its term and vote, prefixed with their length |
//! | 2 | a slot, an index (8) and an [`Entry`] |
//! | 3 | a slot, and the start and end (8 each) of the entries that are truncated |
//! | 4 | a slot, the start and end of the entries that are compacted, and the new [`Base`] |

use std::{collections::BTreeMap, mem, ops::Range, sync::Arc};

use aether_core::{
    PublicKey,
    wire::{Reader, WireError, Writer},
};
use aether_store::{Batch, Durability, Log, LogError, MAX_RECORD, Store};

use super::{
    error::OpenError,
    proto::{Base, Entry, HardState, Mark, Write, read_bytes, unknown_tag, write_bytes},
    storage::{DiskRecord, Format, Slot, Storage, encode, read_hard_state, write_hard_state},
};
use crate::env::random_number;

/// The name of the log that has the latest writes of a node's Raft groups: see [`needs_journal`].
pub const JOURNAL: &str = "raft-journal";
/// The size of the file at which a checkpoint is due. It is read whole after a crash.
const MAX_FILE: usize = 32 << 20;
/// The size of the entries that only the journal has, at which a checkpoint is due. All groups wait
/// while it writes them.
const MAX_ENTRIES: u64 = 8 << 20;
/// The number of entries to add to the engine or remove from it, at which a checkpoint is due. With
/// small entries, their number decides how long the groups wait.
const MAX_ROWS: usize = 4096;

const SEEN: u8 = 0;
const HARD_STATE: u8 = 1;
const APPEND: u8 = 2;
const TRUNCATE: u8 = 3;
const COMPACT: u8 = 4;

/// A change that the journal records.
#[derive(Debug)]
enum Item {
    Seen(PublicKey, Mark),
    Write(Slot, Write),
}

impl Item {
    fn write(&self, writer: &mut Writer) {
        match self {
            Self::Seen(peer, mark) => mark.write(writer.u8(SEEN).array(peer.as_bytes())),
            Self::Write(slot, Write::HardState(hard)) => {
                let hard = encode(|writer| write_hard_state(writer, hard));
                write_bytes(writer.u8(HARD_STATE).u64(*slot), &hard);
            }
            Self::Write(slot, Write::Append { index, entry }) => {
                entry.write(writer.u8(APPEND).u64(*slot).u64(*index));
            }
            Self::Write(slot, Write::Truncate(remove)) => {
                writer.u8(TRUNCATE).u64(*slot).u64(remove.start).u64(remove.end);
            }
            Self::Write(
                slot,
                Write::Compact { base, remove } | Write::Install { base, remove },
            ) => {
                base.write(writer.u8(COMPACT).u64(*slot).u64(remove.start).u64(remove.end));
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let tag = reader.u8()?;
        if tag == SEEN {
            return Ok(Self::Seen(PublicKey::from_bytes(reader.array()?), Mark::read(reader)?));
        }
        let slot = reader.u64()?;
        let write = match tag {
            HARD_STATE => Write::HardState(read_hard_state(read_bytes(reader)?)?),
            APPEND => Write::Append { index: reader.u64()?, entry: Entry::read(reader)? },
            TRUNCATE => Write::Truncate(reader.u64()?..reader.u64()?),
            COMPACT => {
                Write::Compact { remove: reader.u64()?..reader.u64()?, base: Base::read(reader)? }
            }
            _ => return Err(unknown_tag(tag, COMPACT.into())),
        };
        Ok(Self::Write(slot, write))
    }
}

/// How a replica differs from what the engine has of it.
#[derive(Debug, Default)]
struct ReplicaChanges {
    hard: Option<HardState>,
    base: Option<Base>,
    /// The indexes of the engine's entries that are gone.
    removed: Vec<u64>,
    added: BTreeMap<u64, Entry>,
}

/// The net effect of all items since the last checkpoint.
#[derive(Debug, Default)]
struct Changes {
    seen: BTreeMap<PublicKey, Mark>,
    replicas: BTreeMap<Slot, ReplicaChanges>,
    /// The size of all added entries.
    bytes: u64,
}

impl Changes {
    fn apply(&mut self, item: Item) {
        let (slot, write) = match item {
            Item::Seen(peer, mark) => {
                self.seen.insert(peer, mark);
                return;
            }
            Item::Write(slot, write) => (slot, write),
        };
        let replica = self.replicas.entry(slot).or_default();
        match write {
            Write::HardState(hard) => replica.hard = Some(hard),
            Write::Append { index, entry } => {
                self.bytes += entry.weight();
                replica.added.insert(index, entry);
            }
            Write::Truncate(remove) => self.bytes -= replica.remove(remove),
            Write::Compact { base, remove } | Write::Install { base, remove } => {
                replica.base = Some(base);
                self.bytes -= replica.remove(remove);
            }
        }
    }

    fn rows(&self) -> usize {
        self.replicas.values().map(|replica| replica.added.len() + replica.removed.len()).sum()
    }

    fn write(self, storage: &Storage, batch: &mut Batch) {
        self.seen.iter().for_each(|(peer, mark)| storage.put_seen(batch, peer, mark));
        for (slot, ReplicaChanges { hard, base, removed, added }) in self.replicas {
            hard.iter().for_each(|hard| storage.put_hard_state(batch, slot, hard));
            base.iter().for_each(|base| storage.put_base(batch, slot, base));
            removed.iter().for_each(|index| storage.remove_entry(batch, slot, *index));
            added.iter().for_each(|(index, entry)| storage.put_entry(batch, slot, *index, entry));
        }
    }
}

impl ReplicaChanges {
    /// Removes entries, and returns the size of those that the engine never had.
    fn remove(&mut self, indexes: Range<u64>) -> u64 {
        let mut bytes = 0;
        for index in indexes {
            match self.added.remove(&index) {
                Some(entry) => bytes += entry.weight(),
                None => self.removed.push(index),
            }
        }
        bytes
    }
}

/// The journal's writer. It only fills batches, which the caller commits.
#[derive(Debug)]
pub(super) struct Journal {
    log: Log,
    /// The size of the commits in the file.
    len: usize,
    /// The encoded items of the next commit.
    next: Writer,
    changes: Changes,
}

impl Journal {
    /// Opens the journal, and moves what it holds into the engine. It must be
    /// [restarted](Self::restart) before anything is appended. This call blocks.
    pub(super) fn recover(storage: &Storage) -> Result<Self, OpenError> {
        let mut opened = storage.store.log_apart(JOURNAL);
        let is_cut = matches!(opened, Err(LogError::Shortened { .. }));
        if is_cut {
            // The votes go first, because the file won't show the loss again.
            if let Some(disk) = storage.disk()? {
                let mut batch = Batch::new();
                storage.put_mark(&mut batch, disk.format, random_number(), &disk.mark);
                commit_at_start(storage, batch)?;
            }
            storage.store.accept_shortened(JOURNAL)?;
            opened = storage.store.log_apart(JOURNAL);
        }
        let opened = opened?;
        Self::apply(storage, &opened.records, is_cut)?;
        Ok(Self { log: opened.log, len: 0, next: Writer::default(), changes: Changes::default() })
    }

    /// Moves a journal's records into the engine. With `has_lost`, synced writes are known to be
    /// missing from either. This call blocks.
    pub(super) fn apply(
        storage: &Storage,
        records: &[Vec<u8>],
        has_lost: bool,
    ) -> Result<(), OpenError> {
        let Some(disk) = storage.disk()? else { return Ok(()) };
        let start = records.first().map(|first| Mark::read(&mut Reader::new(first))).transpose()?;
        if start == Some(disk.mark) {
            let (changes, last) = replay(storage, &records[1..])?;
            let mut batch = Batch::new();
            changes.write(storage, &mut batch);
            storage.put_mark(&mut batch, disk.format, disk.salt, &last.unwrap_or(disk.mark));
            commit_at_start(storage, batch)?;
        }
        check_for_lost_writes(storage, &disk, start, has_lost)
    }

    pub(super) fn write(&mut self, slot: Slot, write: Write) {
        self.push(Item::Write(slot, write));
    }

    pub(super) fn put_seen(&mut self, peer: PublicKey, mark: Mark) {
        self.push(Item::Seen(peer, mark));
    }

    fn push(&mut self, item: Item) {
        item.write(&mut self.next);
        self.changes.apply(item);
    }

    pub(super) fn is_full(&self) -> bool {
        self.len >= MAX_FILE || self.changes.bytes >= MAX_ENTRIES || self.changes.rows() >= MAX_ROWS
    }

    /// Returns a batch that appends the writes since the last commit, as one commit.
    pub(super) fn append(&mut self, mark: &Mark) -> Batch {
        let items = mem::take(&mut self.next).finish();
        let commit = [encode(|writer| mark.write(writer)), items].concat();
        self.len += commit.len();
        let mut batch = Batch::new();
        let mut parts = commit.chunks(MAX_RECORD - 1).peekable();
        while let Some(part) = parts.next() {
            let is_last = parts.peek().is_none();
            batch.append_parts(&self.log, vec![Arc::from([u8::from(is_last)]), part.into()]);
        }
        batch
    }

    /// Adds all writes since the last checkpoint to a batch of the engine.
    pub(super) fn checkpoint(&mut self, storage: &Storage, batch: &mut Batch) {
        self.next = Writer::default();
        mem::take(&mut self.changes).write(storage, batch);
    }

    /// Returns a batch that starts the file anew, after the checkpoint with this mark is synced.
    pub(super) fn restart(&mut self, mark: &Mark) -> Batch {
        self.len = 0;
        let mut batch = Batch::new();
        batch.preallocate(&self.log, vec![encode(|writer| mark.write(writer))]);
        batch
    }

    /// Returns a batch that empties the file, after the last checkpoint is synced.
    pub(super) fn clear(&self) -> Batch {
        let mut batch = Batch::new();
        batch.rewrite(&self.log, Vec::new());
        batch
    }
}

/// Whether the Raft groups in a store that no node has open are incomplete without the
/// [`JOURNAL`]. They are after a crash, but not after a clean stop.
pub fn needs_journal(store: &Store) -> bool {
    let disk = Storage::open(store).and_then(|storage| storage.disk());
    !disk.is_ok_and(|disk| disk.is_none_or(|disk| disk.format == Format::Plain))
}

fn commit_at_start(storage: &Storage, mut batch: Batch) -> Result<(), OpenError> {
    batch.use_reserve();
    Ok(storage.store.commit(batch, Durability::Synced).wait()?)
}

/// Compares the journal, which starts at the mark `start`, with the engine. If one of them shows
/// that the other has lost synced writes, the replicas keep their state, but lose their votes.
fn check_for_lost_writes(
    storage: &Storage,
    disk: &DiskRecord,
    start: Option<Mark>,
    has_lost: bool,
) -> Result<(), OpenError> {
    let mut batch = Batch::new();
    if disk.format == Format::Journaled {
        for slot in storage.inventory()?.groups.into_keys() {
            // An unreadable group fails by itself when it is opened.
            let _ = storage.replace_short_log(&mut batch, slot);
        }
    }
    let position = |mark: Mark| (mark.run, mark.synced);
    if !has_lost && batch.is_empty() && start.map(position) <= Some(position(disk.mark)) {
        return Ok(());
    }
    tracing::warn!(
        folder = %storage.store.path().display(),
        "the disk has lost writes that it had synced, so check it: this node rejoins its Raft \
         groups as a learner, and a group without a majority of other voters must be recovered"
    );
    storage.reincarnate(&mut batch, start)?;
    commit_at_start(storage, batch)
}

/// Returns the effect of the complete commits in `records`, and the mark of the last one.
fn replay(storage: &Storage, records: &[Vec<u8>]) -> Result<(Changes, Option<Mark>), OpenError> {
    let mut changes = Changes::default();
    let mut mark = None;
    let mut commit = Vec::new();
    for record in records {
        let (is_last, part) = record.split_first().ok_or(OpenError::Corrupt)?;
        commit.extend_from_slice(part);
        if *is_last == 0 {
            continue;
        }
        let mut reader = Reader::new(&commit);
        mark = Some(Mark::read(&mut reader)?);
        while reader.clone().end().is_err() {
            let item = Item::read(&mut reader)?;
            if !is_past_stored_state(storage, &item) {
                changes.apply(item);
            }
        }
        commit.clear();
    }
    Ok((changes, mark))
}

/// Whether an item compacts entries that the stored state doesn't include. Rows are written later
/// and without a sync, so the group needs those entries to apply them again.
fn is_past_stored_state(storage: &Storage, item: &Item) -> bool {
    let Item::Write(slot, Write::Compact { base, .. }) = item else { return false };
    !storage.head(*slot).is_ok_and(|head| head.applied.last.index >= base.last.index)
}

#[cfg(test)]
mod tests;
