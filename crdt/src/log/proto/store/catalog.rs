//! The in-memory catalog of feeds.

use std::{
    collections::BTreeMap,
    ops::{Range, RangeInclusive},
    sync::Arc,
};

use aether_core::PublicKey;

use super::{layout, restore};
use crate::log::proto::{
    checkpoint::{Checkpoint, Cut},
    entry::Authority,
    feed::{Feed, Shape, Tip},
    id::{Dot, EntryId, FeedId, Position},
    map::{Applied, Entries, Feeds},
    rows::{Base, scan_prefix},
    time::Hybrid,
};

/// The in-memory state of a feed.
#[derive(Clone, Debug)]
pub struct FeedRecord {
    pub(super) id: FeedId,
    pub(super) authority: Authority,
    pub(super) feed: Feed,
}

impl FeedRecord {
    /// Returns the feed's id.
    pub const fn id(&self) -> FeedId {
        self.id
    }

    /// Returns the authority under which the feed is written.
    pub const fn authority(&self) -> Authority {
        self.authority
    }

    /// Returns the structure of the feed's retained entries.
    pub const fn feed(&self) -> &Feed {
        &self.feed
    }
}

/// All known feeds of a space, with the local numbers that identify them in rows.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    feeds: Vec<FeedRecord>,
    index: BTreeMap<FeedId, u32>,
    /// The join of the checkpoints that are held.
    checkpoint: Checkpoint,
}

impl Catalog {
    /// Returns all feeds, indexed by local number.
    pub fn feeds(&self) -> &[FeedRecord] {
        &self.feeds
    }

    /// Returns the record of a feed.
    pub fn known(&self, feed: &FeedId) -> Option<&FeedRecord> {
        Some(self.at(self.local(feed)?))
    }

    /// Returns the known feeds of an author.
    pub fn of(&self, author: &PublicKey) -> impl Iterator<Item = FeedId> + use<'_> {
        let (author, first) = (*author, FeedId { author: *author, incarnation: 0 });
        let feeds = self.index.range(first..).map(|(feed, _)| *feed);
        feeds.take_while(move |feed| feed.author == author)
    }

    /// The feeds in a range of ids.
    pub(super) fn range(&self, ids: RangeInclusive<FeedId>) -> impl Iterator<Item = &FeedRecord> {
        self.index.range(ids).map(|(_, local)| self.at(*local))
    }

    /// The feed with this local number.
    ///
    /// # Panics
    /// No feed has this number.
    pub fn at(&self, local: u32) -> &FeedRecord {
        &self.feeds[to_index(local)]
    }

    pub(crate) const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    pub(super) fn set_checkpoint(&mut self, checkpoint: Checkpoint) {
        self.checkpoint = checkpoint;
    }

    pub(crate) fn cut(&self, feed: &FeedId) -> Option<&Arc<Cut>> {
        self.checkpoint.cuts.get(feed)
    }

    /// Returns the highest retained number of a feed, or 0.
    pub(crate) fn top(&self, feed: &FeedId) -> u64 {
        let tips = self.known(feed).map(|known| known.feed.tips()).unwrap_or_default();
        tips.iter().map(|tip| tip.number).max().unwrap_or(0)
    }

    /// Whether no entry of a feed is retained.
    pub(crate) fn holds_none_of(&self, feed: &FeedId) -> bool {
        self.known(feed).is_none_or(|known| known.feed().tips().is_empty())
    }

    /// Returns an entry's position in ingestion order, or `None` if it isn't retained.
    pub(super) fn position<R: Base>(
        &self,
        rows: &R,
        id: &EntryId,
    ) -> Result<Option<Position>, R::Error> {
        let Some(local) = self.local(&id.feed) else { return Ok(None) };
        let value = rows.get(&layout::header(local, super::tip(id)))?;
        Ok(value.map(|value| layout::read_header(&value).0))
    }

    /// Whether a retained entry has an effect.
    pub(super) fn counts<R: Base>(&self, rows: &R, local: u32, tip: Tip) -> Result<bool, R::Error> {
        match self.at(local).feed().shape() {
            Shape::Open(_) => Ok(true),
            Shape::Pinned(_) => Ok(rows.get(&layout::uncounted(local, tip))?.is_none()),
        }
    }

    pub(super) fn at_mut(&mut self, local: u32) -> &mut FeedRecord {
        &mut self.feeds[to_index(local)]
    }

    pub(super) fn push(&mut self, known: FeedRecord) -> u32 {
        let local = u32::try_from(self.feeds.len()).expect("the number of feeds fits in a u32");
        self.index.insert(known.id, local);
        self.feeds.push(known);
        local
    }
}

fn to_index(local: u32) -> usize {
    usize::try_from(local).expect("usize has 32 bits or more")
}

impl Feeds for Catalog {
    fn local(&self, feed: &FeedId) -> Option<u32> {
        self.index.get(feed).copied()
    }

    fn feed(&self, local: u32) -> FeedId {
        self.at(local).id
    }
}

impl<R: Base> Entries<R> for Catalog {
    fn name(&self, rows: &R, at: Position) -> Result<Option<(EntryId, Hybrid)>, R::Error> {
        super::name(rows, self, at)
    }

    fn part(
        &self,
        rows: &R,
        at: Position,
        part: Range<usize>,
    ) -> Result<Option<Vec<u8>>, R::Error> {
        super::part(rows, at, part)
    }
}

/// Entries are applied in position order, so a retained entry with an earlier position has been
/// applied.
impl<R: Base> Applied<R> for Catalog {
    fn awaits(&self, rows: &R, dot: &Dot, at: &EntryId) -> Result<bool, R::Error> {
        let may_arrive = self.cut(&dot.feed).is_none_or(|cut| !cut.drops(dot.number));
        let Some(local) = self.local(&dot.feed) else { return Ok(may_arrive) };
        let mut latest = None;
        for row in scan_prefix(rows, &layout::headers_of(local, dot.number, dot.tag)) {
            latest = latest.max(Some(layout::read_header(&row?.1).0));
        }
        match latest {
            None => Ok(may_arrive),
            Some(latest) => Ok(Some(latest) > self.position(rows, at)?),
        }
    }

    fn precedes(&self, rows: &R, earlier: Position, later: &EntryId) -> Result<bool, R::Error> {
        let Some(local) = self.local(&later.feed) else { return Ok(false) };
        let trunk = match self.at(local).feed.shape() {
            Shape::Open(branches) if branches.fork().is_none() => return Ok(true),
            Shape::Open(branches) => branches.trunk().number,
            Shape::Pinned(chains) => chains.base().number,
        };
        let Some((earlier, _)) = self.name(rows, earlier)? else { return Ok(false) };
        if earlier.number >= later.number {
            return Ok(earlier == *later);
        }
        let base = self.cut(&later.feed).map_or(0, |cut| cut.base().number);
        if earlier.number <= trunk.max(base) {
            return Ok(true);
        }
        // The entry is above a fork, so follow parent links down its branch.
        let mut at = Tip { number: later.number, hash: later.hash };
        while at.number > earlier.number {
            let Some(value) = rows.get(&layout::header(local, at))? else { return Ok(false) };
            let parent = restore(layout::read_header(&value).1).parent();
            let Some(parent) = parent else { return Ok(false) };
            at = Tip { number: parent.number, hash: parent.hash };
        }
        Ok(at.hash == earlier.hash)
    }
}
