//! An Ethereum-compatible chain, kept by an Aether [group](aether_consensus::Group).
//!
//! Contracts run in revm under the rules of Osaka. Blocks, transactions and receipts are
//! Ethereum's, and so is the JSON-RPC interface. A block is final as soon as it exists.
//!
//! ```
//! use aether_consensus::{Charter, Memberships, Options};
//! use aether_evm::{Chain, ChainConfig, Rpc, U256, dev};
//! use aether_mesh::{Node, Preset};
//! use serde_json::{Value, json};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let node = Node::builder(Preset::Local).mesh("evm-example").spawn().await?;
//!     let alice = dev::Key::test(0).address();
//!     let mut config = ChainConfig::new(31_337);
//!     config.accounts.insert(alice, U256::from(255_u64));
//!     let mut charter = Charter::new("shop", 1);
//!     charter.application = config.encode();
//!     let founded = Memberships::open(&node).await?.found(&charter).await?;
//!     let genesis = founded.genesis.as_ref().ok_or("a group of one starts at once")?;
//!
//!     // `Server::single(rpc).run_until(socket, stop)` would serve this to wallets.
//!     let rpc = Rpc::new(Chain::open(&node, genesis, Options::default()).await?);
//!     let call = json!({ "id": 1, "method": "eth_getBalance", "params": [alice, "latest"] });
//!     let answer: Value = serde_json::from_str(&rpc.handle(call.to_string().as_bytes()).await)?;
//!     assert_eq!(answer["result"], "0xff");
//!     Ok(())
//! }
//! ```
//!
//! In reading order: [`ChainConfig`] describes a chain, [`Machine`] executes it, [`Chain`] is a
//! running member with its mempool, [`Rpc`] answers JSON-RPC, and [`Server`] listens for it.
//! [`proofs`] convince somebody who runs no node. Validators [vote](Chain::vote) on [`Decision`]s.
//!
//! # Source layout
//!
//! A module may import only the modules listed above it in the table.
//!
//! | module | job |
//! |---|---|
//! | `env` | the clock |
//! | `text` | amounts and addresses as people type them |
//! | `decision` | what a consortium can decide |
//! | `config` | what a genesis says about a chain |
//! | `refusal` | why a transaction is not executed, in geth's words |
//! | `transaction` | decoding transactions, and recovering their senders |
//! | `dev` | test keys, and signing |
//! | `rows` | the keys and values of all rows |
//! | `retention` | how much history a member wants to keep, and has |
//! | `log_index` | finding the transactions whose logs may match a filter |
//! | `steering` | the actions and the clock of a developer's chain |
//! | `contracts` | the contracts in the genesis |
//! | `settings` | what has been decided so far |
//! | `import` | an imported state, in parts that name each other |
//! | `votes` | signing and counting the validators' votes |
//! | `vm` | revm, over the state after any block |
//! | `machine` | the state machine: executing transactions and sealing blocks |
//! | `staging` | the parts on the founder's disk, and sending them |
//! | `snapshot` | the chain as of one block, for other threads |
//! | `mempool` | transactions that wait for their turn |
//! | `ticks` | the validators' time, and empty blocks |
//! | `metrics` | counts and durations of requests |
//! | `chain` | a running member |
//! | `governance` | reading what has been decided, and voting |
//! | `genesis` | the genesis files of geth, Besu and GoQuorum |
//! | `proofs` | proofs of balances, slots and receipts |
//! | `rpc` | the methods of JSON-RPC |
//! | `server` | HTTP and WebSocket |

mod chain;
mod config;
mod contracts;
mod decision;
pub mod dev;
mod env;
mod genesis;
mod governance;
mod import;
mod log_index;
mod machine;
mod mempool;
mod metrics;
pub mod proofs;
mod refusal;
mod retention;
mod rows;
mod rpc;
mod server;
mod settings;
mod snapshot;
mod staging;
mod steering;
pub mod text;
mod ticks;
mod transaction;
mod vm;
mod votes;

pub use alloy_primitives::{Address, B256, Bytes, U256};

pub use self::{
    chain::{Chain, ChainError, ChainOptions},
    config::{ChainConfig, ConfigError, RULES},
    contracts::{GOVERNANCE, MULTICALL3},
    decision::{Decision, Right},
    genesis::{GenesisError, GenesisFile},
    governance::{Governance, Voted},
    machine::{Command, Machine},
    mempool::Pending,
    refusal::Refusal,
    retention::{NotKept, Retention},
    rpc::Rpc,
    server::Server,
    settings::Settings,
    votes::proto::OpenVote,
};
