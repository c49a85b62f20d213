//! API types for spaces and their maps.

mod client;
mod sharing;
mod standing;
mod trash;
mod users;

use std::collections::BTreeMap;

use aether_mesh::PeerId;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

pub use self::{
    sharing::{
        NewSpaceInvite, SpaceCopy, SpaceGrant, SpaceInvite, SpaceMode, SpaceParticipant,
        SpacePeople, SpaceRequest,
    },
    standing::{SpaceBytes, SpaceEvent, SpaceProblem, SpaceStanding},
    trash::{SpaceRestore, SpaceRestored, SpaceTrashItem},
    users::{SpaceGuest, SpaceUser},
};

/// The node's spaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = SpaceList)]
pub struct Spaces {
    /// The open spaces, ordered by id.
    pub spaces: Vec<Space>,
    /// The closed spaces, ordered by id.
    #[serde(default)]
    pub closed: Vec<ClosedSpace>,
}

/// A space that the node still stores but doesn't participate in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClosedSpace {
    /// The space's id, in hex.
    pub id: String,
    /// The name chosen by the creator.
    pub name: String,
}

/// A space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Space {
    /// The space's id, in hex.
    pub id: String,
    /// The name chosen by the creator.
    pub name: String,
    /// The space's status on this node.
    pub status: SpaceStatus,
    /// Hash of the visible state of all collections, equal on nodes with the same data. Present
    /// only if requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub state: Option<String>,
}

/// A space's status on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceStatus {
    /// Number of accepted entries, including those evicted since, or dropped by a checkpoint.
    pub entries: u64,
    /// Number of feeds (append-only logs). An author has one feed for each data folder it has
    /// written from.
    pub feeds: usize,
    /// Number of feeds whose author signed two entries with the same sequence number.
    pub forked: usize,
    /// Number of nodes that the space is being synced with.
    pub peers: usize,
    /// Hash of all stored data, equal on two nodes if and only if they hold the same data.
    pub digest: String,
    /// This node's role: `owner`, `admin`, `writer`, `reader` or `keeper`. Absent if it has none,
    /// in which case peers send it nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub role: Option<String>,
    /// Whether this node still has to delete payloads that a compaction has discarded.
    pub is_compacting: bool,
    /// Whether the disk failed, so that nothing is written until a restart.
    pub has_failed: bool,
    /// Problems that need an operator's attention, such as an expulsion or wrong clocks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The result of importing an archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceImported {
    /// The space after the import.
    pub space: Space,
    /// Number of records (entries and fork evidence) that were new to this node.
    pub taken: u64,
    /// Number of records that the node already had.
    pub known: u64,
    /// Number of valid records that couldn't be accepted yet. Import the archive again to retry
    /// them.
    pub left: u64,
    /// Size of the archive, in bytes.
    pub bytes: u64,
}

/// The data that a compaction discarded, or would discard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceCompacted {
    /// Number of entries whose payloads are discarded.
    pub entries: u64,
    /// Total size of those payloads, in bytes.
    pub bytes: u64,
}

/// Parameters for creating a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSpace {
    /// The space's name, at most 255 bytes.
    pub name: String,
    /// Access for nodes that haven't been granted a role.
    #[serde(default)]
    pub access: SpaceAccess,
}

/// Access to a space for nodes that haven't been granted a role.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum SpaceAccess {
    /// Anyone with the ticket can read and write.
    #[default]
    Open,
    /// Anyone with the ticket can read; writing requires a role.
    Readable,
    /// Both reading and writing require a role.
    Granted,
}

/// A member's role in a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum SpaceRole {
    /// Can read.
    Reader,
    /// Can write.
    Writer,
    /// Can admit and remove writers.
    Admin,
}

/// A member of a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceMember {
    /// The member's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The member's role.
    pub role: SpaceRole,
}

/// The members of a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceMembers {
    /// The nodes that were granted a role, ordered by key.
    pub members: Vec<SpaceMember>,
}

/// A ticket for joining a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceTicket {
    /// The ticket, as text.
    #[schema(example = "space-...")]
    pub ticket: String,
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapEntry {
    /// The key.
    pub key: String,
    /// The value; the latest, if there were concurrent writes.
    pub value: Value,
}

/// The maps and documents of a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceContents {
    /// The names of the maps, in ascending order.
    pub maps: Vec<String>,
    /// The names of the documents, in ascending order.
    pub documents: Vec<String>,
    /// Whether a list was cut off at 10,000 names.
    pub is_truncated: bool,
}

/// A page of a map.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapPage {
    /// The entries, in byte order of the keys.
    pub entries: Vec<MapEntry>,
    /// The `after` value for the next page, if there may be one.
    pub next: Option<String>,
    /// Number of entries skipped because the key isn't text or the value isn't CBOR.
    #[serde(default)]
    pub unreadable: u64,
}

/// What has changed in a map since a position.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct MapChanges {
    /// Positions count only within an epoch. Another begins when the node starts, and when it
    /// rebuilds the space's maps.
    pub epoch: String,
    /// The position up to which all changes are listed.
    pub position: u64,
    /// The changed keys, unless they are unknown or too many.
    pub changes: Option<Vec<MapChange>>,
}

/// A key that has changed.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct MapChange {
    /// The key.
    pub key: String,
    /// Its current value. The field is missing if the key was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
}

/// An atomic batch of changes to a map.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MapBatch {
    /// Keys to set, with their values.
    pub put: BTreeMap<String, Value>,
    /// Keys to remove. They must not also appear in `put`.
    pub remove: Vec<String>,
}

/// A change to a map. Sent as a server-sent event named after the variant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum MapEvent {
    /// The first event. All changes after this position follow.
    Begun {
        /// The position, which is meaningful only on this node.
        position: u64,
    },
    /// A key was written, and now has this value.
    Put {
        /// The key.
        key: String,
        /// The value; the latest, if there were concurrent writes.
        value: Value,
        /// The change's position.
        position: u64,
    },
    /// A key was written, and now has no value.
    Removed {
        /// The key.
        key: String,
        /// The change's position.
        position: u64,
    },
    /// A key was written with a value that isn't CBOR.
    Unreadable {
        /// The key.
        key: String,
        /// The change's position.
        position: u64,
        /// The decoding error.
        error: String,
    },
    /// Any key may have changed, because an author signed conflicting entries or the subscriber
    /// lagged. Read the map again.
    Rebuilt,
    /// The map can't be read; no more events follow.
    Failed {
        /// The error message.
        error: String,
    },
}

impl MapEvent {
    /// Returns the event's name.
    #[doc(hidden)]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Begun { .. } => "begun",
            Self::Put { .. } => "put",
            Self::Removed { .. } => "removed",
            Self::Unreadable { .. } => "unreadable",
            Self::Rebuilt => "rebuilt",
            Self::Failed { .. } => "failed",
        }
    }
}

/// What this node holds of a space, and whom it syncs with. A replica lacks the entries of a feed
/// between its own tip, or 0 if it has none, and the highest tip of any replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceSync {
    /// The space's id.
    pub id: String,
    /// A hash that is equal on nodes with the same entries.
    pub digest: String,
    /// This node's role; `null` if it has none, in which case peers send it nothing.
    pub role: Option<String>,
    /// Whether the disk failed, so that the node accepts no entries until it restarts.
    pub has_failed: bool,
    /// The first 1,000 feeds, in an order that is the same on every node.
    pub tips: Vec<SpaceTip>,
    /// Whether `tips` has every feed. If not, a feed that isn't listed may still be held.
    pub is_complete: bool,
    /// The peers with which the space is being synced. A replica that isn't listed is not connected
    /// to this one, and its entries can only come through others.
    pub peers: Vec<SpacePeer>,
    /// Problems that hold entries back, such as wrong clocks.
    pub warnings: Vec<String>,
    /// The size of the space on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<SpaceBytes>,
}

/// How much this node has of one feed: the entries of one author and incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceTip {
    /// The key that signs the feed: a node's, or an owner's.
    #[schema(value_type = String)]
    pub author: PeerId,
    /// The incarnation of the author's data folder, in hex.
    pub incarnation: String,
    /// The highest entry number on this node's disk. Entries count from 1.
    pub number: u64,
    /// Whether the author signed two entries with the same number.
    pub is_forked: bool,
}

/// This node's sync session with a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpacePeer {
    /// The peer.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// Whether the peer may read the space. If not, this node sends it no entries.
    pub may_read: bool,
    /// Number of entries that were sent to the peer, and that it hasn't acknowledged yet.
    pub unacknowledged: usize,
    /// Whether the peer owes a reply in a comparison.
    pub awaits_reply: bool,
    /// Whether the peer has lately rejected an entry whose time is ahead of the peer's clock.
    pub has_rejected_early: bool,
    /// Whether entries that the peer had at the last comparison have yet to arrive.
    #[serde(default)]
    pub is_ahead: bool,
}
