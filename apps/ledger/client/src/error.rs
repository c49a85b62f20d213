//! The client's errors.

use crate::{
    signer::SignError,
    transaction::{CallTooLong, TransactionId},
};

/// An error of a [`Client`](crate::Client) or its [wallet](crate::RemoteWallet).
///
/// Only [`Refused`](Self::Refused) and [`Superseded`](Self::Superseded) prove that a transaction
/// will never take effect. After any error, it is safe to repeat the same operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The ticket can't be used.
    #[error("invalid ticket: {reason}")]
    Ticket {
        /// The reason, and what to do.
        reason: &'static str,
    },
    /// A gateway's URL can't be used.
    #[error("can't use the gateway {url:?}: {reason}")]
    Url {
        /// The URL.
        url: String,
        /// The reason, and what to do.
        reason: &'static str,
    },
    /// The call is too long.
    #[error(transparent)]
    Long(#[from] CallTooLong),
    /// Signing failed.
    #[error(transparent)]
    Sign(#[from] SignError),
    /// The gateways ask for more than the wallet's [limit](crate::RemoteWallet::max_fee).
    #[error("the fee of {fee} is above the limit of {limit}: if it is right, raise `max_fee`")]
    Fee {
        /// The fee that was asked for.
        fee: u64,
        /// The limit.
        limit: u64,
    },
    /// The gateways turn the request down, which is only their word. A transaction has had no
    /// effect so far, but stays valid until the account's next one has used its nonce.
    #[error("rejected by the gateway: {reason}")]
    Rejected {
        /// The gateway's reason, which is the application's error for a call that would fail.
        reason: String,
    },
    /// It is proved that a block has refused the call, and has taken its fee and its nonce.
    #[error("transaction {id} was refused, and has paid its fee: {reason}")]
    Refused {
        /// The transaction's id.
        id: TransactionId,
        /// The block's height.
        height: u64,
        /// The gateway's reason, which is not proved.
        reason: String,
    },
    /// It is proved that another transaction has used the nonce.
    #[error("another transaction has used nonce {nonce}: sign the call again")]
    Superseded {
        /// The nonce.
        nonce: u64,
    },
    /// The transaction may have taken effect, or still may.
    #[error("the outcome of transaction {id} is unknown: {reason}; repeat the call to find out")]
    Unknown {
        /// The transaction's id.
        id: TransactionId,
        /// The last failure.
        reason: String,
    },
    /// No gateway has answered in time.
    #[error("no gateway is available: {reason}")]
    Unavailable {
        /// The last failure.
        reason: String,
    },
    /// A gateway keeps giving answers that are false or outdated.
    #[error("the answer of {gateway} can't be trusted: {reason}")]
    Unproved {
        /// The gateway's URL.
        gateway: String,
        /// What is wrong with its answer.
        reason: String,
    },
    /// A proved row doesn't have the type that it is read as.
    #[error("failed to decode the row \"{}\": {reason}; upgrade this client", key.escape_ascii())]
    Row {
        /// The row's key.
        key: Vec<u8>,
        /// The decoder's error.
        reason: String,
    },
}

/// Returns an error's message with those of its sources.
pub(crate) fn describe(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", describe(source)),
        None => error.to_string(),
    }
}
