//! Messages from other members, and local requests on their way to the leader.

use std::sync::Arc;

use aether_core::{Protocol as _, Time};

use super::{Replica, echoes};
use crate::{
    raft::{
        links::{Envelope, Links},
        proposals::{BatchHead, Turn},
        proto::{Body, Input, LogId, Message, Payload, Raft, ReplicaId, lateness::LastMessage},
    },
    simplex::proto::item::CommandBatchId,
};

/// Returns the ids of the batches in the log after an index.
fn batches_after(raft: &Raft, index: u64) -> impl Iterator<Item = CommandBatchId> {
    let entries = (index + 1..).map_while(|index| raft.log().entry(index));
    entries.filter_map(|entry| match &entry.payload {
        Payload::Data(data) => Some(BatchHead::of(data)?.id),
        _ => None,
    })
}

impl Replica {
    /// Returns an envelope's message, if it is for this incarnation and can be made whole.
    pub(in crate::raft) fn unpack(
        &self,
        Envelope { to, mut message, .. }: Envelope,
    ) -> Option<Message> {
        let me = self.raft.id().incarnation;
        let is_whole = to == 0
            || to == me
            || to == Envelope::abridged_to(me)
                && echoes::restore(&mut message.body, self.proposals.in_flight());
        is_whole.then_some(message)
    }

    /// Handles a message that was `sent` at a time of the sender's clock.
    pub(in crate::raft) fn on_message(
        &mut self,
        now: Time,
        from: ReplicaId,
        sent: Time,
        message: Message,
    ) {
        self.heard.insert(from, LastMessage::new(now, sent, self.raft.config()));
        if let Body::Propose { data } = &message.body {
            match self.turn_of(data) {
                Turn::Due => self.echoes.on_forwarded(from, data),
                Turn::Early | Turn::Past => return,
            }
        }
        let is_log_matched = self.is_log_matched_after(&message.body);
        self.raft.handle(now, Input::Message { from, message });
        if self.raft.leader() == Some(from) {
            self.is_log_matched = is_log_matched;
        }
    }

    /// Whether the log is known to match the leader's, given another message from the leader.
    fn is_log_matched_after(&self, body: &Body) -> bool {
        let has =
            |id: LogId| id.index <= self.raft.commit() || self.raft.log().id(id.index) == Some(id);
        match body {
            Body::Append { prev: id, .. } | Body::Compacted { base: id } => has(*id),
            // In a busy group, the committed entry may still be on its way here.
            Body::Heartbeat { commit, .. } => self.is_log_matched || has(*commit),
            _ => self.is_log_matched,
        }
    }

    /// Counts the members whose messages are late as heard, and returns whether there were any.
    pub(in crate::raft) fn hear_late_members(&mut self, now: Time, links: &Links) -> bool {
        let mut is_any_late = false;
        self.heard.retain(|member, last| {
            let inflow = links.inflow(&member.node);
            if inflow.is_some_and(|inflow| last.check_late(now, inflow, self.raft.config())) {
                self.raft.on_late(now, *member);
                is_any_late = true;
            }
            self.raft.leader() == Some(*member) || self.raft.log().membership().contains(member)
        });
        is_any_late
    }

    fn turn_of(&self, data: &[u8]) -> Turn {
        let head = &self.executor.head;
        let unapplied = batches_after(&self.raft, head.applied.last.index);
        let turn = |batch: BatchHead| batch.turn(&self.executor.sessions, head.time, unapplied);
        BatchHead::of(data).map_or(Turn::Due, turn)
    }

    /// Returns the time at which local requests that were held back are due.
    pub(in crate::raft) fn next_request_at(&self) -> Option<Time> {
        self.addressee()?;
        let batch = self.proposals.next_at(self.executor.head.time);
        batch.into_iter().chain(self.reads.next_at()).min()
    }

    /// Returns the leader, once this replica has a state that it trusts and a log that matches the
    /// leader's. Until then it may need a snapshot, which would cost the commands in flight their
    /// replies.
    fn addressee(&self) -> Option<ReplicaId> {
        self.raft
            .leader()
            .filter(|leader| self.is_log_matched || *leader == self.raft.id())
            .filter(|_| self.executor.head.applied.last.index > 0 && !self.is_suspect())
    }

    pub(super) fn pass_requests(&mut self, now: Time) {
        self.is_log_matched &= self.raft.leader().is_some_and(|leader| leader != self.raft.id());
        let Some(leader) = self.addressee() else { return };
        let current = Some((self.raft.term(), leader));
        let is_new = std::mem::replace(&mut self.addressed, current) != current;
        if is_new {
            self.proposals.on_new_leader();
        }
        let unapplied = batches_after(&self.raft, self.executor.head.applied.last.index);
        if let Some(probe) = self.proposals.look_for_loss(now, unapplied) {
            self.reads.push(probe);
        }
        while let Some(data) = self.proposals.next_batch(now, self.executor.head.time) {
            self.propose(now, leader, data);
        }
        if let Some(id) = self.reads.next_request(now, is_new) {
            self.raft.handle(now, Input::Read(id));
        }
    }

    fn propose(&mut self, now: Time, leader: ReplicaId, data: Arc<[u8]>) {
        if leader != self.raft.id() || self.turn_of(&data) == Turn::Due {
            self.raft.handle(now, Input::Propose(data));
        }
    }
}
