//! What a group's genesis says about its chain.

use std::{collections::BTreeMap, time::Duration};

use alloy_primitives::{Address, B256, U256};
use alloy_rlp::{Decodable as _, RlpDecodable, RlpEncodable};

use crate::decision::{Decision, MAX_GAS_LIMIT, MIN_GAS_LIMIT};

/// The latest version of the rules that this release can execute.
pub const RULES: u64 = 2;

const MAGIC: &[u8] = b"aether evm\n";

/// The largest chain id that MetaMask accepts.
const MAX_CHAIN_ID: u64 = 4_503_599_627_370_476;
/// The largest number of a first block. Contracts store block numbers in 48 bits.
pub(crate) const MAX_FIRST_BLOCK: u64 = 100_000_000_000_000;
/// The latest time of a first block, in the year 5138. A larger one doesn't count seconds.
pub(crate) const MAX_FIRST_TIME: u64 = 100_000_000_000;
/// The number of balances that fit in a charter.
const MAX_ACCOUNTS: usize = 256;
/// The number of bytes that fit in a charter.
const MAX_BYTES: usize = 16 << 10;

/// The parameters with which a chain starts. [`Chain::governance`](crate::Chain::governance) tells
/// what has been decided since.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChainConfig {
    /// The id that transactions are signed for.
    pub chain_id: u64,
    /// The base fee per gas in wei. Default: 1 gwei. With 0, whoever may send computes for free.
    pub gas_price: u64,
    /// The gas limit of a block. Default: 30 million.
    pub gas_limit: u64,
    /// The account that may decide alone, by calling [`GOVERNANCE`](crate::GOVERNANCE).
    pub governor: Option<Address>,
    /// How long past state stays readable on a member that doesn't [choose](crate::Retention), in
    /// whole seconds. Default: 7 days.
    pub history: Duration,
    /// The initial balances in wei, at most 256.
    pub accounts: BTreeMap<Address, U256>,
    /// The version of the rules to start with. The fields below need version 2.
    pub rules: u64,
    /// What holds from the start, of the things that have no field above.
    pub decisions: Vec<Decision>,
    /// Whether this is a developer's chain, on which anyone can change anything.
    pub is_dev: bool,
    /// The hash that names the state of a [`GenesisFile`](crate::GenesisFile).
    pub import: Option<B256>,
    /// The number of the genesis block. Default: 0.
    pub first_block: u64,
    /// The least timestamp of the genesis block, in seconds since 1970. Default: 0.
    pub first_time: u64,
}

/// The encoding, in RLP after the magic and a byte for the rules. A zero governor stands for none.
#[derive(RlpEncodable, RlpDecodable)]
struct Stored {
    chain_id: u64,
    gas_price: u64,
    gas_limit: u64,
    governor: Address,
    history: u64,
    accounts: Vec<Balance>,
}

/// What follows from rules version 2 on. A zero hash stands for no import.
#[derive(Default, PartialEq, RlpEncodable, RlpDecodable)]
struct Extension {
    decisions: Vec<Decision>,
    is_dev: bool,
    import: B256,
}

/// What follows the extension, unless both are zero.
#[derive(Default, PartialEq, RlpEncodable, RlpDecodable)]
struct Start {
    block: u64,
    time: u64,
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
    /// This release lacks the version of the rules.
    #[error("invalid rules version {0}: expected 1 to {RULES}")]
    Rules(u64),
    /// Something was set that rules version 1 lack.
    #[error(
        "rules version 1 have only balances, a gas price, a gas limit, a governor and a history: \
         use version 2"
    )]
    NeedsRules,
    /// An initial decision is invalid.
    #[error("{0}")]
    Decision(String),
    /// The encoding doesn't fit in a charter.
    #[error("balances and lists take {0} bytes, the limit is {MAX_BYTES}: add the others later")]
    Size(usize),
    /// The number of the first block is out of range.
    #[error("invalid first block {0}: expected at most {MAX_FIRST_BLOCK}")]
    FirstBlock(u64),
    /// The time of the first block is out of range.
    #[error("invalid first timestamp {0}: expected seconds since 1970, at most {MAX_FIRST_TIME}")]
    FirstTime(u64),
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
            rules: RULES,
            decisions: Vec::new(),
            is_dev: false,
            import: None,
            first_block: 0,
            first_time: 0,
        }
    }

    /// Sets the version of the rules to start with. It is part of a chain's id, so a program that
    /// builds the genesis of a stored chain must name that chain's.
    #[must_use]
    pub const fn with_rules(mut self, version: u64) -> Self {
        self.rules = version;
        self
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
        self.check_extension()?;
        let needs_funds = self.gas_price > 0 && self.import.is_none();
        match self.accounts.values().try_fold(U256::ZERO, |sum, wei| sum.checked_add(*wei)) {
            None => Err(ConfigError::Supply),
            Some(supply) if supply.is_zero() && needs_funds => Err(ConfigError::Unfunded),
            Some(_) => Ok(()),
        }
    }

    fn check_extension(&self) -> Result<(), ConfigError> {
        use Decision::{GasLimit, GasPrice, Governor, Mint, Rules};
        if !(1..=RULES).contains(&self.rules) {
            return Err(ConfigError::Rules(self.rules));
        }
        if self.rules == 1 && self.is_extended() {
            return Err(ConfigError::NeedsRules);
        }
        if self.first_block > MAX_FIRST_BLOCK {
            return Err(ConfigError::FirstBlock(self.first_block));
        }
        if self.first_time > MAX_FIRST_TIME {
            return Err(ConfigError::FirstTime(self.first_time));
        }
        for decision in &self.decisions {
            decision.check().map_err(ConfigError::Decision)?;
            if matches!(decision, GasPrice(_) | GasLimit(_) | Mint(..) | Governor(_) | Rules(_)) {
                let reason = format!("{decision} can't be an initial decision: set its own field");
                return Err(ConfigError::Decision(reason));
            }
        }
        let size = self.encode().len();
        if size > MAX_BYTES { Err(ConfigError::Size(size)) } else { Ok(()) }
    }

    fn extension(&self) -> Extension {
        let import = self.import.unwrap_or_default();
        Extension { decisions: self.decisions.clone(), is_dev: self.is_dev, import }
    }

    fn start(&self) -> Option<Start> {
        Some(Start { block: self.first_block, time: self.first_time })
            .filter(|start| *start != Start::default())
    }

    fn is_extended(&self) -> bool {
        self.extension() != Extension::default() || self.start().is_some()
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
        let rules = u8::try_from(self.rules).unwrap_or(u8::MAX);
        let mut bytes = [MAGIC, &[rules], &alloy_rlp::encode(stored)].concat();
        // With version 1, `decode` then refuses it: a list must never be dropped unnoticed.
        if self.rules >= 2 || self.is_extended() {
            bytes.extend(alloy_rlp::encode(self.extension()));
        }
        bytes.extend(self.start().map(alloy_rlp::encode).unwrap_or_default());
        bytes
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// The bytes are something else, or fail the [check](Self::check).
    pub fn decode(bytes: &[u8]) -> Result<Self, ConfigError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(ConfigError::NotEvm)?;
        let (&rules, mut rest) = rest.split_first().ok_or(ConfigError::Unsupported)?;
        let stored = Stored::decode(&mut rest).map_err(|_| ConfigError::Unsupported)?;
        let extension = match rules {
            1 if rest.is_empty() => Extension::default(),
            1 => return Err(ConfigError::NeedsRules),
            2 => Extension::decode(&mut rest).map_err(|_| ConfigError::Unsupported)?,
            _ => return Err(ConfigError::Unsupported),
        };
        let start = match rest {
            [] => Start::default(),
            _ => alloy_rlp::decode_exact(rest).map_err(|_| ConfigError::Unsupported)?,
        };
        let config = Self {
            chain_id: stored.chain_id,
            gas_price: stored.gas_price,
            gas_limit: stored.gas_limit,
            governor: Some(stored.governor).filter(|governor| !governor.is_zero()),
            history: Duration::from_secs(stored.history),
            accounts: stored.accounts.iter().map(|funded| (funded.address, funded.wei)).collect(),
            rules: rules.into(),
            decisions: extension.decisions,
            is_dev: extension.is_dev,
            import: Some(extension.import).filter(|hash| !hash.is_zero()),
            first_block: start.block,
            first_time: start.time,
        };
        config.check().map(|()| config)
    }
}

#[cfg(test)]
mod tests {
    use alloy_primitives::hex;

    use super::*;

    #[test]
    fn the_largest_config_fits_in_a_charter_and_round_trips() {
        let mut config = ChainConfig::new(MAX_CHAIN_ID).with_rules(1);
        config.governor = Some(Address::repeat_byte(1));
        config.accounts = (0..=255).map(|at| (Address::repeat_byte(at), U256::MAX >> 8)).collect();
        let bytes = config.encode();
        assert!(bytes.len() <= 16 << 10);
        assert_eq!(ChainConfig::decode(&bytes), Ok(config));
        assert_eq!(ChainConfig::decode(&bytes[..100]), Err(ConfigError::Unsupported));
        assert_eq!(ChainConfig::decode(b"other"), Err(ConfigError::NotEvm));
    }

    #[test]
    fn each_version_keeps_its_bytes() {
        let mut config = ChainConfig::new(7).with_rules(1);
        config.gas_price = 0;
        let text = |config: &ChainConfig| hex::encode(&config.encode()[MAGIC.len()..]);
        let nobody = format!("94{}", "00".repeat(20));
        let stored = format!("e107808401c9c380{nobody}83093a80c0");
        assert_eq!(text(&config), format!("01{stored}"));
        config.decisions.push(Decision::ContractSize(0x8000));
        assert_eq!(ChainConfig::decode(&config.encode()), Err(ConfigError::NeedsRules));
        config.rules = 2;
        let extension = format!("f83ddad903{nobody}82800080a0{}", "00".repeat(32));
        assert_eq!(text(&config), format!("02{stored}{extension}"));
        assert_eq!(ChainConfig::decode(&config.encode()).as_ref(), Ok(&config));
        config.first_block = 9;
        assert_eq!(text(&config), format!("02{stored}{extension}c20980"));
        assert_eq!(ChainConfig::decode(&config.encode()).as_ref(), Ok(&config));
        config.first_block = u64::MAX;
        assert_eq!(ChainConfig::decode(&config.encode()), Err(ConfigError::FirstBlock(u64::MAX)));
        config.rules = RULES + 1;
        assert_eq!(ChainConfig::decode(&config.encode()), Err(ConfigError::Unsupported));
    }

    #[test]
    fn initial_decisions_are_checked() {
        let mut config = ChainConfig::new(7);
        for decision in [Decision::ContractSize(0), Decision::Rules(3), Decision::GasPrice(0)] {
            config.decisions = vec![decision];
            assert!(matches!(config.check(), Err(ConfigError::Decision(_))), "{decision}");
        }
        config.decisions = vec![Decision::FeeRecipient(None); 700];
        assert!(matches!(config.check(), Err(ConfigError::Size(_))));
    }

    #[test]
    fn a_chain_that_nobody_could_use_is_refused() {
        assert_eq!(ChainConfig::new(0).check(), Err(ConfigError::ChainId(0)));
        let mut config = ChainConfig::new(7).with_rules(1);
        assert_eq!(config.check(), Err(ConfigError::Unfunded));
        config.gas_price = 0;
        assert_eq!(config.check(), Ok(()));
        config.accounts = (0..2).map(|at| (Address::repeat_byte(at), U256::MAX)).collect();
        assert_eq!(config.check(), Err(ConfigError::Supply));
    }
}
