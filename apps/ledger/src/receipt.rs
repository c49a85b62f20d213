//! Transaction receipts.

use aether_consensus::proto::{block::Block, item::Item};
use aether_core::wire::{Reader, Writer};
use serde::{Deserialize, Serialize};

use crate::transaction::{Transaction, TransactionId};

/// The key prefix of receipt rows.
pub(crate) const RECEIPTS: u8 = b'r';

/// The record that a transaction took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The transaction id.
    pub id: TransactionId,
    /// The block height.
    pub height: u64,
    /// The block's time, in milliseconds since 1970.
    pub time: u64,
}

impl Receipt {
    /// Returns a receipt's row key, for use in a [proof](aether_consensus::Group::prove_row). The
    /// row does not exist if the transaction has had no effect.
    pub fn row(id: &TransactionId) -> Vec<u8> {
        [&[RECEIPTS], id.0.as_ref()].concat()
    }

    /// Decodes a receipt row: height and time, 8 bytes each, big endian.
    pub fn read(id: &TransactionId, value: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(value);
        let receipt = Self { id: *id, height: reader.u64().ok()?, time: reader.u64().ok()? };
        reader.end().is_ok().then_some(receipt)
    }

    pub(crate) fn value(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(16);
        writer.u64(self.height).u64(self.time);
        writer.finish()
    }
}

/// Returns the transactions in a ledger block, in order, including refused ones. Only those that
/// took effect have a [`Receipt`].
pub fn transactions(block: &Block) -> impl Iterator<Item = Transaction> {
    let commands = block.items().flat_map(|item| match Item::decode(item) {
        Ok(Item::Lot { commands, .. }) => commands.iter().collect(),
        _ => Vec::new(),
    });
    commands.filter_map(|command| ciborium::from_reader(command).ok())
}
