//! The accounts and slots that a block has changed so far. They become rows when it is sealed.

use std::{collections::BTreeMap, convert::Infallible};

use alloy_primitives::{
    Address, B256, U256,
    map::{AddressMap, U256Map},
};
use revm::{DatabaseRef, bytecode::Bytecode, state::AccountInfo};

use crate::{
    rows::{self, Account},
    vm::{self, StateAt},
};

#[derive(Debug, Default)]
pub(super) struct Changes {
    accounts: AddressMap<Account>,
    slots: AddressMap<U256Map<U256>>,
}

impl Changes {
    pub(super) fn set_account(&mut self, address: Address, account: Account) {
        self.accounts.insert(address, account);
    }

    pub(super) fn set_slot(&mut self, address: Address, slot: U256, word: U256) {
        self.slots.entry(address).or_default().insert(slot, word);
    }

    /// Returns a state with these changes.
    pub(super) const fn over<'a>(&'a self, before: StateAt<'a>) -> Overlay<'a> {
        Overlay { changes: self, before }
    }

    /// Returns the rows in order. An empty value stands for no row.
    pub(super) fn rows(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut all = BTreeMap::new();
        for (address, account) in &self.accounts {
            let value = (*account != Account::EMPTY).then(|| alloy_rlp::encode(account));
            all.insert(rows::account_key(address), value.unwrap_or_default());
        }
        for (address, slots) in &self.slots {
            for (slot, word) in slots {
                all.insert(rows::slot_key(address, *slot), word.to_be_bytes_trimmed_vec());
            }
        }
        all
    }
}

pub(super) struct Overlay<'a> {
    changes: &'a Changes,
    before: StateAt<'a>,
}

impl Overlay<'_> {
    pub(super) fn account(&self, address: &Address) -> Account {
        let changed = self.changes.accounts.get(address).copied();
        changed.unwrap_or_else(|| self.before.account(address))
    }
}

impl DatabaseRef for Overlay<'_> {
    type Error = Infallible;

    fn basic_ref(&self, address: Address) -> Result<Option<AccountInfo>, Infallible> {
        Ok(vm::account_info(self.account(&address)))
    }

    fn storage_ref(&self, address: Address, slot: U256) -> Result<U256, Infallible> {
        let changed = self.changes.slots.get(&address).and_then(|slots| slots.get(&slot));
        Ok(changed.copied().unwrap_or_else(|| self.before.slot(&address, slot)))
    }

    fn code_by_hash_ref(&self, hash: B256) -> Result<Bytecode, Infallible> {
        self.before.code_by_hash_ref(hash)
    }

    fn block_hash_ref(&self, number: u64) -> Result<B256, Infallible> {
        self.before.block_hash_ref(number)
    }
}
