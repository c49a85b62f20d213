//! Sharded maps, for more data or more writes than one store can handle.
//!
//! ```
//! use aether_kv::{Options, ShardedMap, sharded::Layout};
//! use aether_mesh::{Node, Preset};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::spawn(Preset::Local).await?;
//! let layout = Layout { shards: 4, ..Layout::default() };
//! let map = ShardedMap::create(&node, "carts", layout, Options::default()).await?;
//! map.put("{ada}/tea", "2").await?;
//!
//! // A node that joins is assigned its share of the shards automatically.
//! let other = Node::spawn(Preset::Local).await?;
//! let joined = ShardedMap::join(&other, &map.ticket().await?, Options::default()).await?;
//! assert_eq!(joined.get("{ada}/tea").await?.unwrap().value, "2");
//! # Ok(())
//! # }
//! ```
//!
//! Each key is hashed to a *hash slot* (`keys`), and each shard is a Raft group that owns a range
//! of slots. One more group, the `directory`, has all nodes of the map as members. It holds the
//! [`Table`] that assigns shards to nodes. The `agent` on each node carries out that assignment: it
//! joins and leaves groups, and runs the `split` of each new shard that it leads. The `router`
//! sends a call to a `replica` of the right shard, on this node or another.
//!
//! The table is only a routing hint. A shard rejects keys that it doesn't own, so a stale table
//! causes a retry but never a wrong answer. The table also doesn't say which copies really exist:
//! `health` asks the groups, and `recovery` acts on their replies.

mod agent;
mod backup;
mod directory;
#[cfg(all(fuzzing, feature = "door"))]
pub(crate) mod fuzz;
mod handle;
mod health;
mod keys;
mod operations;
mod recovery;
mod replica;
mod router;
mod split;
mod table;
mod watch;

pub use self::{
    backup::Backup,
    handle::ShardedMap,
    health::Health,
    recovery::{RecoverError, Recovery},
    table::{Layout, MAX_SHARDS, Shard, Table},
    watch::{Cursor, Watch},
};
