//! The genesis of a strict ledger: its configuration, its first rules and its initial rows.

use std::collections::BTreeMap;

use aether_ledger_client::{Address, Prices, internal::deserialize_bytes};
use aether_light::Genesis;
use serde::{Deserialize, Serialize, Serializer};

use super::{GenesisConfig, GenesisConfigError};
use crate::{host::MAX_KEY, params::Staking, staking::NodeKey};

/// What follows the configuration of a ledger that must begin lenient.
pub(super) const LENIENT: &[u8] = b"lenient";

/// How a new ledger begins. All of it is part of the genesis, which holds 16 KiB: about 400
/// accounts. [`Application::init`](crate::Application::init) can write any number of rows.
///
/// For staking, convert a [`GenesisConfig`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Setup {
    pub(crate) config: GenesisConfig,
    rules: Option<u32>,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    edition: Option<u8>,
    fee_recipient: Option<Address>,
}

impl From<GenesisConfig> for Setup {
    fn from(config: GenesisConfig) -> Self {
        Self { config, ..Self::default() }
    }
}

impl Setup {
    /// Creates a setup without coins, fees, rows or a governor.
    pub fn new() -> Self {
        Self::default()
    }

    /// Gives coins to an account. No coins are ever minted later.
    pub fn fund(mut self, account: Address, coins: u64) -> Self {
        self.config.accounts.push((account, coins));
        self
    }

    /// Names the account that may [schedule upgrades](crate::Host::upgrade). Without one, the
    /// validators [vote](crate::Ledger::vote_for_rules) on them.
    pub const fn governor(mut self, account: Address) -> Self {
        self.config.governor = Some(account);
        self
    }

    /// Sets the fees, and the limit of work per block.
    pub const fn prices(mut self, prices: Prices) -> Self {
        self.config.prices = prices;
        self
    }

    /// Names the account that receives all fees. By default, a fee goes to the account whose key is
    /// that of the node which proposed the block. The ledger begins in its
    /// [second edition](crate::Ledger::is_second_edition).
    pub const fn fee_recipient(mut self, account: Address) -> Self {
        self.fee_recipient = Some(account);
        self
    }

    /// Returns the [recipient of all fees](Self::fee_recipient), if a genesis names one.
    pub fn fee_recipient_in(genesis: &Genesis) -> Option<Address> {
        match Start::decode(&genesis.application) {
            Ok((_, Start::Strict { fee_recipient, .. })) => fee_recipient,
            _ => None,
        }
    }

    /// Chooses the [edition](crate::Ledger::is_second_edition), for tests of stored ledgers. By
    /// default, a founding takes the second, and [`encode`](Self::encode) the first.
    ///
    /// # Panics
    /// If the edition is neither 1 nor 2.
    #[doc(hidden)]
    pub const fn edition(mut self, edition: u8) -> Self {
        assert!(matches!(edition, 1 | 2), "invalid edition: use 1 or 2");
        self.edition = Some(edition);
        self
    }

    /// Adds an application row, as [`Host::write`](crate::Host::write) does.
    ///
    /// # Panics
    /// If the key has more than 1,023 bytes, or the value can't be encoded.
    pub fn row<T: Serialize>(mut self, key: &[u8], value: &T) -> Self {
        assert!(key.len() < MAX_KEY, "row key too long: {} bytes, the limit is 1,023", key.len());
        let mut bytes = Vec::new();
        ciborium::into_writer(value, &mut bytes).expect("failed to encode the row's value as CBOR");
        self.rows.insert(key.to_vec(), bytes);
        self
    }

    /// Sets the first version of the rules. By default, a [`Member`](crate::Member) and
    /// a [`Testbed`](crate::Testbed) take the application's newest.
    ///
    /// # Panics
    /// If the version is 0.
    pub const fn rules(mut self, version: u32) -> Self {
        assert!(version > 0, "invalid version 0 of the rules: the first is 1");
        self.rules = Some(version);
        self
    }

    /// Fills in the defaults of a new ledger: this version of the rules, and the second edition.
    pub(crate) fn or_newest(self, version: u32) -> Self {
        Self { rules: self.rules.or(Some(version)), edition: self.edition.or(Some(2)), ..self }
    }

    /// Encodes the setup for a genesis, with version 1 unless [another](Self::rules) is set.
    #[doc(hidden)]
    pub fn encode(&self) -> Vec<u8> {
        let Self { config, rules, rows, edition, fee_recipient } = self.clone();
        let GenesisConfig { prices, accounts, staking, stakes, governor } = config;
        let rows = rows.into_iter().map(|(key, value)| (Bytes(key), Bytes(value))).collect();
        let rules = rules.or(Some(1));
        let edition = (edition == Some(2) || fee_recipient.is_some()).then_some(2);
        let stored = Stored {
            prices,
            accounts,
            staking,
            stakes,
            governor,
            rules,
            rows,
            edition,
            fee_recipient,
        };
        let mut bytes = Vec::new();
        ciborium::into_writer(&stored, &mut bytes).expect("writing to a Vec cannot fail");
        bytes
    }
}

/// The fields of a [`GenesisConfig`], and those that a [`Setup`] adds.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    prices: Prices,
    accounts: Vec<(Address, u64)>,
    staking: Option<Staking>,
    #[serde(default)]
    stakes: Vec<(NodeKey, Address, u64)>,
    governor: Option<Address>,
    rules: Option<u32>,
    #[serde(default)]
    rows: Vec<(Bytes, Bytes)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    edition: Option<u8>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fee_recipient: Option<Address>,
}

#[derive(Deserialize)]
#[serde(transparent)]
struct Bytes(#[serde(deserialize_with = "deserialize_bytes")] Vec<u8>);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.0)
    }
}

/// What a genesis says beyond its [`GenesisConfig`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    Strict {
        rules: u32,
        rows: BTreeMap<Vec<u8>, Vec<u8>>,
        is_second_edition: bool,
        fee_recipient: Option<Address>,
    },
    /// Nothing: the ledger is strict if its first block is marked.
    ByFirstBlock,
    Lenient,
}

impl Start {
    pub(crate) fn decode(mut bytes: &[u8]) -> Result<(GenesisConfig, Self), GenesisConfigError> {
        let Stored {
            prices,
            accounts,
            staking,
            stakes,
            governor,
            rules,
            rows,
            edition,
            fee_recipient,
        } = ciborium::from_reader(&mut bytes).map_err(|_| GenesisConfigError::Other)?;
        let staked = stakes.iter().map(|(_, _, coins)| *coins);
        let mut coins = accounts.iter().map(|(_, coins)| *coins).chain(staked);
        coins.try_fold(0, u64::checked_add).ok_or(GenesisConfigError::Coins)?;
        let rows: BTreeMap<_, _> = rows.into_iter().map(|(key, value)| (key.0, value.0)).collect();
        let start = match rules {
            _ if edition.is_some_and(|edition| edition != 2) => {
                return Err(GenesisConfigError::Other);
            }
            Some(rules @ 1..) if rows.keys().all(|key| key.len() < MAX_KEY) => {
                Self::Strict { rules, rows, is_second_edition: edition.is_some(), fee_recipient }
            }
            None if rows.is_empty() && bytes == LENIENT => Self::Lenient,
            None if rows.is_empty() => Self::ByFirstBlock,
            _ => return Err(GenesisConfigError::Other),
        };
        Ok((GenesisConfig { prices, accounts, staking, stakes, governor }, start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_genesis_decodes() {
        let setup = Setup::new().fund(Address::of_application("a"), 5).row(b"k", &7).rules(2);
        let plain = setup.config.encode();
        let added = b"\x65rules\x02\x64rows\x81\x82\x41k\x41\x07";
        assert_eq!(setup.encode(), [b"\xa7", &plain[1..], added].concat());
        let strict = |is_second_edition| Start::Strict {
            rules: 2,
            rows: setup.rows.clone(),
            is_second_edition,
            fee_recipient: None,
        };
        for (bytes, start) in [
            (plain, Start::ByFirstBlock),
            (setup.config.encode_lenient(), Start::Lenient),
            (setup.encode(), strict(false)),
            (setup.clone().or_newest(3).encode(), strict(true)),
            (setup.clone().edition(1).or_newest(3).encode(), strict(false)),
        ] {
            assert_eq!(Start::decode(&bytes), Ok((setup.config.clone(), start)));
        }
    }
}
