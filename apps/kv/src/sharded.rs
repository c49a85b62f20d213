//! Maps in shards, for more data than one store holds or writes.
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
//! // A node that joins gets its share by itself.
//! let other = Node::spawn(Preset::Local).await?;
//! let joined = ShardedMap::join(&other, &map.ticket().await?, Options::default()).await?;
//! assert_eq!(joined.get("{ada}/tea").await?.unwrap().value, "2");
//! # Ok(())
//! # }
//! ```
//!
//! A key's hash gives its *point* (`keys`), and each shard is a Raft group that owns a range of
//! points. One more group, the `directory`, has all nodes of the map as members and holds the
//! [`Table`] of which nodes are to have which shard. The `agent` on each node makes that true: it
//! joins and leaves groups, and drives each `split` that it leads. The `router` takes a call to a
//! `replica` of the right shard, on this node or another.
//!
//! The table only guides. A shard refuses keys that it doesn't own, so a stale table costs a
//! retry and never an answer. Nor does it say who has a copy: `health` asks the groups for that,
//! and `recovery` acts on what they say.

mod agent;
mod backup;
mod directory;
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
