//! Catch-up: retransmitting and requesting missed messages.

use std::sync::Arc;

use aether_core::Hash;
use aether_light::{Certificate, Choice, Vote};

use super::{Fault, Peer, Scheme, Simplex, To, voting::Connects};
use crate::simplex::proto::{
    block::Block,
    message::{Chunk, Message},
};

/// The maximum number of certificates per reply.
const MAX_CERTIFICATES: usize = 32;
/// The maximum number of missing blocks requested at once.
const MAX_WANTED: usize = 8;
/// The maximum number of own votes resent at once.
const MAX_RESENT: usize = 16;

impl<S: Scheme> Simplex<S> {
    /// Resends messages that may have been lost: the certificate that ended the last view, this
    /// node's votes above the tip, and its proposal.
    pub(super) fn rebroadcast(&mut self) {
        self.broadcast_latest();
        if self.awaits_permit() {
            self.send_hello(To::Validators);
        }
        if self.is_voting() {
            self.resend_votes(To::Validators);
        }
    }

    /// Returns this node's votes above the tip, oldest first. A follower has none.
    pub(super) fn own_votes(&self) -> Vec<Vote> {
        let epoch = self.config.epoch;
        let floor = self.tip.view;
        let mut votes = Vec::new();
        if self.config.me.is_none() {
            return votes;
        }
        for (view, voted) in self.log.views().filter(|(view, _)| *view > floor) {
            let vote = |choice| Vote { epoch, view, choice };
            votes.extend(voted.notarized.map(|block| vote(Choice::Notarize(block))));
            votes.extend(voted.nullified.then(|| vote(Choice::Nullify)));
            votes.extend(voted.finalized.map(|block| vote(Choice::Finalize(block))));
        }
        votes
    }

    /// Broadcasts the certificate that ended the last view.
    pub(super) fn broadcast_latest(&mut self) {
        if let Some(latest) = self.latest().cloned() {
            self.send(To::Validators, Message::Certificate(latest));
        }
    }

    /// Broadcasts the certificates that justify a proposal: the parent's notarization and the
    /// nullifications of the views in between, or the newest of them if there are many.
    pub(super) fn send_justification(&mut self, parent_view: u64, view: u64) {
        let ended = self.rounds.range(parent_view..view).rev().filter_map(|(at, round)| match at {
            at if *at == parent_view => round.notarization.as_ref(),
            _ => round.nullification.as_ref(),
        });
        let grounds: Vec<_> = ended.take(MAX_CERTIFICATES).cloned().collect();
        for certificate in grounds.into_iter().rev() {
            self.send(To::Validators, Message::Certificate(certificate));
        }
    }

    /// Resends this node's latest votes, oldest first.
    pub(super) fn resend_votes(&mut self, to: To) {
        let votes = self.own_votes();
        let old = votes.len().saturating_sub(MAX_RESENT);
        for vote in votes.into_iter().skip(old) {
            let signed = self.sign(vote);
            let own = self.leader(vote.view) == signed.signer;
            let candidate = match vote.choice {
                Choice::Notarize(hash) if own => self.blocks.get(&hash),
                _ => None,
            };
            let message = match candidate {
                Some(candidate) => {
                    Message::Proposal { vote: signed, block: Arc::clone(&candidate.block) }
                }
                None => Message::Vote(signed),
            };
            self.send(to, message);
        }
    }

    /// Sends a lagging peer the certificates that bring it up to this node's view.
    pub(super) fn send_catch_up(&mut self, peer: Peer) {
        let (finalization, latest) = (self.finalization.clone(), self.latest().cloned());
        let other = latest.filter(|latest| finalization.as_ref() != Some(latest));
        for certificate in [finalization, other].into_iter().flatten() {
            self.send_to(peer, Message::Certificate(certificate));
        }
    }

    /// Handles a new link. Earlier messages to the peer may have been lost.
    pub(super) fn on_connected(&mut self, peer: Peer) {
        self.send_catch_up(peer);
        if self.awaits_permit() {
            self.send_hello(To::Peer(peer));
        }
        if self.is_voting() {
            self.resend_votes(To::Peer(peer));
        }
    }

    /// Requests missing notarized blocks and missing view certificates.
    pub(super) fn fetch(&mut self) {
        self.fetch_ahead();
        let missing = self.missing().into_iter().take(MAX_WANTED);
        let wanted: Vec<(Hash, Option<Peer>)> =
            missing.map(|(hash, it)| (hash, self.pick_signer(it, self.turn))).collect();
        for (block, peer) in wanted {
            let to = peer.map_or(To::Validators, To::Peer);
            self.send(to, Message::Want { block });
        }
        if let Some(after) = self.gap() {
            self.send(To::Validators, Message::Ask { after });
        }
    }

    /// Requests missing finalized blocks.
    pub(super) fn fetch_final(&mut self) {
        let Some(newest) = self.newest_finalization() else { return };
        // There is no other signer if this member signed alone, and has lost its disk since.
        let to = self.pick_signer(newest, self.fetch_turn).map_or(To::Everybody, To::Peer);
        self.send(to, Message::Range { after: self.tip.height });
    }

    /// Requests missing finalized blocks from the peer that has announced them, or from a signer.
    pub(super) fn fetch_announced(&mut self) {
        match self.source.filter(|_| self.is_behind()) {
            Some(peer) => self.send_to(peer, Message::Range { after: self.tip.height }),
            None => self.fetch_final(),
        }
    }

    /// Requests missing finalized blocks from a validator that didn't sign for them, in case all
    /// that did have lost their disks.
    pub(super) fn fetch_final_from_non_signer(&mut self) {
        let Some(newest) = self.newest_finalization() else { return };
        let places = (0..).take(self.config.validators.len());
        let rest = places.filter(|place| newest.votes().all(|vote| vote.signer != *place));
        if let Some(peer) = self.pick_other(rest, self.turn) {
            self.send_to(peer, Message::Range { after: self.tip.height });
        }
    }

    fn newest_finalization(&self) -> Option<&Certificate> {
        self.rounds.values().rev().find_map(|round| round.finalization.as_ref())
    }

    /// Picks one of a certificate's signers, round-robin. Every signer has the certified block.
    fn pick_signer(&self, certificate: &Certificate, turn: u16) -> Option<Peer> {
        self.pick_other(certificate.votes().map(|vote| vote.signer), turn)
    }

    pub(super) fn pick_other(&self, places: impl Iterator<Item = u16>, turn: u16) -> Option<Peer> {
        let others: Vec<u16> = places.filter(|place| Some(*place) != self.config.me).collect();
        let at = usize::from(turn).checked_rem(others.len())?;
        Some(Peer::validator(others[at]))
    }

    /// Finds the first view whose certificate is missing and is needed for voting. Returns the view
    /// before it.
    fn gap(&self) -> Option<u64> {
        let round = self.rounds.get(&self.view);
        let proposal = round.and_then(|round| self.blocks.get(&round.proposal?));
        let early = proposal.filter(|it| self.connects(&it.block, self.view) == Connects::NotYet);
        let (from, is_new) = match early.map(|candidate| candidate.block.header()) {
            Some(header) if header.view == self.view => (header.parent_view, true),
            Some(header) => (header.view, false),
            None if self.parent(self.view).is_none() => (self.tip.view, false),
            None => return None,
        };
        let is_missing = |view: &u64| {
            let round = self.rounds.get(view);
            let is_notarized = round.is_some_and(|round| round.notarized().is_some());
            let is_nullified = round.is_some_and(|round| round.nullification.is_some());
            match is_new {
                true if *view == from => !is_notarized,
                true => !is_nullified,
                false => !is_notarized && !is_nullified,
            }
        };
        let first = (from.max(self.tip.view + 1)..self.view).find(is_missing);
        first.map(|view| view - 1)
    }

    pub(super) fn on_ask(&mut self, from: Peer, after: u64) {
        if after < self.tip.view
            && let Some(finalization) = self.finalization.clone()
        {
            self.send_to(from, Message::Certificate(finalization));
        }
        let rounds = self.rounds.range(after.saturating_add(1)..).map(|(_, round)| round);
        let ended = rounds.flat_map(|round| [&round.notarization, &round.nullification]);
        let ended: Vec<_> = ended.flatten().take(MAX_CERTIFICATES).cloned().collect();
        for certificate in ended {
            self.send_to(from, Message::Certificate(certificate));
        }
    }

    pub(super) fn on_want(&mut self, from: Peer, hash: &Hash) {
        match self.blocks.get(hash).map(|candidate| Arc::clone(&candidate.block)) {
            Some(block) => self.send_to(from, Message::Block(block)),
            // The block may be final, which an idle group would never tell the peer otherwise.
            None => self.send_catch_up(from),
        }
    }

    /// Handles a received block, which is ignored unless it is missing.
    pub(super) fn on_block(&mut self, block: Arc<Block>) {
        if self.missing().contains_key(block.hash()) {
            self.insert_block(block);
            self.make_progress();
        }
    }

    /// Handles a chunk, which must end with a finalized block. It extends the tip, or else proves a
    /// fork.
    pub(super) fn on_chunk(&mut self, from: Peer, chunk: Chunk) {
        let Chunk { blocks, finalization } = chunk;
        let vote = *finalization.vote();
        let Some(last) = blocks.last() else { return };
        let is_old = last.header().height <= self.tip.height || vote.view <= self.tip.view;
        if is_old || vote.epoch != self.config.epoch || self.is_epoch_over {
            return;
        }
        let new = blocks.iter().position(|block| {
            block.header().parent == self.tip.hash || block.header().height == self.tip.height + 1
        });
        let Some(new) = new else { return };
        let is_chain = |pair: &[Arc<Block>]| {
            pair[1].header().parent == *pair[0].hash()
                && pair[1].header().height == pair[0].header().height + 1
        };
        let new = &blocks[new..];
        let of = self.verifier();
        let is_valid = new[0].header().height == self.tip.height + 1
            && new.windows(2).all(is_chain)
            && vote.choice == Choice::Finalize(*last.hash())
            && finalization.verify(of.group, of.set, of.scheme).is_ok();
        if !is_valid {
            return self.penalize(from, Fault::Chunk);
        }
        self.note_certified(&vote);
        if new[0].header().parent != self.tip.hash {
            self.has_seen_fork = true;
            return;
        }
        self.finalize_chain(vote.view, new, finalization);
        self.continue_catch_up();
        self.fetch_announced();
        self.make_progress();
    }
}
