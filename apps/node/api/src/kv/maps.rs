//! API types for sharded maps.

mod client;

use aether_kv::ShardedMap;
use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::replication::{
    ReplicationKind,
    kind::{Cluster, Kind, Membership, Selector},
};

/// The result of recovering a sharded map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardmapRecovery {
    /// Whether the map has a new ticket, with which all other nodes must join again.
    pub has_new_ticket: bool,
    /// The shards that were recovered from the most up-to-date surviving replica.
    pub recovered: Vec<usize>,
    /// The shards with no surviving replica. They start empty.
    pub emptied: Vec<usize>,
}

/// The node's sharded maps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Shardmaps {
    /// The maps, ordered by name.
    pub maps: Vec<Shardmap>,
}

/// A sharded map, as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Shardmap {
    /// The map's name.
    pub name: String,
    /// Why the map has stopped on this node, if it has. The other fields are then empty.
    pub error: Option<String>,
    /// Number of changes to the shard table; 0 until this node has heard from the other nodes.
    pub epoch: u64,
    /// The target number of replicas per shard.
    pub replicas: u8,
    /// Whether no shard is being moved or split, and every reachable node has its share of the
    /// shards.
    pub is_settled: bool,
    /// The nodes.
    pub nodes: Vec<ShardmapNode>,
    /// The shards, indexed by shard number.
    pub shards: Vec<ShardmapShard>,
}

/// A node of a sharded map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardmapNode {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// Number of shards that the node holds or is fetching.
    pub shards: usize,
    /// Whether the node is being drained.
    pub is_draining: bool,
    /// Whether this is the node that sent the response.
    pub is_self: bool,
    /// Whether the node responds and is running its replica of the shard table.
    pub is_up: bool,
}

/// A shard of a map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardmapShard {
    /// The shard's first hash slot. Keys are hashed to 2³² slots.
    pub start: u64,
    /// The end of the shard's range of hash slots, exclusive.
    pub end: u64,
    /// The nodes that hold the shard and will keep it.
    #[schema(value_type = Vec<String>)]
    pub replicas: Vec<PeerId>,
    /// The nodes that are fetching the shard.
    #[schema(value_type = Vec<String>)]
    pub joining: Vec<PeerId>,
    /// The nodes that are handing the shard over.
    #[schema(value_type = Vec<String>)]
    pub leaving: Vec<PeerId>,
    /// The parent shard from which this shard is still taking over keys, if any.
    pub splitting_from: Option<usize>,
}

/// A request to create a sharded map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewShardmap {
    /// The name: 1 to 48 characters from `a-z A-Z 0-9 . _ -`.
    pub name: String,
    /// The initial number of shards, 1 to 256. Default: 16.
    pub shards: Option<u32>,
    /// The number of nodes that hold each shard, 1 to 9. Default: 3.
    pub replicas: Option<u8>,
    /// The size in bytes at which a shard is split automatically. Default: 1 GiB.
    pub split_size: Option<u64>,
}

/// A page of a sharded map's keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardmapKeys {
    /// The keys, omitting those that aren't UTF-8. Keys with the same `{tag}` are in ascending
    /// order.
    pub keys: Vec<String>,
    /// Whether another page may follow.
    pub more: bool,
}

#[doc(hidden)]
pub const MAP: Kind = Kind {
    id: ReplicationKind::Shardmap,
    command: "aether kv map",
    path: "shardmaps",
    selector: Selector::Argument,
    membership: Membership::Shards,
    namespace: Some(ShardedMap::NAMESPACE),
};

impl<'a> Cluster<'a> {
    /// Identifies the sharded map with this name.
    pub const fn shardmap(name: &'a str) -> Self {
        Self { kind: &MAP, name }
    }
}
