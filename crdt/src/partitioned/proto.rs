//! Partitioned maps: a map sharded across members, none of which holds all of it.
//!
//! A map has a **control space**, replicated on all its nodes, and a fixed number of partitions.
//! Each partition is a separate space, replicated on a few members, its **owners**. The control
//! space holds the settings and the member list, so every node computes ownership from its own
//! replica of it, without a central assignment. This is Dynamo's design (DeCandia et al., *Dynamo:
//! Amazon's highly available key-value store*, SOSP 2007), with fixed partitions (section 6.2,
//! strategy 3) and built on feeds, so that a version is a dot and a context is a version vector.
//!
//! | module | decides |
//! |---|---|
//! | [`placement`] | the partition of a key, and its owners |
//! | [`gather`] | which nodes an operation queries, and when it completes |
//! | [`answer`] | how the responses of several owners are joined |
//! | [`rebalancer`] | which copies a node opens, fetches and hands off |
//! | [`message`] | the wire format |
//!
//! # One write, one dot
//!
//! A write goes to one owner, the coordinator, which appends it to its own feed in the partition's
//! space and thereby assigns it one dot. The other owners receive it through ordinary replication,
//! and their acknowledgements are counted.
//!
//! A write replaces the values in its coordinator's copy, which is [complete](rebalancer). The
//! first reachable owner coordinates, so it is usually the same node. If the coordinator changes
//! within the replication delay, two writes by one user may be concurrent, and their timestamps
//! decide which is read until the next write to that key.
//!
//! # Consistency levels
//!
//! N is the number of a partition's owners; W and R are how many a write and a read wait for.
//!
//! - **Strict**: reads and writes at levels `Quorum` and `All`. Only owners count, each once and
//!   only after syncing the write. While membership is stable, a read with `R + W > N` that starts
//!   after a write was acknowledged returns that write or one that overwrote it. This isn't
//!   linearizable. Concurrent writes coexist, and [`Rule::Last`](crate::proto::map::Rule) picks the
//!   latest by time. Also, of two reads during a write, the later may miss a value that the earlier
//!   returned.
//! - **Sloppy**: writes at level `One`. If no owner is reachable, the writer's own node stores the
//!   write as a *hint*, invisible to reads on other nodes until it is handed off. Reads at level
//!   `One` return one owner's values. Both are eventually consistent.
//! - **Membership changes.** Reads only count owners that have the reader's member list and a
//!   complete copy, and a copy is only complete after comparison with every reachable member. Not
//!   covered: while nodes with the old list are cut off from those with the new one, each side may
//!   form its own quorum and miss the other's writes until they reconnect.
//! - **Checkpoints.** A copy that has skipped dropped entries covers their values without showing
//!   them. It counts in no quorum until it has the entries that replaced them.
//! - **A failed write** may still take effect, since its coordinator may have stored it.
//!
//! # Repair
//!
//! A read with divergent responses makes the stale nodes run anti-entropy immediately. In the
//! background, the spaces' regular anti-entropy repairs copies: one digest per partition and pair
//! of owners, every 30 to 45 seconds ([`replica`](crate::proto::replica)).

pub mod answer;
pub mod gather;
pub mod message;
pub mod placement;
pub mod rebalancer;

pub use self::{
    answer::{Answer, Context, Joined, JoinedPage, Page, join, join_pages},
    gather::Gather,
    message::{Declined, MapRequest, MapResponse},
    placement::{Level, MemberStatus, Partitioning, PartitioningError, Placement, genesis_of},
    rebalancer::{Comparison, Progress, Rebalancer, Role},
};

#[cfg(test)]
mod tests;
