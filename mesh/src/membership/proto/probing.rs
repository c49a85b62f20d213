//! Probing: target selection, ack handling and timeouts.
//!
//! Rules 2 and 5 of the [roster](super).

use std::time::Duration;

use aether_core::{PublicKey, Time};

use super::{Member, Message, Roster, Update};

/// For so long after a ping, its ack is still recognized.
pub(super) const MAX_ACK_DELAY: Duration = Duration::from_secs(60);

/// An outstanding ping.
#[derive(Debug)]
pub(super) struct Probe {
    pub(super) target: PublicKey,
    sent: Time,
    pub(super) deadline: Time,
    indirect_sent: bool,
    /// Whether the deadline was already extended because our timer fired late.
    extended: bool,
}

/// A ping sent on behalf of another member, to which the ack is relayed.
#[derive(Debug)]
pub(super) struct IndirectProbe {
    requester: PublicKey,
    number: u64,
    pub(super) until: Time,
}

impl Roster {
    /// Treats a late timer as a sign that acks may be waiting unread.
    pub(super) fn detect_starvation(&mut self, due: Option<Time>) {
        let late = due.map_or(Duration::ZERO, |due| self.now.since(due));
        if late > self.config.probe_timeout / 4 {
            self.local_health = (self.local_health + 1).min(8);
            let (now, more) = (self.now, late.min(self.config.probe_timeout));
            for probe in self.probes.values_mut().filter(|probe| !probe.extended) {
                probe.deadline = probe.deadline.max(now) + more;
                probe.extended = true;
            }
        }
    }

    /// Returns the target of the next regular probe.
    pub(super) fn next_target(&mut self) -> Option<PublicKey> {
        if !self.is_crowded() {
            return self.next_in_round();
        }
        // Either end's probe shows both that the link works, so they share the work.
        let idle = self
            .connected_members()
            .filter(|(peer, member)| member.suspect_since.is_none() && !self.is_probing(peer));
        let stalest = idle.min_by_key(|(_, member)| (member.latency.is_some(), member.last_seen));
        stalest.map(|(peer, _)| *peer)
    }

    fn is_probing(&self, peer: &PublicKey) -> bool {
        self.probes.values().any(|probe| probe.target == *peer)
    }

    pub(super) fn probe_soon(&mut self, peer: PublicKey) {
        if self.members.contains_key(&peer) && !self.urgent.contains(&peer) {
            self.urgent.push_back(peer);
        }
    }

    /// Gives up a ping that may have been lost with its connection. If the member has failed, the
    /// next dial shows that.
    pub(super) fn forget_probe(&mut self, peer: &PublicKey) {
        if self.members.get(peer).is_some_and(|member| !member.is_suspected()) {
            self.probes.retain(|_, probe| probe.target != *peer || probe.indirect_sent);
        }
    }

    fn next_in_round(&mut self) -> Option<PublicKey> {
        loop {
            if self.round.is_empty() {
                self.round = self.members.keys().copied().collect();
                for last in (1..self.round.len()).rev() {
                    let other = self.random_below(last + 1);
                    self.round.swap(last, other);
                }
            }
            let target = self.round.pop()?;
            if self.members.contains_key(&target) {
                return Some(target);
            }
        }
    }

    /// Picks a random suspect that isn't being probed. Suspects are probed on a separate schedule,
    /// so that a large number of them doesn't delay the detection of other failures.
    pub(super) fn next_suspect(&mut self) -> Option<PublicKey> {
        let waits = |(peer, member): (&PublicKey, &Member)| {
            (member.suspect_since.is_some() && !self.is_probing(peer)).then_some(*peer)
        };
        let suspects: Vec<PublicKey> = self.members.iter().filter_map(waits).collect();
        let at = self.random_below(suspects.len());
        suspects.get(at).copied()
    }

    pub(super) fn probe(&mut self, target: PublicKey) {
        if self.is_probing(&target) {
            return;
        }
        let number = self.number();
        let deadline = self.now + self.scaled(self.config.probe_timeout);
        let probe =
            Probe { target, sent: self.now, deadline, indirect_sent: false, extended: false };
        self.probes.insert(number, probe);
        // Send the suspicion directly to the suspect, so that it can refute it.
        let suspect = self.members.get(&target).filter(|member| member.is_suspected());
        let suspect = suspect.filter(|_| !self.is_cut_off() || self.is_near(&target));
        let suspicion = suspect.map(|member| Update::suspect(target, member.card.version()));
        let updates = suspicion.into_iter().collect();
        self.send(target, Message::Ping { number, updates });
    }

    pub(super) fn expire_probes(&mut self) {
        let late: Vec<u64> = self
            .probes
            .iter()
            .filter(|(_, probe)| probe.deadline <= self.now)
            .map(|(number, _)| *number)
            .collect();
        for number in late {
            let Some(mut probe) = self.probes.remove(&number) else { continue };
            self.overdue.insert(number, probe.sent);
            let last_seen = self.members.get(&probe.target).map(|member| member.last_seen);
            if last_seen.is_none_or(|last_seen| last_seen > probe.sent) {
                continue;
            }
            if probe.indirect_sent {
                if self.last_received < probe.sent {
                    self.local_health = (self.local_health + 1).min(8);
                }
                self.suspect(probe.target);
                continue;
            }
            probe.indirect_sent = true;
            probe.extended = false;
            probe.deadline = self.now + self.scaled(self.config.probe_interval);
            let target = probe.target;
            self.probes.insert(number, probe);
            for helper in self.helpers(target) {
                let target = (*target.as_bytes()).into();
                self.send(helper, Message::PingFor { number, target, updates: Vec::new() });
            }
        }
    }

    fn helpers(&mut self, target: PublicKey) -> Vec<PublicKey> {
        let healthy = |(key, member): (&PublicKey, &Member)| {
            (*key != target && self.is_near(key) && member.suspect_since.is_none()).then_some(*key)
        };
        let mut others: Vec<PublicKey> = self.members.iter().filter_map(healthy).collect();
        let mut helpers = Vec::new();
        while helpers.len() < self.config.indirect && !others.is_empty() {
            let at = self.random_below(others.len());
            helpers.push(others.swap_remove(at));
        }
        helpers
    }

    pub(super) fn on_ack(&mut self, from: PublicKey, number: u64) {
        if let Some(indirect) = self.indirect.remove(&number) {
            let ack = Message::Ack { number: indirect.number, updates: Vec::new() };
            self.send(indirect.requester, ack);
            return;
        }
        if let Some(sent) = self.overdue.remove(&number) {
            self.on_late_answer(sent);
        }
        let Some(probe) = self.probes.remove(&number) else { return };
        let now = self.now;
        self.local_health = self.local_health.saturating_sub(1);
        if from != probe.target {
            self.on_neighbour_found(&probe.target);
        }
        if let Some(member) = self.members.get_mut(&probe.target) {
            member.hear(now);
            if from == probe.target {
                let sample = now.since(probe.sent);
                // RFC 6298's smoothing: one eighth of the new sample.
                let smooth = |old: Duration| (old * 7 + sample) / 8;
                member.latency = Some(member.latency.map_or(sample, smooth));
            }
        }
    }

    pub(super) fn on_ping_for(&mut self, requester: PublicKey, number: u64, target: PublicKey) {
        let has_capacity = self.indirect.len() < self.config.max_members;
        if !self.members.contains_key(&target) || !self.is_near(&target) || !has_capacity {
            return;
        }
        let ours = self.number();
        let until = self.now + self.config.probe_interval * 10;
        self.indirect.insert(ours, IndirectProbe { requester, number, until });
        self.send(target, Message::Ping { number: ours, updates: Vec::new() });
    }
}
