//! The order in which a developer's chain mines the transactions that it was told to keep.

use std::{cmp::Reverse, collections::BinaryHeap, sync::Arc};

use alloy_consensus::Transaction as _;
use alloy_primitives::Address;

use super::Queue;
use crate::transaction::Transaction;

/// The most bytes that are offered to one block.
const MAX_BYTES: usize = 2 << 20;

impl Queue {
    pub(crate) fn by_arrival(&self) -> impl Iterator<Item = &Arc<Transaction>> {
        let mut all: Vec<_> = self.waiting.entries().collect();
        all.sort_by_key(|entry| entry.arrival);
        all.into_iter().map(|entry| &entry.transaction)
    }

    /// Returns ready transactions as Hardhat orders them: by tip, and then by arrival.
    pub(crate) fn by_priority(&self, base_fee: u64) -> Vec<Arc<Transaction>> {
        let candidate = |address: Address, nonce: u64| {
            let entry = self.waiting.get(&address, nonce)?;
            let tip = entry.transaction.envelope.effective_tip_per_gas(base_fee);
            Some((tip, Reverse(entry.arrival), address, nonce))
        };
        let senders = self.waiting.accounts();
        let firsts = senders.iter().filter_map(|(address, one)| candidate(*address, one.next()));
        let mut candidates: BinaryHeap<_> = firsts.collect();
        let mut ordered = Vec::new();
        let mut bytes = 0;
        while let Some((_, _, address, nonce)) = candidates.pop().filter(|_| bytes < MAX_BYTES) {
            let transaction = &senders[&address].entries()[&nonce].transaction;
            bytes += transaction.raw.len();
            ordered.push(Arc::clone(transaction));
            candidates.extend(candidate(address, nonce + 1));
        }
        ordered
    }
}
