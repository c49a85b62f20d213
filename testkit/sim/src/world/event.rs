//! Scheduled events and their ordering.

use std::cmp::Ordering;

use aether_core::Time;

use crate::{Fault, NodeId, Subject, network::Packet};

pub(super) enum Event<S: Subject> {
    Arrive(Packet),
    /// A node's deadline may have expired.
    Timer(NodeId),
    Synced {
        node: NodeId,
        incarnation: u32,
    },
    Command {
        node: NodeId,
        command: S::Command,
    },
    Fault(Fault),
    /// Two nodes detect that their connection is broken.
    Close(NodeId, NodeId),
    /// A connection attempt between two nodes completes.
    Open(NodeId, NodeId),
    /// A node is notified that a connection has opened or closed.
    Notify {
        node: NodeId,
        incarnation: u32,
        peer: NodeId,
        up: bool,
    },
}

pub(super) struct Entry<S: Subject> {
    pub(super) at: Time,
    pub(super) sequence: u64,
    pub(super) event: Event<S>,
}

impl<S: Subject> Ord for Entry<S> {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.at, self.sequence).cmp(&(other.at, other.sequence))
    }
}

impl<S: Subject> PartialOrd for Entry<S> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<S: Subject> PartialEq for Entry<S> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<S: Subject> Eq for Entry<S> {}
