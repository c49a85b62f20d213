//! Reasons for refusing a transaction.

use aether_consensus::proto::ballots::BallotError;

use crate::transaction::Unsigned;

/// The reason a transaction was refused. It changes nothing: no nonce is used and no fee is paid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused<E> {
    /// The transaction is not validly signed by its account.
    #[error(transparent)]
    Unsigned(#[from] Unsigned),
    /// The block time is past the transaction's expiry.
    #[error("it expired before it was final")]
    Expired,
    /// The expiry is more than a hundred years ahead.
    #[error("it would expire in more than 100 years: that time is in milliseconds since 1970")]
    Far,
    /// The nonce was already used, by this transaction or by another.
    #[error("its nonce is {nonce}, and the account's next is {next}: it was used before")]
    Used {
        /// The transaction's nonce.
        nonce: u64,
        /// The account's next nonce.
        next: u64,
    },
    /// Transactions with earlier nonces are missing.
    #[error("its nonce is {nonce}, and the account's next is {next}: others have to come first")]
    Early {
        /// The transaction's nonce.
        nonce: u64,
        /// The account's next nonce.
        next: u64,
    },
    /// The fee is too low.
    #[error("its fee is {fee}, and has to be {least} at least")]
    Fee {
        /// The fee offered.
        fee: u64,
        /// The minimum fee.
        least: u64,
    },
    /// The account can't pay the fee.
    #[error("the account has {has} coins, and the fee is {fee}")]
    Poor {
        /// The account's balance.
        has: u64,
        /// The fee.
        fee: u64,
    },
    /// The application does not recognize the call.
    #[error("the application knows no such call")]
    Unknown,
    /// The block has reached its work limit.
    #[error("the block is full: submit it again")]
    Full,
    /// The transaction's [ballots](crate::tell_ballots) were tallied, but more are needed.
    #[error("it is noted, and takes effect once a quorum of the validators says the same")]
    Undecided,
    /// The transaction's ballots are invalid.
    #[error(transparent)]
    Ballot(#[from] BallotError),
    /// The transaction carries ballots, but this ledger chooses validators by stake.
    #[error("coins say who votes in this ledger: `aether ledger stake` and `unstake` change it")]
    Staked,
    /// The application panicked.
    #[error("the application failed at it")]
    Failed,
    /// The application refused the call.
    #[error(transparent)]
    Application(E),
}
