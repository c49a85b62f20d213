//! Positions of evicted streams, retained to prevent duplicate delivery.

use std::collections::{BTreeMap, VecDeque};

use aether_core::PublicKey;

use super::stream::Stream;

/// The incarnation and next number of each evicted stream; about 100 bytes each.
#[derive(Debug, Default)]
pub(super) struct EvictedStreams {
    positions: BTreeMap<PublicKey, (u64, u64)>,
    /// The authors, in order of first eviction.
    order: VecDeque<PublicKey>,
}

impl EvictedStreams {
    /// Records a stream's position, retaining at most `max` streams.
    pub(super) fn add(&mut self, author: PublicKey, stream: &Stream, max: usize) {
        let position = (stream.incarnation, stream.next);
        if self.positions.insert(author, position).is_none() {
            self.order.push_back(author);
        }
        while self.order.len() > max {
            if let Some(first) = self.order.pop_front() {
                self.positions.remove(&first);
            }
        }
    }

    /// Returns the next number for this author and incarnation, or 1 if unknown.
    pub(super) fn next(&self, author: &PublicKey, incarnation: u64) -> u64 {
        match self.positions.get(author) {
            Some((known, next)) if *known == incarnation => *next,
            // An incarnation before the recorded one is obsolete.
            Some((known, _)) if *known > incarnation => u64::MAX,
            _ => 1,
        }
    }
}
