//! The outbox: batching of messages into envelopes, and flow control.
//!
//! Rules:
//!
//! 1. **Coalescing** (Nagle's algorithm with a timer): messages of one topic share an envelope
//!    until it holds `max_batch` bytes or its oldest message has waited `linger`. The envelope is
//!    then *sealed*: signed and sent. An express message is sealed immediately, together with those
//!    queued before it. So is a message that follows the one before after twenty times `linger`.
//! 2. **Order**: a topic's messages are sent in publication order. Envelopes and messages are each
//!    numbered from 1, without gaps.
//! 3. **Readers**: no envelope is sent while no neighbour subscribes to the topic.
//! 4. **Fairness**: ready topics are scheduled by bytes (deficit round robin, Shreedhar and
//!    Varghese 1995), and at most `max_handing` envelopes are pending in the driver.
//! 5. **Pacing**: a topic has at most `window` bytes in flight that its slowest active reader
//!    hasn't acknowledged. A reader that acknowledges nothing for the duration `stall` while data
//!    is in flight is ignored until it makes progress again. If all readers stall, one `window` is
//!    sent per `stall` period, so that readers on a busy machine lose nothing. On slow links the
//!    window is smaller, about a second's worth, and `stall` longer.
//! 6. **Numbering**: a reopened topic continues its sequence numbers, since readers would treat a
//!    reused number as a duplicate.
//! 7. **Bounds**: the driver charges messages to a per-topic byte budget, and releases them on
//!    [`Output::Seal`]. The outbox retains nothing longer than flow control requires.
//!
//! Invariant: for every topic, `sealed + dropped + waiting = published`, and waiting messages come
//! after all sealed or dropped ones.

mod pacing;

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{Protocol, PublicKey, Time};
use bytes::Bytes;

use self::pacing::Pacing;
use super::envelope::MAX_PAYLOAD;
use crate::common::proto::gossip::TopicId;

/// Outbox configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum time that a message waits for others to share its envelope. A longer time saves
    /// signatures and frames but adds latency.
    pub linger: Duration,
    /// Payload size in bytes at which an envelope is signed and sent, at most 65,536.
    pub max_batch: usize,
    /// Maximum bytes in flight per topic that the slowest active reader hasn't acknowledged.
    /// Doubling it doubles throughput over long round trips, but also doubles the last reader's
    /// latency if the author's uplink is the bottleneck.
    pub window: usize,
    /// Time without progress after which a reader no longer limits the sending rate.
    pub stall: Duration,
    /// Maximum envelopes that the driver has not yet handed to gossip.
    pub max_handing: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            linger: Duration::from_millis(1),
            max_batch: 32 * 1024,
            window: 512 * 1024,
            stall: Duration::from_millis(500),
            max_handing: 16,
        }
    }
}

/// An input to the outbox.
#[derive(Clone, Debug)]
pub enum Input {
    /// A topic was opened.
    Open {
        /// The topic.
        topic: TopicId,
    },
    /// A topic was closed. Its queued messages are dropped.
    Close {
        /// The topic.
        topic: TopicId,
    },
    /// A message to send: one CBOR item of at most 65,536 bytes.
    Publish {
        /// The topic.
        topic: TopicId,
        /// The encoded message.
        message: Bytes,
        /// Whether to send the message immediately, without waiting to batch it.
        express: bool,
    },
    /// The number of subscribed neighbours changed.
    Readers {
        /// The topic.
        topic: TopicId,
        /// The new number.
        count: usize,
    },
    /// A neighbour has received or skipped all our envelopes below `next`.
    Progress {
        /// The topic.
        topic: TopicId,
        /// The neighbour.
        peer: PublicKey,
        /// The first sequence number that the neighbour has neither received nor skipped.
        next: u64,
    },
    /// A neighbour disconnected.
    Left {
        /// The neighbour.
        peer: PublicKey,
    },
    /// The driver has handed an envelope of this topic to gossip, or failed to.
    Handed {
        /// The topic.
        topic: TopicId,
    },
    /// The requested deadline has passed.
    Timeout,
}

/// An action that the outbox requests from the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Sign these messages as one envelope, pass it to gossipsub, and reply with [`Input::Handed`].
    Seal {
        /// The topic.
        topic: TopicId,
        /// The envelope's number.
        number: u64,
        /// The first message's number.
        first: u64,
        /// Number of messages.
        count: u64,
        /// The messages, a CBOR sequence.
        payload: Vec<u8>,
    },
}

/// The pause, in multiples of `linger`, after which a message isn't expected to have company.
const QUIET: u32 = 20;

/// Maximum closed topics whose positions are tracked individually.
const MAX_CLOSED: usize = 4096;

/// The state machine for published messages. See the [module](self).
#[derive(Debug)]
pub struct Outbox {
    config: Config,
    topics: BTreeMap<TopicId, Topic>,
    closed: ClosedTopics,
    /// Round-robin queue of the topics with waiting messages.
    turns: VecDeque<TopicId>,
    handing: usize,
    now: Time,
    outputs: VecDeque<Output>,
}

/// A topic's next envelope number and message number.
#[derive(Clone, Copy, Debug)]
struct Position {
    number: u64,
    message: u64,
}

/// The positions at which closed topics resume.
#[derive(Debug)]
struct ClosedTopics {
    positions: BTreeMap<TopicId, Position>,
    /// A position beyond that of every topic evicted from `positions`.
    high_water: Position,
}

impl ClosedTopics {
    fn add(&mut self, topic: TopicId, position: Position) {
        self.positions.insert(topic, position);
        if self.positions.len() > MAX_CLOSED
            && let Some((_, Position { number, message })) = self.positions.pop_first()
        {
            self.high_water.number = self.high_water.number.max(number);
            self.high_water.message = self.high_water.message.max(message);
        }
    }

    fn take(&mut self, topic: &TopicId) -> Position {
        self.positions.remove(topic).unwrap_or(self.high_water)
    }
}

#[derive(Debug)]
struct Topic {
    readers: usize,
    /// Number of waiting messages up to and including the last express one.
    urgent: usize,
    published_at: Option<Time>,
    waiting: VecDeque<(Time, Bytes)>,
    waiting_bytes: usize,
    deficit: usize,
    next_number: u64,
    next_message: u64,
    pacing: Pacing,
}

impl Outbox {
    /// Creates an outbox without topics.
    ///
    /// # Panics
    /// Panics if `max_batch` exceeds the maximum payload of an envelope, or if a limit is zero.
    pub fn new(config: Config) -> Self {
        assert!(config.max_batch > 0 && config.max_batch <= MAX_PAYLOAD, "max_batch out of range");
        assert!(
            config.window > 0 && config.max_handing > 0,
            "window and max_handing must be positive"
        );
        Self {
            config,
            topics: BTreeMap::new(),
            closed: ClosedTopics {
                positions: BTreeMap::new(),
                high_water: Position { number: 1, message: 1 },
            },
            turns: VecDeque::new(),
            handing: 0,
            now: Time::ZERO,
            outputs: VecDeque::new(),
        }
    }

    /// Returns the bytes queued on a topic.
    pub fn waiting_bytes(&self, topic: &TopicId) -> usize {
        self.topics.get(topic).map_or(0, |topic| topic.waiting_bytes)
    }

    /// Returns a topic's bytes in flight that its slowest active reader hasn't acknowledged.
    pub fn on_the_way_bytes(&self, topic: &TopicId) -> usize {
        self.topics.get(topic).map_or(0, |topic| topic.pacing.in_flight_bytes)
    }

    /// Whether every subscribed neighbour has acknowledged all envelopes sent on a topic.
    pub fn is_acknowledged(&self, topic: &TopicId) -> bool {
        self.topics.get(topic).is_none_or(|topic| {
            topic.next_number == 1 || topic.pacing.readers_at(topic.next_number) >= topic.readers
        })
    }

    /// Returns the number of the last message published on a topic.
    pub fn published(&self, topic: &TopicId) -> u64 {
        let last = |topic: &Topic| topic.next_message - 1 + topic.waiting.len() as u64;
        self.topics.get(topic).map_or(0, last)
    }

    /// Drops a topic's oldest queued messages until at most `max_bytes` remain, and returns how
    /// many were dropped. Their sequence numbers aren't reused.
    pub fn forget_oldest(&mut self, topic_id: &TopicId, max_bytes: usize) -> usize {
        let Some(topic) = self.topics.get_mut(topic_id) else { return 0 };
        let mut gone = 0;
        while topic.waiting_bytes > max_bytes
            && let Some((_, message)) = topic.waiting.pop_front()
        {
            topic.waiting_bytes -= message.len();
            topic.urgent = topic.urgent.saturating_sub(1);
            topic.next_message += 1;
            gone += 1;
        }
        if topic.waiting.is_empty() {
            self.turns.retain(|turn| turn != topic_id);
        }
        gone
    }

    fn publish(&mut self, topic_id: TopicId, message: Bytes, express: bool) {
        let Some(topic) = self.topics.get_mut(&topic_id) else { return };
        if topic.waiting.is_empty() {
            self.turns.push_back(topic_id);
        }
        topic.waiting_bytes += message.len();
        topic.waiting.push_back((self.now, message));
        let pause = topic.published_at.replace(self.now).map(|last| self.now.since(last));
        if express || pause.is_some_and(|pause| pause / QUIET >= self.config.linger) {
            topic.urgent = topic.waiting.len();
        }
    }

    /// Emits envelopes for signing, round-robin across topics, until no topic is ready.
    fn seal(&mut self) {
        let mut idle = 0;
        while idle < self.turns.len() && self.handing < self.config.max_handing {
            let Some(topic_id) = self.turns.pop_front() else { break };
            let Some(topic) = self.topics.get_mut(&topic_id) else { continue };
            match topic.seal(topic_id, self.now, &self.config) {
                Some(output) => {
                    self.outputs.push_back(output);
                    self.handing += 1;
                    idle = 0;
                }
                None => idle += 1,
            }
            match (topic.waiting.is_empty(), topic.deficit > 0) {
                (true, _) => topic.deficit = 0,
                (false, true) => self.turns.push_front(topic_id),
                (false, false) => self.turns.push_back(topic_id),
            }
        }
    }

    fn on_progress(&mut self, topic_id: &TopicId, peer: PublicKey, next: u64) {
        let Some(topic) = self.topics.get_mut(topic_id) else { return };
        // A reader can't acknowledge an envelope that hasn't been sent yet.
        topic.pacing.on_progress(self.now, peer, next.min(topic.next_number));
    }

    /// Notes whether a peer is a reader that reports its progress. Without this, a topic's first
    /// burst is sent whole before any report has arrived.
    pub fn set_reporting(&mut self, topic: &TopicId, peer: PublicKey, is_reporting: bool) {
        match self.topics.get_mut(topic) {
            Some(topic) if is_reporting => topic.pacing.expect(self.now, peer),
            Some(topic) => topic.pacing.remove(self.now, &peer),
            None => {}
        }
    }
}

impl Topic {
    fn new(position: Position) -> Self {
        Self {
            readers: 0,
            urgent: 0,
            published_at: None,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            deficit: 0,
            next_number: position.number,
            next_message: position.message,
            pacing: Pacing::default(),
        }
    }

    /// Whether the rules on coalescing, readers and pacing (1, 3 and 5) allow sending an envelope
    /// now.
    fn is_ready(&self, now: Time, config: &Config) -> bool {
        let Some((oldest, _)) = self.waiting.front() else { return false };
        let full = self.waiting_bytes >= config.max_batch;
        let due = self.urgent > 0 || full || now >= *oldest + config.linger;
        due && self.readers > 0 && !self.pacing.is_window_full(config)
    }

    fn seal(&mut self, topic: TopicId, now: Time, config: &Config) -> Option<Output> {
        if !self.is_ready(now, config) {
            self.deficit = 0;
            return None;
        }
        if self.deficit == 0 {
            self.deficit = config.max_batch;
        }
        let mut payload = Vec::new();
        let mut count = 0;
        while let Some((_, message)) = self.waiting.front() {
            if count > 0 && payload.len() + message.len() > config.max_batch {
                break;
            }
            payload.extend_from_slice(message);
            self.waiting_bytes -= message.len();
            self.waiting.pop_front();
            self.urgent = self.urgent.saturating_sub(1);
            count += 1;
        }
        let (number, first) = (self.next_number, self.next_message);
        self.next_number += 1;
        self.next_message += count;
        self.deficit = self.deficit.saturating_sub(payload.len());
        self.pacing.on_sent(now, number, payload.len());
        Some(Output::Seal { topic, number, first, count, payload })
    }

    fn timeout(&self, config: &Config) -> Option<Time> {
        let linger = self
            .waiting
            .front()
            .filter(|_| self.readers > 0 && !self.pacing.is_window_full(config))
            .map(|(oldest, _)| if self.urgent > 0 { *oldest } else { *oldest + config.linger });
        linger.into_iter().chain(self.pacing.timeout(config)).min()
    }
}

impl Protocol for Outbox {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        match input {
            Input::Open { topic } => {
                let closed = &mut self.closed;
                self.topics.entry(topic).or_insert_with(|| Topic::new(closed.take(&topic)));
            }
            Input::Close { topic } => {
                if let Some(Topic { next_number: number, next_message, waiting, .. }) =
                    self.topics.remove(&topic)
                {
                    let message = next_message + waiting.len() as u64;
                    self.closed.add(topic, Position { number, message });
                }
                self.turns.retain(|turn| *turn != topic);
            }
            Input::Publish { topic, message, express } => self.publish(topic, message, express),
            Input::Readers { topic, count } => {
                if let Some(topic) = self.topics.get_mut(&topic) {
                    topic.readers = count;
                }
            }
            Input::Progress { topic, peer, next } => self.on_progress(&topic, peer, next),
            Input::Left { peer } => {
                for topic in self.topics.values_mut() {
                    topic.pacing.remove(self.now, &peer);
                }
            }
            Input::Handed { .. } => self.handing = self.handing.saturating_sub(1),
            Input::Timeout => {
                for topic in self.topics.values_mut() {
                    topic.pacing.on_timeout(self.now, &self.config);
                }
            }
        }
        self.seal();
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        if self.handing >= self.config.max_handing {
            return None;
        }
        self.topics.values().filter_map(|topic| topic.timeout(&self.config)).min()
    }
}

#[cfg(test)]
mod tests;
