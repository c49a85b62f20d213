//! The JSON types of the `aether` program's HTTP API, and its client.
//!
//! Only the program's own crates use them. They have a crate of their own because Rust requires all
//! methods of [`Client`](client::Client) in one crate. For each feature, `NAME.rs` has its types
//! and `NAME/client.rs` its methods. A feature that only its own commands call has its types beside
//! its routes instead, and uses [`request`](client::Client::request).

pub mod access;
pub mod apps;
pub mod attachments;
pub mod blobs;
pub mod client;
pub mod diagnosis;
pub mod diagnostics;
pub mod documents;
pub mod errors;
#[cfg(feature = "evm")]
pub mod evm;
pub mod groups;
pub mod jobs;
pub mod kv;
pub mod ledgers;
pub mod metrics;
pub mod node;
pub mod overview;
pub mod people;
pub mod pmaps;
pub mod problem;
pub mod queues;
pub mod raft;
pub mod replication;
pub mod services;
pub mod sites;
pub mod spaces;
pub mod testnet;
pub mod tls;
pub mod topics;
