//! The model's parameters and events.

use aether_core::Hash;
use aether_light::Vote;

/// An event at one validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Event {
    /// All three stages of the view timer fire.
    Timeout,
    /// The leader's proposal arrives.
    Proposal(Hash),
    /// A block arrives, and is stored if it was missing.
    Block(Hash),
    /// A certificate arrives, signed by two honest validators and the Byzantine one.
    Certificate(Vote, [u16; 3]),
    /// A single vote arrives.
    Vote(Vote, u16),
    /// All of the validator's finalized blocks reach the disk.
    Stored,
    /// The validator restarts from its log and its disk. The disk has either all finalized blocks
    /// or only those reported as stored.
    Restart { has_all: bool },
}

/// A behavior that an honest validator must never show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Violation {
    /// It cast two conflicting votes.
    Contradiction,
    /// It notarized a block in a view that it had nullified.
    NotarizedAfterNullified,
    /// A finalized block does not extend the validator's chain, or differs from the block finalized
    /// at that height before a restart.
    OtherChain,
    /// It reported evidence against an honest validator.
    HonestAccused,
    /// It penalized an honest peer.
    HonestPenalized,
    /// It sent a vote that was not logged, or its log does not match its in-memory state.
    Unlogged,
}

/// The way in which messages are delivered to validators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// Messages are delivered in batches, each ending with the message that makes the validator
    /// act.
    Batches,
    /// The same messages as in `Batches` are delivered one by one, at any time.
    Each,
    /// Single votes are delivered too, one by one at any time, but once per incarnation at most.
    Votes,
}

/// The parameters of a model.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Params {
    /// The last view with a proposal or a timeout.
    pub(crate) views: u64,
    /// The total number of restarts, over all validators.
    pub(crate) restarts: u8,
    /// The delivery mode.
    pub(crate) delivery: Delivery,
}
