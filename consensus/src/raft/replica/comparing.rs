//! A replica's side of comparing itself with the voters: their vitals, its own, and halting.

use aether_core::{PublicKey, Time};
use aether_mesh::identity::peer_id;

use super::{Io, Replica};
use crate::{
    env::wall,
    error::SubmitError,
    raft::{
        Halt,
        concerns::{self, Concern},
        inquiry::Finding,
        links::Links,
        proto::{Body, Message, ReplicaId, Vitals},
    },
};

/// The unanswered inquiries in a row after which a voter counts as unreachable, and not as slow.
const MAX_MISSES: u8 = 4;

impl From<Halt> for SubmitError {
    fn from(halt: Halt) -> Self {
        match halt {
            Halt::LogDiffers { peer, index } | Halt::OldCopy { peer, index } => {
                Self::LogDiffers { peer: peer_id(&peer), index }
            }
            Halt::StateDiffers { peer, index } => {
                Self::StateDiffers { peer: peer_id(&peer), index }
            }
            Halt::KeyInUse => Self::KeyInUse,
        }
    }
}

impl Replica {
    pub(super) fn vitals(&self) -> Vitals {
        let silent = self.misses.iter().filter(|(_, misses)| **misses >= MAX_MISSES);
        Vitals {
            digest: self.executor.comparison.digest(),
            wall: wall(),
            skew: self.reading.skew,
            ahead: self.executor.head.time.saturating_sub(self.reading.time),
            unreachable: silent.map(|(node, _)| *node).collect(),
            halt: self.halt,
            jump: self.reading.jump,
            awaits_members: !self.raft.awaited().is_empty(),
        }
    }

    pub(super) fn read_clocks(&mut self, now: Time, wall: u64) {
        let is_voter = self.raft.compares_with(&self.raft.id().node);
        let reading = self.clocks.read(now, wall, is_voter, self.executor.head.time);
        if reading.jump > 0 && self.reading.jump == 0 {
            let seconds = reading.jump / 1000;
            tracing::warn!(seconds, "the clock has jumped ahead: set it, or confirm the time");
        }
        self.reading = reading;
    }

    /// Compares this replica with a node's answer.
    pub(in crate::raft) fn compare(&mut self, now: Time, peer: PublicKey, finding: &Finding) {
        let report = finding.report().filter(|report| report.is_running);
        let has_answered = report.is_some();
        if has_answered && (self.raft.compares_with(&peer) || self.raft.is_only_voter()) {
            self.clocks.end_doubt();
        }
        if has_answered && self.raft.leader().is_some_and(|leader| leader.node == peer) {
            self.is_unchecked = false;
        }
        self.clocks.retain(|node| self.raft.compares_with(node));
        self.answers.retain(|node, _| self.raft.compares_with(node));
        self.misses.retain(|node, _| self.raft.compares_with(node));
        if !self.raft.compares_with(&peer) {
            return;
        }
        self.answers.insert(peer, finding.clone());
        let misses = self.misses.entry(peer).or_default();
        *misses = if *finding == Finding::Down { misses.saturating_add(1) } else { 0 };
        if let Some(vitals) = report.and_then(|report| report.vitals.as_ref()) {
            self.clocks.observe(now, peer, vitals.wall);
        }
        // A voter's node may be back as another replica, whose state has no say yet.
        let voters = &self.raft.log().membership().voters;
        let report = report.filter(|report| voters.contains(&report.replica) || report.leads());
        // A lone voter may run on an old copy. It learns that before it can lead this replica.
        let report = report.filter(|report| {
            let is_followed =
                self.raft.leader() == Some(report.replica) && self.raft.term() == report.term;
            is_followed || report.membership.voters.len() > 1
        });
        let digest = report.and_then(|report| Some(report.vitals.as_ref()?.digest));
        self.executor.comparison.observe(peer, digest);
    }

    /// Returns the concerns that this replica's report and the voters' latest answers show.
    pub(in crate::raft) fn concerns(&self) -> Vec<Concern> {
        let mut findings = self.answers.clone();
        findings.retain(|node, _| self.raft.compares_with(node));
        let own = Finding::Copy { predecessors: Vec::new(), report: Some(self.report(true)) };
        findings.insert(self.raft.id().node, own);
        concerns::find(&findings, self.raft.log().membership())
    }

    /// Whether a decision waits for a voter's answer, so that the voter is asked out of turn.
    pub(in crate::raft) fn needs_answer(&self, peer: &PublicKey) -> bool {
        let is_disputed = self.misses.keys().any(|voter| self.executor.comparison.differs(voter));
        let is_unclear = self.misses.get(peer).is_none_or(|count| (1..MAX_MISSES).contains(count));
        self.is_unchecked
            || is_disputed
            || is_unclear
            || self.answers.get(peer).is_some_and(Finding::is_disk_full)
    }

    /// Whether local requests must wait, because this replica's state may not be its leader's.
    pub(super) fn is_suspect(&self) -> bool {
        let leader = self.raft.leader().filter(|leader| *leader != self.raft.id());
        leader.is_some_and(|id| self.is_unchecked || self.executor.comparison.differs(&id.node))
    }

    /// Whether this replica may be a copy of a founder's disk, from before the others joined.
    pub(super) fn may_be_outgrown(&self) -> bool {
        self.was_alone && self.raft.is_only_voter() && self.raft.log().membership().target > 1
    }

    /// Opens a link to a node with a copy of the group, whose greeting shows any lost writes.
    pub(in crate::raft) fn seek_witness(&self, finding: &Finding, links: &mut Links) {
        let is_waiting = self.was_alone && self.raft.leader().is_none();
        if let Some(report) = finding.report().filter(|_| is_waiting || self.may_be_outgrown()) {
            self.send(links, report.replica, Message { term: 0, body: Body::Stale });
        }
    }

    /// Opens links to the members that a replica on a copy waits for. A member counts as heard once
    /// its greeting has shown no lost writes.
    pub(super) fn hear_awaited_members(&mut self, links: &mut Links) {
        self.raft.on_heard(|node| links.is_greeted(node));
        for &node in self.raft.awaited() {
            let message = Message { term: 0, body: Body::Stale };
            self.send(links, ReplicaId { node, incarnation: 0 }, message);
        }
    }

    /// Notes the data folder as trusted, once the replica waits for nobody.
    pub(super) fn note_folder(&mut self, io: &mut Io) {
        if !self.is_folder_noted && self.raft.awaited().is_empty() {
            self.is_folder_noted = true;
            io.storage.trust_folder(&mut io.batch, self.slot);
        }
    }

    /// Fails if the replica must halt. A difference is stored, so that a restart changes nothing.
    pub(super) fn check_halt(&mut self, now: Time, io: &mut Io) -> Result<(), SubmitError> {
        if self.halt.is_none()
            && let Some(halt) = self.executor.comparison.judge(now, &self.raft)
        {
            io.storage.put_halt(&mut io.batch, self.slot, &self.group.secret, halt);
            self.halt = Some(halt);
        }
        self.halt.map_or(Ok(()), |halt| Err(halt.into()))
    }
}
