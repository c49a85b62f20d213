//! The host's part in halting replicas, and in the way back.

use aether_core::PublicKey;
use aether_mesh::identity::peer_id;

use super::Host;
use crate::raft::{
    Halt,
    error::OpenError,
    proto::{Stored, Write},
    storage::Slot,
};

impl Host {
    /// Makes every replica a new one without a vote, because `witness` has shown lost writes.
    pub(super) fn give_up_votes(&mut self, witness: &PublicKey) {
        tracing::warn!(
            witness = %peer_id(witness),
            "this node has lost writes, for example by restoring a backup: it rejoins its Raft \
             groups as a learner, and votes again once a majority of the other voters has a leader"
        );
        for slot in Vec::from_iter(self.groups.keys().copied()) {
            self.halt_if_alone(slot, *witness);
        }
        self.witness.reincarnate();
        for (slot, replica) in &mut self.replicas {
            replica.raft.reincarnate(self.witness.incarnation(*slot));
            replica.is_unchecked = true;
            self.dirty.insert(*slot);
        }
    }

    /// Halts a group, open or not, that this node may have continued from an old copy.
    fn halt_if_alone(&mut self, slot: Slot, witness: PublicKey) {
        let me = self.replica_id(slot);
        let open = self.replicas.get(&slot).map(|replica| replica.executor.head.clone());
        let Some(head) = open.or_else(|| self.io.storage.head(slot).ok()) else { return };
        let Some(halt) = Halt::after_loss(me, &head.applied, witness) else { return };
        self.io.storage.put_halt(&mut self.io.batch, slot, &self.groups[&slot].secret, halt);
        match self.replicas.get_mut(&slot) {
            Some(replica) => replica.halt = Some(halt),
            // The group must not be opened before the halt is stored.
            None => _ = self.closed.insert(slot),
        }
    }

    /// Stops all groups, because another process runs with this node's key.
    pub(super) fn yield_to_twin(&mut self) {
        self.for_all(|replica, _| _ = replica.halt.get_or_insert(Halt::KeyInUse));
        self.finish_round();
        self.io.links.reset();
    }

    /// Compacts the log of a closed group that is being recovered. Joining nodes then fetch this
    /// copy's state: executing its entries again might give another.
    pub(super) fn discard_applied(&mut self, slot: Slot, stored: &Stored) -> Result<(), OpenError> {
        let base = self.io.storage.head(slot)?.applied;
        let remove = stored.log.indexes().start..base.last.index + 1;
        self.io.journal.write(slot, Write::Compact { base, remove });
        Ok(())
    }
}
