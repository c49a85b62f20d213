//! The limits of a chain's mempool, and who waits for which transaction.

mod order;
#[cfg(test)]
mod tests;
mod waves;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_consensus::sharing::{
    Census,
    nonces::{Account, Conflict, Entry, NonceQueue, Nonced, Source},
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
/// The time after which a transaction behind a gap is dropped.
const GAPPED_LIFETIME: Duration = Duration::from_secs(3 * 3600);

pub(super) type Outcome = Result<(), Refusal>;

#[derive(Debug)]
struct Queued {
    transaction: Arc<Transaction>,
    /// Whether it is on its way to a block.
    is_sent: bool,
    /// Present if a client gave it to this node.
    waiter: Option<oneshot::Sender<Outcome>>,
}

impl Nonced for Queued {
    type Sender = Address;

    fn sender(&self) -> Address {
        self.transaction.sender
    }

    fn nonce(&self) -> u64 {
        self.transaction.envelope.nonce()
    }

    fn size(&self) -> usize {
        self.transaction.raw.len()
    }

    /// Both the fee cap and the tip must be 10 % higher. A fee cap of zero outbids nothing.
    fn outbids(&self, rival: &Self) -> bool {
        let is_enough = |new: u128, old: u128| {
            U256::from(new) * U256::from(10) >= U256::from(old) * U256::from(11)
        };
        let new = &self.transaction.envelope;
        let old = &rival.transaction.envelope;
        new.max_fee_per_gas() > 0
            && is_enough(new.max_fee_per_gas(), old.max_fee_per_gas())
            && is_enough(new.priority_fee_or_price(), old.priority_fee_or_price())
    }
}

/// Times are in milliseconds since 1970.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    waiting: NonceQueue<Queued>,
    by_hash: BTreeMap<B256, Arc<Transaction>>,
    /// The waiters of transactions that left the queue while on their way to a block.
    departed: BTreeMap<B256, oneshot::Sender<Outcome>>,
    /// The transactions that have left, until the mempool has taken note.
    pub(super) left: Vec<B256>,
    /// How many of those left with their nonce unused.
    pub(super) dropped: usize,
    /// The gas that recent transactions have used on average.
    pub(super) typical_gas: u64,
    /// Whether a block takes a transaction whose limit is above the gas that it has left.
    pub(super) fills_by_use: bool,
}

impl Queue {
    pub(crate) fn get(&self, hash: &B256) -> Option<Arc<Transaction>> {
        self.by_hash.get(hash).cloned()
    }

    /// Returns the first nonce that a sender has not queued, if it has queued any.
    pub(crate) fn next_nonce(&self, sender: &Address) -> Option<u64> {
        self.waiting.accounts().get(sender).map(Account::gap)
    }

    /// Returns the numbers of transactions that are ready, and that are behind a gap.
    pub(crate) const fn counts(&self) -> (usize, usize) {
        let totals = self.waiting.totals();
        (totals.ready, totals.gapped)
    }

    /// Returns all transactions, each with whether it is ready.
    pub(crate) fn content(&self) -> Vec<(Arc<Transaction>, bool)> {
        let all = self.waiting.accounts().values().flat_map(|sender| {
            let entries = sender.entries().iter();
            entries.map(|(nonce, entry)| (Arc::clone(&entry.transaction), *nonce < sender.gap()))
        });
        all.collect()
    }

    /// Whether a transaction waits for an earlier nonce that isn't queued.
    pub(crate) fn is_behind_gap(&self, hash: &B256) -> bool {
        self.by_hash.get(hash).is_some_and(|transaction| {
            self.next_nonce(&transaction.sender) < Some(transaction.envelope.nonce())
        })
    }

    /// Returns the transaction that has the same sender and nonce.
    pub(super) fn rival(&self, transaction: &Transaction) -> Option<&Arc<Transaction>> {
        Some(&self.waiting.get(&transaction.sender, transaction.envelope.nonce())?.transaction)
    }

    pub(super) fn census(&self, time: u64) -> Census {
        self.waiting.census(Duration::from_millis(time))
    }

    /// Queues a client's transaction whose sender was seen with the nonce `next`.
    pub(super) fn insert(
        &mut self,
        transaction: Arc<Transaction>,
        next: u64,
        time: u64,
    ) -> Result<oneshot::Receiver<Outcome>, Refusal> {
        match self.add(&transaction, next, time, Source::Client) {
            Ok(()) | Err(Refusal::AlreadyKnown) => {}
            Err(refusal) => return Err(refusal),
        }
        let queued = self.queued(&transaction).filter(|queued| queued.waiter.is_none());
        let (waiter, outcome) = oneshot::channel();
        queued.ok_or(Refusal::AlreadyKnown)?.waiter = Some(waiter);
        Ok(outcome)
    }

    /// Queues a transaction that nobody waits for yet.
    pub(super) fn add(
        &mut self,
        transaction: &Arc<Transaction>,
        next: u64,
        since: u64,
        source: Source,
    ) -> Result<(), Refusal> {
        self.advance(transaction.sender, next);
        let new = Queued { transaction: Arc::clone(transaction), is_sent: false, waiter: None };
        self.check(&new, next, source)?;
        let replaced = self.waiting.add(new, next, source, Duration::from_millis(since));
        self.on_dropped(replaced);
        self.by_hash.insert(transaction.hash, Arc::clone(transaction));
        Ok(())
    }

    fn check(&self, new: &Queued, next: u64, source: Source) -> Result<(), Refusal> {
        if self.by_hash.contains_key(&new.transaction.hash) {
            return Err(Refusal::AlreadyKnown);
        }
        let sender = self.waiting.accounts().get(&new.sender());
        let Census { gapped, bytes, .. } = self.waiting.totals();
        let nonce = new.nonce();
        let most = |limit: usize| source.part_of(limit);
        let has_room = match self.waiting.check(new, next, source) {
            Err(Conflict::Used { next }) => return Err(Refusal::NonceTooLow { next, nonce }),
            Err(Conflict::Rival(_)) => return Err(Refusal::Underpriced),
            Ok(Some(_)) => true,
            Ok(None) if self.by_hash.len() >= most(MAX_TRANSACTIONS) => false,
            Ok(None) if nonce == sender.map_or(next, Account::gap) => true,
            // Those behind a gap may stay long, so they must leave room for the others.
            Ok(None) => {
                gapped < most(MAX_GAPPED)
                    && sender.map_or(0, Account::gapped) < MAX_GAPPED_EACH
                    && bytes < most(MAX_BYTES / 2)
            }
        };
        let fits = has_room && bytes + new.size() <= most(MAX_BYTES);
        if fits { Ok(()) } else { Err(Refusal::PoolFull) }
    }

    fn queued(&mut self, transaction: &Transaction) -> Option<&mut Queued> {
        let queued = self.waiting.get_mut(&transaction.sender, transaction.envelope.nonce())?;
        (queued.transaction.hash == transaction.hash).then_some(queued)
    }

    /// Records what the group did with a transaction, which may have been replaced meanwhile.
    pub(super) fn settle(&mut self, transaction: &Transaction, outcome: Outcome) {
        let nonce = transaction.envelope.nonce();
        let next = match outcome {
            Err(Refusal::BlockFull | Refusal::NonceTooHigh { .. }) => {
                return self.take_back(transaction);
            }
            Err(Refusal::NonceTooLow { next, .. }) => next,
            Err(_) => 0,
            Ok(()) => nonce + 1,
        };
        let departed = self.departed.remove(&transaction.hash);
        let queued = self.queued(transaction).and_then(|queued| queued.waiter.take());
        for waiter in departed.into_iter().chain(queued) {
            // The submitter may have stopped waiting.
            let _ = waiter.send(outcome.clone());
        }
        self.advance(transaction.sender, next);
        if self.queued(transaction).is_some() {
            self.remove(transaction.sender, nonce);
        }
    }

    /// Records that an account has reached a nonce, and drops its transactions below that.
    pub(super) fn advance(&mut self, address: Address, next: u64) {
        for used in self.waiting.advance(&address, next) {
            let refusal = Refusal::NonceTooLow { next, nonce: used.nonce() };
            let _ = self.on_left(used.item).map(|waiter| waiter.send(Err(refusal)));
        }
    }

    /// Drops the transactions that have been behind a gap for too long.
    pub(super) fn expire_gapped(&mut self, time: u64) {
        let now = Duration::from_millis(time);
        let is_over =
            |entry: &Entry<_>, is_gapped| is_gapped && entry.since + GAPPED_LIFETIME <= now;
        let expired = self.waiting.expire(is_over);
        self.on_dropped(expired);
    }

    pub(super) fn remove(&mut self, address: Address, nonce: u64) {
        let removed = self.waiting.remove(&address, nonce);
        self.on_dropped(removed);
    }

    /// Takes note of entries that have left with their nonce unused.
    fn on_dropped(&mut self, entries: impl IntoIterator<Item = Entry<Queued>>) {
        for entry in entries {
            self.dropped += 1;
            self.on_left(entry.item);
        }
    }

    /// Takes note of a transaction that has left. Returns its waiter, unless the group has yet to
    /// say what it did with the transaction.
    fn on_left(&mut self, queued: Queued) -> Option<oneshot::Sender<Outcome>> {
        let hash = queued.transaction.hash;
        self.by_hash.remove(&hash);
        self.left.push(hash);
        if queued.is_sent {
            self.departed.insert(hash, queued.waiter?);
            return None;
        }
        queued.waiter
    }
}
