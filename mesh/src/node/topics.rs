//! The node's methods for inspecting topics.
//!
//! To find a message among the arrivals, look for the envelope with the same `author` and `life`,
//! whose `first` and `last` enclose the message's `number`. Each node reports times by its own
//! clock.

use crate::{
    common::handle::{Closed, request},
    node::Node,
    pubsub::{Arrivals, MAX_TOPIC_NAME, OWN_TOPICS, Request, TopicError, TopicStatus},
};

impl Node {
    /// Returns the neighbours and message counts of each joined topic.
    pub async fn topic_statuses(&self) -> Result<Vec<TopicStatus>, Closed> {
        request(&self.inner.topics, |reply| Request::Statuses { reply }).await
    }

    /// Returns when a topic's recent envelopes reached this node, and from which neighbour. The
    /// answers of all nodes together give each message's path. This doesn't join the topic.
    ///
    /// The first call starts the recording, which ends a minute after the last call. A node records
    /// 16 topics at a time; another one ends the recording that was read longest ago.
    pub async fn arrivals(&self, topic: &str) -> Result<Arrivals, TopicError> {
        if topic.is_empty() || topic.len() > MAX_TOPIC_NAME {
            return Err(TopicError::Name { len: topic.len() });
        }
        if topic.starts_with(OWN_TOPICS) {
            return Err(TopicError::Reserved);
        }
        let name = topic.to_owned();
        Ok(request(&self.inner.topics, |reply| Request::Arrivals { name, reply }).await?)
    }
}
