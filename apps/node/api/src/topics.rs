//! API types for topics.

mod client;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The topics that the node has joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = TopicList)]
pub struct Topics {
    /// The topic names.
    pub topics: Vec<String>,
}

/// The result of a publish request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Published {
    /// Messages queued for sending.
    pub published: u64,
    /// Number of connected nodes subscribed to the topic. If 0, messages wait in the outbox.
    pub neighbours: usize,
}

/// A message, or a notice about messages that can't be delivered. Sent as a server-sent event named
/// after the variant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum TopicEvent {
    /// A message.
    Message {
        /// The published text.
        value: String,
        /// The publisher, whose signature has been verified.
        #[schema(value_type = String)]
        author: PeerId,
        /// The incarnation of the author's node at the time it published the message.
        life: u64,
        /// The sequence number, from 1, per author, topic and incarnation.
        number: u64,
        /// Time of signing by the author's clock, in milliseconds since 1970.
        time_ms: u64,
    },
    /// Messages were lost at this point: the subscriber lagged, or missing messages couldn't be
    /// recovered from peers.
    Missed {
        /// Number of lost messages.
        count: u64,
    },
    /// A message that isn't text.
    Undecodable {
        /// The publisher.
        #[schema(value_type = String)]
        author: PeerId,
        /// The sequence number.
        number: u64,
        /// The decoding error.
        error: String,
    },
    /// A large message whose content couldn't be fetched from any peer. Its blob may become
    /// available later.
    Unpulled {
        /// The publisher.
        #[schema(value_type = String)]
        author: PeerId,
        /// The sequence number.
        number: u64,
        /// Id of the blob that holds the CBOR-encoded message.
        blob: String,
        /// Size in bytes, according to the author.
        size: u64,
        /// The reason the fetch failed.
        error: String,
    },
}

/// An event of a subscription, with the trace that its message is in.
#[derive(Debug, Serialize)]
#[doc(hidden)]
pub struct TracedTopicEvent {
    #[serde(flatten)]
    pub event: TopicEvent,
    /// The W3C trace context to continue. Only a message published in a sampled trace has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
}

/// A joined topic on this node. The counts start when the node joins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicStatus {
    /// The topic's name.
    pub name: String,
    /// Up to 32 of the connected nodes that subscribe to the topic.
    #[schema(value_type = Vec<String>)]
    pub neighbours: Vec<PeerId>,
    /// Number of all those nodes.
    pub neighbour_count: usize,
    /// Number of subscriptions on this node, such as open event streams.
    pub subscriptions: usize,
    /// Number of messages published on this node.
    pub published: u64,
    /// Number of those that are still in the outbox.
    pub waiting: usize,
    /// Number of messages received from other nodes.
    pub received: u64,
    /// Number of other nodes' messages that were lost and couldn't be repaired.
    pub missed: u64,
}

/// How a topic's recent envelopes reached this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicArrivals {
    /// Whether the node has joined the topic. Only then do envelopes arrive.
    pub is_joined: bool,
    /// When the recording started, in milliseconds since 1970.
    pub since_ms: u64,
    /// The last 256 envelopes since then, oldest first.
    pub envelopes: Vec<TopicArrival>,
}

/// The first valid copy of an envelope. It holds the messages of this `author` and `life` whose
/// `number` is from `first` to `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicArrival {
    /// The publisher.
    #[schema(value_type = String)]
    pub author: PeerId,
    /// The incarnation of the author's node.
    pub life: u64,
    /// The sequence number of the first message.
    pub first: u64,
    /// The sequence number of the last message.
    pub last: u64,
    /// The envelope's size in bytes.
    pub bytes: usize,
    /// Time of signing by the author's clock, in milliseconds since 1970.
    pub signed_ms: u64,
    /// Time of arrival by this node's clock, in milliseconds since 1970.
    pub arrived_ms: u64,
    /// How the envelope came.
    pub via: TopicHop,
    /// The neighbour that sent it; `null` if this node published it.
    #[schema(value_type = Option<String>)]
    pub from: Option<PeerId>,
}

/// How an envelope reached a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum TopicHop {
    /// The node published it.
    Published,
    /// A neighbour forwarded it.
    Gossip,
    /// Gossip didn't bring it in time, so the node requested it from a neighbour.
    Repair,
}
