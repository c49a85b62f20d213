//! The parameters that a call is executed with.

use aether_ledger_client::Address;
use serde::{Deserialize, Serialize};

/// The staking parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Staking {
    /// The minimum stake of a validator, in coins.
    pub least: u64,
    /// The unbonding period, in milliseconds: how long coins stay locked after leaving.
    pub term: u64,
    /// The percentage of the stake that is slashed for equivocation.
    pub lost: u8,
}

/// The parameters that a call is executed with.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Params {
    pub(crate) staking: Option<Staking>,
    pub(crate) governor: Option<Address>,
    /// The application's [`UNCONFIRMED_RULES`](crate::Application::UNCONFIRMED_RULES).
    pub(crate) unconfirmed_rules: Option<u32>,
    /// Whether this is a dry run of a call that has not been proposed yet.
    pub(crate) is_dry_run: bool,
    /// The version of the application's rules.
    pub(crate) version: u32,
    /// Whether the ledger is [strict](crate::Ledger::is_strict).
    pub(crate) is_strict: bool,
    /// Whether the ledger is in its [second edition](crate::Ledger::is_second_edition).
    pub(crate) is_second_edition: bool,
}
