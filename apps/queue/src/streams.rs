//! Streams store messages in order, and consumers deliver them until they are acknowledged.
//!
//! ```
//! use std::time::Duration;
//!
//! use aether_queue::streams::{ConsumerConfig, NewMessage, StreamConfig};
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = aether_mesh::Node::spawn(aether_mesh::Preset::Local).await?;
//! # let broker = aether_queue::Broker::create(&node, "shop", 1, Default::default()).await?;
//!
//! let orders = broker.create_stream("orders", StreamConfig::new(["orders.>"])).await?;
//! orders.publish(NewMessage::new("orders.tea", "12").with_id("order-1")).await?;
//!
//! let billing = orders.create_consumer("billing", ConsumerConfig::default()).await?;
//! for delivery in billing.fetch(100, Duration::from_secs(5)).await? {
//!     assert_eq!(delivery.message.payload, b"12");
//!     billing.ack(&delivery).await?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Every call can fail because the request is invalid, or the broker doesn't answer.

mod consumer;
mod dead_letters;
mod page;
mod reader;

pub use self::{consumer::Consumer, reader::Reader};
use crate::{
    broker::{self, Broker, Pending},
    error::{Error, require_with},
    machine::{
        log::Log,
        op::{Mode, Op, Reply, StreamOp},
        rows::Rows,
        streams::StreamRow,
    },
    model::stream::DEAD_SUBJECTS,
    subjects::{is_literal, is_storable},
};
pub(crate) use crate::{
    machine::streams::find,
    model::{
        message::headers,
        stream::{check_name, passes},
    },
};
pub use crate::{
    model::{
        message::{Delivery, Message, NewMessage, Published, Rollup},
        stream::{
            AckPolicy, ConsumerConfig, DEAD_LETTERS, Discard, Retention, Start, StreamConfig,
        },
    },
    status::{ConsumerStall, ConsumerStatus, StreamStatus},
    subjects::{
        is_storable as is_valid_pattern, matches as pattern_matches, overlaps as patterns_overlap,
    },
};

/// Which of the matching messages a purge keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// No messages.
    Nothing,
    /// Messages with at least this sequence number.
    From(u64),
    /// This many of the newest messages.
    Last(u64),
}

/// A handle to a stream, identified by name. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Stream {
    pub(crate) broker: Broker,
    pub(crate) name: String,
}

/// Streams.
impl Broker {
    /// Creates a stream, unless it exists with the same settings.
    pub async fn create_stream(&self, name: &str, config: StreamConfig) -> Result<Stream, Error> {
        let stream = self.stream(name);
        stream.put(config, Mode::Create).await?;
        Ok(stream)
    }

    /// Returns a handle to a stream, without checking that it exists.
    pub fn stream(&self, name: &str) -> Stream {
        Stream { broker: self.clone(), name: name.to_owned() }
    }

    /// Returns all streams with their consumers, ordered by name.
    pub async fn streams(&self) -> Result<Vec<(StreamStatus, Vec<ConsumerStatus>)>, Error> {
        let describe = |rows: &dyn Rows, row: StreamRow| {
            let consumers = ConsumerStatus::all(rows, &row).collect();
            (StreamStatus::of(rows, row), consumers)
        };
        self.scan(move |rows| Ok(rows.all(b's').map(|row| describe(rows, row)).collect())).await
    }
}

impl Stream {
    /// Returns the stream's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn submit(&self, op: StreamOp) -> Pending {
        self.broker.submit(&Op::Stream(self.name.clone(), op))
    }

    pub(crate) async fn put(&self, mut config: StreamConfig, mode: Mode) -> Result<(), Error> {
        if self.name == DEAD_LETTERS && config.subjects == [DEAD_SUBJECTS] {
            config = self.broker.read(|rows| broker::dead_letters::complete(rows, config)).await?;
        }
        self.submit(StreamOp::Put(Box::new(config), mode)).await.map(drop)
    }

    /// Reads any number of the stream's rows, on a blocking thread.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&dyn Rows, StreamRow, Log) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let name = self.name.clone();
        self.broker
            .scan(move |rows| find(rows, &name).and_then(|(stream, log)| ask(rows, stream, log)))
            .await
    }

    /// Publishes a message. The message is already submitted when this function returns, in order
    /// after earlier calls, so a caller can publish many messages and then await all their futures.
    pub fn publish(
        &self,
        message: NewMessage,
    ) -> impl Future<Output = Result<Published, Error>> + use<> {
        let pending = self.submit(StreamOp::Publish(message));
        async {
            let Reply::Published(published) = pending.await? else {
                unreachable!("a publish gets a `Published` reply")
            };
            Ok(published)
        }
    }

    /// Returns the stream's settings and counts.
    pub async fn status(&self) -> Result<StreamStatus, Error> {
        self.broker.read(|rows| Ok(StreamStatus::of(rows, find(rows, &self.name)?.0))).await
    }

    /// Changes the stream's settings. Messages that exceed the new limits are removed.
    pub async fn update(&self, config: StreamConfig) -> Result<(), Error> {
        self.put(config, Mode::Update).await
    }

    /// Deletes the stream, with its messages and consumers.
    pub async fn delete(&self) -> Result<(), Error> {
        self.submit(StreamOp::Delete).await.map(drop)
    }

    /// Returns the message with a sequence number.
    pub async fn get(&self, sequence: u64) -> Result<Option<Message>, Error> {
        self.broker.read(|rows| Ok(find(rows, &self.name)?.1.message(rows, sequence))).await
    }

    /// Returns the last message whose subject matches a pattern.
    pub async fn last(&self, pattern: &str) -> Result<Option<Message>, Error> {
        let last = |rows: &dyn Rows, log: Log, pattern: &str| {
            Ok(log.last_matching(rows, pattern).and_then(|sequence| log.message(rows, sequence)))
        };
        if !is_storable(pattern) {
            return self.status().await.map(|_| None);
        } else if is_literal(pattern.as_bytes()) {
            return self.broker.read(|rows| last(rows, find(rows, &self.name)?.1, pattern)).await;
        }
        let pattern = pattern.to_owned();
        self.scan(move |rows, _, log| last(rows, log, &pattern)).await
    }

    /// Removes the message with a sequence number.
    pub async fn remove(&self, sequence: u64) -> Result<(), Error> {
        self.submit(StreamOp::Remove(sequence)).await.map(drop)
    }

    /// Removes the messages that match a pattern, and returns their number. Unless it removes the
    /// stream's entire contents, a purge runs in batches: others may see it partly done, and an
    /// error may leave it incomplete.
    pub async fn purge(&self, pattern: &str, keep: Keep) -> Result<u64, Error> {
        require_with(is_storable(pattern), || {
            format!("invalid subject pattern {pattern:?}: use > to match all subjects")
        })?;
        let filters = Vec::from_iter((pattern != ">").then(|| pattern.to_owned()));
        let pattern = pattern.to_owned();
        let own = filters.clone();
        let end = move |rows: &dyn Rows, _, log: Log| {
            let Keep::Last(kept) = keep else { return Ok(log.last + 1) };
            let count: u64 = log.subjects(rows, &pattern).map(|(_, row)| row.count).sum();
            let mut all = log
                .scan(rows, &own, (0, u64::MAX))
                .filter(|message| passes(&own, &message.subject));
            Ok(all
                .nth(count.saturating_sub(kept) as usize)
                .map_or(log.last + 1, |message| message.sequence))
        };
        let below = match keep {
            Keep::From(sequence) => sequence,
            Keep::Nothing if filters.is_empty() => u64::MAX,
            _ => self.scan(end).await?,
        };
        let mut total = 0;
        let mut rest = Some(0);
        while let Some(from) = rest {
            let purge = self.submit(StreamOp::Purge { filters: filters.clone(), from, below });
            let Reply::Purged(count, next) = purge.await? else {
                unreachable!("a purge gets a `Purged` reply")
            };
            total += count;
            rest = next;
        }
        Ok(total)
    }
}
