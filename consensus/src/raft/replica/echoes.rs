//! Sparing a follower the echo of its own batch.
//!
//! The follower still has the batch that it has forwarded, so the leader's first append to it has
//! only the batch's head. If the follower has given the batch up, it drops that append, and the
//! leader repeats it in full.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use crate::raft::{
    proposals::CommandBatch,
    proto::{Body, Payload, ReplicaId},
};

/// The most forwarded batches that a leader remembers. Further ones are sent in full.
const MAX_FORWARDED: usize = 256;

/// The batches that a leader has got, and hasn't sent back yet.
#[derive(Debug, Default)]
pub(super) struct Echoes(VecDeque<(ReplicaId, Weak<[u8]>)>);

fn batches(body: &mut Body) -> impl Iterator<Item = &mut Arc<[u8]>> {
    let entries = if let Body::Append { entries, .. } = body { &mut entries[..] } else { &mut [] };
    entries.iter_mut().filter_map(|entry| match &mut entry.payload {
        Payload::Data(data) => Some(data),
        _ => None,
    })
}

impl Echoes {
    pub(super) fn on_forwarded(&mut self, from: ReplicaId, batch: &Arc<[u8]>) {
        if self.0.len() < MAX_FORWARDED && batch.len() > CommandBatch::HEAD {
            self.0.push_back((from, Arc::downgrade(batch)));
        }
    }

    /// Cuts the recipient's own batches to their heads. Returns whether there were any.
    pub(super) fn abridge(&mut self, to: ReplicaId, body: &mut Body) -> bool {
        let mut is_abridged = false;
        for batch in batches(body) {
            let is_echo = |(from, known): &(ReplicaId, Weak<[u8]>)| {
                std::ptr::eq(known.as_ptr(), Arc::as_ptr(batch)) && *from == to
            };
            if let Some(place) = self.0.iter().position(is_echo) {
                self.0.remove(place);
                *batch = batch[..CommandBatch::HEAD].into();
                is_abridged = true;
            }
        }
        is_abridged
    }

    /// Forgets the batches that the log doesn't have.
    pub(super) fn prune(&mut self) {
        self.0.retain(|(_, batch)| batch.strong_count() > 0);
    }
}

/// Restores an abridged message from the batches in flight. Returns whether all were among them.
pub(super) fn restore<'a>(
    body: &mut Body,
    own: impl Iterator<Item = &'a Arc<[u8]>> + Clone,
) -> bool {
    for head in batches(body).filter(|batch| batch.len() == CommandBatch::HEAD) {
        let Some(batch) = own.clone().find(|batch| batch.starts_with(head)) else { return false };
        *head = Arc::clone(batch);
    }
    true
}

#[cfg(test)]
mod tests {
    use aether_core::PublicKey;

    use super::*;
    use crate::raft::proto::{Entry, LogId};

    #[test]
    fn only_its_submitter_gets_a_batch_abridged_and_only_once() {
        let node = PublicKey::from_bytes([1; 32]);
        let [submitter, other] = [1, 3].map(|incarnation| ReplicaId { node, incarnation });
        let all: [Arc<[u8]>; 2] = [1, 2].map(|byte| vec![byte; 100].into());
        let entries =
            all.clone().map(|data| Entry { term: 1, time: 1, payload: Payload::Data(data) });
        let whole = Body::Append { prev: LogId::default(), entries: entries.into(), commit: 0 };
        let mut echoes = Echoes::default();
        echoes.on_forwarded(submitter, &all[1]);

        let mut sent = whole.clone();
        assert!(!echoes.abridge(other, &mut sent) && sent == whole);
        assert!(echoes.abridge(submitter, &mut sent) && sent != whole);
        assert!(!echoes.abridge(submitter, &mut whole.clone()));
        assert!(!restore(&mut sent.clone(), all[..1].iter()), "the batch was given up");
        assert!(restore(&mut sent, all[1..].iter()) && sent == whole);
    }
}
