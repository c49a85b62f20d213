//! The node's own topics, on which services and blobs gossip.

use ciborium::Value;
use futures::stream;
use tokio::sync::mpsc;

use super::{Event, Request, Topic};
use crate::{common::proto::budget::Fault, driver::InternalTopic, identity::public_key};

/// Joins an internal topic. Returns `None` if the node has stopped.
pub(crate) async fn join_internal(
    driver: mpsc::Sender<Request>,
    name: &'static str,
    max_unread: usize,
) -> Option<InternalTopic> {
    let topic = Topic::<Value>::open(driver, name, max_unread, None).await.ok()?.express();
    let messages = stream::unfold(topic.subscribe().await.ok()?, |mut subscription| async move {
        loop {
            let Event::Message(message) = subscription.next_event().await? else { continue };
            let Some(from) = public_key(&message.author) else { continue };
            let content = message.value.into_bytes().map(Into::into).map_err(|_| Fault::Malformed);
            return Some(((from, content), subscription));
        }
    });
    let publish = move |bytes: &[u8]| {
        if let Err(error) = topic.try_publish(&Value::Bytes(bytes.to_vec())) {
            tracing::debug!(%error, topic = name, "failed to publish a message");
        }
    };
    Some(InternalTopic { publish: Box::new(publish), messages: Box::pin(messages) })
}
