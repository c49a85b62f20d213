//! The health of a group, from its progress and the validators that a member hears from.
//!
//! After a start, a member is available once it has caught up. It may then lag by five seconds and
//! 128 blocks. A member whose read barrier is cut off is not available until a quorum answers.

use std::{collections::BTreeSet, time::Duration};

use aether_core::PublicKey;
use aether_mesh::{Node, PeerId, identity::peer_id};

use super::status::{Progress, Status};
use crate::{
    comparison::proto::{Concern, Halt},
    history::proto::History,
    participants::Participants,
};

/// A peer is pinged after ten seconds of silence, so a silence this long is a loss.
const MAX_SILENCE: Duration = Duration::from_secs(15);

/// The health of a [`Group`](crate::Group) at one moment, as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// What the member does, or why it can't.
    pub condition: Condition,
    /// The number of validators.
    pub validators: usize,
    /// The other validators that this member isn't linked to, or doesn't hear from.
    pub absent: Vec<PublicKey>,
    /// How many more validators may fail, if those with the largest stakes fail first.
    pub spare: usize,
    /// Whether this member keeps up with the group and, if it is a validator, votes.
    pub has_joined: bool,
    /// Whether this validator has [lost votes](Progress::is_abstaining).
    pub is_abstaining: bool,
    /// Whether the group doesn't need this member: it is a follower, or a quorum votes without it,
    /// and no archive [waits](History::awaited) for its blocks.
    pub may_stop: bool,
    /// What is wrong with the validators or the clocks.
    pub concerns: Vec<Concern>,
    /// How this member's old blocks compare with its peers'.
    pub history: History,
}

/// The state of a member in its [`Health`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition {
    /// This validator votes, and is linked to a quorum.
    Voting,
    /// This validator is linked to a quorum, but doesn't vote yet.
    NotVotingYet,
    /// This follower is linked to a quorum.
    Following,
    /// This follower is linked to too few validators to tell whether they have a quorum. It needs
    /// only one link, and the other validators may be behind NATs.
    FollowingFew,
    /// Only this many validators are linked to this follower or alive in the mesh's roster, and
    /// they are no quorum. Validators outside a private mesh count as alive.
    TooFewUp(usize),
    /// The linked validators that vote, or that [answer](Progress::is_unanswered), are no quorum.
    #[default]
    NoQuorum,
    /// This validator has lost its votes, and the other linked validators are no quorum.
    LostVotes,
    /// A quorum is linked, but hasn't voted for this long.
    Stalled(Duration),
    /// This member has known of later blocks for this long, without getting the next one.
    Behind(Duration),
    /// This member has halted.
    Halted(Halt),
    /// This member lacks this many blocks, and is fetching them.
    CatchingUp(u64),
    /// This validator [waits to be admitted](Progress::is_unadmitted).
    Unadmitted,
    /// No quorum [shares this member's state](Progress::is_disputed).
    Disputed,
    /// This member [waits for its disk](Progress::is_waiting_for_disk).
    WaitingForDisk,
}

impl Status {
    /// Removes from [`linked`](Self::linked) the validators from which nothing has arrived at
    /// `node` for 15 seconds, although their connections may be open.
    pub fn unlink_silent(&mut self, node: &Node) {
        let silences = node.silences();
        for (index, validator) in (0..).zip(self.validators.iter()) {
            let silence = silences.get(&peer_id(&validator.key));
            if silence.is_some_and(|silence| *silence >= MAX_SILENCE) {
                self.linked.retain(|linked| *linked != index);
            }
        }
    }
}

impl Health {
    /// Whether the group serves through this member, as far as the member can tell.
    pub const fn is_available(&self) -> bool {
        use Condition::{Following, FollowingFew, NotVotingYet, Voting};
        matches!(self.condition, Voting | NotVotingYet | Following | FollowingFew)
    }

    /// Whether the group is available, but lacks the vote of this validator or of another.
    pub fn is_degraded(&self) -> bool {
        match self.condition {
            Condition::NotVotingYet => true,
            Condition::Voting => {
                !self.absent.is_empty()
                    || self.concerns.iter().any(|concern| non_voter(concern).is_some())
            }
            _ => false,
        }
    }

    pub(super) fn with(self, history: History) -> Self {
        Self { may_stop: self.may_stop && history.awaited.is_none(), history, ..self }
    }

    /// Judges a member by its own reports, and by what its node knows of the validators.
    pub(super) async fn observe(
        participants: &Participants,
        mut status: Status,
        progress: Progress,
        concerns: Vec<Concern>,
    ) -> Self {
        status.unlink_silent(participants.node());
        // A follower may be unable to reach validators that work, so it asks the mesh's roster.
        let alive =
            if status.place.is_none() { participants.maybe_alive().await.ok() } else { None };
        Self::judge(&status, progress, concerns, alive.as_ref())
    }

    pub(super) fn judge(
        status: &Status,
        progress: Progress,
        concerns: Vec<Concern>,
        alive: Option<&BTreeSet<PeerId>>,
    ) -> Self {
        let health = Self::by_voters(status, progress, concerns);
        let unanswered =
            (progress.is_unanswered && health.is_available()).then_some(Condition::NoQuorum);
        match out_of_step(progress).or_else(|| too_few_up(status, alive?)).or(unanswered) {
            Some(condition) => Self { condition, spare: 0, has_joined: false, ..health },
            None => health,
        }
    }

    fn by_voters(status: &Status, progress: Progress, concerns: Vec<Concern>) -> Self {
        let Progress { is_abstaining, stalled_for, .. } = progress;
        let is_follower = status.place.is_none();
        let is_voting = status.is_voting && !is_abstaining;
        let (linked, absent): (Vec<_>, Vec<_>) = (0..)
            .zip(status.validators.iter())
            .partition(|(index, _)| status.place == Some(*index) || status.linked.contains(index));
        let non_voters: Vec<PublicKey> = concerns.iter().filter_map(non_voter).collect();
        let others = linked.iter().filter(|(index, validator)| {
            status.place != Some(*index) && !non_voters.contains(&validator.key)
        });
        let reliable = others.clone().filter(|(_, other)| !is_unreliable(&concerns, other.key));
        let reliable: u64 = reliable.map(|(_, validator)| validator.stake).sum();
        let mut stakes: Vec<u64> = others.map(|(_, validator)| validator.stake).collect();
        let is_needed = reliable < status.validators.quorum();
        let own = status.place.filter(|_| !is_abstaining);
        stakes.extend(own.map(|index| status.validators.stake(index)));
        let unseen = absent.iter().map(|(_, validator)| &validator.stake);
        let may_have_quorum =
            !stakes.is_empty() && unseen.chain(&stakes).sum::<u64>() >= status.validators.quorum();
        let spare = spare(stakes, status.validators.quorum());
        let condition = match (spare, stalled_for) {
            (None, _) if is_abstaining => Condition::LostVotes,
            (None, None) if is_follower && may_have_quorum => Condition::FollowingFew,
            (None, _) => Condition::NoQuorum,
            (Some(_), Some(waited)) => Condition::Stalled(waited),
            (Some(_), None) if is_follower => Condition::Following,
            (Some(_), None) if is_voting => Condition::Voting,
            (Some(_), None) => Condition::NotVotingYet,
        };
        Self {
            condition,
            validators: status.validators.len(),
            absent: absent.iter().map(|(_, validator)| validator.key).collect(),
            spare: spare.filter(|_| stalled_for.is_none()).unwrap_or(0),
            has_joined: is_follower || is_voting,
            is_abstaining,
            may_stop: is_follower || (!is_needed && stalled_for.is_none()),
            concerns,
            history: History::default(),
        }
    }
}

/// Returns the gravest reason why a member can't serve, whatever the others do.
fn out_of_step(progress: Progress) -> Option<Condition> {
    let reasons = [
        progress.halt.map(Condition::Halted),
        progress.is_disputed.then_some(Condition::Disputed),
        progress.is_waiting_for_disk.then_some(Condition::WaitingForDisk),
        progress.behind_for.map(Condition::Behind),
        progress.behind_by.map(Condition::CatchingUp),
        progress.is_unadmitted.then_some(Condition::Unadmitted),
    ];
    reasons.into_iter().flatten().next()
}

/// Returns the validator whose vote is lacking by this concern.
const fn non_voter(concern: &Concern) -> Option<PublicKey> {
    match *concern {
        Concern::Halted { validator, .. }
        | Concern::Differs { validator, .. }
        | Concern::NotVoting { validator, .. } => Some(validator),
        _ => None,
    }
}

/// Whether a validator may vote now, but is nothing to rely on while another is stopped.
fn is_unreliable(concerns: &[Concern], validator: PublicKey) -> bool {
    concerns.contains(&Concern::DuplicateKey { validator })
        || concerns.contains(&Concern::FailingLeader { validator })
}

fn too_few_up(status: &Status, alive: &BTreeSet<PeerId>) -> Option<Condition> {
    let up = (0..).zip(status.validators.iter()).filter(|(index, validator)| {
        status.linked.contains(index) || alive.contains(&peer_id(&validator.key))
    });
    let stakes: Vec<u64> = up.map(|(_, validator)| validator.stake).collect();
    let condition = Condition::TooFewUp(stakes.len());
    spare(stakes, status.validators.quorum()).is_none().then_some(condition)
}

/// Returns how many validators can fail in the worst case, or `None` if there is no quorum.
fn spare(mut stakes: Vec<u64>, quorum: u64) -> Option<usize> {
    stakes.sort_unstable();
    let mut sum = 0;
    let needed = stakes.iter().position(|stake| {
        sum += stake;
        sum >= quorum
    });
    needed.map(|last| stakes.len() - 1 - last)
}

#[cfg(test)]
mod tests;
