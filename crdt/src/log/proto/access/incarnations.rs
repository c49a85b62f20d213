//! The limit on feeds per author.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;

use crate::log::proto::{entry::Authority, id::FeedId};

/// Maximum number of feeds retained per author and authority.
pub const MAX_INCARNATIONS: usize = 1_024;

/// The feeds to store: for each author and authority, the 1,024 feeds with the smallest incarnation
/// numbers. That choice is independent of arrival order.
///
/// An honest author starts one feed at its first write, and another each time it restores a backup.
/// In an open space the limit is per key, and one person can create many keys.
///
/// Memory: 80 bytes per author and authority, 8 per feed, plus tree overhead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Incarnations(BTreeMap<(PublicKey, Authority), BTreeSet<u64>>);

/// The outcome of checking a new feed against the limit on feeds per author.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "Began")]
pub enum FeedAdmission {
    /// The feed is retained.
    Kept,
    /// The feed replaces the given one, which is dropped.
    Instead(FeedId),
    /// The feed isn't stored: the author already has 1,024 feeds with smaller incarnation numbers.
    Surplus,
}

impl Incarnations {
    /// Returns the outcome for a feed written under `authority`, without inserting it.
    pub fn judge(&self, feed: FeedId, authority: Authority) -> FeedAdmission {
        let Some(known) = self.0.get(&(feed.author, authority)) else { return FeedAdmission::Kept };
        if known.len() < MAX_INCARNATIONS || known.contains(&feed.incarnation) {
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
        let known = self.0.entry((feed.author, authority)).or_default();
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
        let Some(known) = self.0.get_mut(&key) else { return };
        known.remove(&feed.incarnation);
        if known.is_empty() {
            self.0.remove(&key);
        }
    }
}
