//! Which transactions this node submits next.
//!
//! The node that took a sender's next nonce from a client submits it, with all that follow it. The
//! other nodes wait a few ticks, and then take over.

use std::{cmp::Reverse, collections::BinaryHeap, sync::Arc};

use alloy_consensus::Transaction as _;
use alloy_primitives::Address;

use super::{Entry, Queue, Sender};
use crate::transaction::Transaction;

/// The maximum size of a wave, which leaves room for framing in a block of the group.
const MAX_WAVE_BYTES: usize = 448 << 10;
/// The gas of a plain transfer.
const LEAST_GAS: u64 = 21_000;
/// The ticks without progress after which any node submits a sender's transactions.
pub(super) const TAKEOVER_TICKS: u8 = 3;
/// The same while the group is at work on a block, which probably has them.
pub(super) const BUSY_TAKEOVER_TICKS: u8 = 60;

impl Sender {
    fn first(&self) -> Option<&Entry> {
        self.entries.get(&self.next)
    }
}

impl Queue {
    /// Returns the gas that a transaction will probably use. Its limit says little about that.
    pub(crate) fn expected_gas(&self, transaction: &Transaction) -> u64 {
        transaction.envelope.gas_limit().min(self.typical_gas.max(LEAST_GAS))
    }

    /// Returns ready transactions that are expected to fit in a block. Senders take turns, oldest
    /// first. A sender that has transactions on their way is left out, which keeps nonces in order.
    pub(crate) fn wave(&self, mut gas: u64) -> Vec<Arc<Transaction>> {
        let candidate = |address: Address, turn: u64| {
            let sender = &self.senders[&address];
            let entry = sender.entries.get(&(sender.next + turn)).filter(|entry| !entry.is_sent)?;
            (turn > 0 || entry.is_ours).then_some(Reverse((turn, entry.arrival, address)))
        };
        let firsts = self.senders.keys().filter_map(|address| candidate(*address, 0));
        let mut candidates: BinaryHeap<_> = firsts.collect();
        let mut wave = Vec::new();
        let mut bytes = 0;
        while let Some(Reverse((turn, _, address))) = candidates.pop() {
            let sender = &self.senders[&address];
            let transaction = &sender.entries[&(sender.next + turn)].transaction;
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
            if let Some(entry) = self.entry(transaction) {
                entry.is_sent = true;
            }
        }
    }

    /// Records that a transaction has to be sent again.
    pub(crate) fn take_back(&mut self, transaction: &Transaction) {
        self.departed.remove(&transaction.hash);
        if let Some(entry) = self.entry(transaction) {
            entry.is_sent = false;
        }
    }

    /// Returns the senders, with or without those whose nonces a wave is about to report.
    pub(crate) fn senders(&self, with_sent: bool) -> Vec<Address> {
        let is_sent = |sender: &Sender| sender.first().is_some_and(|entry| entry.is_sent);
        let wanted = self.senders.iter().filter(|(_, sender)| with_sent || !is_sent(sender));
        wanted.map(|(address, _)| *address).collect()
    }

    /// Returns a sender's next transaction, if another node is to submit it.
    pub(crate) fn left_to_others(&self, address: &Address) -> Option<Arc<Transaction>> {
        let first = self.senders.get(address)?.first()?;
        (!first.is_ours && !first.is_sent).then(|| Arc::clone(&first.transaction))
    }

    /// Takes over the senders that make no progress. Returns the transactions that clients gave to
    /// this node, and that are of such a sender or behind a gap.
    pub(crate) fn on_tick(&mut self, is_group_busy: bool) -> Vec<Arc<Transaction>> {
        let takeover = if is_group_busy { BUSY_TAKEOVER_TICKS } else { TAKEOVER_TICKS };
        let mut slow = Vec::new();
        for sender in self.senders.values_mut() {
            sender.ticks =
                if sender.gap > sender.next { sender.ticks.saturating_add(1) } else { 0 };
            let from = if sender.ticks >= TAKEOVER_TICKS { sender.next } else { sender.gap };
            for (nonce, entry) in sender.entries.range_mut(from..) {
                entry.is_ours |= *nonce < sender.gap && sender.ticks >= takeover;
                slow.extend(entry.waiter.is_some().then(|| Arc::clone(&entry.transaction)));
            }
        }
        slow
    }
}
