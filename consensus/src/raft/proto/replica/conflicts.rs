//! Detection of a leader that lacks an entry which this replica has committed.
//!
//! Raft rules that out, but only while no disk loses synced writes unnoticed. The replica can't
//! undo what it has applied, so it takes no further part.

use aether_core::PublicKey;

use super::Raft;
use crate::raft::proto::{halt::Halt, log::LogId, message::Body};

impl Raft {
    /// Whether a message from the current leader names an entry that can't be in one log with the
    /// committed ones.
    pub(super) fn contradicts(&self, body: &Body) -> bool {
        match body {
            Body::Append { prev, entries, .. } => {
                let ids = (prev.index + 1..).zip(entries);
                let mut ids = ids.map(|(index, entry)| LogId { term: entry.term, index });
                self.excludes(*prev) || ids.any(|id| self.excludes(id))
            }
            Body::Heartbeat { commit: id, .. } | Body::Compacted { base: id } => self.excludes(*id),
            _ => false,
        }
    }

    /// Terms never decrease along a log, which also tells of compacted and later entries.
    fn excludes(&self, id: LogId) -> bool {
        if id.index > self.commit {
            return id.term < self.committed().term;
        }
        self.log.id(id.index).map_or(id.term > self.log.base().last.term, |own| own != id)
    }

    /// Returns the halt of a replica that has met such a leader.
    pub(crate) fn conflict(&self) -> Option<Halt> {
        self.contradicted_by.map(|peer| Halt::LogDiffers { peer, index: self.commit })
    }

    /// Whether a node votes or leads, so that its state and its clock count.
    pub(crate) fn compares_with(&self, node: &PublicKey) -> bool {
        let voters = self.log.membership().voters.iter().copied();
        voters.chain(self.leader()).any(|id| id.node == *node)
    }
}
