//! What the task that looks after people tells a replica, and reads from it.

use aether_core::{PublicKey, Time};

use super::Replica;
use crate::log::proto::rows::Base;

impl<B: Base> Replica<B> {
    /// Returns the card of a person that this replica holds beside its entries.
    pub(crate) fn card(&self, person: &PublicKey) -> Result<Option<Vec<u8>>, B::Error> {
        self.log.card(person)
    }

    /// Stores a person's card, and stops serving the lost devices. It is answered like a write.
    pub(crate) fn put_card(
        &mut self,
        now: Time,
        token: u64,
        (person, card): (PublicKey, &[u8]),
        lost: &[PublicKey],
    ) {
        self.request(now, token, |replica| {
            replica.log.put_card(person, card, lost)?;
            Ok(None)
        });
    }

    /// Sets whether this node's person has had their keepers delete the space.
    pub(crate) const fn set_forgotten(&mut self, is_forgotten: bool) {
        self.is_forgotten = is_forgotten;
    }

    pub(crate) fn may_read(&self, peer: &PublicKey) -> bool {
        self.log.may_read(peer)
    }

    /// Whether writes are refused until the words have expelled a lost device.
    pub(crate) fn has_lost_admin(&self) -> bool {
        self.log.has_lost_admin_beside(&self.signers.me())
    }
}
