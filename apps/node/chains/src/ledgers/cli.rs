//! Arguments of `aether ledger`.

use std::{
    net::{IpAddr, SocketAddr},
    ops::Range,
    path::PathBuf,
    time::Duration,
};

use aether_ledger::{RequestId, TransactionId, tokens::Symbol};
use aether_mesh::PeerId;
use aether_node_frame::{
    terminal::{self, Remote, lifetime, list_limit, whole_lifetime},
    typed,
};
use clap::{Args, Subcommand};

use super::commands::history::month;
use crate::groups::cli::{
    ExpelArgs, GroupArgs, GroupCallArgs, JoinArgs, LeaveArgs, NewGroupArgs, Recovery, TrustArgs,
};

/// Arguments for signing a transaction.
#[derive(Debug, Args)]
pub struct SignArgs {
    /// The signing key: its name or its address
    #[arg(long, value_name = "KEY", default_value = "main")]
    #[arg(value_parser = typed::trimmed::<String>)]
    pub(super) from: String,
    /// Sign with an external program that has the key, such as `ssh vault aether ledger keys sign`
    #[arg(long, value_name = "COMMAND", conflicts_with = "from")]
    pub(super) signer: Option<String>,
    /// Transaction fee [default: the minimum required]
    #[arg(long, value_name = "COINS", value_parser = typed::number::<u64>)]
    pub(super) fee: Option<u64>,
    /// Idempotency key, such as an invoice number: a request with this id takes effect only once
    /// per account, however often it is submitted, and through whichever node
    #[arg(long, value_name = "ID", conflicts_with = "fee")]
    pub(super) id: Option<RequestId>,
}

/// Arguments that configure stake-based validator selection.
#[derive(Debug, Args)]
pub(crate) struct StakingArgs {
    /// Select validators by stake. This node starts as the only validator, with a stake of one coin
    /// that belongs to this account: an address or key name
    #[arg(long, value_name = "WHO", value_parser = typed::trimmed::<String>)]
    pub(super) staked_by: Option<String>,
    /// Minimum stake of a validator
    #[arg(long, value_name = "COINS", default_value_t = 1, requires = "staked_by")]
    #[arg(value_parser = typed::number::<u64>)]
    pub(super) least_stake: u64,
    /// How long coins stay staked after their validator has left
    #[arg(long, value_name = "TIME", default_value = "7d", requires = "staked_by")]
    #[arg(value_parser = whole_lifetime)]
    pub(super) term: Duration,
    /// Percentage of its stake that a malicious validator loses
    #[arg(long, value_name = "PERCENT", default_value_t = 10, requires = "staked_by")]
    #[arg(value_parser = typed::within::<u8>(0..=100))]
    pub(super) lost: u8,
}

/// Arguments that select a validator and the account that stakes for it.
#[derive(Debug, Args)]
pub struct ValidatorArgs {
    /// The validator's peer id [default: the node that receives the request]
    #[arg(long, value_name = "PEER", value_parser = terminal::peer)]
    pub(super) node: Option<PeerId>,
    #[command(flatten)]
    pub(super) signed: SignArgs,
}

/// Flags of `aether ledger dev`.
#[derive(Debug, Args)]
pub struct Dev {
    /// Seed for the keys: the same seed gives the same accounts and the same ledger
    #[arg(long, default_value = "dev")]
    pub(super) seed: String,
    /// Number of accounts
    #[arg(long, default_value_t = 10, value_parser = typed::within::<u16>(1..=200))]
    pub(super) accounts: u16,
    /// Initial balance of each account
    #[arg(long, default_value_t = 1_000_000)]
    #[arg(value_parser = typed::number::<u64>)]
    pub(super) coins: u64,
    /// Address that the API listens on [default: 127.0.0.1:7070]
    #[arg(long, value_name = "ADDR")]
    pub(super) api: Option<String>,
}

/// Arguments of `aether ledger init`.
#[derive(Debug, Args)]
pub struct Init {
    #[command(flatten)]
    pub(super) new: NewGroupArgs,
    /// Initial balance of an account, given by address or key name; may be repeated
    #[arg(long, value_name = "WHO=COINS", value_parser = funds)]
    #[arg(required_unless_present = "accounts_of")]
    pub(super) fund: Vec<(String, u64)>,
    /// Copy the initial balances from this node's copy of another ledger, one that has lost its
    /// validators
    #[arg(long, value_name = "LEDGER")]
    pub(super) accounts_of: Option<String>,
    /// Minimum fee per transaction
    #[arg(long, value_name = "COINS", default_value_t = 0)]
    #[arg(value_parser = typed::number::<u64>)]
    pub(super) fee: u64,
    /// Additional fee per byte
    #[arg(long, value_name = "COINS", default_value_t = 0)]
    #[arg(value_parser = typed::number::<u64>)]
    pub(super) fee_per_byte: u64,
    #[command(flatten)]
    pub(super) staking: StakingArgs,
    /// Account that may upgrade the rules on all members, with `call '{"upgrade": ...}'`: an
    /// address or key name. Without one, the validators vote [default: nobody]
    #[arg(long, value_name = "WHO", value_parser = typed::trimmed::<String>)]
    pub(super) governor: Option<String>,
    /// Account that receives all fees: an address or key name [default: each block's validator,
    /// which runs `collect`]
    #[arg(long, value_name = "WHO", value_parser = typed::trimmed::<String>)]
    pub(super) fees_to: Option<String>,
}

/// Commands of `aether ledger`.
#[derive(Debug, Subcommand)]
pub enum Ledger {
    /// Run a ledger with funded accounts, for experiments and development
    Dev(Dev),
    #[command(flatten)]
    Client(Box<LedgerCommand>),
}

/// Commands of `aether ledger` that don't start a node.
#[derive(Debug, Subcommand)]
pub enum LedgerCommand {
    /// Create a ledger, and print the ticket that others join with
    #[command(visible_alias = "create")]
    Init(Init),
    /// Join a ledger by its ticket
    Join(JoinArgs),
    /// List the node's ledgers
    List(Remote),
    /// Print a ticket for joining a ledger, and for verifying its proofs
    Ticket(GroupArgs),
    /// Vote to remove a validator; it is removed once a quorum has voted so
    Expel(ExpelArgs),
    /// Vote for new rules, on a ledger without a governor; upgrade all its members first
    Vote {
        #[command(flatten)]
        args: GroupCallArgs,
        /// Version of the rules, which begins once a quorum has voted for it
        #[arg(long, value_name = "VERSION", value_parser = typed::number::<u32>)]
        rules: u32,
    },
    /// Leave a ledger; this node's copy stays on its disk
    Leave(LeaveArgs),
    #[command(flatten)]
    Recovery(Recovery),
    /// Show a ledger's progress, transaction fees and rules
    Status(GroupArgs),
    /// List the validators, and how often each produced a block when it was the leader
    #[command(visible_alias = "members")]
    Validators(GroupArgs),
    /// Create and list account keys, which are stored password-protected in the data folder
    #[command(subcommand)]
    Keys(Keys),
    /// Send a payment, and print the transaction id once it is final
    Send {
        #[command(flatten)]
        args: GroupCallArgs,
        /// The recipient: an address, a key's name, or a name registered on the ledger
        #[arg(value_parser = typed::trimmed::<String>)]
        to: String,
        /// The amount
        #[arg(value_parser = typed::number::<u64>)]
        amount: u64,
        /// The token to send [default: coins]
        #[arg(long, value_name = "TOKEN", value_parser = typed::trimmed::<Symbol>)]
        of: Option<Symbol>,
        #[command(flatten)]
        signed: SignArgs,
    },
    /// Submit any ledger call, as JSON: {"issue": {"token": "TEA", "amount": 9}}
    Call {
        #[command(flatten)]
        args: GroupCallArgs,
        /// The call; `-` reads it from stdin
        call: String,
        #[command(flatten)]
        signed: SignArgs,
    },
    /// Stake coins to make a node a validator; the ledger must have been created with staking
    Stake {
        #[command(flatten)]
        args: GroupCallArgs,
        /// Number of coins to add to the stake
        #[arg(value_parser = typed::number::<u64>)]
        coins: u64,
        #[command(flatten)]
        voter: ValidatorArgs,
    },
    /// Remove a validator that you have staked coins for
    Unstake {
        #[command(flatten)]
        args: GroupCallArgs,
        #[command(flatten)]
        voter: ValidatorArgs,
    },
    /// Withdraw the stake of a validator that has left, once the unbonding period is over
    Redeem {
        #[command(flatten)]
        args: GroupCallArgs,
        #[command(flatten)]
        voter: ValidatorArgs,
    },
    /// Pay the fees that this node has earned as a validator to an account
    Collect {
        #[command(flatten)]
        target: GroupArgs,
        /// The recipient: an address, a key's name, or a name registered on the ledger
        #[arg(default_value = "main", value_parser = typed::trimmed::<String>)]
        to: String,
    },
    /// Give out coins on request, through a web page or an HTTP call; for test ledgers
    Faucet(Faucet),
    /// Show an account's balances
    Balance {
        #[command(flatten)]
        args: GroupCallArgs,
        /// The account: an address, a key's name, or a name registered on the ledger
        #[arg(default_value = "main", value_parser = typed::trimmed::<String>)]
        who: String,
        /// Read this node's state without consulting the group; it may be stale
        #[arg(long)]
        local: bool,
    },
    /// List the coin balances of all accounts
    Accounts(GroupArgs),
    /// List the registered names
    Names(GroupArgs),
    /// List the tokens
    Tokens(GroupArgs),
    /// List the unsettled escrows
    Escrows(GroupArgs),
    /// Show an account's balance changes, newest first, and its opening balance
    History {
        #[command(flatten)]
        target: GroupArgs,
        /// The account: an address, a key's name, or a name registered on the ledger
        #[arg(default_value = "main", value_parser = typed::trimmed::<String>)]
        who: String,
        #[command(flatten)]
        period: Period,
    },
    /// Show the outcome of a transaction
    Tx {
        #[command(flatten)]
        target: GroupArgs,
        /// The transaction id
        #[arg(value_parser = transaction)]
        id: TransactionId,
    },
    /// Print all final transactions as JSON lines, oldest first
    Export(GroupArgs),
    /// Write a proof of an account's coin balance, or that a transaction took effect, which anyone
    /// can verify without a node
    Prove {
        #[command(flatten)]
        args: GroupCallArgs,
        /// An address, a key name, or a transaction id
        #[arg(value_parser = typed::trimmed::<String>)]
        what: String,
        /// The output file; must not exist
        file: PathBuf,
    },
    /// Verify a proof written by `prove`, without a node
    Verify {
        /// The proof file
        file: PathBuf,
        #[command(flatten)]
        trust: TrustArgs,
    },
}

/// The range and format of an account history.
#[derive(Debug, Args)]
pub struct Period {
    /// Maximum number of payments, fees and other rows [default: 50, or all with --month or --csv]
    #[arg(long, value_name = "PAYMENTS", value_parser = list_limit::<usize>)]
    pub(super) limit: Option<usize>,
    /// Only this month (UTC), such as 2026-12
    #[arg(long, value_name = "MONTH", value_parser = month)]
    pub(super) month: Option<Range<u64>>,
    /// Print CSV for spreadsheets, oldest first
    #[arg(long)]
    pub(super) csv: bool,
}

/// Flags of `aether ledger faucet`.
#[derive(Debug, Args)]
pub struct Faucet {
    #[command(flatten)]
    pub(super) asked: GroupCallArgs,
    /// Number of coins per request
    #[arg(long, value_name = "COINS", default_value_t = 100)]
    #[arg(value_parser = typed::count::<u64>)]
    pub(super) give: u64,
    /// Minimum time between payouts to the same account or IP address
    #[arg(long, value_name = "TIME", default_value = "1d")]
    #[arg(value_parser = lifetime)]
    pub(super) every: Duration,
    /// Address to listen on
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:7071")]
    #[arg(value_parser = typed::socket)]
    pub(super) listen: SocketAddr,
    /// Address of a reverse proxy whose X-Forwarded-For names the client; may be repeated
    #[arg(long, value_name = "IP", value_parser = typed::ip)]
    pub(super) proxy: Vec<IpAddr>,
    #[command(flatten)]
    pub(super) signed: SignArgs,
}

/// Commands of `aether ledger keys`.
#[derive(Debug, Subcommand)]
pub enum Keys {
    /// Generate a key and print its address; never overwrites an existing key
    New {
        /// The key's name
        #[arg(default_value = "main")]
        name: String,
    },
    /// Store a secret key, such as one that `aether ledger dev` prints, and print its address
    Import {
        /// The key's name
        name: String,
        /// A file with the key as 64 hex digits; `-` is stdin
        file: PathBuf,
    },
    /// Change a key's password; without a terminal, the new one is a line on stdin
    Password {
        /// The key's name
        #[arg(default_value = "main")]
        name: String,
    },
    /// List all keys by name and address
    List,
    /// Act as the external signer that another command runs with --signer
    Sign {
        /// The key's name
        #[arg(default_value = "main")]
        name: String,
    },
}

fn transaction(text: &str) -> Result<TransactionId, String> {
    typed::hash(text).map(TransactionId).map_err(|why| format!("invalid transaction id: {why}"))
}

fn funds(text: &str) -> Result<(String, u64), String> {
    let wrong = || "expected WHO=COINS, such as main=1000".to_owned();
    let (who, coins) = text.split_once('=').ok_or_else(wrong)?;
    Ok((
        typed::trim(who).to_owned(),
        typed::number(coins).map_err(|why| format!("{}: {why}", wrong()))?,
    ))
}
