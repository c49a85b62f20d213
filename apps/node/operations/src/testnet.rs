//! `aether testnet`: a cluster on this machine, and faults to try on it.
//!
//! A supervisor process owns the nodes, which die with it. The other commands are its clients.
//!
//! - `layout.rs`: the folder, the ports and the nodes' settings.
//! - `supervisor.rs`: starts and stops nodes. `node.rs`: applies faults inside one.
//! - `control.rs`: requests to the supervisor. `commands.rs`, `summary.rs`: the commands.
//! - `routes.rs`: the same requests by HTTP.
//! - `tour.rs`: takes a temporary testnet through faults, and checks what it answers.

mod access_log;
pub mod cli;
pub(crate) mod commands;
mod control;
mod examples;
mod layout;
pub mod node;
mod routes;
mod shell;
mod summary;
mod supervisor;
mod tour;

use aether_mesh::Config;
use aether_node_frame::feature::Startup;

use self::{
    layout::{Folder, MAX_NODES},
    routes::TestnetFeature,
};

/// Keeps a testnet's node to its seeds. After a move, its former ports may belong to a testnet with
/// the same keys: a copy of the folder, or one whose manifest has version 1.
pub fn configure(config: &mut Config) {
    config.remembers_peers &= Folder::of_supervisor().is_none();
}

/// Adds the routes that inflict faults, if this node belongs to a testnet.
pub(crate) fn open(start: &mut Startup<'_>) {
    let Some(folder) = Folder::of_supervisor() else { return };
    if let Some(node) = (1..=MAX_NODES).find(|node| folder.data(*node) == start.settings.node.data)
    {
        // `restart --wipe` is refused for an only founder that others have joined.
        start.founding.set_known_new();
        start.add(TestnetFeature { folder, node });
    }
}
