//! A library for building ledgers.
//!
//! This program writes a registry of names, and tries it on a chain in memory:
//!
//! ```
//! use aether_ledger::{Address, Application, Host, Sandbox};
//!
//! #[derive(Debug, thiserror::Error)]
//! #[error("the name is taken")]
//! struct Taken;
//!
//! struct Names;
//!
//! impl Application for Names {
//!     type Call = String;
//!     type Error = Taken;
//!
//!     fn execute(&self, name: String, host: &mut Host<'_>) -> Result<(), Taken> {
//!         if host.read::<Address>(name.as_bytes()).is_some() {
//!             return Err(Taken);
//!         }
//!         let owner = *host.sender();
//!         host.write(name.as_bytes(), &owner);
//!         Ok(())
//!     }
//! }
//!
//! let mut chain = Sandbox::new(Names, [100, 100]);
//! let alice = chain.key(0);
//! let bob = chain.key(1);
//! assert!(chain.call(&alice, &"mill".to_owned()).is_ok());
//! assert!(chain.call(&bob, &"mill".to_owned()).is_err());
//! assert_eq!(chain.read::<Address>(b"mill"), Some(chain.address(0)));
//! ```
//!
//! A [`Ledger`] is the state machine of a [`Group`](aether_consensus::Group). Accounts sign
//! [`Transaction`]s, the validators agree on their order, and each member executes them with an
//! [`Application`] that you write. The library provides single-key and multisig accounts, nonces,
//! fees, expiry, a work limit per block, receipts, and proofs of all essential rows for clients
//! that have the group's genesis but no node.
//!
//! It guarantees that coins are neither created nor destroyed, that a transaction takes effect at
//! most once, and that a refused call has no effect beyond its [fee](Ledger::is_strict).
//!
//! In reading order:
//!
//! - [`Application`] and [`Host`]: your logic and its execution environment. [`Sandbox`] tests it
//!   without a node, and [`Testbed`] with faults and a change of program.
//! - [`Member`] founds a ledger with a [`Setup`], or joins one, and runs it. [`Cluster`] runs
//!   several members in a test.
//! - [`tokens`]: a ready-made application with payments and user-issued tokens.
//! - [`Wallet`]: signs and submits calls with an account's key.
//! - [`Gateway`] serves a ledger over HTTP, to a [`client`] that needs no node.
//! - [`KeyFile`]: a password-encrypted key on disk. [`Signer`]: an external key.
//! - [`RequestId`]: an idempotency key, which makes resubmission safe.
//! - [`Mempool`]: pending transactions, ordered by fee.
//! - [`Address`], [`Signers`], [`Transaction`]: building transactions by hand, for multisig.
//! - [`Ledger`], [`Receipt`], [`Event`], [`Refused`]: the results of transactions.
//! - [`Staking`]: validators chosen by stake. Without it, they are
//!   [elected](aether_consensus::Elective).
//! - [`Upgrade`]: switching all members to new rules at a given block, once a quorum has them.
//! - [`GenesisConfig`], [`Prices`]: the contents of the genesis.
//! - [`transactions`]: the transactions of a block, for code that follows the chain.
//! - [`Account::row`], [`Receipt::row`] and [`row_key`]: the keys of
//!   [provable](aether_consensus::Group::prove_row) rows.
//!
//! # Source layout
//!
//! Each module imports only from modules listed above it in this table.
//!
//! | module | job |
//! |---|---|
//! | `date` | block times as dates, for error messages |
//! | `amount` | amounts as numbers or strings |
//! | `signatures` | the cache of verified signatures, and the task that batches verification |
//! | `block` | the transactions of a block |
//! | `events` | events, indexed by tag |
//! | `records` | the rows that record request ids, fees and stakes |
//! | `refused` | reasons for refusing a transaction |
//! | `error` | errors of submitting a call |
//! | `params` | the parameters of a call |
//! | `host` | accounts, rows, and the environment in which a call executes |
//! | `staking` | validators chosen by stake |
//! | `upgrades` | scheduled changes of the rules |
//! | `genesis` | the initial state |
//! | `application` | the logic that a user gives to a ledger |
//! | `rules` | the rules of a block |
//! | `ledger` | the state machine, the validators' votes, the index of old blocks |
//! | `reading` | reading without making a block |
//! | `founding` | founding, joining and reopening a ledger |
//! | `mempool` | pending transactions, ordered by fee |
//! | `once` | idempotent requests |
//! | `wallet` | signing and submitting calls |
//! | `endpoint` | what the gateway and the routes of the `aether` program share |
//! | `gateway` | an HTTP server for clients |
//! | `member` | a running member: its node, group, gateways, votes and backups |
//! | `sandbox` | a ledger without a node, for tests |
//! | `testbed` | several replicas without nodes, for tests with faults |
//! | `cluster` | several members in one process, for tests with real consensus |
//! | `tokens` | the ready-made application: payments, tokens, escrow, names |

mod amount;
mod application;
mod block;
mod cluster;
mod date;
#[doc(hidden)]
pub mod endpoint;
mod error;
mod events;
mod founding;
mod gateway;
mod genesis;
mod host;
mod ledger;
mod member;
mod mempool;
mod once;
mod params;
mod reading;
mod records;
mod refused;
mod rules;
mod sandbox;
mod signatures;
mod staking;
mod testbed;
pub mod tokens;
mod upgrades;
mod wallet;

pub use aether_consensus::{Charter, Restored, RowError};
pub use aether_ledger_client::{
    self as client, Account, Address, AddressError, CallTooLong, KdfParams, KeyFile, KeyFileError,
    MAX_CALL, NoRequestId, NoSigner, Prices, Receipt, RequestId, SignError, Signer, Signers,
    SignersError, Transaction, TransactionError, TransactionId, Unsigned, refusal_row, row_key,
};

pub use self::{
    amount::Amount,
    application::Application,
    block::transactions,
    cluster::Cluster,
    error::{CallError, MempoolError},
    events::{Event, EventPosition, MAX_TAG},
    founding::PendingLedger,
    gateway::Gateway,
    genesis::{GenesisConfig, GenesisConfigError, Setup},
    host::{BlockInfo, Host, Overdraft},
    ledger::{
        Ledger, MAX_AHEAD,
        elections::{tell_ballots, told_ballots},
    },
    member::{Member, MemberBuilder, MemberError, PendingMember, restore_backup},
    mempool::{Bounds, Mempool, Pending},
    params::Staking,
    refused::Refused,
    sandbox::Sandbox,
    staking::{MAX_VALIDATORS, NodeKey, Stake, StakeError, lost_coins},
    testbed::{Testbed, TestbedError},
    upgrades::{Upgrade, UpgradeError},
    wallet::Wallet,
};
