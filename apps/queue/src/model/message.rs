//! Message types for publishing, storage and delivery.

use std::time::Duration;

use aether_mesh::traces::Trace;
use minicbor::{Decode, Encode};

/// The earlier messages that a new one replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum Rollup {
    /// All messages with the same subject.
    #[n(0)] Subject,
    /// All messages in the stream.
    #[n(1)] All,
}

/// A message to publish.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct NewMessage {
    /// The subject. As in JetStream, `*` and `>` are ordinary tokens here, and act as wildcards
    /// only when selecting the messages that a rollup replaces.
    #[n(0)] pub subject: String,
    /// The body. Body and headers together may be at most 1 MiB.
    #[cbor(n(1), with = "minicbor::bytes")] pub payload: Vec<u8>,
    /// The headers in NATS wire format, or empty. The broker doesn't interpret them.
    #[cbor(n(2), with = "minicbor::bytes")] pub headers: Vec<u8>,
    /// An idempotency key of up to 1 KiB: publishing the same id again within the duplicate window
    /// has no effect.
    #[n(3)] pub id: Option<String>,
    /// The sequence number that the stream's last message must have.
    #[n(4)] pub expect_last: Option<u64>,
    /// A pattern, and the sequence number that the last matching message must have. 0 requires that
    /// no message matches.
    #[n(5)] pub expect_last_of: Option<(String, u64)>,
    /// The id that the stream's last message must have.
    #[n(6)] pub expect_last_id: Option<String>,
    /// The earlier messages that this message replaces.
    #[n(7)] pub rollup: Option<Rollup>,
    /// The message's time to live.
    #[n(8)] pub ttl: Option<Duration>,
}

impl NewMessage {
    /// Returns a message without conditions.
    pub fn new(subject: impl Into<String>, payload: impl Into<Vec<u8>>) -> Self {
        Self { subject: subject.into(), payload: payload.into(), ..Self::default() }
    }

    /// Sets the [id](Self::id).
    #[must_use]
    pub fn with_id(self, id: impl Into<String>) -> Self {
        Self { id: Some(id.into()), ..self }
    }
}

/// The broker's reply to a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    /// The message's sequence number.
    pub sequence: u64,
    /// Whether an earlier message has the same id. If so, `sequence` refers to that message.
    pub is_duplicate: bool,
}

/// A message in a stream.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Message {
    /// The sequence number in the stream.
    #[n(0)] pub sequence: u64,
    /// When the message was stored, in milliseconds since 1970.
    #[n(1)] pub time: u64,
    /// The subject.
    #[n(2)] pub subject: String,
    /// The headers in NATS wire format, or empty.
    #[cbor(n(3), with = "minicbor::bytes")] pub headers: Vec<u8>,
    /// The body.
    #[cbor(n(4), with = "minicbor::bytes")] pub payload: Vec<u8>,
}

impl Message {
    /// Returns the size counted against limits, computed as in JetStream.
    pub(crate) fn size(&self) -> u64 {
        let headers = if self.headers.is_empty() { 0 } else { 4 + self.headers.len() };
        (30 + self.subject.len() + headers + self.payload.len()) as u64
    }

    /// Returns the value of the first header with this name, if it is valid UTF-8.
    pub fn header(&self, name: &str) -> Option<&str> {
        headers(&self.headers)
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }

    /// Returns the trace context in the header `traceparent`, if it is valid.
    pub fn trace(&self) -> Option<Trace> {
        trace_in(&self.headers)
    }

    /// Iterates over the names and values of the headers, skipping any that aren't valid UTF-8.
    pub fn text_headers(&self) -> impl Iterator<Item = (&str, &str)> {
        headers(&self.headers)
    }

    /// Returns the message's headers with `more` prepended.
    pub(crate) fn headers_with(&self, more: &[(&str, &dyn std::fmt::Display)]) -> Vec<u8> {
        let lines = more.iter().map(|(name, value)| format!("{name}: {value}\r\n"));
        let own = self.headers.iter().position(|byte| *byte == b'\n');
        let own = own.map_or(&b"\r\n"[..], |end| &self.headers[end + 1..]);
        [b"NATS/1.0\r\n", lines.collect::<String>().as_bytes(), own].concat()
    }
}

/// Returns the names and values of the headers that are valid UTF-8.
pub(crate) fn headers(bytes: &[u8]) -> impl Iterator<Item = (&str, &str)> {
    let lines = bytes.split(|byte| *byte == b'\n').skip(1);
    let pairs = lines.filter_map(|line| str::from_utf8(line).ok()?.split_once(':'));
    pairs.map(|(name, value)| (name.trim(), value.trim()))
}

/// Returns the trace context among a message's headers.
pub(crate) fn trace_in(bytes: &[u8]) -> Option<Trace> {
    let (_, value) = headers(bytes).find(|(name, _)| name.eq_ignore_ascii_case(Trace::HEADER))?;
    Trace::parse(value)
}

/// A message delivered by a consumer or reader.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// The message.
    pub message: Message,
    /// How often the consumer has delivered the message, including this delivery.
    pub deliveries: u64,
    /// The consumer sequence number: this delivery's position among all of the consumer's
    /// deliveries.
    pub number: u64,
    /// The number of messages that the consumer has yet to deliver for the first time.
    pub pending: u64,
}

impl Delivery {
    /// Returns the numbers at the end of the delivery's JetStream ack subject.
    pub(crate) const fn numbers(&self) -> [u64; 5] {
        let Message { sequence, time, .. } = self.message;
        [self.deliveries, sequence, self.number, time.saturating_mul(1_000_000), self.pending]
    }

    /// Returns the delivery's size as NATS clients count it. `names` is the combined length of the
    /// stream and consumer names.
    pub(crate) fn wire_size(&self, names: usize) -> u64 {
        let digits =
            self.numbers().map(|number| u64::from(number.checked_ilog10().unwrap_or(0)) + 2);
        let Message { subject, headers, payload, .. } = &self.message;
        let len = "$JS.ACK..".len() + names + subject.len() + headers.len() + payload.len();
        len as u64 + digits.iter().sum::<u64>()
    }
}
