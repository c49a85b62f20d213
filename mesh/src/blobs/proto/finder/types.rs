//! Configuration, inputs and outputs of the finder.

use std::time::Duration;

use aether_core::{BlobId, PublicKey};
use bytes::Bytes;

use super::QueryReply;
use crate::common::proto::budget::Fault;

/// Configuration for finding holders and replying to queries.
#[derive(Clone, Debug)]
pub struct Config {
    /// The length of a time slot for replies: about one gossip round trip to all nodes. With a
    /// shorter slot, more holders reply than are wanted. With a longer one, rare blobs are slow to
    /// find.
    pub slot: Duration,
    /// How long requests for blobs are collected before they are sent as one query.
    pub batch: Duration,
    /// Minimum interval between this node's queries.
    pub look_interval: Duration,
    /// Time after which a search expires unless it is requested again.
    pub patience: Duration,
    /// Maximum number of concurrent searches.
    pub max_searches: usize,
    /// Minimum interval between provider record lookups for one blob.
    pub find_interval: Duration,
    /// Maximum number of peers used from one provider record lookup.
    pub max_found: usize,
    /// Maximum number of queries accepted from one requester per rate limit window (`allowance`).
    pub max_looks: u32,
    /// The rate limit window for `max_looks`.
    pub allowance: Duration,
    /// Maximum number of requesters tracked for rate limiting.
    pub max_askers: usize,
    /// Maximum number of replies waiting for their random delay to elapse.
    pub max_answers: usize,
    /// Time for which a holder is cached.
    pub ttl: Duration,
    /// Maximum number of blobs whose holders are cached.
    pub max_blobs: usize,
    /// Maximum number of holders cached per blob.
    pub max_holders: usize,
    /// Maximum number of local blobs with a provider record.
    pub max_records: usize,
    /// Maximum number of local blobs tracked as candidates for a record.
    pub max_own: usize,
    /// Interval for republishing a record. It should be well below the expiry, which is 24 hours in
    /// some implementations and 48 in others.
    pub refresh: Duration,
    /// Interval between publishing two records, to avoid bursts.
    pub record_interval: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            slot: Duration::from_millis(400),
            batch: Duration::from_millis(20),
            look_interval: Duration::from_millis(500),
            patience: Duration::from_secs(120),
            max_searches: 256,
            find_interval: Duration::from_secs(5),
            max_found: 8,
            max_looks: 40,
            allowance: Duration::from_secs(10),
            max_askers: 1024,
            max_answers: 256,
            ttl: Duration::from_secs(600),
            max_blobs: 1024,
            max_holders: 16,
            max_records: 256,
            max_own: 4096,
            refresh: Duration::from_secs(11 * 3600),
            record_interval: Duration::from_millis(200),
        }
    }
}

/// An input to the finder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// A download needs more holders of a blob, beyond those already reported.
    Look {
        /// The blob.
        id: BlobId,
        /// The number of holders wanted, capped at [`MAX_ENOUGH`](super::MAX_ENOUGH).
        enough: u8,
    },
    /// The download has ended.
    Stop {
        /// The blob.
        id: BlobId,
    },
    /// A hint that a peer holds the blob. It comes from the user, or from wherever the blob's id
    /// came from.
    Hint {
        /// The blob.
        id: BlobId,
        /// The suggested holder.
        peer: PublicKey,
    },
    /// A peer doesn't hold the blob, or misbehaved.
    Useless {
        /// The blob.
        id: BlobId,
        /// The peer.
        peer: PublicKey,
    },
    /// A blob is complete locally and should be advertised.
    Hold {
        /// The blob.
        id: BlobId,
        /// Whether the blob is pinned or was added locally. Such blobs get records first.
        pinned: bool,
    },
    /// A blob is no longer stored locally.
    Release {
        /// The blob.
        id: BlobId,
    },
    /// A message arrived on the topic [`TOPIC`](super::TOPIC).
    Heard {
        /// The envelope's verified author, not the neighbour that forwarded it.
        from: PublicKey,
        /// An encoded [`QueryMessage`](super::QueryMessage), not yet validated.
        bytes: Bytes,
    },
    /// A peer replied to a query.
    Here {
        /// The sender.
        from: PublicKey,
        /// The reply.
        here: QueryReply,
    },
    /// The result of [`Output::Check`].
    Checked {
        /// The requester.
        from: PublicKey,
        /// The query's nonce.
        nonce: u64,
        /// Bit `i` is set if part of the `i`-th blob is held, including its last group.
        held: u16,
        /// Bit `i` is set if the `i`-th blob is complete.
        whole: u16,
    },
    /// The result of the provider record lookup for [`Output::Find`].
    Found {
        /// The blob.
        id: BlobId,
        /// The peers that have a record.
        peers: Vec<PublicKey>,
    },
    /// The approximate number of nodes in the mesh, including this one.
    Nodes(usize),
    /// The requested timeout has elapsed.
    Timeout,
}

/// An action for the driver of a finder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Publish this on the topic [`TOPIC`](super::TOPIC), at once.
    Publish(Bytes),
    /// Send a reply on the link, connecting first if necessary. A failure needn't be reported.
    Send {
        /// The recipient.
        to: PublicKey,
        /// The reply.
        here: QueryReply,
    },
    /// Check which of these blobs are held, and report [`Input::Checked`].
    Check {
        /// The requester.
        from: PublicKey,
        /// The query's nonce.
        nonce: u64,
        /// The blobs; at most [`MAX_IDS`](super::MAX_IDS).
        ids: Vec<BlobId>,
    },
    /// Notify the blob's download that a peer may hold it.
    Found {
        /// The blob.
        id: BlobId,
        /// The potential holder.
        peer: PublicKey,
        /// Whether the user specified this peer explicitly.
        preferred: bool,
    },
    /// Publish or refresh a provider record for this blob in the mesh's routing table.
    Provide {
        /// The blob.
        id: BlobId,
    },
    /// Stop publishing the blob's provider record.
    StopProviding {
        /// The blob.
        id: BlobId,
    },
    /// Look up provider records for this blob, and report [`Input::Found`] if there are any.
    Find {
        /// The blob.
        id: BlobId,
    },
    /// Penalize a peer that violated the protocol.
    Fault {
        /// The peer.
        peer: PublicKey,
        /// The violation.
        fault: Fault,
    },
}

/// Cumulative statistics of a finder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Queries published.
    pub looks: u64,
    /// Replies sent.
    pub answers: u64,
    /// Replies suppressed because they were no longer needed.
    pub suppressed: u64,
    /// Rate-limited queries, unsolicited replies, and inputs dropped for lack of capacity.
    pub ignored: u64,
    /// Malformed messages.
    pub faults: u64,
}
