//! The events of a subscription, as the API sends them.

use std::time::UNIX_EPOCH;

use aether_mesh::{
    Event as Received, Subscription,
    traces::{Span, SpanKind, Trace},
};
use aether_node_api::topics::{TopicEvent, TracedTopicEvent};
use futures::{Stream, stream};

/// Returns a subscription's events, each with its name.
pub(super) fn of(
    topic: String,
    subscription: Subscription<String>,
) -> impl Stream<Item = (&'static str, TracedTopicEvent)> {
    stream::unfold((topic, subscription), |(topic, mut from)| async move {
        loop {
            let Some((name, event)) = api_event(from.next_event().await?) else { continue };
            let traceparent = from.trace().and_then(|parent| receive(&topic, parent));
            return Some(((name, TracedTopicEvent { event, traceparent }), (topic, from)));
        }
    })
}

/// Records that a subscriber got a message, and returns the context in which it continues.
fn receive(topic: &str, parent: Trace) -> Option<String> {
    let mut span = Span::remote(Some(parent), SpanKind::Consumer, format_args!("receive {topic}"));
    span.set("messaging.system", "aether");
    span.set("messaging.destination.name", topic);
    span.context().map(|context| context.to_string())
}

fn api_event(event: Received<String>) -> Option<(&'static str, TopicEvent)> {
    Some(match event {
        Received::Message(message) => {
            let since = message.time.duration_since(UNIX_EPOCH).unwrap_or_default();
            let event = TopicEvent::Message {
                value: message.value,
                author: message.author,
                life: message.life,
                number: message.number,
                time_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
            };
            ("message", event)
        }
        Received::Missed(count) => ("missed", TopicEvent::Missed { count }),
        Received::Undecodable { author, number, error } => {
            ("undecodable", TopicEvent::Undecodable { author, number, error })
        }
        Received::Unpulled { author, number, id, size, error } => {
            let blob = id.to_string();
            let error = error.to_string();
            ("unpulled", TopicEvent::Unpulled { author, number, blob, size, error })
        }
        // Skip event kinds added by later releases of the library.
        _ => return None,
    })
}
