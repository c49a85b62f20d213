//! A linearizable key-value store for configuration, locks, leader election and service registries.
//!
//! A [`Store`] is one Raft group with the semantics of etcd v3: revisions, ranges, transactions,
//! watches and leases. Every member holds a full copy and accepts every call.
//!
//! ```
//! use std::time::Duration;
//!
//! use aether_kv::{Options, Store, rpc::RequestOp};
//! use aether_mesh::{Node, Preset};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::spawn(Preset::Local).await?;
//! let store = Store::create(&node, "shop", 3, Options::default()).await?;
//! store.put("stock/tea", "12").await?;
//!
//! // Another node needs only the ticket.
//! let other = Node::spawn(Preset::Local).await?;
//! let joined = Store::join(&other, &store.ticket(&node).await?, Options::default()).await?;
//! assert_eq!(joined.get("stock/tea").await?.unwrap().value, "12");
//!
//! // This write fails if the lock was lost, even if its holder hasn't noticed.
//! let lock = joined.lock("restock", Duration::from_secs(10)).await?;
//! joined.fenced(lock.fence(), [RequestOp::put("stock/tea", "40")]).await?;
//! lock.release().await?;
//! # Ok(())
//! # }
//! ```
//!
//! In reading order:
//!
//! - [`Store`], with the requests and responses in [`rpc`].
//! - [`Watch`]: a stream of changes, starting at a revision.
//! - [`Lease`], [`Lock`] and [`Fence`]: expiring keys, locks and elections.
//! - [`Setting`]: a typed value that can be watched.
//! - [`ShardedMap`]: a map that is spread over many Raft groups, for more data and writes.
//! - `Door`: the server for the etcd-compatible API.
//!
//! # Source layout
//!
//! A module imports only the modules listed above it in the table.
//!
//! | module | job |
//! |---|---|
//! | `limits` | size limits of keys and requests |
//! | `rpc` | etcd's messages, in protobuf and JSON |
//! | `error` | errors of calls to a store or a sharded map |
//! | `machine` | the state machine and its row layout |
//! | `maintenance` | submitting commands, expiring leases, compacting the history |
//! | `hub` | matching new events to the watches on a member |
//! | `metrics` | counts and durations of requests to the etcd-compatible API |
//! | `store` | the handle: opening, membership, reads and writes |
//! | `watch` | watches |
//! | `lease` | leases and their renewal |
//! | `lock` | locks and elections |
//! | `leased` | listing the leases and locks |
//! | `setting` | typed values |
//! | `backup` | backing up and restoring a store |
//! | `sharded` | sharded maps |
//! | `server` | the etcd-compatible API |
//! | `fuzz` | the entry points of the fuzz targets |

mod backup;
mod error;
#[cfg(all(fuzzing, feature = "door"))]
pub mod fuzz;
mod hub;
mod lease;
mod leased;
mod limits;
mod lock;
mod machine;
mod maintenance;
pub mod rpc;
mod setting;
pub mod sharded;
mod store;
mod watch;

#[cfg(feature = "door")]
mod metrics;
#[cfg(feature = "door")]
mod server;

pub use aether_consensus::raft::{OpenError, Ticket};

#[cfg(feature = "door")]
pub use self::server::Door;
pub use self::{
    backup::{Backup, RestoreError},
    error::Error,
    lease::Lease,
    leased::{LeaseStatus, Leased, LockStatus},
    limits::{MAX_KEY, MAX_OPS, MAX_REQUEST},
    lock::{Fence, Lock},
    setting::Setting,
    sharded::ShardedMap,
    store::{Options, Status, Store},
    watch::Watch,
};
