//! Traces: what a replica remembers of revoked operations on maps, to find [`overwrites`].
//!
//! A write over a revoked one may turn up at any time, so a trace stays. It has no key or value.
//! A trace proves nothing to a peer, so a node that can't write also keeps the signed entries, as
//! *proofs*, until a compaction.
//!
//! | first bytes | rest of the key | value |
//! |---|---|---|
//! | 29 | feed (40), hash of collection and key (32), rest of the dot (20) | the named dots |
//! | 30, 0 | | nothing: a repair may be missing |
//! | 30, 1 | hash of an entry (32) | a proof, in the form of a staged entry |
//!
//! A peer or an archive may *offer* a revoked entry. It is traced only if a remaining operation
//! leads to its hash, since a removed member can still sign anything.

mod overwrites;

use std::{
    collections::{BTreeMap, BTreeSet},
    iter,
    sync::Arc,
};

use aether_core::{
    Domain, Hash,
    wire::{Reader, Writer},
};

pub(in crate::log) use self::overwrites::is_reissued_as;
use super::{
    Catalog, EntryStore, map_ops,
    revocation::{pack, unpack},
};
use crate::log::proto::{
    entry::{Collection, Entry},
    id::{Dot, EntryId, FeedId},
    map::Change,
    rows::{Base, Rows, Table, prefix_end, scan_prefix},
};

const UNREPAIRED: [u8; 2] = [Table::Repairs.byte(), 0];
const PROOFS: [u8; 2] = [Table::Repairs.byte(), 1];
const KEY: Domain = Domain::new("aether 2026-12 traced key v1");
const WELL_FORMED: &str = "rows written by this store are well-formed";

/// The in-memory state of the traces.
#[derive(Clone, Debug, Default)]
pub(crate) struct Traces {
    feeds: BTreeSet<FeedId>,
    /// The offered entries, by their first dots.
    offered: BTreeMap<Dot, Arc<Entry>>,
    /// The parents of traced offers, which may be offered next.
    awaited: BTreeSet<Dot>,
    needs_search: bool,
    /// Whether the last search found repairs that this node couldn't write.
    lacks_repairs: bool,
}

impl Traces {
    pub(super) fn read<B: Base>(rows: &B) -> Result<Self, B::Error> {
        let mut feeds = BTreeSet::new();
        let mut from = Table::Traces.prefix().to_vec();
        while let Some(row) = rows.scan(&from, Some(&Table::Traces.end())).next() {
            let feed = FeedId::read(&mut Reader::new(&row?.0[1..])).expect(WELL_FORMED);
            from = prefix_end(&feed_prefix(&feed)).expect("the first byte is below 255");
            feeds.insert(feed);
        }
        Ok(Self { feeds, needs_search: rows.get(&UNREPAIRED)?.is_some(), ..Self::default() })
    }

    pub(super) fn offer(&mut self, entry: &Arc<Entry>) {
        let first = entry.header().id().dot(0);
        let matters = self.awaited.contains(&first) || map_ops(entry).next().is_some();
        self.needs_search |= self.offered.insert(first, entry.clone()).is_none() && matters;
    }

    pub(super) fn forget_offered(&mut self) {
        self.offered.clear();
    }

    pub(crate) fn is_traced(&self, feed: &FeedId) -> bool {
        self.feeds.contains(feed)
    }

    pub(crate) const fn needs_search(&self) -> bool {
        self.needs_search
    }

    pub(crate) const fn lacks_repairs(&self) -> bool {
        self.lacks_repairs
    }
}

fn feed_prefix(feed: &FeedId) -> Vec<u8> {
    let mut writer = Writer::default();
    feed.write(writer.u8(Table::Traces.byte()));
    writer.finish()
}

fn key_prefix(collection: &Collection, key: &[u8], feed: &FeedId) -> Vec<u8> {
    let kind = [collection.kind().to_byte()];
    let hash = KEY.hasher().update(collection.id()).update(&kind).update(key).finish();
    [&feed_prefix(feed)[..], hash.as_bytes()].concat()
}

fn trace_row(collection: &Collection, key: &[u8], dot: &Dot) -> Vec<u8> {
    [&key_prefix(collection, key, &dot.feed)[..], &encode(&[*dot])[FeedId::LEN..]].concat()
}

fn proof_row(entry: &Hash) -> Vec<u8> {
    [&PROOFS[..], entry.as_bytes()].concat()
}

/// Whether these rows hold an entry as a proof.
pub(crate) fn has_proof<B: Base>(rows: &B, entry: &Hash) -> Result<bool, B::Error> {
    Ok(rows.get(&proof_row(entry))?.is_some())
}

pub(super) fn proof<B: Base>(rows: &B, entry: &Hash) -> Result<Option<Entry>, B::Error> {
    Ok(rows.get(&proof_row(entry))?.map(|value| unpack(&value)))
}

fn encode(dots: &[Dot]) -> Vec<u8> {
    let mut writer = Writer::default();
    dots.iter().for_each(|dot| dot.write(&mut writer));
    writer.finish()
}

/// The traces with their rows.
pub(crate) struct TracesMut<'a, R> {
    state: &'a mut Traces,
    rows: &'a mut R,
    catalog: &'a Catalog,
    /// Whether some feed has lost all its entries, and so may have been reissued.
    has_credentials: bool,
}

impl<R: Rows> EntryStore<R> {
    pub(crate) const fn traces(&self) -> &Traces {
        &self.traces
    }

    pub(crate) const fn traces_mut(&mut self) -> TracesMut<'_, R> {
        let Self { traces, rows, catalog, has_credentials, .. } = self;
        TracesMut { state: traces, rows, catalog, has_credentials: *has_credentials }
    }
}

impl<R: Rows> TracesMut<'_, R> {
    /// Stores the traces of a revoked entry.
    pub(super) fn trace(&mut self, entry: &Entry) -> Result<(), R::Error> {
        for (dot, collection, op) in map_ops(entry) {
            self.rows.put(trace_row(collection, op.key(), &dot), encode(op.over()))?;
            self.state.feeds.insert(dot.feed);
        }
        if self.state.is_traced(&entry.header().feed()) { self.request_search() } else { Ok(()) }
    }

    fn has_trace(&self, collection: &Collection, key: &[u8], dot: &Dot) -> Result<bool, R::Error> {
        Ok(self.state.is_traced(&dot.feed)
            && self.rows.get(&trace_row(collection, key, dot))?.is_some())
    }

    /// Returns the dots that a feed's revoked operations on a key name, from `first` up to `last`.
    fn named_by_traces(
        &self,
        collection: &Collection,
        key: &[u8],
        first: Option<Dot>,
        last: Dot,
    ) -> Result<Vec<Dot>, R::Error> {
        let from = match first {
            Some(first) => trace_row(collection, key, &first),
            None => key_prefix(collection, key, &last.feed),
        };
        let end = prefix_end(&trace_row(collection, key, &last));
        let mut dots = Vec::new();
        for row in self.rows.scan(&from, end.as_deref()) {
            let (_, value) = row?;
            let mut reader = Reader::new(&value);
            dots.extend(iter::from_fn(|| Dot::read(&mut reader).ok()));
        }
        Ok(dots)
    }

    pub(crate) fn forget(&mut self, feed: &FeedId) -> Result<(), R::Error> {
        self.state.feeds.remove(feed);
        self.delete_prefix(&feed_prefix(feed))
    }

    fn is_offered(&self, dot: &Dot) -> bool {
        self.state.offered.contains_key(&Dot { index: 0, ..*dot })
    }

    /// Traces the offered entry that has this dot, and its offered ancestors. Returns them.
    fn accept_offer(&mut self, dot: Dot) -> Result<Vec<Entry>, R::Error> {
        let mut accepted = Vec::new();
        let mut next = Some(Dot { index: 0, ..dot });
        while let Some(first) = next
            && let Some(entry) = self.state.offered.remove(&first)
        {
            self.state.awaited.remove(&first);
            if self.catalog.position(self.rows, &entry.header().id())?.is_some() {
                break;
            }
            self.trace(&entry)?;
            next = entry.header().parent().map(|parent| parent.dot(0));
            self.state.awaited.extend(next);
            accepted.push(Arc::unwrap_or_clone(entry));
        }
        Ok(accepted)
    }

    /// Accepts the offers that continue a chain which was accepted earlier.
    fn accept_awaited(&mut self) -> Result<Vec<Entry>, R::Error> {
        let mut accepted = Vec::new();
        for dot in self.state.awaited.clone() {
            accepted.extend(self.accept_offer(dot)?);
        }
        Ok(accepted)
    }

    /// Requests a search if a new entry may call for a repair, or may be one that was lacking.
    pub(super) fn note_overwrites(&mut self, entry: &Entry) -> Result<(), R::Error> {
        if !self.has_credentials && self.state.feeds.is_empty() && self.state.offered.is_empty() {
            return Ok(());
        }
        for (dot, collection, op) in map_ops(entry) {
            if (self.state.lacks_repairs && *op.change() == Change::Remove)
                || self.has_trace(collection, op.key(), &dot)?
                || self.is_any_revoked(collection, op.key(), op.over())?
            {
                return self.request_search();
            }
        }
        Ok(())
    }

    /// Requests a search for overwrites, also across restarts.
    pub(crate) fn request_search(&mut self) -> Result<(), R::Error> {
        self.state.needs_search = true;
        self.rows.put(UNREPAIRED.to_vec(), Vec::new())
    }

    /// Ends a search. If repairs are still lacking, it is repeated after a restart.
    pub(crate) fn end_search(&mut self, lacks_repairs: bool) -> Result<(), R::Error> {
        self.state.needs_search = false;
        self.state.lacks_repairs = lacks_repairs;
        if lacks_repairs { Ok(()) } else { self.delete_prefix(&UNREPAIRED) }
    }

    pub(crate) fn keep_proof(&mut self, entry: &Entry) -> Result<(), R::Error> {
        self.rows.put(proof_row(&entry.header().hash()), pack(entry))
    }

    /// Lists the proofs. Reads all of them.
    pub(crate) fn proofs(&self) -> Result<BTreeSet<EntryId>, R::Error> {
        scan_prefix(self.rows, &PROOFS).map(|row| Ok(unpack(&row?.1).header().id())).collect()
    }

    pub(crate) fn forget_proofs(&mut self) -> Result<(), R::Error> {
        self.delete_prefix(&PROOFS)
    }

    fn delete_prefix(&mut self, prefix: &[u8]) -> Result<(), R::Error> {
        let rows = scan_prefix(self.rows, prefix).map(|row| Ok(row?.0));
        let rows = rows.collect::<Result<Vec<_>, R::Error>>()?;
        rows.iter().try_for_each(|row| self.rows.delete(row))
    }
}
