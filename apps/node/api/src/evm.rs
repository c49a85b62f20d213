//! API types for EVM chains. Addresses are hexadecimal, and amounts are decimal strings of wei.

mod client;
mod governance;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

pub use self::governance::{
    ChainGovernance, ChainProposal, ChainUpgrade, ChainVote, ChainVoteOutcome, ChainVoted,
};
use crate::groups::NewGroup;

/// A request to found a chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewChain {
    /// The group that runs the chain.
    pub group: NewGroup,
    /// Initial balances in wei, by address.
    #[serde(default)]
    pub accounts: BTreeMap<String, String>,
    /// The id that transactions are signed for. Default: random, of 31 bits.
    pub chain_id: Option<u64>,
    /// The base fee per gas, in wei. Default: 1 gwei.
    pub gas_price: Option<u64>,
    /// The gas limit of a block. Default: 30 million.
    pub gas_limit: Option<u64>,
    /// The account that may decide alone. Default: none.
    pub governor: Option<String>,
    /// How long past state stays readable. Default: 7 days.
    pub history_seconds: Option<u64>,
    /// The version of the rules. It can only be the latest, which is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<u64>,
    /// What else holds from the start, written as in a vote. A list counts only with
    /// `senders=listed` or `deployers=listed`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<String>,
}

impl NewChain {
    /// Returns a request with all defaults.
    pub const fn new(group: NewGroup) -> Self {
        Self {
            group,
            accounts: BTreeMap::new(),
            chain_id: None,
            gas_price: None,
            gas_limit: None,
            governor: None,
            history_seconds: None,
            rules: None,
            decisions: Vec::new(),
        }
    }
}

/// A request to found a chain from a genesis file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ChainImport {
    /// The chain. Its parameters override the file's, and its balances add to them.
    pub chain: NewChain,
    /// The text of the file.
    pub genesis: String,
}

impl ChainImport {
    /// Returns a request.
    pub const fn new(chain: NewChain, genesis: String) -> Self {
        Self { chain, genesis }
    }
}

/// A chain, as this node has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Chain {
    /// The id of its group.
    pub id: String,
    /// The name of its group.
    pub name: String,
    /// The id that transactions are signed for.
    pub chain_id: u64,
    /// The number of this node's latest block, unless it has none or has stopped.
    pub block: Option<u64>,
    /// The base fee per gas, in wei.
    pub gas_price: u64,
    /// The gas limit of a block.
    pub gas_limit: u64,
    /// The account that may decide alone.
    pub governor: Option<String>,
    /// The other settings and the open votes. A node that has no block or has stopped lacks them,
    /// and gives the initial values of the three fields above.
    pub governance: Option<ChainGovernance>,
    /// How long past state stays readable.
    pub history_seconds: u64,
    /// The block from which this node has all blocks, receipts and logs.
    pub oldest_block: Option<u64>,
    /// The first block whose state this node has.
    pub oldest_state: Option<u64>,
    /// The URL of its JSON-RPC at this node, if the node listens for that.
    pub rpc: Option<String>,
    /// The argument of viem's `defineChain`.
    pub viem: Value,
}

/// A call of Ethereum's JSON-RPC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChainQuery {
    /// The method, such as `eth_getBalance`.
    pub method: String,
    /// Its parameters.
    #[serde(default)]
    pub params: Vec<Value>,
}

/// A proof about a chain, which `aether evm verify` checks with only the chain's ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChainProof {
    /// The proof of an account, a slot or a header, in the format of `aether ledger prove`, as
    /// base64.
    pub row: String,
    /// For a receipt, the nodes of the header's tries that lead to it and to its transaction.
    pub inclusion: Option<Value>,
}
