//! Errors of the tokens application.

use aether_ledger_client::{Address, TransactionId};

use super::Symbol;
use crate::{date::Date, host::Overdraft, staking::StakeError, upgrades::UpgradeError};

/// The reason a call was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The payment has no payees, or too many.
    #[error("invalid number of payees: expected 1 to 256")]
    Payees,
    /// The amount is zero.
    #[error("the amount must be greater than zero")]
    Nothing,
    /// The payee is an account for which no key can exist.
    #[error("unspendable address {account}: no key exists for it, so the payment would be lost")]
    Lost {
        /// The payee.
        account: Address,
    },
    /// The escrow's deadline has already passed.
    #[error(
        "escrow deadline {} has passed, the block time is {}: `until` is in milliseconds since \
         1970",
        Date(*until),
        Date(*now)
    )]
    Over {
        /// The requested deadline.
        until: u64,
        /// The time of the block.
        now: u64,
    },
    /// The escrow's deadline is so far away that the payer could never reclaim the funds.
    #[error(
        "escrow deadline {until} is more than 100 years ahead: `until` is in milliseconds since \
         1970"
    )]
    Far {
        /// The requested deadline.
        until: u64,
    },
    /// The coin balance is insufficient.
    #[error(transparent)]
    Coins(#[from] Overdraft),
    /// The token balance is insufficient.
    #[error("insufficient funds: the account has {has} {token}, and {needs} are needed")]
    Tokens {
        /// The token.
        token: Symbol,
        /// The account's balance.
        has: u64,
        /// The amount required.
        needs: u64,
    },
    /// There is no such token.
    #[error("token {token} not found")]
    Unknown {
        /// The symbol.
        token: Symbol,
    },
    /// A token with this symbol already exists.
    #[error("token {token} already exists")]
    Taken {
        /// The symbol.
        token: Symbol,
    },
    /// Only the token's issuer may make this call.
    #[error("only the issuer of {token}, {issuer}, may make this call")]
    Issuer {
        /// The token.
        token: Symbol,
        /// The issuer.
        issuer: Address,
    },
    /// The issuer has frozen the account's balance.
    #[error("the {token} balance of {account} is frozen by the issuer")]
    Frozen {
        /// The token.
        token: Symbol,
        /// The frozen account.
        account: Address,
    },
    /// The supply would overflow.
    #[error("supply of {token} too large: the limit is 18,446,744,073,709,551,615")]
    Supply {
        /// The token.
        token: Symbol,
    },
    /// There is no such escrow, or it was settled.
    #[error("escrow {escrow} not found, or already settled")]
    Settled {
        /// The escrow's id.
        escrow: TransactionId,
    },
    /// The sender is not allowed to perform this escrow operation.
    #[error("the sender is not allowed to open or settle this escrow as requested")]
    Party,
    /// The name is invalid.
    #[error(
        "invalid name {name:?}: use 3 to 64 characters from a-z 0-9 . -, beginning with a letter \
         or digit"
    )]
    Name {
        /// The text.
        name: String,
    },
    /// The name belongs to another account.
    #[error("the name {name} is owned by {owner}")]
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
