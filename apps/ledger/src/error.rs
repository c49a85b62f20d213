//! Errors of submitting a call, through a wallet or the mempool.

use aether_consensus::SubmitError;
use aether_ledger_client::{CallTooLong, SignError, TransactionId};

use crate::refused::Refused;

/// The reason a call had, or may have had, no effect.
#[derive(Debug, thiserror::Error)]
pub enum CallError<E> {
    /// The call is too long.
    #[error(transparent)]
    Long(#[from] CallTooLong),
    /// Signing failed.
    #[error(transparent)]
    Unsigned(#[from] SignError),
    /// The group did not accept the transaction, or did not finalize it in time.
    #[error(transparent)]
    Group(#[from] SubmitError),
    /// The transaction was finalized but had no effect, because other transactions were executed
    /// first.
    #[error(transparent)]
    Refused(#[from] Refused<E>),
    /// The member's mempool rejected or evicted the transaction.
    #[error(transparent)]
    Turned(#[from] MempoolError),
}

/// The reason the mempool rejected or evicted a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[doc(alias = "Turned")]
pub enum MempoolError {
    /// Another transaction with the same nonce is in flight.
    #[error("another transaction with nonce {nonce} is already in flight")]
    Going {
        /// The nonce.
        nonce: u64,
    },
    /// Another transaction with the same nonce is queued. Replacing it requires a fee per byte that
    /// is more than 10% higher.
    #[error(
        "another transaction with nonce {nonce} and a fee of {fee} is queued: raise the fee by \
         more than 10% to replace it"
    )]
    Taken {
        /// The nonce.
        nonce: u64,
        /// The fee of the queued transaction.
        fee: u64,
    },
    /// The transaction was replaced by another.
    #[error("replaced by a transaction with the same nonce and a higher fee")]
    Replaced,
    /// The account has too many queued transactions.
    #[error("too many queued transactions from this account: the limit is {most}; try again later")]
    Many {
        /// The limit per account.
        most: usize,
    },
    /// The mempool is full of transactions that pay more.
    #[error(
        "the mempool is full of transactions that pay more: offer a higher fee, or try again later"
    )]
    Full,
    /// The transaction expired, or the account's transactions with lower nonces did not arrive in
    /// time.
    #[error(
        "dropped from the mempool: the transaction expired, or timed out waiting for the account's \
         earlier nonces"
    )]
    Late,
    /// The account has used this request id for a different call.
    #[error(
        "the request id was already used for a different call, by transaction {id}: choose another \
         id"
    )]
    Other {
        /// The transaction that used the id.
        id: TransactionId,
    },
    /// In the [first edition](crate::Ledger::is_second_edition), a transaction with a request id
    /// must pay exactly the minimum fee, because lookups without blocks assume that fee.
    #[error("fee too high: a transaction with a request id must pay exactly the minimum fee")]
    Dear,
    /// The mempool cannot determine whether the request id was already used for a different call.
    #[error(
        "cannot check whether the request id is unused, because the account has made too many \
         calls other than payments in blocks that this node can't get: start a node that has all \
         blocks, or use another account"
    )]
    Unclear,
}
