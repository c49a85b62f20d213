//! The store's rows, version 1. Numbers in keys are big endian, and values are protobuf.
//!
//! | key | value |
//! |---|---|
//! | `m` | the [`Meta`] |
//! | `k`, key | the key's latest [`Version`] |
//! | `h`, [`Position`] | the [`Record`] of a change |
//! | `l`, lease | the [`LeaseRow`] |
//! | `a`, lease, key | empty: marks the key as attached to the lease |
//! | `r`, renewal | the lease whose latest renewal has this number |
//! | `o`, request id | the request's hash, and its response |
//! | `t`, time, request id | empty: indexes the responses by the time they were stored |
//!
//! As in etcd, each value is stored once, in the history, and the key rows are an index into the
//! history. Each record links to the previous record of the same key. A deleted key keeps a
//! tombstone (version 0) until the deletion is compacted.

use std::{collections::BTreeMap, ops::Range};

use aether_consensus::{KeyValues, ReadRows, State, View};
use bytes::Bytes;
use prost::Message;

use super::shard::Slots;
use crate::{error::Error, rpc::KeyValue};

const META: &[u8] = b"m";

const DEFAULT_QUOTA: u64 = 8 << 30;

/// The bytes that each record or lease counts against the quota, in addition to its key and value.
pub(super) const OVERHEAD: u64 = 64;

/// The first sub-revision for records that were imported or moved between shards. They are not
/// changes, so watches skip them.
const MOVED: u64 = 1 << 62;

/// The position of a change in the history: its revision, and its sub-revision (the index within
/// that revision).
pub(crate) type Position = (i64, u64);

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Meta {
    #[prost(int64)]
    pub(crate) revision: i64,
    /// The oldest revision that can be read.
    #[prost(int64)]
    pub(crate) compacted: i64,
    /// The position up to which superseded records have been deleted.
    #[prost(int64)]
    pub(crate) purged_revision: i64,
    #[prost(uint64)]
    pub(crate) purged_sub: u64,
    /// The timestamp up to which stored responses have been deleted.
    #[prost(uint64)]
    pub(crate) forgotten: u64,
    /// The bytes of all records, leases and responses.
    #[prost(uint64)]
    pub(crate) size: u64,
    /// The part of `size` that compaction can free.
    #[prost(uint64)]
    pub(crate) superseded: u64,
    #[prost(uint64)]
    pub(crate) quota: u64,
    /// A counter that numbers renewals and moved records.
    #[prost(uint64)]
    pub(crate) serial: u64,
    /// Whether a backup is only partly imported.
    #[prost(bool)]
    pub(crate) is_restoring: bool,
    /// The hash slots that the store owns, if it is a shard.
    #[prost(message, optional)]
    pub(crate) slots: Option<Slots>,
    /// The parent shard's revision when this shard last adopted keys from it during a split.
    #[prost(int64)]
    pub(crate) inherited: i64,
    /// The part of `size` that is used by stored responses.
    #[prost(uint64)]
    pub(crate) remembered: u64,
}

impl Meta {
    fn from_row(row: Option<Vec<u8>>) -> Self {
        row.map_or(Self { revision: 1, quota: DEFAULT_QUOTA, ..Self::default() }, decode)
    }

    /// Returns the initial row of a store that is about to be restored from a backup.
    pub(crate) fn restoring_row() -> (Vec<u8>, Vec<u8>) {
        (META.to_vec(), Self { is_restoring: true, ..Self::from_row(None) }.encode_to_vec())
    }

    /// Checks that `bytes` more bytes fit within the quota.
    pub(super) const fn admit(&self, bytes: u64) -> Result<(), Error> {
        if self.size.saturating_add(bytes) > self.quota { Err(Error::NoSpace) } else { Ok(()) }
    }

    /// Checks that this shard owns a hash slot.
    pub(crate) fn check_owner(&self, slot: u32) -> Result<(), Error> {
        if self.slots.is_some_and(|slots| slots.contains(slot)) {
            Ok(())
        } else {
            Err(Error::Moving)
        }
    }

    /// Checks that a revision can be read.
    pub(crate) const fn check(&self, revision: i64) -> Result<(), Error> {
        match revision {
            ..=0 => Ok(()),
            _ if revision > self.revision => Err(Error::FutureRevision),
            _ if revision < self.compacted => Err(Error::Compacted { revision: self.compacted }),
            _ => Ok(()),
        }
    }
}

/// A key's state without its value.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Version {
    #[prost(int64)]
    pub(crate) create_revision: i64,
    #[prost(int64)]
    pub(crate) mod_revision: i64,
    #[prost(uint64)]
    pub(crate) sub: u64,
    /// The key's version, or 0 for a deletion.
    #[prost(int64)]
    pub(crate) version: i64,
    #[prost(int64)]
    pub(crate) lease: i64,
    /// The bytes that the record counts against the quota.
    #[prost(uint64)]
    pub(crate) size: u64,
}

impl Version {
    pub(crate) const fn position(&self) -> Position {
        (self.mod_revision, self.sub)
    }

    pub(crate) const fn is_live(&self) -> bool {
        self.version > 0
    }

    pub(crate) const fn is_moved(&self) -> bool {
        self.sub >= MOVED
    }

    pub(crate) const fn with(&self, key: Bytes, value: Bytes) -> KeyValue {
        let Self { create_revision, mod_revision, version, lease, .. } = *self;
        KeyValue { key, create_revision, mod_revision, version, value, lease }
    }
}

/// A change to a key.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Record {
    #[prost(bytes = "bytes")]
    pub(crate) key: Bytes,
    #[prost(bytes = "bytes")]
    pub(crate) value: Bytes,
    #[prost(message, required)]
    pub(crate) version: Version,
    #[prost(message, optional)]
    pub(crate) previous: Option<Version>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct LeaseRow {
    /// The time to live, in seconds.
    #[prost(int64)]
    pub(crate) ttl: i64,
    /// The serial number of the latest renewal.
    #[prost(uint64)]
    pub(crate) renewal: u64,
    /// The log timestamp of the latest renewal, or 0 if unknown. Only used to report the remaining
    /// time to clients.
    #[prost(uint64)]
    pub(crate) renewed_at: u64,
}

pub(super) fn index_key(key: &[u8]) -> Vec<u8> {
    [b"k", key].concat()
}

pub(super) fn record_key(position: Position) -> Vec<u8> {
    let (revision, sub) = position;
    [&b"h"[..], &revision.to_be_bytes(), &sub.to_be_bytes()].concat()
}

pub(super) fn lease_key(id: i64) -> Vec<u8> {
    [&b"l"[..], &id.to_be_bytes()].concat()
}

fn attachment_key(lease: i64, key: &[u8]) -> Vec<u8> {
    [&b"a"[..], &lease.to_be_bytes(), key].concat()
}

pub(super) fn renewal_key(renewal: u64) -> Vec<u8> {
    [&b"r"[..], &renewal.to_be_bytes()].concat()
}

pub(super) fn result_key(id: &[u8]) -> Vec<u8> {
    [b"o", id].concat()
}

pub(super) fn result_time_key(time: u64, id: &[u8]) -> Vec<u8> {
    [&b"t"[..], &time.to_be_bytes(), id].concat()
}

/// Decodes a row. Rows are checksummed, and written only by this module.
fn decode<T: Message + Default>(row: Vec<u8>) -> T {
    T::decode(Bytes::from(row)).expect("rows are checksummed and always hold valid protobuf")
}

fn lease_id(bytes: &[u8]) -> i64 {
    bytes.last_chunk().map_or(0, |bytes| i64::from_be_bytes(*bytes))
}

/// Typed read access to a store's rows, either in a snapshot or during a command.
pub(crate) trait Rows: ReadRows {
    fn meta(&self) -> Meta {
        Meta::from_row(self.get(META))
    }

    /// Returns a key's latest version, which may be a deletion.
    fn version(&self, key: &[u8]) -> Option<Version> {
        self.get(&index_key(key)).map(decode)
    }

    /// Iterates over the latest version of each key in an etcd-style range, including tombstones.
    fn versions(&self, key: &[u8], end: &[u8]) -> Box<dyn Iterator<Item = (Bytes, Version)> + '_> {
        let end = match end {
            [] => {
                let found = self.version(key).map(|version| (Bytes::copy_from_slice(key), version));
                return Box::new(found.into_iter());
            }
            // The range has no upper bound, so stop at the end of the rows with the prefix `k`.
            [0] => b"l".to_vec(),
            end => index_key(end),
        };
        let rows = self.range(&index_key(key)..&end);
        Box::new(rows.map(|(key, row)| (Bytes::from(key).slice(1..), decode(row))))
    }

    fn record(&self, version: &Version) -> Option<Record> {
        self.get(&record_key(version.position())).map(decode)
    }

    /// Loads the value that a key had at `version`.
    fn load(&self, key: Bytes, version: &Version) -> KeyValue {
        version.with(key, self.record(version).map(|record| record.value).unwrap_or_default())
    }

    /// Iterates over the changes from position `from` up to but excluding revision `end`.
    fn records(&self, from: Position, end: i64) -> impl Iterator<Item = Record> {
        self.range(&record_key(from)..&record_key((end, 0))).map(|(_, row)| decode(row))
    }

    fn lease(&self, id: i64) -> Option<LeaseRow> {
        self.get(&lease_key(id)).map(decode)
    }

    fn leases(&self) -> impl Iterator<Item = (i64, LeaseRow)> {
        self.range(&b"l"[..]..META).map(|(key, row)| (lease_id(&key), decode(row)))
    }

    /// Iterates over the leases whose latest renewal has a serial number above `after`.
    fn renewed(&self, after: u64) -> impl Iterator<Item = i64> {
        self.range(&renewal_key(after + 1)[..]..b"s").map(|(_, row)| lease_id(&row))
    }

    /// Iterates over the keys that are attached to a lease.
    fn attached(&self, lease: i64) -> impl Iterator<Item = Bytes> {
        let start = attachment_key(lease, &[]);
        let len = size_of::<i64>() + 1;
        let rows = self.range(&start..&crate::rpc::prefix_end(&start)[..]);
        rows.map(move |(key, _)| Bytes::from(key).slice(len..))
    }
}

impl Rows for View<'_> {}

/// Write access to the rows during one command. All keys that the command changes share one new
/// revision.
pub(crate) struct Writer<'s, 'a> {
    pub(super) state: &'s mut State<'a>,
    pub(super) meta: Meta,
    /// The timestamp to record in leases, or 0 for none.
    pub(super) time: u64,
    /// The number of keys changed so far.
    changes: u64,
}

impl ReadRows for Writer<'_, '_> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.state.get(key)
    }

    fn range(&self, range: Range<&[u8]>) -> KeyValues<'_> {
        Box::new(self.state.range(range))
    }

    fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.state.scan(prefix)
    }
}

impl Rows for Writer<'_, '_> {
    fn meta(&self) -> Meta {
        self.meta
    }
}

impl<'s, 'a> Writer<'s, 'a> {
    pub(super) fn new(state: &'s mut State<'a>, time: u64) -> Self {
        Self { meta: Meta::from_row(state.get(META)), state, time, changes: 0 }
    }

    pub(super) fn finish(self) {
        self.state.put(META, self.meta.encode_to_vec());
    }

    pub(super) const fn next_serial(&mut self) -> u64 {
        self.meta.serial += 1;
        self.meta.serial
    }

    fn next_position(&mut self) -> Position {
        self.meta.revision += i64::from(self.changes == 0);
        self.changes += 1;
        (self.meta.revision, self.changes - 1)
    }

    /// Sets a key. `previous` is its latest version.
    pub(super) fn put(&mut self, key: Bytes, value: Bytes, lease: i64, previous: Option<Version>) {
        let (mod_revision, sub) = self.next_position();
        let live = previous.filter(Version::is_live);
        let create_revision = live.map_or(mod_revision, |old| old.create_revision);
        let version = live.map_or(1, |old| old.version + 1);
        let version = Version { create_revision, mod_revision, sub, version, lease, size: 0 };
        self.write(Record { key, value, version, previous });
    }

    /// Deletes a key. `previous` is its latest version, which must be live.
    pub(super) fn delete(&mut self, key: Bytes, previous: Version) {
        let (mod_revision, sub) = self.next_position();
        let version = Version { mod_revision, sub, ..Version::default() };
        self.write(Record { key, value: Bytes::new(), version, previous: Some(previous) });
    }

    /// Deletes a key that has moved to another shard.
    pub(super) fn discard(&mut self, key: Bytes, previous: Version) {
        let mod_revision = self.next_position().0;
        let sub = MOVED + self.next_serial();
        let version = Version { mod_revision, sub, ..Version::default() };
        self.write(Record { key, value: Bytes::new(), version, previous: Some(previous) });
    }

    /// Adds a key from a backup or from another shard, keeping its revisions.
    pub(super) fn import(&mut self, kv: KeyValue) {
        let KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
        let sub = MOVED + self.next_serial();
        let version = Version { create_revision, mod_revision, sub, version, lease, size: 0 };
        self.write(Record { key, value, version, previous: None });
    }

    fn write(&mut self, mut record: Record) {
        // The key is stored twice: in the index and in the record.
        let size = OVERHEAD + (2 * record.key.len() + record.value.len()) as u64;
        record.version.size = size;
        let old = record.previous.filter(Version::is_live);
        let new = record.version;
        self.meta.size += size;
        self.meta.superseded +=
            old.map_or(0, |old| old.size) + if new.is_live() { 0 } else { size };
        let old_lease = old.map_or(0, |old| old.lease);
        if old_lease != new.lease && old_lease != 0 {
            self.state.remove(&attachment_key(old_lease, &record.key));
        }
        if old_lease != new.lease && new.lease != 0 {
            self.state.put(&attachment_key(new.lease, &record.key), Vec::new());
        }
        self.state.put(&index_key(&record.key), new.encode_to_vec());
        self.state.put(&record_key(new.position()), record.encode_to_vec());
    }

    /// Stores the response to a request, for retries with the same id.
    pub(super) fn remember(&mut self, id: &[u8], time: u64, row: Vec<u8>) {
        self.meta.size += OVERHEAD + row.len() as u64;
        self.meta.remembered += OVERHEAD + row.len() as u64;
        self.state.put(&result_key(id), row);
        self.state.put(&result_time_key(time, id), Vec::new());
    }
}
