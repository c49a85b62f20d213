//! Tracks the marks (sync positions) of the local disk and of peers' disks, which a [`Lineage`]
//! uses to detect lost writes.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;
use aether_store::Batch;

use crate::{
    env::random_number,
    raft::{
        journal::Journal,
        links::Greeting,
        proto::{Lineage, Mark},
        storage::{Format, Inventory, Slot, Storage},
    },
};

#[derive(Debug)]
pub(super) struct Witness {
    salt: u64,
    lineage: Lineage,
    /// The local disk's last synced position.
    mark: Mark,
    /// Whether the mark has changed since it was last sent to all voters.
    is_unshown: bool,
    seen: BTreeMap<PublicKey, Mark>,
    /// The peers whose latest mark is not in a commit yet.
    unwritten: BTreeSet<PublicKey>,
}

impl Witness {
    /// Starts a new run of the node. The batch must be synced before any message is sent.
    pub(super) fn start(inventory: Inventory, storage: &Storage, batch: &mut Batch) -> Self {
        let Inventory { salt, mark: previous, mut lineage, seen, .. } = inventory;
        let mark = lineage.start(previous, random_number());
        storage.put_lineage(batch, &lineage);
        storage.put_mark(batch, Format::Journaled, salt, &mark);
        Self { salt, lineage, mark, is_unshown: true, seen, unwritten: BTreeSet::new() }
    }

    /// Returns the incarnation of the replica in a slot. It is never 0, and fits a signed integer.
    pub(super) const fn incarnation(&self, slot: Slot) -> u64 {
        (slot ^ self.salt) >> 1 | 1
    }

    pub(super) const fn salt(&self) -> u64 {
        self.salt
    }

    pub(super) const fn mark(&self) -> Mark {
        self.mark
    }

    pub(super) fn take_unshown(&mut self) -> bool {
        std::mem::take(&mut self.is_unshown)
    }

    pub(super) fn greeting(&self, peer: &PublicKey) -> Greeting {
        Greeting::new(self.mark.nonce, self.seen.get(peer).copied())
    }

    pub(super) fn observe(&mut self, peer: PublicKey, mark: Mark) {
        if self.seen.insert(peer, mark) != Some(mark) {
            self.unwritten.insert(peer);
        }
    }

    pub(super) fn covers(&self, seen: &Mark) -> bool {
        self.lineage.covers(&self.mark, seen)
    }

    /// Whether this run began on an empty disk, and `seen` is a mark of the node's former one. No
    /// group on this disk has then lost anything.
    pub(super) fn is_new_disk(&self, seen: &Mark) -> bool {
        self.mark.run == 1 && self.mark.nonce != seen.nonce && self.seen.is_empty()
    }

    /// Gives all replicas new incarnations.
    pub(super) fn reincarnate(&mut self) {
        self.salt = random_number();
    }

    /// Starts a new lineage after lost writes. If the batch is lost in a crash, that loss is in
    /// turn detected through peers that have seen the new mark.
    pub(super) fn forgive(&mut self, seen: &Mark, storage: &Storage, batch: &mut Batch) {
        self.mark = self.lineage.forgive(&self.mark, seen, random_number());
        storage.put_lineage(batch, &self.lineage);
    }

    pub(super) fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty()
    }

    /// Adds the peers' changed marks to the next commit, and returns the local disk's mark after
    /// that commit.
    pub(super) fn write(&mut self, is_synced: bool, journal: &mut Journal) -> Mark {
        for peer in std::mem::take(&mut self.unwritten) {
            journal.put_seen(peer, self.seen[&peer]);
        }
        Mark { synced: self.mark.synced + u64::from(is_synced), ..self.mark }
    }

    pub(super) fn on_committed(&mut self, mark: Mark) {
        if mark.nonce == self.mark.nonce && mark != self.mark {
            (self.mark, self.is_unshown) = (mark, true);
        }
    }
}
