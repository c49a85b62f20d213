//! The keys and values of a ledger's provable rows.

use aether_core::wire::{Reader, Writer};
use serde::{Deserialize, Serialize};

use crate::{address::Address, transaction::TransactionId};

/// The key prefix of accounts.
pub const ACCOUNTS: u8 = b'a';
/// The key prefix of the application's rows.
pub const APP_ROWS: u8 = b'x';
/// The key prefix of receipts.
pub const RECEIPTS: u8 = b'r';
/// The key prefix of refused transactions that have paid.
pub const REFUSALS: u8 = b'f';

/// The state of an account.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Account {
    /// The next nonce, which is the number of the account's finalized transactions.
    pub nonce: u64,
    /// The balance, in coins.
    pub coins: u64,
}

impl Account {
    /// Returns an account's row key, for use in a [proof](aether_light::RowProof).
    pub fn row(address: &Address) -> Vec<u8> {
        [&[ACCOUNTS], &address.as_bytes()[..]].concat()
    }

    /// Decodes an account row: 8 bytes per field, big endian. No row means an empty account.
    pub fn read(value: Option<&[u8]>) -> Option<Self> {
        let Some(value) = value else { return Some(Self::default()) };
        let mut reader = Reader::new(value);
        let account = Self { nonce: reader.u64().ok()?, coins: reader.u64().ok()? };
        reader.end().is_ok().then_some(account)
    }

    /// Encodes the row.
    #[doc(hidden)]
    pub fn value(self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(16);
        writer.u64(self.nonce).u64(self.coins);
        writer.finish()
    }
}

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
    /// Returns a receipt's row key, for use in a [proof](aether_light::RowProof). The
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

    /// Encodes the row.
    #[doc(hidden)]
    pub fn value(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(16);
        writer.u64(self.height).u64(self.time);
        writer.finish()
    }
}

/// Returns the key of the row that [proves](aether_light::RowProof) that a transaction
/// was refused and has paid. Its value has the form of a [receipt's](crate::Receipt::read).
pub fn refusal_row(id: &TransactionId) -> Vec<u8> {
    [&[REFUSALS], id.0.as_ref()].concat()
}

/// Returns the full key of an application row, for use in a
/// [proof](aether_light::RowProof).
pub fn row_key(key: &[u8]) -> Vec<u8> {
    [&[APP_ROWS], key].concat()
}
