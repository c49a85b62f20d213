//! The status of streams, consumers and queues, computed from the rows.

use std::{fmt, time::Duration};

use aether_mesh::Clock;

use crate::{
    machine::{
        consumers::{ConsumerRow, Progress},
        log::Log,
        queues::QueueRow,
        rows::Rows,
        streams::StreamRow,
        tasks::TaskRow,
    },
    model::{
        queue::{QueueStatus, Stall},
        stream::{ConsumerConfig, StreamConfig},
    },
};

/// How long ready tasks may wait before the workers are reported as idle.
const IDLE_THRESHOLD: Duration = Duration::from_secs(60);

/// A snapshot of a stream's status. Times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamStatus {
    /// The stream's name.
    pub name: String,
    /// The stream's settings.
    pub config: StreamConfig,
    /// When the stream was created.
    pub created: u64,
    /// The number of stored messages.
    pub messages: u64,
    /// The total size of the messages, as counted for [`StreamConfig::max_bytes`].
    pub bytes: u64,
    /// The number of distinct subjects.
    pub subjects: u64,
    /// The sequence number of the first message or, if the stream is empty, of the next one.
    pub first: u64,
    /// When the first message was stored.
    pub first_time: Option<u64>,
    /// The sequence number of the last message that was published, which may have been removed.
    pub last: u64,
    /// When the last message was published.
    pub last_time: Option<u64>,
    /// The names of the stream's consumers.
    pub consumers: Vec<String>,
}

impl StreamStatus {
    pub(crate) fn of(rows: &dyn Rows, row: StreamRow) -> Self {
        let log: Log = rows.load(&row.id).unwrap_or_default();
        let Log { messages, bytes, subjects, first, last, last_time, .. } = log;
        Self {
            name: row.name,
            config: row.config,
            created: row.created,
            messages,
            bytes,
            subjects,
            first,
            first_time: log.message(rows, first).map(|message| message.time),
            last,
            last_time: (last_time > 0).then_some(last_time),
            consumers: row.consumers.into_keys().collect(),
        }
    }
}

/// A snapshot of a consumer's status. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerStatus {
    /// The consumer's name.
    pub name: String,
    /// The consumer's settings.
    pub config: ConsumerConfig,
    /// When the consumer was created.
    pub created: u64,
    /// When the consumer was last used.
    pub active: u64,
    /// The number of the last delivery, and the highest stream sequence number delivered.
    pub delivered: (u64, u64),
    /// The delivery number and the stream sequence number up to which everything is acknowledged.
    pub ack_floor: (u64, u64),
    /// The number of messages not yet delivered.
    pub pending: u64,
    /// The number of messages delivered but not acknowledged.
    pub unacked: u64,
    /// The number of unacknowledged messages that were delivered more than once.
    pub redelivered: u64,
    /// The number of messages that have become dead letters.
    pub dead: u64,
    /// Why a fetch would return none of the remaining messages.
    pub stall: Option<ConsumerStall>,
}

/// Why a consumer isn't delivering messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConsumerStall {
    /// The consumer is paused.
    Paused,
    /// The consumer has reached `max_ack_pending`.
    Unacked,
    /// All remaining messages were nak'ed with a delay.
    Delayed,
}

impl fmt::Display for ConsumerStall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Paused => "paused",
            Self::Unacked => "max_ack_pending reached: waiting for acknowledgements",
            Self::Delayed => "all remaining messages are delayed for redelivery",
        })
    }
}

impl ConsumerStatus {
    pub(crate) fn of(rows: &dyn Rows, id: u64) -> Option<Self> {
        let row = rows.load::<ConsumerRow>(&id)?;
        let progress = rows.load::<Progress>(&id)?;
        let Progress { cursor, active, unacked, redelivered, dead, .. } = progress;
        let delivered = (progress.delivered, progress.last);
        let first = progress.floor;
        let ack_floor = progress.find(rows, first).map(|entry| (entry.number - 1, first - 1));
        let stall = match progress.is_paused {
            true => Some(ConsumerStall::Paused),
            _ if progress.can_deliver(&row.config) => None,
            _ if cursor.has_more() => Some(ConsumerStall::Unacked),
            _ => (progress.delayed > 0).then_some(ConsumerStall::Delayed),
        };
        Some(Self {
            name: row.name,
            config: row.config,
            created: row.created,
            active,
            delivered,
            ack_floor: ack_floor.unwrap_or(delivered),
            pending: if cursor.has_more() { cursor.pending } else { 0 },
            unacked,
            redelivered,
            dead,
            stall,
        })
    }

    pub(crate) fn all(rows: &dyn Rows, stream: &StreamRow) -> impl Iterator<Item = Self> {
        stream.consumers.values().filter_map(|(id, _)| Self::of(rows, *id))
    }
}

impl QueueStatus {
    pub(crate) fn of(rows: &dyn Rows, row: QueueRow, is_wanted: impl Fn(&str) -> bool) -> Self {
        let now = Clock::wall_millis().max(rows.meta().time);
        let since = |time: u64| Duration::from_millis(now.saturating_sub(time));
        let heads = row.lanes.iter().filter_map(|lane| rows.load::<TaskRow>(&lane.list.head));
        let oldest = heads.map(|row| since(row.task.since)).max().unwrap_or_default();
        let stall = match row.ready() {
            _ if row.paused_until.is_some() => Some(Stall::Paused),
            0 if row.waiting > 0 => Some(Stall::Keys),
            0 => (row.delayed.len > 0 && row.leased.len == 0).then_some(Stall::Delayed),
            _ if row.is_throttled => Some(Stall::Rate),
            _ if row.is_at_concurrency() => Some(Stall::Concurrency),
            _ if !is_wanted(&row.name) && row.leased.len == 0 => Some(Stall::NoWorker),
            _ => (oldest.min(since(row.last_start)) > IDLE_THRESHOLD).then_some(Stall::IdleWorkers),
        };
        Self {
            ready: row.ready(),
            name: row.name,
            config: row.config,
            waiting: row.waiting,
            delayed: row.delayed.len,
            leased: row.leased.len,
            dead: row.dead.len,
            pushed: row.pushed,
            completed: row.completed,
            failed: row.failed,
            oldest,
            paused_until: row.paused_until,
            stall,
        }
    }
}
