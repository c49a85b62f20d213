//! A key-value store with one current truth, for configuration, locks, leaders and registries.
//!
//! A [`Store`] is one Raft group with the semantics of etcd v3: revisions, ranges, transactions,
//! watches and leases. Every node that has joined it holds all of it and takes every call.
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
//! - [`Watch`]: the changes from a revision on.
//! - [`Lease`], [`Lock`] and [`Fence`]: keys that end with their owner; locks and elections.
//! - [`Setting`]: a typed value that is watched.
//! - [`ShardedMap`]: more data than one store writes, spread over many.
//! - `Door`: the server for etcd's clients.
//!
//! The state machine and its row layout are in `machine`. `maintenance` expires leases and
//! compacts.

mod backup;
mod error;
mod lease;
mod lock;
mod machine;
mod maintenance;
pub mod rpc;
mod setting;
pub mod sharded;
mod store;
mod watch;

#[cfg(feature = "door")]
mod door;

pub use aether_consensus::raft::{OpenError, Ticket};

#[cfg(feature = "door")]
pub use self::door::Door;
pub use self::{
    backup::{Backup, RestoreError},
    error::Error,
    lease::Lease,
    lock::{Fence, Lock},
    machine::{MAX_KEY, MAX_OPS, MAX_REQUEST},
    setting::Setting,
    sharded::ShardedMap,
    store::{Options, Status, Store},
    watch::Watch,
};
