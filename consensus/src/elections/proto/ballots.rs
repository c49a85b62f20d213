//! Voting on the next epoch's validator set, for applications that leave this to the validators.
//!
//! A [`Motion`] adds a validator, removes one, or both, so a permanently lost machine is replaced
//! in one step. Each validator has one [`Ballot`] per epoch; a later ballot replaces its earlier
//! one. A motion passes once validators with a quorum of the stake support it. The epoch ends a few
//! blocks later, and all its ballots expire.
//!
//! The candidate must consent too, so no node becomes a validator against its will, and a group
//! never waits for an absent node. A non-validator's ballot is retained only while a validator
//! nominates that node, so unknown nodes cannot flood the list of ballots.

use std::collections::BTreeMap;

use aether_core::{
    Domain, Hash, PublicKey, SecretKey, Signature,
    wire::{Reader, WireError, Writer},
};
use aether_light::{GroupId, Validator, Validators, ValidatorsError};

/// The maximum number of ballots relayed at a time while no motion has passed.
const MAX_RELAYED: usize = 64;

const BALLOT: Domain = Domain::new("aether 2026-12 group ballot v1");

/// A proposed change to the validator set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Motion {
    /// The validator to remove.
    pub leaves: Option<PublicKey>,
    /// The validator to add, or an existing validator with a new stake.
    pub comes: Option<Validator>,
}

impl Motion {
    /// Returns the validator set that results if the motion passes.
    ///
    /// # Errors
    /// The motion changes nothing, or does not yield a valid set.
    pub fn change(&self, validators: &Validators) -> Result<Validators, BallotError> {
        if self.leaves.is_some_and(|key| validators.index(&key).is_none()) {
            return Err(BallotError::Leaver);
        }
        let stays = |it: &&Validator| self.leaves != Some(it.key) && !self.adds(&it.key);
        let next = Validators::new(validators.iter().filter(stays).copied().chain(self.comes))?;
        if next == *validators { Err(BallotError::Same) } else { Ok(next) }
    }

    fn adds(&self, key: &PublicKey) -> bool {
        self.comes.is_some_and(|it| it.key == *key)
    }
}

/// A signed vote for a motion.
///
/// | bytes | field |
/// |---|---|
/// | 32 | the voter's key |
/// | 8 | the epoch in which the ballot is cast |
/// | 8 | sequence number, above that of the voter's last ballot in the epoch |
/// | 1 or 33 | 0; or 1 and the key to remove |
/// | 1 or 41 | 0; or 1 and the key (32) and stake (8) to add |
/// | 64 | signature over the hash of the group id and the preceding bytes |
///
/// Integers are big endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ballot {
    /// The voter's key.
    pub voter: PublicKey,
    epoch: u64,
    number: u64,
    /// The motion that the voter supports.
    pub motion: Motion,
    signature: Signature,
}

impl Ballot {
    /// Signs a ballot for a motion, with the given epoch and sequence number.
    pub fn new(
        group: &GroupId,
        (epoch, number): (u64, u64),
        motion: Motion,
        key: &SecretKey,
    ) -> Self {
        let unsigned = Signature::from_bytes([0; Signature::LEN]);
        let mut ballot = Self { voter: key.public(), epoch, number, motion, signature: unsigned };
        ballot.signature = key.sign(&ballot.digest(group));
        ballot
    }

    fn digest(&self, group: &GroupId) -> Hash {
        let mut writer = Writer::default();
        writer.array(group.as_hash().as_bytes());
        self.write_unsigned(&mut writer);
        BALLOT.hash(&writer.finish())
    }

    /// Verifies that the voter signed the ballot for this group.
    ///
    /// # Errors
    /// The signature is invalid.
    pub fn verify(&self, group: &GroupId) -> Result<(), BallotError> {
        let verified = self.voter.verify(&self.digest(group), &self.signature);
        verified.map_err(|_| BallotError::Signature)
    }

    fn write_unsigned(&self, writer: &mut Writer) {
        writer.array(self.voter.as_bytes()).u64(self.epoch).u64(self.number);
        match &self.motion.leaves {
            None => writer.u8(0),
            Some(key) => writer.u8(1).array(key.as_bytes()),
        };
        match &self.motion.comes {
            None => writer.u8(0),
            Some(Validator { key, stake }) => writer.u8(1).array(key.as_bytes()).u64(*stake),
        };
    }

    fn write(&self, writer: &mut Writer) {
        self.write_unsigned(writer);
        writer.array(self.signature.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let voter = PublicKey::from_bytes(reader.array()?);
        let (epoch, number) = (reader.u64()?, reader.u64()?);
        let leaves = match reader.u8()? {
            0 => None,
            _ => Some(PublicKey::from_bytes(reader.array()?)),
        };
        let comes = match reader.u8()? {
            0 => None,
            _ => {
                let key = PublicKey::from_bytes(reader.array()?);
                Some(Validator { key, stake: reader.u64()? })
            }
        };
        let signature = Signature::from_bytes(reader.array()?);
        Ok(Self { voter, epoch, number, motion: Motion { leaves, comes }, signature })
    }

    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        self.write(&mut writer);
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// The input is truncated or malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, BallotError> {
        let mut reader = Reader::new(bytes);
        let ballot = Self::read(&mut reader)?;
        reader.end()?;
        Ok(ballot)
    }
}

/// The ballots cast in an epoch on the next validator set.
///
/// | bytes | field |
/// |---|---|
/// | 8 | the epoch of the ballots |
/// | 2 | number of elected validators still in the set |
/// | 40 each | key, and its first epoch as a validator |
/// | rest | [`Ballot`]s, at most one per validator and nominated candidate |
///
/// Integers are big endian.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Election {
    /// The epoch that the ballots are for. It is incremented as soon as a motion passes.
    epoch: u64,
    since: BTreeMap<PublicKey, u64>,
    ballots: BTreeMap<PublicKey, Ballot>,
}

impl Election {
    /// Counts a ballot in the given epoch. Returns the next validator set if a motion passes.
    ///
    /// # Errors
    /// The ballot is rejected.
    pub fn cast(
        &mut self,
        group: &GroupId,
        (epoch, validators): (u64, &Validators),
        ballot: Ballot,
    ) -> Result<Option<Validators>, BallotError> {
        self.note(group, (epoch, validators), ballot)?;
        let Some(motion) = self.winner(validators) else { return Ok(None) };
        let next = motion.change(validators)?;
        self.since.retain(|key, _| next.index(key).is_some());
        let new = next.iter().filter(|it| validators.index(&it.key).is_none());
        self.since.extend(new.map(|it| (it.key, epoch + 1)));
        self.epoch = epoch + 1;
        self.ballots.clear();
        Ok(Some(next))
    }

    /// Records a ballot without deciding the election.
    ///
    /// # Errors
    /// The ballot is rejected.
    pub fn note(
        &mut self,
        group: &GroupId,
        (epoch, validators): (u64, &Validators),
        ballot: Ballot,
    ) -> Result<(), BallotError> {
        let Ballot { voter, number, motion, .. } = ballot;
        if self.is_decided(epoch) {
            return Err(BallotError::Decided);
        }
        if ballot.epoch != epoch {
            return Err(BallotError::Epoch { epoch: ballot.epoch, now: epoch });
        }
        self.expire(epoch);
        motion.change(validators)?;
        let is_asked = motion.adds(&voter) && self.is_nominated(&voter, validators);
        if validators.index(&voter).is_none() && !is_asked {
            return Err(BallotError::Voter);
        }
        match self.ballots.get(&voter) {
            Some(last) if last.motion == motion => return Err(BallotError::Again),
            Some(last) if last.number >= number => return Err(BallotError::Older),
            _ => {}
        }
        ballot.verify(group)?;
        self.ballots.insert(voter, ballot);
        self.drop_unwanted(validators);
        Ok(())
    }

    /// Drops the ballots of epochs before `epoch`. An epoch leaves some if it ends by a recovery.
    pub fn expire(&mut self, epoch: u64) {
        self.ballots.retain(|_, ballot| ballot.epoch >= epoch);
    }

    /// Returns the ballots to relay to members that may have missed them: those that decided the
    /// election, or a bounded selection if it is undecided. They are ordered so that each is valid
    /// when cast.
    pub fn telling(&self, validators: &Validators) -> Vec<Ballot> {
        let deciding = self.deciding(validators);
        if !deciding.is_empty() {
            return deciding;
        }
        let is_voter = |it: &&Ballot| validators.index(&it.voter).is_some();
        let (voters, others) = (self.ballots.values(), self.ballots.values());
        let all = voters.filter(is_voter).chain(others.filter(|it| !is_voter(it)));
        all.take(MAX_RELAYED).copied().collect()
    }

    /// Returns the motion with enough support, if any.
    fn winner(&self, validators: &Validators) -> Option<Motion> {
        self.motions().into_iter().find(|motion| {
            let has_quorum = self.stake(motion, validators) >= validators.quorum();
            has_quorum && self.has_agreed(motion, validators)
        })
    }

    /// Returns the ballots that decide the election, ordered so that each is valid when cast. Empty
    /// if no motion has enough support.
    pub fn deciding(&self, validators: &Validators) -> Vec<Ballot> {
        let Some(motion) = self.winner(validators) else { return Vec::new() };
        let mut voters: Vec<&Validator> = self.voters(&motion, validators).collect();
        voters.sort_by_key(|it| std::cmp::Reverse(it.stake));
        let mut stake = 0;
        let enough = voters.into_iter().take_while(|it| {
            let is_needed = stake < validators.quorum();
            stake += it.stake;
            is_needed
        });
        let comes = motion.comes.map(|it| it.key);
        let comes = comes.filter(|key| validators.index(key).is_none());
        let all = enough.map(|it| it.key).chain(comes);
        all.filter_map(|key| self.ballots.get(&key).copied()).collect()
    }

    /// Drops the ballots of candidates that no validator nominates any more.
    fn drop_unwanted(&mut self, validators: &Validators) {
        let is_eligible =
            |key: &PublicKey| validators.index(key).is_some() || self.is_nominated(key, validators);
        let unwanted: Vec<_> =
            self.ballots.keys().filter(|key| !is_eligible(key)).copied().collect();
        for key in unwanted {
            self.ballots.remove(&key);
        }
    }

    /// Whether a validator has nominated `key`.
    fn is_nominated(&self, key: &PublicKey, validators: &Validators) -> bool {
        let mut brings = self.ballots.values().filter(|it| it.motion.adds(key));
        brings.any(|it| validators.index(&it.voter).is_some())
    }

    /// Whether the validator set after `epoch` is decided.
    pub const fn is_decided(&self, epoch: u64) -> bool {
        self.epoch > epoch
    }

    /// Returns the epoch in which a validator joined the set.
    pub fn since(&self, key: &PublicKey) -> u64 {
        self.since.get(key).copied().unwrap_or(0)
    }

    /// Returns the sequence number for a voter's next ballot.
    pub fn number(&self, voter: &PublicKey) -> u64 {
        self.ballots.get(voter).map_or(1, |last| last.number.saturating_add(1))
    }

    /// Returns the motion that a voter supports. Its next ballot withdraws that support.
    pub fn motion_of(&self, voter: &PublicKey) -> Option<Motion> {
        self.ballots.get(voter).map(|ballot| ballot.motion)
    }

    /// Returns the distinct motions that have a ballot.
    pub fn motions(&self) -> Vec<Motion> {
        let mut motions = Vec::new();
        for Ballot { motion, .. } in self.ballots.values() {
            if !motions.contains(motion) {
                motions.push(*motion);
            }
        }
        motions
    }

    /// Returns the validators that support a motion.
    pub fn voters<'a>(
        &'a self,
        motion: &'a Motion,
        validators: &'a Validators,
    ) -> impl Iterator<Item = &'a Validator> {
        let is_for = |key: &PublicKey| self.ballots.get(key).is_some_and(|it| it.motion == *motion);
        validators.iter().filter(move |it| is_for(&it.key))
    }

    /// Returns the total stake that supports a motion.
    pub fn stake(&self, motion: &Motion, validators: &Validators) -> u64 {
        self.voters(motion, validators).map(|it| it.stake).sum()
    }

    /// Whether the motion's candidate has consented to join, possibly under another motion.
    pub fn has_agreed(&self, motion: &Motion, validators: &Validators) -> bool {
        let is_for = |key: &PublicKey| self.ballots.get(key).is_some_and(|it| it.motion.adds(key));
        motion.comes.is_none_or(|it| validators.index(&it.key).is_some() || is_for(&it.key))
    }

    /// Returns a motion that nominates `key`, if that candidate has yet to consent.
    pub fn asks(&self, key: &PublicKey, validators: &Validators) -> Option<Motion> {
        let mut motions = self.motions().into_iter();
        motions.find(|motion| motion.adds(key) && !self.has_agreed(motion, validators))
    }

    /// Returns the encoding described in the table above.
    ///
    /// # Panics
    /// If there are more validators than a group can have.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        let elected = u16::try_from(self.since.len()).expect("a group has at most 256 validators");
        writer.u64(self.epoch).u16(elected);
        for (key, since) in &self.since {
            writer.array(key.as_bytes()).u64(*since);
        }
        self.ballots.values().for_each(|ballot| ballot.write(&mut writer));
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// The input is truncated or malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let mut election = Self { epoch: reader.u64()?, ..Self::default() };
        for _ in 0..reader.u16()? {
            election.since.insert(PublicKey::from_bytes(reader.array()?), reader.u64()?);
        }
        while reader.clone().end().is_err() {
            let ballot = Ballot::read(&mut reader)?;
            election.ballots.insert(ballot.voter, ballot);
        }
        Ok(election)
    }
}

/// The reason a ballot was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BallotError {
    /// The voter is neither a validator nor a nominated candidate.
    #[error("vote rejected: the voter is neither a validator nor a candidate nominated by one")]
    Voter,
    /// The key to remove is not a validator.
    #[error("the node to remove is not a validator; `aether group members` lists the validators")]
    Leaver,
    /// The motion changes nothing.
    #[error("the vote would change nothing: the validator already has this stake")]
    Same,
    /// The voter has already voted for this motion.
    #[error(
        "this node has already voted for this change; `aether group members` shows who has not \
         voted yet"
    )]
    Again,
    /// The voter has cast a later ballot.
    #[error("the vote was superseded by a later vote from this node: vote again")]
    Older,
    /// A motion has passed, and the epoch is about to end.
    #[error("a new validator set was just elected: try again in a moment, once it has taken over")]
    Decided,
    /// The ballot is for another epoch.
    #[error("the vote is for epoch {epoch}, but the current epoch is {now}: vote again")]
    Epoch {
        /// The ballot's epoch.
        epoch: u64,
        /// The group's current epoch.
        now: u64,
    },
    /// The signature is invalid.
    #[error("invalid signature on the vote")]
    Signature,
    /// The resulting validator set would be invalid.
    #[error(transparent)]
    Validators(#[from] ValidatorsError),
    /// The input is truncated or has trailing bytes.
    #[error("malformed vote")]
    Torn(#[from] WireError),
}

#[cfg(test)]
mod tests;
