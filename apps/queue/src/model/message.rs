//! Messages, from their publication to their delivery.

use std::time::Duration;

use minicbor::{Decode, Encode};

/// The earlier messages that a new one replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum Rollup {
    /// Those with its subject.
    #[n(0)] Subject,
    /// All of the stream.
    #[n(1)] All,
}

/// A message to publish.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct NewMessage {
    /// Its subject. As in JetStream, `*` and `>` are plain words here, except to a rollup.
    #[n(0)] pub subject: String,
    /// Its content: with the headers, at most 1 MiB.
    #[cbor(n(1), with = "minicbor::bytes")] pub payload: Vec<u8>,
    /// Its headers as NATS writes them, or nothing. The broker doesn't interpret them.
    #[cbor(n(2), with = "minicbor::bytes")] pub headers: Vec<u8>,
    /// An id of up to 1 KiB, which makes it safe to publish again within the duplicate window.
    #[n(3)] pub id: Option<String>,
    /// The sequence number that the stream's last message must have.
    #[n(4)] pub expect_last: Option<u64>,
    /// A pattern, and the sequence number that the last message to match must have; 0 for none.
    #[n(5)] pub expect_last_of: Option<(String, u64)>,
    /// The id that the stream's last message must have.
    #[n(6)] pub expect_last_id: Option<String>,
    /// The earlier messages that it replaces.
    #[n(7)] pub rollup: Option<Rollup>,
    /// The time after which it is removed.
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

/// The acknowledgement of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Published {
    /// Its sequence number.
    pub sequence: u64,
    /// Whether an earlier message has its id, and that sequence number.
    pub is_duplicate: bool,
}

/// A message in a stream.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Message {
    /// Its place in the stream.
    #[n(0)] pub sequence: u64,
    /// The time at which it was stored, in milliseconds since 1970.
    #[n(1)] pub time: u64,
    /// Its subject.
    #[n(2)] pub subject: String,
    /// Its headers as NATS writes them, or nothing.
    #[cbor(n(3), with = "minicbor::bytes")] pub headers: Vec<u8>,
    /// Its content.
    #[cbor(n(4), with = "minicbor::bytes")] pub payload: Vec<u8>,
}

impl Message {
    /// Returns the bytes that it counts as, which are the same as in JetStream.
    pub(crate) fn size(&self) -> u64 {
        let headers = if self.headers.is_empty() { 0 } else { 4 + self.headers.len() };
        (30 + self.subject.len() + headers + self.payload.len()) as u64
    }

    /// Returns the value of the first header with this name, if it is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        headers(&self.headers)
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }

    /// Iterates over the names and values of those of its headers that are text.
    pub fn text_headers(&self) -> impl Iterator<Item = (&str, &str)> {
        headers(&self.headers)
    }

    /// Returns its headers with some more before them.
    pub(crate) fn headers_with(&self, more: &[(&str, &dyn std::fmt::Display)]) -> Vec<u8> {
        let lines = more.iter().map(|(name, value)| format!("{name}: {value}\r\n"));
        let own = self.headers.iter().position(|byte| *byte == b'\n');
        let own = own.map_or(&b"\r\n"[..], |end| &self.headers[end + 1..]);
        [b"NATS/1.0\r\n", lines.collect::<String>().as_bytes(), own].concat()
    }
}

/// Returns the names and values of the headers that are text.
pub(crate) fn headers(bytes: &[u8]) -> impl Iterator<Item = (&str, &str)> {
    let lines = bytes.split(|byte| *byte == b'\n').skip(1);
    let pairs = lines.filter_map(|line| str::from_utf8(line).ok()?.split_once(':'));
    pairs.map(|(name, value)| (name.trim(), value.trim()))
}

/// A message that a consumer or reader hands out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// The message.
    pub message: Message,
    /// How often the consumer has delivered it, this time included.
    pub deliveries: u64,
    /// The number of this among all deliveries of the consumer.
    pub number: u64,
    /// The messages that the consumer has yet to deliver for the first time.
    pub pending: u64,
}

impl Delivery {
    /// Returns the numbers with which JetStream's subject for its acknowledgement ends.
    pub(crate) const fn numbers(&self) -> [u64; 5] {
        let Message { sequence, time, .. } = self.message;
        [self.deliveries, sequence, self.number, time.saturating_mul(1_000_000), self.pending]
    }

    /// Returns the bytes that NATS clients count for it, given the lengths of both names.
    pub(crate) fn wire_size(&self, names: usize) -> u64 {
        let digits =
            self.numbers().map(|number| u64::from(number.checked_ilog10().unwrap_or(0)) + 2);
        let Message { subject, headers, payload, .. } = &self.message;
        let len = "$JS.ACK..".len() + names + subject.len() + headers.len() + payload.len();
        len as u64 + digits.iter().sum::<u64>()
    }
}
