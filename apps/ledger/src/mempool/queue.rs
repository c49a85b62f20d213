//! The mempool's priority queue.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_consensus::sharing::Census;
use aether_ledger_client::{Address, Transaction, TransactionId};

use super::Bounds;
use crate::error::MempoolError;

/// The fee increase that a replacement transaction must exceed, in percent.
const PRICE_BUMP: u128 = 10;

/// The ticks without progress after which any member submits an account's transactions.
const TAKEOVER_TICKS: u8 = 3;

/// Where a transaction comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// A client of this member, or this member has taken it over.
    Own,
    /// Another member.
    Peer,
    /// The validator that decides between rivals.
    Arbiter,
}

/// A queued transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) id: TransactionId,
    pub(super) transaction: Transaction,
    pub(super) sender: Address,
    pub(super) len: usize,
    pub(super) source: Source,
    /// The arrival time and arrival sequence number.
    since: Duration,
    order: u64,
}

impl Entry {
    pub(super) fn new(id: TransactionId, transaction: Transaction) -> Self {
        let (sender, len) = (transaction.sender(), transaction.encode().len());
        Self { id, transaction, sender, len, source: Source::Own, since: Duration::ZERO, order: 0 }
    }

    fn outbids(&self, rival: &Self) -> bool {
        self.price() > rival.price() + rival.price() * PRICE_BUMP / 100
    }

    fn replaces(&self, rival: &Self) -> bool {
        self.outbids(rival) || (self.source == Source::Arbiter && !rival.outbids(self))
    }

    /// Returns the fee per byte, as a fixed-point number.
    fn price(&self) -> u128 {
        (u128::from(self.transaction.fee) << 32) / u128::try_from(self.len).unwrap_or(u128::MAX)
    }
}

/// A sort key: price, arrival order and sender.
type Rank = (u128, Reverse<u64>, Address);

/// One account's transactions, by nonce.
#[derive(Debug, Default)]
struct AccountQueue {
    /// The next nonce to submit.
    next: u64,
    waiting: BTreeMap<u64, Entry>,
    /// The total size of the queued transactions.
    bytes: usize,
    /// The number of transactions submitted to the group and not yet resolved.
    in_flight: usize,
    /// Whether an in-flight transaction was requeued for a retry. The account's later in-flight
    /// transactions will be requeued too, so nothing is submitted until all of them have been.
    is_draining: bool,
    /// The ticks for which another member has not submitted the next transaction.
    ticks: u8,
}

impl AccountQueue {
    fn insert(&mut self, entry: Entry) -> Option<Entry> {
        self.bytes += entry.len;
        let replaced = self.waiting.insert(entry.transaction.nonce, entry);
        self.bytes -= replaced.as_ref().map_or(0, |entry| entry.len);
        replaced
    }

    fn remove(&mut self, nonce: u64) -> Option<Entry> {
        let entry = self.waiting.remove(&nonce)?;
        self.bytes -= entry.len;
        Some(entry)
    }

    /// Removes and returns all entries that match the predicate.
    fn remove_all(&mut self, is_leaving: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        let leaving = self.waiting.iter().filter(|(_, entry)| is_leaving(entry));
        let leaving: Vec<u64> = leaving.map(|(nonce, _)| *nonce).collect();
        leaving.into_iter().filter_map(|nonce| self.remove(nonce)).collect()
    }

    fn is_stuck(&self) -> bool {
        (!self.waiting.is_empty() && !self.waiting.contains_key(&self.next))
            || self.left_to_others().is_some()
    }

    /// Returns the next transaction, if another member is to submit it. The member that took an
    /// account's next nonce from a client submits it, with all that follow it.
    fn left_to_others(&self) -> Option<&Entry> {
        self.waiting
            .get(&self.next)
            .filter(|first| first.source != Source::Own && self.in_flight == 0)
    }

    fn rank(entry: &Entry) -> Rank {
        (entry.price(), Reverse(entry.order), entry.sender)
    }

    /// Records that a transaction is no longer in flight.
    fn complete_one(&mut self) {
        self.in_flight -= 1;
        self.is_draining &= self.in_flight > 0;
    }

    /// Returns the rank of the first transaction, if it is ready: no nonce is missing before it.
    fn head(&self) -> Option<Rank> {
        let is_due = !self.is_draining && self.left_to_others().is_none();
        self.waiting.get(&self.next).filter(|_| is_due).map(Self::rank)
    }

    /// Returns the rank of the last transaction, the only one that no other depends on.
    fn tail(&self) -> Option<Rank> {
        self.waiting.last_key_value().map(|(_, entry)| Self::rank(entry))
    }
}

/// A member's queued transactions. Each account's transactions are submitted in nonce order. Among
/// accounts, the one whose next transaction pays the highest fee per byte goes first.
///
/// An account's cached nonce may be stale, since other members submit too. The account is then
/// [stuck](Self::stuck) until its nonce is [updated](Self::update_nonce).
#[derive(Debug)]
pub(super) struct Queue {
    bounds: Bounds,
    accounts: BTreeMap<Address, AccountQueue>,
    heads: BTreeSet<Rank>,
    tails: BTreeSet<Rank>,
    len: usize,
    bytes: usize,
    count: u64,
}

impl Queue {
    pub(super) fn new(bounds: Bounds) -> Self {
        let (heads, tails) = (BTreeSet::new(), BTreeSet::new());
        Self { bounds, accounts: BTreeMap::new(), heads, tails, len: 0, bytes: 0, count: 0 }
    }

    /// Modifies an account's queue, keeping the indexes and totals consistent.
    fn change<T>(&mut self, sender: &Address, change: impl FnOnce(&mut AccountQueue) -> T) -> T {
        let mut account = self.accounts.remove(sender).unwrap_or_default();
        (self.len, self.bytes) = (self.len - account.waiting.len(), self.bytes - account.bytes);
        account.head().map(|rank| self.heads.remove(&rank));
        account.tail().map(|rank| self.tails.remove(&rank));
        let changed = change(&mut account);
        (self.len, self.bytes) = (self.len + account.waiting.len(), self.bytes + account.bytes);
        self.heads.extend(account.head());
        self.tails.extend(account.tail());
        if !account.waiting.is_empty() || account.in_flight > 0 {
            self.accounts.insert(*sender, account);
        }
        changed
    }

    /// Queues a transaction at `now`, given its account's next nonce. Returns the transactions that
    /// it evicts or replaces.
    ///
    /// # Errors
    /// Other transactions pay more, or the account has too many queued.
    pub(super) fn add(
        &mut self,
        mut entry: Entry,
        next: u64,
        now: Duration,
    ) -> Result<Vec<Entry>, MempoolError> {
        (entry.since, entry.order) = (now, self.count);
        self.count += 1;
        let (sender, nonce) = (entry.sender, entry.transaction.nonce);
        let account = self.accounts.get(&sender);
        if account.is_some_and(|account| nonce < account.next) {
            return Err(MempoolError::Going { nonce });
        }
        match account.and_then(|account| account.waiting.get(&nonce)) {
            Some(rival) if !entry.replaces(rival) => {
                return Err(MempoolError::Taken { nonce, fee: rival.transaction.fee });
            }
            None if account.is_some_and(|account| account.waiting.len() >= self.bounds.each) => {
                return Err(MempoolError::Many { most: self.bounds.each });
            }
            _ => {}
        }
        let mut evicted = self.evict_for(&entry)?;
        evicted.extend(self.change(&sender, |account| {
            if account.waiting.is_empty() && account.in_flight == 0 {
                account.next = next;
            }
            account.insert(entry)
        }));
        Ok(evicted)
    }

    /// Evicts the cheapest transactions to make room for `entry`, provided that all of them pay
    /// less than `entry`.
    fn evict_for(&mut self, entry: &Entry) -> Result<Vec<Entry>, MempoolError> {
        let (mut len, mut bytes) = (self.len + 1, self.bytes + entry.len);
        let account = self.accounts.get(&entry.sender);
        if let Some(replaced) = account.and_then(|it| it.waiting.get(&entry.transaction.nonce)) {
            (len, bytes) = (len - 1, bytes - replaced.len);
        }
        if entry.source != Source::Own {
            // Other members evict nothing, and leave the last quarter to this member's clients.
            let fits = |wanted: usize, has: usize, most: usize| wanted <= has.max(most - most / 4);
            let fits = fits(len, self.len, self.bounds.count)
                && fits(bytes, self.bytes, self.bounds.bytes);
            return if fits { Ok(Vec::new()) } else { Err(MempoolError::Full) };
        }
        let mut leaving = Vec::new();
        let is_full = |len, bytes| len > self.bounds.count || bytes > self.bounds.bytes;
        for (price, _, address) in &self.tails {
            // Never evict transactions of the same account: they must be executed before `entry`.
            if !is_full(len, bytes) || *price >= entry.price() || *address == entry.sender {
                break;
            }
            let last = self.accounts[address].waiting.last_key_value();
            let (nonce, last) =
                last.expect("an account in the eviction order has queued transactions");
            (len, bytes) = (len - 1, bytes - last.len);
            leaving.push((*address, *nonce));
        }
        if is_full(len, bytes) {
            return Err(MempoolError::Full);
        }
        let leave = |(address, nonce)| self.change(&address, |account| account.remove(nonce));
        Ok(leaving.into_iter().filter_map(leave).collect())
    }

    /// Takes the next transaction, if it has at most `most` bytes. It is then in flight until it is
    /// [finalized](Self::on_finalized) or [fails](Self::on_failed).
    pub(super) fn take(&mut self, most: usize) -> Option<Entry> {
        let (_, _, sender) = *self.heads.last()?;
        let account = &self.accounts[&sender];
        let (nonce, len) = (account.next, account.waiting[&account.next].len);
        let taken = (len <= most).then(|| {
            self.change(&sender, |account| {
                (account.next, account.in_flight) = (nonce + 1, account.in_flight + 1);
                account.remove(nonce)
            })
        });
        taken.flatten()
    }

    /// Records that an in-flight transaction is final.
    pub(super) fn on_finalized(&mut self, sender: &Address) {
        self.change(sender, AccountQueue::complete_one);
    }

    /// Frees the nonce of a failed in-flight transaction, and requeues the transaction if `retry`
    /// is set. If it can't be requeued because another transaction has replaced it in the meantime,
    /// it is returned.
    pub(super) fn on_failed(&mut self, entry: Entry, retry: bool) -> Option<Entry> {
        let (sender, nonce) = (entry.sender, entry.transaction.nonce);
        self.change(&sender, |account| {
            account.next = account.next.min(nonce);
            account.is_draining |= retry;
            account.complete_one();
            match account.waiting.contains_key(&nonce) {
                true => Some(entry).filter(|_| retry),
                false if retry => account.insert(entry),
                false => None,
            }
        })
    }

    /// Returns the accounts whose queued transactions are all behind a nonce gap, or are left to
    /// another member.
    pub(super) fn stuck(&self) -> Vec<Address> {
        let stuck = self.accounts.iter().filter(|(_, account)| account.is_stuck());
        stuck.map(|(address, _)| *address).collect()
    }

    /// Whether an account is [stuck](Self::stuck).
    pub(super) fn is_stuck(&self, sender: &Address) -> bool {
        self.accounts.get(sender).is_some_and(AccountQueue::is_stuck)
    }

    pub(super) fn get(&self, sender: &Address, nonce: u64) -> Option<&Entry> {
        self.accounts.get(sender)?.waiting.get(&nonce)
    }

    pub(super) fn remove(&mut self, sender: &Address, nonce: u64) {
        self.change(sender, |account| account.remove(nonce));
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.accounts.values().flat_map(|account| account.waiting.values())
    }

    /// Whether a nonce waits for the one before it, and that one is missing or `is_slow`.
    pub(super) fn is_held_up(
        &self,
        sender: &Address,
        nonce: u64,
        is_slow: impl FnOnce(&Entry) -> bool,
    ) -> bool {
        let account = self.accounts.get(sender).filter(|account| nonce > account.next);
        account.is_some_and(|account| account.waiting.get(&(nonce - 1)).is_none_or(is_slow))
    }

    /// Returns an account's next transaction, if another member is to submit it.
    pub(super) fn left_to_others(&self, sender: &Address) -> Option<&Entry> {
        self.accounts.get(sender)?.left_to_others()
    }

    /// Takes over the accounts that other members leave waiting.
    pub(super) fn on_tick(&mut self) {
        let waiting = self.accounts.values().filter_map(AccountQueue::left_to_others);
        for sender in waiting.map(|entry| entry.sender).collect::<Vec<_>>() {
            self.change(&sender, |account| {
                account.ticks = (account.ticks + 1) % TAKEOVER_TICKS;
                if account.ticks == 0 {
                    account.waiting.values_mut().for_each(|entry| entry.source = Source::Own);
                }
            });
        }
    }

    /// Counts the queued transactions, and those that are `sent`.
    pub(super) fn census<'a>(
        &'a self,
        sent: impl Iterator<Item = &'a Entry>,
        now: Duration,
    ) -> Census {
        let queued = self.accounts.values().flat_map(|account| {
            let entries = account.waiting.iter().zip(0..);
            entries.map(|((nonce, entry), turn)| (entry, *nonce <= account.next + turn))
        });
        let mut census = Census::default();
        for (entry, is_ready) in sent.map(|entry| (entry, true)).chain(queued) {
            census.bytes += entry.len;
            if is_ready {
                census.ready += 1;
                census.oldest = census.oldest.max(now.saturating_sub(entry.since));
            } else {
                census.gapped += 1;
            }
        }
        census
    }

    /// Raises an account's next nonce to `next`. Returns the transactions that became stale.
    pub(super) fn update_nonce(&mut self, sender: &Address, next: u64) -> Vec<Entry> {
        self.change(sender, |account| {
            if account.next < next {
                account.next = next;
                account.ticks = 0;
            }
            account.remove_all(|entry| entry.transaction.nonce < next)
        })
    }

    /// Removes and returns the transactions that have expired at block time `time`, or arrived
    /// before `oldest`.
    pub(super) fn expire(&mut self, time: u64, oldest: Duration) -> Vec<Entry> {
        let is_over = |entry: &Entry| {
            let expires = entry.transaction.expires;
            (expires != 0 && expires < time) || entry.since < oldest
        };
        let lines = self.accounts.iter();
        let over = lines.filter(|(_, account)| account.waiting.values().any(is_over));
        let over: Vec<Address> = over.map(|(address, _)| *address).collect();
        over.iter()
            .flat_map(|address| self.change(address, |account| account.remove_all(is_over)))
            .collect()
    }
}

#[cfg(test)]
mod tests;
