//! The health of a group, derived from its members' reports. Does no I/O.
//!
//! It also names two voters that can't reach each other. A third member may not be stopped if those
//! two would then need each other.

use std::collections::BTreeMap;

use aether_core::PublicKey;

use super::{
    Halt,
    concerns::{self, Concern},
    inquiry::Finding,
    proto::{LogId, Membership, ReplicaId},
    report::Report,
};

/// The health of a Raft group at one moment, as its members themselves report it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// The voters, then the learners. Empty if no node with a copy of the group has answered.
    pub members: Vec<Member>,
    /// The target number of voters.
    pub target: u8,
    /// One of the queried nodes that belongs to a group which has replaced this group, if any.
    pub successor: Option<PublicKey>,
    /// The last log entry of each node that reported a copy of the group, whether or not the node
    /// is a member.
    pub copies: BTreeMap<PublicKey, LogId>,
    /// A leader that didn't answer this node, although some members still follow it. The group
    /// probably works for them.
    pub unreachable_leader: Option<PublicKey>,
    /// What the members have found by comparing themselves with each other.
    pub concerns: Vec<Concern>,
}

/// A member in a [`Health`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The replica's id. A node that has lost its data and rejoined briefly appears as two members.
    pub id: ReplicaId,
    /// Whether it votes.
    pub is_voter: bool,
    /// Whether it leads.
    pub is_leader: bool,
    /// Its state.
    pub state: MemberState,
    /// The number of committed entries that the member lacks, if the leader has answered.
    pub lag: Option<u64>,
}

/// The state of a [`Member`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberState {
    /// The member is the leader or is following it, and has every entry that was committed two
    /// seconds ago.
    Current,
    /// The member follows the leader, and is catching up.
    Behind,
    /// The member is running, but has no contact with a leader.
    NoLeader,
    /// The member's disk accepts no writes.
    DiskFull,
    /// The node has the replica's data, but isn't running the replica.
    Stopped,
    /// The node responds, but has lost this replica's data.
    NoCopy,
    /// The node doesn't respond.
    Down,
    /// The member's leader is [unreachable](Health::unreachable_leader).
    Unknown,
    /// The member runs on a copy of its data folder, which may be old. It has no vote until it has
    /// heard every other member, or a leader.
    AwaitsMembers,
}

impl MemberState {
    /// Whether the member is running, and is known to still have its data.
    pub const fn is_up(self) -> bool {
        !matches!(self, Self::Stopped | Self::NoCopy | Self::Down | Self::AwaitsMembers)
    }
}

impl Finding {
    pub(super) const fn report(&self) -> Option<&Report> {
        match self {
            Self::Copy { report, .. } => report.as_ref(),
            _ => None,
        }
    }

    pub(super) fn is_disk_full(&self) -> bool {
        self.report().is_some_and(|report| report.is_running && !report.is_writable)
    }
}

/// Whether full disks leave too few voters to store an entry. Those voters still confirm reads.
pub(super) fn lacks_room(findings: &BTreeMap<PublicKey, Finding>, members: &Membership) -> bool {
    let may_store = |id: &ReplicaId| {
        let finding = findings.get(&id.node);
        let state = state(id, finding, Leader::None);
        finding.is_none() || (state.is_up() && state != MemberState::DiskFull)
    };
    findings.values().any(Finding::is_disk_full) && !members.has_quorum(may_store)
}

/// The leader of a group, as determined from the nodes' answers.
#[derive(Clone, Copy)]
enum Leader<'a> {
    None,
    /// A leader that has followers, but didn't answer.
    Unreachable(ReplicaId),
    Reporting(&'a Report),
}

impl<'a> Leader<'a> {
    fn find(findings: &'a BTreeMap<PublicKey, Finding>) -> Self {
        let running = || findings.values().filter_map(Finding::report).filter(|r| r.is_running);
        let term = running().map(|report| report.term).max();
        let mut latest = running().filter(|report| Some(report.term) == term);
        if let Some(report) = latest.clone().find(|report| report.leads()) {
            return Self::Reporting(report);
        }
        let Some(followed) = latest.find_map(|report| report.leader) else { return Self::None };
        match findings.get(&followed.node) {
            Some(Finding::Down) => Self::Unreachable(followed),
            _ => Self::None,
        }
    }

    const fn unreachable(self) -> Option<ReplicaId> {
        if let Self::Unreachable(id) = self { Some(id) } else { None }
    }

    const fn id(self) -> Option<ReplicaId> {
        match self {
            Self::None | Self::Unreachable(_) => None,
            Self::Reporting(report) => Some(report.replica),
        }
    }

    /// Returns the state of a member that is or may be running, according to the leader.
    fn state_of(self, id: &ReplicaId) -> MemberState {
        let report = match self {
            Self::None | Self::Unreachable(_) => return MemberState::NoLeader,
            Self::Reporting(report) if report.replica == *id => return MemberState::Current,
            Self::Reporting(report) => report,
        };
        match report.followers.iter().find(|follower| follower.id == *id) {
            Some(follower) if follower.is_active && follower.is_current => MemberState::Current,
            Some(follower) if follower.is_active => MemberState::Behind,
            _ => MemberState::NoLeader,
        }
    }

    fn lag_of(self, id: &ReplicaId) -> Option<u64> {
        let Self::Reporting(report) = self else { return None };
        let follower = report.followers.iter().find(|follower| follower.id == *id);
        Some(follower.map_or(0, |follower| report.commit.saturating_sub(follower.matched)))
    }
}

/// Returns a member's state. The member's own report is more recent, but the leader's is more
/// informative.
fn state(id: &ReplicaId, finding: Option<&Finding>, leader: Leader<'_>) -> MemberState {
    match finding {
        None | Some(Finding::Down) => MemberState::Down,
        Some(Finding::NoCopy | Finding::NameConflict | Finding::Successor) => MemberState::NoCopy,
        Some(Finding::Copy { report: None, .. }) => MemberState::Stopped,
        Some(Finding::Copy { report: Some(report), .. }) => match report {
            _ if report.replica != *id => MemberState::NoCopy,
            Report { is_running: false, .. } => MemberState::Stopped,
            _ if report.awaits_members() => MemberState::AwaitsMembers,
            Report { is_writable: false, .. } => MemberState::DiskFull,
            Report { leader: Some(followed), .. } if leader.unreachable() == Some(*followed) => {
                MemberState::Unknown
            }
            _ => leader.state_of(id),
        },
    }
}

/// Whether a copy with this halt, or with none, is part of the group's own history.
const fn is_sound(halt: Option<Halt>) -> bool {
    !matches!(halt, Some(Halt::StateDiffers { .. } | Halt::OldCopy { .. }))
}

impl Health {
    pub(super) fn judge(findings: &BTreeMap<PublicKey, Finding>) -> Self {
        let leader = Leader::find(findings);
        let reports = findings.values().filter_map(Finding::report);
        let reports = reports.filter(|report| !report.membership.voters.is_empty());
        let best = match leader {
            Leader::Reporting(report) => Some(report),
            _ => reports.clone().max_by_key(|report| (is_sound(report.halt()), report.last)),
        };
        let membership = best.map(|report| report.membership.clone()).unwrap_or_default();
        let member = |id: &ReplicaId| Member {
            id: *id,
            is_voter: membership.voters.contains(id),
            is_leader: leader.id() == Some(*id),
            state: state(id, findings.get(&id.node), leader),
            lag: leader.lag_of(id),
        };
        let successor = findings.iter().find(|(_, finding)| **finding == Finding::Successor);
        Self {
            members: membership.members().map(member).collect(),
            target: membership.target,
            successor: successor.map(|(node, _)| *node),
            copies: reports.map(|report| (report.replica.node, report.last)).collect(),
            unreachable_leader: leader.unreachable().map(|id| id.node),
            concerns: concerns::find(findings, &membership),
        }
    }

    /// Returns the reason for which a node has halted, if it has.
    pub fn halt_of(&self, node: &PublicKey) -> Option<Halt> {
        self.concerns.iter().find_map(|concern| match concern {
            Concern::Halted(halted, halt) if halted == node => Some(*halt),
            _ => None,
        })
    }

    /// Returns the voters.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_voter)
    }

    /// Returns the number of voters that make a majority.
    pub fn majority(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    fn count_voters(&self, counts: impl Fn(&Member) -> bool) -> usize {
        self.voters().filter(|voter| counts(voter)).count()
    }

    /// Whether a majority of the voters is up. The group then has a leader, or will soon.
    pub fn has_majority(&self) -> bool {
        self.count_voters(|voter| voter.state.is_up()) >= self.majority()
    }

    /// Whether the group accepts writes: it has a leader that a majority follows.
    pub fn is_available(&self) -> bool {
        use MemberState::{Behind, Current, Unknown};
        let following =
            self.count_voters(|voter| matches!(voter.state, Current | Behind | Unknown));
        self.members.iter().any(|member| member.is_leader) && following >= self.majority()
    }

    /// Returns how many more voters may fail without stopping the group.
    pub fn spare(&self) -> usize {
        let current = self.count_voters(|voter| voter.state == MemberState::Current);
        current.saturating_sub(self.majority())
    }

    /// Whether the group stays available, and loses no data, if a node is stopped or loses its disk
    /// now.
    pub fn may_stop(&self, node: &PublicKey) -> bool {
        let Some(member) = self.members.iter().rfind(|member| member.id.node == *node) else {
            return true;
        };
        let stays = |voter: &Member| voter.id.node != *node && voter.state == MemberState::Current;
        let is_cut =
            |a: PublicKey, b: PublicKey| self.concerns.contains(&Concern::Cut(a.min(b), a.max(b)));
        // One of the remaining voters must lead, and only those that it reaches can follow.
        let reach = |leader: &Member| {
            self.count_voters(|voter| stays(voter) && !is_cut(leader.id.node, voter.id.node))
        };
        let others = self.voters().filter(|voter| stays(voter)).map(reach).max().unwrap_or(0);
        let voters = self.voters().count();
        let is_promoted_next = !member.is_voter && voters < self.target.into();
        2 * others > voters + usize::from(is_promoted_next)
    }

    /// Whether a node has caught up and finished joining: its previous incarnation is removed, and
    /// it is a voter unless the group has enough voters.
    pub fn has_joined(&self, node: &PublicKey) -> bool {
        let mut selves = self.members.iter().filter(|member| member.id.node == *node);
        let (Some(member), None) = (selves.next(), selves.next()) else { return false };
        matches!(member.state, MemberState::Current | MemberState::Unknown)
            && self.unreachable_leader.is_none()
            && (member.is_voter || self.voters().count() >= self.target.into())
    }

    /// Whether a majority of the voters would be up after a node's removal.
    pub(super) fn may_remove(&self, node: &PublicKey) -> bool {
        let staying = || self.members.iter().filter(|member| member.id.node != *node);
        let has_successor = staying().any(|member| !member.is_voter && member.state.is_up());
        let voters = staying().filter(|member| member.is_voter).count();
        let up = staying().filter(|member| member.is_voter && member.state.is_up()).count();
        2 * up > voters || (has_successor && 2 * (up + 1) > voters + 1)
    }

    /// Returns the node with the most complete log: one that has every committed entry found in any
    /// of the [`copies`](Self::copies). Ties go to `preferred`. A copy whose state differs from
    /// the others' comes last, and so does an [old one](Halt::OldCopy), whatever it has added.
    pub fn best_copy(&self, preferred: &PublicKey) -> Option<PublicKey> {
        let best = self
            .copies
            .iter()
            .max_by_key(|&(node, last)| (is_sound(self.halt_of(node)), *last, node == preferred));
        best.map(|(node, _)| *node)
    }
}

#[cfg(test)]
mod tests;
