//! Publish and subscribe: signed messages, ordered per author, gossiped and repaired.

pub(crate) mod proto;

#[cfg(feature = "net")]
mod internal;
#[cfg(feature = "net")]
mod large;
#[cfg(feature = "net")]
mod subscription;
#[cfg(feature = "net")]
mod task;
#[cfg(feature = "net")]
mod topic;

#[cfg(feature = "net")]
pub(crate) use self::{
    internal::join_internal,
    large::{LargeMessages, remove_leftovers},
    task::{CARRY_LEASE, Config, Outcome, Request, TopicBacklog, TopicsDriver, TopicsEvent},
    topic::OWN_TOPICS,
};
#[cfg(feature = "net")]
pub use self::{
    large::PullError,
    subscription::{Event, Message, Subscription},
    task::{Arrival, Arrivals, Hop, TopicStatus, Unsent},
    topic::{MAX_INLINE, MAX_MESSAGE, MAX_TOPIC_NAME, PublishError, Receipt, Topic, TopicError},
};
