//! API types for topics.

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
