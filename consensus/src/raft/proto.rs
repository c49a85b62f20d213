//! Raft (Ongaro and Ousterhout, 2014), for members that may crash but are not Byzantine.
//!
//! [`Raft`] is one replica. Section numbers refer to Ongaro's dissertation, *Consensus: Bridging
//! Theory and Practice* (2014).
//!
//! | extension | section | here |
//! |---|---|---|
//! | pre-vote, leader stickiness, check-quorum | 9.6, 4.2.3, 6.2 | `replica/election` |
//! | leadership transfer | 3.10 | `replica/election` |
//! | pipelining, writing in parallel with replication | 10.2 | `replica/replication` |
//! | commitment by a follower | | `replica/early_commit` |
//! | learners, one membership change at a time | 4.1, 4.2.1 | `replica/reconfiguration` |
//! | ReadIndex | 6.4 | `replica/reads` |
//! | snapshots, which followers pull | 5 | `replica/persistence` |
//!
//! # Durability
//!
//! A replica outputs [`Write`]s, then [`Output::Sync`], and later receives [`Input::Synced`]. Until
//! then it holds back the messages that depend on those writes (votes, vote requests and
//! acknowledgements of entries), and does not count itself towards a quorum for the unsynced
//! writes. All other messages are sent immediately, so a slow disk causes no election.
//!
//! # Lost logs
//!
//! Raft assumes that a replica never loses synced state. A replica that has lost its log, or was
//! restored from a backup, must therefore rejoin as *another* replica: the same node with a new
//! [incarnation](ReplicaId::incarnation), as in Kafka's KIP-853. The new incarnation is not a
//! voter, and the leader replaces the old incarnation through ordinary membership changes.
//! [`Lineage`] detects a restored backup.
//!
//! A loss that no peer can show may cost committed entries. A replica that still has them ignores
//! all input once it meets a leader without them (`replica/conflicts`).

#[cfg(feature = "net")]
pub(super) mod clocks;
mod comparison;
mod config;
pub(super) mod halt;
#[cfg(feature = "net")]
pub(super) mod lateness;
mod lineage;
mod log;
mod membership;
mod message;
mod progress;
mod replica;
#[cfg(feature = "net")]
pub(super) mod twins;
mod vitals;

#[cfg(feature = "net")]
pub(crate) use self::log::{read_bytes, unknown_tag, write_bytes};
// For the simulator and the fuzzer. These are not stable.
#[doc(hidden)]
pub use self::{
    comparison::{Comparison, Digest},
    vitals::Vitals,
};
pub use self::{
    config::{Config, ConfigError},
    lineage::{Lineage, Mark},
    log::{Base, Entry, Log, LogId, Payload},
    membership::{MAX_MEMBERS, Membership, ReplicaId},
    message::{Body, Change, Message},
    replica::{HardState, Input, Output, Raft, Replication, Role, Stored, StoredError, Write},
};
