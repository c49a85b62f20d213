//! Sealing a block: writing its changes, its transactions and its header.

use aether_consensus::{Context, State};
use alloy_consensus::{EMPTY_OMMER_ROOT_HASH, EMPTY_ROOT_HASH, Header};
use alloy_eips::eip7685::EMPTY_REQUESTS_HASH;
use alloy_primitives::{B256, U256, keccak256};
use alloy_trie::root::ordered_trie_root_encoded;

use super::{block::OpenBlock, history::History};
use crate::{
    contracts,
    decision::Decision,
    import, log_index,
    rows::{self, Account, Head},
    vm::{self, Vm},
};

impl OpenBlock {
    /// Writes the first block. All later numbers and times follow from its own.
    pub(super) fn genesis(vm: &Vm, context: &Context<'_>, state: &mut State<'_>) -> Head {
        // Starting from the group's id gives every chain its own hashes.
        let state_root = B256::from(state.group().as_hash().as_bytes());
        let number = vm.config.first_block;
        let time = vm.config.first_time * 1000;
        let parent = Head { number, state_root, time, oldest_state: number, ..Head::default() };
        let mut block = Self::after(vm, state, parent, context);
        block.env.block.number = U256::from(number);
        for (&address, &balance) in &vm.config.accounts {
            let account = import::merged(state, &address, Account { balance, ..Account::EMPTY });
            block.changes.set_account(address, account);
        }
        for (address, code) in contracts::all() {
            let balance = vm.config.accounts.get(&address).copied().unwrap_or_default();
            let code_hash = keccak256(&code);
            state.put(&rows::code_key(&code_hash), code.into());
            let account = import::merged(state, &address, Account { nonce: 1, balance, code_hash });
            block.changes.set_account(address, account);
        }
        let governor = vm.config.governor.unwrap_or_default().into_word().into();
        block.changes.set_slot(contracts::GOVERNANCE, contracts::GOVERNOR_SLOT, governor);
        if vm.config.rules >= 2 {
            block.decisions.push(Decision::Rules(vm.config.rules));
            block.decisions.extend(&vm.config.decisions);
        }
        block.seal(vm, context, state)
    }

    /// Writes the block and its changes, and makes it the head.
    pub(super) fn seal(mut self, vm: &Vm, context: &Context<'_>, state: &mut State<'_>) -> Head {
        self.settle(vm, state);
        let number = self.number();
        let (contract, slot) = vm::block_hash_slot(self.parent.number);
        self.changes.set_slot(contract, slot, self.parent.hash.into());
        let timestamp: u64 = self.env.block.timestamp.to();
        let mut time = context.time.max(self.parent.time);
        if let Some(controls) = &self.controls {
            state.write(rows::CONTROLS, controls);
            time = timestamp * 1000;
        }
        // Nothing expires on a steered chain, whose snapshots must outlast any jump in time.
        let present = if self.controls.is_some() { 0 } else { timestamp };
        let mut history = History::new(vm, number, present);
        let state_root = history.overwrite(state, &self.parent.state_root, self.changes.rows());
        history.rows.extend(rows::transaction_rows(number, &self.transactions));
        history.rows.extend(self.logs.index(number));
        history.own_rows = log_index::rows_of(number, &self.transactions);
        let header = alloy_rlp::encode(self.header(state_root, context.height));
        let hash = keccak256(&header);
        state.put(&rows::header_key(number), header);
        state.put(&rows::block_hash_key(&hash), alloy_rlp::encode(number));
        for (address, nonce) in &self.nonces {
            let key = rows::numbered(&rows::blocks_involving(address), number);
            history.rows.push((key, alloy_rlp::encode(nonce)));
        }
        // A developer's chain goes back to earlier blocks, so execution needs its history.
        let is_local = self.env.settings.rules >= 2 && !vm.config.is_dev;
        let is_empty = self.transactions.is_empty();
        let head = Head {
            number,
            hash,
            state_root,
            time,
            empty_blocks: if is_empty { self.parent.empty_blocks + 1 } else { 0 },
            oldest_state: history.store(vm, state, &self.parent, is_local),
        };
        state.put(rows::HEAD, alloy_rlp::encode(head));
        log_index::advance(&mut state.local(), vm.config.first_block, &self.parent, &head);
        head
    }

    fn header(&self, state_root: B256, height: u64) -> Header {
        let transactions: Vec<_> = self.transactions.iter().map(|one| &one.raw).collect();
        Header {
            parent_hash: self.parent.hash,
            ommers_hash: EMPTY_OMMER_ROOT_HASH,
            beneficiary: self.env.block.beneficiary,
            state_root,
            transactions_root: ordered_trie_root_encoded(&transactions),
            receipts_root: ordered_trie_root_encoded(&self.receipts),
            logs_bloom: self.logs.bloom,
            number: self.number(),
            gas_limit: self.env.block.gas_limit,
            gas_used: self.gas_used,
            timestamp: self.env.block.timestamp.to(),
            extra_data: height.to_be_bytes().into(),
            mix_hash: self.env.block.prevrandao.unwrap_or_default(),
            base_fee_per_gas: Some(self.env.block.basefee),
            withdrawals_root: Some(EMPTY_ROOT_HASH),
            blob_gas_used: Some(0),
            excess_blob_gas: Some(0),
            parent_beacon_block_root: Some(B256::ZERO),
            requests_hash: Some(EMPTY_REQUESTS_HASH),
            ..Header::default()
        }
    }
}
