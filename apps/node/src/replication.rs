//! Health summaries and advice for stores, sharded maps, the broker, groups and ledgers.
//!
//! The status commands, the doctor and the commands that wait all use these summaries. The
//! functions here are pure: the API queries the members and passes their responses in.

pub(crate) mod groups;
pub(crate) mod maps;
pub(crate) mod voters;

use aether_consensus::raft::{self, MemberState};
use aether_core::PublicKey;
use aether_mesh::{PeerId, identity::peer_id};

use crate::{
    api::{Finding, Replica, ReplicaState, Replication, ReplicationKind, ReplicationState},
    config::DEFAULT_STORE,
};

/// A store, map, broker, group or ledger of this node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Subject<'a> {
    pub(crate) kind: ReplicationKind,
    pub(crate) name: &'a str,
    /// This node.
    pub(crate) me: PublicKey,
}

/// A state, with its summary and advice.
#[derive(Debug)]
struct Verdict {
    state: ReplicationState,
    summary: String,
    advice: Option<String>,
}

impl Verdict {
    fn new(state: ReplicationState, summary: impl Into<String>) -> Self {
        Self { state, summary: summary.into(), advice: None }
    }

    fn advise(self, advice: impl Into<String>) -> Self {
        Self { advice: Some(advice.into()), ..self }
    }
}

impl Subject<'_> {
    /// Formats a CLI command for the subject, in backticks.
    pub(crate) fn command(&self, verb: &str, arguments: &str) -> String {
        let Self { kind, name, .. } = *self;
        let selector = match kind {
            // `join` takes the name from the ticket.
            _ if verb == "join" => String::new(),
            ReplicationKind::Broker => String::new(),
            ReplicationKind::Store if name == DEFAULT_STORE => String::new(),
            ReplicationKind::Store => format!(" --store {name}"),
            _ => format!(" {name}"),
        };
        format!("`{}`", format!("{} {verb}{selector} {arguments}", kind.command()).trim_end())
    }

    /// Returns the command that deletes this node's replica without notifying the other members.
    pub(crate) fn forget_command(&self) -> String {
        match self.kind {
            ReplicationKind::Shardmap => self.command("forget", ""),
            _ => self.command("leave", "--force"),
        }
    }

    fn report(&self, Verdict { state, summary, advice }: Verdict) -> Replication {
        Replication {
            kind: self.kind,
            name: self.name.to_owned(),
            state,
            summary,
            advice,
            spare: 0,
            has_joined: false,
            members: Vec::new(),
        }
    }

    /// Describes a subject that has stopped on this node, or could not be opened.
    pub(crate) fn stopped(&self, why: &str) -> Replication {
        self.report(self.stopped_verdict(why, None))
    }

    fn stopped_verdict(&self, why: &str, successor: Option<PeerId>) -> Verdict {
        let verdict =
            Verdict::new(ReplicationState::Stopped, format!("stopped on this node: {why}"));
        let Some(successor) = successor else { return verdict };
        verdict.advise(format!(
            "get the new ticket by running {} on {successor}, then run {} on this node; joining \
             deletes this node's old data, which you can save first with {}",
            self.command("ticket", ""),
            self.command("join", "TICKET"),
            self.command("backup", "FILE"),
        ))
    }

    /// Returns the verdict while no member has answered this node.
    fn unanswered(&self) -> Verdict {
        Verdict::new(ReplicationState::Joining, "joining: no member has responded yet").advise(
            format!(
                "check that a member is running and listed by `aether peers`; to cancel, run {}",
                { self.forget_command() }
            ),
        )
    }

    /// Returns the advice for a lost majority.
    fn lost_majority(&self) -> String {
        format!(
            "start the nodes that are down; if their data is permanently lost, back up this node's \
             replica with {}, then run {}",
            self.command("backup", "FILE"),
            self.command("recover", ""),
        )
    }

    /// Returns the advice for a member that is not current.
    fn remedy(&self, peer: PeerId, state: ReplicaState) -> String {
        let replace = match self.kind {
            ReplicationKind::Shardmap => self.command("drain", &peer.to_string()),
            _ => format!(
                "{} on a new node",
                self.command("join", &format!("TICKET --replace {peer}"))
            ),
        };
        match state {
            ReplicaState::Down => format!("start {peer}; if it is permanently lost, run {replace}"),
            ReplicaState::NoCopy => {
                format!(
                    "{peer} has lost its data: run {} on that node",
                    self.command("join", "TICKET")
                )
            }
            ReplicaState::Stopped => {
                format!("run {} on {peer} to see why it stopped", self.command("status", ""))
            }
            ReplicaState::DiskFull => format!("free up disk space on {peer}"),
            ReplicaState::NoLeader => format!("check the connection from {peer} to the leader"),
            ReplicaState::Unknown => {
                "upgrade all members: older releases don't report health".to_owned()
            }
            ReplicaState::Behind | ReplicaState::Current => {
                format!("wait for {peer} to catch up before you stop another node")
            }
        }
    }

    fn replica(&self, member: &raft::Member) -> Replica {
        Replica {
            peer: peer_id(&member.id.node),
            host: None,
            is_self: member.id.node == self.me,
            is_voter: member.is_voter,
            is_leader: member.is_leader,
            state: replica_state(member.state),
            behind: member.lag,
            may_stop: false,
        }
    }
}

/// Why a subject has stopped on this node.
#[derive(Clone, Debug)]
pub(crate) struct Stopped {
    pub(crate) why: String,
    /// A node of the store, map or broker that has superseded it.
    pub(crate) successor: Option<PeerId>,
}

const fn replica_state(state: MemberState) -> ReplicaState {
    match state {
        MemberState::Current => ReplicaState::Current,
        MemberState::Behind => ReplicaState::Behind,
        MemberState::NoLeader => ReplicaState::NoLeader,
        MemberState::DiskFull => ReplicaState::DiskFull,
        MemberState::Stopped => ReplicaState::Stopped,
        MemberState::NoCopy => ReplicaState::NoCopy,
        MemberState::Down => ReplicaState::Down,
        _ => ReplicaState::Unknown,
    }
}

/// Describes how many more member failures can be tolerated.
fn spare_text(spare: usize) -> String {
    match spare {
        0 => "cannot lose any".to_owned(),
        spare => format!("can lose {spare}"),
    }
}

/// Returns the doctor's finding on a subject.
pub(crate) fn finding(replication: &Replication) -> Finding {
    let Replication { kind, name, state, summary, advice, .. } = replication;
    // A group that waits for its validators is being set up, and impairs nothing yet.
    let is_founding = *state == ReplicationState::Joining
        && matches!(kind, ReplicationKind::Group | ReplicationKind::Ledger);
    Finding {
        about: kind.to_string(),
        hinders: *state != ReplicationState::Healthy && !is_founding,
        says: format!("{name}: {summary}"),
        advice: advice.clone(),
    }
}
