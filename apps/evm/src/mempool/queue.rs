//! The waiting transactions of all senders, by nonce. It has no clock and no tasks.

mod order;
#[cfg(test)]
mod tests;
mod waves;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_consensus::sharing::Census;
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

pub(super) type Outcome = Result<(), Refusal>;

#[derive(Debug)]
struct Entry {
    transaction: Arc<Transaction>,
    /// Its place in the order of arrival.
    arrival: u64,
    since: u64,
    /// Whether it is this node's task to submit it.
    is_ours: bool,
    /// Whether it is on its way to a block.
    is_sent: bool,
    /// Present if a client gave it to this node.
    waiter: Option<oneshot::Sender<Outcome>>,
}

#[derive(Debug, Default)]
struct Sender {
    /// The account's nonce, as last seen. No entry has a lower one.
    next: u64,
    /// The first nonce from `next` on that has no entry.
    gap: u64,
    entries: BTreeMap<u64, Entry>,
    /// The ticks for which the entry at `next` has waited.
    ticks: u8,
}

/// Where a transaction comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// A client of this node.
    Client,
    /// Another node.
    Peer,
    /// The validator that decides between rivals.
    Arbiter,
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

/// Whether `new` offers 10 % more than `old`, in both its fee cap and its tip. A fee cap of
/// zero outbids nothing.
fn outbids(new: &Transaction, old: &Transaction) -> bool {
    let is_enough =
        |new: u128, old: u128| U256::from(new) * U256::from(10) >= U256::from(old) * U256::from(11);
    let new = &new.envelope;
    let old = &old.envelope;
    new.max_fee_per_gas() > 0
        && is_enough(new.max_fee_per_gas(), old.max_fee_per_gas())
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

    /// Whether a transaction waits for an earlier nonce that isn't queued.
    pub(crate) fn is_behind_gap(&self, hash: &B256) -> bool {
        self.by_hash.get(hash).is_some_and(|transaction| {
            self.next_nonce(&transaction.sender) < Some(transaction.envelope.nonce())
        })
    }

    /// Returns the transaction that has the same sender and nonce.
    pub(super) fn rival(&self, transaction: &Transaction) -> Option<&Arc<Transaction>> {
        let entries = &self.senders.get(&transaction.sender)?.entries;
        entries.get(&transaction.envelope.nonce()).map(|entry| &entry.transaction)
    }

    pub(super) fn census(&self, time: u64) -> Census {
        let ready = self.senders.values().flat_map(|sender| sender.entries.range(..sender.gap));
        let oldest = ready.map(|(_, entry)| entry.since).min().unwrap_or(time);
        let mut census = Census::default();
        (census.ready, census.gapped) = self.counts();
        census.bytes = self.bytes;
        census.oldest = Duration::from_millis(time.saturating_sub(oldest));
        census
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
        let entry = self.entry(&transaction).filter(|entry| entry.waiter.is_none());
        let (waiter, outcome) = oneshot::channel();
        entry.ok_or(Refusal::AlreadyKnown)?.waiter = Some(waiter);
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
        let address = transaction.sender;
        let nonce = transaction.envelope.nonce();
        self.advance(address, next);
        self.check(transaction, next, source)?;
        self.remove(address, nonce);
        self.bytes += transaction.raw.len();
        self.by_hash.insert(transaction.hash, Arc::clone(transaction));
        self.arrivals += 1;
        let entry = Entry {
            transaction: Arc::clone(transaction),
            arrival: self.arrivals,
            since,
            is_ours: source == Source::Client,
            is_sent: false,
            waiter: None,
        };
        self.update(address, |sender| {
            sender.next = sender.next.max(next);
            sender.entries.insert(nonce, entry);
        });
        Ok(())
    }

    fn check(&self, transaction: &Transaction, next: u64, source: Source) -> Result<(), Refusal> {
        if self.by_hash.contains_key(&transaction.hash) {
            return Err(Refusal::AlreadyKnown);
        }
        let new = Sender { next, gap: next, ..Sender::default() };
        let sender = self.senders.get(&transaction.sender).unwrap_or(&new);
        let nonce = transaction.envelope.nonce();
        if nonce < sender.next {
            return Err(Refusal::NonceTooLow { next: sender.next, nonce });
        }
        // Other nodes can't take the last quarter from this node's clients.
        let most = |limit: usize| if source == Source::Client { limit } else { limit / 4 * 3 };
        let replaces = |old: &Transaction| {
            outbids(transaction, old) || (source == Source::Arbiter && !outbids(old, transaction))
        };
        let has_room = match sender.entries.get(&nonce) {
            Some(old) if !replaces(&old.transaction) => return Err(Refusal::Underpriced),
            Some(_) => true,
            None if self.by_hash.len() >= most(MAX_TRANSACTIONS) => false,
            None if nonce == sender.gap => true,
            // Those behind a gap may stay long, so they must leave room for the others.
            None => {
                self.gapped < most(MAX_GAPPED)
                    && sender.gapped() < MAX_GAPPED_EACH
                    && self.bytes < most(MAX_BYTES / 2)
            }
        };
        let fits = has_room && self.bytes + transaction.raw.len() <= most(MAX_BYTES);
        if fits { Ok(()) } else { Err(Refusal::PoolFull) }
    }

    fn entry(&mut self, transaction: &Transaction) -> Option<&mut Entry> {
        let entries = &mut self.senders.get_mut(&transaction.sender)?.entries;
        let entry = entries.get_mut(&transaction.envelope.nonce())?;
        (entry.transaction.hash == transaction.hash).then_some(entry)
    }

    /// Records what the group did with a transaction, which may have been replaced meanwhile.
    pub(super) fn settle(&mut self, transaction: &Transaction, outcome: Outcome) {
        let address = transaction.sender;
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
        let queued = self.entry(transaction).map(|entry| entry.waiter.take());
        if queued.is_some() {
            self.take(address, nonce, next);
        }
        for waiter in departed.into_iter().chain(queued.flatten()) {
            // The submitter may have stopped waiting.
            let _ = waiter.send(outcome.clone());
        }
        self.advance(address, next);
    }

    /// Records that an account has reached a nonce, and drops its transactions below that.
    pub(super) fn advance(&mut self, address: Address, next: u64) {
        let Some(sender) = self.senders.get(&address).filter(|sender| sender.next < next) else {
            return;
        };
        let used: Vec<u64> = sender.entries.range(..next).map(|(nonce, _)| *nonce).collect();
        for nonce in used {
            let waiter = self.take(address, nonce, nonce + 1);
            let _ = waiter.map(|waiter| waiter.send(Err(Refusal::NonceTooLow { next, nonce })));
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
            let gapped = sender.entries.range(sender.gap..);
            let old = gapped.filter(|(_, entry)| entry.since + GAPPED_LIFETIME <= time);
            expired.extend(old.map(|(nonce, _)| (*address, *nonce)));
        }
        for (address, nonce) in expired {
            self.remove(address, nonce);
        }
        stuck
    }

    pub(super) fn remove(&mut self, address: Address, nonce: u64) {
        self.take(address, nonce, 0);
    }

    /// Removes an entry. If the account's nonce `next` is above it, no gap opens. Returns its
    /// waiter, unless the group has yet to say what it did with the transaction.
    fn take(
        &mut self,
        address: Address,
        nonce: u64,
        next: u64,
    ) -> Option<oneshot::Sender<Outcome>> {
        self.senders.get(&address)?.entries.get(&nonce)?;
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
        let hash = entry.transaction.hash;
        self.by_hash.remove(&hash);
        self.left.push(hash);
        self.dropped += usize::from(next <= nonce);
        if entry.is_sent {
            self.departed.insert(hash, entry.waiter?);
            return None;
        }
        entry.waiter
    }

    /// Changes a sender, and keeps its gap and the count of gapped transactions right.
    fn update(&mut self, address: Address, change: impl FnOnce(&mut Sender)) {
        let sender = self.senders.entry(address).or_default();
        self.gapped -= sender.gapped();
        let before = sender.next;
        change(sender);
        if sender.next != before {
            sender.ticks = 0;
        }
        sender.find_gap();
        self.gapped += sender.gapped();
        if sender.entries.is_empty() {
            self.senders.remove(&address);
        }
    }
}
