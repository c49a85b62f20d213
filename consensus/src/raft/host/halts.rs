//! The host's part in halting replicas, and in the way back.

use super::Host;
use crate::raft::{
    Halt,
    error::OpenError,
    proto::{Stored, Write},
    storage::Slot,
};

impl Host {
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
