//! Keeps, which let revoked content count: rule 9 of the [module](super).

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;

use super::{Access, FeedStatus, Pinned, Void, evaluate::overrides, first_of};
use crate::log::proto::{
    entry::{Authority, KeptTip},
    feed::Tip,
    id::{EntryId, FeedId},
};

/// The stored keeps, effective or not.
#[derive(Clone, Debug, Default)]
pub(super) struct Keeps {
    /// Each keep with the authority of its own feed, and its tips.
    by_id: BTreeMap<EntryId, (Authority, Vec<KeptTip>)>,
    /// For each kept feed, its tips with the keeps that name them.
    by_feed: BTreeMap<FeedId, BTreeSet<(KeptTip, EntryId)>>,
}

fn authors(tips: &[KeptTip]) -> impl Iterator<Item = PublicKey> {
    tips.iter().map(|tip| tip.entry.feed.author)
}

const fn first_feed(author: PublicKey) -> FeedId {
    FeedId { author, incarnation: 0 }
}

impl Keeps {
    /// Returns the members to re-evaluate.
    pub(super) fn insert(
        &mut self,
        id: EntryId,
        authority: Authority,
        tips: &[KeptTip],
    ) -> BTreeSet<PublicKey> {
        for tip in tips {
            self.by_feed.entry(tip.entry.feed).or_default().insert((*tip, id));
        }
        self.by_id.insert(id, (authority, tips.to_vec()));
        authors(tips).collect()
    }

    /// Returns the members to re-evaluate.
    pub(super) fn remove(&mut self, id: &EntryId) -> BTreeSet<PublicKey> {
        let Some((_, tips)) = self.by_id.remove(id) else { return BTreeSet::new() };
        for tip in &tips {
            let named = self.by_feed.entry(tip.entry.feed).or_default();
            named.remove(&(*tip, *id));
            if named.is_empty() {
                self.by_feed.remove(&tip.entry.feed);
            }
        }
        authors(&tips).collect()
    }

    /// Adds the authors whose entries these members have kept.
    pub(super) fn with_kept(&self, mut members: BTreeSet<PublicKey>) -> BTreeSet<PublicKey> {
        let signed = members.iter().flat_map(|member| self.signed_by(*member));
        let kept: Vec<_> = signed.flat_map(authors).collect();
        members.extend(kept);
        members
    }

    fn signed_by(&self, member: PublicKey) -> impl Iterator<Item = &[KeptTip]> {
        let from = self.by_id.range(first_of(first_feed(member))..);
        from.take_while(move |(id, _)| id.feed.author == member).map(|(_, (_, tips))| &tips[..])
    }
}

impl Access {
    /// Returns the tips that effective keeps name in a member's feeds, each with its keep.
    pub fn kept(&self, member: PublicKey) -> impl Iterator<Item = (KeptTip, EntryId)> {
        let feeds = self.keeps.by_feed.range(first_feed(member)..);
        let feeds = feeds.take_while(move |(feed, _)| feed.author == member);
        feeds.flat_map(|(feed, _)| self.kept_in(*feed))
    }

    /// Returns the kept tips of revoked feeds that aren't [held](Self::hold). The caller should
    /// fetch their chains, as for [pending](Self::pending) removals.
    pub fn missing_kept(&self, member: PublicKey) -> BTreeSet<KeptTip> {
        let is_missing = |KeptTip { entry, authority }: &KeptTip| {
            !self.holds(entry)
                && matches!(self.standing(entry.feed, *authority), FeedStatus::Pinned(_))
        };
        self.kept(member).map(|(tip, _)| tip).filter(is_missing).collect()
    }

    /// Whether any keep is stored.
    pub fn has_keeps(&self) -> bool {
        !self.keeps.by_id.is_empty()
    }

    /// Returns the number of stored keeps that a member has signed.
    pub(crate) fn count_keeps_by(&self, member: PublicKey) -> usize {
        self.keeps.signed_by(member).count()
    }

    /// Returns the tips that effective keeps name in a feed, each with its keep.
    pub(crate) fn kept_in(&self, feed: FeedId) -> impl Iterator<Item = (KeptTip, EntryId)> {
        let named = self.keeps.by_feed.get(&feed).into_iter().flatten();
        named.filter(|(_, keep)| self.is_effective_keep(keep)).copied()
    }

    /// Applies the effective keeps to the status that a feed has without them.
    pub(super) fn with_keeps(
        &self,
        feed: FeedId,
        authority: Authority,
        status: FeedStatus,
    ) -> FeedStatus {
        let named = self.kept_in(feed).filter(|(tip, _)| tip.authority == authority);
        let mut named = named.map(|(tip, _)| tip.entry).peekable();
        let pinned = match status {
            FeedStatus::Pinned(pinned) => pinned,
            FeedStatus::Void(Void::Removed { .. } | Void::Grant) if named.peek().is_some() => {
                Pinned::new(Vec::new())
            }
            FeedStatus::Open | FeedStatus::Void(_) => return status,
        };
        let held = named.filter(|entry| self.holds(entry));
        let tips = held.map(|entry| Tip { number: entry.number, hash: entry.hash });
        FeedStatus::Pinned(pinned.keeping(tips.collect()))
    }

    fn holds(&self, entry: &EntryId) -> bool {
        let tip = Tip { number: entry.number, hash: entry.hash };
        self.held.get(&entry.feed).is_some_and(|held| held.has(tip))
    }

    fn is_effective_keep(&self, keep: &EntryId) -> bool {
        let (authority, _) = &self.keeps.by_id[keep];
        self.resolve(keep.feed, *authority).is_ok_and(|(rank, over)| {
            self.removals(keep.feed.author, rank).all(|removal| overrides(over, &removal))
        })
    }
}
