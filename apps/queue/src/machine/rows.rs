//! The broker's rows, version 1. Numbers in keys are big endian, names end with a 0, and values are
//! CBOR.
//!
//! | key | value |
//! |---|---|
//! | `M` | the [`Meta`] |
//! | `T`, time, number | a batch of timers |
//! | `s`, name | a stream's settings and the names of its consumers |
//! | `j`, pattern | the name of the stream that has this subject |
//! | `e`, number | a catalog change: the name of a stream whose settings or consumers changed |
//! | `l`, stream | the stream's log: the table of its messages, and their counts |
//! | `c`, consumer | the consumer's settings |
//! | `p`, consumer | the consumer's progress |
//! | `x`, stream, `d`, message id | the message's sequence number, and when the id expires |
//! | `x`, table, `m`, sequence | a message |
//! | `x`, table, `s`, subject | the count and sequence range of the subject's messages |
//! | `x`, table, `i`, subject, sequence | empty: the index of messages by subject |
//! | `x`, table, `u`, sequence | an unacknowledged delivery |
//! | `x`, table, `r`, position | the sequence number of a message that is due for redelivery |
//! | `q`, name | a queue |
//! | `k`, queue, key | a key's waiting tasks and limit state |
//! | `t`, id | a task, with its neighbours in a list |
//! | `y`, id | a task's payload, if too large to store inline |
//! | `n`, kind, queue, name | the task that has claimed an id or a unique key, and until when |
//! | `w`, name | a worker |
//! | `z`, name | a schedule |
//!
//! A *table* is a key prefix. It is dropped instantly by removing the reference to it, and its rows
//! are deleted in the background.
//!
//! The store keeps a deleted row as a tombstone, which scans have to skip. So each scan starts at a
//! remembered lower bound, tasks are in linked lists, and timers are never cancelled.

use std::collections::BTreeMap;

use aether_consensus::{KeyValues, ReadRows, State};
use minicbor::{Decode, Encode};

pub(crate) const META: &[u8] = b"M";

const DEFAULT_QUOTA: u64 = 8 << 30;

/// A source of rows. The broker's typed read methods are implemented on `dyn Rows`.
pub(crate) trait Rows: ReadRows {}

impl<T: ReadRows> Rows for T {}

pub(crate) trait RowsMut: Rows {
    fn set(&mut self, key: &[u8], value: Option<Vec<u8>>);
}

impl RowsMut for State<'_> {
    fn set(&mut self, key: &[u8], value: Option<Vec<u8>>) {
        match value {
            Some(value) => self.put(key, value),
            None => self.remove(key),
        }
    }
}

/// A row key, with builder methods.
#[derive(Clone, Debug)]
pub(crate) struct Key(pub(crate) Vec<u8>);

impl Key {
    pub(crate) fn new(tag: u8) -> Self {
        Self(Vec::with_capacity(48)).bytes(&[tag])
    }

    pub(crate) fn table(table: u64, tag: u8) -> Self {
        Self::new(b'x').number(table).bytes(&[tag])
    }

    pub(crate) fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub(crate) fn number(self, number: u64) -> Self {
        self.bytes(&number.to_be_bytes())
    }

    pub(crate) fn name(self, name: &str) -> Self {
        self.bytes(name.as_bytes()).bytes(&[0])
    }
}

impl std::ops::Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

/// Returns the number at the end of a key.
pub(crate) fn last_number(key: &[u8]) -> u64 {
    key.last_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

pub(crate) fn encode(value: &impl Encode<()>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    minicbor::encode(value, &mut bytes).expect("writing to a Vec never fails");
    bytes
}

pub(crate) fn decode<T: for<'b> Decode<'b, ()>>(bytes: &[u8]) -> T {
    minicbor::decode(bytes)
        .expect("failed to decode a row written by a newer release: upgrade this node")
}

/// A kind of row that is looked up by id.
pub(crate) trait Row: Encode<()> + for<'b> Decode<'b, ()> {
    type Id: Clone + Ord;

    fn key(id: &Self::Id) -> Key;
}

impl dyn Rows + '_ {
    pub(crate) fn read<T: for<'b> Decode<'b, ()>>(&self, key: &[u8]) -> Option<T> {
        self.get(key).map(|bytes| decode(&bytes))
    }

    pub(crate) fn load<R: Row>(&self, id: &R::Id) -> Option<R> {
        self.read(&R::key(id))
    }

    /// Iterates over the rows whose key is `prefix` followed by text.
    pub(crate) fn under(&self, prefix: Key) -> KeyValues<'_> {
        self.range(&prefix.clone()..&prefix.bytes(&[u8::MAX]))
    }

    /// Iterates over the rows whose key is `prefix` followed by a number in `from..below`.
    pub(crate) fn numbered(&self, prefix: Key, from: u64, below: u64) -> KeyValues<'_> {
        self.range(&prefix.clone().number(from)..&prefix.number(below))
    }

    /// Iterates over the decoded values of all rows with a tag.
    pub(crate) fn all<T: for<'b> Decode<'b, ()>>(&self, tag: u8) -> impl Iterator<Item = T> {
        self.under(Key::new(tag)).map(|(_, bytes)| decode(&bytes))
    }

    pub(crate) fn meta(&self) -> Meta {
        let new = || Meta { quota: DEFAULT_QUOTA, next_due: u64::MAX, ..Meta::default() };
        self.read(META).unwrap_or_else(new)
    }
}

impl dyn RowsMut + '_ {
    pub(crate) fn write(&mut self, key: &[u8], value: &impl Encode<()>) {
        self.set(key, Some(encode(value)));
    }
}

#[derive(Clone, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Meta {
    /// The replicated clock, which log entries advance, in milliseconds since 1970.
    #[n(0)] pub(crate) time: u64,
    /// When the earliest timer is due.
    #[n(1)] pub(crate) next_due: u64,
    /// A counter that numbers streams, consumers, tables, timers and leases.
    #[n(2)] pub(crate) serial: u64,
    #[n(3)] pub(crate) last_task: u64,
    /// The total size of all messages, tasks and timers.
    #[n(4)] pub(crate) size: u64,
    #[n(5)] pub(crate) quota: u64,
    /// The sequence number of the latest change to the catalog of streams and consumers (row `e`).
    #[n(6)] pub(crate) catalog: u64,
    /// The current numbers of stream subjects, queues, workers and schedules, each of which has a
    /// limit.
    #[n(7)] pub(crate) patterns: u64,
    #[n(8)] pub(crate) queues: u64,
    #[n(9)] pub(crate) workers: u64,
    #[n(10)] pub(crate) schedules: u64,
    /// The schedules whose next run time the leader has yet to compute.
    #[n(11)] pub(crate) unplanned: Vec<String>,
}

/// A write-back cache of the rows of one kind that a command has used, each with a dirty flag.
#[derive(Debug)]
pub(super) struct Cache<R: Row>(BTreeMap<R::Id, (Option<R>, bool)>);

impl<R: Row> Default for Cache<R> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<R: Row> Cache<R> {
    fn slot(&mut self, rows: &dyn Rows, id: &R::Id) -> &mut (Option<R>, bool) {
        if !self.0.contains_key(id) {
            return self.0.entry(id.clone()).or_insert((rows.load(id), false));
        }
        self.0.get_mut(id).expect("the key was checked above")
    }

    pub(super) fn get(&mut self, rows: &dyn Rows, id: &R::Id) -> Option<&R> {
        self.slot(rows, id).0.as_ref()
    }

    /// Returns a row for editing, and marks it as changed. Setting it to `None` deletes the row.
    pub(super) fn edit(&mut self, rows: &dyn Rows, id: &R::Id) -> &mut Option<R> {
        let (row, is_changed) = self.slot(rows, id);
        *is_changed = true;
        row
    }

    pub(super) fn set(&mut self, id: R::Id, row: Option<R>) {
        self.0.insert(id, (row, true));
    }

    /// Writes the changed rows, and calls `written` for each.
    pub(super) fn flush(
        &mut self,
        rows: &mut dyn RowsMut,
        mut written: impl FnMut(&[u8], Option<&R>),
    ) {
        let slots = std::mem::take(&mut self.0).into_iter();
        for (id, (row, _)) in slots.filter(|(_, (_, is_changed))| *is_changed) {
            let key = R::key(&id);
            rows.set(&key, row.as_ref().map(encode));
            written(&key, row.as_ref());
        }
    }
}
