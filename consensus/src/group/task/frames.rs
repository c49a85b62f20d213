//! Frames to and from other members.

use std::{sync::Arc, time::Duration};

use aether_mesh::identity::public_key;
use tokio_util::bytes::Bytes;

use super::Driver;
use crate::{
    execution::{machine::StateMachine, pool},
    group::links::{self, Event},
    simplex::proto::{
        compact::Compact,
        item::Item,
        message::Message,
        replica::{Input, Peer, To, WINDOW},
    },
    snapshots::Offer,
};

impl<S: StateMachine> Driver<S> {
    pub(super) fn on_event(&mut self, event: Event) {
        match event {
            Event::Up { peer, link } => {
                let Some(key) = public_key(&peer) else { return };
                if let Some(peer) = self.peers.on_up(key, link) {
                    self.step(Input::Connected(peer));
                    let pending = self.pool.resend_frames(Duration::ZERO);
                    self.send_commands(To::Peer(peer), pending);
                }
            }
            Event::Frame { peer, number, bytes, _permit } => {
                let Some(key) = public_key(&peer) else { return };
                if let Some(peer) = self.peers.find(&key, number)
                    && !self.is_behind()
                {
                    self.on_frame(peer, &bytes);
                }
            }
            Event::Down { peer, number } => {
                if let Some(key) = public_key(&peer) {
                    self.peers.on_down(&key, number);
                }
            }
        }
    }

    fn on_frame(&mut self, from: Peer, bytes: &[u8]) {
        match bytes.split_first() {
            Some((&links::MESSAGE, bytes)) => match Message::decode(&self.config.group, bytes) {
                Ok(message) => self.on_message(from, message),
                Err(error) => self.penalize(from, &error.to_string()),
            },
            Some((&links::COMMANDS, bytes)) => {
                let (time, from_of) = (self.time(), (from, self.config.validators.len()));
                if self.pool.on_commands(from_of, bytes, &self.execution, time).is_err() {
                    self.penalize(from, "malformed commands");
                }
                for (from, message) in
                    self.proposals.complete(&self.pool, self.simplex.tip().height)
                {
                    self.step(Input::Message { from, message });
                }
                self.update_work();
            }
            Some((&links::COMPACT, bytes)) => match Compact::decode(bytes) {
                Ok(compact) => self.on_compact(from, compact),
                Err(error) => self.penalize(from, &error.to_string()),
            },
            Some((&links::OFFER, bytes)) => match Offer::decode(bytes) {
                Ok(offer) => self.on_offer(from, offer),
                Err(error) => self.penalize(from, &error.to_string()),
            },
            _ => self.penalize(from, "unknown frame kind"),
        }
    }

    fn on_message(&mut self, from: Peer, mut message: Message) {
        let (height, is_chunk) = (self.simplex.tip().height, matches!(message, Message::Chunk(_)));
        match message {
            Message::Block(block) => message = self.proposals.on_block(from, block),
            Message::Vote(signed) => self.absences.on_vote(&self.simplex, from, &signed.vote),
            _ => {}
        }
        self.step(Input::Message { from, message });
        self.halt_on_fork();
        if is_chunk && self.simplex.tip().height > height {
            self.search_on_blocks(from);
        }
    }

    fn on_compact(&mut self, from: Peer, compact: Compact) {
        let vote = compact.vote;
        self.absences.on_vote(&self.simplex, from, &vote.vote);
        // Only buffer a proposal that its signer, a validator, sent. Other senders are faulty, or
        // in another epoch.
        let is_own = from == Peer::validator(vote.signer)
            && self.config.validators.get(vote.signer).is_some();
        // Don't buffer proposals that are far ahead: a member that is catching up would have to
        // keep every new block until it reached them.
        let is_far = self.simplex.is_behind()
            && compact.header.height > self.simplex.tip().height.saturating_add(WINDOW);
        let message = match is_own && !is_far {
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
        if self.failed.is_none() {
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
pub(super) fn preparer<S: StateMachine>(machine: &S) -> Option<links::Prepare> {
    let prepare = machine.prepare()?;
    Some(Arc::new(move |frames| {
        let mut all: Vec<S::Command> = Vec::new();
        // The driver reports malformed frames.
        for (_, item) in frames.iter().flat_map(|bytes| pool::items(bytes).map_while(Result::ok)) {
            let Item::Lot { commands, .. } = item else { continue };
            all.extend(commands.iter().flat_map(ciborium::from_reader::<S::Command, _>));
        }
        prepare(&all);
    }))
}
