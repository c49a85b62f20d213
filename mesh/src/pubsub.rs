//! Publish and subscribe: signed messages, ordered per author, gossiped and repaired.
//!
//! An author sends a message to all its neighbours, and each node forwards it to at most three. A
//! node that was left out asks for the message when a neighbour announces it. Each topic has a
//! repair cache of about 4 MiB. A message above 64 KiB is announced by its hash, and subscribers
//! that want it pull it from the author or from other subscribers.
//!
//! A peer with only stock gossipsub can't repair gaps, so a node that has joined the topic sends it
//! every message. Messages that the node itself had to repair come late. The peer misses messages
//! while it is disconnected, or while it or its node is overloaded.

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
