//! Proof of stake: validators chosen by the coins staked for them.
//!
//! Staking coins for a node's key makes that node a validator, weighted by its stake. The coins
//! stay locked for an unbonding period after the validator leaves, since evidence of its
//! misbehavior may still surface. A validator that is proved to have equivocated loses part of its
//! stake, and its vote. In the second edition, the other validators can also vote to expel one,
//! whose stake then unbonds in full.
//!
//! A group halts if its validators are offline, so never stake for a node that isn't running. If a
//! stranger with many coins could take over the chain, create the chain without staking: coins then
//! have no effect on the validator set.

use std::cmp::Reverse;

use aether_consensus::ReadRows;
use aether_core::PublicKey;
use aether_ledger_client::{Address, internal::deserialize_bytes};
use aether_light::{Validator, Validators};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use crate::{
    date::Date,
    host::{Host, Overdraft},
    params::Staking,
    records::{Cause, Movement},
};

/// The maximum number of validators. The largest stakes are chosen.
pub const MAX_VALIDATORS: usize = 100;

/// The key prefix of stake rows.
pub(crate) const STAKES: u8 = b's';

/// The key prefix of seats: the weights of validators that a recovery has named, and for which no
/// coins are staked. A stake of at least that weight replaces the seat.
const SEATS: u8 = b'S';

/// The key of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeKey(pub PublicKey);

impl From<PublicKey> for NodeKey {
    fn from(key: PublicKey) -> Self {
        Self(key)
    }
}

impl Serialize for NodeKey {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() {
            to.collect_str(&self.0)
        } else {
            to.serialize_bytes(self.0.as_bytes())
        }
    }
}

impl<'de> Deserialize<'de> for NodeKey {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes: [u8; 32] = if from.is_human_readable() {
            let hash: aether_core::Hash =
                String::deserialize(from)?.parse().map_err(D::Error::custom)?;
            *hash.as_bytes()
        } else {
            let bytes = deserialize_bytes(from)?;
            bytes.try_into().map_err(|_| D::Error::custom("invalid node key: expected 32 bytes"))?
        };
        Ok(Self(PublicKey::from_bytes(bytes)))
    }
}

/// The coins staked for a validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stake {
    /// The account that owns the coins.
    pub owner: Address,
    /// The number of coins.
    pub coins: u64,
    /// The end of the unbonding period, in milliseconds since 1970, if the validator has left.
    pub until: Option<u64>,
}

impl Stake {
    /// Returns the row key of a validator's stake, for use in a
    /// [proof](aether_consensus::Group::prove_row). The value is CBOR.
    pub fn row(validator: &PublicKey) -> Vec<u8> {
        [&[STAKES], &validator.as_bytes()[..]].concat()
    }
}

/// Returns the account that holds staked coins.
pub(crate) fn stake_account() -> Address {
    Address::of_application("stakes")
}

/// Returns the account that receives slashed coins. Nobody can spend them.
pub fn lost_coins() -> Address {
    Address::of_application("lost stakes")
}

/// Returns the movement of coins between an owner and the account that holds stakes.
pub(crate) fn staking(
    cause: Cause,
    owner: Address,
    validator: &PublicKey,
    amount: u64,
) -> Movement {
    let held = stake_account();
    let (from, to) = if cause == Cause::Stake { (owner, held) } else { (held, owner) };
    Movement { cause, from, to, amount, subject: validator.as_bytes().to_vec() }
}

/// Returns the movement of slashed coins.
pub(crate) fn slashing(cause: Cause, offender: &PublicKey, amount: u64) -> Movement {
    staking(cause, lost_coins(), offender, amount)
}

/// Returns the slashed share of a stake. The first edition takes nothing of less than 100 coins.
pub(crate) fn slashed_share(coins: u64, percent: u8, is_second_edition: bool) -> u64 {
    let percent = u64::from(percent.min(100));
    let of_rest = if is_second_edition { (coins % 100 * percent).div_ceil(100) } else { 0 };
    coins / 100 * percent + of_rest
}

/// An error staking, unstaking or redeeming coins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StakeError {
    /// The chain was created without staking.
    #[error("staking is not enabled on this ledger")]
    Fixed,
    /// The sender's balance is insufficient.
    #[error(transparent)]
    Coins(#[from] Overdraft),
    /// The stake is below the minimum.
    #[error("stake too low: a validator needs at least {least} coins")]
    Few {
        /// The minimum stake.
        least: u64,
    },
    /// The key is not a valid node key.
    #[error("invalid node key")]
    Key,
    /// The validator's stake belongs to another account.
    #[error("this validator's stake belongs to another account, {owner}")]
    Owner {
        /// The owner of the stake.
        owner: Address,
    },
    /// The validator has no stake.
    #[error("no coins are staked for this validator")]
    None,
    /// The validator has already left, or its stake is locked until the end of the unbonding
    /// period.
    #[error("{}", describe_lock(*until))]
    Leaving {
        /// The end of the unbonding period, in milliseconds since 1970, or `u64::MAX` if the
        /// validator has not left yet.
        until: u64,
    },
    /// The validator is the last one.
    #[error("cannot unstake the last validator")]
    Last,
}

fn describe_lock(until: u64) -> String {
    if until == u64::MAX {
        return "stake is locked: unstake the validator, then wait for the unbonding period".into();
    }
    format!("this validator has left: its stake is locked until {}", Date(until))
}

/// Staking operations.
impl Host<'_> {
    fn stake_of(&self, validator: &PublicKey) -> Option<Stake> {
        ciborium::from_reader(&self.row(&Stake::row(validator))?[..]).ok()
    }

    fn set_stake(&mut self, validator: &PublicKey, stake: Option<&Stake>) {
        let value = stake.map(|stake| {
            let mut bytes = Vec::new();
            ciborium::into_writer(stake, &mut bytes).expect("writing to a Vec cannot fail");
            bytes
        });
        self.set_row(Stake::row(validator), value);
        self.stakes_changed = true;
    }

    /// Adds coins from the sender to a validator's stake. In the
    /// [second edition](crate::Ledger::is_second_edition), that also ends its unbonding.
    ///
    /// # Errors
    /// The chain has no staking, the balance is insufficient, the stake is below the minimum, or
    /// the validator belongs to another account or is leaving.
    pub fn stake(&mut self, validator: &PublicKey, coins: u64) -> Result<(), StakeError> {
        let Staking { least, .. } = self.params.staking.ok_or(StakeError::Fixed)?;
        validator.check().map_err(|_| StakeError::Key)?;
        let sender = *self.sender();
        let before = match self.stake_of(validator) {
            None => 0,
            Some(Stake { owner, .. }) if owner != sender => {
                return Err(StakeError::Owner { owner });
            }
            Some(Stake { until: Some(until), .. }) if !self.params.is_second_edition => {
                return Err(StakeError::Leaving { until });
            }
            Some(stake) => stake.coins,
        };
        let all = before.saturating_add(coins);
        let least = least.max(self.seat_of(validator).unwrap_or(1));
        if all < least {
            return Err(StakeError::Few { least });
        }
        self.pay(&sender, &stake_account(), coins)?;
        self.note(staking(Cause::Stake, sender, validator, coins));
        self.unseat(validator);
        self.set_stake(validator, Some(&Stake { owner: sender, coins: all, until: None }));
        Ok(())
    }

    /// Removes one of the sender's validators from the validator set.
    ///
    /// # Errors
    /// The validator is not the sender's, has already left, or is the last one.
    pub fn unstake(&mut self, validator: &PublicKey) -> Result<(), StakeError> {
        let stake = self.own_stake(validator)?;
        if let Some(until) = stake.until {
            return Err(StakeError::Leaving { until });
        }
        self.start_unbonding(validator, stake)
    }

    /// Returns the staked coins to the sender after the unbonding period.
    ///
    /// # Errors
    /// The stake is not the sender's, or is still locked.
    pub fn redeem(&mut self, validator: &PublicKey) -> Result<(), StakeError> {
        let stake = self.own_stake(validator)?;
        match stake.until {
            Some(until) if until <= self.block().time => {}
            until => return Err(StakeError::Leaving { until: until.unwrap_or(u64::MAX) }),
        }
        self.pay(&stake_account(), &stake.owner, stake.coins)?;
        self.note(staking(Cause::Redeem, stake.owner, validator, stake.coins));
        self.set_stake(validator, None);
        Ok(())
    }

    fn own_stake(&self, validator: &PublicKey) -> Result<Stake, StakeError> {
        let stake = self.stake_of(validator).ok_or(StakeError::None)?;
        let owner = stake.owner;
        if owner == *self.sender() { Ok(stake) } else { Err(StakeError::Owner { owner }) }
    }

    fn start_unbonding(&mut self, validator: &PublicKey, stake: Stake) -> Result<(), StakeError> {
        let term = self.params.staking.ok_or(StakeError::Fixed)?.term;
        let until = self.block().time.saturating_add(term);
        self.set_stake(validator, Some(&Stake { until: Some(until), ..stake }));
        if elect(&*self).is_none() {
            self.set_stake(validator, Some(&stake));
            return Err(StakeError::Last);
        }
        Ok(())
    }

    /// Makes the stakes elect the validators that a recovery has named. All other stakes begin to
    /// unbond, so their owners lose no coins.
    pub(crate) fn reseat(&mut self, named: &Validators) {
        let Some(Staking { term, .. }) = self.params.staking else { return };
        let until = Some(self.block().time.saturating_add(term));
        for (_, key) in weights(&*self) {
            self.unseat(&key);
            let stake = self.stake_of(&key).filter(|stake| stake.until.is_none());
            if let Some(stake) = stake
                && named.index(&key).is_none()
            {
                self.set_stake(&key, Some(&Stake { until, ..stake }));
            }
        }
        for Validator { key, stake: weight } in named.iter() {
            if self.stake_of(key).is_none_or(|stake| stake.until.is_some() || stake.coins == 0) {
                self.set_row(seat_row(key), Some(weight.to_be_bytes().to_vec()));
            }
        }
    }

    fn seat_of(&self, validator: &PublicKey) -> Option<u64> {
        Some(u64::from_be_bytes(*self.row(&seat_row(validator))?.first_chunk()?))
    }

    fn unseat(&mut self, validator: &PublicKey) {
        // Removing a row that doesn't exist would still change the state root.
        if self.seat_of(validator).is_some() {
            self.set_row(seat_row(validator), None);
            self.stakes_changed = true;
        }
    }

    /// Removes a validator that the others have voted out.
    pub(crate) fn expel(&mut self, validator: &PublicKey) {
        self.unseat(validator);
        if let Some(stake) = self.stake_of(validator).filter(|stake| stake.until.is_none()) {
            // No vote removes the last validator.
            let _ = self.start_unbonding(validator, stake);
        }
    }

    /// Slashes a validator that equivocated, and removes it unless it is the last one.
    pub(crate) fn slash(&mut self, offender: &PublicKey) {
        self.unseat(offender);
        let (staking, stake) = (self.params.staking, self.stake_of(offender));
        let (Some(staking), Some(mut stake)) = (staking, stake) else { return };
        let lost = slashed_share(stake.coins, staking.lost, self.params.is_second_edition);
        stake.coins -= lost;
        self.pay(&stake_account(), &lost_coins(), lost)
            .expect("the stake account holds all staked coins");
        self.note(slashing(Cause::Slash, offender, lost));
        if stake.until.is_some() || self.start_unbonding(offender, stake).is_err() {
            self.set_stake(offender, Some(&stake));
        }
    }
}

fn seat_row(validator: &PublicKey) -> Vec<u8> {
    [&[SEATS], &validator.as_bytes()[..]].concat()
}

/// Returns the weight and the key of each seat, and of each stake that isn't unbonding.
fn weights(rows: &dyn ReadRows) -> Vec<(u64, PublicKey)> {
    let seats = rows.scan(&[SEATS]).into_iter().filter_map(|(key, value)| {
        let weight = u64::from_be_bytes(value.try_into().ok()?);
        Some((weight, PublicKey::from_bytes(key[1..].try_into().ok()?)))
    });
    let stakes = rows.scan(&[STAKES]).into_iter().filter_map(|(key, value)| {
        let stake: Stake = ciborium::from_reader(&value[..]).ok()?;
        let key = PublicKey::from_bytes(key[1..].try_into().ok()?);
        (stake.until.is_none() && stake.coins > 0).then_some((stake.coins, key))
    });
    stakes.chain(seats).collect()
}

/// Returns the validator set chosen by stake, or `None` if it would be empty.
pub(crate) fn elect(rows: &dyn ReadRows) -> Option<Validators> {
    let mut stakes = weights(rows);
    stakes.sort_unstable_by_key(|(coins, key)| (Reverse(*coins), *key));
    let weight = |coins: u64| coins.min(Validators::MAX_STAKE);
    let chosen = stakes.into_iter().take(MAX_VALIDATORS);
    Validators::new(chosen.map(|(coins, key)| Validator { key, stake: weight(coins) })).ok()
}
