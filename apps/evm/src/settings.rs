//! What has been decided so far.
//!
//! It is kept in the storage of the governance contract, so contracts can read it, and past state
//! and proofs cover it. A block runs with the settings in the state after its parent.

use std::convert::Infallible;

use aether_consensus::ReadRows;
use alloy_consensus::Transaction as _;
use alloy_primitives::{Address, U256};
use revm::DatabaseRef;

use crate::{
    config::ChainConfig,
    contracts::{GOVERNANCE, GOVERNOR_SLOT, LIMITS_SLOT, POLICY_SLOT},
    decision::{Decision, Right, unless_zero},
    rows,
    transaction::Transaction,
};

/// A state that revm can read. Its type is erased so that revm is compiled once.
pub(crate) type Database<'a> = &'a dyn DatabaseRef<Error = Infallible>;

/// Ethereum's limits: EIP-7825 and EIP-170.
pub(crate) const TRANSACTION_GAS: u64 = 1 << 24;
pub(crate) const CONTRACT_SIZE: u64 = 24 << 10;

/// The bits at which Solidity packs the variables that follow the fees' recipient.
const SENDERS_BIT: usize = 160;
const DEPLOYERS_BIT: usize = 168;
const SINCE_BIT: usize = 176;

/// The settings with which a block is executed. [`Decision`]s change them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The version of the rules.
    pub rules: u64,
    /// The base fee per gas, in wei.
    pub gas_price: u64,
    /// The gas limit of a block.
    pub gas_limit: u64,
    /// The most gas that a transaction may ask for, if the block's limit allows it.
    pub transaction_gas: u64,
    /// The most bytes of a new contract's code.
    pub contract_size: u64,
    /// The account that gets all fees. Without one they are burned.
    pub fee_recipient: Option<Address>,
    /// Whether only listed accounts may send.
    pub restricts_senders: bool,
    /// Whether only listed accounts may deploy.
    pub restricts_deployers: bool,
    /// The first block of rules version 2, if they have begun.
    pub(crate) since: u64,
}

impl Settings {
    /// Returns the settings of the block that follows a state.
    pub(crate) fn read(config: &ChainConfig, state: Database<'_>) -> Self {
        let limits = word(state, LIMITS_SLOT);
        if limits.is_zero() {
            return Self::undecided(config);
        }
        let [gas_price, gas_limit, transaction_gas, contract_size] = limits.into_limbs();
        let policy = word(state, POLICY_SLOT);
        Self {
            rules: 2,
            gas_price,
            gas_limit,
            transaction_gas,
            contract_size,
            fee_recipient: account_in(policy),
            restricts_senders: policy.bit(SENDERS_BIT),
            restricts_deployers: policy.bit(DEPLOYERS_BIT),
            since: (policy >> SINCE_BIT).wrapping_to(),
        }
    }

    /// Returns the settings of the genesis, and of all blocks of rules version 1.
    const fn undecided(config: &ChainConfig) -> Self {
        Self {
            rules: config.rules,
            gas_price: config.gas_price,
            gas_limit: config.gas_limit,
            transaction_gas: TRANSACTION_GAS,
            contract_size: CONTRACT_SIZE,
            fee_recipient: None,
            restricts_senders: false,
            restricts_deployers: false,
            since: 0,
        }
    }

    /// Returns the slots that store these settings, with their words.
    pub(crate) fn slots(&self) -> [(U256, U256); 2] {
        let limits = [self.gas_price, self.gas_limit, self.transaction_gas, self.contract_size];
        let mut policy = word_of(self.fee_recipient) | (U256::from(self.since) << SINCE_BIT);
        policy.set_bit(SENDERS_BIT, self.restricts_senders);
        policy.set_bit(DEPLOYERS_BIT, self.restricts_deployers);
        [(LIMITS_SLOT, U256::from_limbs(limits)), (POLICY_SLOT, policy)]
    }

    /// Returns the settings after a decision. Lists, ether, the governor and the schedule of the
    /// rules are kept elsewhere.
    pub(crate) const fn with(mut self, decision: Decision) -> Self {
        match decision {
            Decision::GasPrice(wei) => self.gas_price = wei,
            Decision::GasLimit(gas) => self.gas_limit = gas,
            Decision::TransactionGas(gas) => self.transaction_gas = gas,
            Decision::ContractSize(bytes) => self.contract_size = bytes,
            Decision::FeeRecipient(account) => self.fee_recipient = account,
            Decision::Restrict(Right::Send, is_on) => self.restricts_senders = is_on,
            Decision::Restrict(Right::Deploy, is_on) => self.restricts_deployers = is_on,
            Decision::Allow(..)
            | Decision::Mint(..)
            | Decision::Governor(_)
            | Decision::Rules(_) => {}
        }
        self
    }

    /// Whether transactions pay nothing, whatever they offer.
    pub(crate) const fn is_free(&self) -> bool {
        self.rules >= 2 && self.gas_price == 0
    }

    /// Returns the most that a transaction's sender may pay, in wei.
    pub(crate) fn cost(&self, transaction: &Transaction) -> U256 {
        if self.is_free() { transaction.envelope.value() } else { transaction.cost() }
    }
}

fn word(state: Database<'_>, slot: U256) -> U256 {
    let Ok(word) = state.storage_ref(GOVERNANCE, slot);
    word
}

fn account_in(word: U256) -> Option<Address> {
    unless_zero(Address::from_word(word.into()))
}

pub(crate) fn word_of(account: Option<Address>) -> U256 {
    account.unwrap_or_default().into_word().into()
}

pub(crate) fn governor(state: Database<'_>) -> Option<Address> {
    account_in(word(state, GOVERNOR_SLOT))
}

/// Returns the slot that is 1 while an account is on the list of a right.
pub(crate) fn list_slot(right: Right, account: Address) -> U256 {
    let list: u8 = match right {
        Right::Send => 1,
        Right::Deploy => 2,
    };
    (U256::from(list) << 160_usize) | word_of(Some(account))
}

pub(crate) fn is_listed(state: Database<'_>, right: Right, account: Address) -> bool {
    !word(state, list_slot(right, account)).is_zero()
}

/// Returns the current list of a right, in order.
pub(crate) fn list(rows: &dyn ReadRows, right: Right) -> Vec<Address> {
    let first = rows::slot_key(&GOVERNANCE, list_slot(right, Address::ZERO));
    let prefix = &first[..first.len() - Address::len_bytes()];
    rows.scan(prefix).keys().map(|key| Address::from_slice(&key[prefix.len()..])).collect()
}
