//! Whether peers hold this node's writes, in all feeds that its keys have ever signed.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;

use super::{commits::Synced, sessions::Sessions, signers::Signers, space_log::SpaceLog};
use crate::log::proto::{
    id::{EntryId, FeedId},
    rows::Base,
    time::Wall,
};

/// This node's writes at some moment, and the peers that have confirmed all of them since.
#[derive(Clone, Debug)]
pub struct Delivery {
    tops: BTreeMap<FeedId, u64>,
    /// The last due entry of each feed that ends in postdated ones.
    due: BTreeMap<FeedId, u64>,
    holders: BTreeSet<PublicKey>,
    /// The keepers of this node's person, of which one must be among the holders. A recovery has
    /// only what they have, and removing this device then voids the rest.
    keepers: BTreeSet<PublicKey>,
    /// Whether this node may still have to write keys that members lack.
    awaits_keys: bool,
}

/// Why waiting for other nodes to hold this node's writes has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SyncError {
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed,
    /// The space was closed or deleted on this node.
    #[error("the space was closed on this node: reopen or rejoin it")]
    Left,
    /// This node was expelled.
    #[error(
        "this node was expelled from the space, so no node takes its writes; ask an admin to \
         grant it a role again"
    )]
    Expelled,
    /// A removal voided this node's latest writes.
    #[error(
        "this node's latest writes are void, because it lost its role before they arrived; write \
         them again once it has the writer role"
    )]
    Dropped,
    /// Enough nodes hold all writes except those that are dated ahead of this node's clock.
    #[error(
        "all writes have arrived, except those made while this node's clock was ahead: peers \
         take them only at that time, so repeat any that you haven't repeated yet"
    )]
    Postdated,
    /// The disk has failed, or edits of a document were rolled back.
    #[error("some writes could not be stored on this node; its log says why")]
    Unwritten,
}

impl Delivery {
    /// Starts tracking the writes that are synced now.
    pub(super) fn new<B: Base>(
        wall: Wall,
        log: &SpaceLog<B>,
        signers: &Signers,
        synced: &Synced,
        awaits_keys: bool,
    ) -> Result<Self, SyncError> {
        let me = signers.me();
        let latest = log.store().catalog().feeds().iter().rfind(|known| known.id().author == me);
        if let Some(feed) = latest.map(|known| known.id()).filter(|feed| !log.is_open(feed))
            && !log.store().set_aside(&feed).map_err(|_| SyncError::Unwritten)?.is_empty()
        {
            return Err(SyncError::Dropped);
        }
        let tops = signers.tops(synced);
        let due = match signers.postdated(wall) {
            Some(_) => due_tops(wall, log, synced, &tops).map_err(|_| SyncError::Unwritten)?,
            None => BTreeMap::new(),
        };
        Ok(Self {
            tops,
            due,
            holders: BTreeSet::new(),
            keepers: log.access().keepers_of(&me),
            awaits_keys,
        })
    }

    /// Takes in the key records that this node had to write, once it has. Returns whether it has.
    pub(super) fn include_keys<B: Base>(
        &mut self,
        is_sharing: bool,
        log: &SpaceLog<B>,
        signers: &Signers,
    ) -> bool {
        if self.awaits_keys && !is_sharing {
            self.awaits_keys = false;
            let own = signers.feed().and_then(|feed| log.store().known(&feed));
            self.tops.extend(own.and_then(|own| Some((own.id(), own.feed().tips().pop()?.number))));
        }
        !self.awaits_keys
    }

    /// Stops waiting for the keepers that are no longer among these.
    pub(super) fn retain_keepers(&mut self, current: impl FnOnce() -> BTreeSet<PublicKey>) {
        if !self.keepers.is_empty() {
            self.keepers = &self.keepers & &current();
        }
    }

    /// Whether some peer with a session hasn't confirmed the writes.
    pub(super) fn lacks_any_of(&self, sessions: &Sessions) -> bool {
        sessions.holders_of(&self.tops).count() < sessions.peers().count()
    }

    /// Adds the peers that have confirmed the writes, and returns whether there are `nodes`.
    pub(super) fn update<B: Base>(
        &mut self,
        nodes: usize,
        log: &SpaceLog<B>,
        signers: &Signers,
        synced: &Synced,
        sessions: &Sessions,
    ) -> Result<bool, SyncError> {
        let is_dropped =
            |(feed, top): (&FeedId, &u64)| synced.top(feed) < *top && !log.is_open(feed);
        if self.tops.iter().filter(|(feed, _)| log.store().known(feed).is_some()).any(is_dropped) {
            return Err(SyncError::Dropped);
        }
        if !self.tops.keys().all(|feed| synced.rows().contains_key(feed)) {
            // The writes have moved to another feed.
            self.tops = signers.tops(synced);
        }
        self.holders.extend(sessions.holders_of(&self.tops));
        if !self.due.is_empty() && self.holders.len() < nodes {
            let mut due = self.tops.clone();
            due.extend(&self.due);
            if sessions.holders_of(&due).count() >= nodes {
                return Err(SyncError::Postdated);
            }
        }
        let is_kept = self.keepers.is_empty() || !self.keepers.is_disjoint(&self.holders);
        Ok(self.tops.is_empty() || nodes == 0 || (self.holders.len() >= nodes && is_kept))
    }
}

/// Returns the number of the last due entry in each of these feeds that ends in postdated ones.
fn due_tops<B: Base>(
    wall: Wall,
    log: &SpaceLog<B>,
    synced: &Synced,
    tops: &BTreeMap<FeedId, u64>,
) -> Result<BTreeMap<FeedId, u64>, B::Error> {
    let mut due = BTreeMap::new();
    for feed in tops.keys().copied() {
        let tip = synced.rows()[&feed].tips().last();
        let mut next = tip.map(|tip| EntryId { feed, number: tip.number, hash: tip.hash });
        while let Some(id) = next
            && let Some(header) = log.store().header(&id)?
            && !header.time().is_due(wall)
        {
            due.insert(feed, id.number - 1);
            next = header.parent();
        }
    }
    Ok(due)
}
