//! The limit on feeds per author.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;

use crate::log::proto::{entry::Authority, id::FeedId};

/// The least number of feeds per author and authority that a replica retains.
pub const MAX_INCARNATIONS: usize = 1_024;

/// The feeds to store: for each author and authority, a limited number of feeds with the smallest
/// incarnation numbers, by default [`MAX_INCARNATIONS`]. That choice is independent of arrival
/// order.
///
/// An honest author starts one feed at its first write, and another each time it restores a backup.
/// In an open space the limit is per key, and one person can create many keys.
///
/// Memory: 80 bytes per author and authority, 8 per feed, plus tree overhead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incarnations {
    feeds: BTreeMap<(PublicKey, Authority), BTreeSet<u64>>,
    limit: usize,
}

impl Default for Incarnations {
    fn default() -> Self {
        Self::with_limit(MAX_INCARNATIONS)
    }
}

/// The outcome of checking a new feed against the limit on feeds per author.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeedAdmission {
    /// The feed is retained.
    Kept,
    /// The feed replaces the given one, which is dropped.
    Instead(FeedId),
    /// The feed isn't stored: feeds with smaller incarnation numbers use up the author's limit.
    Surplus,
}

impl Incarnations {
    pub(crate) const fn with_limit(limit: usize) -> Self {
        Self { feeds: BTreeMap::new(), limit }
    }

    pub(crate) const fn limit(&self) -> usize {
        self.limit
    }

    /// Returns the most feeds that an author has under one authority.
    pub(crate) fn most_of(&self, author: PublicKey) -> usize {
        let from = self.feeds.range((author, Authority::Genesis)..);
        from.take_while(|((of, _), _)| *of == author).map(|(_, all)| all.len()).max().unwrap_or(0)
    }

    /// Returns the outcome for a feed written under `authority`, without inserting it.
    pub fn judge(&self, feed: FeedId, authority: Authority) -> FeedAdmission {
        let Some(known) = self.feeds.get(&(feed.author, authority)) else {
            return FeedAdmission::Kept;
        };
        if known.len() < self.limit || known.contains(&feed.incarnation) {
            return FeedAdmission::Kept;
        }
        match known.last() {
            Some(last) if *last > feed.incarnation => {
                FeedAdmission::Instead(FeedId { author: feed.author, incarnation: *last })
            }
            _ => FeedAdmission::Surplus,
        }
    }

    /// Adds a new feed. Its author must be authorized to write it, and its first header must be
    /// authentic.
    pub fn insert(&mut self, feed: FeedId, authority: Authority) -> FeedAdmission {
        let admission = self.judge(feed, authority);
        if admission == FeedAdmission::Surplus {
            return admission;
        }
        let known = self.feeds.entry((feed.author, authority)).or_default();
        known.insert(feed.incarnation);
        if let FeedAdmission::Instead(other) = admission {
            known.remove(&other.incarnation);
        }
        admission
    }

    /// Removes a feed that is no longer authorized. Feeds that were over the limit may then be
    /// offered again.
    pub fn remove(&mut self, feed: FeedId, authority: Authority) {
        let key = (feed.author, authority);
        let Some(known) = self.feeds.get_mut(&key) else { return };
        known.remove(&feed.incarnation);
        if known.is_empty() {
            self.feeds.remove(&key);
        }
    }
}
