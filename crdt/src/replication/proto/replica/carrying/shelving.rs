//! Shelving the entries that an admin's removal revokes, and restoring them if that removal lapses.

use aether_core::Time;

use crate::{
    log::proto::{
        access::{FeedStatus, Void},
        entry::Entry,
        id::{EntryId, FeedId},
        rows::Base,
    },
    replication::proto::replica::Replica,
};

impl<B: Base> Replica<B> {
    /// Keeps those of the entries just revoked that may become valid again.
    pub(super) fn shelve(&mut self, revoked: Vec<Entry>) -> Result<(), B::Error> {
        for entry in revoked {
            let feed = entry.header().feed();
            // The store sets this node's own entries aside in any case.
            if feed.author != self.own.key.public() && self.may_reopen(&feed) {
                self.store.shelve(&entry)?;
            }
        }
        Ok(())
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
