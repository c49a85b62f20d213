//! Configuration, inputs and outputs of the directory.

use std::time::Duration;

use aether_core::PublicKey;
use bytes::Bytes;

use super::{AnnouncementError, Instance, Load, Message};
use crate::common::proto::budget::Fault;

/// Timing and limits of a directory.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum interval between a serving node's announcements; jitter subtracts up to 20%. A
    /// shorter interval puts more load on all nodes, but recovers from a lost announcement sooner.
    pub refresh: Duration,
    /// The lifetime of an announcement. At least twice `refresh`, or a single loss would make live
    /// instances vanish.
    pub ttl: Duration,
    /// Minimum interval between announcements that differ only in load.
    pub load_interval: Duration,
    /// Maximum difference between a forwarded announcement's time and the local clock, in
    /// milliseconds.
    pub max_age: u64,
    /// Maximum number of remote nodes whose announcements are stored.
    pub max_nodes: usize,
    /// Maximum bytes of remote announcements stored. Decoded and indexed, they use up to about
    /// eight times as much memory.
    pub max_bytes: usize,
    /// Maximum number of remote instances stored per service.
    pub max_instances: usize,
    /// Maximum number of tombstones, which stop removed announcements from coming back, and of
    /// members whose incarnation is remembered.
    pub max_gone: usize,
    /// Timeout for the reply to a sync request.
    pub ask_timeout: Duration,
    /// Maximum number of times an unanswered sync request is sent.
    pub ask_tries: u32,
    /// Maximum number of outstanding sync requests.
    pub max_asking: usize,
    /// Maximum number of neighbours whose sync requests are answered.
    pub max_neighbours: usize,
    /// Maximum bytes of announcements in one page; at least 4096.
    pub page: usize,
    /// Maximum pages fetched from a node in one sync, and sent to it per `refresh`.
    pub max_pages: u32,
    /// Initial interval between lookups for a service with no known instance. Doubles with each
    /// lookup.
    pub find_interval: Duration,
    /// Maximum interval between such lookups.
    pub max_find_interval: Duration,
    /// Time after which a search expires unless the service is requested again.
    pub find_patience: Duration,
    /// Maximum number of concurrent searches.
    pub max_searches: usize,
    /// Maximum number of nodes queried from the results of one lookup.
    pub max_found: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            refresh: Duration::from_secs(10),
            ttl: Duration::from_secs(35),
            load_interval: Duration::from_secs(1),
            max_age: 10 * 60 * 1000,
            max_nodes: 1024,
            max_bytes: 2 * 1024 * 1024,
            max_instances: 256,
            max_gone: 2048,
            ask_timeout: Duration::from_secs(2),
            ask_tries: 3,
            max_asking: 64,
            max_neighbours: 256,
            page: 64 * 1024,
            max_pages: 64,
            find_interval: Duration::from_secs(1),
            max_find_interval: Duration::from_secs(60),
            find_patience: Duration::from_secs(60),
            max_searches: 256,
            max_found: 8,
        }
    }
}

/// An event and the wall clock time at which it occurred.
#[derive(Clone, Debug)]
pub struct Input {
    /// Milliseconds since the Unix epoch.
    pub wall: u64,
    /// The event.
    pub event: Event,
}

/// An event handled by the directory.
#[derive(Clone, Debug)]
pub enum Event {
    /// A local instance was added or changed.
    Serve(Instance),
    /// A local instance's load changed. Cheap enough to report on every call.
    Load {
        /// The instance's service.
        service: String,
        /// The instance's id.
        id: u64,
        /// The new load.
        load: Load,
    },
    /// A local instance was removed.
    End {
        /// The instance's service.
        service: String,
        /// The instance's id.
        id: u64,
    },
    /// All local instances stop accepting new calls.
    Drain,
    /// The node stops serving for the rest of this incarnation.
    Stop,
    /// A message arrived on the topic [`TOPIC`](super::TOPIC).
    Announced {
        /// The envelope's author, not the neighbour that forwarded it.
        from: PublicKey,
        /// An encoded announcement, not yet validated.
        bytes: Bytes,
    },
    /// A message arrived from a connected peer.
    Message {
        /// The sender.
        from: PublicKey,
        /// The message.
        message: Message,
    },
    /// A peer that supports the link protocol connected.
    Connected {
        /// The peer.
        peer: PublicKey,
    },
    /// The last connection to a peer closed.
    Disconnected {
        /// The peer.
        peer: PublicKey,
    },
    /// The membership protocol learned of a node, or received an updated description of it.
    Member {
        /// The peer.
        peer: PublicKey,
        /// The card's incarnation.
        life: u64,
    },
    /// The membership protocol reports that a node has left or failed.
    MemberLeft {
        /// The peer.
        peer: PublicKey,
        /// Whether the node announced its own departure.
        is_graceful: bool,
    },
    /// A local client needs a service.
    Look {
        /// The service.
        service: String,
    },
    /// The result of the provider record lookup for [`Output::Find`].
    Found {
        /// The service.
        service: String,
        /// The peers that have a record.
        peers: Vec<PublicKey>,
    },
    /// The requested timeout has elapsed.
    Timeout,
}

/// An action for the driver of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Publish this on the topic [`TOPIC`](super::TOPIC), at once.
    Announce(Bytes),
    /// Send a message, connecting first if necessary. A failure needn't be reported.
    Send {
        /// The recipient.
        to: PublicKey,
        /// The message.
        message: Message,
    },
    /// Notify this service's clients that its instances or their state changed. Changes in local
    /// load aren't reported.
    Changed {
        /// The service.
        service: String,
    },
    /// Notify the owner of a local instance that it was rejected.
    Refused {
        /// The instance's service.
        service: String,
        /// The instance's id.
        id: u64,
        /// The reason.
        reason: Refusal,
    },
    /// Publish and maintain a provider record for this service in the mesh's routing table.
    Provide {
        /// The service.
        service: String,
    },
    /// Stop publishing the service's provider record.
    StopProviding {
        /// The service.
        service: String,
    },
    /// Look up provider records for this service, and report [`Event::Found`] if there are any.
    Find {
        /// The service.
        service: String,
    },
    /// Penalize a peer that sent a malformed or forged announcement.
    Fault {
        /// The peer.
        peer: PublicKey,
        /// The violation.
        fault: Fault,
    },
}

/// The reason a local instance was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// Adding this instance would make the announcement exceed a limit.
    #[error("failed to announce the service instance")]
    Limit(#[from] AnnouncementError),
    /// The node has stopped serving.
    #[error("the node has stopped serving")]
    Stopped,
}

/// One instance in a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed<'a> {
    /// The instance's node, which may be the local one.
    pub peer: PublicKey,
    /// That node's incarnation.
    pub life: u64,
    /// The instance as announced.
    pub instance: &'a Instance,
}

/// Cumulative statistics of a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Remote announcements accepted.
    pub accepted: u64,
    /// Duplicate or superseded announcements, skipped without a signature check.
    pub known: u64,
    /// Announcements whose time is too far from the local clock.
    pub stale: u64,
    /// Announcements and instances that didn't fit.
    pub left_out: u64,
    /// Announcements that were malformed or forged.
    pub faults: u64,
    /// Unsolicited replies and rate-limited requests, which were ignored.
    pub ignored: u64,
}
