//! A member's view of its group.

use std::time::Duration;

use aether_core::{Hash, PublicKey};
use aether_light::Validators;

use crate::{
    comparison::proto::{Activity, Halt},
    elections::proto::ballots::Motion,
    error::SubmitError,
};

/// The status of a group, as seen by one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The height of the latest finalized block that this member has on disk.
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
    /// Whether this member is voting. A validator starts to vote once a quorum has acknowledged its
    /// startup.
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
    /// On an [archive](crate::Options::archives) it falls, as the older blocks arrive.
    pub begins_after: u64,
    /// The height of the latest snapshot that other members can start from; 0 before the first.
    pub checkpoint: u64,
    /// The epoch and index of each validator that the group agrees has equivocated. The application
    /// receives their keys in [`StateMachine::punish`](crate::StateMachine::punish).
    pub offenders: Vec<(u64, u16)>,
}

/// Whether a group makes progress, as seen by one member. [`Status::linked`] can't tell, because a
/// linked validator may not be voting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// How long this member has waited for a quorum's votes, if that is more than ten seconds and
    /// more than twice the view timeout. An idle group waits for nothing. Views that end without a
    /// block count as one wait, once there are more of them than validators.
    pub stalled_for: Option<Duration>,
    /// Whether this validator has lost votes, with its disk or by a restored backup. It votes again
    /// once a quorum of the others has gone on for a few views.
    pub is_abstaining: bool,
    /// How long this member has known of later final blocks without getting the next one, if that
    /// is more than ten seconds. It may be fetching a snapshot.
    pub behind_for: Option<Duration>,
    /// Why this member has halted, if it has. It still answers local queries, unless its state
    /// [may be wrong](Halt::spoils_state).
    pub halt: Option<Halt>,
    /// How many blocks this member lacks by the validators' reports, unless it is current. It is 0
    /// while a validator asks the other members after its start.
    pub behind_by: Option<u64>,
    /// Whether this validator has joined, lost its disk or runs on a copy, and only follows until
    /// the others or its [operator](crate::Group::admit) admit it.
    pub is_unadmitted: bool,
    /// Whether so many validators have another state that no quorum shares this member's. It
    /// serves nothing meanwhile, and executes its blocks again when it is reopened.
    pub is_disputed: bool,
    /// Whether this member's disk is full, or has left a write unanswered for ten seconds.
    pub is_waiting_for_disk: bool,
    /// Whether [barriers](crate::Group::barrier) find this member cut off, although it has links.
    pub is_unanswered: bool,
}

impl Progress {
    /// Returns what the member tells its peers that it does.
    pub(super) const fn activity(
        &self,
        is_validator: bool,
        has_quorum: bool,
        is_voting: bool,
    ) -> Activity {
        match self.halt {
            Some(halt) => Activity::Halted(halt),
            None if self.is_waiting_for_disk => Activity::WaitingForDisk,
            None if self.behind_by.is_some() => Activity::CatchingUp,
            None if !is_validator => Activity::Following,
            None if self.is_unadmitted => Activity::Unadmitted,
            None if self.is_abstaining => Activity::Abstaining,
            None if !has_quorum => Activity::CutOff,
            None if is_voting => Activity::Voting,
            None => Activity::Starting,
        }
    }
}

impl Status {
    /// Checks that, if the motion passed, a quorum of the resulting validator set would appear to
    /// be running.
    ///
    /// # Errors
    /// The group would halt if the motion passed.
    pub fn check_motion(&self, motion: &Motion) -> Result<(), SubmitError> {
        self.check_quorum(motion, None)
    }

    /// Like [`check_motion`](Self::check_motion), but can count a new validator as down if it is
    /// known to be absent.
    pub(super) fn check_quorum(
        &self,
        motion: &Motion,
        absent: Option<PublicKey>,
    ) -> Result<(), SubmitError> {
        if let Ok(next) = motion.change(&self.validators) {
            let up = next.iter().filter(|it| self.is_up(&it.key) && Some(it.key) != absent);
            let up: u64 = up.map(|it| it.stake).sum();
            if up < next.quorum() {
                let reason = format!(
                    "this change would halt the group: the new validators connected to this node \
                     have a stake of {up}, but a quorum needs {}; start the others first, and have \
                     them join the group",
                    next.quorum()
                );
                return Err(SubmitError::Refused { reason });
            }
        }
        Ok(())
    }

    /// Whether a member of the proposed validator set appears to be running. A new validator
    /// counts as running, since it has to consent.
    pub(super) fn is_up(&self, key: &PublicKey) -> bool {
        let is_linked = |place| self.place == Some(place) || self.linked.contains(&place);
        self.validators.index(key).is_none_or(is_linked)
    }
}
