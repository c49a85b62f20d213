//! The `aether` program: runs a mesh node, and controls it from scripts, browsers and shells.
//!
//! `aether run` starts a [node](aether_mesh::Node) with an HTTP [API](api) on loopback. All other
//! commands are clients of that API, which any program can use. The node serves an OpenAPI document
//! that describes it, and routes under `/v1` are stable.
//!
//! In reading order: [`config`], the settings and their sources; [`api`], the API's types;
//! [`Client`], the Rust client, with [`ClientOptions`] for authentication; [`cli`], the command
//! line and its exit codes.
//!
//! ```no_run
//! use aether_node::{Client, api::TopicEvent};
//! use futures::StreamExt as _;
//!
//! # async fn example() -> Result<(), aether_node::ClientError> {
//! let node = Client::new("http://127.0.0.1:7070")?;
//! println!("{} has {} peers", node.status().await?.peer, node.peers().await?.len());
//!
//! let mut messages = node.subscribe("greetings").await?;
//! while let Some(event) = messages.next().await {
//!     if let TopicEvent::Message { value, author, .. } = event? {
//!         println!("{author}: {value}");
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Source layout
//!
//! This crate wires the program together, and gives its public items their paths. The features are
//! in the crates beside it, which `docs/contributing/architecture.md` lists. A module imports only
//! from the modules in the rows above it.
//!
//! | module | job |
//! |---|---|
//! | `program` | the list of features, and `aether run` |
//! | `api` | the public path of the API's types |
//! | `cli` | the public path of the program's entry point |
//! | `config` | the public path of the settings |

pub mod api;
pub mod cli;
pub mod config;
mod earlier;
mod program;

pub use aether_listener::tls::TlsFileError;
pub use aether_node_api::{
    client::{ApiFile, Client, ClientError, ClientOptions, Events},
    groups::client::GroupCall,
    pmaps::client::PmapCall,
    raft::client::BackupSource,
    replication::kind::Cluster,
    services::client::ServiceCall,
};
