//! The environment in which an application executes a call.

mod ranges;
mod reading;

use std::{cell::RefCell, collections::BTreeMap};

use aether_consensus::ReadRows;
use aether_ledger_client::{Account, Address, TransactionId, row_key};
use serde::Serialize;

use self::reading::Reading;
use crate::{events::MAX_TAG, params::Params, records::Movement};

/// The limits of [`State::put`](aether_consensus::State::put), in bytes.
pub(crate) const MAX_KEY: usize = 1024;
const MAX_VALUE: usize = 256 << 20;

/// Changed rows: the new value, or `None` for a removed row.
pub(crate) type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The height and time of the block being executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockInfo {
    /// The block height, starting at 1.
    pub height: u64,
    /// The agreed block time, in milliseconds since 1970. It never decreases.
    pub time: u64,
}

/// The execution environment of a call: the sender, the block, all coin balances and the
/// application's rows. Changes are atomic: none takes effect if the call is refused.
///
/// The host offers no clock, no randomness and no unordered maps. A call that panics is refused, so
/// an overflow is harmless in builds that check for it. Not all builds do, so use `checked_add` and
/// similar methods on user-controlled values.
pub struct Host<'a> {
    rows: &'a dyn ReadRows,
    changes: Changes,
    caller: Caller,
    block: BlockInfo,
    pub(crate) params: Params,
    /// The emitted events, as tag and payload.
    events: Vec<(Vec<u8>, Vec<u8>)>,
    /// Whether any stake has changed.
    pub(crate) stakes_changed: bool,
    /// The changes of balances that emit no event.
    pub(crate) movements: Vec<Movement>,
    /// What has become of the reads of application rows.
    reads: RefCell<BTreeMap<Vec<u8>, Reading>>,
}

/// The sender and transaction id of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    pub(crate) sender: Address,
    pub(crate) id: TransactionId,
}

impl Caller {
    /// The caller of hooks, and of whatever else runs without a transaction.
    pub(crate) const NOBODY: Self = Self {
        sender: Address::from_bytes([0; 32]),
        id: TransactionId(aether_core::Hash::from_bytes([0; 32])),
    };
}

/// The row changes and events produced by a call.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) changes: Changes,
    pub(crate) events: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) stakes_changed: bool,
    /// The time of the block, in the second edition.
    pub(crate) time: Option<u64>,
}

impl<'a> Host<'a> {
    pub(crate) const fn new(
        rows: &'a dyn ReadRows,
        params: Params,
        caller: Caller,
        block: BlockInfo,
    ) -> Self {
        let changes = Changes::new();
        Self {
            rows,
            changes,
            caller,
            block,
            params,
            events: Vec::new(),
            stakes_changed: false,
            movements: Vec::new(),
            reads: RefCell::new(BTreeMap::new()),
        }
    }

    /// Creates a host that only collects changes on top of `rows`.
    pub(crate) fn over(rows: &'a dyn ReadRows) -> Self {
        Self::new(rows, Params::default(), Caller::NOBODY, BlockInfo { height: 0, time: 0 })
    }

    /// Returns the account that made the call.
    pub const fn sender(&self) -> &Address {
        &self.caller.sender
    }

    /// Returns the unique id of the transaction that carries the call.
    pub const fn id(&self) -> &TransactionId {
        &self.caller.id
    }

    /// Returns the height and time of the current block.
    pub const fn block(&self) -> BlockInfo {
        self.block
    }

    pub(crate) fn row(&self, key: &[u8]) -> Option<Vec<u8>> {
        match self.changes.get(key) {
            Some(value) => value.clone(),
            None => self.rows.get(key),
        }
    }

    pub(crate) fn set_row(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.changes.insert(key, value);
    }

    pub(crate) fn account(&self, address: &Address) -> Account {
        let value = self.row(&Account::row(address));
        Account::read(value.as_deref()).expect("account rows are well-formed")
    }

    pub(crate) fn set_account(&mut self, address: &Address, account: Account) {
        self.changes.insert(Account::row(address), Some(account.value()));
    }

    /// Returns an account's coin balance.
    pub fn coins(&self, address: &Address) -> u64 {
        self.account(address).coins
    }

    /// Transfers coins. The application decides which accounts may be debited: the
    /// [sender](Self::sender), and [its own accounts](Address::of_application).
    ///
    /// # Errors
    /// The balance is insufficient.
    pub fn pay(&mut self, from: &Address, to: &Address, coins: u64) -> Result<(), Overdraft> {
        let mut payer = self.account(from);
        let has = payer.coins;
        payer.coins = has.checked_sub(coins).ok_or(Overdraft { has, needs: coins })?;
        self.set_account(from, payer);
        let mut payee = self.account(to);
        payee.coins = payee.coins.checked_add(coins).expect("the total coin supply fits in a u64");
        self.set_account(to, payee);
        Ok(())
    }

    /// Notes a change of balances for the accounts' statements.
    pub(crate) fn note(&mut self, movement: Movement) {
        if movement.amount > 0 {
            self.movements.push(movement);
        }
    }

    /// Whether all written rows and events are small enough to be stored.
    pub(crate) fn is_storable(&self) -> bool {
        let fits = |data: &[u8]| size_of::<TransactionId>() + data.len() <= MAX_VALUE;
        self.events.iter().all(|(_, data)| fits(data))
            && self.changes.iter().all(|(key, value)| {
                value.as_ref().is_none_or(|value| key.len() <= MAX_KEY && value.len() <= MAX_VALUE)
            })
    }

    /// Collects all application rows with this key prefix into memory, in ascending order.
    pub fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let found = ReadRows::scan(self, &row_key(prefix));
        found.into_iter().map(|(key, value)| (key[1..].to_vec(), value)).collect()
    }

    /// Sets a row. A key of more than 1,023 bytes, or a value above 256 MiB, refuses the call.
    pub fn put(&mut self, key: &[u8], value: Vec<u8>) {
        self.note_write(key);
        self.changes.insert(row_key(key), Some(value));
    }

    /// Sets a row to the CBOR encoding of `value`.
    ///
    /// # Panics
    /// If the value can't be encoded. This is an application bug, and affects all members alike.
    pub fn write<T: Serialize>(&mut self, key: &[u8], value: &T) {
        let mut bytes = Vec::new();
        ciborium::into_writer(value, &mut bytes).expect("failed to encode the row's value as CBOR");
        self.put(key, bytes);
    }

    /// Removes a row.
    pub fn remove(&mut self, key: &[u8]) {
        // No such row exists, and the store may be unable to take its key.
        if self.params.is_strict && key.len() >= MAX_KEY {
            return;
        }
        self.note_write(key);
        self.changes.insert(row_key(key), None);
    }

    /// Emits an event that can be [queried](crate::Ledger::newest) by its tag, such as the bytes of
    /// an address. Events are not part of the provable state.
    ///
    /// # Panics
    /// If the tag is longer than 64 bytes, or the data can't be encoded. This is an application
    /// bug, and the call is refused.
    pub fn emit<T: Serialize>(&mut self, tag: &[u8], data: &T) {
        assert!(tag.len() <= MAX_TAG, "event tag too long: {} bytes, the limit is 64", tag.len());
        let mut bytes = Vec::new();
        ciborium::into_writer(data, &mut bytes).expect("failed to encode the event as CBOR");
        self.events.push((tag.to_vec(), bytes));
    }

    pub(crate) fn finish(self) -> Effects {
        let time = self.params.is_second_edition.then_some(self.block.time);
        let Self { changes, events, stakes_changed, .. } = self;
        Effects { changes, events, stakes_changed, time }
    }
}

impl std::fmt::Debug for Host<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { caller, block, changes, .. } = self;
        f.debug_struct("Host")
            .field("by", caller)
            .field("moment", block)
            .field("changes", &changes.len())
            .finish_non_exhaustive()
    }
}

/// The error returned when an account's coin balance is insufficient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("insufficient funds: the account has {has} coins, and {needs} are needed")]
pub struct Overdraft {
    /// The account's balance.
    pub has: u64,
    /// The amount required.
    pub needs: u64,
}
