//! Whether peers hold this node's writes, in all feeds that its keys have ever signed.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::{PublicKey, Time};

use super::{Replica, Warning};
use crate::{
    log::proto::{access::FeedStatus, id::FeedId, rows::Base, store::FeedRecord},
    replication::proto::sync::Row,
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

impl<B: Base> Replica<B> {
    /// Starts tracking the writes that are synced on this node now.
    ///
    /// # Errors
    /// The latest writes are void, or the base can't be read.
    pub fn track_delivery(&mut self, now: Time) -> Result<Delivery, SyncError> {
        self.check_deliverable()?;
        let me = self.own.key.public();
        let latest = self.store.catalog().feeds().iter().rfind(|known| known.id().author == me);
        if let Some(known) = latest.filter(|known| self.is_cut_off(known))
            && !self.store.set_aside(&known.id()).map_err(|_| SyncError::Unwritten)?.is_empty()
        {
            return Err(SyncError::Dropped);
        }
        let tops = self.own_tops();
        // Only the current feed is pushed. A comparison sends or confirms the others.
        if self.holders_of(&tops).count() < self.sessions.len() {
            self.schedule_announce(now);
        }
        let due = self.due_tops(now).map_err(|_| SyncError::Unwritten)?;
        Ok(Delivery { tops, due, holders: BTreeSet::new(), keepers: self.access.keepers_of(&me) })
    }

    /// Whether this many peers have confirmed syncing the tracked writes, or there are none. Only
    /// peers that may read count. A confirmation that this call has seen outlasts its session.
    ///
    /// # Errors
    /// The writes can't arrive any more.
    pub fn is_delivered(&self, delivery: &mut Delivery, nodes: usize) -> Result<bool, SyncError> {
        self.check_deliverable()?;
        let is_dropped = |(feed, top): (&FeedId, &u64)| {
            self.rows.get(feed).map_or(0, Row::top) < *top
                && self.store.known(feed).is_some_and(|known| self.is_cut_off(known))
        };
        if delivery.tops.iter().any(is_dropped) {
            return Err(SyncError::Dropped);
        }
        if !delivery.tops.keys().all(|feed| self.rows.contains_key(feed)) {
            // The writes have moved to another feed.
            delivery.tops = self.own_tops();
        }
        delivery.holders.extend(self.holders_of(&delivery.tops));
        if !delivery.due.is_empty() && delivery.holders.len() < nodes {
            let mut due = delivery.tops.clone();
            due.extend(&delivery.due);
            if self.holders_of(&due).count() >= nodes {
                return Err(SyncError::Postdated);
            }
        }
        delivery.keepers.retain(|keeper| self.access.is_keeper(keeper));
        let Delivery { tops, holders, keepers, .. } = delivery;
        let is_kept = keepers.is_empty() || !keepers.is_disjoint(holders);
        Ok(tops.is_empty() || nodes == 0 || (holders.len() >= nodes && is_kept))
    }

    fn check_deliverable(&self) -> Result<(), SyncError> {
        match self.role_problem() {
            _ if self.failed => Err(SyncError::Unwritten),
            Some(Warning::Expelled) => Err(SyncError::Expelled),
            _ => Ok(()),
        }
    }

    fn is_cut_off(&self, known: &FeedRecord) -> bool {
        self.access.standing(known.id(), known.authority()) != FeedStatus::Open
    }

    fn holders_of(&self, tops: &BTreeMap<FeedId, u64>) -> impl Iterator<Item = PublicKey> {
        self.sessions.iter().filter_map(move |(peer, session)| {
            tops.iter().all(|(feed, top)| session.holds(feed, *top)).then_some(*peer)
        })
    }

    /// Returns this node's key, and its owner's key.
    pub(super) fn own_keys(&self) -> [Option<PublicKey>; 2] {
        let owner = self.owner.as_ref().map(|owner| owner.key.public());
        [Some(self.own.key.public()), owner.or(self.borrowed.map(|(last, _)| last.feed.author))]
    }

    pub(super) fn signs_for(&self, feed: &FeedId) -> bool {
        self.own_keys().contains(&Some(feed.author))
    }

    /// Returns the highest synced number of each feed that this node's keys signed.
    pub(super) fn own_tops(&self) -> BTreeMap<FeedId, u64> {
        let rows = self.own_keys().into_iter().flatten().flat_map(|author| {
            let first = FeedId { author, incarnation: 0 };
            self.rows.range(first..=FeedId { author, incarnation: u64::MAX })
        });
        rows.map(|(feed, row)| (*feed, row.top())).collect()
    }
}
