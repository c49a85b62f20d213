//! The settings of streams and consumers.

use std::time::Duration;

use minicbor::{Decode, Encode};

use crate::{
    error::{Error, require, require_with},
    subjects::{any_overlap, is_storable, matches, overlaps},
};

/// The stream that gets each message whose deliveries are spent, as `$DEAD.STREAM.CONSUMER`. Its
/// headers `Aether-Subject`, `-Sequence`, `-Deliveries` and `-Reason` say what happened. The stream
/// is created with its first message. It keeps letters for 30 days and within a quarter of the
/// broker's quota, and drops the oldest beyond that. An [update](crate::streams::Stream::update) can set another
/// age, and a size of up to half the quota; one that names no size keeps the limits as they are.
pub const DEAD_LETTERS: &str = "DEAD_LETTERS";
pub(crate) const DEAD_SUBJECTS: &str = "$DEAD.>";

/// The maximum subjects of a stream, and filters of a consumer.
const MAX_SUBJECTS: usize = 256;
/// The maximum bytes of what a door notes about a stream or consumer.
const MAX_NOTES: usize = 128 << 10;

/// The time for which a stream keeps a message, within its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum Retention {
    /// For as long as the limits allow.
    #[default]
    #[n(0)] Limits,
    /// Until all consumers that want it have acknowledged it. Without one, not at all.
    #[n(1)] Interest,
    /// Until it is acknowledged. No two consumers want the same message.
    #[n(2)] WorkQueue,
}

/// What a stream does at its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum Discard {
    /// It removes its oldest messages.
    #[default]
    #[n(0)] Old,
    /// It refuses new ones, except at the limit per subject.
    #[n(1)] New,
    /// It refuses new ones at every limit.
    #[n(2)] NewPerSubject,
}

/// A stream's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct StreamConfig {
    /// The patterns of its subjects, which overlap with no other stream's.
    #[n(0)] pub subjects: Vec<String>,
    /// The time for which it keeps a message. It can't be changed from or to a work queue.
    #[n(1)] pub retention: Retention,
    /// What it does at its limits.
    #[n(2)] pub discard: Discard,
    /// The maximum number of messages.
    #[n(3)] pub max_messages: Option<u64>,
    /// The maximum bytes. A message counts as its subject, headers and payload, plus about 30.
    #[n(4)] pub max_bytes: Option<u64>,
    /// The maximum number of messages with one subject.
    #[n(5)] pub max_per_subject: Option<u64>,
    /// The age at which a message is removed.
    #[n(6)] pub max_age: Option<Duration>,
    /// The maximum bytes of one message's headers and payload, below the broker's 1 MiB.
    #[n(7)] pub max_message_size: Option<u64>,
    /// The maximum number of consumers, below the broker's 4,096.
    #[n(8)] pub max_consumers: Option<u64>,
    /// The time for which a message's id makes others with that id duplicates. Default: 2 minutes.
    #[n(9)] pub duplicate_window: Duration,
    /// The sequence number of the first message, if not 1.
    #[n(10)] pub first_sequence: u64,
    /// Whether it can never change again.
    #[n(11)] pub is_sealed: bool,
    /// Whether deleting single messages is refused. This can't be undone.
    #[n(12)] pub deny_delete: bool,
    /// Whether purges are refused. This can't be undone.
    #[n(13)] pub deny_purge: bool,
    /// Whether a message may replace earlier ones.
    #[n(14)] pub allow_rollup: bool,
    /// Whether a message may have a time to live.
    #[n(15)] pub allow_ttl: bool,
    /// The settings that only the NATS door needs, in JSON.
    #[n(16)] pub(crate) notes: String,
}

/// Checks the name of a stream or consumer, which is to be one token of a subject.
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

/// The message with which a consumer or reader starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub enum Start {
    /// The first.
    #[default]
    #[n(0)] All,
    /// The next to come.
    #[n(1)] New,
    /// The last that matches.
    #[n(2)] Last,
    /// The last of each subject that matches.
    #[n(3)] LastPerSubject,
    /// The first with at least this sequence number.
    #[n(4)] Sequence(#[n(0)] u64),
    /// The first at or after this time, in milliseconds since 1970.
    #[n(5)] Time(#[n(0)] u64),
}

/// What a consumer's deliveries need in order to count as done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum AckPolicy {
    /// An acknowledgement each.
    #[default]
    #[n(0)] Explicit,
    /// An acknowledgement of this or a later message.
    #[n(1)] All,
    /// Nothing. Delivery is at most once then.
    #[n(2)] None,
}

/// A consumer's settings.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct ConsumerConfig {
    /// The patterns of the subjects that it wants. Default: none, which stands for all.
    #[n(0)] pub filters: Vec<String>,
    /// Its first message. It can't be changed.
    #[n(1)] pub start: Start,
    /// What a delivery needs. It can't be changed.
    #[n(2)] pub ack: AckPolicy,
    /// The time after which a message is delivered again. Default: 30 seconds.
    #[n(3)] pub ack_wait: Duration,
    /// Times that take the place of `ack_wait` for the first deliveries. The last one repeats.
    #[n(4)] pub backoff: Vec<Duration>,
    /// The deliveries after which a message becomes a [dead letter](DEAD_LETTERS).
    #[n(5)] pub max_deliver: Option<u64>,
    /// The maximum messages that wait for an acknowledgement, up to 65,536. Default: 1,000. Delayed
    /// ones don't count, unless this is 1, which keeps messages in order.
    #[n(6)] pub max_ack_pending: u64,
    /// The time without use after which it is deleted.
    #[n(7)] pub inactive_threshold: Option<Duration>,
    /// The time before which it delivers nothing, in milliseconds since 1970.
    #[n(8)] pub paused_until: Option<u64>,
    /// The settings that only the NATS door needs, in JSON.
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

    /// Returns the time within which a delivery with this number must be acknowledged.
    pub(crate) fn wait(&self, deliveries: u64) -> Duration {
        let step = usize::try_from(deliveries - 1).ok().and_then(|at| self.backoff.get(at));
        *step.or(self.backoff.last()).unwrap_or(&self.ack_wait)
    }
}

/// Whether a subject passes some filters.
pub(crate) fn passes(filters: &[String], subject: &str) -> bool {
    filters.is_empty() || filters.iter().any(|filter| matches(filter, subject))
}
