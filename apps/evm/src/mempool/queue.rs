//! The waiting transactions of all senders, by nonce. It has no clock and no tasks.

#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
    sync::Arc,
};

use alloy_consensus::Transaction as _;
use alloy_primitives::{Address, B256, U256};
use tokio::sync::oneshot;

use crate::{refusal::Refusal, transaction::Transaction};

const MAX_TRANSACTIONS: usize = 16_384;
const MAX_BYTES: usize = 32 << 20;
/// The maximum number of transactions behind a gap: of all senders, and of one.
const MAX_GAPPED: usize = 4096;
const MAX_GAPPED_EACH: usize = 1024;
/// The milliseconds after which a transaction behind a gap is dropped.
const GAPPED_LIFETIME: u64 = 3 * 3_600_000;
/// The maximum size of a wave, which leaves room for framing in a block of the group.
const MAX_WAVE_BYTES: usize = 448 << 10;

pub(super) type Outcome = Result<(), Refusal>;

#[derive(Debug)]
struct Entry {
    transaction: Arc<Transaction>,
    /// Its place in the order of arrival.
    arrival: u64,
    expires: u64,
    outcome: oneshot::Sender<Outcome>,
}

#[derive(Debug, Default)]
struct Sender {
    /// The account's nonce, as last seen. No entry has a lower one.
    next: u64,
    /// The first nonce from `next` on that has no entry.
    gap: u64,
    entries: BTreeMap<u64, Entry>,
}

impl Sender {
    fn gapped(&self) -> usize {
        self.entries.len() - usize::try_from(self.gap - self.next).expect("each has an entry")
    }

    fn find_gap(&mut self) {
        self.gap = self.gap.max(self.next);
        while self.entries.contains_key(&self.gap) {
            self.gap += 1;
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    senders: BTreeMap<Address, Sender>,
    by_hash: BTreeMap<B256, Arc<Transaction>>,
    bytes: usize,
    gapped: usize,
    arrivals: u64,
}

/// Whether `new` offers 10 % more than `old`, in both its fee cap and its tip. Where gas is free,
/// that is nothing.
fn outbids(new: &Transaction, old: &Transaction) -> bool {
    let is_enough =
        |new: u128, old: u128| U256::from(new) * U256::from(10) >= U256::from(old) * U256::from(11);
    let new = &new.envelope;
    let old = &old.envelope;
    is_enough(new.max_fee_per_gas(), old.max_fee_per_gas())
        && is_enough(new.priority_fee_or_price(), old.priority_fee_or_price())
}

impl Queue {
    pub(crate) fn get(&self, hash: &B256) -> Option<Arc<Transaction>> {
        self.by_hash.get(hash).cloned()
    }

    /// Returns the first nonce that a sender has not queued, if it has queued any.
    pub(crate) fn next_nonce(&self, sender: &Address) -> Option<u64> {
        self.senders.get(sender).map(|sender| sender.gap)
    }

    /// Returns the numbers of transactions that are ready, and that are behind a gap.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.by_hash.len() - self.gapped, self.gapped)
    }

    /// Returns all transactions, each with whether it is ready.
    pub(crate) fn content(&self) -> Vec<(Arc<Transaction>, bool)> {
        let all = self.senders.values().flat_map(|sender| {
            let entries = sender.entries.iter();
            entries.map(|(nonce, entry)| (Arc::clone(&entry.transaction), *nonce < sender.gap))
        });
        all.collect()
    }

    /// Queues a transaction whose sender was seen with the nonce `next`.
    pub(super) fn insert(
        &mut self,
        transaction: Arc<Transaction>,
        next: u64,
        time: u64,
    ) -> Result<oneshot::Receiver<Outcome>, Refusal> {
        let address = transaction.sender;
        let nonce = transaction.envelope.nonce();
        self.advance(address, next);
        self.check(&transaction, next)?;
        self.remove(address, nonce);
        self.bytes += transaction.raw.len();
        self.by_hash.insert(transaction.hash, Arc::clone(&transaction));
        self.arrivals += 1;
        let (outcome, receiver) = oneshot::channel();
        let expires = time + GAPPED_LIFETIME;
        let entry = Entry { transaction, arrival: self.arrivals, expires, outcome };
        self.update(address, |sender| {
            sender.next = sender.next.max(next);
            sender.entries.insert(nonce, entry);
        });
        Ok(receiver)
    }

    fn check(&self, transaction: &Transaction, next: u64) -> Result<(), Refusal> {
        if self.by_hash.contains_key(&transaction.hash) {
            return Err(Refusal::AlreadyKnown);
        }
        let new = Sender { next, gap: next, entries: BTreeMap::new() };
        let sender = self.senders.get(&transaction.sender).unwrap_or(&new);
        let nonce = transaction.envelope.nonce();
        if nonce < sender.next {
            return Err(Refusal::NonceTooLow { next: sender.next, nonce });
        }
        let has_room = match sender.entries.get(&nonce) {
            Some(old) if !outbids(transaction, &old.transaction) => {
                return Err(Refusal::Underpriced);
            }
            Some(_) => true,
            None if self.by_hash.len() >= MAX_TRANSACTIONS => false,
            None if nonce == sender.gap => true,
            // Those behind a gap may stay long, so they must leave room for the others.
            None => {
                self.gapped < MAX_GAPPED
                    && sender.gapped() < MAX_GAPPED_EACH
                    && self.bytes < MAX_BYTES / 2
            }
        };
        let fits = has_room && self.bytes + transaction.raw.len() <= MAX_BYTES;
        if fits { Ok(()) } else { Err(Refusal::PoolFull) }
    }

    /// Returns the oldest ready transactions that fit in a block. They stay queued until they are
    /// [settled](Self::settle).
    pub(super) fn wave(&self, mut gas: u64) -> Vec<Arc<Transaction>> {
        let candidate = |address: Address, nonce: u64| {
            let entry = self.senders[&address].entries.get(&nonce)?;
            Some(Reverse((entry.arrival, address, nonce)))
        };
        let firsts = self.senders.iter().filter_map(|(key, sender)| candidate(*key, sender.next));
        let mut candidates: BinaryHeap<_> = firsts.collect();
        let mut wave = Vec::new();
        let mut bytes = 0;
        while let Some(Reverse((_, address, nonce))) = candidates.pop() {
            let transaction = &self.senders[&address].entries[&nonce].transaction;
            bytes += transaction.raw.len();
            match gas.checked_sub(transaction.envelope.gas_limit()) {
                Some(left) if bytes <= MAX_WAVE_BYTES => gas = left,
                _ => break,
            }
            wave.push(Arc::clone(transaction));
            candidates.extend(candidate(address, nonce + 1));
        }
        wave
    }

    /// Records what the group did with a transaction, which may have been replaced meanwhile.
    pub(super) fn settle(&mut self, transaction: &Transaction, outcome: Outcome) {
        let address = transaction.sender;
        let nonce = transaction.envelope.nonce();
        let next = match outcome {
            Err(Refusal::BlockFull | Refusal::NonceTooHigh { .. }) => return,
            Err(Refusal::NonceTooLow { next, .. }) => next,
            Err(_) => 0,
            Ok(()) => nonce + 1,
        };
        if self.by_hash.contains_key(&transaction.hash) {
            let entry = self.take(address, nonce, next);
            // The submitter may have stopped waiting.
            let _ = entry.map(|entry| entry.outcome.send(outcome));
        }
        self.advance(address, next);
    }

    /// Records that an account has reached a nonce, and drops its transactions below that.
    pub(super) fn advance(&mut self, address: Address, next: u64) {
        let Some(sender) = self.senders.get(&address) else { return };
        let used: Vec<u64> = sender.entries.range(..next).map(|(nonce, _)| *nonce).collect();
        for nonce in used {
            let entry = self.take(address, nonce, nonce + 1);
            let _ =
                entry.map(|entry| entry.outcome.send(Err(Refusal::NonceTooLow { next, nonce })));
        }
        self.update(address, |sender| sender.next = sender.next.max(next));
    }

    /// Drops the transactions that have been behind a gap for too long. Returns the senders that
    /// have nothing ready.
    pub(super) fn expire_gapped(&mut self, time: u64) -> Vec<Address> {
        if self.gapped == 0 {
            return Vec::new();
        }
        let mut stuck = Vec::new();
        let mut expired = Vec::new();
        for (address, sender) in &self.senders {
            stuck.extend((sender.gap == sender.next).then_some(*address));
            let old = sender.entries.range(sender.gap..).filter(|(_, entry)| entry.expires <= time);
            expired.extend(old.map(|(nonce, _)| (*address, *nonce)));
        }
        for (address, nonce) in expired {
            self.remove(address, nonce);
        }
        stuck
    }

    fn remove(&mut self, address: Address, nonce: u64) {
        self.take(address, nonce, 0);
    }

    /// Removes an entry. If the account's nonce `next` is above it, no gap opens.
    fn take(&mut self, address: Address, nonce: u64, next: u64) -> Option<Entry> {
        let mut taken = None;
        self.update(address, |sender| {
            taken = sender.entries.remove(&nonce);
            let is_first = sender.entries.range(..nonce).next().is_none();
            if is_first && next > nonce {
                sender.next = sender.next.max(nonce + 1);
            } else {
                sender.gap = sender.gap.min(nonce);
            }
        });
        let entry = taken?;
        self.bytes -= entry.transaction.raw.len();
        self.by_hash.remove(&entry.transaction.hash);
        Some(entry)
    }

    /// Changes a sender, and keeps its gap and the count of gapped transactions right.
    fn update(&mut self, address: Address, change: impl FnOnce(&mut Sender)) {
        let sender = self.senders.entry(address).or_default();
        self.gapped -= sender.gapped();
        change(sender);
        sender.find_gap();
        self.gapped += sender.gapped();
        if sender.entries.is_empty() {
            self.senders.remove(&address);
        }
    }
}
