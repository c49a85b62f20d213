//! Validator elections. On a ledger with staking, they can only expel a validator.
//!
//! A transaction can carry [`Ballots`](Ballot) instead of a call. Such a transaction pays no fee
//! and belongs to no account. Each member tallies ballots in memory; the state changes only when a
//! single transaction carries the ballots of a quorum.
//!
//! A strict ledger also takes single ballots, which it stores.

use std::cell::RefCell;

use aether_consensus::{
    Context, Elective, State, View,
    proto::ballots::{Ballot, BallotError, Election},
};
use aether_core::{
    PublicKey, SecretKey, Signature,
    wire::{Reader, Writer},
};
use aether_ledger_client::{
    CallTooLong, Receipt, Signers, Transaction, internal::deserialize_bytes,
};
use aether_light::{GroupId, Validators};
use serde::{Deserialize, Serialize};

use super::{Application, Ledger, blocks::WriteRows as _, machine::block_info, stake_changes};
use crate::{
    host::{Caller, Host},
    refused::Refused,
    rules::Rules,
};

/// The row key of the latest election result.
const ELECTION: &[u8] = b"v";
/// The CBOR prefix of a call that carries ballots: a one-entry map and its key.
const BALLOTS_PREFIX: &[u8] = b"\xa1\x67ballots";
/// The prefix of a call that is a single ballot. No CBOR begins like this.
const SINGLE_PREFIX: &[u8] = b"\xffballot";
/// The maximum encoded length of a ballot.
const MAX_BALLOT: usize = 256;

/// The payload that carries ballots in place of a call.
#[derive(Serialize, Deserialize)]
struct BallotsCall {
    /// The ballots, each prefixed with a 2-byte length.
    #[serde(serialize_with = "bytes", deserialize_with = "deserialize_bytes")]
    ballots: Vec<u8>,
}

fn bytes<S: serde::Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bytes(bytes)
}

/// An epoch, and the ballots that this member has received during that epoch; `None` just after
/// startup.
pub(crate) type Tally = RefCell<Option<(u64, Election)>>;

/// Creates a transaction that carries these ballots, in order. Any node may submit it.
///
/// # Errors
/// The ballots do not fit in one transaction.
pub fn tell_ballots(
    chain: &GroupId,
    ballots: &[Ballot],
    by: &SecretKey,
) -> Result<Transaction, CallTooLong> {
    let mut writer = Writer::default();
    for ballot in ballots {
        writer.bytes16(&ballot.encode());
    }
    let call = BallotsCall { ballots: writer.finish() };
    let mut transaction = Transaction::new(chain, Signers::one(by.public()), 0, &call)?;
    transaction.sign(chain, by).expect("the key is the only signer");
    Ok(transaction)
}

/// Returns the ballots in a transaction, or `None` if it is not a ballot transaction.
pub fn told_ballots(transaction: &Transaction) -> Option<Vec<Ballot>> {
    if !transaction.call.starts_with(BALLOTS_PREFIX) {
        return None;
    }
    let BallotsCall { ballots } = ciborium::from_reader(&transaction.call[..]).ok()?;
    let (mut reader, mut decoded) = (Reader::new(&ballots), Vec::new());
    while reader.clone().end().is_err() {
        decoded.push(Ballot::decode(reader.bytes16(MAX_BALLOT).ok()?).ok()?);
    }
    Some(decoded)
}

/// Returns a transaction of no account, for a `call` that has its own signatures.
pub(super) fn envelope(call: Vec<u8>) -> Transaction {
    Transaction {
        signers: Signers::one(PublicKey::from_bytes([0; 32])),
        chain: [0; 4],
        nonce: 0,
        fee: 0,
        expires: 0,
        call,
        signatures: vec![(0, Signature::from_bytes([0; Signature::LEN]))],
    }
}

pub(super) fn single_ballot(transaction: &Transaction) -> Option<Ballot> {
    Ballot::decode(transaction.call.strip_prefix(SINGLE_PREFIX)?).ok()
}

/// This takes a [strict](Ledger::is_strict) ledger. [`tell_ballots`] works on a lenient one too.
impl<A: Application> Elective for Ledger<A> {
    const ELECTION_ROW: &'static [u8] = ELECTION;

    fn ballot_command(ballot: Vec<u8>) -> Transaction {
        envelope([SINGLE_PREFIX, &ballot].concat())
    }
}

fn stored_election(row: Option<Vec<u8>>) -> Election {
    row.and_then(|row| Election::decode(&row).ok()).unwrap_or_default()
}

impl<A: Application> Ledger<A> {
    /// Returns the ballots for the next validator set that this member has seen in `epoch`.
    pub fn election(&self, view: &View<'_>, epoch: u64) -> Election {
        match &*self.tally.borrow() {
            Some((at, noted)) if *at == epoch => noted.clone(),
            _ => stored_election(view.get(ELECTION)),
        }
    }

    /// Whether this member has tallied ballots since it was opened. Earlier ballots must be read
    /// from [blocks](told_ballots).
    pub fn has_noted(&self) -> bool {
        self.tally.borrow().is_some()
    }

    /// Tallies ballots cast before this member was opened, skipping invalid ones.
    pub fn note(&self, view: &View<'_>, now: (u64, &Validators), ballots: &[Ballot]) {
        let mut election = self.election(view, now.0);
        for ballot in ballots {
            let _ = election.note(&self.chain, now, *ballot);
        }
        *self.tally.borrow_mut() = Some((now.0, election));
    }

    /// Returns a transaction's ballots, unless it also decodes as an application call.
    pub(crate) fn ballots(&self, transaction: &Transaction) -> Option<Vec<Ballot>> {
        let ballots = told_ballots(transaction)?;
        let is_call = self.decode_call(transaction, 1).is_ok();
        (!is_call).then_some(ballots)
    }

    /// Checks that a vote, rather than the stakes, may decide the ballots' motions.
    fn check_motions(&self, ballots: &[Ballot], rules: Rules) -> Result<(), Refused<A::Error>> {
        let may_expel = rules.is_second_edition;
        let only_expels = ballots.iter().all(|ballot| ballot.motion.comes.is_none());
        let is_allowed = self.beginning().staking.is_none() || (may_expel && only_expels);
        if is_allowed { Ok(()) } else { Err(Refused::Staked) }
    }

    /// Starts to unbond the stake of each validator that a vote has removed from `before`.
    fn unbond_expelled(&self, context: &Context<'_>, before: &Validators, state: &mut State<'_>) {
        if self.beginning().staking.is_some() && before != state.validators() {
            let block = block_info(context);
            let mut host = Host::new(&*state, self.block_params(), Caller::NOBODY, block);
            let expelled = before.iter().filter(|old| state.validators().index(&old.key).is_none());
            expelled.for_each(|old| host.expel(&old.key));
            let effects = host.finish();
            state.commit(effects);
            stake_changes::note_change(state, block.time);
        }
    }

    pub(crate) fn check_ballots(
        &self,
        ballots: &[Ballot],
        rules: Rules,
    ) -> Result<(), Refused<A::Error>> {
        self.check_motions(ballots, rules)?;
        Ok(ballots.iter().try_for_each(|ballot| ballot.verify(&self.chain))?)
    }

    pub(super) fn check_single_ballot(
        &self,
        ballot: Ballot,
        rules: Rules,
        is_strict: bool,
    ) -> Result<(), Refused<A::Error>> {
        self.check_ballots(&[ballot], rules)?;
        let reason = "the ledger is lenient: upgrade it to `STRICT_FROM`, or use `tell_ballots`";
        if is_strict { Ok(()) } else { Err(Refused::Vote { reason: reason.to_owned() }) }
    }

    pub(super) fn count_single_ballot(
        &self,
        context: &Context<'_>,
        ballot: Ballot,
        state: &mut State<'_>,
    ) -> Result<(), Refused<A::Error>> {
        let rules = self.block_rules.get();
        self.check_single_ballot(ballot, rules, rules.is_strict)?;
        let before = state.validators().clone();
        Self::count_ballot(self.chain, context, &ballot.encode(), state)?;
        self.unbond_expelled(context, &before, state);
        let stored = stored_election(state.get(ELECTION));
        match &mut *self.tally.borrow_mut() {
            Some((_, noted)) if stored.is_decided(context.epoch) => *noted = stored,
            Some((_, noted)) => {
                let _ = noted.note(&self.chain, (context.epoch, state.validators()), ballot);
            }
            None => {}
        }
        Ok(())
    }

    /// Changes the validator set if `ballots` alone form a quorum for the change. Otherwise adds
    /// them to the in-memory tally.
    pub(crate) fn elect(
        &self,
        context: &Context<'_>,
        (transaction, ballots): (&Transaction, &[Ballot]),
        state: &mut State<'_>,
    ) -> Result<Receipt, Refused<A::Error>> {
        self.check_motions(ballots, self.block_rules.get())?;
        let (epoch, validators) = (context.epoch, state.validators().clone());
        let (before, now) = (stored_election(state.get(ELECTION)), (epoch, &validators));
        let mut election = before.clone();
        for ballot in ballots {
            if let Ok(Some(next)) = election.cast(&self.chain, now, *ballot) {
                let (height, time) = (context.height, context.time);
                let receipt = Receipt { id: transaction.id(&self.chain), height, time };
                state.put(ELECTION, election.encode());
                state.put(&Receipt::row(&receipt.id), receipt.value());
                state.set_validators(next);
                self.unbond_expelled(context, &validators, state);
                *self.tally.borrow_mut() = Some((epoch, election));
                return Ok(receipt);
            }
        }
        let mut noted = self.tally.borrow_mut();
        let (at, election) = noted.get_or_insert_with(|| (epoch, before.clone()));
        if *at != epoch {
            (*at, *election) = (epoch, before);
        }
        let mut why = BallotError::Voter;
        let mut is_counted = false;
        for ballot in ballots {
            match election.note(&self.chain, now, *ballot) {
                Ok(()) | Err(BallotError::Again) => is_counted = true,
                Err(error) => why = error,
            }
        }
        Err(if is_counted { Refused::Undecided } else { why.into() })
    }
}
