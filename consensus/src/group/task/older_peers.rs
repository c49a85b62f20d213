//! What serves only peers of release 0.1.0, which send no greeting, reports or refusals.

use super::{Driver, TICK};
use crate::simplex::proto::{message::Message, replica::Peer};

impl Driver {
    /// Notes the epoch of a message, if it is from a peer that sends no reports.
    pub(super) fn note_older_release(&mut self, from: Peer, message: &Message) {
        let epoch = match message {
            Message::Certificate(certificate) => certificate.vote().epoch,
            Message::Vote(signed) => signed.vote.epoch,
            Message::Hello { epoch, .. } | Message::Welcome { epoch, .. } => *epoch,
            _ => return,
        };
        if let Some(key) = self.peers.key(from).filter(|_| !self.peers.has_greeted(from)) {
            self.comparison.on_older_release(key, epoch);
        }
    }

    /// Whether a linked peer is of a release that sends no greeting.
    pub(super) fn is_older(&self, peer: Peer) -> bool {
        let is_overdue = |key| self.comparison.has_heard(&key) || !self.peers.is_new(peer);
        !self.peers.has_greeted(peer) && self.peers.key(peer).is_some_and(is_overdue)
    }

    /// Withdraws stale commands, which validators of release 0.1.0 drop without a refusal.
    pub(super) fn withdraw_stale_commands(&mut self) {
        let (validators, _) = self.peers.linked();
        if validators.into_iter().any(|index| self.is_older(Peer::validator(index))) {
            for id in self.pool.overdue(TICK) {
                self.pool.recheck(id, |commands| self.execution.refusal_of(commands));
            }
            self.offer_commands();
        }
    }
}
