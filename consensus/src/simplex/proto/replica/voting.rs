//! Proposals and votes.

use std::sync::Arc;

use aether_core::{Hash, merkle};
use aether_light::{Choice, Evidence, Header, SignedVote, Vote};

use super::{
    Candidate, Draft, Fault, MAX_BACKLOG, Output, Peer, Scheme, Simplex, Tip, To, Validity, WINDOW,
};
use crate::simplex::proto::{
    block::Block,
    message::Message,
    record::{Record, kind},
    round::{Verifier, VoteOutcome},
};

/// A vote at most this many views below the tip may just be delayed, so it doesn't show that its
/// sender is behind.
pub(super) const LATE_VIEWS: u64 = 4;

/// Whether a block extends the notarized chain, as a vote for it requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Connects {
    Yes,
    /// The parent's notarization, or a nullification in between, is still missing.
    NotYet,
    Never,
}

impl<S: Scheme> Simplex<S> {
    /// Whether votes for a view are accepted.
    fn is_in_window(&self, view: u64) -> bool {
        view > self.tip.view && view <= self.view.saturating_add(WINDOW)
    }

    /// Whether this node may vote in a view.
    fn may_vote(&self, view: u64) -> bool {
        self.is_voting() && !self.is_epoch_over && view > self.tip.view && !self.log.is_closed(view)
    }

    pub(super) fn on_vote(&mut self, from: Peer, signed: SignedVote) {
        if !self.check_epoch(from, signed.vote.epoch) {
            return;
        }
        let is_validator = self.config.validators.get(signed.signer).is_some();
        if from != Peer::validator(signed.signer) || !is_validator {
            return self.penalize(from, Fault::Impostor);
        }
        let view = signed.vote.view;
        if self.is_in_window(view) {
            self.count(from, signed);
        } else if view <= self.tip.view && !self.is_late(&signed) {
            self.send_catch_up(from);
        }
    }

    /// Whether a vote for a finalized view was merely delayed. A repeated vote, or one for a much
    /// older view, means that its sender is behind.
    fn is_late(&mut self, signed: &SignedVote) -> bool {
        let Vote { view, choice, .. } = signed.vote;
        view.saturating_add(LATE_VIEWS) > self.tip.view
            && self.late.insert((view, signed.signer, kind(&choice)))
    }

    /// Counts a vote within the window. Returns whether it is accepted.
    fn count(&mut self, from: Peer, signed: SignedVote) -> bool {
        let view = signed.vote.view;
        let of = Verifier {
            group: &self.config.group,
            set: &self.config.validators,
            scheme: &self.scheme,
        };
        match self.rounds.entry(view).or_default().count(signed, &of) {
            VoteOutcome::New => {
                self.tally(&signed.vote);
                return true;
            }
            VoteOutcome::Duplicate if view < self.view => self.send_catch_up(from),
            VoteOutcome::Duplicate => return true,
            VoteOutcome::Conflict(evidence) => self.report_evidence(*evidence),
            VoteOutcome::Forged => self.penalize(from, Fault::Signature),
        }
        false
    }

    /// Forms a certificate if the vote has reached a quorum.
    fn tally(&mut self, vote: &Vote) {
        let Some(round) = self.rounds.get(&vote.view) else { return };
        if round.certificate(&vote.choice).is_some() {
            return;
        }
        if let Some(certificate) = round.quorum(vote, &self.verifier()) {
            self.add_certificate(certificate);
        }
    }

    /// Forms the certificates that a restart has lost. If this validator is a quorum by itself, no
    /// other vote will arrive to do that.
    pub(super) fn tally_own_votes(&mut self) {
        if self.is_voting() {
            self.own_votes().iter().for_each(|vote| self.tally(vote));
        }
    }

    pub(super) fn on_evidence(&mut self, from: Peer, evidence: Evidence) {
        let is_news =
            evidence.epoch() == self.config.epoch && !self.offenders.contains(&evidence.offender());
        if !is_news {
            return;
        }
        let of = self.verifier();
        if evidence.verify(of.group, of.set, of.scheme) {
            self.report_evidence(evidence);
        } else {
            self.penalize(from, Fault::Evidence);
        }
    }

    /// Reports and broadcasts evidence, once per offender.
    pub(super) fn report_evidence(&mut self, evidence: Evidence) {
        if self.offenders.insert(evidence.offender()) {
            self.send(To::Everybody, Message::Evidence(evidence));
            self.outputs.push_back(Output::Evidence(evidence));
        }
    }

    pub(super) fn on_proposal(&mut self, from: Peer, vote: SignedVote, block: Arc<Block>) {
        let header = block.header();
        let Vote { epoch, view, choice } = vote.vote;
        if !self.check_epoch(from, epoch) {
            return;
        }
        let leader = self.leader(view);
        // An epoch's last block is re-proposed unchanged (rule 7).
        let is_again = header.view < view && header.next.is_some();
        let is_leaders = from == Peer::validator(leader)
            && vote.signer == leader
            && choice == Choice::Notarize(*block.hash())
            && header.epoch == epoch
            && header.proposer == self.leader(header.view)
            && (header.view == view || is_again);
        if !is_leaders {
            return self.penalize(from, Fault::Impostor);
        }
        if view <= self.tip.view || view.saturating_add(1) < self.view {
            self.send_catch_up(from);
        }
        if !self.is_in_window(view) {
            return;
        }
        let proposed = self.rounds.get(&view).and_then(|round| round.proposal);
        let is_known = proposed == Some(*block.hash()) && self.blocks.contains_key(block.hash());
        let counts = self.count(from, vote);
        // The leader's vote may have completed a quorum, and even advanced the tip.
        if is_known || view <= self.tip.view {
            return;
        }
        // A leader's second proposal is stored only if it is the notarized one.
        let round = self.rounds.entry(view).or_default();
        let is_first = counts && round.proposal.is_none();
        if is_first || round.notarized() == Some(block.hash()) {
            round.proposal = round.proposal.or(Some(*block.hash()));
            self.insert_block(block);
            let height = self.tip.height;
            self.make_progress();
            // The chunk that a follower waits for may now be outdated, and lead to no next request.
            if self.config.me.is_none() && self.tip.height > height && self.is_behind() {
                self.fetch_announced();
            }
        }
    }

    /// Stores a block, unless it is already present.
    pub(super) fn insert_block(&mut self, block: Arc<Block>) {
        let hash = *block.hash();
        self.blocks.entry(hash).or_insert(Candidate { block, validity: Validity::Unknown });
    }

    /// Finalizes blocks and casts any votes that new information has made possible.
    pub(super) fn make_progress(&mut self) {
        self.try_commit();
        // Don't vote while catching up: newer blocks build on missing ones, and older blocks are
        // already decided.
        if !self.is_behind() {
            self.try_notarize();
            self.try_finalize();
        }
    }

    /// Whether a block could be notarized in a view (rules 2 and 7).
    pub(super) fn connects(&self, block: &Block, view: u64) -> Connects {
        let header = block.header();
        if header.view < view {
            return match self.parent(view) {
                None => Connects::NotYet,
                Some((_, parent)) if parent == *block.hash() => Connects::Yes,
                Some(_) => Connects::Never,
            };
        }
        if header.parent_view < self.tip.view || header.parent_view >= header.view {
            return Connects::Never;
        }
        let parent = match header.parent_view {
            view if view == self.tip.view => Some(&self.tip.hash),
            view => self.rounds.get(&view).and_then(|round| round.notarized()),
        };
        match parent {
            None => return Connects::NotYet,
            Some(parent) if *parent != header.parent => return Connects::Never,
            Some(_) => {}
        }
        let between = header.parent_view + 1..header.view;
        let is_nullified =
            |view: u64| self.rounds.get(&view).is_some_and(|round| round.nullification.is_some());
        if between.into_iter().all(is_nullified) { Connects::Yes } else { Connects::NotYet }
    }

    /// Votes to notarize the current view's proposal, if rule 2 allows it.
    pub(super) fn try_notarize(&mut self) {
        let view = self.view;
        let voted = self.log.voted(view);
        if !self.may_vote(view) || voted.notarized.is_some() || voted.nullified {
            return;
        }
        let proposal = self.rounds.get(&view).and_then(|round| round.proposal);
        let Some(candidate) = proposal.and_then(|hash| self.blocks.get(&hash)) else { return };
        let block = Arc::clone(&candidate.block);
        if self.connects(&block, view) == Connects::Yes && self.check_validity(block.hash()) {
            self.cast(view, Choice::Notarize(*block.hash()));
        }
    }

    /// Votes to finalize each block for which rule 5 allows it.
    pub(super) fn try_finalize(&mut self) {
        let due = |(view, round): (&u64, &super::Round)| {
            let hash = *round.notarization.as_ref()?.vote().choice.block()?;
            let voted = self.log.voted(*view);
            let is_open = voted.finalized.is_none() && !voted.nullified;
            (is_open && self.may_vote(*view) && self.blocks.contains_key(&hash))
                .then_some((*view, hash))
        };
        let due: Vec<(u64, Hash)> = self.rounds.iter().filter_map(due).collect();
        for (view, hash) in due {
            if self.check_validity(&hash) && self.may_vote(view) {
                self.cast(view, Choice::Finalize(hash));
            }
        }
    }

    /// Votes to nullify the current view (rule 3).
    pub(super) fn nullify(&mut self) {
        let voted = self.log.voted(self.view);
        if self.may_vote(self.view) && !voted.nullified && voted.finalized.is_none() {
            self.cast(self.view, Choice::Nullify);
        }
    }

    /// Logs a vote with its justification, then broadcasts it.
    fn cast(&mut self, view: u64, choice: Choice) {
        self.renew_incarnation();
        self.persist_justification(view, &choice);
        let signed = self.persist_vote(view, choice);
        self.send(To::Validators, Message::Vote(signed));
        self.count_own(signed);
    }

    /// Logs the data that a restart needs besides the vote: the certificate that started the view,
    /// the block, and for a finalize vote the block's notarization.
    fn persist_justification(&mut self, view: u64, choice: &Choice) {
        if let Some(hash) = choice.block()
            && !self.log.has_block(hash)
            && let Some(candidate) = self.blocks.get(hash)
        {
            self.persist(Record::Block(Arc::clone(&candidate.block)));
        }
        let justification = match choice {
            Choice::Notarize(_) | Choice::Nullify => None,
            Choice::Finalize(_) => self.rounds.get(&view).and_then(|it| it.notarization.as_ref()),
        };
        if let Some(certificate) = justification.cloned()
            && !self.log.has_certificate(certificate.vote())
        {
            self.persist(Record::Certificate(certificate));
        }
        if let Some(entered) = self.latest().cloned()
            && !self.log.has_left(entered.vote().view)
        {
            self.persist(Record::Certificate(entered));
        }
    }

    fn persist_vote(&mut self, view: u64, choice: Choice) -> SignedVote {
        let vote = Vote { epoch: self.config.epoch, view, choice };
        self.persist(Record::Vote(vote));
        self.sign(vote)
    }

    /// Signs a vote that has been logged.
    pub(super) fn sign(&self, vote: Vote) -> SignedVote {
        let signer = self.config.me.expect("only validators vote");
        SignedVote { vote, signer, signature: self.scheme.sign(&vote.digest(&self.config.group)) }
    }

    fn count_own(&mut self, signed: SignedVote) {
        self.rounds.entry(signed.vote.view).or_default().count_own(signed);
        self.tally(&signed.vote);
    }

    /// Proposes a block, if this node leads the view and has a reason to (rule 1).
    pub(super) fn try_propose(&mut self) {
        let view = self.view;
        let voted = self.log.voted(view);
        let is_free = voted.notarized.is_none() && !voted.nullified;
        let is_building = self.rounds.get(&view).is_some_and(|round| round.building.is_some());
        let is_turn = self.config.me == Some(self.leader(view)) && self.may_vote(view);
        let open = self.rounds.values().rev().find(|round| round.notarized().is_some());
        let even_empty =
            open.is_some_and(|round| self.propose_empty || round.is_lost(&self.config.validators));
        let wants = (self.has_work || even_empty) && !self.has_declined;
        if !is_turn || !is_free || is_building || !wants {
            return;
        }
        let Some((parent_view, parent)) = self.parent(view) else { return };
        if parent != self.tip.hash && !self.check_validity(&parent) {
            return;
        }
        let last = self.blocks.get(&parent).map(|candidate| &candidate.block);
        if let Some(last) = last.filter(|block| block.header().next.is_some()) {
            // The block is usually about to be finalized, so wait before re-proposing it.
            if even_empty {
                let last = Arc::clone(last);
                self.propose(view, parent_view, last);
            }
            return;
        }
        let Some(ancestors) = self.ancestors(&parent) else { return };
        self.rounds.entry(view).or_default().building = Some(parent);
        self.outputs.push_back(Output::Build { view, ancestors, even_empty });
    }

    /// Returns the view and hash of the required parent for `view`, or `None` if not yet known.
    pub(super) fn parent(&self, view: u64) -> Option<(u64, Hash)> {
        for below in (self.tip.view + 1..view).rev() {
            let round = self.rounds.get(&below)?;
            if let Some(hash) = round.notarized() {
                return Some((below, *hash));
            }
            round.nullification.as_ref()?;
        }
        Some((self.tip.view, self.tip.hash))
    }

    /// Returns the blocks above the tip up to `last`, oldest first. Returns `None` if one is
    /// missing or they do not extend the tip.
    pub(super) fn ancestors(&self, last: &Hash) -> Option<Vec<Arc<Block>>> {
        let (mut chain, mut next) = (Vec::new(), *last);
        while next != self.tip.hash {
            let block = &self.blocks.get(&next)?.block;
            if block.header().height <= self.tip.height {
                return None;
            }
            next = block.header().parent;
            chain.push(Arc::clone(block));
        }
        chain.reverse();
        Some(chain)
    }

    pub(super) fn on_draft(&mut self, view: u64, draft: Option<Draft>) {
        let voted = self.log.voted(view);
        let is_free = voted.notarized.is_none() && !voted.nullified;
        let asked = self.rounds.get_mut(&view).and_then(|round| round.building.take());
        if asked.is_none() || view != self.view {
            return;
        }
        self.has_declined = draft.is_none();
        let (Some(draft), true, true) = (draft, is_free, self.may_vote(view)) else { return };
        let Some((parent_view, parent)) = self.parent(view) else { return };
        // If the parent changed during the build, a new block will be requested.
        if asked != Some(parent) {
            return;
        }
        let (height, time, applied) = match self.blocks.get(&parent) {
            Some(candidate) => {
                let header = candidate.block.header();
                (header.height, header.time, header.applied.height)
            }
            None => (self.tip.height, self.tip.time, self.tip.applied),
        };
        if draft.applied.height < applied {
            return;
        }
        let header = Header {
            height: height + 1,
            epoch: self.config.epoch,
            view,
            parent_view,
            parent,
            proposer: self.leader(view),
            time: draft.time.max(time),
            items: 0,
            payload: merkle::root(&[]),
            applied: draft.applied,
            next: draft.next,
        };
        let block = Arc::new(Block::new(&self.config.group, header, draft.payload));
        self.propose(view, parent_view, block);
    }

    /// Proposes a child of the block notarized in `parent_view`, or that block itself.
    fn propose(&mut self, view: u64, parent_view: u64, block: Arc<Block>) {
        let hash = *block.hash();
        // This node's application built the block, so it is valid.
        self.blocks
            .insert(hash, Candidate { block: Arc::clone(&block), validity: Validity::Valid });
        self.rounds.entry(view).or_default().proposal = Some(hash);
        let choice = Choice::Notarize(hash);
        self.renew_incarnation();
        self.persist_justification(view, &choice);
        let vote = self.persist_vote(view, choice);
        self.send_justification(parent_view, view);
        self.send(To::Validators, Message::Proposal { vote, block });
        self.count_own(vote);
    }

    /// Returns whether the application has accepted a block and all its ancestors. Asks the
    /// application to verify the first block that has no verdict yet.
    fn check_validity(&mut self, hash: &Hash) -> bool {
        let Some(chain) = self.ancestors(hash) else { return false };
        let (mut before, mut is_over) = (self.tip, self.is_epoch_over);
        for (at, block) in chain.iter().enumerate() {
            let candidate =
                self.blocks.get_mut(block.hash()).expect("ancestors are in the block map");
            match candidate.validity {
                Validity::Valid => {}
                Validity::Unknown if !is_over && is_valid_child(block.header(), &before) => {
                    candidate.validity = Validity::Pending;
                    let (block, ancestors) = (Arc::clone(block), chain[..at].to_vec());
                    self.outputs.push_back(Output::Verify { block, ancestors });
                    return false;
                }
                Validity::Unknown => {
                    candidate.validity = Validity::Invalid;
                    return false;
                }
                Validity::Pending | Validity::Invalid => return false,
            }
            before = tip_of(block, before.view);
            is_over = block.header().next.is_some();
        }
        true
    }

    pub(super) fn on_verdict(&mut self, hash: &Hash, is_valid: bool) {
        if let Some(candidate) = self.blocks.get_mut(hash)
            && candidate.validity == Validity::Pending
        {
            candidate.validity = if is_valid { Validity::Valid } else { Validity::Invalid };
            self.make_progress();
        }
    }
}

/// Whether a header passes the deterministic checks against its parent.
fn is_valid_child(header: &Header, parent: &Tip) -> bool {
    let backlog = header.height.saturating_sub(header.applied.height);
    header.height == parent.height + 1
        && header.time >= parent.time
        && (parent.applied..=parent.height).contains(&header.applied.height)
        && (header.items == 0 || backlog <= MAX_BACKLOG)
}

/// Returns the tip that a block becomes once it is final.
pub(super) fn tip_of(block: &Block, view: u64) -> Tip {
    let header = block.header();
    let (height, time, applied) = (header.height, header.time, header.applied.height);
    Tip { view, height, hash: *block.hash(), time, applied }
}
