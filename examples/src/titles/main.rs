//! A ledger of titles, in two versions, with its nodes and its users: `cargo run --bin titles`.
//!
//! The nodes of version 1 are a program of their own, `titles-node`, in `node_v1.rs`.
//! `docs/guides/own-ledger.md` leads through both.

mod node_v2;
#[cfg(test)]
mod tests;
mod user;
mod v1;
mod v2;

use std::path::PathBuf;

use clap::Parser;

/// A ledger on which users register names and hand them on.
#[derive(Parser)]
enum Command {
    /// Prints the address of a key file, which is created if it is missing.
    Key { file: PathBuf },
    /// Runs version 2 on the folder of a `titles-node`, and votes for it.
    NodeV2 { data: PathBuf, listen: String },
    /// Uses the ledger through gateways.
    User(user::Args),
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Command::parse() {
        Command::Key { file } => user::print_address(&file),
        Command::NodeV2 { data, listen } => node_v2::run(&data, &listen).await,
        Command::User(args) => user::run(args).await,
    }
}
