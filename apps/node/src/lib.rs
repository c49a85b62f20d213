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

mod admin;
pub mod api;
mod api_tokens;
mod child;
pub mod cli;
mod client;
mod commands;
pub mod config;
mod doctor;
mod exact_json;
mod groups;
mod listeners;
mod output;
mod queue;
mod registry;
mod replication;
mod site;
mod sse;
mod stores;
#[cfg_attr(unix, path = "system/unix.rs")]
#[cfg_attr(windows, path = "system/windows.rs")]
mod system;
mod tls;
mod wallet;

pub use self::{
    client::{
        ApiFile, BackupSource, Client, ClientError, ClientOptions, Events, GroupCall, PmapCall,
        ServiceCall,
    },
    tls::TlsFileError,
};
