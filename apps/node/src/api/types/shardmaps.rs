//! API types for sharded maps.

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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
    /// Why the map has stopped on this node, if it has. The rest is empty then.
    pub error: Option<String>,
    /// The number of changes to its table, or 0 until this node has heard from the others.
    pub epoch: u64,
    /// The number of nodes that are to hold each shard.
    pub replicas: u8,
    /// Whether nothing is being moved or split, and every node that answers has its share.
    pub is_settled: bool,
    /// The nodes.
    pub nodes: Vec<ShardmapNode>,
    /// The shards, by their numbers.
    pub shards: Vec<ShardmapShard>,
}

/// A node of a sharded map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardmapNode {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The number of shards that it has or is fetching.
    pub shards: usize,
    /// Whether it is being drained.
    pub is_draining: bool,
    /// Whether it is this node.
    pub is_self: bool,
    /// Whether it answers, and runs its copy of the table.
    pub is_up: bool,
}

/// A shard of a map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardmapShard {
    /// The first of its points, of the 2³² that keys are hashed to.
    pub start: u64,
    /// The point after its last.
    pub end: u64,
    /// The nodes that have it, and are to keep it.
    #[schema(value_type = Vec<String>)]
    pub replicas: Vec<PeerId>,
    /// The nodes that are fetching it.
    #[schema(value_type = Vec<String>)]
    pub joining: Vec<PeerId>,
    /// The nodes that are handing it over.
    #[schema(value_type = Vec<String>)]
    pub leaving: Vec<PeerId>,
    /// The shard from which it is still taking over keys, if any.
    pub splitting_from: Option<usize>,
}

/// A request to create a sharded map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewShardmap {
    /// The name: 1 to 48 of `a-z A-Z 0-9 . _ -`.
    pub name: String,
    /// The number of shards at the start, 1 to 256. Default: 16.
    pub shards: Option<u32>,
    /// The number of nodes that hold each shard, 1 to 9. Default: 3.
    pub replicas: Option<u8>,
    /// The bytes at which a shard splits by itself. Default: 1 GiB.
    pub split_size: Option<u64>,
}

/// A page of a sharded map's keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardmapKeys {
    /// The keys that are text. Those with one tag are in ascending order.
    pub keys: Vec<String>,
    /// Whether more may follow after the last.
    pub more: bool,
}
