//! Configuration, inputs and outputs of the inbox.

use std::time::Duration;

use aether_core::PublicKey;
use bytes::Bytes;

use crate::{
    common::proto::{
        budget::Fault,
        gossip::{TopicId, Verdict},
    },
    link::proto::{Frame, Have, Tips, Want},
    pubsub::proto::envelope::Envelope,
};

/// Limits and timeouts of an inbox.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum streams tracked per topic.
    pub max_streams: usize,
    /// Maximum bytes of out-of-order envelopes buffered per topic.
    pub max_held: usize,
    /// Maximum bytes of recent envelopes cached per topic to repair neighbours' gaps.
    pub max_recent: usize,
    /// How many envelopes a new subscriber tries to fetch from before the first one that it sees in
    /// a stream.
    pub lookback: u64,
    /// Time for which reordering is tolerated before repair starts.
    pub reorder: Duration,
    /// Interval between repair requests for the same gap.
    pub ask_interval: Duration,
    /// Time without progress after which a gap is skipped.
    pub give_up: Duration,
    /// Interval at which a topic's stream positions are sent to a neighbour.
    pub tips_interval: Duration,
    /// A stream's position is sent to neighbours until this long after its last envelope.
    pub tips_idle: Duration,
    /// Number of processed bytes that triggers a progress report to their author. Should be at most
    /// a quarter of the outbox's `window`, so that an author with a full window never waits for
    /// `report_after`.
    pub report_bytes: usize,
    /// Minimum interval between reports on one topic.
    pub report_interval: Duration,
    /// Maximum delay before processed bytes are reported to their author. Should be well below the
    /// outbox's `stall` timeout.
    pub report_after: Duration,
    /// Envelope size in bytes from which the author's neighbours delay forwarding.
    pub hold_above: usize,
    /// Minimum forwarding delay. A longer delay avoids duplicates, but adds latency to large
    /// messages that need a second hop. It is effective if it exceeds the time that an
    /// author's in-flight data takes to reach the last subscriber.
    pub least_hold: Duration,
    /// Maximum forwarding delay. On average, the first of a node's `n` neighbours forwards at `1 /
    /// (n + 1)` of the way from the minimum to the maximum.
    pub most_hold: Duration,
    /// Maximum difference between an envelope's timestamp and our clock, in milliseconds. Doesn't
    /// apply if we know our position in the envelope's stream, or if the author sends the envelope
    /// directly.
    pub max_age: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_streams: 1024,
            max_held: 4 * 1024 * 1024,
            max_recent: 4 * 1024 * 1024,
            lookback: 32,
            reorder: Duration::from_millis(50),
            ask_interval: Duration::from_millis(300),
            give_up: Duration::from_secs(5),
            tips_interval: Duration::from_secs(1),
            tips_idle: Duration::from_secs(30),
            report_bytes: 64 * 1024,
            report_interval: Duration::from_millis(20),
            report_after: Duration::from_millis(200),
            hold_above: 8 * 1024,
            least_hold: Duration::from_millis(30),
            most_hold: Duration::from_millis(150),
            max_age: 10 * 60 * 1000,
        }
    }
}

/// The source of an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Gossipsub, which awaits the validation result for this message id.
    Gossip {
        /// The message id.
        id: [u8; 20],
        /// The neighbour that forwarded it.
        from: PublicKey,
    },
    /// A neighbour's response to our repair request.
    Link {
        /// The neighbour.
        from: PublicKey,
    },
}

impl Origin {
    /// Returns the neighbour that sent the envelope.
    pub fn from(&self) -> PublicKey {
        match self {
            Self::Gossip { from, .. } | Self::Link { from } => *from,
        }
    }
}

/// An input to the inbox. `wall` is our clock in milliseconds since the Unix epoch.
#[derive(Clone, Debug)]
pub enum Input {
    /// This node subscribed to a topic.
    Subscribe {
        /// The topic.
        topic: TopicId,
        /// Our clock.
        wall: u64,
    },
    /// This node unsubscribed from a topic, whose state is dropped.
    Unsubscribe {
        /// The topic.
        topic: TopicId,
    },
    /// A connected peer that supports the link protocol also subscribes to this topic.
    Neighbour {
        /// The topic.
        topic: TopicId,
        /// The neighbour.
        peer: PublicKey,
    },
    /// A neighbour unsubscribed from this topic.
    NotNeighbour {
        /// The topic.
        topic: TopicId,
        /// The neighbour.
        peer: PublicKey,
    },
    /// A neighbour disconnected.
    Left {
        /// The neighbour.
        peer: PublicKey,
    },
    /// A gossiped message arrived and awaits validation.
    Gossip {
        /// The topic.
        topic: TopicId,
        /// Gossip's message id.
        id: [u8; 20],
        /// The neighbour that forwarded it.
        from: PublicKey,
        /// The encoded envelope, not yet validated.
        bytes: Bytes,
        /// Our clock.
        wall: u64,
    },
    /// The result of an [`Output::Verify`].
    Verified {
        /// The topic.
        topic: TopicId,
        /// The envelope.
        envelope: Envelope,
        /// The envelope's source.
        origin: Origin,
        /// Whether the signature is valid.
        valid: bool,
    },
    /// This node signed and published an envelope.
    Published {
        /// The topic.
        topic: TopicId,
        /// The envelope.
        envelope: Envelope,
    },
    /// A neighbour sent its stream positions.
    Tips {
        /// The neighbour.
        from: PublicKey,
        /// The positions.
        tips: Tips,
    },
    /// A neighbour requested envelopes.
    Want {
        /// The neighbour.
        from: PublicKey,
        /// The request.
        want: Want,
    },
    /// A neighbour responded to a request.
    Have {
        /// The neighbour.
        from: PublicKey,
        /// The response.
        have: Have,
        /// Our clock.
        wall: u64,
    },
    /// The requested deadline has passed.
    Timeout,
}

/// An action that the inbox requests from the driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Verify the signature outside the swarm's task, and reply with [`Input::Verified`].
    Verify {
        /// The topic.
        topic: TopicId,
        /// The envelope to verify.
        envelope: Envelope,
        /// The envelope's source.
        origin: Origin,
    },
    /// Report a validation result to gossipsub.
    Verdict {
        /// Gossip's message id.
        id: [u8; 20],
        /// The neighbour that forwarded it.
        from: PublicKey,
        /// The verdict.
        verdict: Verdict,
    },
    /// Deliver an envelope to the topic's subscribers.
    Deliver {
        /// The topic.
        topic: TopicId,
        /// The envelope: verified, new and in order.
        envelope: Envelope,
        /// Number of this stream's messages lost just before this envelope.
        missed: u64,
    },
    /// Send a frame to a neighbour. Failures need not be reported.
    Send {
        /// The recipient.
        to: PublicKey,
        /// The frame.
        frame: Frame,
    },
    /// Notify the outbox that a subscriber has received or skipped all our envelopes below `next`.
    Progress {
        /// The topic.
        topic: TopicId,
        /// The reader.
        peer: PublicKey,
        /// The first sequence number that the subscriber has neither received nor skipped.
        next: u64,
    },
    /// Notify the user that an author's clock is skewed, or correct again.
    Clock {
        /// The author.
        author: PublicKey,
        /// Milliseconds ahead of our clock, negative if behind; 0 once it is corrected.
        ahead: i64,
    },
    /// Penalize a peer.
    Penalize {
        /// The peer.
        peer: PublicKey,
        /// The violation.
        fault: Fault,
    },
}

/// Cumulative counters of an inbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Envelopes delivered.
    pub delivered: u64,
    /// Messages delivered.
    pub messages: u64,
    /// Envelopes that were ignored as duplicates.
    pub duplicate: u64,
    /// Envelopes of an earlier incarnation, or too old or too new by our clock.
    pub stale: u64,
    /// Envelopes with an invalid signature.
    pub forged: u64,
    /// Envelopes that failed to decode.
    pub malformed: u64,
    /// Envelopes of an unknown version.
    pub newer: u64,
    /// New envelopes received through repair.
    pub repaired: u64,
    /// Repair requests sent.
    pub asked: u64,
    /// Envelopes served to neighbours on request.
    pub served: u64,
    /// Messages skipped as lost.
    pub missed: u64,
}
