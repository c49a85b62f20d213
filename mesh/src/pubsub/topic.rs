//! Topics: typed publish and subscribe.
//!
//! Neighbours count a node as a subscriber as soon as the node joins a topic. The first
//! subscription also gets the messages that have arrived since then, provided that it is made
//! within five seconds and before the node publishes on the topic.
//!
//! At the limit of topics, a node leaves the oldest topic that has neither a handle nor a
//! subscriber. That topic's queued messages are dropped with a warning.

use std::{
    fmt,
    marker::PhantomData,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize},
    },
};

use aether_core::BlobId;
use bytes::Bytes;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use super::{
    large::LargeMessages,
    proto::{context, envelope::MAX_PAYLOAD, reference::Reference},
    subscription::Subscription,
    task::{ClientId, Echo, Publish, Request, Shared, Subscriber, TooManyTopics},
};
use crate::{
    blobs::Blobs,
    common::{
        cbor,
        handle::{Closed, request},
    },
    traces,
};

/// Maximum size of a CBOR-encoded message: 16 MiB.
pub const MAX_MESSAGE: usize = 16 * 1024 * 1024;

/// Maximum size of a message sent inside an envelope; larger ones are sent as blobs.
pub const MAX_INLINE: usize = MAX_PAYLOAD;

/// Maximum length of a topic name, in bytes.
pub const MAX_TOPIC_NAME: usize = 255;

/// Name prefix of the node's internal topics.
pub(crate) const OWN_TOPICS: &str = "aether/";

/// Maximum unread envelopes per subscriber. A byte limit also applies.
const MAX_UNREAD_ENVELOPES: usize = 8192;

/// A topic of messages of type `T`, encoded as CBOR (RFC 8949) by serde.
///
/// **Guarantees.** While the network is connected and not under attack, a subscriber receives every
/// message published after it joined exactly once, authenticated, and in the author's order. There
/// is no order between authors. Gossip losses are repaired from neighbours' caches (about 4 MiB per
/// topic). Messages that can't be repaired within 5 seconds are reported as [`Event::Missed`],
/// never silently skipped. A node's own messages reach its subscriptions that [enable
/// echo](Subscription::with_echo), whether or not other nodes subscribe.
///
/// **Cost.** One signature and one gossip message per envelope. Messages are batched into an
/// envelope for about 1 ms or up to 32 KiB; see [`express`](Self::express).
///
/// **Large messages.** A message over 65,536 encoded bytes is sent as a blob. It is synced to disk
/// and its hash is gossiped. Each subscription whose [limit](Subscription::pull_up_to) allows it
/// pulls and verifies the blob, from the author or from other readers. The author and the readers
/// retain the last 256 MiB of such messages on disk for later readers.
///
/// **Bounds.** An encoded message is at most 16 MiB. The outbox queues 4 MiB of messages and of
/// references to large messages. When it is full, [`publish`](Self::publish) waits for other nodes
/// to read them. If the topic has only local subscribers, publishing doesn't wait, and the last 4
/// MiB are retained for other nodes.
///
/// Cloning is cheap. The topic is left when its last handle and subscription are dropped.
///
/// [`Event::Missed`]: super::Event::Missed
pub struct Topic<T> {
    requests: mpsc::Sender<Request>,
    shared: Arc<Shared>,
    /// Maximum unread bytes per subscription.
    max_unread: usize,
    /// The storage for large messages, which also keeps the node running. `None` for the node's
    /// internal topics.
    pub(super) owner: Option<(Blobs, Arc<LargeMessages>)>,
    express: bool,
    is_traced: bool,
    /// The client that uses this handle, if several share the node.
    client: Option<ClientId>,
    kind: PhantomData<fn(T) -> T>,
}

impl<T> Clone for Topic<T> {
    fn clone(&self) -> Self {
        Self {
            requests: self.requests.clone(),
            shared: self.shared.clone(),
            max_unread: self.max_unread,
            owner: self.owner.clone(),
            express: self.express,
            is_traced: self.is_traced,
            client: self.client.clone(),
            kind: PhantomData,
        }
    }
}

impl<T> fmt::Debug for Topic<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Topic({:?})", self.shared.name)
    }
}

/// Encodes a message for an envelope's payload or a blob.
fn encode<T: Serialize>(message: &T, max: usize) -> Result<Bytes, PublishError> {
    let bytes = cbor::encode(message).map_err(PublishError::Encode)?;
    if bytes.len() > max {
        return Err(PublishError::TooLarge { len: bytes.len(), max });
    }
    if Reference::is_tagged(&bytes) {
        let why = "the value starts with the tag reserved for references to large messages";
        return Err(PublishError::Encode(why.to_owned()));
    }
    Ok(bytes)
}

impl<T: Serialize> Topic<T> {
    /// Queues a message for sending. Waits only while the outbox is full or a large message is
    /// being written to disk. The message is sent as soon as the topic has a reader.
    ///
    /// The [`Receipt`] reports the outcome; dropping it doesn't cancel the message.
    pub async fn publish(&self, message: &T) -> Result<Receipt, PublishError> {
        // Internal topics have no blob storage (`owner`), so they don't support large messages.
        let max = if self.owner.is_some() { MAX_MESSAGE } else { MAX_INLINE };
        let mut message = self.with_context(encode(message, max)?);
        let mut large = None;
        if message.len() > MAX_INLINE
            && let Some((blobs, cache)) = &self.owner
        {
            if self.requests.is_closed() {
                return Err(Closed.into());
            }
            let put = cache.put(blobs, message).await;
            let reference = put.map_err(PublishError::Store)?;
            (message, large) = (reference.encode().into(), Some(reference.id));
        }
        let size = u32::try_from(message.len()).map_err(|_| Closed)?;
        let quota = self.shared.quota.clone();
        let permit = quota.acquire_many_owned(size).await.map_err(|_| Closed)?;
        let (publish, receipt) = self.publish_request(message, large, permit);
        self.requests.send(publish).await.map_err(|_| Closed)?;
        Ok(receipt)
    }

    /// Queues a message of at most 65,536 bytes, or fails immediately if the outbox is full.
    pub fn try_publish(&self, message: &T) -> Result<Receipt, PublishError> {
        let message = self.with_context(encode(message, MAX_INLINE)?);
        let size = u32::try_from(message.len()).map_err(|_| Closed)?;
        let permit = self.shared.quota.clone().try_acquire_many_owned(size);
        let permit = permit.map_err(|_| PublishError::Full)?;
        let (publish, receipt) = self.publish_request(message, None, permit);
        match self.requests.try_send(publish) {
            Ok(()) => Ok(receipt),
            Err(mpsc::error::TrySendError::Full(_)) => Err(PublishError::Full),
            Err(mpsc::error::TrySendError::Closed(_)) => Err(Closed.into()),
        }
    }

    /// Adds the current trace context, unless the message would then exceed a limit that it keeps.
    fn with_context(&self, message: Bytes) -> Bytes {
        let max = if message.len() <= MAX_INLINE { MAX_INLINE } else { MAX_MESSAGE };
        let may_add = self.is_traced && message.len() + context::LEN <= max;
        match traces::current() {
            Some(trace) if may_add && trace.is_sampled() => context::attach(trace, &message).into(),
            _ => message,
        }
    }

    fn publish_request(
        &self,
        message: Bytes,
        large: Option<BlobId>,
        permit: OwnedSemaphorePermit,
    ) -> (Request, Receipt) {
        let (handed, receipt) = oneshot::channel();
        let (topic, express, client) = (self.shared.clone(), self.express, self.client.clone());
        let publish = Publish { topic, message, express, permit, handed, large, client };
        (Request::Publish(publish), Receipt(receipt))
    }
}

impl<T> Topic<T> {
    /// Joins a topic. If `owner` is `None`, the handle doesn't keep the node running.
    pub(crate) async fn open(
        requests: mpsc::Sender<Request>,
        name: &str,
        max_unread: usize,
        owner: Option<(Blobs, Arc<LargeMessages>)>,
    ) -> Result<Self, TopicError> {
        match request(&requests, |reply| Request::Open { name: name.to_owned(), reply }).await? {
            Ok(shared) => Ok(Self {
                requests,
                shared,
                max_unread,
                owner,
                express: false,
                is_traced: false,
                client: None,
                kind: PhantomData,
            }),
            Err(TooManyTopics { max }) => Err(TopicError::TooMany { max }),
        }
    }

    /// Disables the batching delay for messages published through this handle. This lowers latency,
    /// but costs a signature and a gossip message for almost every message.
    #[must_use]
    pub fn express(mut self) -> Self {
        self.express = true;
        self
    }

    /// Sends the [current](traces::current) trace context, if it is sampled, with each message
    /// published through this handle. Subscribers find it in [`Subscription::trace`].
    ///
    /// The context is 36 bytes of CBOR tags.
    #[must_use]
    pub fn traced(mut self) -> Self {
        self.is_traced = true;
        self
    }

    /// Sets a client id, for programs that share a node. Messages published with this id aren't
    /// echoed to subscriptions with the same id. The id is never sent to other nodes. See
    /// [`Subscription::with_echo`].
    #[must_use]
    pub fn client_id(mut self, id: &str) -> Self {
        self.client = Some(id.into());
        self
    }

    /// Returns the topic's name.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Returns the last known number of connected peers that subscribe to the topic.
    pub fn neighbours(&self) -> usize {
        *self.shared.readers.borrow()
    }

    /// Waits until at least `count` connected peers subscribe to the topic, or the node stops.
    pub async fn wait_for_neighbours(&self, count: usize) {
        let mut readers = self.shared.readers.subscribe();
        tokio::select! {
            // This handle owns the sender, so the channel can't close.
            _ = readers.wait_for(|readers| *readers >= count) => {}
            () = self.requests.closed() => {}
        }
    }

    /// Subscribes to messages published from now on. Up to 16 MiB of unread messages are buffered;
    /// see [`Event::Missed`](super::Event::Missed).
    ///
    /// If the node has joined the topic in the last five seconds, and has neither subscribed nor
    /// published yet, the subscription also gets the messages that have arrived since.
    pub async fn subscribe(&self) -> Result<Subscription<T>, Closed> {
        let (queue, deliveries) = mpsc::channel(MAX_UNREAD_ENVELOPES);
        let bytes = Arc::new(AtomicUsize::new(0));
        let missed = Arc::new(AtomicU64::new(0));
        let echo = Arc::new(Echo::new(self.client.clone()));
        let subscriber = Subscriber {
            queue,
            bytes: bytes.clone(),
            max_bytes: self.max_unread,
            missed: missed.clone(),
            echo: echo.clone(),
        };
        let topic = self.shared.id;
        let request = Request::Subscribe { topic, subscriber };
        self.requests.send(request).await.map_err(|_| Closed)?;
        Ok(Subscription::new(self.clone(), deliveries, bytes, missed, echo))
    }
}

/// A handle to the outcome of publishing a message.
#[derive(Debug)]
pub struct Receipt(oneshot::Receiver<usize>);

impl Receipt {
    /// Waits until the message is signed and queued for the subscribed neighbours, and returns the
    /// number of those neighbours. Returns zero if all their queues were full, in which case they
    /// will request the message later. Also returns zero if only local subscriptions received the
    /// message before it was dropped from the outbox.
    ///
    /// This doesn't confirm delivery: a gossip publisher can't know its readers.
    pub async fn handed(self) -> Result<usize, Closed> {
        self.0.await.map_err(|_| Closed)
    }
}

/// An error queueing a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The message exceeds the general size limit, or the lower [limit of
    /// `try_publish`](Topic::try_publish).
    #[error("message too large: {len} bytes encoded, the limit is {max}")]
    TooLarge {
        /// Its length in bytes.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// A large message can't be stored on disk.
    #[error("failed to store a large message as a blob: {0}")]
    Store(String),
    /// The outbox is full; only from [`Topic::try_publish`].
    #[error("the topic's outbox is full; use `publish` to wait for space, or try again")]
    Full,
    /// Serializing the message failed.
    #[error("failed to encode the message as CBOR: {0}")]
    Encode(String),
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
}

/// An error joining a topic.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TopicError {
    /// The name is empty or too long.
    #[error("invalid topic name: {len} bytes, expected 1 to {MAX_TOPIC_NAME}")]
    Name {
        /// Its length in bytes.
        len: usize,
    },
    /// The name has the prefix reserved for the node's internal topics.
    #[error("topic names starting with {OWN_TOPICS:?} are reserved; choose another name")]
    Reserved,
    /// The node has reached its topic limit.
    #[error("too many topics: the limit is {max} per node; leave one first")]
    TooMany {
        /// The limit.
        max: usize,
    },
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn publishing_after_shutdown_fails_and_stores_nothing() {
        let node = crate::Node::spawn(crate::Preset::Local).await.unwrap();
        let topic = node.topic::<String>("t").await.unwrap();
        let message = "x".repeat(60_000);
        while topic.try_publish(&message).is_ok() {}
        node.shutdown().await;
        assert_eq!(topic.try_publish(&message).unwrap_err(), Closed.into());
        assert_eq!(topic.publish(&message.repeat(2)).await.unwrap_err(), Closed.into());
        assert!(node.blobs().list().is_empty());
    }

    const SAMPLED: traces::Trace = traces::Trace { trace: [1; 16], span: [2; 8], flags: 1 };

    #[tokio::test]
    async fn only_a_sampled_context_on_a_traced_handle_is_sent() {
        let node = crate::Node::spawn(crate::Preset::Local).await.unwrap();
        let plain = node.topic::<String>("t").await.unwrap();
        let traced = plain.clone().traced();
        let mut subscription = plain.subscribe().await.unwrap().with_echo();
        let cases = [
            (&traced, Some(SAMPLED), 1, Some(SAMPLED)),
            (&traced, Some(SAMPLED.with_sampled(false)), 1, None),
            (&traced, Some(SAMPLED), MAX_INLINE, Some(SAMPLED)),
            (&traced, None, 1, None),
            (&traced, Some(SAMPLED), MAX_INLINE - 3, None),
            (&plain, Some(SAMPLED), 1, None),
        ];
        for (topic, current, len, expected) in cases {
            let text = "x".repeat(len);
            traces::scope(current, topic.publish(&text)).await.unwrap();
            assert_eq!(subscription.next().await.unwrap().value, text);
            assert_eq!(subscription.trace(), expected, "{current:?}, {len} bytes");
        }
        node.shutdown().await;
    }

    #[test]
    fn the_limit_is_named() {
        let error = encode(&"x".repeat(MAX_INLINE), MAX_INLINE).unwrap_err();
        assert_eq!(error, PublishError::TooLarge { len: MAX_INLINE + 5, max: MAX_INLINE });
        assert!(error.to_string().contains("65536"));
    }

    #[test]
    fn no_message_looks_like_a_reference() {
        let tagged = ciborium::tag::Required::<_, { crate::pubsub::proto::reference::TAG }>("m");
        assert!(matches!(encode(&tagged, MAX_INLINE), Err(PublishError::Encode(_))));
        let other = ciborium::tag::Required::<_, 7>("m");
        assert!(encode(&other, MAX_INLINE).is_ok());
    }
}
