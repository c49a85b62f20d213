//! The disk layout of all Raft groups on a node.
//!
//! While the node runs, and after a crash, the latest writes are in the [journal](super::journal).
//! With those, a group's stored state is never ahead of its log. The keyspace `raft` holds, by the
//! first byte of the key:
//!
//! | key | value |
//! |---|---|
//! | 0 | the [`Format`] (1), the salt (8) and the disk's [`Mark`] |
//! | 1 | the disk's [`Lineage`] |
//! | 2, node | the latest mark seen of that peer |
//! | 3, slot | a group's [`Invitation`], or nothing while it is being deleted |
//! | 4, slot, 0 | its term, and its vote if any |
//! | 4, slot, 1 | its log's [`Base`] |
//! | 4, slot, 2 | its state's [`Head`] |
//! | 4, slot, 3, index | an [`Entry`] |
//! | 4, slot, 4 | its [`Succession`], if it has one |
//! | 4, slot, 5 | its secret (16) and its [`Halt`], if it has halted |
//! | 4, slot, 6 | the [identity](aether_store::Marker::identity) of the folder that it trusts |
//! | 5, table | nothing: the table is to be deleted |
//!
//! A *slot* is the random number under which this node stores a group. The replica's incarnation is
//! derived from the slot and the node's salt. The keyspace `raft-rows` holds *tables*, which also
//! have random numbers. Within a table, the state machine's rows have the prefix 0, and its
//! sessions the prefix 1. A snapshot is fetched into a new table, and installed by pointing the
//! group's head record at that table. Fixed-size numbers are big endian.

use std::{collections::BTreeMap, io};

use aether_core::{
    PublicKey,
    wire::{Reader, WireError, Writer},
};
use aether_store::{Batch, Keyspace, Slice, Store};

use super::{
    Halt,
    error::OpenError,
    journal::Journal,
    proto::{Base, Digest, Entry, HardState, Lineage, Log, Mark, ReplicaId, Stored},
    ticket::{Invitation, MAX_PREDECESSORS, Secret, Tombstone},
};
use crate::env::random_number;

/// The keyspaces in which a node stores its Raft groups. They are usable only together.
pub const KEYSPACES: [&str; 2] = ["raft", "raft-rows"];

/// The version of the layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// The keyspaces hold everything.
    Plain = 1,
    /// The journal may hold more.
    Journaled = 2,
}

pub(super) const DISK: u8 = 0;
pub(super) const LINEAGE: u8 = 1;
const SEEN: u8 = 2;
pub(super) const GROUPS: u8 = 3;
pub(super) const REPLICAS: u8 = 4;
const GARBAGE: u8 = 5;

const HARD_STATE: u8 = 0;
const BASE: u8 = 1;
const HEAD: u8 = 2;
const ENTRIES: u8 = 3;
const SUCCESSION: u8 = 4;
const HALT: u8 = 5;
const FOLDER: u8 = 6;

/// The key prefix of the state machine's rows within a table.
pub(super) const APPLICATION: u8 = 0;
/// The key prefix of the sessions within a table.
pub(super) const SESSIONS: u8 = 1;

/// The maximum rows in one commit while a table is filled or deleted.
pub(super) const BULK_ROWS: usize = 1024;
/// The size in bytes at which a commit that fills or deletes a table is full.
const BULK_BYTES: usize = 1 << 20;

/// The number under which a node stores a group.
pub(super) type Slot = u64;
/// The number of a table of rows.
pub(super) type Table = u64;

/// The position of a state machine in its log.
#[derive(Clone, Debug, Default)]
pub(super) struct Head {
    pub(super) table: Table,
    /// The latest time of any applied entry.
    pub(super) time: u64,
    /// The last applied entry, and the membership at that entry.
    pub(super) applied: Base,
    /// The checksum of the state, if the stored head has one.
    pub(super) digest: Option<Digest>,
}

impl Head {
    pub(super) fn write(&self, writer: &mut Writer) {
        self.applied.write(writer.u64(self.table).u64(self.time));
        self.digest.iter().for_each(|digest| digest.write(writer));
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self {
            table: reader.u64()?,
            time: reader.u64()?,
            applied: Base::read(reader)?,
            digest: Digest::read(reader).ok(),
        })
    }
}

/// A group's predecessors and successor: groups of the same name, linked by recovery or restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Succession {
    /// The groups that this group replaced, newest first.
    pub(super) predecessors: Vec<Tombstone>,
    /// A node of the group that replaced this one.
    pub(super) successor: Option<PublicKey>,
}

impl Succession {
    /// Returns the `Succession` for a new group that replaces this one. `secret` is the secret of
    /// the replaced group.
    pub(super) fn next(&self, secret: &Secret) -> Self {
        let all = [secret.tombstone()].into_iter().chain(self.predecessors.iter().copied());
        Self { predecessors: all.take(MAX_PREDECESSORS).collect(), successor: None }
    }

    /// Encodes the tombstones, and the successor's key (32) if there is one.
    fn write(&self, writer: &mut Writer) {
        Tombstone::write_all(&self.predecessors, writer);
        self.successor.iter().for_each(|node| _ = writer.array(node.as_bytes()));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let predecessors = Tombstone::read_all(reader)?;
        Ok(Self { predecessors, successor: reader.array().ok().map(PublicKey::from_bytes) })
    }
}

/// The record with the key 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskRecord {
    pub(super) format: Format,
    pub(super) salt: u64,
    pub(super) mark: Mark,
}

/// What a node stores about itself and its peers.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// A random number mixed into the incarnation of every local replica. Replacing it gives them
    /// all new incarnations.
    pub(super) salt: u64,
    pub(super) mark: Option<Mark>,
    pub(super) lineage: Lineage,
    pub(super) seen: BTreeMap<PublicKey, Mark>,
    pub(super) groups: BTreeMap<Slot, Invitation>,
    pub(super) successions: BTreeMap<Slot, Succession>,
    pub(super) deleted: Vec<Slot>,
    pub(super) garbage: Vec<Table>,
}

/// Returns the names of the groups in a corrupt store, with `None` for each record or range of
/// records that is unreadable.
pub fn salvage_names(store: &Store) -> Vec<Option<String>> {
    if !store.keyspaces().iter().any(|name| name == KEYSPACES[0]) {
        return Vec::new();
    }
    let Ok(meta) = store.keyspace(KEYSPACES[0]) else { return vec![None] };
    let records = meta.salvage(&[GROUPS]).map(|row| row.ok().map(|(_, value)| value));
    // An empty record is a group that was being deleted.
    let records = records.filter(|record| !record.as_ref().is_some_and(|value| value.is_empty()));
    records.map(|record| Some(Invitation::read(&mut Reader::new(&record?)).ok()?.name)).collect()
}

/// Gives all replicas of a store that no node has open new incarnations, and starts a new lineage,
/// as a running node does when a peer shows it that it has lost writes.
pub(crate) fn reincarnate_all(store: &Store, batch: &mut Batch) -> Result<(), OpenError> {
    let storage = Storage::open(store)?;
    Journal::recover(&storage)?;
    storage.reincarnate(batch, None)
}

pub(super) fn encode(write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut writer = Writer::default();
    write(&mut writer);
    writer.finish()
}

/// Encodes the term, and the vote if there is one.
pub(super) fn write_hard_state(writer: &mut Writer, hard: &HardState) {
    writer.u64(hard.term);
    hard.vote.iter().for_each(|id| id.write(writer));
}

pub(super) fn read_hard_state(bytes: &[u8]) -> Result<HardState, WireError> {
    let mut reader = Reader::new(bytes);
    Ok(HardState { term: reader.u64()?, vote: ReplicaId::read(&mut reader).ok() })
}

pub(super) fn numbered(kind: u8, number: u64, rest: &[u8]) -> Vec<u8> {
    [&[kind][..], &number.to_be_bytes(), rest].concat()
}

fn entry_key(slot: Slot, index: u64) -> Vec<u8> {
    [&numbered(REPLICAS, slot, &[ENTRIES])[..], &index.to_be_bytes()].concat()
}

/// Returns the key in `raft-rows` of a table's row.
pub(super) fn row_key(table: Table, space: u8, key: &[u8]) -> Vec<u8> {
    [&table.to_be_bytes()[..], &[space], key].concat()
}

#[derive(Clone, Debug)]
pub(super) struct Storage {
    pub(super) store: Store,
    meta: Keyspace,
    pub(super) rows: Keyspace,
}

impl Storage {
    pub(super) fn open(store: &Store) -> Result<Self, OpenError> {
        let (meta, rows) = (store.keyspace(KEYSPACES[0])?, store.keyspace(KEYSPACES[1])?);
        Ok(Self { store: store.clone(), meta, rows })
    }

    /// Returns the disk's record, unless the store is new.
    pub(super) fn disk(&self) -> Result<Option<DiskRecord>, OpenError> {
        let Some(bytes) = self.meta.get(&[DISK])? else { return Ok(None) };
        let mut reader = Reader::new(&bytes);
        let format = match reader.u8()? {
            1 => Format::Plain,
            2 => Format::Journaled,
            version => return Err(OpenError::Version { version }),
        };
        Ok(Some(DiskRecord { format, salt: reader.u64()?, mark: Mark::read(&mut reader)? }))
    }

    /// Gives all replicas new incarnations, and starts a lineage after any mark up to `seen`.
    pub(super) fn reincarnate(
        &self,
        batch: &mut Batch,
        seen: Option<Mark>,
    ) -> Result<(), OpenError> {
        let Inventory { mark, mut lineage, .. } = self.inventory()?;
        if let Some(last) = mark {
            let mark = lineage.forgive(&last, &seen.unwrap_or(last), random_number());
            self.put_mark(batch, Format::Plain, random_number(), &mark);
            self.put_lineage(batch, &lineage);
        }
        Ok(())
    }

    pub(super) fn inventory(&self) -> Result<Inventory, OpenError> {
        let (salt, mark) = self.disk()?.map(|disk| (disk.salt, disk.mark)).unzip();
        let mut inventory = Inventory { salt: salt.unwrap_or(0), mark, ..Inventory::default() };
        for row in self.meta.range([LINEAGE]..[REPLICAS]).chain(self.meta.prefix(&[GARBAGE])) {
            let (key, bytes) = row?;
            let (mut key, mut value) = (Reader::new(&key), Reader::new(&bytes));
            match key.u8()? {
                LINEAGE => inventory.lineage = Lineage::decode(&bytes)?,
                SEEN => {
                    let peer = PublicKey::from_bytes(key.array()?);
                    inventory.seen.insert(peer, Mark::read(&mut value)?);
                }
                GROUPS if bytes.is_empty() => inventory.deleted.push(key.u64()?),
                GROUPS => _ = inventory.groups.insert(key.u64()?, Invitation::read(&mut value)?),
                _ => inventory.garbage.push(key.u64()?),
            }
        }
        for slot in inventory.groups.keys() {
            if let Some(bytes) = self.get(*slot, SUCCESSION)? {
                inventory.successions.insert(*slot, Succession::read(&mut Reader::new(&bytes))?);
            }
        }
        Ok(inventory)
    }

    pub(super) fn put_mark(&self, batch: &mut Batch, format: Format, salt: u64, mark: &Mark) {
        let bytes = encode(|writer| mark.write(writer.u8(format as u8).u64(salt)));
        batch.put(&self.meta, [DISK], &bytes);
    }

    pub(super) fn put_lineage(&self, batch: &mut Batch, lineage: &Lineage) {
        batch.put(&self.meta, [LINEAGE], &lineage.encode());
    }

    pub(super) fn put_seen(&self, batch: &mut Batch, peer: &PublicKey, mark: &Mark) {
        let key = [&[SEEN][..], peer.as_bytes()].concat();
        batch.put(&self.meta, key, &encode(|writer| mark.write(writer)));
    }

    pub(super) fn put_group(&self, batch: &mut Batch, slot: Slot, group: &Invitation) {
        batch.put(&self.meta, numbered(GROUPS, slot, &[]), &encode(|writer| group.write(writer)));
    }

    pub(super) fn put_succession(&self, batch: &mut Batch, slot: Slot, succession: &Succession) {
        let bytes = encode(|writer| succession.write(writer));
        batch.put(&self.meta, numbered(REPLICAS, slot, &[SUCCESSION]), &bytes);
    }

    pub(super) fn put_halt(&self, batch: &mut Batch, slot: Slot, secret: &Secret, halt: Halt) {
        let bytes = encode(|writer| Halt::write(Some(halt), writer.array(&secret.0)));
        batch.put(&self.meta, numbered(REPLICAS, slot, &[HALT]), &bytes);
    }

    /// Returns a replica's halt, unless a recovery has since given the group another secret.
    pub(super) fn halt(&self, slot: Slot, secret: &Secret) -> Result<Option<Halt>, OpenError> {
        match self.get(slot, HALT)?.as_deref().and_then(|bytes| bytes.strip_prefix(&secret.0)) {
            Some(bytes) => Ok(Halt::read(&mut Reader::new(bytes))?),
            None => Ok(None),
        }
    }

    /// Notes that the data folder has all that a replica has ever acknowledged.
    pub(super) fn trust_folder(&self, batch: &mut Batch, slot: Slot) {
        let identity = self.store.marker().identity();
        batch.put(&self.meta, numbered(REPLICAS, slot, &[FOLDER]), identity.as_bytes());
    }

    /// Whether a replica trusts this data folder or another. `None` if it has noted none yet.
    pub(super) fn trusts_folder(&self, slot: Slot) -> Result<Option<bool>, OpenError> {
        let identity = self.store.marker().identity();
        Ok(self.get(slot, FOLDER)?.map(|noted| *noted == *identity.as_bytes()))
    }

    pub(super) fn put_head(&self, batch: &mut Batch, slot: Slot, head: &Head) {
        batch.put(&self.meta, numbered(REPLICAS, slot, &[HEAD]), &encode(|it| head.write(it)));
    }

    pub(super) fn put_hard_state(&self, batch: &mut Batch, slot: Slot, hard: &HardState) {
        let bytes = encode(|writer| write_hard_state(writer, hard));
        batch.put(&self.meta, numbered(REPLICAS, slot, &[HARD_STATE]), &bytes);
    }

    pub(super) fn put_base(&self, batch: &mut Batch, slot: Slot, base: &Base) {
        let bytes = encode(|writer| base.write(writer));
        batch.put(&self.meta, numbered(REPLICAS, slot, &[BASE]), &bytes);
    }

    pub(super) fn put_entry(&self, batch: &mut Batch, slot: Slot, index: u64, entry: &Entry) {
        batch.put(&self.meta, entry_key(slot, index), &encode(|writer| entry.write(writer)));
    }

    pub(super) fn remove_entry(&self, batch: &mut Batch, slot: Slot, index: u64) {
        batch.remove(&self.meta, entry_key(slot, index));
    }

    fn get(&self, slot: Slot, part: u8) -> Result<Option<Slice>, OpenError> {
        Ok(self.meta.get(&numbered(REPLICAS, slot, &[part]))?)
    }

    pub(super) fn head(&self, slot: Slot) -> Result<Head, OpenError> {
        Ok(Head::read(&mut Reader::new(&self.get(slot, HEAD)?.ok_or(OpenError::Corrupt)?))?)
    }

    fn hard_state(&self, slot: Slot) -> Result<HardState, OpenError> {
        let hard = self.get(slot, HARD_STATE)?.map(|bytes| read_hard_state(&bytes));
        Ok(hard.transpose()?.unwrap_or_default())
    }

    fn base(&self, slot: Slot) -> Result<Base, OpenError> {
        let base = self.get(slot, BASE)?.map(|bytes| Base::read(&mut Reader::new(&bytes)));
        Ok(base.transpose()?.unwrap_or_default())
    }

    /// If a replica's log lacks the last applied entry, replaces the log with an empty one that
    /// starts after that entry, as for a snapshot.
    pub(super) fn replace_short_log(&self, batch: &mut Batch, slot: Slot) -> Result<(), OpenError> {
        let applied = self.head(slot)?.applied;
        let entry = self.meta.get(&entry_key(slot, applied.last.index))?;
        let entry = entry.map(|bytes| Entry::read(&mut Reader::new(&bytes))).transpose()?;
        if applied.last.index <= self.base(slot)?.last.index
            || entry.is_some_and(|entry| entry.term == applied.last.term)
        {
            return Ok(());
        }
        if self.hard_state(slot)?.term < applied.last.term {
            self.put_hard_state(batch, slot, &HardState { term: applied.last.term, vote: None });
        }
        self.put_base(batch, slot, &applied);
        for (key, _) in self.meta.prefix(&numbered(REPLICAS, slot, &[ENTRIES])).flatten() {
            batch.remove(&self.meta, &*key);
        }
        Ok(())
    }

    /// Loads a replica as of the last checkpoint, and checks that its log has no gap and contains
    /// the last applied entry.
    pub(super) fn load(&self, slot: Slot) -> Result<(Stored, Head), OpenError> {
        let (hard, base) = (self.hard_state(slot)?, self.base(slot)?);
        let (first, mut entries) = (base.last.index + 1, Vec::new());
        let rows = self.meta.range(entry_key(slot, first)..entry_key(slot, u64::MAX));
        for (index, row) in (first..).zip(rows) {
            let (key, bytes) = row?;
            if !key.ends_with(&index.to_be_bytes()) {
                return Err(OpenError::Corrupt);
            }
            entries.push(Entry::read(&mut Reader::new(&bytes))?);
        }
        let (log, head) = (Log::new(base, entries), self.head(slot)?);
        let (applied, stored) =
            (head.applied.last, Stored { hard, log, applied: head.applied.last.index });
        if stored.check().is_err() || stored.log.id(applied.index) != Some(applied) {
            return Err(OpenError::Corrupt);
        }
        Ok((stored, head))
    }

    pub(super) fn unlist_group(&self, batch: &mut Batch, slot: Slot) {
        batch.put(&self.meta, numbered(GROUPS, slot, &[]), &[]);
    }

    /// Deletes a replica, except for its table. All its writes must have been committed.
    pub(super) fn remove_replica(&self, batch: &mut Batch, slot: Slot) {
        batch.remove(&self.meta, numbered(GROUPS, slot, &[]));
        for (key, _) in self.meta.prefix(&numbered(REPLICAS, slot, &[])).flatten() {
            batch.remove(&self.meta, &*key);
        }
    }

    /// Sets whether a table is deleted at the next start.
    pub(super) fn set_garbage(&self, batch: &mut Batch, table: Table, is_garbage: bool) {
        let key = numbered(GARBAGE, table, &[]);
        match is_garbage {
            true => batch.put(&self.meta, key, &[]),
            false => batch.remove(&self.meta, key),
        };
    }

    /// Writes a state machine's rows into an empty table, which counts as garbage until a group
    /// uses it. This call blocks.
    pub(super) fn fill(
        &self,
        table: Table,
        rows: impl Iterator<Item = io::Result<(Vec<u8>, Vec<u8>)>>,
    ) -> Result<(), OpenError> {
        let mut rows = rows.peekable();
        while rows.peek().is_some() {
            let mut batch = Batch::new();
            let mut len = 0;
            self.set_garbage(&mut batch, table, true);
            for row in rows.by_ref().take(BULK_ROWS) {
                let (key, value) = row.map_err(OpenError::Rows)?;
                batch.put(&self.rows, row_key(table, APPLICATION, &key), &value);
                len += key.len() + value.len();
                if len >= BULK_BYTES {
                    break;
                }
            }
            self.store.commit_low_priority(batch)?;
        }
        Ok(())
    }

    /// Deletes a batch of a table's rows after `cursor`. Returns the next cursor, or `None` once
    /// the table is fully deleted. This call blocks.
    pub(super) fn purge(&self, table: Table, cursor: &[u8]) -> Result<Option<Vec<u8>>, OpenError> {
        let (mut batch, mut last) = (Batch::new(), None);
        let start = row_key(table, 0, &[]).max(cursor.to_vec());
        // A corrupt row is skipped, and so isn't deleted.
        let rows = self.rows.range(start..row_key(table, u8::MAX, &[])).take(BULK_ROWS);
        for (key, _) in rows.flatten() {
            batch.remove(&self.rows, &*key);
            last = Some(key.to_vec());
        }
        if last.is_none() {
            self.set_garbage(&mut batch, table, false);
        }
        batch.use_reserve();
        self.store.commit_low_priority(batch)?;
        Ok(last)
    }
}
