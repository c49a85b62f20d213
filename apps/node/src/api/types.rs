//! The API's JSON request and response types. Clients must ignore unknown fields, since later
//! releases may add some.

mod access;
mod cdn;
mod doctor;
mod documents;
mod edges;
mod groups;
mod ledgers;
mod pmaps;
mod presence;
mod queues;
mod replication;
mod shardmaps;
mod spaces;
mod stores;
mod streams;

use aether_mesh::{Direction, Multiaddr, PeerId, Reachability};
use serde::{Deserialize, Serialize};
use utoipa::{
    ToSchema,
    openapi::schema::{Array, KnownFormat, ObjectBuilder, SchemaFormat, Type},
};

pub use self::{
    access::{Revoked, Roll, RollMember},
    cdn::{
        Site, SiteEdge, SiteExplanation, SiteMaintenance, SitePurge, SiteReceipt, SiteRule,
        SiteServer, SiteSource, SiteUncached, SiteVariant, SiteWarmed,
    },
    doctor::{Diagnosis, Finding, PeerPath},
    documents::{
        Document, DocumentAction, DocumentChange, DocumentCopy, DocumentEvent, DocumentOrigin,
        DocumentPatch, DocumentSplice, DocumentTurn, DocumentVersion,
    },
    edges::{SiteCertificate, SiteDetails, SiteFigures, SiteMember, SitePattern},
    groups::{
        Group, GroupAgreed, GroupChange, GroupEntry, GroupEvent, GroupExpected, GroupLiar,
        GroupMember, GroupMembers, GroupMotion, GroupPage, GroupStatus, GroupSum, GroupSupport,
        GroupSwap, GroupTicket, Groups, NewGroup,
    },
    ledgers::{
        Ledger, LedgerAccount, LedgerAccounts, LedgerBlock, LedgerBlocks, LedgerCall, LedgerChange,
        LedgerContent, LedgerHolder, LedgerKind, LedgerPayment, LedgerPayments, LedgerStanding,
        LedgerStatement, LedgerTransaction, Ledgers, NewLedger, NewStaking,
    },
    pmaps::{Level, NewPmap, Pmap, PmapMember, PmapMembers, PmapPage, PmapStatus, Pmaps},
    presence::{PresenceEvent, Present},
    queues::{
        Broker, MessageStream, NewBroker, NewSchedule, NewTask, Queue, QueuePause, QueueSettings,
        Schedule, StreamConsumer, Task, TaskContent, TaskCount, TaskDemand, TaskOutcome,
        TaskPushed, TaskReport, TaskState, Worker, WorkerBeat, WorkerOrder, WorkerSignal,
    },
    replication::{
        Replica, ReplicaState, Replication, ReplicationKind, ReplicationState, ShardmapRecovery,
    },
    shardmaps::{NewShardmap, Shardmap, ShardmapKeys, ShardmapNode, ShardmapShard, Shardmaps},
    spaces::{
        ClosedSpace, MapBatch, MapEntry, MapEvent, MapPage, NewSpace, Space, SpaceAccess,
        SpaceCompacted, SpaceImported, SpaceMember, SpaceMembers, SpaceRole, SpaceStatus,
        SpaceTicket, Spaces,
    },
    stores::{KvMember, KvQuota, KvRestore, KvStore, KvStores, KvTicket, NewKvStore},
    streams::{StreamDetails, StreamHeader, StreamLimits, StreamMessage, StreamPurged},
};
pub(super) use self::{
    cdn::{SiteAddress, SiteMeant},
    ledgers::LedgerQuery,
};
pub(crate) use self::{
    edges::{SiteDrain, SitePartner},
    replication::BackupFile,
};

/// The node's current status.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The node's mesh.
    pub mesh: Mesh,
    /// The node's membership of a closed mesh; `null` if the mesh is open.
    pub access: Option<Access>,
    /// The program's version.
    pub version: String,
    /// The program name and version advertised to peers.
    pub agent: String,
    /// Seconds since the node started.
    pub uptime_seconds: f64,
    /// The node's reachable addresses, including its peer id. Other nodes can use them as seeds.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<Multiaddr>,
    /// Roles that the node performs for peers: `relay`, `rendezvous`.
    pub roles: Vec<String>,
    /// Names of the joined topics.
    pub topics: Vec<String>,
    /// Number of connected peers.
    pub connections: usize,
    /// Number of other mesh members known to be alive.
    pub members: usize,
    /// How reachable the node is: `public`, `port-keeping` (a firewall or NAT that hole punching
    /// can traverse), `symmetric` (a NAT that it can't), or `unknown` so far; `null` for presets
    /// that expect no NAT.
    #[serde(default)]
    #[schema(value_type = Option<String>, example = "port-keeping")]
    pub reachability: Option<Reachability>,
}

/// A mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Mesh {
    /// The mesh's name.
    pub name: String,
    /// The hash of the genesis, in hex.
    pub id: String,
}

/// The node's own membership of a closed mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Access {
    /// The node's role: `reader`, `writer`, `validator` or `admin`.
    pub role: String,
    /// Expiry unless renewed, in seconds since 1970.
    pub expires: u64,
    /// Whether the node joined by invite and no admin node has made it a full member yet.
    pub provisional: bool,
    /// Whether the node renews other nodes' memberships.
    pub admits: bool,
    /// Number of known revocations.
    pub revocations: usize,
    /// The reason given by the last peer that refused this node.
    pub refused: Option<String>,
    /// Whether the node's credentials are currently accepted, as far as it knows.
    #[serde(default = "yes")]
    pub is_in: bool,
    /// A warning if the membership is at risk, with a remedy.
    #[serde(default)]
    pub warning: Option<String>,
}

const fn yes() -> bool {
    true
}

/// A connected peer's membership of a closed mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerAccess {
    /// The peer's role: `reader`, `writer`, `validator` or `admin`.
    pub role: String,
    /// Expiry unless renewed, in seconds since 1970.
    pub expires: u64,
}

/// A revocation or membership in its printed form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// The text.
    #[schema(example = "aether_revocation1_...")]
    pub token: String,
}

/// Another node: a member of the mesh, a connected peer, or both.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Peer {
    /// The peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The peer's liveness.
    pub state: PeerState,
    /// Whether this node is connected to the peer.
    pub connected: bool,
    /// The advertised addresses; for a non-member, the remote address of the connection.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<Multiaddr>,
    /// The advertised program name and version.
    pub agent: String,
    /// The advertised roles.
    pub roles: Vec<String>,
    /// Smoothed round trip time, once measured.
    pub latency_ms: Option<f64>,
    /// Seconds since the peer was last seen, if it is a member.
    pub last_seen_seconds: Option<f64>,
    /// The direction in which the connection was opened.
    #[schema(value_type = Option<String>, example = "outbound")]
    pub direction: Option<Direction>,
    /// Whether the connection goes through a relay.
    pub relayed: Option<bool>,
    /// Number of this node's topics whose gossip mesh includes the peer.
    pub meshes: Option<usize>,
    /// The peer's gossipsub score.
    pub score: Option<f64>,
    /// The peer's membership of a closed mesh, if connected.
    pub access: Option<PeerAccess>,
    /// The network path to the peer, if connected.
    #[serde(default)]
    pub path: Option<PeerPath>,
    /// The relay in use, if any.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    pub relay: Option<PeerId>,
    /// A best-effort explanation of why the connection isn't direct.
    #[serde(default)]
    pub why_relayed: Option<String>,
}

/// A peer's liveness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PeerState {
    /// A responsive member.
    Alive,
    /// A member whose probes are currently failing.
    Suspect,
    /// Connected, and not (yet) a member.
    Connected,
}

/// A membership change, sent as an event of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum MemberChange {
    /// A member joined.
    Joined {
        /// The member.
        #[schema(value_type = String)]
        peer: PeerId,
    },
    /// A member updated its advertised information.
    Updated {
        /// The member.
        #[schema(value_type = String)]
        peer: PeerId,
    },
    /// A member left gracefully.
    Left {
        /// The member.
        #[schema(value_type = String)]
        peer: PeerId,
    },
    /// A member stopped responding.
    Failed {
        /// The member.
        #[schema(value_type = String)]
        peer: PeerId,
    },
    /// The subscriber lagged and missed changes. Fetch the full list again.
    Missed {
        /// Number of missed changes.
        count: u64,
    },
}

/// The topics that the node has joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = TopicList)]
pub struct Topics {
    /// The topic names.
    pub topics: Vec<String>,
}

/// The result of a publish request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Published {
    /// Messages queued for sending.
    pub published: u64,
    /// Number of connected nodes subscribed to the topic. If 0, messages wait in the outbox.
    pub neighbours: usize,
}

/// A message or a notice in its place, sent as an event of the same name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum TopicEvent {
    /// A message.
    Message {
        /// The published text.
        value: String,
        /// The publisher, whose signature has been verified.
        #[schema(value_type = String)]
        author: PeerId,
        /// The author's incarnation that published the message.
        life: u64,
        /// The sequence number, from 1, per author, topic and incarnation.
        number: u64,
        /// Time of signing by the author's clock, in milliseconds since 1970.
        time_ms: u64,
    },
    /// Messages were lost at this point: the subscriber lagged, or repair failed.
    Missed {
        /// Number of lost messages.
        count: u64,
    },
    /// A message that isn't text.
    Undecodable {
        /// The publisher.
        #[schema(value_type = String)]
        author: PeerId,
        /// The sequence number.
        number: u64,
        /// The decoding error.
        error: String,
    },
    /// A large message that no peer supplied. Its blob may become available later.
    Unpulled {
        /// The publisher.
        #[schema(value_type = String)]
        author: PeerId,
        /// The sequence number.
        number: u64,
        /// Id of the blob that holds the CBOR-encoded message.
        blob: String,
        /// Size in bytes, according to the author.
        size: u64,
        /// The reason the fetch failed.
        error: String,
    },
}

/// Instances of services.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ServiceList)]
pub struct Services {
    /// One instance per service and node.
    pub instances: Vec<Instance>,
}

/// An instance of a service, as its node announces it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Instance {
    /// The service's name.
    pub service: String,
    /// The node that runs the instance.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The advertised version.
    pub version: String,
    /// The callable endpoints.
    pub endpoints: Vec<String>,
    /// `serving`, `draining` or `unhealthy`.
    pub health: String,
    /// Number of calls in progress, as last reported.
    pub in_flight: u32,
    /// Maximum concurrent calls; 0 if unlimited.
    pub capacity: u32,
}

/// One instance's reply or error, from a call to every instance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeReply {
    /// The node.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The reply, on success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reply: Option<serde_json::Value>,
    /// The error, on failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<String>,
}

/// An item or the end of a streamed reply, sent as an event of the same name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum Item {
    /// An item.
    Item {
        /// The item's value.
        value: serde_json::Value,
    },
    /// The stream is complete.
    End,
    /// The call failed; no more items follow.
    Failed {
        /// The error message.
        error: String,
    },
}

/// The blobs stored on the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlobsHeld {
    /// Disk space used, in bytes.
    pub used: u64,
    /// Disk quota, in bytes.
    pub quota: u64,
    /// The blobs, ordered by id.
    pub blobs: Vec<Blob>,
}

/// A complete or partial blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Blob {
    /// The BLAKE3 hash of the content.
    pub id: String,
    /// Size in bytes.
    pub size: u64,
    /// Bytes stored on this node.
    pub held: u64,
    /// Whether the blob is complete.
    pub is_whole: bool,
    /// Approximate disk usage, in bytes.
    pub on_disk: u64,
    /// Whether the blob is pinned, directly or through a collection.
    pub kept: bool,
    /// Names of the blob's own pins.
    pub pins: Vec<String>,
}

/// A blob that was added or fetched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlobAdded {
    /// The BLAKE3 hash of the content, or of a folder's collection.
    pub id: String,
    /// Size in bytes; for a collection that came with its files, the total.
    pub size: u64,
    /// Number of files added from a folder or fetched with a collection; otherwise 1.
    pub files: u64,
}

/// The result of an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlobUploaded {
    /// The BLAKE3 hash of the content, or of the collection if there were several files.
    pub id: String,
    /// Size in bytes.
    pub size: u64,
    /// Number of files uploaded.
    pub files: u64,
    /// The individual files in upload order, if there were several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub content: Vec<BlobFile>,
}

/// A file of a multi-file upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlobFile {
    /// The file name.
    pub name: String,
    /// The BLAKE3 hash of the content.
    pub id: String,
    /// Size in bytes.
    pub size: u64,
}

/// A multipart form with files. Field names are ignored.
#[derive(ToSchema)]
#[expect(dead_code, reason = "it describes what is read as it comes")]
pub(super) struct BlobForm {
    /// The files, each with its name.
    #[schema(schema_with = files)]
    file: Vec<Vec<u8>>,
}

fn files() -> Array {
    let octets = SchemaFormat::KnownFormat(KnownFormat::Binary);
    Array::new(ObjectBuilder::new().schema_type(Type::String).format(Some(octets)))
}

/// Options for pinning a blob.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BlobPin {
    /// Treat the blob as a collection and pin its files too.
    pub content: bool,
}

/// Progress of adding or fetching a blob, sent as an event of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum BlobEvent {
    /// A progress update.
    Progress {
        /// Bytes so far.
        done: u64,
        /// Total bytes, once the size has been verified.
        of: Option<u64>,
    },
    /// The blob is complete and synced to disk.
    Added(BlobAdded),
    /// The operation failed.
    Failed {
        /// The error message.
        error: String,
    },
}

impl BlobEvent {
    /// Returns the event's name.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Progress { .. } => "progress",
            Self::Added(_) => "added",
            Self::Failed { .. } => "failed",
        }
    }
}

/// An address to dial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Dial {
    /// A multiaddress, preferably ending in a peer id.
    #[schema(example = "/ip4/192.0.2.1/udp/4001/quic-v1")]
    pub address: String,
}

/// The result of a health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// Whether the check passed.
    pub ok: bool,
    /// The reasons it failed.
    pub reasons: Vec<String>,
}
