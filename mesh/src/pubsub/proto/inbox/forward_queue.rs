//! Rule 7: delayed forwarding of accepted envelopes.

use std::collections::BTreeSet;

use aether_core::{PublicKey, Time};

/// The message id and sender of accepted envelopes, ordered by forwarding time. The queue holds at
/// most the envelopes that gossip delivers within twice the forwarding delay.
#[derive(Debug, Default)]
pub(super) struct ForwardQueue(BTreeSet<(Time, [u8; 20], PublicKey)>);

impl ForwardQueue {
    pub(super) fn add(&mut self, due: Time, id: [u8; 20], from: PublicKey) {
        self.0.insert((due, id, from));
    }

    pub(super) fn due(&self) -> Option<Time> {
        self.0.first().map(|(due, ..)| *due)
    }

    /// Removes and returns the next entry that is due.
    pub(super) fn pop_due(&mut self, now: Time) -> Option<([u8; 20], PublicKey)> {
        if self.due()? > now {
            return None;
        }
        self.0.pop_first().map(|(_, id, from)| (id, from))
    }
}
