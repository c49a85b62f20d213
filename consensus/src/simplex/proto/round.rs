//! The votes and certificates of one view.

use std::collections::BTreeMap;

use aether_core::{Hash, PublicKey, Signature};
use aether_light::{Certificate, Choice, Evidence, GroupId, SignedVote, Validators, Verify, Vote};

/// One validator's votes in a view: at most one of each kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct VoteSlots {
    notarize: Option<StoredVote>,
    nullify: Option<StoredVote>,
    finalize: Option<StoredVote>,
}

/// A received vote. Its signature is verified only once the vote matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct StoredVote {
    signed: SignedVote,
    is_verified: bool,
}

impl VoteSlots {
    fn slot(&mut self, choice: &Choice) -> &mut Option<StoredVote> {
        match choice {
            Choice::Notarize(_) => &mut self.notarize,
            Choice::Nullify => &mut self.nullify,
            Choice::Finalize(_) => &mut self.finalize,
        }
    }

    fn all(&self) -> impl Iterator<Item = &StoredVote> {
        [&self.notarize, &self.nullify, &self.finalize].into_iter().flatten()
    }
}

/// The context for verifying signatures.
#[derive(Debug)]
pub(crate) struct Verifier<'a, S> {
    pub(crate) group: &'a GroupId,
    pub(crate) set: &'a Validators,
    pub(crate) scheme: &'a S,
}

/// The result of counting a vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VoteOutcome {
    /// The vote is new and was counted.
    New,
    /// The vote is a repeat, which suggests that its sender has missed something.
    Duplicate,
    /// The vote conflicts with another by the same validator, and was not counted.
    Conflict(Box<Evidence>),
    /// The signature is invalid.
    Forged,
}

/// The state of a view: the votes received, the certificates, and the leader's proposal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Round {
    votes: BTreeMap<u16, VoteSlots>,
    /// The block that the leader proposed first.
    pub(crate) proposal: Option<Hash>,
    /// The parent of the block that the application is building.
    pub(crate) building: Option<Hash>,
    pub(crate) notarization: Option<Certificate>,
    pub(crate) nullification: Option<Certificate>,
    pub(crate) finalization: Option<Certificate>,
}

impl Round {
    /// Returns the certificate of the same kind as `like`.
    pub(crate) fn certificate(&self, like: &Choice) -> Option<&Certificate> {
        match like {
            Choice::Notarize(_) => self.notarization.as_ref(),
            Choice::Nullify => self.nullification.as_ref(),
            Choice::Finalize(_) => self.finalization.as_ref(),
        }
    }

    /// Stores a certificate.
    pub(crate) fn insert(&mut self, certificate: Certificate) {
        match certificate.vote().choice {
            Choice::Notarize(_) => self.notarization = Some(certificate),
            Choice::Nullify => self.nullification = Some(certificate),
            Choice::Finalize(_) => self.finalization = Some(certificate),
        }
    }

    /// Returns the block that a quorum notarized or finalized.
    pub(crate) fn notarized(&self) -> Option<&Hash> {
        let certificate = self.notarization.as_ref().or(self.finalization.as_ref())?;
        certificate.vote().choice.block()
    }

    /// Counts a vote. Its signature is verified immediately, unless the vote already has a
    /// certificate and the voter has cast no conflicting vote.
    pub(crate) fn count<S: Verify>(
        &mut self,
        signed: SignedVote,
        of: &Verifier<'_, S>,
    ) -> VoteOutcome {
        let choice = signed.vote.choice;
        let is_settled = self.certificate(&choice).is_some_and(|it| *it.vote() == signed.vote);
        let slots = self.votes.entry(signed.signer).or_default();
        if slots.slot(&choice).is_some_and(|stored| stored.signed == signed) {
            return VoteOutcome::Duplicate;
        }
        if let Some(evidence) = contradiction(slots, &signed, of) {
            return match signed.verify(of.group, of.set, of.scheme) {
                true => VoteOutcome::Conflict(Box::new(evidence)),
                false => VoteOutcome::Forged,
            };
        }
        if !is_settled && !signed.verify(of.group, of.set, of.scheme) {
            return VoteOutcome::Forged;
        }
        *slots.slot(&choice) = Some(StoredVote { signed, is_verified: !is_settled });
        VoteOutcome::New
    }

    /// Counts this node's own vote.
    pub(crate) fn count_own(&mut self, signed: SignedVote) {
        let slots = self.votes.entry(signed.signer).or_default();
        *slots.slot(&signed.vote.choice) = Some(StoredVote { signed, is_verified: true });
    }

    /// Whether a certificate is redundant: a certificate for the same vote is stored, and no signer
    /// of the new one was seen to cast a conflicting vote.
    pub(crate) fn is_redundant(&self, certificate: &Certificate) -> bool {
        let vote = certificate.vote();
        let contradicts = |stored: &StoredVote| stored.signed.vote.choice.contradicts(&vote.choice);
        self.certificate(&vote.choice).is_some_and(|known| known.vote() == vote)
            && certificate.votes().all(|signed| {
                !self.votes.get(&signed.signer).is_some_and(|slots| slots.all().any(contradicts))
            })
    }

    /// Whether a certificate is valid. Skips signatures that were already verified as votes.
    pub(crate) fn is_valid<S: Verify>(
        &self,
        certificate: &Certificate,
        of: &Verifier<'_, S>,
    ) -> bool {
        let is_checked = |signed: &SignedVote| {
            let slots = self.votes.get(&signed.signer);
            slots.is_some_and(|it| {
                it.all().any(|stored| stored.is_verified && stored.signed == *signed)
            })
        };
        let checked = certificate.votes().filter(is_checked);
        let known = checked.filter_map(|it| Some((of.set.get(it.signer)?.key, it.signature)));
        let scheme = Preverified { scheme: of.scheme, known: known.collect() };
        certificate.verify(of.group, of.set, &scheme).is_ok()
    }

    /// Returns evidence against each signer of a certificate that sent a conflicting vote.
    pub(crate) fn find_conflicts<S: Verify>(
        &mut self,
        certificate: &Certificate,
        of: &Verifier<'_, S>,
    ) -> Vec<Evidence> {
        let mut evidence = Vec::new();
        for signed in certificate.votes() {
            if let Some(slots) = self.votes.get_mut(&signed.signer) {
                evidence.extend(contradiction(slots, &signed, of));
            }
        }
        evidence
    }

    /// Builds the certificate for a vote, if the received votes form a quorum.
    pub(crate) fn quorum<S: Verify>(
        &self,
        vote: &Vote,
        of: &Verifier<'_, S>,
    ) -> Option<Certificate> {
        let signed: Vec<(u16, Signature)> = self.voters(vote).collect();
        let stake: u64 = signed.iter().map(|(signer, _)| of.set.stake(*signer)).sum();
        (stake >= of.set.quorum()).then(|| Certificate::new(*vote, signed))
    }

    /// Returns the total stake of the validators with a verified vote in this view.
    pub(crate) fn voted_stake(&self, set: &Validators) -> u64 {
        let voters =
            self.votes.iter().filter(|(_, slots)| slots.all().any(|stored| stored.is_verified));
        voters.map(|(signer, _)| set.stake(*signer)).sum()
    }

    /// Whether so many validators have nullified this view that no quorum can finalize it.
    pub(crate) fn is_lost(&self, set: &Validators) -> bool {
        let quitters = self.votes.iter().filter(|(_, slots)| slots.nullify.is_some());
        quitters.map(|(signer, _)| set.stake(*signer)).sum::<u64>() > set.faulty()
    }

    fn voters<'a>(&'a self, vote: &'a Vote) -> impl Iterator<Item = (u16, Signature)> + 'a {
        let says = |stored: &&StoredVote| stored.is_verified && stored.signed.vote == *vote;
        self.votes.iter().filter_map(move |(signer, slots)| {
            slots.all().find(says).map(|stored| (*signer, stored.signed.signature))
        })
    }
}

/// A verifier that skips the signatures already known to be valid for one digest.
struct Preverified<'a, S> {
    scheme: &'a S,
    known: Vec<(PublicKey, Signature)>,
}

impl<S: Verify> Verify for Preverified<'_, S> {
    fn verify(&self, key: &PublicKey, digest: &Hash, signature: &Signature) -> bool {
        self.known.contains(&(*key, *signature)) || self.scheme.verify(key, digest, signature)
    }
}

/// Returns evidence if a vote conflicts with a stored one. Drops a stored vote found to be forged.
fn contradiction<S: Verify>(
    slots: &mut VoteSlots,
    signed: &SignedVote,
    of: &Verifier<'_, S>,
) -> Option<Evidence> {
    for slot in [&mut slots.notarize, &mut slots.nullify, &mut slots.finalize] {
        let Some(stored) = slot else { continue };
        let Ok(evidence) = Evidence::new(stored.signed, *signed) else { continue };
        stored.is_verified =
            stored.is_verified || stored.signed.verify(of.group, of.set, of.scheme);
        if stored.is_verified {
            return Some(evidence);
        }
        *slot = None;
    }
    None
}
