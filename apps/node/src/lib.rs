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
//! In the table, a module imports only from the modules in the rows above it. `features.rs` has a
//! similar table.
//!
//! | module | job |
//! |---|---|
//! | `system` | signals, limits and folders of the operating system |
//! | `errors` | an error with its causes, on one line |
//! | `json_cases` | generated JSON values for tests |
//! | `tls` | certificates, and reloading them |
//! | `settings` | the config file, variables and flags |
//! | `server` | the HTTP server: roles, limits, errors, event streams, OpenAPI |
//! | `client` | the transport of the client |
//! | `terminal` | common flags, input, output and exit codes of commands |
//! | `replication` | the health of whatever consensus replicates |
//! | `founding` | founding and joining from settings |
//! | `raft` | the lifecycle of Raft applications |
//! | `feature` | the trait that features implement |
//! | `features` | a folder for each feature |
//! | `program` | the list of features, and `aether run` |
//! | `api` | the public path of the API's types |
//! | `cli` | the public path of the program's entry point |
//! | `config` | the public path of the settings |

pub mod api;
pub mod cli;
mod client;
pub mod config;
mod errors;
mod feature;
mod features;
mod founding;
#[cfg(test)]
mod json_cases;
mod program;
mod raft;
mod replication;
mod server;
mod settings;
#[cfg_attr(unix, path = "system/unix.rs")]
#[cfg_attr(windows, path = "system/windows.rs")]
mod system;
mod terminal;
mod tls;

pub use self::{
    client::{ApiFile, Client, ClientError, ClientOptions, Events},
    features::{groups::client::GroupCall, pmaps::client::PmapCall, services::client::ServiceCall},
    raft::BackupSource,
    replication::Cluster,
    tls::TlsFileError,
};
