//! The members and the status of a space, as reported to users.
//!
//! To learn why a node lacks entries, compare its sync state with that of a node that has them:
//!
//! - If `peers` has no node that holds the entries, the replicas aren't connected.
//! - If the node has no `role`, or the sender lists it without `may_read`, it may not read the
//!   space.
//! - If the sender lists it with `has_rejected_early`, the entries are dated ahead of its clock.
//! - If it has `has_failed`, its disk has failed.
//! - If the sender lists it with `unacknowledged` above 0, the entries are on their way.

use aether_core::PublicKey;
use aether_mesh::{PeerId, identity};
use serde::Serialize;

use super::{
    SpaceStore,
    proto::{
        replica::{Replica, SyncPeer},
        sync,
    },
};
use crate::log::proto::space::Role;

/// Maximum feeds in a [`SyncState`].
const MAX_FEEDS: usize = 1000;

/// A member of a space: a node that an owner or admin granted a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's key.
    pub key: PublicKey,
    /// The member's highest current role.
    pub role: Role,
}

impl Member {
    pub(crate) fn all(replica: &Replica<SpaceStore>) -> Vec<Self> {
        let members = replica.members().filter(|(key, _)| !replica.access().is_keeper(key));
        members.map(|(key, role)| Self { key, role }).collect()
    }

    /// Returns the member's peer id in the mesh.
    pub fn peer(&self) -> PeerId {
        identity::peer_id(&self.key)
    }
}

/// The status of a space on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Status {
    /// Number of entries ingested, including evicted ones and those that a checkpoint dropped.
    pub entries: u64,
    /// Number of feeds: one per author and incarnation of its data folder.
    pub feeds: usize,
    /// Number of forked feeds, in which the author signed two entries with the same sequence
    /// number.
    pub forked: usize,
    /// Number of peers with which the space is being synced.
    pub peers: usize,
    /// A hash of the stored entries. Two nodes have the same digest if and only if they hold the
    /// same entries.
    pub digest: String,
    /// This node's role: `owner`, `admin`, `writer`, `reader` or `keeper`. `None` if it has no role
    /// and reading requires one.
    pub role: Option<String>,
    /// Whether this node is still erasing what a compaction discarded from its files.
    pub is_compacting: bool,
    /// Whether the disk failed, so that nothing is written until a restart.
    pub has_failed: bool,
}

impl Status {
    pub(crate) fn of(replica: &Replica<SpaceStore>) -> Self {
        let rows = replica.rows();
        Self {
            entries: replica.synced().as_number(),
            feeds: rows.len(),
            forked: rows.values().filter(|row| row.evidence().is_some()).count(),
            peers: replica.peers().count(),
            digest: sync::digest(rows.values()).to_string(),
            role: match replica.is_keeper() {
                true => Some("keeper".to_owned()),
                false => replica.role().map(|role| role.to_string()),
            },
            is_compacting: replica.store().is_dropping()
                || replica.store().rows().base().is_erasing(),
            has_failed: replica.has_failed(),
        }
    }
}

/// What this node holds of a space, and whom it syncs with. A replica lacks the entries of a feed
/// between its own tip and the highest tip of any replica.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SyncState {
    /// The status at the same moment. It has the number of all feeds.
    pub status: Status,
    /// The first 1,000 feeds, ordered by their author's key and then by incarnation.
    pub tips: Vec<FeedTip>,
    /// The peers with which the space is being synced.
    pub peers: Vec<SyncPeer>,
}

/// How much this node has of one feed: the entries of one author and incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedTip {
    /// The key that signs the feed.
    pub author: PublicKey,
    /// The incarnation of the author's data folder.
    pub incarnation: u64,
    /// The highest entry number that is synced to this node's disk. Entries count from 1.
    pub number: u64,
    /// Whether the author signed two entries with the same number.
    pub is_forked: bool,
}

impl SyncState {
    pub(crate) fn of(replica: &Replica<SpaceStore>) -> Self {
        let tips = replica.rows().iter().take(MAX_FEEDS).map(|(feed, row)| FeedTip {
            author: feed.author,
            incarnation: feed.incarnation,
            number: row.top(),
            is_forked: row.evidence().is_some(),
        });
        let peers = replica.sync_peers().collect();
        Self { status: Status::of(replica), tips: tips.collect(), peers }
    }
}
