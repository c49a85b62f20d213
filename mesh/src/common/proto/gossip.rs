//! Gossip types shared by pubsub and the network layer.

use std::fmt;

use aether_core::{Domain, Hash, MeshId};

const TOPIC: Domain = Domain::new("aether 2026-11 topic v1");

/// The id of a named topic within a mesh.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(Hash);

impl TopicId {
    /// Derives the id of the topic `name` in `mesh`.
    pub fn new(mesh: &MeshId, name: &str) -> Self {
        let mut hasher = TOPIC.hasher();
        hasher.update(mesh.as_hash().as_ref()).update(name.as_bytes());
        Self(hasher.finish())
    }

    /// Wraps a hash as a topic id.
    pub const fn from_hash(hash: Hash) -> Self {
        Self(hash)
    }

    /// Returns the underlying hash.
    pub const fn as_hash(&self) -> &Hash {
        &self.0
    }

    /// Returns the gossipsub topic name. It is short because all subscriptions must fit in one 16
    /// KiB message.
    pub fn gossip_name(&self) -> String {
        data_encoding::HEXLOWER.encode(&self.0.as_bytes()[..20])
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "topic {:?}", self.0)
    }
}

/// The validation result for a gossiped message (gossipsub 1.1, extended validators).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Forward the message and credit its sender.
    Accept,
    /// Drop the message without a penalty.
    Ignore,
    /// Drop the message and penalize its sender.
    Reject,
}
