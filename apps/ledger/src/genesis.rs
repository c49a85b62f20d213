//! The genesis configuration of a ledger.
//!
//! A new ledger begins with a [`Setup`]. Stored ledgers, and that of `aether ledger dev`, may have
//! only a configuration. Those are strict if their first block has a mark, which the `aether`
//! program leaves out if there are several validators.

mod setup;

use aether_ledger_client::{Address, Prices};
use aether_light::{Genesis, GenesisError};
use serde::{Deserialize, Serialize};

pub use self::setup::Setup;
pub(crate) use self::setup::Start;
use crate::{params::Staking, staking::NodeKey};

/// A ledger's initial state and parameters, stored as CBOR in its group's genesis.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GenesisConfig {
    /// The fee schedule.
    pub prices: Prices,
    /// The initial coin balances. No coins are ever minted later.
    pub accounts: Vec<(Address, u64)>,
    /// The staking parameters. With `None`, coins do not determine the validator set.
    #[serde(default)]
    pub staking: Option<Staking>,
    /// The initial stakes: validator, owner and coins. These coins are in addition to the account
    /// balances, and must match the voting weights in the genesis.
    #[serde(default)]
    pub stakes: Vec<(NodeKey, Address, u64)>,
    /// The account that may schedule [upgrades](crate::Upgrade), ideally a multisig account. With
    /// `None`, only the validators' [vote](crate::Ledger::vote_for_rules) changes the rules.
    #[serde(default)]
    pub governor: Option<Address>,
}

impl GenesisConfig {
    /// Encodes the configuration of a ledger that is strict if its first block is marked. With the
    /// default [`Prices`], a refused call that offers no fee keeps its nonce.
    #[doc(hidden)]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        ciborium::into_writer(self, &mut bytes).expect("writing to a Vec cannot fail");
        bytes
    }

    /// Encodes the configuration of a ledger that begins lenient, for tests of stored ledgers.
    #[doc(hidden)]
    pub fn encode_lenient(&self) -> Vec<u8> {
        [&self.encode()[..], setup::LENIENT].concat()
    }

    /// Decodes the configuration stored in a genesis.
    ///
    /// # Errors
    /// The genesis is not a ledger's, or the total coin supply overflows.
    pub fn of(genesis: &Genesis) -> Result<Self, GenesisConfigError> {
        Self::decode(&genesis.application)
    }

    /// Decodes the application data of a ledger's genesis.
    ///
    /// # Errors
    /// As for [`of`](Self::of).
    pub fn decode(bytes: &[u8]) -> Result<Self, GenesisConfigError> {
        Ok(Start::decode(bytes)?.0)
    }
}

/// An error reading a ledger's configuration from a genesis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GenesisConfigError {
    /// The genesis exceeds its limits.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// The genesis belongs to another application.
    #[error("the group is not a ledger, or was created by a newer release")]
    Other,
    /// The total coin supply overflows.
    #[error("total coin supply too large: the limit is 18,446,744,073,709,551,615")]
    Coins,
    /// The validator set does not match the initial stakes.
    #[error("the validators in the genesis do not match the initial stakes")]
    Validators,
}
