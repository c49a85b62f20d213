//! Which chain a document uses of a forked feed whose author was removed.
//!
//! It keeps the chain that it had while the feed was open: the one with the smaller hash at each
//! fork. A removed author can't [rescue](super::lost) the others any more. So a document takes
//! another chain if that only adds changes to it, unless a rescue has begun.

use std::collections::BTreeSet;

use aether_core::Hash;

use super::{changes, layout, lost::may_rescue, restore};
use crate::log::proto::{
    entry::{Collection, Header},
    feed::{Feed, Shape, Tip},
    id::{FeedId, Position},
    rows::Base,
};

/// The pinned chains of a feed that has several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PinnedFork {
    feed: FeedId,
    /// All chains have the entries up to this number.
    trunk: u64,
    tips: Vec<Tip>,
}

/// The chain that a document uses.
#[derive(Clone, Debug)]
pub(super) struct Choice {
    pub(super) fork: PinnedFork,
    /// The fork's trunk, or the highest number that a checkpoint has dropped from a chain.
    trunk: u64,
    above: BTreeSet<Hash>,
}

impl Choice {
    pub(super) fn has(&self, header: &Header) -> bool {
        header.number() <= self.trunk || self.above.contains(&header.hash())
    }
}

impl PinnedFork {
    pub(super) fn of(id: FeedId, feed: &Feed) -> Option<Self> {
        let Shape::Pinned(chains) = feed.shape() else { return None };
        let trunk = feed.evidence()?.number().saturating_sub(1);
        let tips: Vec<_> = chains.tips().collect();
        (tips.len() > 1).then_some(Self { feed: id, trunk, tips })
    }

    /// Reads the headers above the fork, and the document's index.
    pub(super) fn choose<B: Base>(
        self,
        rows: &B,
        local: u32,
        document: Option<Collection>,
    ) -> Result<Choice, B::Error> {
        let mut trunk = self.trunk;
        for tip in &self.tips {
            trunk = trunk.max(tip.number - chain(rows, local, trunk, *tip)?.len() as u64);
        }
        let chains = self.tips.iter().map(|tip| chain(rows, local, trunk, *tip));
        let sorted = chains.collect::<Result<BTreeSet<_>, _>>()?;
        let entries = match document {
            Some(document) => self.unrescued_entries(rows, local, &document)?,
            None => BTreeSet::new(),
        };
        let chosen = sorted.into_iter().map(BTreeSet::from_iter).reduce(|chosen, other| {
            let before = &chosen & &entries;
            let after = &other & &entries;
            if after != before && after.is_superset(&before) { other } else { chosen }
        });
        Ok(Choice { fork: self, trunk, above: chosen.unwrap_or_default() })
    }

    /// Returns the feed's entries that change a document, or none if a rescue feed changes it.
    fn unrescued_entries<B: Base>(
        &self,
        rows: &B,
        local: u32,
        document: &Collection,
    ) -> Result<BTreeSet<Hash>, B::Error> {
        let mut entries = BTreeSet::new();
        let mut others = BTreeSet::new();
        for found in changes(rows, document, Position::ZERO) {
            match found? {
                (_, feed, tip) if feed == local => entries.insert(tip.hash),
                (_, feed, _) => others.insert(feed),
            };
        }
        for row in others.into_iter().map(layout::feed) {
            let Some(value) = rows.get(&row)? else { continue };
            let (_, other, ..) = layout::read_feed(&row, &value);
            if may_rescue(&self.feed).contains(&other) {
                return Ok(BTreeSet::new());
            }
        }
        Ok(entries)
    }
}

/// Returns the hashes of the entries from above the trunk up to a tip.
pub(super) fn chain<B: Base>(
    rows: &B,
    local: u32,
    trunk: u64,
    mut tip: Tip,
) -> Result<Vec<Hash>, B::Error> {
    let mut hashes = Vec::new();
    while tip.number > trunk {
        // A concurrent reader may reach an evicted entry.
        let Some(value) = rows.get(&layout::header(local, tip))? else { break };
        hashes.push(tip.hash);
        let Some(parent) = restore(layout::read_header(&value).1).parent() else { break };
        tip = Tip { number: parent.number, hash: parent.hash };
    }
    hashes.reverse();
    Ok(hashes)
}
