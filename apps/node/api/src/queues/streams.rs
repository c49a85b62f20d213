//! API types for single streams. Times are in milliseconds since 1970.

use aether_queue::streams::Message;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{StreamConsumer, TaskContent};

/// A stream with its settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StreamDetails {
    /// The stream's name.
    pub name: String,
    /// The stream's subject patterns.
    pub subjects: Vec<String>,
    /// The retention policy: `limits` (only the limits remove messages), `interest` or `workqueue`.
    pub retention: String,
    /// Whether a full stream rejects new messages instead of removing the oldest.
    pub refuses_when_full: bool,
    /// The stream's limits.
    pub limits: StreamLimits,
    /// Number of messages.
    pub messages: u64,
    /// Total size of the messages, in bytes.
    pub bytes: u64,
    /// The sequence number of the first message; if the stream is empty, that of the next message.
    pub first: u64,
    /// The sequence number of the last published message, which may have been removed since.
    pub last: u64,
    /// The stream's consumers, except for those that exist only in one NATS listener and aren't
    /// stored in the broker.
    pub consumers: Vec<StreamConsumer>,
}

/// A stream's limits. An omitted field means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamLimits {
    /// The maximum number of messages.
    pub max_messages: Option<u64>,
    /// The maximum total size, in bytes.
    pub max_bytes: Option<u64>,
    /// The maximum number of messages per subject.
    pub max_per_subject: Option<u64>,
    /// The age in seconds at which a message is removed.
    pub max_age_seconds: Option<f64>,
}

/// A message in a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StreamMessage {
    /// The message's sequence number.
    pub sequence: u64,
    /// When the message was stored, in milliseconds since 1970.
    pub time: u64,
    /// The message's subject.
    pub subject: String,
    /// The headers that are valid text, in order. For a dead letter, `Aether-Reason` gives the
    /// reason.
    pub headers: Vec<StreamHeader>,
    /// The message's payload.
    pub payload: TaskContent,
}

/// A header of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StreamHeader {
    /// The header's name, which need not be unique.
    pub name: String,
    /// The header's value.
    pub value: String,
}

/// The outcome of a purge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StreamPurged {
    /// The number of messages that were removed.
    pub messages: u64,
}

impl From<Message> for StreamMessage {
    fn from(message: Message) -> Self {
        let headers = message.text_headers();
        let headers =
            headers.map(|(name, value)| StreamHeader { name: name.into(), value: value.into() });
        let headers = headers.collect();
        let Message { sequence, time, subject, payload, .. } = message;
        Self { sequence, time, subject, headers, payload: payload.into() }
    }
}
