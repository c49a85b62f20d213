//! Building a block: executing its transactions.

use aether_consensus::{Context, State};
use alloy_consensus::Transaction as _;
use alloy_eips::eip2718::Encodable2718 as _;
use alloy_primitives::{Address, B256, map::AddressMap};
use revm::{context::result::ResultAndState, state::EvmState};

use super::{changes::Changes, logs::Logs};
use crate::{
    contracts,
    decision::Decision,
    refusal::Refusal,
    rows::{self, Account, Executed, Head, Position},
    steering::Controls,
    transaction::Transaction,
    vm::{Env, Vm},
};

#[derive(Debug)]
pub(super) struct OpenBlock {
    pub(super) parent: Head,
    /// Whether the block is to be sealed.
    pub(super) is_due: bool,
    /// Whether a transaction has used more gas than was left.
    has_overflowed: bool,
    pub(super) env: Env,
    /// What is to be carried out after its transactions.
    pub(super) decisions: Vec<Decision>,
    pub(super) changes: Changes,
    /// The accounts that its transactions involve, with their latest nonces.
    pub(super) nonces: AddressMap<u64>,
    pub(super) transactions: Vec<Executed>,
    /// The encoded receipts.
    pub(super) receipts: Vec<Vec<u8>>,
    pub(super) gas_used: u64,
    pub(super) logs: Logs,
    /// The controls after this block, if a developer steers the chain.
    pub(super) controls: Option<Controls>,
}

impl OpenBlock {
    pub(super) fn after(vm: &Vm, state: &State<'_>, parent: Head, context: &Context<'_>) -> Self {
        let mut block = Self {
            parent,
            is_due: false,
            has_overflowed: false,
            env: vm.next_env(&vm.state(state), &parent, context.time),
            decisions: Vec::new(),
            changes: Changes::default(),
            nonces: AddressMap::default(),
            transactions: Vec::new(),
            receipts: Vec::new(),
            gas_used: 0,
            logs: Logs::default(),
            controls: None,
        };
        if vm.config.is_dev
            && let Some(controls) = state.read(rows::CONTROLS)
        {
            block.steer(controls, context.time);
        }
        block
    }

    pub(super) fn number(&self) -> u64 {
        self.env.block.number.to()
    }

    /// Executes a transaction as the next of this block. A refusal changes nothing.
    pub(super) fn execute(
        &mut self,
        vm: &Vm,
        transaction: &Transaction,
        state: &mut State<'_>,
    ) -> Result<(), Refusal> {
        let done = self.try_out(vm, transaction, state)?;
        let involved = self.involve(transaction, &done.state);
        self.commit(state, done.state);
        let success = done.result.is_success();
        let gas_used = done.result.tx_gas_used();
        self.gas_used += gas_used;
        let executed = Executed {
            raw: transaction.raw.clone(),
            sender: transaction.sender,
            success,
            gas_used,
            cumulative_gas_used: self.gas_used,
            first_log: self.logs.count,
            logs: if success { done.result.into_logs() } else { Vec::new() },
            involved,
        };
        self.decisions.extend(executed.logs.iter().filter_map(contracts::decision_in));
        self.record(state, &transaction.hash, executed);
        self.is_due = true;
        Ok(())
    }

    /// Returns the result of a transaction, if it fits into this block.
    ///
    /// Under rules version 1 its limit must fit, and later only the gas that it uses. Nobody pays
    /// for one that turns out not to, so after the first of those, limits count again.
    fn try_out(
        &mut self,
        vm: &Vm,
        transaction: &Transaction,
        state: &State<'_>,
    ) -> Result<ResultAndState, Refusal> {
        let asked = transaction.envelope.gas_limit();
        let left = self.env.block.gas_limit - self.gas_used;
        let goes_by_limits = self.env.settings.rules < 2 || self.has_overflowed;
        if goes_by_limits && asked > left && asked <= self.env.block.gas_limit {
            return Err(Refusal::BlockFull);
        }
        let before = self.changes.over(vm.state(state).building_on(self.parent.number));
        let done = self.env.execute(&before, transaction.env())?;
        if done.result.tx_gas_used() > left {
            self.has_overflowed = true;
            return Err(Refusal::BlockFull);
        }
        Ok(done)
    }

    /// Notes the accounts that a transaction involves. Returns them without its sender.
    fn involve(&mut self, transaction: &Transaction, accounts: &EvmState) -> Vec<Address> {
        let mut others = Vec::new();
        for (&address, account) in accounts {
            // Every transaction touches the account that takes the tips.
            let is_called = account.is_touched() && address != self.env.block.beneficiary;
            let is_named =
                address == transaction.sender || transaction.envelope.to() == Some(address);
            if is_called || is_named {
                self.nonces.insert(address, account.info.nonce);
                others.extend((address != transaction.sender).then_some(address));
            }
        }
        others.sort_unstable();
        others
    }

    /// Returns the place of the transaction that is being executed.
    fn position(&self) -> Position {
        Position { number: self.number(), index: self.transactions.len() as u64 }
    }

    /// Adds an executed transaction, and indexes it and its logs.
    fn record(&mut self, state: &mut State<'_>, hash: &B256, executed: Executed) {
        state.put(&rows::transaction_hash_key(hash), alloy_rlp::encode(self.position()));
        let receipt = executed.receipt_with(self.logs.add(&executed.logs));
        self.receipts.push(receipt.encoded_2718());
        self.transactions.push(executed);
    }

    /// Takes a transaction's changes. Each is to another row, so their order doesn't matter.
    fn commit(&mut self, state: &mut State<'_>, accounts: EvmState) {
        for (address, account) in accounts.into_iter().filter(|(_, account)| account.is_touched()) {
            // Only a contract created by the same transaction can be destroyed (EIP-6780), so it
            // has no stored slots.
            if account.is_selfdestructed() {
                self.changes.set_account(address, Account::EMPTY);
                continue;
            }
            if account.is_created() {
                state.put(&rows::creation_key(&address), alloy_rlp::encode(self.position()));
            }
            let info = &account.info;
            if let Some(code) = info.code.as_ref().filter(|code| !code.is_empty())
                && info.code_hash != account.original_info().code_hash
            {
                state.put(&rows::code_key(&info.code_hash), code.original_bytes().into());
            }
            let nonce = info.nonce;
            let balance = info.balance;
            let code_hash = info.code_hash;
            self.changes.set_account(address, Account { nonce, balance, code_hash });
            for (slot, value) in account.changed_storage_slots() {
                self.changes.set_slot(address, *slot, value.present_value);
            }
        }
    }
}
