//! `aether testnet`: a cluster on this machine, and faults to try on it.
//!
//! A supervisor process owns the nodes, which die with it. The other commands are its clients.
//!
//! - `layout.rs`: the folder, the ports and the nodes' settings.
//! - `supervisor.rs`: starts and stops nodes. `node.rs`: applies network faults inside one.
//! - `control.rs`: requests to the supervisor. `commands.rs`, `summary.rs`: the commands.

mod access_log;
pub(crate) mod cli;
pub(crate) mod commands;
mod control;
mod examples;
mod layout;
pub(crate) mod node;
mod summary;
mod supervisor;

/// Adds the routes that inflict faults, if this node belongs to a testnet.
pub(crate) fn open(_start: &mut crate::feature::Startup<'_>) {}
