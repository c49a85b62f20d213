//! A FIFO cache of recent envelopes, used to repair neighbours' gaps.

use std::collections::{BTreeMap, VecDeque};

use aether_core::PublicKey;

use crate::pubsub::proto::envelope::Envelope;

type Key = (PublicKey, u64, u64);

#[derive(Debug, Default)]
pub(super) struct RecentCache {
    order: VecDeque<Key>,
    envelopes: BTreeMap<Key, Envelope>,
    bytes: usize,
}

impl RecentCache {
    pub(super) fn insert(&mut self, envelope: Envelope, max: usize) {
        let key = (envelope.author, envelope.incarnation, envelope.number);
        let len = envelope.bytes().len();
        self.bytes += len;
        // An author may sign two different envelopes with the same sequence number.
        match self.envelopes.insert(key, envelope) {
            Some(replaced) => self.bytes -= replaced.bytes().len(),
            None => self.order.push_back(key),
        }
        while self.bytes > max {
            let Some(key) = self.order.pop_front() else { return };
            if let Some(dropped) = self.envelopes.remove(&key) {
                self.bytes -= dropped.bytes().len();
            }
        }
    }

    pub(super) fn get(
        &self,
        author: &PublicKey,
        incarnation: u64,
        number: u64,
    ) -> Option<&Envelope> {
        self.envelopes.get(&(*author, incarnation, number))
    }

    /// Returns a stream's first cached envelope at or after `number`.
    pub(super) fn first_from(
        &self,
        author: &PublicKey,
        incarnation: u64,
        number: u64,
    ) -> Option<&Envelope> {
        let stream = (*author, incarnation, number)..=(*author, incarnation, u64::MAX);
        self.envelopes.range(stream).next().map(|(_, envelope)| envelope)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
