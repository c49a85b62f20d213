//! Pure protocol logic. Nothing here does I/O, reads a clock or uses randomness.
//!
//! [`simplex`] is the protocol of one epoch, and documents its rules and safety argument. It
//! determines which [`record`]s must be on disk before which [`message`]s are sent, and outputs
//! [`block`]s in the same order on every member. Blocks contain [`item`]s, which a [`compact`]
//! proposal refers to by short id, and which [`sessions`] deduplicate. Large commands are split
//! into [`parts`]. [`checkpoints`] decide when to take a [`snapshot`], [`elections`] track the
//! validator set, and [`ballots`] let validators vote on changing it. The first validators agree on
//! a genesis through the [`founding`] protocol. [`absences`] decide which leaders to skip, and
//! [`uncommitted`] when records are written. A block may state the [`quorum_rules`]. Members check
//! themselves by [`comparison`], and their reads by [`barriers`]. They fetch the [`history`] that
//! they lack.

#[doc(hidden)]
pub use crate::member::proto as member;
pub use crate::{
    barriers::proto as barriers,
    comparison::proto as comparison,
    elections::proto::{ballots, epochs as elections},
    execution::{parts::proto as parts, proto as sessions, quorum_rules::proto as quorum_rules},
    founding::proto as founding,
    history::proto as history,
    light::proto as tree,
    simplex::proto::{
        absences, block, compact, item, leaders, message, pace, record, replica as simplex,
        uncommitted,
    },
    snapshots::proto::{checkpoints, format as snapshot},
};
