//! Configuration, inputs, outputs and member state of the roster.

use std::{sync::Arc, time::Duration};

use aether_core::{PublicKey, Time, ring::Place};

use super::{Card, Exchange, Message, Profile};

/// Roster configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Time between two probes.
    pub probe_interval: Duration,
    /// Time to wait for an ack before probing indirectly.
    pub probe_timeout: Duration,
    /// Number of members requested to probe indirectly.
    pub indirect: usize,
    /// Minimum suspicion timeout, in probe intervals. The timeout grows with the number of members.
    pub suspicion: u32,
    /// About how many members each node passes an update on to.
    pub retransmit: u32,
    /// Maximum members listed.
    pub max_members: usize,
    /// Maximum tombstones of removed members.
    pub max_dead: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            indirect: 3,
            suspicion: 4,
            retransmit: 3,
            max_members: 1024,
            max_dead: 1024,
        }
    }
}

/// An input to the roster.
#[derive(Clone, Debug)]
pub enum Input {
    /// A message arrived from a connected peer.
    Message {
        /// The sender.
        from: PublicKey,
        /// The message.
        message: Message,
    },
    /// An exchange arrived from a connected peer.
    Exchange {
        /// The sender.
        from: PublicKey,
        /// The exchange.
        exchange: Exchange,
    },
    /// A peer that supports the link protocol has connected.
    Connected {
        /// The peer.
        peer: PublicKey,
    },
    /// The last connection to a peer closed. In a small mesh, the peer is probed next.
    Disconnected {
        /// The peer.
        peer: PublicKey,
    },
    /// This node's addresses or roles changed.
    Profile(Profile),
    /// This node is leaving and must announce it.
    Leave,
    /// The requested deadline has passed.
    Timeout,
}

/// An action that the roster requests from the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message, dialing the peer if necessary. Failures need not be reported.
    Send {
        /// The recipient.
        to: PublicKey,
        /// The message.
        message: Message,
    },
    /// Send an exchange to a connected peer. Failures need not be reported.
    Exchange {
        /// The recipient.
        to: PublicKey,
        /// The exchange.
        exchange: Exchange,
    },
    /// A member advertises other tags.
    Tags {
        /// The member.
        peer: PublicKey,
        /// Its tags, ascending.
        tags: Arc<[u32]>,
    },
    /// This node has refuted a suspicion. Some nodes may have removed it.
    Refuted,
    /// Disconnect a peer whose own card is that of an unsupported release.
    Outdated {
        /// The peer.
        peer: PublicKey,
    },
    /// Notify the user that a member joined.
    Joined(Card),
    /// Notify the user that a member has a new card.
    Updated(Card),
    /// Notify the user that a member left or failed.
    Left {
        /// The member.
        peer: PublicKey,
        /// Whether the member left gracefully.
        is_graceful: bool,
    },
    /// Penalize a peer that sent a card with an invalid signature.
    Forged {
        /// The sender.
        from: PublicKey,
    },
}

/// The local view of a member.
#[derive(Clone, Debug)]
pub struct Member {
    /// Its latest card.
    pub card: Card,
    /// Smoothed time from ping to ack, if the member was ever pinged.
    pub latency: Option<Duration>,
    /// The last time the member sent a message, or another node relayed a new card of the member.
    pub last_seen: Time,
    /// The time since which our probes of the member have failed.
    pub suspect_since: Option<Time>,
    /// Time from suspicion to removal. Never decreases during one suspicion.
    pub(super) suspicion_timeout: Duration,
    /// When another node reported a suspicion that hasn't been refuted.
    pub(super) reported: Option<Time>,
    pub(super) place: Place,
    /// The latest tags that have arrived.
    pub(super) tags: Arc<[u32]>,
    /// Whether those are the ones that the card names.
    pub(super) has_tags: bool,
}

impl Member {
    /// Whether the member has failed our probe, or another node's.
    pub(super) const fn is_suspected(&self) -> bool {
        self.suspect_since.is_some() || self.reported.is_some()
    }

    /// Returns when the suspicion began, if there is one.
    pub(super) fn suspected_since(&self) -> Option<Time> {
        self.suspect_since.or(self.reported)
    }

    /// Records a sign of life.
    pub(super) const fn hear(&mut self, now: Time) {
        self.last_seen = now;
        self.acquit();
    }

    /// Withdraws any suspicion.
    pub(super) const fn acquit(&mut self) {
        self.suspect_since = None;
        self.reported = None;
    }
}
