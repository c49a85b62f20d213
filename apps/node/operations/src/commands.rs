//! The entry points of the commands. They aren't `async`, so that this crate compiles their code.

use aether_node_frame::terminal::{Common, block_on};
use aether_node_stores::RAFT_KINDS;

use crate::{diagnostics, maintenance, testnet};

pub fn drain(common: &Common, args: &maintenance::cli::Drain) -> anyhow::Result<()> {
    block_on(maintenance::drain::drain(common, RAFT_KINDS, args))
}

pub fn debug(common: &Common, args: diagnostics::cli::DebugArgs) -> anyhow::Result<()> {
    block_on(diagnostics::commands::debug(common, args))
}

pub fn testnet(common: &Common, args: testnet::cli::Testnet) -> anyhow::Result<()> {
    block_on(testnet::commands::testnet(common, args))
}
