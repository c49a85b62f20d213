//! The host's side of [inquiries](crate::raft::inquiry). The host answers other nodes' inquiries,
//! and sends its own: to the voters of all groups, and to further nodes for groups that may have
//! lost contact with their members or been superseded.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::{PublicKey, Time};
use aether_mesh::identity::peer_id;

use super::{Host, tables::Done};
use crate::{
    env,
    error::SubmitError,
    raft::{
        concerns::Concern,
        inquiry::{self, Answer, Finding, MAX_QUESTIONS, Parties, Question},
        replica::{Replica, ReplicaRun},
        storage::Slot,
        survey,
        ticket::Tombstone,
    },
    search::Search,
};

/// The interval between inquiries to the known members of a group.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);
/// The initial interval between inquiries to other nodes of the mesh. It doubles up to
/// `LONGEST_MESH_INTERVAL`.
const FIRST_MESH_INTERVAL: Duration = Duration::from_millis(250);
const LONGEST_MESH_INTERVAL: Duration = Duration::from_secs(8);
/// The most groups that are compared in a round without a special reason. Further ones take turns,
/// so that a map of many shards doesn't fill a slow link with reports.
const MAX_ROUTINE: usize = 16;

/// The schedule of the host's own inquiries.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    next_members: Time,
    next_mesh: Time,
    mesh_interval: Duration,
    search: Search<PublicKey>,
    /// The number of rounds of inquiries to members.
    round: usize,
    /// The nodes whose answer is awaited.
    asked: BTreeSet<PublicKey>,
}

impl Schedule {
    /// Whether this round includes the group at `position`, of `count` groups.
    const fn has_turn(&self, position: usize, count: usize) -> bool {
        let period = count.div_ceil(MAX_ROUTINE);
        position % period == self.round % period
    }

    /// Resets the schedule, because a group has just been opened.
    pub(super) fn restart(&mut self, now: Time) {
        self.next_members = now;
        self.next_mesh = now;
        self.mesh_interval = Duration::ZERO;
        self.search = Search::default();
    }
}

impl Host {
    pub(super) fn answer(&self, asker: PublicKey, questions: &[Question]) -> Vec<Answer> {
        let parties = Parties { asker, answerer: self.node.secret_key().public() };
        let slots: BTreeMap<&str, Slot> =
            self.groups.iter().map(|(slot, group)| (group.name.as_str(), *slot)).collect();
        let is_writable = self.refusal.is_none() && self.io.storage.store.check_room(1).is_ok();
        let answer = |question: &Question| {
            let Some(slot) = slots.get(question.name.as_str()) else { return Answer::NOTHING };
            let report = || match self.replicas.get(slot) {
                Some(replica) => Some(replica.report(is_writable)),
                None => self.last_reports.get(slot).cloned(),
            };
            parties.answer(question, &self.groups[slot].secret, &self.succession(*slot), report)
        };
        questions.iter().map(answer).collect()
    }

    pub(super) fn concerns(&self, name: &str) -> Vec<Concern> {
        let below = format!("{name}/");
        let is_meant = |replica: &&Replica| {
            replica.group.name == name || replica.group.name.starts_with(&below)
        };
        self.replicas.values().filter(is_meant).flat_map(Replica::concerns).collect()
    }

    /// Starts the inquiries that are due.
    pub(super) fn inquire(&mut self, now: Time) {
        if now < self.inquiries.next_members.min(self.inquiries.next_mesh) {
            return;
        }
        if now >= self.inquiries.next_members {
            self.inquiries.next_members = now + MEMBERS_INTERVAL;
            self.inquiries.round = self.inquiries.round.wrapping_add(1);
            let members = self.replicas.values().flat_map(Replica::nodes_to_ask).collect();
            self.ask(members);
        }
        if now >= self.inquiries.next_mesh {
            let is_needed = self.replicas.values().any(|replica| replica.is_out_of_touch());
            let interval =
                if is_needed { 2 * self.inquiries.mesh_interval } else { Duration::ZERO };
            let interval = interval.clamp(FIRST_MESH_INTERVAL, LONGEST_MESH_INTERVAL);
            self.inquiries.mesh_interval = interval;
            self.inquiries.next_mesh = now + interval;
            if is_needed {
                let node = self.node.clone();
                self.tasks.spawn(async move {
                    Done::Listed(survey::mesh_nodes(&node).await.unwrap_or_default())
                });
            } else {
                self.inquiries.search = Search::default();
            }
        }
    }

    /// Asks some of the mesh's nodes.
    pub(super) fn on_listed(&mut self, nodes: BTreeSet<PublicKey>) {
        let round = self.inquiries.search.next_round(env::now(), Vec::from_iter(nodes));
        self.ask(round.into_iter().collect());
    }

    /// Asks nodes about the groups in which they vote, and about all groups that are in doubt.
    fn ask(&mut self, mut peers: BTreeSet<PublicKey>) {
        peers.remove(&self.node.secret_key().public());
        for peer in peers {
            let concerned = self.replicas.iter().enumerate().filter(|(position, (_, replica))| {
                let is_due = self.inquiries.has_turn(*position, self.replicas.len())
                    || replica.needs_answer(&peer);
                (is_due && replica.raft.compares_with(&peer)) || replica.is_in_doubt()
            });
            let (runs, groups): (Vec<_>, Vec<_>) = concerned
                .map(|(_, (slot, replica))| ((*slot, replica.run), replica.group.clone()))
                .unzip();
            if groups.is_empty() || !self.inquiries.asked.insert(peer) {
                continue;
            }
            let node = self.node.clone();
            let host = self.requests.clone();
            self.tasks.spawn(async move {
                let mut findings = Vec::new();
                for groups in groups.chunks(MAX_QUESTIONS) {
                    findings.extend(inquiry::ask(&node, &host, peer, groups).await);
                }
                Done::Asked { peer, findings: runs.into_iter().zip(findings).collect() }
            });
        }
    }

    pub(super) fn on_findings(
        &mut self,
        peer: PublicKey,
        findings: Vec<((Slot, ReplicaRun), Finding)>,
    ) {
        self.inquiries.asked.remove(&peer);
        let now = self.clock.now();
        for ((slot, run), finding) in findings {
            let Some(replica) = self.replica(slot, run) else { continue };
            replica.on_finding(peer, &finding);
            replica.compare(now, peer, &finding);
            self.replicas[&slot].seek_witness(&finding, &mut self.io.links);
            match finding {
                Finding::Successor => self.on_superseded(slot, peer),
                Finding::Copy { predecessors, .. } => self.learn_predecessors(slot, &predecessors),
                _ => {}
            }
        }
    }

    /// Permanently stops a superseded group, and keeps its data.
    pub(super) fn on_superseded(&mut self, slot: Slot, successor: PublicKey) {
        let mut succession = self.succession(slot);
        if succession.successor.replace(successor).is_some() {
            return;
        }
        self.put_succession(slot, succession);
        self.on_stopped(slot, SubmitError::Superseded { by: peer_id(&successor) });
    }

    /// Stores the tombstones of the groups that this group replaced, as reported by another member.
    /// Any member can then tell a replica of an old group that it is superseded.
    fn learn_predecessors(&mut self, slot: Slot, predecessors: &[Tombstone]) {
        let mut succession = self.succession(slot);
        if succession.predecessors.is_empty() && !predecessors.is_empty() {
            succession.predecessors = predecessors.to_vec();
            self.put_succession(slot, succession);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_are_bounded_and_leave_no_group_out() {
        for count in 1..300_usize {
            let mut asked = BTreeSet::new();
            for round in 0..count.div_ceil(MAX_ROUTINE) {
                let schedule = Schedule { round, ..Schedule::default() };
                let due = (0..count).filter(|position| schedule.has_turn(*position, count));
                assert!(due.clone().count() <= MAX_ROUTINE);
                asked.extend(due);
            }
            assert_eq!(asked.len(), count);
        }
    }
}
