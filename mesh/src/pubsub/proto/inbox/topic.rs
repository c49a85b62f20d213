//! The inbox's state for one topic.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::{PublicKey, Time};

use super::{
    evicted::EvictedStreams, recent::RecentCache, reports::Reports, stream::Stream, types::Config,
};
use crate::pubsub::proto::envelope::Envelope;

/// Number of evicted stream positions retained, as a multiple of `max_streams`.
const EVICTED_FACTOR: usize = 8;

#[derive(Debug)]
pub(super) struct Topic {
    pub(super) since: u64,
    pub(super) neighbours: BTreeSet<PublicKey>,
    pub(super) streams: BTreeMap<PublicKey, Stream>,
    pub(super) evicted: EvictedStreams,
    /// Streams with a gap.
    pub(super) gaps: BTreeSet<PublicKey>,
    pub(super) held_bytes: usize,
    pub(super) recent: RecentCache,
    pub(super) tips_at: Time,
    /// Whether the subscribers are known to form a ring.
    pub(super) is_ring: bool,
    /// The neighbour on the ring that was last sent tips.
    pub(super) successor: Option<PublicKey>,
    pub(super) reports: Reports,
}

impl Topic {
    pub(super) fn new(since: u64, tips_at: Time) -> Self {
        Self {
            since,
            neighbours: BTreeSet::new(),
            streams: BTreeMap::new(),
            evicted: EvictedStreams::default(),
            gaps: BTreeSet::new(),
            held_bytes: 0,
            recent: RecentCache::default(),
            tips_at,
            is_ring: false,
            successor: None,
            reports: Reports::default(),
        }
    }

    /// Whether we know our position in this incarnation of the author's stream.
    pub(super) fn has_position(&self, author: &PublicKey, incarnation: u64) -> bool {
        match self.streams.get(author) {
            Some(stream) => stream.incarnation == incarnation,
            None => self.evicted.next(author, incarnation) > 1,
        }
    }

    pub(super) fn remove_stream(&mut self, author: &PublicKey) {
        if let Some(stream) = self.streams.remove(author) {
            self.held_bytes -= stream.held_bytes();
        }
        self.gaps.remove(author);
        self.reports.remove(author);
    }

    /// Returns the envelope's stream, creating it at the right position if it is new.
    pub(super) fn stream_of(
        &mut self,
        envelope: &Envelope,
        lookback: u64,
        config: &Config,
        now: Time,
    ) -> &mut Stream {
        if !self.streams.contains_key(&envelope.author) {
            self.evict_if_full(config);
        }
        let first = || {
            let mut stream = Stream::first_contact(envelope, lookback, now);
            stream.next =
                stream.next.max(self.evicted.next(&envelope.author, envelope.incarnation));
            stream
        };
        self.streams.entry(envelope.author).or_insert_with(first)
    }

    /// Evicts the least recently active stream if the topic is at capacity.
    fn evict_if_full(&mut self, config: &Config) {
        if self.streams.len() >= config.max_streams {
            let idlest = self.streams.iter().min_by_key(|(_, stream)| stream.active);
            if let Some((author, stream)) = idlest.map(|(author, stream)| (*author, stream)) {
                self.evicted.add(author, stream, EVICTED_FACTOR * config.max_streams);
                self.remove_stream(&author);
            }
        }
    }

    pub(super) fn timeout(&self, config: &Config) -> Option<Time> {
        let gaps = self.gaps.iter().filter_map(|author| self.streams.get(author));
        let gaps = gaps.map(|stream| stream.request_at().min(stream.skip_at(config.give_up)));
        let tips = Some(self.tips_at).filter(|_| !self.streams.is_empty());
        gaps.chain(self.reports.due()).chain(tips).min()
    }
}
