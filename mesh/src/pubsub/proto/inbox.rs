//! The inbox: deduplication, ordered delivery and gap repair.
//!
//! A *stream* is the sequence of envelopes, numbered from 1, that one incarnation of an author
//! publishes on one topic. An envelope is *settled* once it has been delivered or skipped as lost.
//! Rules:
//!
//! 1. **Deduplicate, then verify.** An envelope that was already delivered or skipped is *ignored*
//!    without verification, so a replay causes no penalty and no signature check. A malformed or
//!    wrongly signed envelope is *rejected* and its forwarder penalized. A sequence number counts
//!    as seen only after an envelope with that number has been verified, so a forgery that arrives
//!    first can't suppress the original.
//! 2. **Once, in order.** A stream's envelopes are delivered at most once, in sequence order. An
//!    early envelope is buffered until its predecessors are delivered or skipped.
//! 3. **Gaps.** Reordering is tolerated for the duration `reorder`. After that, the missing
//!    envelopes are requested from a neighbour's cache, trying another neighbour every
//!    `ask_interval`. Each response immediately triggers a request for the next range. If a gap is
//!    too long for one response and the neighbour has evicted the requested envelopes, the
//!    neighbour replies with the first envelope that it still has. After `give_up` without progress
//!    the gap is skipped, and the subscriber is told how many messages it missed. All these times
//!    grow with the stream's lag on slow links, where what is missing is mostly on its way.
//! 4. **Tips.** A *tip* is a node's position in a stream, as of one `tips_interval` ago. A node
//!    that is sent a tip requests the envelopes that it is missing. Every interval, all neighbours
//!    are sent the tips that have changed, and a random one those of all recently active streams,
//!    less often once they stay the same. If the subscribers are known to form a ring, only the
//!    next node on it is sent tips, once for each envelope. A new neighbour is sent the tips
//!    immediately. A lost last envelope or a partition therefore only delays delivery, as long as
//!    some cache has the envelopes. Tips are unverified, so they trigger requests but never state
//!    changes.
//! 5. **Progress.** If an author is a neighbour, this node reports its position in the author's
//!    stream to the author, which uses it for flow control and waits for it before stopping. A
//!    report is sent once `report_bytes` more bytes have been processed, at most every
//!    `report_interval`. Smaller amounts are reported after `report_after`.
//! 6. **Incarnations.** A later incarnation replaces an earlier one, whose envelopes become stale.
//!    An envelope dated more than `max_age` before or after our clock is also stale, as it may be a
//!    replay of an evicted stream. The age limit doesn't apply if we know our position in the
//!    envelope's stream, or if the author gossiped the envelope directly to us. An author with such
//!    a clock skew is reported once, if the signature is valid, and again when its clock is
//!    corrected.
//! 7. **Forwarding.** An envelope of `hold_above` bytes or more that came from its author is
//!    delivered immediately but forwarded after a delay. By then, the author's other neighbours
//!    have sent IDONTWANT (gossipsub 1.2) and get no copy. The delay is random between `least_hold`
//!    and `most_hold`, so that one neighbour of a node forwards first and the others receive the
//!    node's IDONTWANT in time (the random assessment delay of Ni et al. 1999, "The broadcast storm
//!    problem"). Later hops forward at once.
//! 8. **Bounds.** Streams, buffered bytes and cached bytes are bounded per topic. With too many
//!    streams, the least recently active one is evicted, and only its position is retained. With
//!    too many buffered bytes, the gap that holds up the most bytes is skipped. With too many
//!    cached bytes, the oldest envelope is dropped.
//!
//! Invariant, per stream: every envelope numbered below `next` is delivered or skipped, no later
//! envelope is delivered, and all envelopes buffered in `held` are numbered above `next`.

mod clocks;
mod evicted;
mod forward_queue;
mod lag;
mod recent;
mod repair;
mod reports;
mod stream;
mod topic;
mod types;

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{Protocol, PublicKey, Time};
use bytes::Bytes;
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

pub use self::types::{Config, Input, Origin, Output, Stats};
use self::{
    clocks::SkewedClocks,
    forward_queue::ForwardQueue,
    stream::{Buffered, Stream},
    topic::Topic,
};
use super::envelope::{Envelope, EnvelopeError};
pub use crate::common::proto::gossip::Verdict;
use crate::{
    common::proto::{budget::Fault, gossip::TopicId},
    link::proto::MAX_ENTRIES,
};

/// The state machine for received envelopes. See the [module](self).
#[derive(Debug)]
pub struct Inbox {
    config: Config,
    me: PublicKey,
    incarnation: u64,
    rng: ChaCha12Rng,
    topics: BTreeMap<TopicId, Topic>,
    delayed: ForwardQueue,
    clocks: SkewedClocks,
    now: Time,
    /// Our wall-clock time when the last envelope arrived.
    wall: u64,
    outputs: VecDeque<Output>,
    stats: Stats,
}

impl Inbox {
    /// Creates an inbox without topics for this incarnation of the node `me`.
    pub fn new(config: Config, me: PublicKey, incarnation: u64, seed: u64) -> Self {
        Self {
            config,
            me,
            incarnation,
            rng: ChaCha12Rng::seed_from_u64(seed),
            topics: BTreeMap::new(),
            delayed: ForwardQueue::default(),
            clocks: SkewedClocks::default(),
            now: Time::ZERO,
            wall: 0,
            outputs: VecDeque::new(),
            stats: Stats::default(),
        }
    }

    /// Returns the cumulative counters.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// Returns the bytes buffered and cached across all topics.
    pub fn bytes(&self) -> usize {
        self.topics.values().map(|topic| topic.held_bytes + topic.recent.bytes()).sum()
    }

    /// Returns an author's incarnation and the sequence number of its next envelope to deliver, if
    /// the author's stream is known.
    pub fn next(&self, topic: &TopicId, author: &PublicKey) -> Option<(u64, u64)> {
        let stream = self.topics.get(topic)?.streams.get(author)?;
        Some((stream.incarnation, stream.next))
    }

    /// Returns the connected peers that subscribe to a topic.
    pub fn neighbours(&self, topic: &TopicId) -> impl Iterator<Item = &PublicKey> {
        self.topics.get(topic).into_iter().flat_map(|topic| &topic.neighbours)
    }

    /// Says whether each subscriber of a topic is connected to the next on the first
    /// [ring](aether_core::ring), as far as this node can tell. Initially, they aren't.
    #[doc(hidden)]
    pub fn set_ring(&mut self, topic: &TopicId, is_ring: bool) {
        if let Some(topic) = self.topics.get_mut(topic) {
            topic.is_ring = is_ring;
        }
    }

    /// Returns a local or remote envelope from the recent cache.
    pub fn recent(&self, topic: &TopicId, author: &PublicKey, number: u64) -> Option<&Envelope> {
        let topic = self.topics.get(topic)?;
        let incarnation = topic.streams.get(author)?.incarnation;
        topic.recent.get(author, incarnation, number)
    }

    fn on_envelope(&mut self, topic_id: TopicId, bytes: Bytes, origin: Origin, wall: u64) {
        self.wall = wall;
        let envelope = match Envelope::decode(bytes) {
            Ok(envelope) => envelope,
            Err(EnvelopeError::Version { .. }) => {
                self.stats.newer += 1;
                return self.emit_verdict(origin, Verdict::Ignore);
            }
            Err(error) => {
                self.stats.malformed += 1;
                let oversized = matches!(error, EnvelopeError::TooLarge { .. });
                let fault = if oversized { Fault::Oversized } else { Fault::Malformed };
                self.outputs.push_back(Output::Penalize { peer: origin.from(), fault });
                return self.emit_verdict(origin, Verdict::Reject);
            }
        };
        if self.is_settled(&topic_id, &envelope) {
            return self.emit_verdict(origin, Verdict::Ignore);
        }
        // Verify even a stale envelope if it could reveal a new clock skew, since reporting a skew
        // requires a valid signature.
        let may_report =
            matches!(origin, Origin::Gossip { .. }) && self.clocks.can_report(&envelope.author);
        if !may_report && self.is_stale(&topic_id, &envelope, origin) {
            self.stats.stale += 1;
            return self.emit_verdict(origin, Verdict::Ignore);
        }
        self.outputs.push_back(Output::Verify { topic: topic_id, envelope, origin });
    }

    /// Whether an envelope is a duplicate or obsolete. If so, increments the matching counter.
    fn is_settled(&mut self, topic: &TopicId, envelope: &Envelope) -> bool {
        let Some(topic) = self.topics.get(topic) else { return true };
        let Some(stream) = topic.streams.get(&envelope.author) else {
            let seen = envelope.number < topic.evicted.next(&envelope.author, envelope.incarnation);
            self.stats.duplicate += u64::from(seen);
            return seen || envelope.author == self.me;
        };
        let stale = envelope.incarnation < stream.incarnation || envelope.author == self.me;
        let seen = envelope.incarnation == stream.incarnation && stream.has(envelope.number);
        self.stats.stale += u64::from(stale && !seen);
        self.stats.duplicate += u64::from(seen);
        stale || seen
    }

    /// Whether an envelope may be a replay of a stream that we no longer track.
    fn is_stale(&self, topic: &TopicId, envelope: &Envelope, origin: Origin) -> bool {
        let from_author = matches!(origin, Origin::Gossip { from, .. } if from == envelope.author);
        !from_author && self.is_skewed(envelope) && !self.has_position(topic, envelope)
    }

    /// Whether an envelope's time is more than `max_age` before or after our clock.
    fn is_skewed(&self, envelope: &Envelope) -> bool {
        envelope.time.abs_diff(self.wall) > self.config.max_age
    }

    fn has_position(&self, topic: &TopicId, envelope: &Envelope) -> bool {
        let topic = self.topics.get(topic);
        topic.is_some_and(|topic| topic.has_position(&envelope.author, envelope.incarnation))
    }

    /// Checks an author's clock against ours, using a gossiped envelope. If we already know our
    /// position in the envelope's stream, its timestamp is no evidence of skew: the envelope may
    /// just have been delayed.
    fn check_clock(&mut self, topic: &TopicId, envelope: &Envelope) {
        let author = envelope.author;
        if !self.is_skewed(envelope) {
            if self.clocks.remove(&author) {
                self.outputs.push_back(Output::Clock { author, ahead: 0 });
            }
        } else if self.clocks.can_report(&author) && !self.has_position(topic, envelope) {
            self.clocks.add(author);
            let ahead = difference(envelope.time, self.wall);
            self.outputs.push_back(Output::Clock { author, ahead });
        }
    }

    fn emit_verdict(&mut self, origin: Origin, verdict: Verdict) {
        if let Origin::Gossip { id, from } = origin {
            self.outputs.push_back(Output::Verdict { id, from, verdict });
        }
    }

    fn on_verified(&mut self, topic_id: TopicId, envelope: Envelope, origin: Origin, valid: bool) {
        if !valid {
            self.stats.forged += 1;
            let peer = origin.from();
            self.outputs.push_back(Output::Penalize { peer, fault: Fault::Forged });
            return self.emit_verdict(origin, Verdict::Reject);
        }
        // A copy may have arrived by another path during verification.
        if self.is_settled(&topic_id, &envelope) {
            return self.emit_verdict(origin, Verdict::Ignore);
        }
        if matches!(origin, Origin::Gossip { .. }) {
            self.check_clock(&topic_id, &envelope);
        }
        if self.is_stale(&topic_id, &envelope, origin) {
            self.stats.stale += 1;
            return self.emit_verdict(origin, Verdict::Ignore);
        }
        match origin {
            Origin::Gossip { id, from }
                if from == envelope.author && envelope.bytes().len() >= self.config.hold_above =>
            {
                let due = self.now + self.forward_delay();
                self.delayed.add(due, id, from);
            }
            origin => self.emit_verdict(origin, Verdict::Accept),
        }
        self.stats.repaired += u64::from(matches!(origin, Origin::Link { .. }));
        self.accept(topic_id, envelope, origin);
    }

    fn accept(&mut self, topic_id: TopicId, envelope: Envelope, origin: Origin) {
        let author = envelope.author;
        let restarted = self
            .topics
            .get(&topic_id)
            .and_then(|topic| topic.streams.get(&author))
            .is_some_and(|stream| stream.incarnation < envelope.incarnation);
        if restarted {
            self.flush(topic_id, author);
        }
        let now = self.now;
        let ahead =
            if self.is_skewed(&envelope) { difference(envelope.time, self.wall) } else { 0 };
        let Some(topic) = self.topics.get_mut(&topic_id) else { return };
        if restarted {
            topic.remove_stream(&author);
        }
        topic.recent.insert(envelope.clone(), self.config.max_recent);
        topic.held_bytes += envelope.bytes().len();
        let since = topic.since;
        let stream = topic.stream_of(&envelope, self.config.lookback, &self.config, now);
        // Only repair can yield envelopes that predate our subscription. Timestamps are unreliable,
        // so an envelope doesn't count as predating it if a lower-numbered one arrived by gossip.
        let early = match origin {
            Origin::Gossip { .. } => {
                stream.on_gossip(envelope.number, ahead);
                stream.lag.on_arrival(now, difference(self.wall, envelope.time));
                false
            }
            Origin::Link { .. } => {
                stream.time_of(&envelope) < since && !stream.is_live(envelope.number)
            }
        };
        let number = envelope.number;
        stream.hold(Buffered { envelope, early }, origin.from(), now);
        if matches!(origin, Origin::Link { .. }) {
            stream.on_response(number, now + self.config.report_interval);
        }
        self.deliver_ready(topic_id, author);
        self.enforce_bounds(topic_id);
    }

    /// Delivers the envelopes that are next in order, and updates gap and report state.
    fn deliver_ready(&mut self, topic_id: TopicId, author: PublicKey) {
        let Some(topic) = self.topics.get_mut(&topic_id) else { return };
        let Some(stream) = topic.streams.get_mut(&author) else { return };
        let (before, mut settled) = (stream.next, 0);
        while let Some((Buffered { envelope, early }, missed)) = stream.pop_ready() {
            settled += envelope.bytes().len();
            if early {
                continue;
            }
            self.stats.delivered += 1;
            self.stats.messages += envelope.count;
            self.stats.missed += missed;
            self.outputs.push_back(Output::Deliver { topic: topic_id, envelope, missed });
        }
        topic.held_bytes -= settled;
        let moved = stream.next > before;
        if stream.has_gap() {
            let wait = if moved { self.config.report_interval } else { self.config.reorder };
            if moved || topic.gaps.insert(author) {
                stream.restart_gap(self.now, wait);
            }
            topic.gaps.insert(author);
        } else {
            topic.gaps.remove(&author);
        }
        if moved && topic.neighbours.contains(&author) {
            topic.reports.record(author, settled, self.now, &self.config);
        }
    }

    /// Skips all gaps of a stream and delivers its buffered envelopes.
    fn flush(&mut self, topic_id: TopicId, author: PublicKey) {
        while self.skip_gap(topic_id, author) {}
    }

    /// Skips the first gap of a stream. Returns false if there is none.
    fn skip_gap(&mut self, topic_id: TopicId, author: PublicKey) -> bool {
        let Some(topic) = self.topics.get_mut(&topic_id) else { return false };
        let Some(stream) = topic.streams.get_mut(&author) else { return false };
        if !stream.skip_gap() {
            topic.gaps.remove(&author);
            return false;
        }
        self.deliver_ready(topic_id, author);
        true
    }

    fn enforce_bounds(&mut self, topic_id: TopicId) {
        while let Some(topic) = self.topics.get(&topic_id) {
            if topic.held_bytes <= self.config.max_held {
                return;
            }
            let fullest = topic
                .gaps
                .iter()
                .max_by_key(|author| topic.streams.get(author).map_or(0, Stream::held_bytes))
                .copied();
            match fullest {
                Some(author) if self.skip_gap(topic_id, author) => {}
                _ => return,
            }
        }
    }

    fn on_published(&mut self, topic_id: TopicId, envelope: Envelope) {
        let (now, max_recent) = (self.now, self.config.max_recent);
        let Some(topic) = self.topics.get_mut(&topic_id) else { return };
        topic.stream_of(&envelope, u64::MAX, &self.config, now).publish(&envelope, now);
        topic.recent.insert(envelope, max_recent);
    }

    /// Draws the random delay before a large envelope is forwarded.
    fn forward_delay(&mut self) -> Duration {
        let (least, most) = (self.config.least_hold, self.config.most_hold);
        let fraction = f64::from(self.rng.next_u32()) / f64::from(u32::MAX);
        least + most.saturating_sub(least).mul_f64(fraction)
    }

    fn on_timeout(&mut self) {
        while let Some((id, from)) = self.delayed.pop_due(self.now) {
            self.outputs.push_back(Output::Verdict { id, from, verdict: Verdict::Accept });
        }
        let topics: Vec<TopicId> = self.topics.keys().copied().collect();
        for topic in topics {
            self.repair_gaps(topic);
            self.send_reports(topic);
            self.gossip_tips(topic);
        }
    }
}

impl Protocol for Inbox {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        match input {
            Input::Subscribe { topic, wall } => {
                let tips_at = self.now + self.config.tips_interval;
                self.topics.entry(topic).or_insert_with(|| Topic::new(wall, tips_at));
            }
            Input::Unsubscribe { topic } => {
                self.topics.remove(&topic);
            }
            Input::Neighbour { topic, peer } => self.on_neighbour(topic, peer),
            Input::NotNeighbour { topic, peer } => {
                if let Some(topic) = self.topics.get_mut(&topic) {
                    topic.neighbours.remove(&peer);
                }
            }
            Input::Left { peer } => {
                for topic in self.topics.values_mut() {
                    topic.neighbours.remove(&peer);
                }
            }
            Input::Gossip { topic, id, from, bytes, wall } => {
                self.on_envelope(topic, bytes, Origin::Gossip { id, from }, wall);
            }
            Input::Verified { topic, envelope, origin, valid } => {
                self.on_verified(topic, envelope, origin, valid);
            }
            Input::Published { topic, envelope } => self.on_published(topic, envelope),
            Input::Tips { from, tips } => self.on_tips(from, tips),
            Input::Want { from, want } => self.on_want(from, want),
            Input::Have { from, have, wall } => {
                for bytes in have.envelopes.into_iter().take(MAX_ENTRIES) {
                    self.on_envelope(have.topic, bytes.into(), Origin::Link { from }, wall);
                }
            }
            Input::Timeout => self.on_timeout(),
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let topics = self.topics.values().filter_map(|topic| topic.timeout(&self.config));
        topics.chain(self.delayed.due()).min()
    }
}

/// Returns `a - b` as a signed number, saturating.
fn difference(a: u64, b: u64) -> i64 {
    i64::try_from(i128::from(a) - i128::from(b)).unwrap_or(if a > b { i64::MAX } else { i64::MIN })
}

#[cfg(test)]
mod tests;
