//! The transactions of a block.

use aether_consensus::proto::{block::Block, item::Item};
use aether_ledger_client::Transaction;

/// Returns the transactions in a ledger block, in order, including refused ones. Only those that
/// took effect have a [`Receipt`](crate::Receipt).
pub fn transactions(block: &Block) -> impl Iterator<Item = Transaction> {
    let commands = block.items().flat_map(|item| match Item::decode(item) {
        Ok(Item::Batch { commands, .. }) => commands.iter().collect(),
        _ => Vec::new(),
    });
    commands.filter_map(|command| ciborium::from_reader(command).ok())
}
