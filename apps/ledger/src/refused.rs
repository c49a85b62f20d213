//! Reasons for refusing a transaction.

use aether_consensus::proto::ballots::BallotError;
use aether_ledger_client::Unsigned;

/// The reason a transaction was refused. Its call has no effect. Only a call that is refused in a
/// block of a [strict](crate::Ledger::is_strict) ledger pays its fee and uses its nonce.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused<E> {
    /// The transaction is not validly signed by its account.
    #[error(transparent)]
    Unsigned(#[from] Unsigned),
    /// The block time is past the transaction's expiry.
    #[error("the transaction expired before it was finalized")]
    Expired,
    /// The expiry is more than a hundred years ahead.
    #[error(
        "the transaction's expiry is more than 100 years ahead: give it in milliseconds since 1970"
    )]
    Far,
    /// The nonce was already used, by this transaction or by another.
    #[error("nonce {nonce} was already used: the account's next nonce is {next}")]
    Used {
        /// The transaction's nonce.
        nonce: u64,
        /// The account's next nonce.
        next: u64,
    },
    /// Transactions with earlier nonces are missing.
    #[error(
        "nonce {nonce} is too high: the account's next nonce is {next}, and earlier transactions \
         must come first"
    )]
    Early {
        /// The transaction's nonce.
        nonce: u64,
        /// The account's next nonce.
        next: u64,
    },
    /// The fee is too low.
    #[error("fee too low: {fee}, the minimum is {least}")]
    Fee {
        /// The fee offered.
        fee: u64,
        /// The minimum fee.
        least: u64,
    },
    /// The account can't pay the fee.
    #[error("insufficient funds: the account has {has} coins, and the fee is {fee}")]
    Poor {
        /// The account's balance.
        has: u64,
        /// The fee.
        fee: u64,
    },
    /// The application does not recognize the call.
    #[error(
        "unknown call: the application failed to decode it or one of its fields, or its rules \
         have not begun"
    )]
    Unknown,
    /// The block has reached its work limit.
    #[error("the block is full: submit the transaction again")]
    Full,
    /// The transaction's [ballots](crate::tell_ballots) were tallied, but more are needed.
    #[error(
        "vote recorded: the change takes effect once a quorum of the validators has voted for it"
    )]
    Undecided,
    /// The transaction's ballots are invalid.
    #[error(transparent)]
    Ballot(#[from] BallotError),
    /// The transaction carries ballots, but this ledger chooses validators by stake. In the
    /// [second edition](crate::Ledger::is_second_edition), validators can still vote to expel one.
    #[error(
        "this ledger chooses validators by stake: use `aether ledger stake` or `unstake`; a vote \
         can only expel one, and in a ledger of the first edition only from version 4 of the rules"
    )]
    Staked,
    /// The application panicked, or wrote a row that is too large to store.
    #[error("the application panicked while executing the call")]
    Failed,
    /// The application refused the call.
    #[error(transparent)]
    Application(E),
    /// The call took a row that it [failed to decode](crate::Host::read) for a missing one.
    #[error(
        "the application failed to decode the row \"{}\": give new fields a default, migrate the \
         row, or read it as its old type next",
        key.escape_ascii()
    )]
    Misread {
        /// The key of the application's row.
        key: Vec<u8>,
    },
    /// An earlier block has refused this very transaction's call.
    #[error(
        "the call was refused in block {height}, and has paid its fee: {}",
        reason.as_deref().unwrap_or("sign it with the next nonce to try again")
    )]
    Charged {
        /// The block's height.
        height: u64,
        /// The reason, if this member remembers it. It is not part of the state.
        reason: Option<String>,
    },
    /// A validator's vote can't be counted.
    #[error("vote rejected: {reason}")]
    Vote {
        /// The reason, and what to do.
        reason: String,
    },
    /// The call would change the validators, which have just changed. It has paid nothing. Mempools
    /// and wallets check that a quorum would still be running, and submit it again.
    #[error("the validators have just changed: submit the transaction again in a few seconds")]
    Changing,
}
