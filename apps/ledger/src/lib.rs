//! A library for building ledgers.
//!
//! A [`Ledger`] is the state machine of a [`Group`](aether_consensus::Group). Accounts sign
//! [`Transaction`]s, the validators agree on their order, and each member executes them with an
//! [`Application`] that you write. The library provides single-key and multisig accounts, nonces,
//! fees, expiry, a work limit per block, receipts, and proofs of all essential rows for clients
//! that have the group's genesis but no node.
//!
//! It guarantees that coins are neither created nor destroyed, that a transaction takes effect at
//! most once, and that a refused transaction changes nothing.
//!
//! In reading order:
//!
//! - [`Application`] and [`Host`]: your logic and its execution environment. [`Sandbox`] tests it
//!   without a node.
//! - [`tokens`]: a ready-made application with payments and user-issued tokens.
//! - [`Wallet`]: signs and submits calls with an account's key.
//! - [`KeyFile`]: a password-encrypted key on disk. [`Signer`]: an external key.
//! - [`RequestId`]: an idempotency key, which makes resubmission safe.
//! - [`Mempool`]: pending transactions, ordered by fee.
//! - [`Address`], [`Signers`], [`Transaction`]: building transactions by hand, for multisig.
//! - [`Ledger`], [`Receipt`], [`Event`], [`Refused`]: the results of transactions.
//! - [`Staking`]: validators chosen by stake. [`tell_ballots`]: validators chosen by election.
//! - [`Upgrade`]: switching all members to new rules at a given block.
//! - [`GenesisConfig`], [`Prices`]: the contents of the genesis.
//! - [`transactions`]: the transactions of a block, for code that follows the chain.
//! - [`Account::row`], [`Receipt::row`] and [`own`]: the keys of
//!   [provable](aether_consensus::Group::prove_row) rows.

mod address;
mod amount;
mod elections;
mod events;
mod genesis;
mod host;
mod keyfile;
mod ledger;
mod mempool;
mod octets;
mod once;
mod receipt;
mod refused;
mod request_index;
mod sandbox;
mod signatures;
mod signer;
mod staking;
pub mod tokens;
mod transaction;
mod upgrades;
mod wallet;

pub use self::{
    address::{Address, AddressError, Signers, SignersError},
    amount::Amount,
    elections::{tell_ballots, told_ballots},
    events::{Event, EventPosition, MAX_TAG},
    genesis::{GenesisConfig, GenesisConfigError, Prices},
    host::{Account, BlockInfo, Host, Overdraft, own},
    keyfile::{KdfParams, KeyFile, KeyFileError},
    ledger::{Application, Ledger, MAX_AHEAD},
    mempool::{Bounds, Mempool, MempoolError, Pending},
    once::{NoRequestId, RequestId},
    receipt::{Receipt, transactions},
    refused::Refused,
    sandbox::Sandbox,
    signer::{SignError, Signer},
    staking::{MAX_VALIDATORS, NodeKey, Stake, StakeError, Staking, lost_coins},
    transaction::{
        CallTooLong, MAX_CALL, NoSigner, Transaction, TransactionError, TransactionId, Unsigned,
    },
    upgrades::{Upgrade, UpgradeError},
    wallet::{CallError, Wallet},
};

#[deprecated = "renamed to `GenesisConfig`"]
#[doc(hidden)]
pub type Beginning = GenesisConfig;

#[doc(hidden)]
pub use GenesisConfigError as BeginningError;

#[deprecated = "renamed to `EventPosition`"]
#[doc(hidden)]
pub type Place = EventPosition;

#[deprecated = "renamed to `BlockInfo`"]
#[doc(hidden)]
pub type Moment = BlockInfo;

#[deprecated = "renamed to `KdfParams`"]
#[doc(hidden)]
pub type Effort = KdfParams;

#[doc(hidden)]
pub use MempoolError as Turned;

#[deprecated = "renamed to `CallTooLong`"]
#[doc(hidden)]
pub type Long = CallTooLong;
