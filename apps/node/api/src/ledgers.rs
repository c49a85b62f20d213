//! API types for ledgers.

mod client;
mod exact;
pub mod lists;

use std::collections::BTreeMap;

use aether_ledger::{
    Address, Application as _, Prices, Transaction, TransactionId,
    tokens::{Call, Symbol, Tokens},
};
use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::groups::NewGroup;

/// Parameters for founding a ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLedger {
    /// The group that runs the ledger.
    pub group: NewGroup,
    /// Initial coin balances by address. No further coins are ever created.
    #[serde(deserialize_with = "exact::each")]
    #[schema(value_type = BTreeMap<String, exact::Given>)]
    pub accounts: BTreeMap<Address, u64>,
    /// Base fee per transaction, in coins.
    #[serde(default, deserialize_with = "exact::one")]
    #[schema(value_type = exact::Given)]
    pub fee: u64,
    /// Additional fee per byte.
    #[serde(default, deserialize_with = "exact::one")]
    #[schema(value_type = exact::Given)]
    pub fee_per_byte: u64,
    /// Selects validators by their staked coins. The group then starts with one validator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staking: Option<NewStaking>,
    /// The account that may change the rules for all members; if omitted, the validators vote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub governor: Option<Address>,
}

/// Parameters for selecting validators by stake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewStaking {
    /// The account that owns the stake of the founding node, and can add to it. The stake starts at
    /// one coin.
    #[schema(value_type = String)]
    pub founder: Address,
    /// Minimum stake of a validator, in coins.
    #[serde(deserialize_with = "exact::one")]
    #[schema(value_type = exact::Given)]
    pub least: u64,
    /// Seconds for which coins stay staked after their validator has left.
    pub term_seconds: u64,
    /// Percentage of its stake that a validator loses for a proven equivocation.
    pub lost_percent: u8,
}

/// This node's view of a ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Ledger {
    /// The ledger's id, in hex. Transactions are signed for this id.
    pub id: String,
    /// The name chosen by the founder.
    pub name: String,
    /// Height of the latest final block.
    pub height: u64,
    /// Hash of the state after that block.
    pub root: String,
    /// Base fee per transaction, in coins.
    #[serde(flatten, with = "exact::fee")]
    #[schema(value_type = exact::fee::LedgerFee)]
    pub fee: u64,
    /// Additional fee per byte.
    #[serde(flatten, with = "exact::fee_per_byte")]
    #[schema(value_type = exact::fee_per_byte::LedgerFeePerByte)]
    pub fee_per_byte: u64,
    /// Additional fee per unit of work.
    #[serde(flatten, with = "exact::fee_per_work")]
    #[schema(value_type = exact::fee_per_work::LedgerFeePerWork)]
    pub fee_per_work: u64,
    /// The current validators.
    #[schema(value_type = Vec<String>)]
    pub validators: Vec<PeerId>,
}

impl Ledger {
    /// Returns the minimum fee for a transaction that hasn't been signed yet.
    pub fn least_fee(&self, transaction: &Transaction, call: &Call) -> u64 {
        let base = self.fee;
        let byte = self.fee_per_byte;
        let work = self.fee_per_work;
        let prices = Prices { base, byte, work, ..Prices::default() };
        prices.least(transaction.signed_len(), Tokens.cost(call))
    }
}

/// The node's ledgers that have started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = LedgerList)]
pub struct Ledgers {
    /// The ledgers, ordered by name.
    pub ledgers: Vec<Ledger>,
}

/// A final block of a ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerBlock {
    /// The block's height, from 1.
    pub height: u64,
    /// The block's hash, in hex.
    pub id: String,
    /// The block's time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The validator that proposed the block and receives its fees.
    #[schema(value_type = String)]
    pub proposer: PeerId,
    /// Leaders whose views produced no block between the previous block and this one.
    #[schema(value_type = Vec<String>)]
    pub missed: Vec<PeerId>,
    /// Number of transactions, including rejected ones.
    pub transactions: usize,
}

/// Final blocks, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerBlocks {
    /// The blocks.
    pub blocks: Vec<LedgerBlock>,
    /// The `before` value for the next page, if this node has older blocks.
    pub next: Option<u64>,
}

/// A final block with its transactions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LedgerContent {
    /// The block.
    #[serde(flatten)]
    pub block: LedgerBlock,
    /// The transactions, in order.
    pub calls: Vec<LedgerCall>,
}

/// A transaction in a block.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LedgerCall {
    /// The transaction's id.
    #[schema(value_type = String)]
    pub id: TransactionId,
    /// The sending account.
    #[schema(value_type = String)]
    pub sender: Address,
    /// Number of earlier transactions from the account.
    pub nonce: u64,
    /// The fee, in coins.
    #[serde(flatten, with = "exact::fee")]
    #[schema(value_type = exact::fee::LedgerFee)]
    pub fee: u64,
    /// The call, in the format of `aether ledger call`; `null` if this release can't decode it.
    #[serde(flatten, with = "exact::call")]
    #[schema(value_type = exact::call::LedgerCalled)]
    pub call: Option<Call>,
    /// Whether the transaction took effect in this block.
    pub done: bool,
}

/// An account of a ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerAccount {
    /// The account's address.
    #[schema(value_type = String)]
    pub address: Address,
    /// The coin balance.
    #[serde(flatten, with = "exact::coins")]
    #[schema(value_type = exact::coins::LedgerCoins)]
    pub coins: u64,
    /// The balance of each token.
    #[serde(flatten, with = "exact::tokens")]
    #[schema(value_type = exact::tokens::LedgerTokens)]
    pub tokens: BTreeMap<Symbol, u64>,
    /// The next nonce, which is the number of the account's final transactions.
    pub nonce: u64,
    /// The block height that these values reflect.
    pub height: u64,
}

/// A page of coin balances, ordered by address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerAccounts {
    /// The accounts with a non-zero balance.
    pub accounts: Vec<LedgerHolder>,
    /// The `after` value for the next page, if there is one.
    #[schema(value_type = Option<String>)]
    pub next: Option<Address>,
    /// The block height that the page reflects.
    pub height: u64,
}

/// An account and its coin balance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerHolder {
    /// The account's address.
    #[schema(value_type = String)]
    pub address: Address,
    /// The coin balance.
    #[serde(flatten, with = "exact::coins")]
    #[schema(value_type = exact::coins::LedgerCoins)]
    pub coins: u64,
}

/// A transaction and its status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerTransaction {
    /// The transaction's id, in hex.
    #[schema(value_type = String)]
    pub id: TransactionId,
    /// The transaction's status.
    #[serde(flatten)]
    pub standing: LedgerStanding,
}

/// The status of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "standing", rename_all = "lowercase")]
pub enum LedgerStanding {
    /// The transaction is pending on this node.
    Waiting,
    /// The transaction has taken effect irreversibly.
    Final {
        /// The block's height.
        height: u64,
        /// The block's time, in milliseconds since 1970.
        time_ms: u64,
    },
    /// The transaction was rejected and had no effect.
    Refused {
        /// The reason.
        why: String,
    },
}

/// Payments of an account, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerPayments {
    /// The payments.
    pub payments: Vec<LedgerPayment>,
    /// The `before` value for the next page, if there are older payments.
    pub next: Option<String>,
}

/// A finalized payment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerPayment {
    /// The transaction's id.
    #[schema(value_type = String)]
    pub id: TransactionId,
    /// The block's height.
    pub height: u64,
    /// The payer.
    #[schema(value_type = String)]
    pub from: Address,
    /// The payee.
    #[schema(value_type = String)]
    pub to: Address,
    /// The amount.
    #[serde(flatten, with = "exact::amount")]
    #[schema(value_type = exact::amount::LedgerAmount)]
    pub amount: u64,
    /// The token; absent for coins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    pub token: Option<Symbol>,
}

/// A page of an account's balance changes, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerStatement {
    /// The changes.
    pub changes: Vec<LedgerChange>,
    /// The `before` value for the next page, if there may be older changes.
    pub next: Option<u64>,
    /// This node has all blocks above this height. It is 0 if the node has the full history.
    pub begins_after: u64,
    /// The time at which this node's history starts, in milliseconds since 1970.
    pub time_ms: u64,
}

/// A change to an account's balance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerChange {
    /// The payer, payee and amount.
    #[serde(flatten)]
    pub payment: LedgerPayment,
    /// The block's time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The kind of change.
    pub kind: LedgerKind,
}

/// The kind of a balance change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LedgerKind {
    /// A payment.
    Payment,
    /// A transaction fee, paid to the block's proposer or to the ledger's recipient of fees.
    Fee,
    /// Funds were placed in escrow, or an escrow ended.
    Escrow,
    /// Coins were staked for a validator, redeemed or slashed.
    Stake,
    /// A token's issuer minted tokens.
    Issue,
    /// Tokens were destroyed.
    Burn,
}

impl LedgerKind {
    /// Returns the name used in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Payment => "payment",
            Self::Fee => "fee",
            Self::Escrow => "escrow",
            Self::Stake => "stake",
            Self::Issue => "issue",
            Self::Burn => "burn",
        }
    }
}

/// The fees that a validator has collected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerFees {
    /// The account of the node's key, in which it earns fees.
    #[schema(value_type = String)]
    pub from: Address,
    /// The coins that were paid out, as a string, which no client rounds.
    pub amount_text: String,
    /// The payment, unless the fees didn't cover its own.
    #[schema(value_type = Option<String>)]
    pub id: Option<TransactionId>,
}

/// Query parameters of a ledger read.
#[derive(Clone, Copy, Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct LedgerQuery {
    /// Read this node's state, which may be stale, without consulting other nodes.
    pub local: bool,
    /// Deadline in seconds: 10 by default, a day at most.
    pub deadline_seconds: Option<f64>,
}
