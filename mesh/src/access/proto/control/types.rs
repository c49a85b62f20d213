//! Configuration, inputs and outputs of access control.

use std::time::Duration;

use aether_core::PublicKey;

use crate::access::proto::{CLOCK_SKEW, Capability, Message, Pass, Refusal, Revocation, Wall};

/// Access control configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Interval between state digests (about 70 bytes) sent to neighbours. If a revocation message
    /// is lost, the neighbour catches up within this interval.
    pub state_interval: Duration,
    /// Time that a member waits for an admin's reply before trying the next admin.
    pub renew_interval: Duration,
    /// Minimum interval between replies of the same kind to one neighbour.
    pub answer_interval: Duration,
    /// Tolerated clock skew. Must be the same on all nodes of a mesh.
    pub clock_skew: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            state_interval: Duration::from_secs(30),
            renew_interval: Duration::from_secs(15),
            answer_interval: Duration::from_secs(5),
            clock_skew: CLOCK_SKEW,
        }
    }
}

/// An input to access control.
#[derive(Clone, Debug)]
pub enum Input {
    /// The wall-clock time. Supplied periodically, in case the clock is adjusted.
    Wall(Wall),
    /// A peer connected and presented a capability.
    Connected {
        /// The peer.
        peer: PublicKey,
        /// The presented capability.
        capability: Box<Capability>,
    },
    /// A connected peer is ready to receive messages.
    Linked {
        /// The peer.
        peer: PublicKey,
    },
    /// The last connection to a peer closed.
    Disconnected {
        /// The peer.
        peer: PublicKey,
    },
    /// A message arrived from a neighbour.
    Message {
        /// The sender.
        from: PublicKey,
        /// The message.
        message: Message,
    },
    /// The user submitted a revocation.
    Revoke(Revocation),
    /// The user submitted a capability to adopt.
    Hold(Box<Capability>),
    /// An admin node issued this capability to replace the node's invalid one.
    Renewed(Box<Capability>),
    /// The deadline from [`poll_timeout`](aether_core::Protocol::poll_timeout) has passed.
    Timeout,
}

/// An action for the access driver to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message; it may be lost.
    Send {
        /// The recipient.
        to: PublicKey,
        /// The message.
        message: Message,
    },
    /// Close all connections to a peer.
    Cut {
        /// The peer.
        peer: PublicKey,
        /// The reason.
        why: Refusal,
    },
    /// A neighbour was admitted with these claims. Repeated when it presents a new capability.
    Admitted(Pass),
    /// Persist this capability and present it from now on.
    Adopted {
        /// The capability.
        capability: Box<Capability>,
        /// Its claims.
        pass: Pass,
    },
    /// Enforce and persist this revocation.
    Keep(Revocation),
    /// Remove this key's revocation, which has expired.
    Forget(PublicKey),
    /// Warn the user: this node's capability is invalid, so no peer admits it.
    LockedOut(Refusal),
    /// Warn the user: a revocation was dropped because an admin revoked too many keys.
    Full,
    /// A neighbour violated the protocol.
    Fault {
        /// The neighbour.
        from: PublicKey,
    },
}
