//! Subscriptions: the receiving side of a topic.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime},
};

use aether_core::BlobId;
use bytes::Bytes;
use futures::{future::BoxFuture, lock::Mutex};
use libp2p::PeerId;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use super::{
    MAX_MESSAGE, PullError, Topic,
    proto::{context, reference::Reference},
    task::{Delivery, Echo},
};
use crate::{common::cbor, identity::peer_id, traces::Trace};

/// A received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message<T> {
    /// The published value.
    pub value: T,
    /// The publisher, authenticated by its signature.
    pub author: PeerId,
    /// The author's incarnation, which increases with each restart.
    pub life: u64,
    /// The sequence number per author, topic and incarnation, starting at 1.
    pub number: u64,
    /// The signing time by the author's clock. For this node's own messages, the time of
    /// publishing.
    pub time: SystemTime,
}

/// An event yielded by a subscription.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event<T> {
    /// A message.
    Message(Message<T>),
    /// This many messages were lost at this point, because the subscription lagged or repair
    /// failed.
    Missed(u64),
    /// A message that doesn't decode as a `T`.
    Undecodable {
        /// The publisher.
        author: PeerId,
        /// Its number; see [`Message::number`].
        number: u64,
        /// The decoding error.
        error: String,
    },
    /// A large message that wasn't pulled, because it exceeds the subscription's
    /// [limit](Subscription::pull_up_to) or no peer served it. It can still be
    /// [fetched](crate::Blobs::get) by its hash.
    Unpulled {
        /// The publisher.
        author: PeerId,
        /// Its number; see [`Message::number`].
        number: u64,
        /// The blob that holds its CBOR encoding.
        id: BlobId,
        /// Its size in bytes, as claimed by the author.
        size: u64,
        /// The reason why it wasn't pulled.
        error: PullError,
    },
}

/// A stream of messages. Ends when the node stops.
pub struct Subscription<T> {
    /// Keeps the topic joined.
    topic: Topic<T>,
    deliveries: mpsc::Receiver<Delivery>,
    bytes: Arc<AtomicUsize>,
    missed: Arc<AtomicU64>,
    echo: Arc<Echo>,
    current: Option<Cursor>,
    max_pulled: u64,
    /// The pull in progress, stored here for cancel safety.
    pulling: Option<PendingPull>,
    /// The context of the last event.
    trace: Option<Trace>,
}

/// The envelope that is being read.
struct Cursor {
    payload: Bytes,
    author: PeerId,
    incarnation: u64,
    number: u64,
    time: SystemTime,
}

/// The metadata of one undecoded message of an envelope.
#[derive(Clone, Copy)]
struct Item {
    author: PeerId,
    incarnation: u64,
    number: u64,
    time: SystemTime,
}

struct PendingPull {
    item: Item,
    reference: Reference,
    /// Never locked: the mutex only makes the subscription `Sync`.
    pulled: Mutex<BoxFuture<'static, Result<Bytes, PullError>>>,
}

/// The next step in reading an envelope.
enum Next<T> {
    Event(Event<T>),
    Pull(Item, Reference),
}

impl<T> fmt::Debug for Subscription<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Subscription({:?})", self.topic.name())
    }
}

impl<T> Subscription<T> {
    pub(super) fn new(
        topic: Topic<T>,
        deliveries: mpsc::Receiver<Delivery>,
        bytes: Arc<AtomicUsize>,
        missed: Arc<AtomicU64>,
        echo: Arc<Echo>,
    ) -> Self {
        let max_pulled = MAX_MESSAGE as u64;
        let (current, pulling) = (None, None);
        Self { topic, deliveries, bytes, missed, echo, current, max_pulled, pulling, trace: None }
    }

    /// Returns the trace context of the message that was just returned, if it was published in a
    /// sampled trace through a [`traced`](Topic::traced) handle. Reading on clears it.
    pub const fn trace(&self) -> Option<Trace> {
        self.trace
    }

    /// Also yields the messages that this node publishes from now on, numbered and in order.
    /// Messages published with this subscription's [client id](Topic::client_id) are excluded. By
    /// default a node doesn't receive its own messages.
    #[must_use]
    pub fn with_echo(self) -> Self {
        self.echo.enable();
        self
    }

    /// Sets the size limit for downloading large messages. The default and maximum is 16 MiB. A
    /// larger message isn't downloaded, and is reported as [`Event::Unpulled`]. A download delays
    /// later messages by at most a minute.
    #[must_use]
    pub fn pull_up_to(mut self, bytes: u64) -> Self {
        self.max_pulled = bytes.min(MAX_MESSAGE as u64);
        self
    }
}

impl<T: DeserializeOwned> Subscription<T> {
    /// Returns the next message, or `None` once the node has stopped. Skips messages that were
    /// missed or can't be pulled or decoded; use [`next_event`](Self::next_event) to observe them.
    ///
    /// Cancel safe: a message is either returned or stays queued.
    pub async fn next(&mut self) -> Option<Message<T>> {
        loop {
            match self.next_event().await? {
                Event::Message(message) => return Some(message),
                Event::Missed(count) => tracing::warn!(count, "missed messages"),
                Event::Undecodable { author, error, .. } => {
                    tracing::debug!(%author, error, "skipped a message that failed to decode");
                }
                Event::Unpulled { author, id, error, .. } => {
                    tracing::warn!(
                        %author,
                        blob = %id,
                        %error,
                        "failed to download a large message"
                    );
                }
            }
        }
    }

    /// Returns the next event, or `None` once the node has stopped. Cancel safe.
    pub async fn next_event(&mut self) -> Option<Event<T>> {
        self.trace = None;
        loop {
            if let Some(pulling) = &mut self.pulling {
                let (item, reference) = (pulling.item, pulling.reference);
                let pulled = pulling.pulled.get_mut().await;
                self.pulling = None;
                return Some(match pulled {
                    Ok(encoded) => self.decode(item, &encoded),
                    Err(error) => unpulled(item, reference, error),
                });
            }
            match self.next_of_current() {
                Some(Next::Event(event)) => return Some(event),
                Some(Next::Pull(item, reference)) => {
                    if let Some(event) = self.pull(item, reference) {
                        return Some(event);
                    }
                    continue;
                }
                None => {}
            }
            let delivery = match self.deliveries.try_recv() {
                Ok(delivery) => delivery,
                Err(_) => {
                    // The queue is drained, so report the messages dropped after its last entry.
                    let missed = self.missed.swap(0, Ordering::Relaxed);
                    if missed > 0 {
                        return Some(Event::Missed(missed));
                    }
                    self.deliveries.recv().await?
                }
            };
            if let Some(event) = self.start_batch(delivery) {
                return Some(event);
            }
        }
    }

    fn start_batch(&mut self, delivery: Delivery) -> Option<Event<T>> {
        let Delivery { batch, missed } = delivery;
        self.bytes.fetch_sub(batch.size, Ordering::Relaxed);
        let since = Duration::from_millis(batch.time);
        self.current = Some(Cursor {
            payload: batch.payload,
            author: peer_id(&batch.author),
            incarnation: batch.incarnation,
            number: batch.first,
            time: SystemTime::UNIX_EPOCH.checked_add(since).unwrap_or(SystemTime::UNIX_EPOCH),
        });
        (missed > 0).then_some(Event::Missed(missed))
    }

    fn next_of_current(&mut self) -> Option<Next<T>> {
        let current = self.current.as_mut()?;
        if current.payload.is_empty() {
            self.current = None;
            return None;
        }
        let len = item_len(&current.payload);
        let bytes = current.payload.split_to(len);
        let &mut Cursor { author, incarnation, number, time, .. } = current;
        current.number += 1;
        let item = Item { author, incarnation, number, time };
        if !Reference::is_tagged(&bytes) {
            return Some(Next::Event(self.decode(item, &bytes)));
        }
        Some(match Reference::decode(&bytes) {
            Ok(reference) => Next::Pull(item, reference),
            Err(error) => {
                Next::Event(Event::Undecodable { author, number, error: error.to_string() })
            }
        })
    }

    /// Starts pulling a message, unless it exceeds the limit.
    fn pull(&mut self, item: Item, reference: Reference) -> Option<Event<T>> {
        let (max, owner) = (self.max_pulled, self.topic.owner.clone());
        let Some((blobs, cache)) = owner.filter(|_| reference.size <= max) else {
            return Some(unpulled(item, reference, PullError::TooLarge { max }));
        };
        let pulled = async move { cache.pull(&blobs, reference, item.author).await };
        self.pulling = Some(PendingPull { item, reference, pulled: Mutex::new(Box::pin(pulled)) });
        None
    }

    fn decode(&mut self, item: Item, mut bytes: &[u8]) -> Event<T> {
        if let Some((trace, value)) = context::detach(bytes) {
            self.trace = Some(trace);
            bytes = value;
        }
        let Item { author, incarnation, number, time } = item;
        // ciborium refuses nesting deeper than 256.
        match cbor::decode(bytes) {
            Ok(value) => Event::Message(Message { value, author, life: incarnation, number, time }),
            Err(error) => Event::Undecodable { author, number, error },
        }
    }
}

fn unpulled<T>(item: Item, reference: Reference, error: PullError) -> Event<T> {
    let (Item { author, number, .. }, Reference { id, size }) = (item, reference);
    Event::Unpulled { author, number, id, size, error }
}

/// Returns the length of a payload's first item. The inbox only delivers well-formed sequences.
fn item_len(payload: &[u8]) -> usize {
    let mut decoder = minicbor::Decoder::new(payload);
    match decoder.skip() {
        Ok(()) => decoder.position().clamp(1, payload.len()),
        Err(_) => payload.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_split_into_their_messages() {
        let reference = Reference { id: BlobId::of(b"x"), size: 70_000 }.encode();
        let payload = [&[0x63, b'o', b'n', b'e'][..], &reference, &[0x01]].concat();
        assert_eq!(item_len(&payload), 4);
        assert_eq!(item_len(&payload[4..]), reference.len());
        assert_eq!(item_len(&payload[4 + reference.len()..]), 1);
    }
}
