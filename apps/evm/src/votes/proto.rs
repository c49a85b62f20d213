//! Signing and counting votes.
//!
//! A proposal is a list of decisions. It passes as a whole once validators with a quorum of the
//! stake have voted for the same list, which uses their votes up. Each validator numbers its votes,
//! so none counts twice, and has its own room for open ones, so none can crowd out another's.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::{Domain, Hash, PublicKey, SecretKey, Signature};
use aether_light::{GroupId, Validators};
use alloy_rlp::{RlpDecodable, RlpEncodable};

use crate::decision::Decision;

const VOTE: Domain = Domain::new("aether 2026-12 evm vote v1");

/// What tells votes from the ballot of an election, which begins with its voter's key.
const PREFIX: &[u8] = b"aether evm votes\n";

/// The most decisions in a proposal, and the most open votes of a validator.
const MAX_DECISIONS: usize = 64;
const MAX_OPEN: usize = 16;

/// The only proposal under rules version 1.
pub(crate) const UPGRADE: [Decision; 1] = [Decision::Rules(2)];

/// A validator's support for a proposal.
#[derive(Clone, Debug, Default, PartialEq, Eq, RlpEncodable, RlpDecodable)]
pub(crate) struct Support {
    pub(crate) decisions: Vec<Decision>,
    /// When it ends, in milliseconds since 1970. With 0, it withdraws an earlier vote.
    pub(crate) expires: u64,
}

/// A signed vote.
#[derive(Clone, Debug, PartialEq, Eq, RlpEncodable, RlpDecodable)]
pub(crate) struct Vote {
    voter: [u8; 32],
    /// Above that of the voter's last vote. It is 0 under rules version 1, so that such a vote
    /// never counts later.
    number: u64,
    support: Support,
    signature: [u8; Signature::LEN],
}

impl Vote {
    pub(crate) fn new(group: &GroupId, key: &SecretKey, number: u64, support: Support) -> Self {
        let signature = *key.sign(&digest(group, number, &support)).as_bytes();
        Self { voter: *key.public().as_bytes(), number, support, signature }
    }

    fn voter(&self) -> PublicKey {
        PublicKey::from_bytes(self.voter)
    }

    /// Checks that a validator has signed a valid proposal for this group.
    pub(crate) fn verify(&self, group: &GroupId, validators: &Validators) -> Result<(), String> {
        if validators.index(&self.voter()).is_none() {
            return Err("only validators vote: run this on a validator's node".to_owned());
        }
        check_proposal(&self.support.decisions)?;
        let digest = digest(group, self.number, &self.support);
        let verified = self.voter().verify(&digest, &Signature::from_bytes(self.signature));
        verified.map_err(|_| "invalid signature on the vote".to_owned())
    }
}

fn digest(group: &GroupId, number: u64, support: &Support) -> Hash {
    let group: &[u8] = group.as_hash().as_bytes();
    VOTE.hash(&[group, &number.to_be_bytes(), &alloy_rlp::encode(support)].concat())
}

/// Encodes votes as a ballot.
pub(crate) fn encode(votes: &[Vote]) -> Vec<u8> {
    let mut bytes = PREFIX.to_vec();
    alloy_rlp::encode_list::<_, Vote>(votes, &mut bytes);
    bytes
}

/// Returns the votes in a ballot, or `None` if it is anything else.
pub(crate) fn decode(ballot: &[u8]) -> Option<Vec<Vote>> {
    alloy_rlp::decode_exact(ballot.strip_prefix(PREFIX)?).ok()
}

/// Puts decisions into the one order in which they are voted on.
pub(crate) fn proposal(decisions: &[Decision]) -> Result<Vec<Decision>, String> {
    let mut sorted: Vec<_> = decisions.iter().copied().map(Decision::normalized).collect();
    sorted.sort_by_key(Decision::subject);
    check_proposal(&sorted).map(|()| sorted)
}

fn check_proposal(decisions: &[Decision]) -> Result<(), String> {
    let count = decisions.len();
    if !(1..=MAX_DECISIONS).contains(&count) {
        return Err(format!("the vote names {count} changes: expected 1 to {MAX_DECISIONS}"));
    }
    if let Some(pair) = decisions.windows(2).find(|pair| pair[0].subject() >= pair[1].subject()) {
        return Err(format!("{} clashes with {}: name one of them", pair[0], pair[1]));
    }
    if let Some(Decision::Rules(version @ ..2)) = decisions.last() {
        return Err(format!("invalid rules={version}: expected 2 or later"));
    }
    decisions.iter().try_for_each(Decision::check)
}

fn stake_of(validators: &Validators, has_voted: impl Fn(&PublicKey) -> bool) -> u64 {
    validators.iter().filter(|one| has_voted(&one.key)).map(|one| one.stake).sum()
}

/// A proposal that has votes, but has not passed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OpenVote {
    /// What it would change.
    pub decisions: Vec<Decision>,
    /// The validators that have voted for it.
    pub voters: Vec<PublicKey>,
    /// Their stake.
    pub stake: u64,
    /// The stake with which it passes.
    pub quorum: u64,
}

impl OpenVote {
    fn new(decisions: &[Decision], voters: Vec<PublicKey>, validators: &Validators) -> Self {
        let stake = stake_of(validators, |key| voters.contains(key));
        Self { decisions: decisions.to_vec(), voters, stake, quorum: validators.quorum() }
    }
}

/// The row of a validator. It outlives the validator's term, so that its numbers stay used.
#[derive(Clone, Debug, Default, PartialEq, Eq, RlpEncodable, RlpDecodable)]
pub(crate) struct Record {
    number: u64,
    open: Vec<Support>,
    /// The latest proposal that created ether without this validator. Its late vote for that must
    /// not look like a call to create as much again.
    missed: Support,
}

/// The votes of the current validators, at one time.
#[derive(Debug)]
pub(crate) struct Tally {
    validators: Validators,
    pub(crate) now: u64,
    records: BTreeMap<PublicKey, Record>,
    changed: BTreeSet<PublicKey>,
}

impl Tally {
    pub(crate) fn new(
        validators: &Validators,
        now: u64,
        stored: impl Fn(&PublicKey) -> Option<Record>,
    ) -> Self {
        let mut records = BTreeMap::new();
        for validator in validators.iter() {
            let mut record = stored(&validator.key).unwrap_or_default();
            record.open.retain(|support| support.expires > now);
            records.insert(validator.key, record);
        }
        Self { validators: validators.clone(), now, records, changed: BTreeSet::new() }
    }

    pub(crate) fn changed(&self) -> impl Iterator<Item = (&PublicKey, &Record)> {
        self.records.iter().filter(|(voter, _)| self.changed.contains(voter))
    }

    pub(crate) fn next_number(&self, voter: &PublicKey) -> u64 {
        self.records.get(voter).map_or(1, |record| record.number.saturating_add(1))
    }

    /// Whether a vote would come after its proposal has created ether, and join nobody else's.
    pub(crate) fn is_late(&self, voter: &PublicKey, decisions: &[Decision]) -> bool {
        let missed = self.records.get(voter).map(|record| &record.missed);
        missed.is_some_and(|missed| missed.decisions == decisions && missed.expires > self.now)
            && self.standing(decisions).voters.is_empty()
    }

    /// Counts a [verified](Vote::verify) vote, and returns the decisions that it makes pass. After
    /// an error, the tally must be dropped.
    pub(crate) fn cast(&mut self, vote: &Vote) -> Result<Vec<Decision>, String> {
        let Support { decisions, expires } = &vote.support;
        let is_withdrawal = *expires == 0;
        if !is_withdrawal && *expires <= self.now {
            return Err("the vote has expired: check this node's clock, and vote again".to_owned());
        }
        let is_late = self.is_late(&vote.voter(), decisions);
        let record = self.records.entry(vote.voter()).or_default();
        if vote.number <= record.number {
            return Err("this vote or a later one was already counted: vote again".to_owned());
        }
        self.changed.insert(vote.voter());
        record.number = vote.number;
        record.open.retain(|open| open.decisions != *decisions);
        if record.missed.decisions == *decisions {
            record.missed = Support::default();
        }
        if is_withdrawal || is_late {
            return Ok(Vec::new());
        }
        record.open.push(vote.support.clone());
        let is_over_limit = record.open.len() > MAX_OPEN;
        if self.standing(decisions).stake >= self.validators.quorum() {
            self.close(&vote.support);
            return Ok(decisions.clone());
        }
        if is_over_limit {
            return Err(format!("this validator has {MAX_OPEN} open votes: withdraw one first"));
        }
        Ok(Vec::new())
    }

    /// Uses up the votes for a proposal that has passed.
    fn close(&mut self, passed: &Support) {
        let creates_ether = passed.decisions.iter().any(|one| matches!(one, Decision::Mint(..)));
        for (voter, record) in &mut self.records {
            match record.open.iter().position(|open| open.decisions == passed.decisions) {
                Some(at) => drop(record.open.remove(at)),
                None if creates_ether => record.missed = passed.clone(),
                None => continue,
            }
            self.changed.insert(*voter);
        }
    }

    fn standing(&self, decisions: &[Decision]) -> OpenVote {
        let supports = |record: &Record| record.open.iter().any(|open| open.decisions == decisions);
        let voters = self.records.iter().filter(|(_, record)| supports(record));
        OpenVote::new(decisions, voters.map(|(voter, _)| *voter).collect(), &self.validators)
    }

    pub(crate) fn open(&self) -> Vec<OpenVote> {
        let mut all: Vec<OpenVote> = Vec::new();
        for support in self.records.values().flat_map(|record| &record.open) {
            if all.iter().all(|known| known.decisions != support.decisions) {
                all.push(self.standing(&support.decisions));
            }
        }
        all
    }
}

/// The votes for the [`UPGRADE`] that a member has seen since it started.
///
/// Under rules version 1 a vote writes no row. So each voter passes on the votes that it has seen,
/// and only a command that carries a quorum of them has an effect. That also shows that a quorum
/// has the new rules.
#[derive(Clone, Debug, Default)]
pub(crate) struct Petition(BTreeMap<PublicKey, Vote>);

impl Petition {
    /// Notes [verified](Vote::verify) votes. Returns whether they are a quorum by themselves.
    pub(crate) fn note(
        &mut self,
        votes: &[Vote],
        validators: &Validators,
        now: u64,
    ) -> Result<bool, String> {
        if votes.iter().any(|vote| vote.number != 0 || vote.support.decisions != UPGRADE) {
            return Err("the chain has rules version 1, which fix its settings: first vote for \
                        rules=2 alone"
                .to_owned());
        }
        let mut voters = BTreeSet::new();
        for vote in votes.iter().filter(|vote| vote.support.expires > now) {
            voters.insert(vote.voter());
            self.0.insert(vote.voter(), vote.clone());
        }
        self.prune(validators, now);
        Ok(stake_of(validators, |key| voters.contains(key)) >= validators.quorum())
    }

    /// Drops the votes that no longer count.
    pub(crate) fn prune(&mut self, validators: &Validators, now: u64) {
        self.0.retain(|key, vote| validators.index(key).is_some() && vote.support.expires > now);
    }

    /// Returns all votes, with `own` in place of its voter's earlier one.
    pub(crate) fn with(mut self, own: Vote) -> Vec<Vote> {
        self.0.insert(own.voter(), own);
        self.0.into_values().collect()
    }

    pub(crate) fn open(&self, validators: &Validators) -> Option<OpenVote> {
        let voters: Vec<_> = self.0.keys().copied().collect();
        (!voters.is_empty()).then(|| OpenVote::new(&UPGRADE, voters, validators))
    }
}
