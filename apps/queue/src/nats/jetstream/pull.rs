//! Pull requests, and the status messages that end them. Clients match on the status texts.

use std::time::Duration;

use aether_core::Time;

use super::{consumers::Notes, json::Fields};
use crate::nats::router::Connection;

/// The minimum heartbeat interval.
const MIN_HEARTBEAT: Duration = Duration::from_millis(10);

/// A pull request. The subscription to a push consumer is modeled as an endless pull request.
#[derive(Debug)]
pub(super) struct Pull {
    pub(super) inbox: Vec<u8>,
    /// The number of messages that the request may still receive.
    pub(super) messages: u64,
    /// The number of bytes that it may still receive, if limited.
    pub(super) bytes: Option<u64>,
    pub(super) expires: Option<Time>,
    heartbeat: Option<Duration>,
    /// When the client was last sent a message or a heartbeat.
    pub(super) last_sent: Time,
    /// The `no_wait` flag: the request ends when no messages are available. If it also has an
    /// expiry, it first waits for one message.
    is_no_wait: bool,
    pub(super) has_had_any: bool,
    /// Whether this member has caught up with the leader since the request arrived.
    pub(super) is_synced: bool,
    /// The client's connection, if it was congested after the last delivery.
    pub(super) congested: Option<Connection>,
}

impl Pull {
    pub(super) fn endless(inbox: &[u8], heartbeat: Option<Duration>, now: Time) -> Self {
        Self {
            inbox: inbox.to_vec(),
            messages: u64::MAX,
            bytes: None,
            expires: None,
            heartbeat: heartbeat.map(|interval| interval.max(MIN_HEARTBEAT)),
            last_sent: now,
            is_no_wait: false,
            has_had_any: false,
            is_synced: false,
            congested: None,
        }
    }

    /// Parses a request body: JSON, a batch size, or empty for a single message.
    pub(super) fn parse(inbox: &[u8], body: &[u8], now: Time) -> Result<Self, &'static str> {
        if let Some(count) =
            str::from_utf8(body).ok().and_then(|text| text.trim().parse::<u64>().ok())
        {
            return Ok(Self { messages: count.max(1), ..Self::endless(inbox, None, now) });
        }
        let read = || {
            let mut fields = Fields::parse(body)?;
            let heartbeat = fields.duration("idle_heartbeat")?;
            let expires = fields.limit("expires")?.map(Duration::from_nanos);
            let pull = Self {
                messages: fields.limit("batch")?.unwrap_or(1),
                bytes: fields.limit("max_bytes")?,
                expires: expires.map(|timeout| now + timeout),
                is_no_wait: fields.take("no_wait")?,
                ..Self::endless(inbox, heartbeat, now)
            };
            fields.finish().map(|()| (pull, heartbeat.map(|interval| 2 * interval) > expires))
        };
        match read() {
            Ok((pull, false)) => Ok(pull),
            Ok(_) => Err("400 Bad Request - heartbeat value too large"),
            Err(_) => Err("400 Bad Request"),
        }
    }

    /// Returns the rejection status if the consumer's settings don't allow this request.
    pub(super) fn refusal(&self, notes: &Notes, waiting: usize) -> Option<String> {
        let longest = notes.max_expires.map(Duration::from_nanos);
        let exceeded =
            |what, limit: String| Some(format!("409 Exceeded MaxRequest{what} of {limit}"));
        match (notes.max_batch, notes.max_bytes, longest) {
            _ if notes.deliver_subject.is_some() => Some("409 Consumer is push based".to_owned()),
            (Some(max), ..) if self.messages > max => exceeded("Batch", max.to_string()),
            (_, Some(max), _) if self.bytes > Some(max) => exceeded("MaxBytes", max.to_string()),
            (.., Some(max)) if self.expires > Some(self.last_sent + max) => {
                exceeded("Expires", format!("{max:?}"))
            }
            _ => (waiting >= notes.max_waiting()).then(|| "409 Exceeded MaxWaiting".to_owned()),
        }
    }

    /// Appends the undelivered message and byte counts to a status, for the client's accounting.
    pub(super) fn unfinished(&self, status: &str) -> String {
        let messages = self.messages;
        let bytes = self.bytes.unwrap_or(0);
        format!("{status}\r\nNats-Pending-Messages: {messages}\r\nNats-Pending-Bytes: {bytes}")
    }

    /// Whether the request ends as soon as the consumer has no messages available.
    pub(super) fn ends_when_dry(&self) -> bool {
        self.is_no_wait && (self.expires.is_none() || self.has_had_any)
    }

    pub(super) fn next_heartbeat(&self) -> Option<Time> {
        self.heartbeat.map(|interval| self.last_sent + interval)
    }

    pub(super) fn is_congested(&self) -> bool {
        self.congested.as_ref().is_some_and(|connection| connection.outbox.is_congested())
    }
}
