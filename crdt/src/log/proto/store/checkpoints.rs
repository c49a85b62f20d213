//! The checkpoints that a replica holds, and what they do to its feeds.
//!
//! | first bytes | rest of the key | value |
//! |---|---|---|
//! | 34, 0 | id (32), index (4) | a page of a checkpoint |
//! | 34, 1 | | nothing: dropped entries may still be stored |
//! | 34, 2 | | the position below which a reader of the log may have missed entries (8) |

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use aether_core::Hash;

use super::{EntryStore, layout, tip};
use crate::log::proto::{
    checkpoint::{Checkpoint, Cut, Label, MAX_HELD, Numbering, Page},
    entry::{Header, Run},
    feed::{Branches, Chains, Feed, Node, Nodes, Placed, Shape, Tip},
    id::{EntryId, FeedId, Position},
    rows::{Base, CheckpointTable, Rows, scan_prefix},
};

pub(super) const PAGES: [u8; 2] = CheckpointTable::Pages.prefix();
const UNSWEPT: [u8; 2] = CheckpointTable::Unswept.prefix();
const SWEPT: [u8; 2] = CheckpointTable::Swept.prefix();
/// The most positions that one survivor skips, so that a lying owner can't use them all up.
const MAX_SKIPPED: u64 = 1 << 24;
const WELL_FORMED: &str = "rows written by this store are well-formed";

/// The checkpoints that no other has replaced.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints {
    held: BTreeMap<Label, Arc<Checkpoint>>,
    /// Whether dropped entries may still be stored.
    is_unswept: bool,
}

fn page_row(id: &Hash, index: u32) -> Vec<u8> {
    [&PAGES[..], id.as_bytes(), &index.to_be_bytes()].concat()
}

impl Checkpoints {
    pub(super) fn read<B: Base>(rows: &B) -> Result<Self, B::Error> {
        let pages = scan_prefix(rows, &PAGES);
        let pages = pages.map(|row| Ok(Page::restore(row?.1).expect(WELL_FORMED)));
        let pages = pages.collect::<Result<Vec<_>, B::Error>>()?;
        let held = pages.chunk_by(|one, next| one.id == next.id).map(|pages| {
            let checkpoint = Page::restore_all(pages).expect(WELL_FORMED);
            (Label { generation: checkpoint.generation, id: pages[0].id }, Arc::new(checkpoint))
        });
        Ok(Self { held: held.collect(), is_unswept: rows.get(&UNSWEPT)?.is_some() })
    }

    pub(super) fn joined(&self) -> Checkpoint {
        let mut joined = Checkpoint::default();
        self.held.values().for_each(|checkpoint| joined.join(checkpoint));
        joined
    }

    /// Returns the labels, ascending by generation.
    pub(crate) fn labels(&self) -> Vec<Label> {
        self.held.keys().copied().collect()
    }

    pub(crate) fn has(&self, id: &Hash) -> bool {
        self.held.keys().any(|label| label.id == *id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub(crate) const fn is_unswept(&self) -> bool {
        self.is_unswept
    }

    /// Whether a new checkpoint would be held.
    pub(crate) fn takes(&self, new: &Checkpoint) -> bool {
        let has_room = self.held.len() < MAX_HELD || self.held.values().any(|of| new.replaces(of));
        has_room && !self.held.values().any(|held| held.replaces(new))
    }

    pub(super) fn set_swept<R: Rows>(&mut self, rows: &mut R) -> Result<(), R::Error> {
        self.is_unswept = false;
        rows.delete(&UNSWEPT)
    }
}

/// Returns the position below which a reader of the log may have missed entries that a checkpoint
/// has dropped.
fn swept<B: Base>(rows: &B) -> Result<Position, B::Error> {
    Ok(rows.get(&SWEPT)?.map_or(Position::ZERO, |value| layout::read_header(&value).0))
}

/// Tells a reader of the log when entries were dropped before it got to them.
#[cfg(feature = "net")]
#[derive(Debug, Default)]
pub(crate) struct Missed {
    reported: Position,
}

#[cfg(feature = "net")]
impl Missed {
    /// For a reader that begins at the end of the log.
    pub(crate) fn from_now<B: Base>(rows: &B) -> Self {
        Self { reported: swept(rows).unwrap_or_default() }
    }

    /// Whether a read from this position, which has just ended, may have missed something new.
    pub(crate) fn after<B: Base>(&mut self, rows: &B, at: Position) -> Result<bool, B::Error> {
        let swept = swept(rows)?;
        Ok(swept > at && swept > std::mem::replace(&mut self.reported, swept))
    }
}

/// What a new checkpoint does to the stored feeds.
#[derive(Debug)]
pub(crate) struct Cutting {
    checkpoint: Arc<Checkpoint>,
    joined: Checkpoint,
    /// The feeds whose cuts change, each with its displaced entries in ascending order. `None` if
    /// its tips stay as they are.
    pub(crate) feeds: BTreeMap<FeedId, Option<Vec<Tip>>>,
}

impl<R: Rows> EntryStore<R> {
    pub(crate) const fn checkpoints(&self) -> &Checkpoints {
        &self.checkpoints
    }

    /// Whether the space has a [checkpoint](crate::proto::checkpoint).
    pub fn has_checkpoints(&self) -> bool {
        !self.checkpoints.is_empty()
    }

    pub(crate) fn page(&self, id: &Hash, index: u32) -> Result<Option<Vec<u8>>, R::Error> {
        self.rows.get(&page_row(id, index))
    }

    /// Whether a checkpoint has dropped the entries with this number, even if one is still stored.
    pub fn is_cut(&self, feed: &FeedId, number: u64) -> bool {
        self.catalog.cut(feed).is_some_and(|cut| cut.drops(number))
    }

    /// Whether a checkpoint or a discard has ended an entry's effect.
    pub(crate) fn is_gone(&self, feed: &FeedId, number: u64) -> bool {
        self.is_cut(feed, number) || self.is_discarded(feed, number)
    }

    /// Returns the entry that a pin or a keep stands for.
    pub(crate) fn resolve(&self, id: &EntryId) -> EntryId {
        let Some(cut) = self.catalog.cut(&id.feed) else { return *id };
        let Tip { number, hash } = cut.resolve(tip(id));
        EntryId { number, hash, ..*id }
    }

    /// Whether an entry lies at or below a base, and doesn't survive.
    pub(crate) fn is_below(&self, id: &EntryId) -> bool {
        self.resolve(id) != *id
    }

    /// Whether an entry is retained, or else all that a checkpoint has left of its chain.
    pub(crate) fn holds(&self, id: &EntryId) -> Result<bool, R::Error> {
        Ok(self.position(&self.resolve(id))?.is_some())
    }

    /// Returns the entry that comes before another in a pinned or retained chain.
    pub(crate) fn parent_of(&self, header: &Header) -> Option<EntryId> {
        header.parent().map(|parent| self.resolve(&parent))
    }

    /// Whether a feed has a cut, and isn't retained up to the base.
    pub(crate) fn lacks_survivors(&self, feed: &FeedId) -> bool {
        self.catalog.cut(feed).is_some_and(|cut| self.catalog.top(feed) < cut.base().number)
    }

    /// Returns a run of dropped entries that no discard names.
    #[cfg_attr(not(feature = "net"), allow(dead_code))]
    pub(crate) fn undiscarded_gap(&self) -> Option<(FeedId, Run)> {
        self.catalog.checkpoint().cuts.iter().find_map(|(feed, cut)| {
            let mut gaps = cut.gaps();
            Some((*feed, gaps.find(|gap| !self.discards.covers(feed, gap))?))
        })
    }

    pub(crate) fn parents_of_operations(&self) -> Result<BTreeSet<EntryId>, R::Error> {
        let mut parents = BTreeSet::new();
        for row in scan_prefix(&self.rows, &super::Table::AccessOperations.prefix()) {
            let (local, Tip { number, hash }) = layout::read_entry(&row?.0);
            let header = self.header(&EntryId { feed: self.at(local).id, number, hash })?;
            parents.extend(header.and_then(|header| header.parent()));
        }
        Ok(parents)
    }

    pub(super) fn numbering(&self, local: u32) -> Numbering {
        Numbering(self.catalog.cut(&self.at(local).id).cloned())
    }

    /// Returns a feed's entries without those that were dropped, and [numbered](Numbering) anew.
    pub(super) fn dense_nodes(&self, local: u32, is_pinned: bool) -> Result<Nodes, R::Error> {
        let numbering = self.numbering(local);
        let all = self.nodes(local, 0, u64::MAX)?;
        Ok(all.iter().filter_map(|node| numbering.node(node, is_pinned)).collect())
    }

    /// Returns the outcome of inserting an entry, if it lies at or below its feed's base.
    pub(super) fn judge_by_cut(&self, id: &EntryId) -> Option<Placed> {
        let cut = self.catalog.cut(&id.feed).filter(|cut| id.number <= cut.base().number)?;
        let top = self.catalog.top(&id.feed);
        let shape = self.known(&id.feed).map(|known| known.feed.shape());
        Some(match shape {
            _ if self.is_below(id) => Placed::Below,
            _ if id.number <= top => Placed::Held,
            Some(Shape::Pinned(_)) => Placed::Pinned,
            _ if cut.next_after(top) == Some(tip(id)) => Placed::Appended,
            _ => Placed::Gap,
        })
    }

    /// Finds out what a new checkpoint would do. For a feed that is forked here or lags behind its
    /// base, that reads all headers.
    pub(crate) fn plan_cutting(&self, checkpoint: Checkpoint) -> Result<Cutting, R::Error> {
        let checkpoint = Arc::new(checkpoint);
        let mut after = self.checkpoints.clone();
        after.held.retain(|_, held| !checkpoint.replaces(held));
        let mut joined = Checkpoint::clone(&checkpoint);
        after.held.values().for_each(|held| joined.join(held));
        let mut feeds = BTreeMap::new();
        for (feed, cut) in &joined.cuts {
            let old = self.catalog.cut(feed);
            if old.is_some_and(|old| old.survivors() == cut.survivors()) {
                continue;
            }
            let displaced = self.local(feed).map(|local| self.plan_cut(local, cut));
            feeds.insert(*feed, displaced.transpose()?.flatten());
        }
        Ok(Cutting { checkpoint, joined, feeds })
    }

    fn plan_cut(&self, local: u32, cut: &Cut) -> Result<Option<Vec<Tip>>, R::Error> {
        // Only a lying owner drops access operations. They go at once, since others never get them.
        let mut displaced = BTreeSet::new();
        for row in scan_prefix(&self.rows, &layout::operations_of(local)) {
            displaced.extend(Some(layout::read_entry(&row?.0).1).filter(|of| cut.drops(of.number)));
        }
        if displaced.is_empty() && self.has_all_survivors(local, cut)? {
            return Ok(None);
        }
        displaced.extend(self.find_displaced(local, cut)?);
        Ok(Some(displaced.into_iter().collect()))
    }

    /// Whether a feed is one open chain through all survivors of a new cut.
    fn has_all_survivors(&self, local: u32, cut: &Cut) -> Result<bool, R::Error> {
        let known = self.at(local);
        let Shape::Open(branches) = known.feed.shape() else { return Ok(false) };
        if branches.fork().is_some() || branches.trunk().number < cut.base().number {
            return Ok(false);
        }
        let old = self.catalog.cut(&known.id);
        for survivor in cut.survivors() {
            let was_listed = old.is_some_and(|old| old.last_to(survivor.number) == *survivor);
            if !was_listed && !super::is_kept(&self.rows, local, *survivor)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the retained entries that neither survive a new cut, nor follow its base, nor lead
    /// up to it.
    fn find_displaced(&self, local: u32, cut: &Cut) -> Result<Vec<Tip>, R::Error> {
        let known = self.at(local);
        let is_pinned = matches!(known.feed.shape(), Shape::Pinned(_));
        let numbering = self.numbering(local);
        let nodes = self.dense_nodes(local, true)?;
        let nodes = nodes.iter().map(|node| (numbering.real(node.tip()), node.parent));
        let parents: BTreeMap<Tip, Hash> = nodes.collect();
        let held = cut.survivors().iter().take_while(|tip| parents.contains_key(tip));
        let floor = held.clone().last().copied().unwrap_or(Tip::ROOT);
        let mut staying: BTreeSet<Hash> = held.map(|tip| tip.hash).collect();
        let mut ancestors = staying.clone();
        for (tip, parent) in parents.range(..=floor).rev() {
            if ancestors.contains(&tip.hash) {
                ancestors.insert(*parent);
                staying.extend(cut.drops(tip.number).then_some(tip.hash));
            }
        }
        let mut above = BTreeSet::from([floor.hash]);
        for (tip, parent) in parents.iter().filter(|(tip, _)| tip.number > floor.number) {
            let stays = if floor == cut.base() {
                above.contains(parent) || (is_pinned && tip.number == floor.number + 1)
            } else {
                let id = EntryId { feed: known.id, number: tip.number, hash: tip.hash };
                let is_earlier =
                    self.header(&id)?.is_some_and(|of| of.time() < cut.header().time());
                above.contains(parent) && cut.drops(tip.number) && is_earlier
            };
            above.extend(stays.then_some(tip.hash));
        }
        let is_displaced = |tip: &Tip| !staying.contains(&tip.hash) && !above.contains(&tip.hash);
        Ok(parents.into_keys().filter(is_displaced).collect())
    }

    /// Stores a checkpoint in place of those that it replaces, and puts the displaced entries in
    /// the trash. Returns those that had access operations. Pins must be applied anew.
    pub(crate) fn cut(
        &mut self,
        cutting: &Cutting,
        pages: &[Page],
    ) -> Result<Vec<EntryId>, R::Error> {
        self.hold_checkpoint(&cutting.checkpoint, pages)?;
        self.catalog.set_checkpoint(cutting.joined.clone());
        let mut gone = Vec::new();
        for (feed, displaced) in &cutting.feeds {
            let Some(local) = self.local(feed) else { continue };
            self.checkpoints.is_unswept = true;
            let Some(displaced) = displaced else { continue };
            // Entries that cite the displaced ones need this evidence.
            self.show(cutting.joined.cuts[feed].header())?;
            for tip in displaced {
                if let Some(entry) = self.entry(local, *tip)? {
                    self.put_in_trash(&entry, self.at(local).authority)?;
                }
                gone.extend(self.drop_entry(local, *tip, true)?);
                self.rows.delete(&layout::uncounted(local, *tip))?;
            }
            self.find_tips(local)?;
            if !displaced.is_empty() {
                self.recount(local)?;
            }
        }
        if self.checkpoints.is_unswept {
            self.rows.put(UNSWEPT.to_vec(), Vec::new())?;
            self.discards.stop_sweeping();
        }
        Ok(gone)
    }

    fn hold_checkpoint(&mut self, new: &Arc<Checkpoint>, pages: &[Page]) -> Result<(), R::Error> {
        let replaced = self.checkpoints.held.iter().filter(|(_, held)| new.replaces(held));
        for label in replaced.map(|(label, _)| *label).collect::<Vec<_>>() {
            self.checkpoints.held.remove(&label);
            let rows = scan_prefix(&self.rows, &[&PAGES[..], label.id.as_bytes()].concat());
            let rows = rows.map(|row| Ok(row?.0)).collect::<Result<Vec<_>, R::Error>>()?;
            rows.iter().try_for_each(|row| self.rows.delete(row))?;
        }
        for page in pages {
            self.rows.put(page_row(&page.id, page.index), page.as_bytes().to_vec())?;
            let label = Label { generation: new.generation, id: page.id };
            self.checkpoints.held.insert(label, Arc::clone(new));
        }
        Ok(())
    }

    /// Derives a feed's tips from the entries that it has left.
    fn find_tips(&mut self, local: u32) -> Result<(), R::Error> {
        let is_pinned = matches!(self.at(local).feed.shape(), Shape::Pinned(_));
        let nodes = self.dense_nodes(local, is_pinned)?;
        let parents: BTreeSet<Hash> = nodes.iter().map(|node| node.parent).collect();
        let ends = nodes.iter().filter(|node| !parents.contains(&node.hash));
        let shape = match is_pinned {
            true => Shape::Pinned(Chains::restore(Tip::ROOT, ends.map(|of| of.tip()).collect())),
            false => Shape::Open(Branches::gather(Tip::ROOT, &nodes).0),
        };
        let mut feed = Feed::restore(Shape::default(), self.at(local).feed.evidence());
        self.numbering(local).apply(&mut feed, |dense| *dense = Feed::restore(shape, None));
        self.catalog.at_mut(local).feed = feed;
        self.write_feed(local)
    }

    /// Makes a survivor the last entry of an open feed. The dropped entries before it use up their
    /// positions, so that the last position is still the number of all entries.
    pub(super) fn append_survivor(&mut self, local: u32, node: Node) {
        let dropped = node.number.saturating_sub(self.catalog.top(&self.at(local).id) + 1);
        let last = self.last.as_number().saturating_add(dropped.min(MAX_SKIPPED));
        self.last = Position::from_number(last);
        let feed = &mut self.catalog.at_mut(local).feed;
        let branches = Branches::restore(Tip::ROOT, node.tip(), None);
        let branches = branches.expect("a survivor has a number above 0");
        *feed = Feed::restore(Shape::Open(branches), feed.evidence());
    }

    /// Deletes what is left of a dropped entry once its payload is gone.
    pub(super) fn sweep(&mut self, at: Position, local: u32, tip: Tip) -> Result<(), R::Error> {
        let row = layout::header(local, tip);
        let len = self.rows.get(&row)?.map_or(0, |value| value.len());
        self.resize(0, len)?;
        self.rows.delete(&row)?;
        self.rows.delete(&layout::order(at))?;
        if matches!(self.at(local).feed.shape(), Shape::Pinned(_)) {
            self.rows.delete(&layout::uncounted(local, tip))?;
        }
        self.note_swept(at)
    }

    /// Notes that a reader before this position has missed something.
    pub(super) fn note_swept(&mut self, at: Position) -> Result<(), R::Error> {
        if swept(&self.rows)? >= at {
            return Ok(());
        }
        self.rows.put(SWEPT.to_vec(), layout::header_value(at, &[]))
    }
}
