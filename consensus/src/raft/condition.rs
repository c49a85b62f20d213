//! What a group's [`Health`] means for one of its members.

use aether_core::PublicKey;

use super::{
    health::{Health, Member, MemberState},
    published::Status,
};

/// The state of a Raft group as one member sees it. If several apply, it is the first in this list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition {
    /// No majority is up, and this member has [lost its vote](Status::has_lost_vote).
    LostVote,
    /// Other members follow this leader, which doesn't answer this member.
    CutOff(PublicKey),
    /// No node with a copy of the group has answered.
    Unanswered,
    /// Too few voters are up to elect a leader.
    NoMajority,
    /// Writes fail, and this voter's disk is full.
    DiskFull(PublicKey),
    /// A majority of the voters is up, but has not agreed on a leader.
    Electing,
    /// The group works, and this member is catching up.
    Joining,
    /// The group works, but this voter is not [current](MemberState::Current).
    Degraded(Member),
    /// The group works, with fewer voters than its target.
    TooFewVoters,
    /// The group works, and all its voters are current.
    Healthy,
    /// In place of [`NoMajority`](Self::NoMajority), if this voter
    /// [waits for the other members](MemberState::AwaitsMembers).
    AwaitsMembers(PublicKey),
}

impl Health {
    /// Returns the state of the group for the member whose status is `own`.
    pub fn condition(&self, own: &Status) -> Condition {
        let voters = self.voters().count();
        if !self.has_majority() && own.has_lost_vote() {
            Condition::LostVote
        } else if let Some(leader) = self.unreachable_leader {
            Condition::CutOff(leader)
        } else if voters == 0 {
            Condition::Unanswered
        } else if !self.has_majority() {
            let waiting = self.voters().find(|voter| voter.state == MemberState::AwaitsMembers);
            waiting.map_or(Condition::NoMajority, |voter| Condition::AwaitsMembers(voter.id.node))
        } else if !self.is_available() {
            let full = self.voters().find(|voter| voter.state == MemberState::DiskFull);
            full.map_or(Condition::Electing, |voter| Condition::DiskFull(voter.id.node))
        } else if !self.has_joined(&own.me.node) {
            Condition::Joining
        } else if let Some(voter) = self.voters().find(|voter| voter.state != MemberState::Current)
        {
            Condition::Degraded(*voter)
        } else if voters < self.target.into() {
            Condition::TooFewVoters
        } else {
            Condition::Healthy
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{MemberState::*, *};
    use crate::raft::proto::{Membership, ReplicaId};

    fn id(node: u8) -> ReplicaId {
        ReplicaId { node: PublicKey::from_bytes([node; 32]), incarnation: 1 }
    }

    /// Returns the health of a group that wants three voters, and is led by the first.
    fn voters(states: &[MemberState]) -> Health {
        let voter = |(node, &state)| Member {
            id: id(node),
            is_voter: true,
            is_leader: node == 0,
            state,
            lag: None,
        };
        Health { members: (0..).zip(states).map(voter).collect(), target: 3, ..Health::default() }
    }

    fn seen_by(me: ReplicaId, health: &Health) -> Condition {
        let voters = health.voters().map(|voter| voter.id).collect();
        let membership = Arc::new(Membership { voters, ..Membership::default() });
        health.condition(&Status { me, term: 1, leader: None, applied: 0, membership })
    }

    #[test]
    fn a_full_disk_is_not_taken_for_an_election() {
        assert_eq!(seen_by(id(0), &voters(&[DiskFull])), Condition::DiskFull(id(0).node));
        assert_eq!(seen_by(id(0), &voters(&[NoLeader])), Condition::Electing);
    }

    #[test]
    fn a_missing_majority_is_told_by_its_cause() {
        assert_eq!(seen_by(id(0), &voters(&[])), Condition::Unanswered);
        let on_copy = voters(&[Down, AwaitsMembers, NoLeader]);
        assert_eq!(seen_by(id(2), &on_copy), Condition::AwaitsMembers(id(1).node));
        let mut health = voters(&[Down, NoCopy, NoLeader]);
        assert_eq!(seen_by(id(2), &health), Condition::NoMajority);
        let restored = ReplicaId { incarnation: 2, ..id(1) };
        assert_eq!(seen_by(restored, &health), Condition::LostVote);
        health.unreachable_leader = Some(id(0).node);
        assert_eq!(seen_by(id(2), &health), Condition::CutOff(id(0).node));
    }

    #[test]
    fn a_healthy_group_has_all_its_voters_current() {
        assert_eq!(seen_by(id(0), &voters(&[Current; 3])), Condition::Healthy);
        assert_eq!(seen_by(id(0), &voters(&[Current; 2])), Condition::TooFewVoters);
        let health = voters(&[Current, Current, Behind]);
        assert_eq!(seen_by(id(0), &health), Condition::Degraded(health.members[2]));
        assert_eq!(seen_by(id(2), &health), Condition::Joining);
    }
}
