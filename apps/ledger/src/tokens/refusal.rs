//! Errors of the tokens application.

use super::Symbol;
use crate::{
    address::Address, host::Overdraft, staking::StakeError, transaction::TransactionId,
    upgrades::UpgradeError,
};

/// The reason a call was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The payment has no payees, or too many.
    #[error("a payment has 1 to 256 payees")]
    Payees,
    /// The amount is zero.
    #[error("an amount has to be more than nothing")]
    Nothing,
    /// The payee is an account for which no key can exist.
    #[error("nobody has a key to {account}: what is paid there is lost")]
    Lost {
        /// The payee.
        account: Address,
    },
    /// The escrow's deadline has already passed.
    #[error("{until} is over, as it is {now} by now: `until` is in milliseconds since 1970")]
    Over {
        /// The requested deadline.
        until: u64,
        /// The time of the block.
        now: u64,
    },
    /// The escrow's deadline is so far away that the payer could never reclaim the funds.
    #[error("{until} is in more than 100 years: `until` is in milliseconds since 1970")]
    Far {
        /// The requested deadline.
        until: u64,
    },
    /// The coin balance is insufficient.
    #[error(transparent)]
    Coins(#[from] Overdraft),
    /// The token balance is insufficient.
    #[error("the account has {has} {token}, and {needs} are needed")]
    Tokens {
        /// The token.
        token: Symbol,
        /// The account's balance.
        has: u64,
        /// The amount required.
        needs: u64,
    },
    /// There is no such token.
    #[error("there is no token {token}")]
    Unknown {
        /// The symbol.
        token: Symbol,
    },
    /// A token with this symbol already exists.
    #[error("there is a token {token} already")]
    Taken {
        /// The symbol.
        token: Symbol,
    },
    /// Only the token's issuer may make this call.
    #[error("{token} is governed by {issuer}")]
    Issuer {
        /// The token.
        token: Symbol,
        /// The issuer.
        issuer: Address,
    },
    /// The issuer has frozen the account's balance.
    #[error("the issuer of {token} has frozen what {account} has of it")]
    Frozen {
        /// The token.
        token: Symbol,
        /// The frozen account.
        account: Address,
    },
    /// The supply would overflow.
    #[error("there can't be more than 18,446,744,073,709,551,615 {token}")]
    Supply {
        /// The token.
        token: Symbol,
    },
    /// There is no such escrow, or it was settled.
    #[error("there is no escrow {escrow}, or it is settled")]
    Settled {
        /// The escrow's id.
        escrow: TransactionId,
    },
    /// The sender is not allowed to perform this escrow operation.
    #[error("it isn't the sender's to settle it so")]
    Party,
    /// The name is invalid.
    #[error("{name:?} can't be a name: use 3 to 64 of a-z 0-9 . -, not beginning with . or -")]
    Name {
        /// The text.
        name: String,
    },
    /// The name belongs to another account.
    #[error("{name} is governed by {owner}")]
    Owner {
        /// The name.
        name: String,
        /// The owner.
        owner: Address,
    },
    /// A staking operation failed.
    #[error(transparent)]
    Stake(#[from] StakeError),
    /// The upgrade was refused.
    #[error(transparent)]
    Upgrade(#[from] UpgradeError),
}
