//! A member's view of its group.

use aether_core::Hash;
use aether_light::Validators;

/// The status of a group, as seen by one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The height of the latest finalized block.
    pub height: u64,
    /// That block's hash, or the group id before the first block.
    pub block: Hash,
    /// The epoch of the next block.
    pub epoch: u64,
    /// The epoch's validator set.
    pub validators: Validators,
    /// The current view.
    pub view: u64,
    /// The validator index of the view's leader.
    pub leader: u16,
    /// This member's validator index, if it is a validator.
    pub place: Option<u16>,
    /// Whether this member is voting: a quorum has acknowledged its start.
    pub is_voting: bool,
    /// The indexes of the linked validators.
    pub linked: Vec<u16>,
    /// The number of linked followers.
    pub followers: usize,
    /// The number of pending command batches and barriers.
    pub waiting: usize,
    /// This member's state root.
    pub root: Hash,
    /// The height after which this member has blocks: 0, unless it installed a snapshot or pruned.
    pub begins_after: u64,
    /// The height of the latest snapshot that other members can start from; 0 before the first.
    pub checkpoint: u64,
    /// The epoch and index of each validator that the group agrees has equivocated. The application
    /// receives their keys in [`StateMachine::punish`](crate::StateMachine::punish).
    pub offenders: Vec<(u64, u16)>,
}
