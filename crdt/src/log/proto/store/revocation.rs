//! Storage for feeds restricted by access control: unauthorized feeds, feeds of removed authors,
//! and feeds whose pinned chain is still being fetched.
//!
//! [`access`](crate::proto::access) makes the decisions, and this module applies them. Each method
//! that applies one returns the dropped entries that had access operations.
//!
//! A *credential* is the first header of a feed with no retained entries. It states the feed's
//! authority, so a replica that sees a citation of the feed can tell that no replica retains the
//! cited entry.
//!
//! If a pinned chain isn't retained, its entries are *staged* as they arrive, from the pinned entry
//! back to its ancestors. The removal gives the pinned entry's hash, and each entry gives its
//! parent's, so a peer can only stage entries of that chain. Dropped entries are staged too, as the
//! [trash](super::trash).

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use aether_core::{
    Hash,
    wire::{Reader, Writer},
};

use super::{EntryStore, Node, keyring, layout, restore, tip};
use crate::log::proto::{
    access::Pinned,
    entry::{Authority, Checked, Collection, Entry, Header, Payload},
    feed::{Feed, Kept as _, Nodes, Shape, Tip},
    id::{EntryId, FeedId, Position},
    map,
    rows::{Rows, Table, scan_prefix},
};

/// The value of an operation's row if only keeps retain its entry.
const DORMANT: [u8; 1] = [1];

/// The entries that access control has just revoked, by feed.
pub(crate) type Revoked = BTreeMap<FeedId, Vec<EntryId>>;

/// The entries that have become dormant, and the headers that no longer are.
type Marked = (Vec<EntryId>, Vec<Checked<Header>>);

/// The progress of staging a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Staged {
    /// An entry is still missing.
    Awaits {
        /// The next entry needed.
        next: EntryId,
        /// The staged child of `next`, or `None` if `next` is the pinned entry.
        above: Option<EntryId>,
    },
    /// The chain is staged down to a retained entry, or to the feed's first entry.
    Whole,
}

impl<R: Rows> EntryStore<R> {
    /// Returns the headers with access operations, parents before children within each feed.
    /// Leaves out those that only keeps retain.
    pub fn operations(&self) -> impl Iterator<Item = Result<Checked<Header>, R::Error>> {
        let table = Table::AccessOperations;
        let rows = self.rows.scan(&table.prefix(), Some(&table.end()));
        rows.filter(|row| !matches!(row, Ok((_, value)) if *value == DORMANT)).map(|row| {
            let (local, tip) = layout::read_entry(&row?.0);
            let value = self.rows.get(&layout::header(local, tip))?;
            let value = value.expect("an indexed access operation has a stored header");
            Ok(restore(layout::read_header(&value).1))
        })
    }

    /// Returns the entries with access operations among an entry and its ancestors, ascending, or
    /// `None` if the entry isn't retained. Walks its ancestors if the feed has any access
    /// operations.
    pub fn operations_to(&self, id: &EntryId) -> Result<Option<Vec<Tip>>, R::Error> {
        let id = &self.resolve(id);
        let Some(local) = self.local(&id.feed) else { return Ok(None) };
        if self.rows.get(&layout::header(local, tip(id)))?.is_none() {
            return Ok(None);
        }
        let mut all = BTreeSet::new();
        for row in scan_prefix(&self.rows, &layout::operations_of(local)) {
            all.insert(layout::read_entry(&row?.0).1);
        }
        let (mut on, mut at) = (Vec::new(), tip(id));
        while all.first().is_some_and(|first| first.number <= at.number) {
            if all.contains(&at) {
                on.push(at);
            }
            let Some(value) = self.rows.get(&layout::header(local, at))? else { break };
            let header = restore(layout::read_header(&value).1);
            let Some(parent) = self.parent_of(&header) else { break };
            at = tip(&parent);
        }
        on.reverse();
        Ok(Some(on))
    }

    /// Whether a retained entry has an effect.
    pub(in crate::log) fn has_effect(&self, local: u32, tip: Tip) -> Result<bool, R::Error> {
        self.catalog.counts(&self.rows, local, tip)
    }

    /// Returns what was revoked since the last call.
    pub(crate) fn take_revoked(&mut self) -> Revoked {
        mem::take(&mut self.revoked)
    }

    /// Drops a feed, except for its fork evidence and its first header. Reads the whole feed.
    pub fn void(&mut self, feed: &FeedId) -> Result<Vec<EntryId>, R::Error> {
        let Some(local) = self.local(feed) else { return Ok(Vec::new()) };
        let kept = self.nodes(local, 0, u64::MAX)?;
        self.save_credential(local, &kept)?;
        let gone = self.drop_all(local, kept.iter().map(|node| node.tip()))?;
        let known = self.catalog.at_mut(local);
        known.feed = Feed::restore(Shape::default(), known.feed.evidence());
        self.write_feed(local)?;
        Ok(gone)
    }

    /// Makes the record of an unknown feed, which has no entries yet.
    pub(crate) fn begin_feed(
        &mut self,
        feed: FeedId,
        authority: Authority,
    ) -> Result<(), R::Error> {
        let local = self.register_feed(feed, authority);
        self.write_feed(local)
    }

    /// Sets a new authority for a feed with no retained entries.
    pub fn write_by(&mut self, feed: &FeedId, authority: Authority) -> Result<(), R::Error> {
        let Some(local) = self.local(feed) else { return Ok(()) };
        self.catalog.at_mut(local).authority = authority;
        self.write_feed(local)
    }

    /// Retains only the entries that removals pin, and reports whether the fork evidence changed.
    /// The chains must be retained or [adopted](Self::adopt). Reads all of the feed's headers.
    pub fn pin(
        &mut self,
        feed: &FeedId,
        pinned: &Pinned,
    ) -> Result<(Vec<EntryId>, bool), R::Error> {
        let Some(local) = self.local(feed) else { return Ok((Vec::new(), false)) };
        let numbering = self.numbering(local);
        let pinned = pinned.map(|tip| numbering.dense(tip));
        let mut kept = self.dense_nodes(local, true)?;
        let known = self.catalog.at_mut(local);
        let before = known.feed.evidence();
        let evicted =
            numbering.apply(&mut known.feed, |feed| feed.pin(Tip::ROOT, &pinned.tips(), &kept));
        let evicted =
            evicted.expect("a removal takes effect only after its pinned entries are stored");
        let is_forked_anew = known.feed.evidence() != before;
        if is_forked_anew {
            self.store_witnesses(local, before, &[])?;
        }
        if evicted.len() == kept.len() {
            self.save_credential(local, &kept)?;
        }
        for node in &evicted {
            kept.remove(node.tip());
        }
        let gone = self.drop_all(local, evicted.iter().map(|node| numbering.real(node.tip())))?;
        let uncounted = off_chain(&counted_tips(&pinned, &kept), &kept);
        let uncounted = uncounted.iter().map(|node| numbering.real(node.tip()));
        self.set_uncounted(local, &uncounted.collect())?;
        self.recount(local)?;
        self.write_feed(local)?;
        Ok((gone, is_forked_anew))
    }

    /// Returns the last entries with payloads that count now and wouldn't under these pins, or in a
    /// void feed. Entries after the position `last` are left out. Reads all of the feed's headers.
    pub(crate) fn revocable_tips(
        &self,
        feed: &FeedId,
        pinned: Option<&Pinned>,
        last: Position,
    ) -> Result<Vec<EntryId>, R::Error> {
        let Some(local) = self.local(feed) else { return Ok(Vec::new()) };
        let numbering = self.numbering(local);
        let kept = self.dense_nodes(local, true)?;
        let pinned = pinned.map(|pinned| pinned.map(|tip| numbering.dense(tip)));
        let staying = pinned.map(|pinned| counted_tips(&pinned, &kept)).unwrap_or_default();
        let leaving: Vec<Node> = off_chain(&staying, &kept).iter().collect();
        let mut covered = BTreeSet::new();
        let mut tips = Vec::new();
        for node in leaving.into_iter().rev() {
            let tip = numbering.real(node.tip());
            let id = EntryId { feed: *feed, number: tip.number, hash: tip.hash };
            if !covered.remove(&node.hash) {
                let is_wanted = self.position(&id)?.is_some_and(|at| at <= last)
                    && self.has_effect(local, tip)?
                    && self.header(&id)?.is_some_and(|header| !header.content().is_empty());
                if !is_wanted {
                    continue;
                }
                tips.push(id);
            }
            covered.insert(node.parent);
        }
        Ok(tips)
    }

    /// Marks the access operations that only keeps retain in a pinned feed, and no others. Returns
    /// the entries that got the mark, and the headers that lost it.
    pub(crate) fn mark_dormant(
        &mut self,
        feed: &FeedId,
        pinned: Option<&Pinned>,
    ) -> Result<Marked, R::Error> {
        let mut dormant = Vec::new();
        let mut woken = Vec::new();
        let Some(local) = self.local(feed) else { return Ok((dormant, woken)) };
        let rows = scan_prefix(&self.rows, &layout::operations_of(local));
        let rows = rows.collect::<Result<Vec<_>, _>>()?;
        let numbering = self.numbering(local);
        let only_kept = match pinned.filter(|pinned| pinned.kept().next().is_some()) {
            Some(pinned) if !rows.is_empty() => {
                let pins: Vec<_> = pinned.pins().map(|tip| numbering.dense(tip)).collect();
                off_chain(&pins, &self.dense_nodes(local, true)?)
            }
            _ => Nodes::default(),
        };
        for (row, value) in rows {
            let (_, tip) = layout::read_entry(&row);
            let id = EntryId { feed: *feed, number: tip.number, hash: tip.hash };
            let is_only_kept = only_kept.get(numbering.dense(tip)).is_some();
            if is_only_kept && value != DORMANT {
                self.rows.put(row, DORMANT.to_vec())?;
                dormant.push(id);
            } else if !is_only_kept && value == DORMANT {
                self.rows.put(row, Vec::new())?;
                woken.extend(self.header(&id)?);
            }
        }
        Ok((dormant, woken))
    }

    /// Stores the first header of a feed that is about to lose all its entries.
    fn save_credential(&mut self, local: u32, kept: &Nodes) -> Result<(), R::Error> {
        let Some(first) = kept.iter().next() else { return Ok(()) };
        let Some(value) = self.rows.get(&layout::header(local, first.tip()))? else {
            return Ok(());
        };
        let row = layout::credential(&self.at(local).id);
        self.has_credentials = true;
        self.rows.put(row, layout::read_header(&value).1.to_vec())
    }

    /// Reapplies the fork rules to a feed to which no removal applies any more. Costs the same as
    /// [`pin`](Self::pin).
    pub fn open_again(&mut self, feed: &FeedId) -> Result<Vec<EntryId>, R::Error> {
        let Some(local) = self.local(feed) else { return Ok(Vec::new()) };
        let numbering = self.numbering(local);
        let kept = self.dense_nodes(local, false)?;
        self.set_uncounted(local, &BTreeSet::new())?;
        let known = self.catalog.at_mut(local);
        let before = known.feed.evidence();
        let evicted = numbering.apply(&mut known.feed, |feed| feed.open(Tip::ROOT, &kept));
        if known.feed.evidence() != before {
            self.store_witnesses(local, before, &[])?;
        }
        let gone = self.drop_all(local, evicted.iter().map(|node| numbering.real(node.tip())))?;
        self.recount(local)?;
        self.write_feed(local)?;
        Ok(gone)
    }

    fn drop_all(
        &mut self,
        local: u32,
        tips: impl Iterator<Item = Tip>,
    ) -> Result<Vec<EntryId>, R::Error> {
        let mut gone = Vec::new();
        let mut searched = BTreeSet::new();
        for tip in tips {
            if let Some(entry) = self.revoke(local, tip, &mut searched)? {
                self.put_in_trash(&entry, self.at(local).authority)?;
            }
            gone.extend(self.drop_entry(local, tip, true)?);
            self.rows.delete(&layout::uncounted(local, tip))?;
        }
        Ok(gone)
    }

    /// Keeps what others may have built on in an entry that is about to lose its effect, and
    /// returns the entry. For `searched`, see [`keep`](super::spares::SparesMut::keep).
    fn revoke(
        &mut self,
        local: u32,
        tip: Tip,
        searched: &mut BTreeSet<Collection>,
    ) -> Result<Option<Entry>, R::Error> {
        let Some(entry) = self.entry(local, tip)? else { return Ok(None) };
        self.spares_mut().keep(&entry, searched)?;
        self.traces_mut().trace(&entry)?;
        self.revoked.entry(entry.header().feed()).or_default().push(entry.header().id());
        Ok(Some(entry))
    }

    /// Marks exactly these entries of a feed as having no effect.
    fn set_uncounted(&mut self, local: u32, uncounted: &BTreeSet<Tip>) -> Result<(), R::Error> {
        let mut before = BTreeSet::new();
        for row in scan_prefix(&self.rows, &layout::uncounted_of(local)) {
            before.insert(layout::read_entry(&row?.0).1);
        }
        let mut searched = BTreeSet::new();
        for tip in uncounted.difference(&before).copied() {
            self.revoke(local, tip, &mut searched)?;
            self.rows.put(layout::uncounted(local, tip), Vec::new())?;
            self.set_counted(local, tip, false)?;
        }
        for tip in before.difference(uncounted).copied() {
            self.rows.delete(&layout::uncounted(local, tip))?;
            self.set_counted(local, tip, true)?;
        }
        Ok(())
    }

    /// Sets whether an entry has an effect, and marks the collections that it changes as stale.
    fn set_counted(&mut self, local: u32, tip: Tip, counts: bool) -> Result<(), R::Error> {
        let Some(entry) = self.entry(local, tip)? else { return Ok(()) };
        let Some(at) = self.position(&entry.header().id())? else { return Ok(()) };
        match counts {
            true => {
                self.traces_mut().note_overwrites(&entry)?;
                self.put_changes(local, &entry, at)?;
            }
            false => self.drop_changes(&entry, at)?,
        }
        self.make_all_stale(&entry, at)
    }

    fn make_all_stale(&mut self, entry: &Entry, at: Position) -> Result<(), R::Error> {
        super::documents::of(entry).try_for_each(|document| self.make_stale(document))?;
        let collections = map::Batch::of(entry, at).collections();
        collections.iter().try_for_each(|collection| self.make_stale(collection))
    }

    /// Whether any feed has a stored credential.
    pub const fn has_credentials(&self) -> bool {
        self.has_credentials
    }

    /// Returns the credential of a feed with no retained entries, if it is stored.
    pub fn credential(&self, feed: &FeedId) -> Result<Option<Vec<u8>>, R::Error> {
        self.rows.get(&layout::credential(feed))
    }

    /// Stores the credential of a feed with no retained entries.
    pub fn keep_credential(&mut self, first: &Checked<Header>) -> Result<(), R::Error> {
        self.has_credentials = true;
        self.rows.put(layout::credential(&first.feed()), first.encode())
    }

    /// Stages an entry of a chain that a removal pins.
    pub fn stage(&mut self, entry: &Entry) -> Result<(), R::Error> {
        self.rows.put(layout::staged(&entry.header().id()), pack(entry))
    }

    /// A staged entry.
    pub fn staged(&self, id: &EntryId) -> Result<Option<Entry>, R::Error> {
        let Some(value) = self.rows.get(&layout::staged(id))? else { return Ok(None) };
        keyring::opened(&self.rows, unpack(&value)).map(Some)
    }

    pub(crate) fn retained_or_staged(&self, id: &EntryId) -> Result<Option<Entry>, R::Error> {
        let retained = self.local(&id.feed).map(|local| self.entry(local, tip(id))).transpose()?;
        retained.flatten().map_or_else(|| self.staged(id), |entry| Ok(Some(entry)))
    }

    /// Returns how much of the chain that ends at a pinned entry is staged. Reads the staged
    /// entries.
    pub fn staged_to(&self, pin: EntryId) -> Result<Staged, R::Error> {
        let mut next = self.resolve(&pin);
        let mut above = None;
        loop {
            if self.position(&next)?.is_some() {
                return Ok(Staged::Whole);
            }
            let Some(entry) = self.staged(&next)? else {
                return Ok(Staged::Awaits { next, above });
            };
            let Some(parent) = self.parent_of(entry.header()) else { return Ok(Staged::Whole) };
            (next, above) = (parent, Some(next));
        }
    }

    /// Moves a completely staged chain, which ends at a pinned entry, into the feed's retained
    /// entries. The caller must [pin](Self::pin), [open](Self::open_again) or [drop](Self::void)
    /// the feed next. `authority` applies if the feed has no retained entries. Returns the added
    /// headers with access operations, ascending.
    pub fn adopt(
        &mut self,
        pin: &EntryId,
        authority: Authority,
    ) -> Result<Vec<Checked<Header>>, R::Error> {
        let mut chain = Vec::new();
        let mut at = Some(self.resolve(pin));
        while let Some(id) = at {
            if self.position(&id)?.is_some() {
                break;
            }
            let Some(entry) = self.staged(&id)? else { break };
            at = self.parent_of(entry.header());
            chain.push(id);
        }
        let local = self.register_feed(pin.feed, authority);
        let mut operations = Vec::new();
        for id in chain.into_iter().rev() {
            let Some(entry) = self.staged(&id)? else { break };
            let entry = self.stripped(&entry).unwrap_or(entry);
            self.put(local, &entry)?;
            self.make_all_stale(&entry, self.last)?;
            self.forget_staged(&id)?;
            if entry.header().access().is_some() {
                operations.push(entry.header().clone());
            }
        }
        Ok(operations)
    }

    /// Returns the entries of a local feed that access control dropped, parents before children.
    pub fn set_aside(&self, feed: &FeedId) -> Result<Vec<EntryId>, R::Error> {
        if !self.own.contains(&feed.author) {
            return Ok(Vec::new());
        }
        let rows = scan_prefix(&self.rows, &layout::staged_of(feed));
        rows.map(|row| Ok(layout::read_staged(&row?.0))).collect()
    }

    /// Unstages an entry that is now retained.
    pub fn forget_staged(&mut self, id: &EntryId) -> Result<(), R::Error> {
        self.trash.touch(id.feed);
        self.rows.delete(&layout::staged(id))
    }

    /// Drops all staged entries of a feed, unless it is a local feed or has some in the trash.
    pub fn unstage(&mut self, feed: &FeedId) -> Result<(), R::Error> {
        if self.own.contains(&feed.author) || self.trash.has(feed) {
            return Ok(());
        }
        let rows = scan_prefix(&self.rows, &layout::staged_of(feed));
        let rows: Vec<Vec<u8>> = rows.map(|row| Ok(row?.0)).collect::<Result<_, R::Error>>()?;
        rows.iter().try_for_each(|row| self.rows.delete(row))
    }
}

/// Encodes an entry as one row.
pub(super) fn pack(entry: &Entry) -> Vec<u8> {
    let mut writer = Writer::default();
    let header = entry.header().encode();
    writer.u32(u32::try_from(header.len()).expect("the header length fits in a u32"));
    writer.slice(&header).slice(entry.payload().as_bytes());
    writer.finish()
}

pub(crate) fn unpack(value: &[u8]) -> Entry {
    let mut reader = Reader::new(value);
    let len = reader.u32().expect("rows written by this store are well-formed");
    let (header, payload) = reader.rest().split_at(usize::try_from(len).unwrap_or(usize::MAX));
    let header = restore(header);
    if payload.is_empty() && !header.content().is_empty() {
        return Entry::bare(header);
    }
    let payload =
        Payload::decode(payload.to_vec()).expect("rows written by this store are well-formed");
    Entry::new(header, payload).expect("rows written by this store are well-formed")
}

/// Returns the last entries whose content counts in a pinned feed with these entries.
fn counted_tips(pinned: &Pinned, all: &Nodes) -> Vec<Tip> {
    let by_removals = match pinned.removals() {
        [] | [_] => Ok(pinned.pins().collect()),
        _ => pinned.counted(all),
    };
    let mut tips =
        by_removals.expect("a removal takes effect only after its pinned entries are stored");
    tips.extend(pinned.kept());
    tips
}

/// Returns the retained entries that are neither one of these tips nor an ancestor of one.
fn off_chain(tips: &[Tip], kept: &Nodes) -> Nodes {
    let mut on: BTreeSet<Hash> = BTreeSet::new();
    for tip in tips {
        let mut at = *tip;
        while at != Tip::ROOT && on.insert(at.hash) {
            let Some(node) = kept.get(at) else { break };
            at = Tip { number: at.number - 1, hash: node.parent };
        }
    }
    kept.iter().filter(|node| !on.contains(&node.hash)).collect()
}
