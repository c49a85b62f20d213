//! Groups whose members may crash, but are not Byzantine: Raft.
//!
//! A [`RaftGroup`] replicates the same [`StateMachine`](crate::StateMachine) as a Simplex
//! [`Group`](crate::Group). It needs three voters instead of four to survive a failure, signs
//! nothing, and serves linearizable reads without writing. It offers no proofs, and trusts any node
//! that has its [`Ticket`].
//!
//! ```
//! # #[cfg(feature = "net")]
//! # mod doctest {
//! # use aether_consensus::{Context, State, StateMachine};
//! use aether_consensus::raft::{Options, RaftGroup};
//! use aether_mesh::{Node, Preset};
//! # struct Counter;
//! # impl StateMachine for Counter {
//! #     type Command = u64;
//! #     type Reply = u64;
//! #     fn apply(&self, _: &Context<'_>, add: u64, state: &mut State<'_>) -> u64 {
//! #         let total = state.read::<u64>(b"total").unwrap_or(0) + add;
//! #         state.write(b"total", &total);
//! #         total
//! #     }
//! # }
//!
//! # pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::spawn(Preset::Local).await?;
//! let group = RaftGroup::found(&node, "counter", 3, Counter, Options::default()).await?;
//! let ticket = group.ticket(&node).await?;
//!
//! // The first two nodes to join become voters, and later ones learners.
//! let other = Node::spawn(Preset::Local).await?;
//! let joined = RaftGroup::join(&other, &ticket, Counter, Options::default()).await?;
//! assert_eq!(joined.submit(&3).await?.reply, 3);
//! assert_eq!(group.query(|_, state| state.read::<u64>(b"total")).await?, Some(3));
//! # Ok(())
//! # }
//! # }
//! # #[cfg(feature = "net")]
//! # tokio::runtime::Runtime::new().unwrap().block_on(doctest::main()).unwrap();
//! ```
//!
//! All Raft groups of a node share one thread (`host`), one link to each peer (`links`), and one
//! `journal` with one sync, in front of their `storage`. A `replica` connects one group's
//! [protocol](proto) to these shared resources, to the group's `executor`, and to the `proposals`
//! and `reads` of local callers, each paced by a `pipeline`. Queries run on the caller's thread, on
//! a [`Snapshot`] that the replica has `published`.
//!
//! Outside the Raft protocol, a node can ask another for a status `report` on its replicas
//! (`inquiry`). A `survey` collects the reports of all members to determine a group's [`Health`].
//! Each replica also asks the voters every second, and compares its state and its clock with
//! theirs. What differs becomes a [`Halt`] or a [`Concern`].

#[cfg(feature = "net")]
pub mod backup;
#[doc(hidden)]
pub mod proto;

#[cfg(feature = "net")]
mod concerns;
#[cfg(feature = "net")]
mod condition;
#[cfg(feature = "net")]
mod error;
#[cfg(feature = "net")]
mod executor;
#[cfg(feature = "net")]
mod handle;
#[cfg(feature = "net")]
mod health;
#[cfg(feature = "net")]
mod host;
#[cfg(feature = "net")]
mod inquiry;
#[cfg(feature = "net")]
mod journal;
#[cfg(feature = "net")]
mod links;
#[cfg(feature = "net")]
mod metrics;
#[cfg(feature = "net")]
mod namespace;
#[cfg(feature = "net")]
mod opening;
#[cfg(feature = "net")]
mod pipeline;
#[cfg(feature = "net")]
mod proposals;
#[cfg(feature = "net")]
mod published;
#[cfg(feature = "net")]
mod reads;
#[cfg(feature = "net")]
mod repaired;
#[cfg(feature = "net")]
mod replica;
#[cfg(feature = "net")]
mod report;
#[cfg(feature = "net")]
mod storage;
#[cfg(feature = "net")]
mod subscriptions;
#[cfg(feature = "net")]
mod survey;
#[cfg(feature = "net")]
mod ticket;
#[cfg(feature = "net")]
mod transfer;

pub use self::proto::halt::Halt;
#[cfg(feature = "net")]
pub(crate) use self::storage::reincarnate_all;
#[cfg(feature = "net")]
pub use self::{
    concerns::Concern,
    condition::Condition,
    error::OpenError,
    handle::{
        MAX_COMMAND, Options, RaftGroup, check_successor, confirm_time, forget, known_concerns,
        list,
    },
    health::{Health, Member, MemberState},
    journal::{JOURNAL, needs_journal},
    namespace::Namespace,
    opening::Opening,
    published::{Snapshot, Status},
    repaired::{Repaired, mark_repaired, salvage_applied},
    storage::{KEYSPACES, salvage_names},
    survey::{name_conflicts, survey},
    ticket::Ticket,
};
