//! The state after any block, as revm reads it.

use std::convert::Infallible;

use aether_consensus::ReadRows;
use alloy_eips::eip2935::{HISTORY_SERVE_WINDOW, HISTORY_STORAGE_ADDRESS};
use alloy_primitives::{Address, B256, Bytes, U256};
use quick_cache::sync::Cache;
use revm::{DatabaseRef, bytecode::Bytecode, state::AccountInfo};

use crate::rows::{self, Account};

/// Returns the contract and slot in which the next block records the hash of this one (EIP-2935).
pub(crate) fn block_hash_slot(number: u64) -> (Address, U256) {
    (HISTORY_STORAGE_ADDRESS, U256::from(number) % U256::from(HISTORY_SERVE_WINDOW))
}

/// Returns an account as revm takes it, if it exists.
pub(crate) fn account_info(account: Account) -> Option<AccountInfo> {
    let Account { nonce, balance, code_hash } = account;
    let info = || AccountInfo { nonce, balance, code_hash, code: None, ..Default::default() };
    (account != Account::EMPTY).then(info)
}

/// Analyses code, which may be a delegation (EIP-7702).
pub(crate) fn bytecode(code: Bytes) -> Bytecode {
    Bytecode::new_raw_checked(code.clone()).unwrap_or_else(|_| Bytecode::new_legacy(code))
}

/// The accounts and their storage after one block.
#[derive(Clone, Copy)]
pub(crate) struct StateAt<'a> {
    rows: &'a dyn ReadRows,
    /// The block, unless it is the latest.
    past: Option<u64>,
    /// The block whose child is being executed.
    parent: Option<u64>,
    contracts: &'a Cache<B256, Bytecode>,
}

impl<'a> StateAt<'a> {
    pub(super) const fn latest(
        rows: &'a dyn ReadRows,
        contracts: &'a Cache<B256, Bytecode>,
    ) -> Self {
        Self { rows, past: None, parent: None, contracts }
    }

    /// Returns the state after an earlier block, which must not be pruned.
    pub(crate) const fn after(self, number: u64) -> Self {
        Self { past: Some(number), ..self }
    }

    /// Returns the state that the child of a block starts from: the contract of EIP-2935 has that
    /// block's hash, which is written only when the child is sealed.
    pub(crate) const fn building_on(self, number: u64) -> Self {
        Self { parent: Some(number), ..self }
    }

    /// Returns a row's value before its first later change, or else its current value.
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        let changed = self.past.and_then(|number| {
            let prefix = rows::past_values(key);
            let start = rows::numbered(&prefix, number + 1);
            let end = rows::numbered(&prefix, u64::MAX);
            self.rows.range(&start..&end).next()
        });
        match changed {
            Some((_, before)) => Some(before).filter(|value| !value.is_empty()),
            None => self.rows.get(key),
        }
    }

    pub(crate) fn account(&self, address: &Address) -> Account {
        let key = rows::account_key(address);
        self.get(&key).map_or(Account::EMPTY, |value| rows::decode(&key, &value))
    }

    pub(crate) fn slot(&self, address: &Address, slot: U256) -> U256 {
        if let Some(parent) = self.parent
            && *address == HISTORY_STORAGE_ADDRESS
            && slot == block_hash_slot(parent).1
        {
            return rows::block_hash(self.rows, parent).unwrap_or_default().into();
        }
        let value = self.get(&rows::slot_key(address, slot));
        value.and_then(|value| U256::try_from_be_slice(&value)).unwrap_or_default()
    }

    pub(crate) fn code(&self, hash: B256) -> Bytecode {
        if let Some(code) = self.contracts.get(&hash) {
            return code;
        }
        // A miss isn't cached, since it may be a failed read.
        let Some(code) = self.rows.get(&rows::code_key(&hash)) else { return Bytecode::new() };
        let code = bytecode(code.into());
        self.contracts.insert(hash, code.clone());
        code
    }
}

impl DatabaseRef for StateAt<'_> {
    type Error = Infallible;

    fn basic_ref(&self, address: Address) -> Result<Option<AccountInfo>, Infallible> {
        Ok(account_info(self.account(&address)))
    }

    fn code_by_hash_ref(&self, hash: B256) -> Result<Bytecode, Infallible> {
        Ok(self.code(hash))
    }

    fn storage_ref(&self, address: Address, slot: U256) -> Result<U256, Infallible> {
        Ok(self.slot(&address, slot))
    }

    fn block_hash_ref(&self, number: u64) -> Result<B256, Infallible> {
        // The oldest state that a member keeps reaches further back than its headers.
        let recorded = || {
            let (contract, slot) = block_hash_slot(number);
            self.past.map(|_| self.slot(&contract, slot).into())
        };
        Ok(rows::block_hash(self.rows, number).or_else(recorded).unwrap_or_default())
    }
}
