//! Per-document data in the entry store: the index of a document's entries, and its snapshot file.
//!
//! Automerge accepts one change per actor and sequence number, but an author that forked has signed
//! two. So only one branch of a forked feed is [applied](BranchFilter) to documents: the one whose
//! first entry has the smaller hash, or one of the [pinned chains](super::pinned_fork). All
//! branches are retained, and replicas with the same entries choose the same one.
//!
//! A *file* is a snapshot of a document at a position, for fast loading. It is deleted when one of
//! its entries no longer applies to the document.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::Hash;

use super::{
    EntryStore, layout,
    lost::may_rescue,
    pinned_fork::{Choice, PinnedFork, chain},
    restore,
};
use crate::log::proto::{
    entry::{Collection, Entry, Header, Kind},
    feed::{Feed, Shape, Tip},
    id::{FeedId, Position},
    rows::{Base, Rows, Table},
};

/// Returns the position, local feed number and tip of each entry after a position that changes a
/// document, in ingestion order. Includes entries that the [filter](BranchFilter) excludes.
///
/// # Errors
/// Read errors are yielded as items.
pub fn changes<B: Base>(
    rows: &B,
    document: &Collection,
    after: Position,
) -> impl Iterator<Item = Result<(Position, u32, Tip), B::Error>> {
    let (from, below) = layout::changes(document, after.next());
    let rows = rows.scan(&from, Some(&below));
    rows.map(|row| row.map(|(row, value)| layout::read_change(&row, &value)))
}

/// Returns the first document with entries, by id, or the next after a given one.
///
/// # Errors
/// The rows can't be read.
pub fn next_document<B: Base>(
    rows: &B,
    after: Option<&Collection>,
) -> Result<Option<Collection>, B::Error> {
    let table = Table::DocumentChanges;
    let from = after.map_or(vec![table.byte()], |after| layout::changes(after, Position::ZERO).1);
    let row = rows.scan(&from, Some(&table.end())).next().transpose()?;
    let id = row.and_then(|(row, _)| row.get(1..)?.first_chunk().copied());
    Ok(id.map(|id| Collection::from_parts(id, Kind::Document)))
}

/// Returns the snapshot file of a document, if there is one.
///
/// # Errors
/// The rows can't be read.
pub fn file<B: Base>(rows: &B, document: &Collection) -> Result<Option<Vec<u8>>, B::Error> {
    rows.get(&layout::file(document))
}

/// Returns the row key of a document's snapshot file.
pub fn file_row(document: &Collection) -> Vec<u8> {
    layout::file(document)
}

/// A filter that selects the entries to apply to documents: one branch of each forked feed. Its
/// answer for an entry is valid until the documents that the entry changes are rebuilt.
#[derive(Clone, Debug, Default)]
pub struct BranchFilter {
    document: Option<Collection>,
    forked: BTreeMap<u32, CountedBranch>,
    pinned: BTreeMap<u32, Choice>,
}

/// The point at which a feed forks, and the hash that identifies the branch applied to documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fork {
    /// The last entry number before the fork. All entries up to it are applied.
    trunk: u64,
    head: Hash,
}

/// The branch of a forked feed that is applied to documents.
#[derive(Clone, Debug)]
struct CountedBranch {
    fork: Fork,
    above: BTreeSet<Hash>,
    /// Entries of the other branches.
    beside: BTreeSet<Hash>,
}

impl BranchFilter {
    /// Returns the filter for one document.
    pub(crate) fn of(document: Collection) -> Self {
        Self { document: Some(document), ..Self::default() }
    }

    /// Whether a retained entry is applied to documents. Costs one lookup and, once per forked
    /// feed, one for each entry above the fork.
    ///
    /// # Errors
    /// The rows can't be read.
    pub fn counts<B: Base>(
        &mut self,
        rows: &B,
        local: u32,
        header: &Header,
    ) -> Result<bool, B::Error> {
        let row = layout::feed(local);
        let Some(value) = rows.get(&row)? else { return Ok(true) };
        let (_, id, _, feed) = layout::read_feed(&row, &value);
        if let Some(fork) = PinnedFork::of(id, &feed) {
            if self.pinned.get(&local).is_none_or(|choice| choice.fork != fork) {
                self.pinned.insert(local, fork.choose(rows, local, self.document)?);
            }
            return Ok(self.pinned[&local].has(header));
        }
        let Some((fork, tip)) = counted_branch(&feed) else { return Ok(true) };
        let known = self.forked.get(&local).is_some_and(|branch| branch.fork == fork);
        if !known {
            self.forked.insert(local, CountedBranch::read(rows, local, fork, tip)?);
        }
        match self.forked.get_mut(&local) {
            Some(branch) => branch.has(rows, local, header),
            None => Ok(true),
        }
    }
}

impl CountedBranch {
    fn read<B: Base>(rows: &B, local: u32, fork: Fork, tip: Tip) -> Result<Self, B::Error> {
        let above = chain(rows, local, fork.trunk, tip)?.into_iter().collect();
        Ok(Self { fork, above, beside: BTreeSet::new() })
    }

    /// Whether an entry is on this branch or the trunk. The branch may have grown since it was
    /// read.
    fn has<B: Base>(&mut self, rows: &B, local: u32, header: &Header) -> Result<bool, B::Error> {
        let trunk = self.fork.trunk;
        let (mut way, mut parent) = (vec![header.hash()], header.parent());
        let mut is_on = header.number() <= trunk || self.above.contains(&header.hash());
        while !is_on && !self.beside.contains(&way[way.len() - 1]) {
            let Some(below) = parent.filter(|below| below.number > trunk) else { break };
            is_on = self.above.contains(&below.hash);
            way.push(below.hash);
            let tip = Tip { number: below.number, hash: below.hash };
            let Some(value) = rows.get(&layout::header(local, tip))? else { break };
            parent = restore(layout::read_header(&value).1).parent();
        }
        if header.number() > trunk {
            let on = if is_on { &mut self.above } else { &mut self.beside };
            on.extend(way);
        }
        Ok(is_on)
    }
}

/// Returns the branch that is applied to documents, and its tip, if an open feed has several.
fn counted_branch(feed: &Feed) -> Option<(Fork, Tip)> {
    match feed.shape() {
        Shape::Open(branches) => {
            let [first, _] = branches.fork()?;
            Some((Fork { trunk: branches.trunk().number, head: first.head }, first.tip))
        }
        Shape::Pinned(_) => None,
    }
}

/// Identifies the branch that is applied to documents, if the feed has several.
pub(super) fn fork(feed: &Feed) -> Option<Fork> {
    counted_branch(feed).map(|(fork, _)| fork)
}

impl<R: Rows> EntryStore<R> {
    /// Adds the entry at a position to the index of each document that it changes.
    pub(super) fn put_changes(
        &mut self,
        local: u32,
        entry: &Entry,
        at: Position,
    ) -> Result<(), R::Error> {
        let tip = super::tip(&entry.header().id());
        for document in of(entry) {
            self.rows.put(layout::change(document, at), layout::order_value(local, tip))?;
            self.spares_mut().note_dependents(entry, *document)?;
            if self.may_rescue_pinned_fork(&entry.header().feed()) {
                self.make_stale(document)?;
            }
        }
        Ok(())
    }

    fn may_rescue_pinned_fork(&self, feed: &FeedId) -> bool {
        let mut related = self.catalog.range(may_rescue(feed));
        related.any(|known| PinnedFork::of(known.id, known.feed()).is_some())
    }

    /// Removes an entry from the document indexes.
    pub(super) fn drop_changes(&mut self, entry: &Entry, at: Position) -> Result<(), R::Error> {
        for document in of(entry) {
            self.rows.delete(&layout::change(document, at))?;
        }
        Ok(())
    }

    /// Marks as stale the documents changed by entries above the fork, because a different branch
    /// now applies. Reads all those entries. A Byzantine author can't trigger this often: each time
    /// requires a smaller hash or an earlier fork.
    pub(super) fn recount(&mut self, local: u32) -> Result<(), R::Error> {
        let Some(evidence) = self.at(local).feed().evidence() else { return Ok(()) };
        for node in self.nodes(local, evidence.number(), u64::MAX)?.iter() {
            let Some(entry) = self.entry(local, node.tip())? else { continue };
            for document in of(&entry) {
                self.make_stale(document)?;
            }
        }
        Ok(())
    }
}

/// The documents that an entry changes.
pub(super) fn of(entry: &Entry) -> impl Iterator<Item = &Collection> {
    let groups = entry.plain().groups().iter().map(|group| group.collection());
    groups.filter(|collection| collection.kind() == Kind::Document)
}
