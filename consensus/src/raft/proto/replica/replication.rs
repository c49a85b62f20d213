//! Log replication and commitment.

use aether_core::Time;

use super::{Output, Raft, State};
use crate::raft::proto::{
    config::Config,
    log::{Entry, Log, LogId, Payload},
    membership::ReplicaId,
    message::{Body, Message},
    progress::Progress,
};

/// Returns the probe message, which asks whether a follower has the entry before `progress.next`.
pub(super) fn probe(log: &Log, progress: &Progress, commit: u64) -> Body {
    match log.id(progress.next - 1) {
        Some(prev) => Body::Append { prev, entries: Vec::new(), commit },
        None => Body::Compacted { base: log.base().last },
    }
}

/// Returns an append with the next entries for a follower, if any can be sent.
fn next_append(log: &Log, progress: &mut Progress, commit: u64, config: &Config) -> Option<Body> {
    let prev = log.id(progress.next - 1)?;
    let (mut entries, mut bytes) = (Vec::new(), 0);
    let window = progress.window(log.last().index, config.max_inflight);
    for entry in window.map_while(|index| log.entry(index)) {
        entries.push(entry.clone());
        bytes += entry.weight();
        if bytes >= config.max_append {
            break;
        }
    }
    if entries.is_empty() {
        return None;
    }
    let last = prev.index + entries.len() as u64;
    progress.on_sent(last, bytes, log.last().index);
    progress.commit_sent = commit.min(last);
    Some(Body::Append { prev, entries, commit })
}

/// The leader's side.
impl Raft {
    pub(super) fn append_own(&mut self, payload: Payload) {
        self.write_entry(Entry { term: self.hard.term, time: self.wall, payload });
    }

    /// Sets the timer to the next multiple of the interval, so that the heartbeats of all groups on
    /// a node are sent together.
    pub(super) fn schedule_heartbeat(&mut self) {
        let interval = u64::try_from(self.config.heartbeat.as_micros()).unwrap_or(u64::MAX);
        let late = self.now.as_micros().checked_rem(interval).unwrap_or(0);
        self.deadline = Time::from_micros(self.now.as_micros() - late) + self.config.heartbeat;
    }

    pub(super) fn on_heartbeat_timeout(&mut self) {
        if !self.check_leadership() {
            return;
        }
        self.schedule_heartbeat();
        self.maintain_membership();
        self.start_round(true);
        let State::Leader(leader) = &mut self.state else { return };
        leader.commit_before = self.commit;
        let mut probes = Vec::new();
        for (id, progress) in &mut leader.followers {
            // An append or its acknowledgement may have been lost.
            let is_stuck = progress.matched == progress.matched_before;
            if progress.is_probing || (is_stuck && progress.matched < self.log.last().index) {
                probes.push((*id, probe(&self.log, progress, self.commit)));
            }
            progress.matched_before = progress.matched;
        }
        probes.into_iter().for_each(|(id, body)| self.send(id, body));
    }

    /// Sends a heartbeat of a new round to the voters, and optionally to the learners.
    pub(super) fn start_round(&mut self, with_learners: bool) {
        let (commit, term) = (self.committed(), self.hard.term);
        let State::Leader(leader) = &mut self.state else { return };
        leader.round += 1;
        let voters = &self.log.membership().voters;
        for to in leader.followers.keys().filter(|id| with_learners || voters.contains(id)) {
            let message = Message { term, body: Body::Heartbeat { commit, round: leader.round } };
            self.outputs.push_back(Output::Send { to: *to, message });
        }
    }

    pub(super) fn committed(&self) -> LogId {
        self.log.id(self.commit).expect("the log is never compacted past the commit index")
    }

    /// Sends each follower the entries that its window allows, and the commit index.
    pub(super) fn replicate(&mut self) {
        let (commit, term, config) = (self.committed(), self.hard.term, self.config);
        let State::Leader(leader) = &mut self.state else { return };
        for (to, progress) in &mut leader.followers {
            let mut send = |body| {
                self.outputs.push_back(Output::Send { to: *to, message: Message { term, body } });
            };
            while let Some(append) = next_append(&self.log, progress, commit.index, &config) {
                send(append);
            }
            let has_entry = !progress.is_probing && progress.next > commit.index;
            if has_entry && progress.commit_sent < commit.index {
                progress.commit_sent = commit.index;
                send(Body::Heartbeat { commit, round: 0 });
            }
        }
    }

    /// Returns the progress of a follower that has just replied, if it is a member.
    fn hear(&mut self, from: &ReplicaId) -> Option<&mut Progress> {
        let State::Leader(leader) = &mut self.state else { return None };
        let progress = leader.followers.get_mut(from)?;
        progress.heard = Some(self.now);
        Some(progress)
    }

    pub(super) fn on_heartbeat_ack(&mut self, from: ReplicaId, round: u64) {
        if let Some(progress) = self.hear(&from) {
            progress.round = progress.round.max(round);
        }
    }

    pub(super) fn on_appended(&mut self, from: ReplicaId, index: u64) {
        let last = self.log.last().index;
        if let Some(progress) = self.hear(&from).filter(|_| index <= last) {
            progress.on_appended(index);
            self.continue_transfer(from);
        }
    }

    pub(super) fn on_rejected(&mut self, from: ReplicaId, prev: u64, hint: LogId) {
        let common = self.log.last_at_most(hint).map_or(0, |id| id.index);
        let Some(progress) = self.hear(&from).filter(|it| it.is_rejected_by(prev)) else { return };
        let before = (progress.is_probing, progress.next);
        progress.probe(common.min(prev.saturating_sub(1)));
        // Probe again only if the probe position changed: a follower that contradicts its own
        // acknowledgement would otherwise reject probes in an endless loop.
        if before != (true, progress.next) {
            let progress = progress.clone();
            self.send(from, probe(&self.log, &progress, self.commit));
        }
    }

    /// Commits the entries that a majority has on disk. Entries of earlier terms are committed only
    /// together with an entry of this term (section 3.6.2).
    pub(super) fn advance_commit(&mut self) {
        let State::Leader(leader) = &self.state else { return };
        let matched = |id: &ReplicaId| match leader.followers.get(id) {
            Some(progress) => progress.matched,
            None => self.disk.durable,
        };
        let index = self.log.membership().quorum_value(matched);
        if index >= leader.first && index > self.commit {
            self.commit_through(index);
            self.finish_change();
        }
    }

    pub(super) fn commit_through(&mut self, last: u64) {
        while self.commit < last
            && let Some(entry) = self.log.entry(self.commit + 1)
        {
            self.commit += 1;
            self.outputs.push_back(Output::Apply { index: self.commit, entry: entry.clone() });
        }
    }
}

/// The follower's side.
impl Raft {
    pub(super) fn on_append(
        &mut self,
        leader: ReplicaId,
        prev: LogId,
        entries: Vec<Entry>,
        commit: u64,
    ) {
        // Committed entries were compared before: see `conflicts`.
        if prev.index > self.commit && !self.log.contains(prev) {
            let hint = self.log.last_at_most(prev).unwrap_or_else(|| self.committed());
            return self.send(leader, Body::Rejected { prev: prev.index, hint });
        }
        let last = prev.index + entries.len() as u64;
        for (index, entry) in (prev.index + 1..).zip(entries) {
            if index <= self.commit || self.log.contains(LogId { term: entry.term, index }) {
                continue;
            }
            self.truncate(index);
            self.write_entry(entry);
        }
        self.commit_through(commit.min(last));
        self.send_when_synced(leader, Body::Appended { index: last.max(self.commit) });
    }

    pub(super) fn on_heartbeat(&mut self, leader: ReplicaId, commit: LogId, round: u64) {
        if self.log.contains(commit) {
            self.commit_through(commit.index);
        }
        if round > 0 {
            self.send(leader, Body::HeartbeatAck { round });
        }
    }

    pub(super) fn on_compacted(&mut self, leader: ReplicaId, base: LogId) {
        if base.index <= self.commit || self.log.contains(base) {
            self.on_append(leader, base, Vec::new(), base.index);
        } else {
            self.outputs.push_back(Output::FetchSnapshot(leader));
        }
    }
}
