//! The way back for a group that has lost its quorum, or a member whose copy is wrong.
//!
//! A recovery is one more block on a survivor's history. It ends the epoch and names the next
//! validators, but nobody signs it. A member takes it only from a ticket that its operator gives
//! it, and stores that ticket's checkpoint as its [anchor](crate::member::proto::Anchor). From
//! then on it is a block like any other, which late members replay, and which proofs pass as a
//! handover.
//!
//! Members link only to those that have accepted the same recovery. So validators of the history
//! that was given up can neither feed it to the others, nor halt them with it.

pub(crate) mod closed;
pub(crate) mod error;
pub(crate) mod proto;
pub(crate) mod survey;
pub(crate) mod ticket;
