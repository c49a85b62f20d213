//! A ledger of titles, in two versions, with its nodes and its users: `cargo run --bin titles`.
//!
//! `docs/guides/own-ledger.md` leads through it.

mod node;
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
    /// Runs a member of the ledger, with a gateway.
    Node(node::Args),
    /// Uses the ledger through gateways.
    User(user::Args),
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Command::parse() {
        Command::Key { file } => user::print_address(&file),
        Command::Node(args) if args.v2 => Box::pin(node::run(v2::Titles, args)).await,
        Command::Node(args) => Box::pin(node::run(v1::Titles, args)).await,
        Command::User(args) => user::run(args).await,
    }
}
