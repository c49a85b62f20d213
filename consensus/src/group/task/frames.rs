//! Frames to and from other members.

use std::{sync::Arc, time::Duration};

use aether_mesh::identity::public_key;
use tokio_util::bytes::Bytes;

use super::Driver;
use crate::{
    comparison::proto::Report,
    execution::{
        erased::Machine,
        pool::{self, Refusal},
    },
    group::links::{self, Event},
    simplex::proto::{
        compact::Compact,
        item::Item,
        message::Message,
        replica::{Input, Peer, To},
    },
    snapshots::Offer,
};

impl Driver {
    pub(super) fn on_event(&mut self, event: Event) {
        match event {
            Event::Up { peer, link } => {
                let Some(key) = public_key(&peer) else { return };
                self.reads.barriers.retain_links(|other| {
                    *other != key && self.peers.linked_number(other).is_some()
                });
                if let Some(peer) = self.peers.on_up(key, link) {
                    self.step(Input::Connected(peer));
                    self.ask_for_anchor(To::Peer(peer));
                    let pending = self.pool.resend_frames(Duration::ZERO);
                    self.send_commands(To::Peer(peer), pending);
                    self.reads.barriers.ask_again();
                    self.send_report(To::Peer(peer));
                }
            }
            Event::Frame { peer, number, bytes, _permit } => {
                let Some(key) = public_key(&peer) else { return };
                if let Some(peer) = self.peers.find(&key, number) {
                    self.on_frame(peer, &bytes);
                }
            }
            Event::Down { peer, number } => {
                if let Some(key) = public_key(&peer) {
                    self.peers.on_down(&key, number);
                    self.compare();
                }
            }
            Event::Searched(found) => {
                self.member.on_searched(found.iter().filter_map(public_key).collect());
                self.compare();
            }
        }
    }

    fn on_frame(&mut self, from: Peer, bytes: &[u8]) {
        match bytes.split_first() {
            _ if bytes == links::GREETING => {}
            Some((&links::REPORT, bytes)) => match Report::decode(bytes) {
                Ok(report) => self.on_report(from, report),
                Err(error) => self.penalize(from, &error.to_string()),
            },
            Some((&links::BARRIER, bytes)) => self.on_barrier_frame(from, bytes),
            _ if self.is_behind() || self.member.halt().is_some() => {}
            Some((&links::MESSAGE, bytes)) => match Message::decode(&self.config.group, bytes) {
                Ok(message) => self.on_message(from, message),
                Err(error) => self.penalize(from, &error.to_string()),
            },
            Some((&links::COMMANDS, bytes)) => self.on_commands(from, bytes),
            Some((&links::COMPACT, bytes)) => match Compact::decode(bytes) {
                Ok(compact) => self.on_compact(from, compact),
                Err(error) => self.penalize(from, &error.to_string()),
            },
            Some((&links::OFFER, bytes)) => match Offer::decode(bytes) {
                Ok(offer) => self.on_offer(from, offer),
                Err(error) => self.penalize(from, &error.to_string()),
            },
            Some((&links::FINALITY, bytes)) => self.on_finality(from, bytes),
            Some((&links::HISTORY, bytes)) => self.on_history_frame(from, bytes),
            Some((&links::PROVING, bytes)) => match bytes.try_into() {
                Ok(height) => self.on_proving(u64::from_be_bytes(height)),
                Err(_) => self.penalize(from, "malformed height of a proof"),
            },
            Some((&links::REFUSAL, bytes)) => match Refusal::decode(bytes) {
                Ok(refusal) => self.on_refusal(from, refusal),
                Err(error) => self.penalize(from, &error.to_string()),
            },
            // The frame may be from a later release.
            Some(_) => {}
            None => self.penalize(from, "empty frame"),
        }
    }

    /// Asks for the block that a proof needs now. Otherwise the leader waits for its next tick, in
    /// the hope of more commands.
    pub(super) fn hasten_proof(&mut self) {
        let height = self.execution.last_nonempty();
        if self.execution.is_unagreed(height) {
            self.send(To::Validators, links::frame(links::PROVING, &height.to_be_bytes()));
            self.on_proving(height);
        }
    }

    fn on_proving(&mut self, height: u64) {
        // The sender may be a block ahead. A false height must not hide the true ones that follow.
        if height <= self.simplex.tip().height + 1 {
            self.proving = self.proving.max(height);
            self.update_work();
        }
    }

    fn on_commands(&mut self, from: Peer, bytes: &[u8]) {
        let time = self.time();
        let from_of = (from, self.config.validators.len());
        let Ok(refusals) = self.pool.on_commands(from_of, bytes, &self.execution, time) else {
            return self.penalize(from, "malformed commands");
        };
        for refusal in refusals {
            self.send(To::Peer(from), links::frame(links::REFUSAL, &refusal.encode()));
        }
        for (from, message) in self.proposals.complete(&self.pool, self.simplex.tip().height) {
            self.step(Input::Message { from, message });
        }
        self.update_work();
    }

    fn on_refusal(&mut self, from: Peer, refusal: Refusal) {
        let set = &self.config.validators;
        let Some(key) = self.peers.key(from).filter(|key| set.index(key).is_some()) else { return };
        if refusal.height >= self.chain.height() {
            self.pool.on_refusal(key, set, refusal);
        } else {
            // A validator that lags may only lack what the commands build on.
            self.pool.recheck(refusal.id, |commands| self.execution.refusal_of(commands));
        }
        self.offer_commands();
    }

    fn on_message(&mut self, from: Peer, mut message: Message) {
        let (height, is_chunk) = (self.simplex.tip().height, matches!(message, Message::Chunk(_)));
        match message {
            // A recovery counts only as far as this member's own anchor has it.
            Message::Certificate(certificate) if certificate.is_unsigned() => return,
            Message::Chunk(chunk) if chunk.finalization.is_unsigned() => {
                return self.simplex.follow_recovery(&self.member.anchor().checkpoint, chunk);
            }
            // It was offered both the first blocks and a snapshot, and has chosen.
            Message::Chunk(_)
                if height == 0
                    && self.snapshots.is_fetching()
                    && self.execution.local_history().is_some() =>
            {
                return;
            }
            Message::Proposal { vote, block } if self.simplex.is_far(block.header().height) => {
                message = Message::Vote(vote);
            }
            Message::Block(block) => message = self.proposals.on_block(from, block),
            Message::Vote(signed) => self.absences.on_vote(&self.simplex, from, &signed.vote),
            _ => {}
        }
        self.step(Input::Message { from, message });
        self.weigh_evidence();
        if is_chunk && self.simplex.tip().height > height {
            if self.archive.is_asking() {
                self.ask_for_blocks(To::Peer(from));
            }
            self.ask_for_anchor(To::Peer(from));
        }
    }

    fn on_compact(&mut self, from: Peer, compact: Compact) {
        let vote = compact.vote;
        self.absences.on_vote(&self.simplex, from, &vote.vote);
        // Only buffer a proposal that its signer, a validator, sent. Other senders are faulty, or
        // in another epoch.
        let is_own = from == Peer::validator(vote.signer)
            && self.config.validators.get(vote.signer).is_some();
        let message = match is_own && !self.simplex.is_far(compact.header.height) {
            true => self.proposals.on_compact(from, compact, &self.pool),
            false => Some(Message::Vote(vote)),
        };
        if let Some(message) = message {
            self.step(Input::Message { from, message });
        }
    }

    /// Closes the link to a peer that violated the protocol. The peer may reconnect.
    pub(super) fn penalize(&mut self, peer: Peer, why: &str) {
        self.metrics.faults.inc();
        tracing::warn!(?peer, why, group = %self.config.group,
            "disconnecting a misbehaving member");
        self.peers.disconnect(peer);
    }

    pub(super) fn send(&mut self, to: To, bytes: Bytes) {
        if self.member.halt().is_none() {
            self.peers.send(to, &bytes);
        }
    }

    pub(super) fn send_commands(&mut self, to: To, frames: Vec<pool::Frame>) {
        for frame in frames {
            self.send(to, frame.encode(links::COMMANDS).into());
        }
    }
}

/// Wraps the state machine's prepare hook, if any, to run on frames before the driver gets them.
pub(super) fn preparer(machine: &dyn Machine) -> Option<links::Prepare> {
    let prepare = machine.prepare()?;
    Some(Arc::new(move |frames| {
        // The driver reports malformed frames.
        let items = frames.iter().flat_map(|bytes| pool::items(bytes).map_while(Result::ok));
        let batches = items.filter_map(|(_, item)| match item {
            Item::Batch { commands, .. } => Some(commands.iter()),
            _ => None,
        });
        prepare(&mut batches.flatten());
    }))
}
