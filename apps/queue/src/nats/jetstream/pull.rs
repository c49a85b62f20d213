//! A client's request for messages, and the statuses that end it. Clients compare their texts.

use std::time::Duration;

use aether_core::Time;

use super::{consumers::Notes, json::Fields};
use crate::nats::router::Connection;

/// The shortest interval of heartbeats.
const MIN_HEARTBEAT: Duration = Duration::from_millis(10);

/// A pull, or the subscription to a push consumer, which is one without an end.
#[derive(Debug)]
pub(super) struct Pull {
    pub(super) inbox: Vec<u8>,
    /// The messages and the bytes that it may still get.
    pub(super) messages: u64,
    pub(super) bytes: Option<u64>,
    pub(super) expires: Option<Time>,
    heartbeat: Option<Duration>,
    /// The time at which it was last sent something.
    pub(super) last_sent: Time,
    /// Whether it ends when nothing more is there: at once, or if it expires, after a message.
    is_impatient: bool,
    pub(super) has_had_any: bool,
    /// Whether this member has caught up with the leader since it came.
    pub(super) is_synced: bool,
    /// The connection that has yet to take its last messages.
    pub(super) congested: Option<Connection>,
}

impl Pull {
    pub(super) fn endless(inbox: &[u8], heartbeat: Option<Duration>, now: Time) -> Self {
        Self {
            inbox: inbox.to_vec(),
            messages: u64::MAX,
            bytes: None,
            expires: None,
            heartbeat: heartbeat.map(|it| it.max(MIN_HEARTBEAT)),
            last_sent: now,
            is_impatient: false,
            has_had_any: false,
            is_synced: false,
            congested: None,
        }
    }

    /// Parses a request: JSON, a number of messages, or nothing for one.
    pub(super) fn parse(inbox: &[u8], body: &[u8], now: Time) -> Result<Self, &'static str> {
        if let Some(count) = str::from_utf8(body).ok().and_then(|it| it.trim().parse::<u64>().ok())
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
                expires: expires.map(|it| now + it),
                is_impatient: fields.take("no_wait")?,
                ..Self::endless(inbox, heartbeat, now)
            };
            fields.finish().map(|()| (pull, heartbeat.map(|it| 2 * it) > expires))
        };
        match read() {
            Ok((pull, false)) => Ok(pull),
            Ok(_) => Err("400 Bad Request - heartbeat value too large"),
            Err(_) => Err("400 Bad Request"),
        }
    }

    /// Returns the status with which a consumer refuses it, if that does.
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

    /// Returns a status with what is left, by which the client corrects its counts.
    pub(super) fn unfinished(&self, status: &str) -> String {
        let (messages, bytes) = (self.messages, self.bytes.unwrap_or(0));
        format!("{status}\r\nNats-Pending-Messages: {messages}\r\nNats-Pending-Bytes: {bytes}")
    }

    /// Whether it ends as soon as the consumer has nothing for it.
    pub(super) fn ends_when_dry(&self) -> bool {
        self.is_impatient && (self.expires.is_none() || self.has_had_any)
    }

    pub(super) fn next_heartbeat(&self) -> Option<Time> {
        self.heartbeat.map(|it| self.last_sent + it)
    }

    pub(super) fn is_congested(&self) -> bool {
        self.congested.as_ref().is_some_and(|it| it.outbox.is_congested())
    }
}
