//! API types for what a chain's validators and its governor decide.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What has been decided about a chain, and what is being voted on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChainGovernance {
    /// The version of the rules in force.
    pub rules: u64,
    /// A later version that has yet to begin.
    pub upgrade: Option<ChainUpgrade>,
    /// The most gas of one transaction.
    pub transaction_gas: u64,
    /// The most bytes of a new contract's code.
    pub contract_size: u64,
    /// The account that gets the fees. Without one they are burned.
    pub fee_recipient: Option<String>,
    /// Whether only `senders` may send.
    pub restricts_senders: bool,
    /// The list of senders.
    pub senders: Vec<String>,
    /// Whether only `deployers` may deploy.
    pub restricts_deployers: bool,
    /// The list of deployers.
    pub deployers: Vec<String>,
    /// The proposals that wait for more votes.
    pub votes: Vec<ChainProposal>,
}

/// A scheduled version of a chain's rules. It also waits until a quorum has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChainUpgrade {
    /// The version.
    pub rules: u64,
    /// The block that was named for it.
    pub block: u64,
}

/// Decisions that some validators have voted for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChainProposal {
    /// The decisions, written as in a vote.
    pub decisions: Vec<String>,
    /// The peer ids of those validators.
    pub voters: Vec<String>,
    /// Their stake.
    pub stake: u64,
    /// The stake with which the proposal passes.
    pub quorum: u64,
}

/// A validator's vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChainVote {
    /// Up to 64 flags of `aether evm vote` without their dashes, such as `gas-price=2gwei`,
    /// `senders=listed` or `mint=ADDRESS=5ether`.
    pub decisions: Vec<String>,
    /// Whether to take back the open vote for these decisions.
    #[serde(default)]
    pub withdraw: bool,
    /// Has no effect. The commands of release 0.1.2 send it.
    #[serde(default)]
    pub force: bool,
}

impl ChainVote {
    /// Returns a vote for these decisions.
    pub const fn new(decisions: Vec<String>) -> Self {
        Self { decisions, withdraw: false, force: false }
    }
}

/// The answer to a vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChainVoted {
    /// What has become of it.
    pub outcome: ChainVoteOutcome,
    /// The proposal, if the outcome is `open`.
    pub proposal: Option<ChainProposal>,
    /// The chain after the vote.
    pub governance: ChainGovernance,
}

/// What has become of a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ChainVoteOutcome {
    /// The proposal needs more votes.
    Open,
    /// The proposal has passed.
    Passed,
    /// The proposal changes nothing, or has passed without this vote.
    Needless,
    /// The vote was taken back.
    Withdrawn,
}
