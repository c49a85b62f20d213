//! Iterating over a feed's entries in order, to send or export them.

use std::collections::BTreeSet;

use super::{EntryStore, layout, restore};
use crate::log::proto::{
    feed::{Chains, Shape, Tip},
    id::{EntryId, FeedId, Position},
    rows::{Base, Rows},
};

/// An entry as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The entry's position in ingestion order.
    pub position: Position,
    /// The entry's id.
    pub id: EntryId,
    /// The encoded header.
    pub header: Vec<u8>,
    /// The encoded payload.
    pub payload: Vec<u8>,
}

/// A cursor in a feed. It is positioned after a retained entry, and moves toward the tip of a
/// branch or of a pinned chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Walker {
    local: u32,
    behind: Tip,
    branch: usize,
}

impl Walker {
    /// Creates a cursor after this entry, or at the feed's start for [`Tip::ROOT`]. `branch`
    /// selects the direction at a fork.
    pub const fn new(local: u32, behind: Tip, branch: usize) -> Self {
        Self { local, behind, branch }
    }

    /// The feed's local number.
    pub const fn local(&self) -> u32 {
        self.local
    }

    /// Returns the entry that the cursor is positioned after.
    pub const fn behind(&self) -> Tip {
        self.behind
    }
}

impl<R: Rows> EntryStore<R> {
    /// Returns the next entry's position and the advanced walker. Returns `None` at the end, or if
    /// the walker's entry is no longer retained.
    pub fn step(&self, walker: &Walker) -> Result<Option<(Position, Walker)>, R::Error> {
        let Walker { local, behind, branch } = *walker;
        let known = self.at(local);
        let cut = self.catalog.cut(&known.id);
        if let Some(next) = cut.and_then(|cut| cut.next_after(behind.number)) {
            return self.walker_at(Walker { local, behind: next, branch });
        }
        let Some(number) = behind.number.checked_add(1) else { return Ok(None) };
        if known.feed.tips().contains(&behind) {
            return Ok(None);
        }
        let level = self.nodes(local, number, number)?;
        let head = match self.at(local).feed().shape() {
            Shape::Open(branches) if behind == branches.trunk() => {
                branches.fork().and_then(|fork| fork.get(branch)).map(|branch| branch.head)
            }
            Shape::Pinned(chains) if level.iter().nth(1).is_some() => {
                let Some(tip) = chains.pinned().nth(branch) else { return Ok(None) };
                ancestor(&self.rows, local, tip, number)?.map(|tip| tip.hash)
            }
            _ => None,
        };
        // A pinned chain may continue a base without linking to it.
        let is_base = cut.is_some_and(|cut| cut.base() == behind);
        let mut children = level.iter().filter(|node| is_base || node.parent == behind.hash);
        match children.find(|node| head.is_none_or(|head| node.hash == head)) {
            Some(child) => self.walker_at(Walker { local, behind: child.tip(), branch }),
            None => Ok(None),
        }
    }

    /// Returns a walker with the position of its entry, if that is retained.
    fn walker_at(&self, walker: Walker) -> Result<Option<(Position, Walker)>, R::Error> {
        let value = self.rows.get(&layout::header(walker.local, walker.behind))?;
        Ok(value.map(|value| (layout::read_header(&value).0, walker)))
    }

    /// Returns the entry before a retained one, without those that a checkpoint has dropped.
    fn tip_before(&self, local: u32, tip: Tip) -> Result<Option<Tip>, R::Error> {
        let parent = parent(&self.rows, local, tip)?;
        let cut = self.catalog.cut(&self.at(local).id);
        Ok(parent.map(|parent| cut.map_or(parent, |cut| cut.resolve(parent))))
    }

    /// Returns those of a peer's tips that are retained here, or what a checkpoint left of them.
    fn shared(&self, local: u32, theirs: &[Tip]) -> Result<Vec<Tip>, R::Error> {
        let cut = self.catalog.cut(&self.at(local).id);
        let mut shared = Vec::new();
        for tip in theirs.iter().map(|tip| cut.map_or(*tip, |cut| cut.resolve(*tip))) {
            shared.extend(super::is_kept(&self.rows, local, tip)?.then_some(tip));
        }
        Ok(shared)
    }

    /// Returns a walker at the parent of this walker's entry, or `None` at the first entry.
    pub fn below(&self, walker: &Walker) -> Result<Option<Walker>, R::Error> {
        let Walker { local, behind, branch } = *walker;
        let parent = self.tip_before(local, behind)?;
        Ok(parent.map(|behind| Walker { local, behind, branch }))
    }

    /// Reads the entry that a walker is positioned after.
    pub fn stored(&self, walker: &Walker) -> Result<Option<Stored>, R::Error> {
        let Walker { local, behind, .. } = *walker;
        let Some(value) = self.rows.get(&layout::header(local, behind))? else { return Ok(None) };
        let (position, header) = layout::read_header(&value);
        let payload = super::payload(&self.rows, position, &restore(header))?;
        let payload = payload.unwrap_or_default();
        let id = EntryId { feed: self.at(local).id, number: behind.number, hash: behind.hash };
        Ok(Some(Stored { position, id, header: header.to_vec(), payload }))
    }

    /// Returns walkers over the retained entries that a peer is missing, given the peer's tips. An
    /// unknown tip means that the peer is ahead or on another branch. Unless either side knows of a
    /// fork, the side with the higher entry number is assumed to be ahead, and sends its entries.
    /// If they are on another branch, the receiver detects the fork.
    pub fn ways(
        &self,
        feed: &FeedId,
        theirs: &[Tip],
        is_forked: bool,
    ) -> Result<Vec<Walker>, R::Error> {
        let Some(local) = self.local(feed) else { return Ok(Vec::new()) };
        let branches = match self.at(local).feed().shape() {
            Shape::Open(branches) => branches,
            Shape::Pinned(chains) => return self.pinned_walkers(local, chains, theirs, is_forked),
        };
        let shared = self.shared(local, theirs)?;
        let top = branches.tips().map(|tip| tip.number).max().unwrap_or(0);
        if shared.is_empty() && !is_forked && theirs.iter().any(|tip| tip.number > top) {
            return Ok(Vec::new());
        }
        let trunk =
            shared.iter().map(|tip| tip.number).max().unwrap_or(0) >= branches.trunk().number;
        let Some(fork) = branches.fork() else {
            let from = shared.into_iter().max().unwrap_or(branches.base());
            return Ok(vec![Walker::new(local, from, 0)]);
        };
        let mut walkers = Vec::new();
        if !trunk {
            // One walker covers the trunk and the first branch, and another covers the second
            // branch.
            let from = shared.into_iter().max().unwrap_or(branches.base());
            walkers.push(Walker::new(local, from, 0));
            walkers.push(Walker::new(local, branches.trunk(), 1));
            return Ok(walkers);
        }
        let above = self.nodes(local, branches.trunk().number.saturating_add(1), u64::MAX)?;
        for (place, branch) in fork.iter().enumerate() {
            let head = Tip { number: branches.trunk().number.saturating_add(1), hash: branch.head };
            let on = crate::log::proto::feed::Kept::above(&above, head);
            let last = on.filter(|node| shared.contains(&node.tip())).last();
            let from = last.map_or(branches.trunk(), |node| node.tip());
            walkers.push(Walker::new(local, from, place));
        }
        Ok(walkers)
    }

    /// Returns walkers to the tips that removals pinned.
    fn pinned_walkers(
        &self,
        local: u32,
        chains: &Chains,
        theirs: &[Tip],
        is_forked: bool,
    ) -> Result<Vec<Walker>, R::Error> {
        let shared = self.shared(local, theirs)?;
        let tips: Vec<Tip> = chains.pinned().collect();
        if let [tip] = tips[..] {
            // A peer that is ahead already has the pinned chain, but hasn't received the removal
            // yet.
            let is_ahead = theirs.iter().any(|theirs| theirs.number > tip.number);
            if shared.is_empty() && !is_forked && is_ahead {
                return Ok(Vec::new());
            }
            let from = shared.into_iter().max().unwrap_or(chains.base());
            return Ok(vec![Walker::new(local, from, 0)]);
        }
        let (mut walkers, mut on) = (Vec::new(), BTreeSet::new());
        for (place, tip) in tips.into_iter().enumerate() {
            // Start each chain where it diverges from earlier chains or from the peer's entries.
            let mut at = Some(tip);
            while let Some(tip) = at.filter(|tip| !shared.contains(tip) && on.insert(*tip)) {
                at = self.tip_before(local, tip)?;
            }
            walkers.push(Walker::new(local, at.unwrap_or(Tip::ROOT), place));
        }
        Ok(walkers)
    }
}

/// Returns the parent of a retained entry, or `None` for the first entry.
pub(super) fn parent<B: Base>(rows: &B, local: u32, tip: Tip) -> Result<Option<Tip>, B::Error> {
    let value = rows.get(&layout::header(local, tip))?;
    let parent = value.and_then(|value| restore(layout::read_header(&value).1).parent());
    Ok(parent.map(|id| super::tip(&id)))
}

/// Returns the entry with this number among a tip and its ancestors.
fn ancestor<B: Base>(rows: &B, local: u32, tip: Tip, number: u64) -> Result<Option<Tip>, B::Error> {
    let mut at = Some(tip);
    while let Some(tip) = at.filter(|tip| tip.number > number) {
        at = parent(rows, local, tip)?;
    }
    Ok(at.filter(|tip| tip.number == number))
}
