//! What a block changes after its transactions: it pays out the fees, and carries out decisions.

use aether_consensus::State;
use alloy_primitives::{Address, U256, keccak256};

use super::block::OpenBlock;
use crate::{
    contracts::{
        self, EARLIER_RULES_SLOT, GOVERNANCE, GOVERNOR_SLOT, NEXT_BLOCK_SLOT, NEXT_RULES_SLOT,
    },
    decision::Decision,
    rows::{self, Account},
    settings::{list_slot, word_of},
    vm::Vm,
};

impl OpenBlock {
    pub(super) fn settle(&mut self, vm: &Vm, state: &mut State<'_>) {
        let mut settings = self.env.settings;
        // revm has paid it the tips.
        if let Some(recipient) = settings.fee_recipient {
            let fees = U256::from(self.gas_used) * U256::from(self.env.block.basefee);
            self.credit(vm, state, recipient, fees);
        }
        if self.decisions.is_empty() {
            return;
        }
        state.put(rows::DECIDED, alloy_rlp::encode(self.number()));
        if settings.rules < 2 || self.number() == vm.config.first_block {
            self.replace_contract(vm, state);
        }
        // Under rules version 1, the only decision is to leave them.
        if settings.rules < 2 {
            settings.rules = 2;
            settings.since = self.number() + 1;
        }
        for decision in std::mem::take(&mut self.decisions) {
            match decision {
                Decision::Allow(right, account, is_allowed) => {
                    self.store(list_slot(right, account), U256::from(is_allowed));
                }
                Decision::Mint(account, wei) => self.credit(vm, state, account, wei),
                Decision::Governor(account) => self.store(GOVERNOR_SLOT, word_of(account)),
                Decision::Rules(version) => {
                    self.store(EARLIER_RULES_SLOT, U256::from(settings.rules));
                    self.store(NEXT_RULES_SLOT, U256::from(version));
                    self.move_upgrade(U256::from(self.number() + 1));
                }
                other => settings = settings.with(other),
            }
        }
        for (slot, word) in settings.slots() {
            self.store(slot, word);
        }
    }

    /// Sets the block from which the scheduled rules apply.
    pub(super) fn move_upgrade(&mut self, from: U256) {
        self.store(NEXT_BLOCK_SLOT, from);
    }

    fn store(&mut self, slot: U256, word: U256) {
        self.changes.set_slot(GOVERNANCE, slot, word);
    }

    fn credit(&mut self, vm: &Vm, state: &State<'_>, address: Address, wei: U256) {
        let mut account = self.changes.over(vm.state(state)).account(&address);
        account.balance = account.balance.saturating_add(wei);
        self.changes.set_account(address, account);
    }

    /// Gives the governance contract the code of rules version 2.
    fn replace_contract(&mut self, vm: &Vm, state: &mut State<'_>) {
        let code = contracts::consortium();
        let code_hash = keccak256(&code);
        state.put(&rows::code_key(&code_hash), code.into());
        let account = self.changes.over(vm.state(state)).account(&GOVERNANCE);
        self.changes.set_account(GOVERNANCE, Account { code_hash, ..account });
    }
}
