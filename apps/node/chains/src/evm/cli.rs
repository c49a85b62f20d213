//! Arguments of `aether evm`.

mod decisions;

use std::{path::PathBuf, time::Duration};

use aether_evm::{
    Address, ChainConfig, U256, dev,
    text::{parse_address, parse_amount},
};
use aether_node_frame::{
    settings::Flags,
    terminal::{Remote, whole_lifetime},
    typed,
};
use clap::{Args, Subcommand, builder::ArgPredicate};

use self::decisions::Policy;
pub use self::decisions::Vote;
use super::config::parse_balance;
use crate::groups::cli::{
    ExpelArgs, GroupArgs, GroupCallArgs, JoinArgs, LeaveArgs, NewGroupArgs, Recovery, TrustArgs,
};

#[derive(Debug, Subcommand)]
pub enum Evm {
    /// Run a chain on one node, with ten funded test accounts, until Ctrl-C
    Dev(Dev),
    #[command(flatten)]
    Client(Box<EvmCommand>),
}

#[derive(Debug, Subcommand)]
pub enum EvmCommand {
    /// Create a chain, and print the ticket that others join with
    #[command(visible_alias = "create")]
    Init(Init),
    /// Join a chain; the node becomes a validator if a slot is free, or once it is elected
    Join(JoinArgs),
    /// List the node's chains that have started
    List(Remote),
    /// Show what to enter in a wallet, the settings, open votes, and the chain for viem
    #[command(visible_alias = "status")]
    Show(GroupArgs),
    /// Print a ticket to join a chain, or to verify its proofs
    Ticket(GroupArgs),
    /// Vote to change who may send or deploy, fees, limits, the governor or the rules
    Vote(Box<Vote>),
    /// Vote to remove a validator; `aether group elect` adds or replaces one
    Expel(ExpelArgs),
    /// Leave a chain
    Leave(LeaveArgs),
    #[command(flatten)]
    Recovery(Recovery),
    /// Write all accounts, code, storage and settings to a genesis file
    Export {
        #[command(flatten)]
        args: GroupCallArgs,
        /// The file to write
        file: PathBuf,
        /// Write this node's state without asking the validators, if the chain has stopped
        #[arg(long)]
        local: bool,
    },
    /// Write a proof of a balance, a slot or a receipt, which anyone with the ticket can verify
    Prove {
        #[command(flatten)]
        args: GroupCallArgs,
        /// An address, or the hash of a transaction
        #[arg(value_parser = typed::trimmed::<String>)]
        of: String,
        /// The file to write
        file: PathBuf,
        /// Prove this slot of the address, instead of its balance
        #[arg(long, value_parser = typed::trimmed::<String>)]
        slot: Option<String>,
    },
    /// Verify a proof; this needs no node
    Verify {
        /// The file from `aether evm prove`
        file: PathBuf,
        #[command(flatten)]
        trust: TrustArgs,
    },
}

/// The flags that describe a chain.
#[derive(Debug, Args)]
pub(crate) struct Parameters {
    /// Give an account ether at the start; may be repeated
    #[arg(long, value_name = "ADDRESS=ETHER", value_parser = parse_balance)]
    pub(super) fund: Vec<(Address, U256)>,
    /// The price of gas; in wei, or with a unit
    #[arg(long, value_name = "PRICE", default_value = "1gwei", value_parser = price)]
    #[arg(default_value_if("genesis", ArgPredicate::IsPresent, None))]
    pub(super) gas_price: Option<u64>,
    /// The gas limit of a block
    #[arg(long, value_name = "GAS", default_value = "30000000")]
    #[arg(default_value_if("genesis", ArgPredicate::IsPresent, None))]
    #[arg(value_parser = typed::number::<u64>)]
    pub(super) gas_limit: Option<u64>,
    /// The account or contract that may decide alone. Default: only the validators decide
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    pub(super) governor: Option<Address>,
    /// How long past state stays readable on nodes that don't set evm.keep_state
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = whole_lifetime)]
    pub(super) history: Duration,
    #[command(flatten)]
    pub(super) policy: Box<Policy>,
}

impl Parameters {
    /// Sets all but the balances.
    pub(super) fn configure(&self, config: &mut ChainConfig) {
        config.gas_price = self.gas_price.unwrap_or(config.gas_price);
        config.gas_limit = self.gas_limit.unwrap_or(config.gas_limit);
        config.governor = self.governor;
        config.history = self.history;
        config.decisions = self.policy.initial();
    }
}

fn address(text: &str) -> Result<Address, String> {
    parse_address(typed::trim(text))
}

fn price(text: &str) -> Result<u64, String> {
    parse_amount(typed::trim(text), "wei")?
        .try_into()
        .map_err(|_| "the limit is 18 ether".to_owned())
}

#[derive(Debug, Args)]
pub struct Init {
    #[command(flatten)]
    pub(super) new: NewGroupArgs,
    /// The id that transactions are signed for. Default: random
    #[arg(long, value_name = "ID", value_parser = typed::number::<u64>)]
    pub(super) chain_id: Option<u64>,
    /// Start from a genesis file of geth, Besu or `aether evm export`; flags override its settings
    #[arg(long, value_name = "FILE")]
    pub(super) genesis: Option<PathBuf>,
    #[command(flatten)]
    pub(super) parameters: Parameters,
}

#[derive(Debug, Args)]
pub struct Dev {
    /// Address of Ethereum's JSON-RPC; port 0 picks a free one
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8545", visible_alias = "listen")]
    pub(super) evm: String,
    /// Address of the node's HTTP API and explorer
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:0")]
    pub(super) api: String,
    /// The id that transactions are signed for
    #[arg(long, value_name = "ID", default_value_t = dev::CHAIN_ID)]
    #[arg(value_parser = typed::number::<u64>)]
    pub(super) chain_id: u64,
    #[command(flatten)]
    pub(super) parameters: Parameters,
}

/// The flags of `aether run`.
#[derive(Debug, Args)]
pub struct EvmFlags {
    /// Serve Ethereum's JSON-RPC for the node's chains: 127.0.0.1:8545 (evm.listen)
    #[arg(long, value_name = "ADDR")]
    evm: Option<String>,
}

impl EvmFlags {
    pub fn flags(&self) -> Flags {
        Flags::default().text("--evm", "evm.listen", &self.evm)
    }
}
