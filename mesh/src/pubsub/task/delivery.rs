//! Delivery of remote messages, and echo of local ones, to a topic's subscriptions.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
};

use aether_core::PublicKey;
use bytes::Bytes;
use tokio::sync::mpsc;

use crate::{common::clock::Clock, metrics::Metrics, pubsub::proto::envelope::Envelope};

/// Maximum bytes of local messages echoed in one batch.
const MAX_BATCH: usize = 32 * 1024;

/// The id of one of several clients that share a node.
pub(crate) type ClientId = Arc<str>;

/// Consecutive messages of one author.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    /// A CBOR sequence.
    pub(crate) payload: Bytes,
    /// Bytes of memory that the batch retains.
    pub(crate) size: usize,
    pub(crate) author: PublicKey,
    pub(crate) incarnation: u64,
    /// The first message's number.
    pub(crate) first: u64,
    pub(crate) count: u64,
    /// The author's clock in milliseconds since the Unix epoch.
    pub(crate) time: u64,
}

impl From<&Envelope> for Batch {
    fn from(envelope: &Envelope) -> Self {
        Self {
            payload: envelope.payload(),
            size: envelope.bytes().len(),
            author: envelope.author,
            incarnation: envelope.incarnation,
            first: envelope.first,
            count: envelope.count,
            time: envelope.time,
        }
    }
}

/// A batch queued for a subscriber.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub(crate) batch: Batch,
    /// Messages lost before these: by the network, or because the subscriber was slow.
    pub(crate) missed: u64,
}

/// A subscription's filter for locally published messages.
#[derive(Debug)]
pub(crate) struct Echo {
    is_on: AtomicBool,
    /// The client whose messages are excluded.
    client: Option<ClientId>,
}

impl Echo {
    /// Creates a filter with echo disabled.
    pub(crate) fn new(client: Option<ClientId>) -> Self {
        Self { is_on: AtomicBool::new(false), client }
    }

    pub(crate) fn enable(&self) {
        self.is_on.store(true, Ordering::Relaxed);
    }

    fn wants(&self, from: Option<&ClientId>) -> bool {
        self.is_on.load(Ordering::Relaxed) && (from.is_none() || from != self.client.as_ref())
    }
}

/// The driver's end of a subscription.
#[derive(Debug)]
pub(crate) struct Subscriber {
    pub(crate) queue: mpsc::Sender<Delivery>,
    /// Bytes in the queue, decremented by the reader.
    pub(crate) bytes: Arc<AtomicUsize>,
    pub(crate) max_bytes: usize,
    /// Messages dropped since the last queued delivery.
    pub(crate) missed: Arc<AtomicU64>,
    pub(crate) echo: Arc<Echo>,
}

impl Subscriber {
    /// Queues a batch, or counts it as missed if it doesn't fit. False if the reader is gone.
    pub(super) fn deliver(&self, batch: &Batch, missed: u64, metrics: &Metrics) -> bool {
        let fits = self.bytes.load(Ordering::Relaxed) + batch.size <= self.max_bytes;
        let before = self.missed.swap(0, Ordering::Relaxed) + missed;
        if fits {
            // Add the bytes before sending, since the reader may subtract them immediately.
            self.bytes.fetch_add(batch.size, Ordering::Relaxed);
            match self.queue.try_send(Delivery { batch: batch.clone(), missed: before }) {
                Ok(()) => return true,
                Err(mpsc::error::TrySendError::Closed(_)) => return false,
                Err(mpsc::error::TrySendError::Full(_)) => {
                    self.bytes.fetch_sub(batch.size, Ordering::Relaxed);
                }
            }
        }
        metrics.unread.inc_by(batch.count);
        self.missed.fetch_add(before + batch.count, Ordering::Relaxed);
        !self.queue.is_closed()
    }
}

/// Local messages on one topic that haven't been echoed yet. They are delivered in batches, like
/// remote ones.
#[derive(Debug, Default)]
pub(super) struct EchoBuffer {
    messages: Vec<Bytes>,
    size: usize,
    first: u64,
    client: Option<ClientId>,
}

impl EchoBuffer {
    /// Whether the buffer must be delivered before this message is added.
    pub(super) fn needs_flush(&self, message: &Bytes, client: Option<&ClientId>) -> bool {
        let fits = self.size + message.len() <= MAX_BATCH && self.client.as_ref() == client;
        !self.messages.is_empty() && !fits
    }

    pub(super) fn add(&mut self, number: u64, message: Bytes, client: Option<ClientId>) {
        if self.messages.is_empty() {
            (self.first, self.client) = (number, client);
        }
        self.size += message.len();
        self.messages.push(message);
    }

    /// Delivers the buffered messages, with this node as their author.
    pub(super) fn deliver(
        &mut self,
        (author, incarnation): (PublicKey, u64),
        subscribers: &mut Vec<Subscriber>,
        metrics: &Metrics,
    ) {
        let Self { messages, size, first, client } = std::mem::take(self);
        let payload = match &messages[..] {
            [] => return,
            [message] => message.clone(),
            messages => messages.concat().into(),
        };
        let (count, time) = (messages.len() as u64, Clock::wall_millis());
        let batch = Batch { payload, size, author, incarnation, first, count, time };
        subscribers.retain(|reader| {
            !reader.echo.wants(client.as_ref()) || reader.deliver(&batch, 0, metrics)
        });
    }
}

/// Whether any subscription receives echoes of this client's messages.
pub(super) fn has_echo(subscribers: &[Subscriber], client: Option<&ClientId>) -> bool {
    subscribers.iter().any(|reader| !reader.queue.is_closed() && reader.echo.wants(client))
}
