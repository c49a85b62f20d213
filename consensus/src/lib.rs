//! State machine replication: Byzantine fault-tolerant, or crash fault-tolerant with [`raft`].
//!
//! The members of a [`Group`] agree on an order of commands, and each applies them to its own
//! [`StateMachine`], such as a ledger, a registry or a lock. Agreement is guaranteed as long as
//! validators that are Byzantine or lose their logs hold less than a third of the stake. Progress
//! is guaranteed while a quorum's messages arrive in time.
//!
//! ```
//! # #[cfg(feature = "net")]
//! # mod doctest {
//! use aether_consensus::{Charter, Context, Group, Options, State, StateMachine};
//! use aether_mesh::{Node, Preset};
//!
//! struct Counter;
//!
//! impl StateMachine for Counter {
//!     type Command = u64;
//!     type Reply = u64;
//!
//!     fn apply(&self, _: &Context<'_>, add: u64, state: &mut State<'_>) -> u64 {
//!         let total = state.read::<u64>(b"total").unwrap_or(0) + add;
//!         state.write(b"total", &total);
//!         total
//!     }
//! }
//!
//! # pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::spawn(Preset::Local).await?;
//! // Two validators. With four, one may be Byzantine or down.
//! let charter = Charter::new("counter", 2);
//! let pending = Group::found(&node, charter, Counter, Options::default()).await?;
//! let ticket = pending.ticket().to_string();
//!
//! // Another node needs only the ticket.
//! let other = Node::spawn(Preset::Local).await?;
//! let joined = Group::join(&other, &ticket.parse()?, Counter, Options::default()).await?;
//!
//! let group = pending.started().await?;
//! let applied = group.submit(&3).await?;
//! assert_eq!(applied.reply, 3);
//! let total = joined.query(|_, state| state.read::<u64>(b"total")).await?;
//! assert_eq!(total, Some(3));
//! # Ok(())
//! # }
//! # }
//! # #[cfg(feature = "net")]
//! # tokio::runtime::Runtime::new().unwrap().block_on(doctest::main()).unwrap();
//! ```
//!
//! In reading order:
//!
//! - [`Group`], [`Options`]: a member. [`Group::submit`], [`Group::query`], [`Group::commands`].
//! - [`StateMachine`], [`State`], [`View`] and [`Context`]: your application. [`ReadRows`]
//!   abstracts over `State` and `View`.
//! - [`Group::health`], [`Health`], [`Condition`]: whether the group works, and why not.
//! - [`Group::barrier`], [`Freshness`]: current reads at any member, without a block.
//! - [`Group::reader`], [`Reader`]: long reads, off the thread that votes.
//! - [`Group::changes`], [`RowChanges`]: subscribing to changes of a key range, from a given
//!   height.
//! - [`Group::found`], [`Group::join`], [`Charter`] and [`Ticket`]: starting a group.
//!   [`Memberships`] lists a node's groups, and [`Elective`] lets validators elect others.
//! - [`Group::recover`], [`PinnedTicket`] and [`resync`]: the ways back from a lost quorum or a
//!   wrong copy.
//! - [`conformance`]: a determinism check for your state machine.
//! - [`Genesis`], [`Validators`] and [`Validator`]: a group's initial configuration.
//!
//! The protocol is Simplex (Chan and Pass, 2023). Consensus proofs, and a client that verifies them
//! from bytes alone, are in the crate `aether-light`.
//!
//! # Source layout
//!
//! A module may import only the modules listed above it in the table.
//!
//! | module | job |
//! |---|---|
//! | `env` | the clock and entropy |
//! | `search` | whom to ask when a group looks for its members in the mesh |
//! | `participants` | the members and outsiders that may be in a group, and streams to them |
//! | `permits` | waiting for room in the channel of a driver's requests |
//! | `clocks` | the voters' median clock, and jumps of time |
//! | `simplex` | agreement on the order of blocks |
//! | `comparison` | reports between members, and what follows from them |
//! | `history` | fetching old blocks, and who has the last copy of them |
//! | `barriers` | confirming that a member's state is current |
//! | `elections` | changes of the validator set |
//! | `member` | when a member may vote, and when it must stop |
//! | `error` | errors of opening and using a group |
//! | `storage` | finalized blocks and state rows on disk |
//! | `snapshots` | checkpoints; building, fetching and installing snapshots |
//! | `light` | the state tree, for proofs to light clients |
//! | `execution` | the state machine, pending commands, applying blocks, the history of changes |
//! | `founding` | agreeing on a genesis, tickets, the node's list of groups |
//! | `recovery` | going on without a quorum, checkpoints in tickets, discarding a copy |
//! | `group` | the handle, its task, the vote log and links to other members |
//! | `sharing` | passing waiting transactions between the members' mempools, and storing them |
//! | `raft` | groups whose members only crash: protocol, storage, links, handle |
//! | `repaired` | preparing a store that was copied from a damaged one |
//! | `restored` | preparing a store that comes from a backup |
//! | `conformance` | the determinism check |
//! | `proto` | the public paths of the pure protocols |

#[cfg_attr(not(feature = "net"), allow(dead_code, reason = "only the driver opens rounds"))]
mod barriers;
mod clocks;
mod comparison;
mod elections;
mod execution;
mod founding;
mod history;
mod light;
#[cfg_attr(not(feature = "net"), allow(dead_code, reason = "only the driver stores anchors"))]
mod member;
#[doc(hidden)]
pub mod proto;
pub mod raft;
#[doc(hidden)]
pub mod sharing;
mod simplex;
mod snapshots;

#[cfg(feature = "net")]
pub mod conformance;
#[cfg(feature = "net")]
mod env;
#[cfg(feature = "net")]
mod error;
#[cfg(feature = "net")]
mod group;
#[cfg(feature = "net")]
mod participants;
#[cfg(feature = "net")]
mod permits;
#[cfg(feature = "net")]
mod recovery;
#[cfg(feature = "net")]
mod repaired;
#[cfg(feature = "net")]
mod restored;
#[cfg(feature = "net")]
mod search;
#[cfg(feature = "net")]
mod storage;

pub use aether_light::{Genesis, GroupId, Validator, Validators};

#[cfg(feature = "net")]
pub use self::repaired::{RepairedGroup, mark_repaired};
#[cfg(feature = "net")]
pub use self::restored::{Restored, mark_restored};
#[cfg(feature = "net")]
pub use self::{
    barriers::proto::Freshness,
    comparison::proto::{Activity, Concern, Halt, Report},
    error::{OpenError, SubmitError},
    execution::{
        changes::{ChangeSet, ChangesError, RowChanges},
        machine::{
            Applied, Context, LocalRows, Prepare, RowError, State, StateMachine, View, decode_row,
        },
        offence::Offence,
        read_rows::{KeyValues, ReadRows},
        reader::Reader,
        subscriber::Lagged,
    },
    founding::{
        charter::Charter,
        error::FoundingError,
        handle::Memberships,
        membership::Membership,
        ticket::{Ticket, TicketError, TicketTarget},
    },
    group::{
        barrier::Barrier,
        elections::Elective,
        handle::{Group, Sent},
        health::{Condition, Health},
        history::BlockCursor,
        joining::{FoundedGroup, PendingGroup},
        options::Options,
        status::{Progress, Status},
        subscriptions::{AppliedCommands, Blocks},
    },
    history::proto::History,
    recovery::{
        closed::resync,
        error::RecoveryError,
        proto::{Objection, RecoveryPlan, Survivor},
        ticket::PinnedTicket,
    },
    storage::heights::stored_height,
};
