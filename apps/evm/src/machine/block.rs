//! Building a block: executing its transactions, and sealing its header.

use aether_consensus::{Context, State};
use alloy_consensus::{EMPTY_OMMER_ROOT_HASH, EMPTY_ROOT_HASH, Header, Transaction as _};
use alloy_eips::{eip2718::Encodable2718 as _, eip7685::EMPTY_REQUESTS_HASH};
use alloy_primitives::{Address, B256, U256, keccak256, map::AddressMap};
use alloy_trie::root::ordered_trie_root_encoded;
use revm::{context::BlockEnv, state::EvmState};

use super::{changes::Changes, history, logs::Logs};
use crate::{
    contracts,
    refusal::Refusal,
    rows::{self, Account, Executed, Head, Position},
    transaction::Transaction,
    vm::{self, Vm},
};

#[derive(Debug)]
pub(super) struct OpenBlock {
    pub(super) parent: Head,
    /// Whether the block is to be sealed.
    pub(super) is_due: bool,
    env: BlockEnv,
    changes: Changes,
    /// The accounts that its transactions involve, with their latest nonces.
    nonces: AddressMap<u64>,
    transactions: Vec<Executed>,
    /// The encoded receipts.
    receipts: Vec<Vec<u8>>,
    gas_used: u64,
    logs: Logs,
}

impl OpenBlock {
    pub(super) fn after(vm: &Vm, parent: Head, context: &Context<'_>) -> Self {
        Self {
            parent,
            is_due: false,
            env: vm.next_block(&parent, context.time),
            changes: Changes::default(),
            nonces: AddressMap::default(),
            transactions: Vec::new(),
            receipts: Vec::new(),
            gas_used: 0,
            logs: Logs::default(),
        }
    }

    /// Writes block 0.
    pub(super) fn genesis(vm: &Vm, context: &Context<'_>, state: &mut State<'_>) -> Head {
        // Starting from the group's id gives every chain its own hashes.
        let state_root = B256::from(state.group().as_hash().as_bytes());
        let mut block = Self::after(vm, Head { state_root, ..Head::default() }, context);
        block.env.number = U256::ZERO;
        for (&address, &balance) in &vm.config.accounts {
            block.changes.set_account(address, Account { balance, ..Account::EMPTY });
        }
        for (address, code) in contracts::all() {
            let balance = vm.config.accounts.get(&address).copied().unwrap_or_default();
            let code_hash = keccak256(&code);
            state.put(&rows::code_key(&code_hash), code.into());
            block.changes.set_account(address, Account { nonce: 1, balance, code_hash });
        }
        let governor = vm.config.governor.unwrap_or_default().into_word().into();
        block.changes.set_slot(contracts::GOVERNANCE, contracts::GOVERNOR_SLOT, governor);
        block.seal(vm, context, state)
    }

    /// Sets the block from which the scheduled rules apply.
    pub(super) fn move_upgrade(&mut self, from: U256) {
        self.changes.set_slot(contracts::GOVERNANCE, contracts::NEXT_BLOCK_SLOT, from);
    }

    fn number(&self) -> u64 {
        self.env.number.to()
    }

    /// Executes a transaction as the next of this block. A refusal changes nothing.
    pub(super) fn execute(
        &mut self,
        vm: &Vm,
        transaction: &Transaction,
        state: &mut State<'_>,
    ) -> Result<(), Refusal> {
        let gas_limit = transaction.envelope.gas_limit();
        if gas_limit <= self.env.gas_limit && gas_limit > self.env.gas_limit - self.gas_used {
            return Err(Refusal::BlockFull);
        }
        let before = self.changes.over(vm.state(state).building_on(self.parent.number));
        let done = vm::execute(&vm.cfg, &self.env, &before, transaction.env())?;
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
        self.record(state, &transaction.hash, executed);
        self.is_due = true;
        Ok(())
    }

    /// Notes the accounts that a transaction involves. Returns them without its sender.
    fn involve(&mut self, transaction: &Transaction, accounts: &EvmState) -> Vec<Address> {
        let mut others = Vec::new();
        for (&address, account) in accounts {
            // Every transaction touches the account that takes the tips.
            let is_called = account.is_touched() && address != self.env.beneficiary;
            if is_called || transaction.envelope.to() == Some(address) {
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

    /// Writes the block and its changes, and makes it the head.
    pub(super) fn seal(mut self, vm: &Vm, context: &Context<'_>, state: &mut State<'_>) -> Head {
        let number = self.number();
        let (contract, slot) = vm::block_hash_slot(self.parent.number);
        self.changes.set_slot(contract, slot, self.parent.hash.into());
        let (written, state_root) =
            history::write(state, number, &self.parent.state_root, self.changes.rows());
        rows::write_transactions(state, number, &self.transactions);
        self.logs.write_index(state, number);
        let header = alloy_rlp::encode(self.header(state_root, context.height));
        let hash = keccak256(&header);
        state.put(&rows::header_key(number), header);
        state.put(&rows::block_hash_key(&hash), alloy_rlp::encode(number));
        for (address, nonce) in &self.nonces {
            let key = rows::numbered(&rows::blocks_involving(address), number);
            state.put(&key, alloy_rlp::encode(nonce));
        }
        let expired = self.env.timestamp.to::<u64>().saturating_sub(vm.config.history.as_secs());
        let is_empty = self.transactions.is_empty();
        let head = Head {
            number,
            hash,
            state_root,
            time: context.time.max(self.parent.time),
            empty_blocks: if is_empty { self.parent.empty_blocks + 1 } else { 0 },
            oldest_state: history::prune(state, self.parent.oldest_state, expired, written),
        };
        state.put(rows::HEAD, alloy_rlp::encode(head));
        head
    }

    fn header(&self, state_root: B256, height: u64) -> Header {
        let transactions: Vec<_> = self.transactions.iter().map(|one| &one.raw).collect();
        Header {
            parent_hash: self.parent.hash,
            ommers_hash: EMPTY_OMMER_ROOT_HASH,
            beneficiary: self.env.beneficiary,
            state_root,
            transactions_root: ordered_trie_root_encoded(&transactions),
            receipts_root: ordered_trie_root_encoded(&self.receipts),
            logs_bloom: self.logs.bloom,
            number: self.number(),
            gas_limit: self.env.gas_limit,
            gas_used: self.gas_used,
            timestamp: self.env.timestamp.to(),
            extra_data: height.to_be_bytes().into(),
            mix_hash: self.env.prevrandao.unwrap_or_default(),
            base_fee_per_gas: Some(self.env.basefee),
            withdrawals_root: Some(EMPTY_ROOT_HASH),
            blob_gas_used: Some(0),
            excess_blob_gas: Some(0),
            parent_beacon_block_root: Some(B256::ZERO),
            requests_hash: Some(EMPTY_REQUESTS_HASH),
            ..Header::default()
        }
    }
}
