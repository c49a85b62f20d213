//! The safety invariants, and the convergence check after all faults have healed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use aether_consensus::raft::proto::{HardState, LogId, Membership, Payload, ReplicaId, Role};
use aether_sim::{NodeId, World};

use super::{
    disk::{hard_state, holds},
    group::{Cluster, node_of},
};

#[derive(Debug)]
pub(super) enum Event {
    /// A replica applied an entry. `latest` is the newest membership in that replica's log.
    Applied {
        last: LogId,
        digest: u64,
        payload: Payload,
        latest: Arc<Membership>,
    },
    Installed {
        last: LogId,
        digest: u64,
    },
    /// A replica granted a vote, or sent a vote request, which implies a vote for itself.
    Voted(HardState),
    Reading(u64),
    Read {
        id: u64,
        index: u64,
    },
    Removed(ReplicaId),
}

/// What an observer of all nodes knows.
#[derive(Debug, Default)]
pub(super) struct History {
    leaders: BTreeMap<u64, ReplicaId>,
    /// The commit index of each term's leader when it was elected.
    elected_at: BTreeMap<u64, u64>,
    /// The id of each committed entry, and the state machine's digest after it.
    committed: Vec<(LogId, u64)>,
    /// The latest committed membership.
    pub(super) membership: Arc<Membership>,
    /// The replicas whose removal was requested, and those whose removal was committed.
    pub(super) unwanted: BTreeSet<ReplicaId>,
    removed: BTreeSet<ReplicaId>,
    /// The commit index at the start of each read.
    reads: BTreeMap<u64, u64>,
    /// The highest serial numbers among served reads and among committed proposals.
    pub(super) served: u64,
    pub(super) proposed: u64,
}

fn ensure(holds: bool, rule: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| rule.into())
}

impl History {
    fn check_state(&self, last: LogId, digest: u64) -> Result<(), String> {
        let known = self.committed.get(last.index as usize - 1);
        ensure(known == Some(&(last, digest)), "all state machines go through the same states")
    }

    fn on_event(
        &mut self,
        world: &World<Cluster>,
        node: NodeId,
        event: &Event,
    ) -> Result<(), String> {
        match event {
            Event::Applied { last, digest, .. } => self.check_state(*last, *digest),
            Event::Installed { last, digest } => {
                world.sometimes("a snapshot was installed");
                self.check_state(*last, *digest)
            }
            Event::Voted(sent) => {
                let synced = hard_state(world.disk(node));
                ensure(synced == *sent || synced.term > sent.term, "a vote is synced, then sent")
            }
            Event::Reading(id) => {
                self.reads.insert(*id, self.committed.len() as u64);
                Ok(())
            }
            Event::Read { id, index } => {
                self.served = self.served.max(*id);
                let range = self.reads[id]..=self.committed.len() as u64;
                ensure(range.contains(index), "a read covers all that was committed before it")
            }
            Event::Removed(id) => {
                world.sometimes("a replica stopped");
                ensure(self.removed.contains(id), "a replica stops only once it is removed")
            }
        }
    }

    /// Checks and records an entry when it is first applied, at any member.
    fn on_commit(
        &mut self,
        world: &World<Cluster>,
        cluster: &Cluster,
        event: &Event,
    ) -> Result<(), String> {
        let Event::Applied { last, digest, payload, latest } = event else { return Ok(()) };
        if last.index <= self.committed.len() as u64 {
            return Ok(());
        }
        self.committed.push((*last, *digest));
        // A replica may have lost its disk while its acknowledgement was in flight.
        let has =
            |id: &ReplicaId| !cluster.is_current(id) || holds(world.disk(node_of(*id)), *last);
        let holders = latest.voters.iter().filter(|id| has(id)).count();
        ensure(2 * holders > latest.voters.len(), "a committed entry is on a majority's disks")?;
        match payload {
            Payload::Blank => {}
            Payload::Data(data) => {
                let number = u64::from_be_bytes(data[..].try_into().unwrap());
                self.proposed = self.proposed.max(number);
            }
            Payload::Membership(next) => {
                let old = std::mem::replace(&mut self.membership, Arc::clone(next));
                for id in old.members().filter(|id| !next.contains(id)) {
                    let is_due = self.unwanted.contains(id) || !cluster.is_current(id);
                    ensure(is_due, "nobody is removed without a reason")?;
                    self.removed.insert(*id);
                }
                let changed = old.voters.symmetric_difference(&next.voters).count();
                ensure(changed <= 1, "the voters change one at a time")?;
                if changed == 1 {
                    let grew = next.voters.len() > old.voters.len();
                    world.sometimes(if grew { "a voter was added" } else { "a voter was removed" });
                }
            }
        }
        Ok(())
    }

    fn check_leader(&mut self, world: &World<Cluster>, node: NodeId) -> Result<(), String> {
        let raft = world.node(node).map(|member| &member.raft);
        let Some(raft) = raft.filter(|raft| raft.role() == Role::Leader) else { return Ok(()) };
        let first = *self.leaders.entry(raft.term()).or_insert(raft.id());
        ensure(first == raft.id(), "a term has one leader")?;
        // A leader may commit an entry from an earlier term, but only together with an entry from
        // its own term.
        let term_of = |index| raft.log().id(index).map(|id| id.term);
        let (since, commit) =
            (*self.elected_at.entry(raft.term()).or_insert(raft.commit()), raft.commit());
        ensure(
            commit == since || term_of(commit) == Some(raft.term()),
            "a leader commits its own term",
        )?;
        let Some((last, _)) = self.committed.last().filter(|(last, _)| last.term <= raft.term())
        else {
            return Ok(());
        };
        let log = raft.log();
        let has = log.id(last.index) == Some(*last) || log.base().last.index > last.index;
        ensure(has, "a leader has all that earlier terms committed")
    }
}

pub(super) fn watch(world: &mut World<Cluster>, cluster: &Cluster) {
    let cluster = cluster.clone();
    world.invariant("Raft is safe", move |world| {
        let mut history = cluster.history.borrow_mut();
        for (node, event) in world.observed() {
            let known = history.committed.len();
            history.on_commit(world, &cluster, event)?;
            let follows = world.node(*node).is_some_and(|it| it.raft.role() == Role::Follower);
            if follows && history.committed.len() > known {
                world.sometimes("a follower committed an entry before its leader");
            }
            history.on_event(world, *node, event)?;
        }
        ensure(world.nodes().all(|(_, member)| member.halt.is_none()), "no sound replica halts")?;
        world.touched().map_or(Ok(()), |node| history.check_leader(world, node))
    });
}

/// Whether the members are exactly the running replicas, with enough voters and the same state.
pub(super) fn has_converged(world: &World<Cluster>, cluster: &Cluster) -> bool {
    let history = cluster.history.borrow();
    let membership = &history.membership;
    let leader = history.leaders.values().next_back().copied();
    membership.voters.len() >= cluster.target
        && membership.members().count() == world.ids().len()
        && membership.members().all(|id| cluster.is_current(id))
        && world.nodes().all(|(_, member)| {
            let (raft, applied) = (&member.raft, member.machine.applied.last);
            let is_complete = applied.index == history.committed.len() as u64;
            is_complete && raft.log().last() == applied && raft.leader() == leader
        })
}

/// Whether each replica that has applied as much as its leader has the leader's state, unless one
/// of the two has halted.
pub(super) fn survivors_agree(world: &World<Cluster>) -> bool {
    let running = || {
        world.nodes().map(|(_, member)| member).filter(|one| one.halt.is_none() && !one.is_removed)
    };
    running().all(|member| {
        let leader = running().find(|leader| member.raft.leader() == Some(leader.raft.id()));
        leader.is_none_or(|leader| {
            leader.machine.applied.last.index != member.machine.applied.last.index
                || leader.machine.digest == member.machine.digest
        })
    })
}
