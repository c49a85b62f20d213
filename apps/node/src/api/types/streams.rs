//! API types for single streams. Times are in milliseconds since 1970.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{StreamConsumer, TaskContent};

/// A stream with its settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StreamDetails {
    /// Its name.
    pub name: String,
    /// The patterns of its subjects.
    pub subjects: Vec<String>,
    /// What removes a message besides its limits: `limits` (nothing), `interest` or `workqueue`.
    pub retention: String,
    /// Whether it refuses new messages at its limits, instead of removing the oldest.
    pub refuses_when_full: bool,
    /// Its limits.
    pub limits: StreamLimits,
    /// The number of its messages.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The sequence number of its first message, or else of the next to come.
    pub first: u64,
    /// The sequence number of the last message that was published, which may be gone.
    pub last: u64,
    /// Its consumers, without those that only one door knows.
    pub consumers: Vec<StreamConsumer>,
}

/// A stream's limits. What is left out has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StreamLimits {
    /// The maximum number of messages.
    pub max_messages: Option<u64>,
    /// The maximum bytes.
    pub max_bytes: Option<u64>,
    /// The maximum number of messages with one subject.
    pub max_per_subject: Option<u64>,
    /// The age at which a message is removed.
    pub max_age_seconds: Option<f64>,
}

/// A message in a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StreamMessage {
    /// Its place in the stream.
    pub sequence: u64,
    /// The time at which it was stored.
    pub time: u64,
    /// Its subject.
    pub subject: String,
    /// Those of its headers that are text, in order. A dead letter's reason is `Aether-Reason`.
    pub headers: Vec<StreamHeader>,
    /// Its content.
    pub payload: TaskContent,
}

/// A header of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StreamHeader {
    /// Its name, which other headers may have too.
    pub name: String,
    /// Its value.
    pub value: String,
}

/// The outcome of a purge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct StreamPurged {
    /// The number of messages that were removed.
    pub messages: u64,
}
