//! Which transactions this node submits next.
//!
//! Senders take turns, oldest first, and a wave has as many transactions as a block is expected to
//! hold. That goes by the gas that recent transactions have used, so a generous gas limit takes no
//! room.

use std::{cmp::Reverse, collections::BinaryHeap, sync::Arc};

use aether_consensus::sharing::nonces::{Account, TAKEOVER_TICKS};
use alloy_consensus::Transaction as _;
use alloy_primitives::Address;

use super::{Queue, Queued};
use crate::transaction::Transaction;

/// The maximum size of a wave, which leaves room for framing in a block of the group.
const MAX_WAVE_BYTES: usize = 448 << 10;
/// The gas of a plain transfer.
const LEAST_GAS: u64 = 21_000;
/// The ticks before a takeover while the group is at work on a block, which probably has the
/// sender's transactions.
pub(super) const BUSY_TAKEOVER_TICKS: u8 = 60;

impl Queue {
    /// Returns the gas that a transaction will probably use. Its limit says little about that.
    pub(crate) fn expected_gas(&self, transaction: &Transaction) -> u64 {
        transaction.envelope.gas_limit().min(self.typical_gas.max(LEAST_GAS))
    }

    /// Returns ready transactions that are expected to fit in a block. Senders take turns, oldest
    /// first. A sender that has transactions on their way is left out, which keeps nonces in order.
    pub(crate) fn wave(&self, mut gas: u64) -> Vec<Arc<Transaction>> {
        let senders = self.waiting.accounts();
        let at = |address, turn| self.waiting.get(&address, senders[&address].next() + turn);
        let candidate = |address: Address, turn: u64| {
            let entry = at(address, turn).filter(|entry| !entry.is_sent)?;
            (turn > 0 || entry.is_ours).then_some(Reverse((turn, entry.arrival, address)))
        };
        let firsts = senders.keys().filter_map(|address| candidate(*address, 0));
        let mut candidates: BinaryHeap<_> = firsts.collect();
        let mut wave = Vec::new();
        let mut bytes = 0;
        while let Some(Reverse((turn, _, address))) = candidates.pop() {
            let transaction = &at(address, turn).expect("a candidate is queued").transaction;
            let expected = self.expected_gas(transaction);
            let needed =
                if self.fills_by_use { expected } else { transaction.envelope.gas_limit() };
            // One that fits no block any more must be sent too, to be refused.
            if wave.is_empty() || (needed <= gas && bytes + transaction.raw.len() <= MAX_WAVE_BYTES)
            {
                gas = gas.saturating_sub(expected);
                bytes += transaction.raw.len();
                wave.push(Arc::clone(transaction));
                candidates.extend(candidate(address, turn + 1));
            }
        }
        wave
    }

    /// Records that transactions are on their way. They stay queued until they are settled.
    pub(crate) fn on_sent(&mut self, wave: &[Arc<Transaction>]) {
        for transaction in wave {
            if let Some(queued) = self.queued(transaction) {
                queued.is_sent = true;
            }
        }
    }

    /// Records that a transaction has to be sent again.
    pub(crate) fn take_back(&mut self, transaction: &Transaction) {
        self.departed.remove(&transaction.hash);
        if let Some(queued) = self.queued(transaction) {
            queued.is_sent = false;
        }
    }

    /// Returns the senders, with or without those whose nonces a wave is about to report.
    pub(crate) fn senders(&self, with_sent: bool) -> Vec<Address> {
        let is_sent = |sender: &Account<Queued>| sender.first().is_some_and(|first| first.is_sent);
        let senders = self.waiting.accounts().iter();
        let wanted = senders.filter(|(_, sender)| with_sent || !is_sent(sender));
        wanted.map(|(address, _)| *address).collect()
    }

    /// Returns a sender's next transaction, if another node is to submit it.
    pub(crate) fn left_to_others(&self, address: &Address) -> Option<Arc<Transaction>> {
        let first = self.waiting.accounts().get(address)?.first()?;
        (!first.is_ours && !first.is_sent).then(|| Arc::clone(&first.transaction))
    }

    /// Takes over the senders that make no progress. Returns the transactions that clients gave to
    /// this node, and that are of such a sender or behind a gap.
    pub(crate) fn on_tick(&mut self, is_group_busy: bool) -> Vec<Arc<Transaction>> {
        self.waiting.on_tick(if is_group_busy { BUSY_TAKEOVER_TICKS } else { TAKEOVER_TICKS });
        let slow = self.waiting.accounts().values().flat_map(|sender| {
            sender.entries().range(if sender.is_slow() { sender.next() } else { sender.gap() }..)
        });
        let own = slow.filter(|(_, entry)| entry.waiter.is_some());
        own.map(|(_, entry)| Arc::clone(&entry.transaction)).collect()
    }
}
