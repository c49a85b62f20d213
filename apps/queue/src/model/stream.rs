//! The settings of streams and consumers.

use std::time::Duration;

use minicbor::{Decode, Encode};

use crate::{
    error::{Error, require, require_with},
    subjects::{any_overlap, is_storable, matches, overlaps},
};

/// The stream that receives each message that has reached `max_deliver`, under the subject
/// `$DEAD.STREAM.CONSUMER`. The headers `Aether-Subject`, `Aether-Sequence`, `Aether-Deliveries`
/// and `Aether-Reason` describe what happened. The stream is created with its first message. It
/// keeps dead letters up to a quarter of the broker's quota, and drops the oldest beyond that. An
/// [update](crate::streams::Stream::update) can set a maximum age, and a size of up to half the
/// quota. An update without a size keeps the current limits.
pub const DEAD_LETTERS: &str = "DEAD_LETTERS";
pub(crate) const DEAD_SUBJECTS: &str = "$DEAD.>";

/// The maximum number of subjects per stream, and of filters per consumer.
const MAX_SUBJECTS: usize = 256;
/// The maximum size of the settings that the NATS listener stores with a stream or consumer.
const MAX_NOTES: usize = 128 << 10;

/// How long a stream keeps a message, within its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum Retention {
    /// For as long as the limits allow.
    #[default]
    #[n(0)] Limits,
    /// Until all consumers whose filters match have acknowledged it. If no consumer matches, the
    /// message isn't stored.
    #[n(1)] Interest,
    /// Until it is acknowledged. Consumers' filters must not overlap.
    #[n(2)] WorkQueue,
}

/// What a stream does when it reaches a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum Discard {
    /// Removes the oldest messages.
    #[default]
    #[n(0)] Old,
    /// Rejects new messages. At the per-subject limit, it still removes the oldest message.
    #[n(1)] New,
    /// Rejects new messages at every limit, including the per-subject limit.
    #[n(2)] NewPerSubject,
}

/// A stream's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct StreamConfig {
    /// The subject patterns to store. They must not overlap with another stream's.
    #[n(0)] pub subjects: Vec<String>,
    /// The retention policy. It can't be changed from or to a work queue.
    #[n(1)] pub retention: Retention,
    /// What the stream does when it reaches a limit.
    #[n(2)] pub discard: Discard,
    /// The maximum number of messages.
    #[n(3)] pub max_messages: Option<u64>,
    /// The maximum total size. A message counts as its subject, headers and payload, plus about 30
    /// bytes.
    #[n(4)] pub max_bytes: Option<u64>,
    /// The maximum number of messages per subject.
    #[n(5)] pub max_per_subject: Option<u64>,
    /// The age at which a message is removed.
    #[n(6)] pub max_age: Option<Duration>,
    /// The maximum size of one message's headers and payload. The broker's limit of 1 MiB always
    /// applies.
    #[n(7)] pub max_message_size: Option<u64>,
    /// The maximum number of consumers. The broker's limit of 4,096 always applies.
    #[n(8)] pub max_consumers: Option<u64>,
    /// How long a message id is remembered for deduplication. Default: 2 minutes.
    #[n(9)] pub duplicate_window: Duration,
    /// The sequence number of the first message, if not 1.
    #[n(10)] pub first_sequence: u64,
    /// Whether the stream is permanently read-only.
    #[n(11)] pub is_sealed: bool,
    /// Whether deleting single messages is forbidden. This can't be undone.
    #[n(12)] pub deny_delete: bool,
    /// Whether purges are forbidden. This can't be undone.
    #[n(13)] pub deny_purge: bool,
    /// Whether a message may replace earlier ones.
    #[n(14)] pub allow_rollup: bool,
    /// Whether a message may have a time to live.
    #[n(15)] pub allow_ttl: bool,
    /// The settings that only the NATS listener needs, in JSON.
    #[n(16)] pub(crate) notes: String,
}

/// Checks the name of a stream or consumer, which must be usable as one subject token.
pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    let is_plain = is_storable(name) && !name.contains(['.', '*', '>', '/', '\\']);
    require_with(is_plain && name.len() <= 255, || {
        format!(r"invalid name {name:?}: use 1 to 255 bytes without spaces or any of . * > / \")
    })
}

pub(crate) fn check_patterns(patterns: &[String], notes: &str) -> Result<(), Error> {
    require_with(patterns.len() <= MAX_SUBJECTS, || {
        format!("too many subjects: {}, the limit is {MAX_SUBJECTS}", patterns.len())
    })?;
    if let Some(wrong) = patterns.iter().find(|pattern| !is_storable(pattern)) {
        let form = "dot-separated tokens, where * matches one token and a final > the rest";
        return Err(Error::Invalid(format!("invalid subject {wrong:?}: expected {form}")));
    }
    require(!any_overlap(patterns), "invalid subjects: two of them overlap")?;
    require(notes.len() <= MAX_NOTES, "description and metadata exceed 128 KiB")
}

impl StreamConfig {
    /// Returns the settings of a stream without limits.
    pub fn new(subjects: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let subjects = subjects.into_iter().map(Into::into).collect();
        Self { subjects, duplicate_window: Duration::from_secs(120), ..Self::default() }
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        require(!self.subjects.is_empty(), "a stream needs at least one subject")?;
        check_patterns(&self.subjects, &self.notes)?;
        let is_api = |subject: &String| overlaps(subject, "$JS.API.CONSUMER.MSG.NEXT.*.*");
        require(!self.subjects.iter().any(is_api), "a stream's subjects can't overlap $JS.API")?;
        require(self.first_sequence < 1 << 62, "the first sequence number is too large")?;
        let limits = [self.max_messages, self.max_bytes, self.max_per_subject];
        let is_zero = limits.contains(&Some(0)) || self.max_age == Some(Duration::ZERO);
        require(!is_zero, "invalid limit 0: the stream would keep no messages")?;
        let is_limited = self.discard != Discard::NewPerSubject || self.max_per_subject.is_some();
        require(is_limited, "discarding new messages per subject needs a limit per subject")?;
        require(
            !(self.allow_rollup && self.deny_purge),
            "rollups can't be allowed while purges are denied",
        )
    }

    pub(crate) fn check_change(&self, old: &Self) -> Result<(), Error> {
        let is_queue = |config: &Self| config.retention == Retention::WorkQueue;
        require(is_queue(self) == is_queue(old), "retention can't change from or to a work queue")?;
        require(self.deny_delete >= old.deny_delete, "deny_delete can't be turned off once set")?;
        require(self.deny_purge >= old.deny_purge, "deny_purge can't be turned off once set")
    }
}

/// Where a consumer or reader starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub enum Start {
    /// At the first message.
    #[default]
    #[n(0)] All,
    /// At the next message to be published.
    #[n(1)] New,
    /// At the last matching message.
    #[n(2)] Last,
    /// At the last message of each matching subject.
    #[n(3)] LastPerSubject,
    /// At the first message with at least this sequence number.
    #[n(4)] Sequence(#[n(0)] u64),
    /// At the first message stored at or after this time, in milliseconds since 1970.
    #[n(5)] Time(#[n(0)] u64),
}

/// How a consumer's deliveries must be acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum AckPolicy {
    /// Each message is acknowledged individually.
    #[default]
    #[n(0)] Explicit,
    /// Acknowledging a message also acknowledges all earlier messages.
    #[n(1)] All,
    /// No acknowledgements are needed. Delivery is at most once.
    #[n(2)] None,
}

/// A consumer's settings.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct ConsumerConfig {
    /// The subject patterns to deliver. Default: empty, which matches all subjects.
    #[n(0)] pub filters: Vec<String>,
    /// Where the consumer starts. This can't be changed.
    #[n(1)] pub start: Start,
    /// The acknowledgement policy. This can't be changed.
    #[n(2)] pub ack: AckPolicy,
    /// The time after which an unacknowledged message is redelivered. Default: 30 seconds.
    #[n(3)] pub ack_wait: Duration,
    /// Timeouts that replace `ack_wait`, one per delivery of a message. The last one applies to all
    /// further deliveries.
    #[n(4)] pub backoff: Vec<Duration>,
    /// The number of deliveries after which a message becomes a [dead letter](DEAD_LETTERS).
    #[n(5)] pub max_deliver: Option<u64>,
    /// The maximum number of unacknowledged messages, up to 65,536. Default: 1,000. Messages
    /// delayed by a nak don't count against this limit, except with a limit of 1, so that messages
    /// then stay in order.
    #[n(6)] pub max_ack_pending: u64,
    /// How long the consumer may be unused before it is deleted.
    #[n(7)] pub inactive_threshold: Option<Duration>,
    /// When the consumer's pause ends, in milliseconds since 1970.
    #[n(8)] pub paused_until: Option<u64>,
    /// The settings that only the NATS listener needs, in JSON.
    #[n(9)] pub(crate) notes: String,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            filters: Vec::new(),
            start: Start::All,
            ack: AckPolicy::Explicit,
            ack_wait: Duration::from_secs(30),
            backoff: Vec::new(),
            max_deliver: None,
            max_ack_pending: 1000,
            inactive_threshold: None,
            paused_until: None,
            notes: String::new(),
        }
    }
}

impl ConsumerConfig {
    pub(crate) fn check(&self) -> Result<(), Error> {
        check_patterns(&self.filters, &self.notes)?;
        require(self.backoff.len() <= 256, "backoff has more than 256 steps")?;
        let has_wait = !self.ack_wait.is_zero() && !self.backoff.contains(&Duration::ZERO);
        require(has_wait, "ack_wait and backoff can't be 0")?;
        let delivers = self.max_ack_pending > 0 && self.max_deliver != Some(0);
        require(delivers, "max_ack_pending and max_deliver can't be 0")
    }

    /// Returns the acknowledgement timeout for a message's nth delivery, counted from 1.
    pub(crate) fn wait(&self, deliveries: u64) -> Duration {
        let step = usize::try_from(deliveries - 1).ok().and_then(|at| self.backoff.get(at));
        *step.or(self.backoff.last()).unwrap_or(&self.ack_wait)
    }
}

/// Whether a subject matches any of the filters. An empty list matches every subject.
pub(crate) fn passes(filters: &[String], subject: &str) -> bool {
    filters.is_empty() || filters.iter().any(|filter| matches(filter, subject))
}
