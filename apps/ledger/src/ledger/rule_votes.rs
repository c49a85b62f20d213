//! Upgrades by the validators' vote, for ledgers without a governor.
//!
//! As in [elections](super::elections), members tally the votes in memory, and only a transaction
//! with the votes of a quorum changes the state.

use std::{cell::RefCell, collections::BTreeMap};

use aether_consensus::{Group, ReadRows, State, View};
use aether_core::{
    Domain, Hash, PublicKey, SecretKey, Signature,
    wire::{Reader, Writer},
};
use aether_ledger_client::Transaction;

use super::{Application, Ledger, elections::envelope};
use crate::{
    error::CallError,
    refused::Refused,
    upgrades::{self, Upgrade},
};

const VOTE: Domain = Domain::new("aether 2026-12 ledger rules vote v1");
/// The prefix of a call that carries votes. No CBOR begins like this.
const PREFIX: &[u8] = b"\xffrules";

/// Each validator's latest vote: what it has signed, and the signature.
pub(super) type RuleVotes = RefCell<BTreeMap<PublicKey, (Hash, Signature)>>;

/// Votes for a version. They are encoded as the prefix, the version in 4 bytes, big endian, and
/// then each voter's key and signature.
pub(super) struct Votes {
    rules: u32,
    signatures: BTreeMap<PublicKey, Signature>,
}

impl Votes {
    pub(super) fn of(transaction: &Transaction) -> Option<Self> {
        let mut reader = Reader::new(transaction.call.strip_prefix(PREFIX)?);
        let mut votes = Self { rules: reader.u32().ok()?, signatures: BTreeMap::new() };
        while votes.signatures.is_empty() || reader.clone().end().is_err() {
            let key = PublicKey::from_bytes(reader.array().ok()?);
            votes.signatures.insert(key, Signature::from_bytes(reader.array().ok()?));
        }
        Some(votes)
    }

    fn transaction(&self) -> Transaction {
        let mut writer = Writer::default();
        writer.slice(PREFIX).u32(self.rules);
        for (key, signature) in &self.signatures {
            writer.array(key.as_bytes()).array(signature.as_bytes());
        }
        envelope(writer.finish())
    }
}

fn rejected<E>(reason: impl Into<String>) -> Refused<E> {
    Refused::Vote { reason: reason.into() }
}

fn verify<E>(motion: &Hash, key: &PublicKey, signature: &Signature) -> Result<(), Refused<E>> {
    key.verify(motion, signature).map_err(|_| rejected("it is forged or outdated: vote again"))
}

impl<A: Application> Ledger<A> {
    /// Casts a validator's vote for a version of the rules, on a ledger without a governor. `key`
    /// is its node's key. Returns whether a quorum has voted, so that the version is in force.
    ///
    /// A member that restarts forgets the votes so far, until a voter repeats this call.
    ///
    /// # Errors
    /// The ledger has a governor, the key is no validator's, the version is past or this program
    /// lacks it, the [migration](Application::migrate) fails when it is tried, or submitting
    /// fails.
    pub async fn vote_for_rules(
        group: &Group<Self>,
        key: &SecretKey,
        rules: u32,
    ) -> Result<bool, CallError<A::Error>> {
        if rules > A::RULES {
            let reason = format!("this program lacks version {rules} of the rules: upgrade it");
            return Err(CallError::Refused(rejected(reason)));
        }
        if group.status().await?.validators.index(&key.public()).is_none() {
            return Err(CallError::Refused(rejected("this node is no validator: vote on those")));
        }
        let mut sent = 0;
        let mut answer = Ok(false);
        // Votes may arrive while this one is under way, and somebody must send them together.
        loop {
            let key = key.clone();
            let known = group.query(move |ledger, view| ledger.votes_with(view, &key, rules));
            let Some(votes) = known.await?? else { return Ok(true) };
            if votes.signatures.len() <= sent {
                return answer;
            }
            sent = votes.signatures.len();
            answer = match group.submit(&votes.transaction()).await.map(|applied| applied.reply) {
                Ok(Ok(_) | Err(Refused::Undecided)) => Ok(false),
                Ok(Err(refused)) => Err(refused.into()),
                Err(error) => Err(error.into()),
            };
        }
    }

    /// Returns the tallied votes for a version with that of `key`, or `None` if it is in force.
    fn votes_with(
        &self,
        view: &View<'_>,
        key: &SecretKey,
        rules: u32,
    ) -> Result<Option<Votes>, Refused<A::Error>> {
        if let Some(failure) = self.try_migration(view, rules) {
            return Err(rejected(format!("{failure}; correct it, restart, and vote again")));
        }
        if self.next_rules(view).version == rules {
            return Ok(None);
        }
        let motion = self.motion(view, view.height(), rules)?;
        let tally = self.rule_votes.borrow();
        let same = tally.iter().filter(|(_, (signed, _))| *signed == motion);
        let others = same.map(|(key, (_, signature))| (*key, *signature));
        let signatures = others.chain([(key.public(), key.sign(&motion))]).collect();
        Ok(Some(Votes { rules, signatures }))
    }

    /// Returns what a vote for `rules` signs, in or after the block at `height`. That includes the
    /// height of the last upgrade, so no vote counts towards two decisions.
    fn motion(
        &self,
        rows: &dyn ReadRows,
        height: u64,
        rules: u32,
    ) -> Result<Hash, Refused<A::Error>> {
        if let Some(governor) = self.config.governor {
            return Err(rejected(format!("the ledger's governor, {governor}, schedules upgrades")));
        }
        let current = self.rules_at(rows, height + 1).version;
        if rules <= current {
            return Err(rejected(format!("version {rules} is not above the current {current}")));
        }
        let last = upgrades::newest(rows).map_or(0, |upgrade| upgrade.height);
        let mut writer = Writer::default();
        writer.array(self.chain.as_hash().as_bytes()).u64(last).u32(rules);
        Ok(VOTE.hash(&writer.finish()))
    }

    pub(super) fn check_rule_votes(
        &self,
        votes: &Votes,
        view: &View<'_>,
    ) -> Result<(), Refused<A::Error>> {
        let motion = self.motion(view, view.height(), votes.rules)?;
        votes.signatures.iter().try_for_each(|(key, signature)| verify(&motion, key, signature))
    }

    /// Schedules the version for the next block if `votes` alone are a quorum's, and tallies them.
    pub(super) fn count_rule_votes(
        &self,
        height: u64,
        votes: &Votes,
        state: &mut State<'_>,
    ) -> Result<(), Refused<A::Error>> {
        let motion = self.motion(state, height, votes.rules)?;
        let validators = state.validators();
        let mut tally = self.rule_votes.borrow_mut();
        tally.retain(|key, _| validators.index(key).is_some());
        let mut stake = 0;
        for (key, signature) in &votes.signatures {
            let Some(index) = validators.index(key) else { continue };
            verify::<A::Error>(&motion, key, signature)?;
            tally.insert(*key, (motion, *signature));
            stake += validators.stake(index);
        }
        if stake < validators.quorum() {
            return Err(Refused::Undecided);
        }
        let next = Upgrade { rules: votes.rules, height: height + 1 };
        let row = upgrades::schedule_confirmed(state, self.rules_at(state, height).version, next);
        state.put(upgrades::RULES, row);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_votes_decode() {
        let vote = |byte| (PublicKey::from_bytes([byte; 32]), Signature::from_bytes([byte; 64]));
        let call = Votes { rules: 3, signatures: [vote(1), vote(2)].into() }.transaction().call;
        assert!(call.starts_with(b"\xffrules\0\0\0\x03\x01"));
        for len in 0..=call.len() {
            let again =
                Votes::of(&envelope(call[..len].to_vec())).map(|votes| votes.transaction().call);
            assert_eq!(again.as_deref(), [106, 202].contains(&len).then_some(&call[..len]));
        }
    }
}
