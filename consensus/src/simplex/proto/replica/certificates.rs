//! Handling of certificates, which end views and finalize blocks.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use aether_core::Hash;
use aether_light::{Certificate, Choice};

use super::{
    Fault, Output, Peer, Scheme, Simplex, Tip, To,
    voting::{LATE_VIEWS, tip_of},
};
use crate::simplex::proto::{block::Block, message::Message, record::Record, round::Verifier};

/// The number of views kept in memory. Beyond this limit, views older than a finalized view are
/// dropped.
const MAX_ROUNDS: usize = 256;

impl<S: Scheme> Simplex<S> {
    pub(super) fn on_certificate(&mut self, from: Peer, certificate: Certificate) {
        let vote = *certificate.vote();
        // A peer that sends the previous epoch's final certificate is up to date, so it needs no
        // catch-up.
        let is_known = vote.choice == Choice::Finalize(self.tip.hash);
        if is_known || !self.check_epoch(from, vote.epoch) || vote.view <= self.tip.view {
            return;
        }
        let round = self.rounds.get(&vote.view);
        if round.is_some_and(|round| round.is_redundant(&certificate)) {
            return;
        }
        let of = self.verifier();
        let is_valid = match round {
            Some(round) => round.is_valid(&certificate, &of),
            None => certificate.verify(of.group, of.set, of.scheme).is_ok(),
        };
        if !is_valid {
            return self.penalize(from, Fault::Certificate);
        }
        self.note_certified(&vote);
        let was_behind = self.is_behind();
        self.add_certificate(certificate);
        // A member that only follows doesn't wait for proposals.
        let only_follows = self.config.me.is_none() || !self.is_admitted;
        if only_follows && matches!(vote.choice, Choice::Finalize(_)) && self.is_behind() {
            self.source = Some(from);
            if !was_behind {
                self.fetch_announced();
            }
        }
    }

    /// Processes a verified certificate.
    pub(super) fn add_certificate(&mut self, certificate: Certificate) {
        let vote = *certificate.vote();
        let of = Verifier {
            group: &self.config.group,
            set: &self.config.validators,
            scheme: &self.scheme,
        };
        let round = self.rounds.entry(vote.view).or_default();
        let conflicts = round.find_conflicts(&certificate, &of);
        let is_new = round.certificate(&vote.choice).is_none();
        if is_new {
            round.insert(certificate);
        }
        conflicts.into_iter().for_each(|evidence| self.report_evidence(evidence));
        if !is_new {
            return;
        }
        if matches!(vote.choice, Choice::Finalize(_)) {
            self.pacemaker.on_finalized();
        }
        if vote.view >= self.view {
            self.leave_view(vote.view, &vote.choice);
        }
        self.make_progress();
        self.forget_overtaken();
    }

    /// Drops the oldest views if this member is far behind. Their blocks will be fetched along with
    /// their certificates.
    fn forget_overtaken(&mut self) {
        while self.rounds.len() > MAX_ROUNDS
            && self.rounds.values().skip(1).any(|round| round.finalization.is_some())
        {
            self.rounds.pop_first();
        }
    }

    /// Advances to the view after `view` (rule 4).
    fn leave_view(&mut self, view: u64, choice: &Choice) {
        if let Some(since) = self.since.filter(|_| view == self.view) {
            // A longer wait was an outage, which says nothing about the usual pace.
            let took = self.now.since(since).min(self.timeout);
            match choice {
                // It was skipped, or ended by much shorter timeouts than this one.
                Choice::Nullify if took < self.timeout / 2 => {}
                Choice::Nullify => self.pacemaker.on_nullified(),
                _ => self.pacemaker.on_notarized(took),
            }
        }
        self.enter_view(view + 1);
    }

    pub(super) fn enter_view(&mut self, view: u64) {
        self.view = view;
        self.since = None;
        self.propose_empty = false;
        self.has_declined = false;
    }

    /// Returns the first finalization above `view`, with its view.
    fn finalization_after(&self, view: u64) -> Option<(u64, &Certificate)> {
        let mut rounds = self.rounds.range(view.saturating_add(1)..);
        rounds.find_map(|(view, round)| Some((*view, round.finalization.as_ref()?)))
    }

    /// Whether this node is missing finalized blocks.
    pub fn is_behind(&self) -> bool {
        let last = Choice::Finalize(self.tip.hash);
        let next = self.finalization_after(self.tip.view);
        next.is_some_and(|(_, next)| next.vote().choice != last) && !self.is_epoch_over
    }

    /// Whether a proposal is too far ahead to buffer: a member that is catching up would have to
    /// keep every new block until it reached them.
    #[cfg(feature = "net")]
    pub(crate) fn is_far(&self, height: u64) -> bool {
        self.is_behind() && height > self.tip.height.saturating_add(super::WINDOW)
    }

    /// Finalizes all blocks that it can (rule 6), oldest first, since newer ones build on them.
    pub(super) fn try_commit(&mut self) {
        let mut after = self.tip.view;
        while let Some((view, finalization)) = self.finalization_after(after) {
            let finalization = finalization.clone();
            let last = finalization.vote().choice.block().copied();
            let Some(chain) = last.and_then(|last| self.ancestors(&last)) else { return };
            self.finalize_chain(view, &chain, finalization);
            after = view;
        }
    }

    /// Finalizes a chain that extends the tip. The certificate is for its last block.
    pub(super) fn finalize_chain(
        &mut self,
        view: u64,
        chain: &[Arc<Block>],
        finalization: Certificate,
    ) {
        self.persist_final(chain, &finalization);
        for (at, block) in chain.iter().enumerate() {
            let is_last = at + 1 == chain.len();
            let finalization = is_last.then(|| finalization.clone());
            self.outputs.push_back(Output::Finalized { block: Arc::clone(block), finalization });
            self.tip = tip_of(block, view);
            self.is_epoch_over = block.header().next.is_some();
        }
        self.send(To::Followers, Message::Certificate(finalization.clone()));
        (self.finalization, self.fetch_at) = (Some(finalization), None);
        self.prune();
        if self.view <= view {
            self.enter_view(view + 1);
        }
    }

    /// Logs what a restart needs to finalize these blocks again.
    fn persist_final(&mut self, chain: &[Arc<Block>], finalization: &Certificate) {
        if finalization.vote().view <= self.log.floor() {
            return;
        }
        for block in chain {
            if !self.log.has_block(block.hash()) {
                self.persist(Record::Block(Arc::clone(block)));
            }
        }
        if !self.log.has_certificate(finalization.vote()) {
            self.persist(Record::Certificate(finalization.clone()));
        }
    }

    /// Drops the state at or below the tip.
    pub(super) fn prune(&mut self) {
        let Tip { view, height, .. } = self.tip;
        self.late.retain(|(late, ..)| late.saturating_add(LATE_VIEWS) > view);
        self.rounds.retain(|other, _| *other > view);
        self.blocks.retain(|_, candidate| {
            let header = candidate.block.header();
            header.view > view && header.height > height
        });
    }

    /// Prunes the votes of views whose blocks are on disk. Pruning earlier is unsafe: if all
    /// members lost those blocks at the same time, no member could finalize them again.
    pub(super) fn on_stored(&mut self, (epoch, view): (u64, u64)) {
        let through = (epoch, view.min(self.tip.view));
        if epoch == self.config.epoch && through.1 > self.log.floor() {
            self.persist(Record::Floor { through });
        }
    }

    /// Returns the certificate that ended the previous view; `None` at the start of an epoch.
    pub(super) fn latest(&self) -> Option<&Certificate> {
        let ended = self.rounds.range(..self.view).rev().find_map(|(_, round)| {
            let notarization = round.notarization.as_ref().or(round.finalization.as_ref());
            notarization.or(round.nullification.as_ref())
        });
        let last = self.finalization.as_ref();
        ended.or(last.filter(|last| last.vote().epoch == self.config.epoch))
    }

    /// Returns the missing blocks that are certified or are ancestors of a certified block. Each
    /// comes with a certificate whose signers have that block.
    pub(super) fn missing(&self) -> BTreeMap<Hash, &Certificate> {
        let mut visited = BTreeSet::new();
        let missing = self.rounds.values().filter_map(|round| {
            let certificate = round.notarization.as_ref().or(round.finalization.as_ref())?;
            let block = *certificate.vote().choice.block()?;
            Some((self.first_missing(block, &mut visited)?, certificate))
        });
        missing.collect()
    }

    /// Walks from a block toward the tip and returns the first missing block, unless the path was
    /// already visited.
    fn first_missing(&self, from: Hash, visited: &mut BTreeSet<Hash>) -> Option<Hash> {
        let mut next = from;
        while let Some(candidate) = self.blocks.get(&next) {
            if candidate.block.header().height <= self.tip.height + 1 || !visited.insert(next) {
                return None;
            }
            next = candidate.block.header().parent;
        }
        (next != self.tip.hash).then_some(next)
    }
}
