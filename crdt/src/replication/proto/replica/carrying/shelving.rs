//! Shelving the entries that an admin's removal revokes, and restoring them if that removal lapses.

use std::time::Duration;

use aether_core::Time;

use crate::{
    log::proto::{
        access::{FeedStatus, Void},
        id::{EntryId, FeedId},
        rows::Base,
        store::Revoked,
    },
    replication::proto::replica::{Replica, Warning},
};

/// How long users are told that revoked entries didn't fit.
const WARNING_TTL: Duration = Duration::from_secs(24 * 3600);

impl<B: Base> Replica<B> {
    /// Keeps those of the entries just revoked that may become valid again, or that a writer may
    /// need for a repair.
    pub(super) fn keep_revoked(&mut self, now: Time, revoked: &Revoked) -> Result<(), B::Error> {
        for feed in &revoked.feeds {
            if self.is_open(feed) {
                // No removal did this: an author can evict its own feeds without end.
                self.store.forget_traces(feed)?;
            }
        }
        for entry in &revoked.entries {
            if self.needs_shelf(&entry.header().feed()) {
                self.store.shelve(entry)?;
            }
            if self.needs_proofs(&entry.header().feed()) {
                self.store.keep_proof(entry)?;
            }
        }
        let is_needed = |feed: &&FeedId| self.needs_shelf(feed) || self.needs_proofs(feed);
        if let Some(feed) = revoked.cut.iter().find(is_needed) {
            self.warn_until(
                now + WARNING_TTL,
                now,
                Warning::RevokedTooMuch { author: feed.author },
            );
        }
        Ok(())
    }

    fn needs_shelf(&self, feed: &FeedId) -> bool {
        // The store sets this node's own entries aside in any case.
        feed.author != self.own.key.public() && self.may_reopen(feed)
    }

    fn needs_proofs(&self, feed: &FeedId) -> bool {
        self.store.is_traced(feed) && !self.may_write()
    }

    /// Ingests the shelved entries that are valid again, and deletes those that never will be.
    pub(super) fn review_shelf(&mut self, now: Time) -> Result<(), B::Error> {
        for feed in self.store.shelved_feeds()? {
            if self.may_reopen(&feed) {
                continue;
            }
            for id in self.store.shelved(&feed)? {
                // A restored entry may complete the chain that another admin's removal pins.
                if !self.may_reopen(&feed)
                    && let Some(entry) = self.store.unshelve(&id)?
                    && let Some(authority) = self.store.known(&feed).map(|known| known.authority())
                    && entry.header().authority().is_none_or(|stated| stated == authority)
                    && self.is_open(&feed)
                    && self.is_admitted(entry.header(), authority)
                {
                    self.ingest(now, &entry, authority)?;
                    self.batch.foreign = true;
                }
            }
        }
        Ok(())
    }

    /// Whether a feed is closed by a removal that can lapse, which an owner's can't.
    fn may_reopen(&self, feed: &FeedId) -> bool {
        let can_lapse = |removal: &EntryId| !self.genesis.is_owner(&removal.feed.author);
        match self.store.known(feed).map(|known| self.access.standing(*feed, known.authority())) {
            Some(FeedStatus::Void(Void::Removed { by })) => can_lapse(&by),
            Some(FeedStatus::Pinned(pinned)) => {
                pinned.removals().iter().all(|pins| can_lapse(&pins.removal))
            }
            _ => false,
        }
    }
}
