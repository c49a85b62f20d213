//! API types for a ledger's rules, names, tokens and escrows.

use aether_ledger::{Address, TransactionId, tokens::Symbol};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::exact;

/// The version of the rules by which a ledger executes transactions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerRules {
    /// The version in force. A ledger starts at 1.
    pub version: u32,
    /// The latest version that this node's program can execute.
    pub supported: u32,
    /// The account that may schedule an upgrade, if any.
    #[schema(value_type = Option<String>)]
    pub governor: Option<Address>,
    /// The upgrade that is scheduled, and not yet in force.
    pub upgrade: Option<LedgerUpgrade>,
    /// Whether a call that a block refuses pays its fee and uses its nonce.
    #[serde(default)]
    pub strict: bool,
    /// 2 if request ids are in the state, and staked validators can be expelled; otherwise 1.
    pub edition: u8,
}

/// A scheduled upgrade of a ledger's rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerUpgrade {
    /// The new version.
    pub version: u32,
    /// The first block that is executed by it.
    pub height: u64,
}

/// A name that is registered on a ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerName {
    /// The name.
    pub name: String,
    /// The account that the name resolves to.
    #[schema(value_type = String)]
    pub account: Address,
    /// The account that may change or release the name.
    #[schema(value_type = String)]
    pub owner: Address,
}

/// A token that was issued on a ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerToken {
    /// The token's symbol.
    #[schema(value_type = String)]
    pub token: Symbol,
    /// The account that may mint and freeze it.
    #[schema(value_type = String)]
    pub issuer: Address,
    /// The total supply.
    #[serde(flatten, with = "exact::amount")]
    #[schema(value_type = exact::amount::LedgerAmount)]
    pub amount: u64,
}

/// An escrow that has not been settled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerEscrow {
    /// The id of the transaction that created it.
    #[schema(value_type = String)]
    pub id: TransactionId,
    /// The source of the funds.
    #[schema(value_type = String)]
    pub payer: Address,
    /// The intended recipient.
    #[schema(value_type = String)]
    pub payee: Address,
    /// The account that may settle it either way, if any.
    #[schema(value_type = Option<String>)]
    pub arbiter: Option<Address>,
    /// The token; `null` for coins.
    #[schema(value_type = Option<String>)]
    pub token: Option<Symbol>,
    /// The amount.
    #[serde(flatten, with = "exact::amount")]
    #[schema(value_type = exact::amount::LedgerAmount)]
    pub amount: u64,
    /// The time from which the payer may reclaim the funds, in milliseconds since 1970.
    pub until_ms: u64,
}
