//! What a group's genesis says about its chain.

use std::{collections::BTreeMap, time::Duration};

use alloy_primitives::{Address, U256};
use alloy_rlp::{RlpDecodable, RlpEncodable};

const MAGIC: &[u8] = b"aether evm\n";
const VERSION: u8 = 1;

/// The largest chain id that MetaMask accepts.
const MAX_CHAIN_ID: u64 = 4_503_599_627_370_476;
const MIN_GAS_LIMIT: u64 = 1_000_000;
const MAX_GAS_LIMIT: u64 = 1_000_000_000;
/// The number of balances that fit in a charter.
const MAX_ACCOUNTS: usize = 256;

/// The parameters of a chain, fixed at its genesis.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChainConfig {
    /// The id that transactions are signed for.
    pub chain_id: u64,
    /// The base fee per gas in wei, which is burned. Default: 1 gwei. With 0, whoever reaches a
    /// listener computes for free.
    pub gas_price: u64,
    /// The gas limit of a block. Default: 30 million.
    pub gas_limit: u64,
    /// The account that may schedule new rules at [`GOVERNANCE`](crate::GOVERNANCE).
    pub governor: Option<Address>,
    /// How long past state stays readable, in whole seconds. Default: 7 days. Blocks, transactions
    /// and logs stay for ever.
    pub history: Duration,
    /// The initial balances in wei, at most 256.
    pub accounts: BTreeMap<Address, U256>,
}

/// The encoding, in RLP after the magic and the version. A zero governor stands for none.
#[derive(RlpEncodable, RlpDecodable)]
struct Stored {
    chain_id: u64,
    gas_price: u64,
    gas_limit: u64,
    governor: Address,
    history: u64,
    accounts: Vec<Balance>,
}

#[derive(RlpEncodable, RlpDecodable)]
struct Balance {
    address: Address,
    wei: U256,
}

/// An invalid [`ChainConfig`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The genesis is of another application.
    #[error("the group is not an EVM chain")]
    NotEvm,
    /// The encoding is torn, or of a later release.
    #[error("unsupported configuration of an EVM chain: upgrade Aether")]
    Unsupported,
    /// The chain id is out of range.
    #[error("invalid chain id {0}: expected 1 to {MAX_CHAIN_ID}")]
    ChainId(u64),
    /// The gas limit is out of range.
    #[error("invalid gas limit {0}: expected {MIN_GAS_LIMIT} to {MAX_GAS_LIMIT}")]
    GasLimit(u64),
    /// There are too many initial balances.
    #[error("{0} accounts are funded, the limit is {MAX_ACCOUNTS}: pay the others later")]
    Accounts(usize),
    /// The balances overflow.
    #[error("the balances add up to more than 2^256 - 1 wei")]
    Supply,
    /// Nobody could ever send a transaction.
    #[error("no account could pay for gas: fund one, or set the gas price to 0")]
    Unfunded,
}

impl ChainConfig {
    /// Returns the defaults, with no funded account.
    pub fn new(chain_id: u64) -> Self {
        Self {
            chain_id,
            gas_price: 1_000_000_000,
            gas_limit: 30_000_000,
            governor: None,
            history: Duration::from_secs(7 * 24 * 3600),
            accounts: BTreeMap::new(),
        }
    }

    /// Checks that a chain can run with these parameters.
    ///
    /// # Errors
    /// The first that is out of range.
    pub fn check(&self) -> Result<(), ConfigError> {
        if !(1..=MAX_CHAIN_ID).contains(&self.chain_id) {
            return Err(ConfigError::ChainId(self.chain_id));
        }
        if !(MIN_GAS_LIMIT..=MAX_GAS_LIMIT).contains(&self.gas_limit) {
            return Err(ConfigError::GasLimit(self.gas_limit));
        }
        if self.accounts.len() > MAX_ACCOUNTS {
            return Err(ConfigError::Accounts(self.accounts.len()));
        }
        match self.accounts.values().try_fold(U256::ZERO, |sum, wei| sum.checked_add(*wei)) {
            None => Err(ConfigError::Supply),
            Some(supply) if supply.is_zero() && self.gas_price > 0 => Err(ConfigError::Unfunded),
            Some(_) => Ok(()),
        }
    }

    /// Returns the bytes for the `application` field of a charter or genesis.
    pub fn encode(&self) -> Vec<u8> {
        let accounts = self.accounts.iter().map(|(&address, &wei)| Balance { address, wei });
        let stored = Stored {
            chain_id: self.chain_id,
            gas_price: self.gas_price,
            gas_limit: self.gas_limit,
            governor: self.governor.unwrap_or_default(),
            history: self.history.as_secs(),
            accounts: accounts.collect(),
        };
        [MAGIC, &[VERSION], &alloy_rlp::encode(stored)].concat()
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// The bytes are something else, or fail the [check](Self::check).
    pub fn decode(bytes: &[u8]) -> Result<Self, ConfigError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(ConfigError::NotEvm)?;
        let rest = rest.strip_prefix(&[VERSION]).ok_or(ConfigError::Unsupported)?;
        let stored: Stored = alloy_rlp::decode_exact(rest).map_err(|_| ConfigError::Unsupported)?;
        let config = Self {
            chain_id: stored.chain_id,
            gas_price: stored.gas_price,
            gas_limit: stored.gas_limit,
            governor: Some(stored.governor).filter(|governor| !governor.is_zero()),
            history: Duration::from_secs(stored.history),
            accounts: stored.accounts.iter().map(|funded| (funded.address, funded.wei)).collect(),
        };
        config.check().map(|()| config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_config_fits_in_a_charter_and_round_trips() {
        let mut config = ChainConfig::new(MAX_CHAIN_ID);
        config.governor = Some(Address::repeat_byte(1));
        config.accounts = (0..=255).map(|at| (Address::repeat_byte(at), U256::MAX >> 8)).collect();
        let bytes = config.encode();
        assert!(bytes.len() <= 16 << 10);
        assert_eq!(ChainConfig::decode(&bytes), Ok(config));
        assert_eq!(ChainConfig::decode(&bytes[..100]), Err(ConfigError::Unsupported));
        assert_eq!(ChainConfig::decode(b"other"), Err(ConfigError::NotEvm));
    }

    #[test]
    fn a_chain_that_nobody_could_use_is_refused() {
        assert_eq!(ChainConfig::new(0).check(), Err(ConfigError::ChainId(0)));
        let mut config = ChainConfig::new(7);
        assert_eq!(config.check(), Err(ConfigError::Unfunded));
        config.gas_price = 0;
        assert_eq!(config.check(), Ok(()));
        config.accounts = (0..2).map(|at| (Address::repeat_byte(at), U256::MAX)).collect();
        assert_eq!(config.check(), Err(ConfigError::Supply));
    }
}
