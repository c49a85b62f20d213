//! Presence on a topic, for peers whose release has none on its links.

use std::{fmt, time::Duration};

use aether_core::Domain;
use aether_mesh::{Event, Message, Subscription, Topic, identity};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use tokio::sync::OwnedSemaphorePermit;

use super::proto::{IncomingMessage, MAX_BYTES};
use crate::{log::proto::id::SpaceId, replication::Space};

/// How long a stopping task waits for its leave message to be sent.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before joining again, if the program has taken all topics.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);

/// A presence message as sent on the topic: one CBOR byte string.
#[derive(Debug)]
struct Frame(Vec<u8>);

impl Serialize for Frame {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Frame {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl de::Visitor<'_> for Visitor {
            type Value = Frame;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a presence message")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Frame, E> {
                Ok(Frame(bytes.to_vec()))
            }

            fn visit_byte_buf<E: de::Error>(self, bytes: Vec<u8>) -> Result<Frame, E> {
                Ok(Frame(bytes))
            }
        }

        deserializer.deserialize_bytes(Visitor)
    }
}

/// Returns the name of a space's presence topic, which doesn't reveal the space's id.
fn topic_of(space: &SpaceId) -> String {
    const TOPIC: Domain = Domain::new("aether 2026-11 space presence topic v1");
    format!("space-presence/{}", TOPIC.hash(space.as_hash().as_bytes()))
}

pub(super) enum TopicEvent {
    /// The topic has its first listener.
    Reached,
    /// A message whose author's role is still to be checked.
    Heard(IncomingMessage),
}

/// The joined topic of a space.
pub(super) struct PresenceTopic {
    topic: Topic<Frame>,
    messages: Subscription<Frame>,
    has_listeners: bool,
    _permit: OwnedSemaphorePermit,
}

impl PresenceTopic {
    /// Joins a space's topic, as soon as one of those that presence may use is free. Returns `None`
    /// if the node has stopped.
    pub(super) async fn join(space: Space) -> Option<Self> {
        let permit = space.presence_topics().acquire_owned().await.ok()?;
        let topic: Topic<Frame> = loop {
            match space.node().topic(&topic_of(&space.id())).await {
                Ok(topic) => break topic,
                Err(error) => tracing::debug!(%error, "failed to join the presence topic"),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        };
        // Don't fetch messages that are too large to be pushed: they can't be valid presence
        // messages.
        let messages = topic.subscribe().await.ok()?.pull_up_to(0);
        Some(Self { topic, messages, has_listeners: false, _permit: permit })
    }

    /// Returns the next event, or `None` if the node has stopped. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<TopicEvent> {
        loop {
            let event = tokio::select! {
                event = self.messages.next_event() => event?,
                () = self.topic.wait_for_neighbours(1), if !self.has_listeners => {
                    self.has_listeners = true;
                    return Some(TopicEvent::Reached);
                }
            };
            if let Event::Message(Message { value: Frame(bytes), author, life, number, .. }) = event
                && let Some(author) = identity::public_key(&author)
                && bytes.len() <= MAX_BYTES
            {
                let message = IncomingMessage { author, life, number, counts: false, bytes };
                return Some(TopicEvent::Heard(message));
            }
        }
    }

    pub(super) fn publish(&mut self, bytes: Vec<u8>) {
        if self.topic.neighbours() == 0 {
            self.has_listeners = false;
        } else if let Err(error) = self.topic.try_publish(&Frame(bytes)) {
            // A full outbox means a slow network; the next message repeats the values.
            tracing::debug!(%error, "failed to publish presence");
        }
    }

    /// Publishes the leave message, which clears this node's values.
    pub(super) async fn leave(self, farewell: Vec<u8>) {
        if self.topic.neighbours() > 0
            && let Ok(receipt) = self.topic.try_publish(&Frame(farewell))
        {
            // Peers that miss the message see the values expire.
            let _ = tokio::time::timeout(LEAVE_TIMEOUT, receipt.handed()).await;
        }
    }
}
