//! The entry points of the commands. They aren't `async`, so that this crate compiles their code.

use aether_node_frame::terminal::{Common, block_on};

#[cfg(feature = "evm")]
use crate::evm;
use crate::{groups, ledgers};

pub fn group(common: &Common, args: groups::cli::Group) -> anyhow::Result<()> {
    block_on(groups::commands::group(common, args))
}

pub fn ledger(common: &Common, args: ledgers::cli::LedgerCommand) -> anyhow::Result<()> {
    block_on(ledgers::commands::ledger(common, args))
}

#[cfg(feature = "evm")]
pub fn evm(common: &Common, args: evm::cli::EvmCommand) -> anyhow::Result<()> {
    block_on(evm::commands::evm(common, args))
}
