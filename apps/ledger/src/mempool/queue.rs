//! The limits of a ledger's mempool, and the order in which it submits transactions.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_consensus::sharing::{
    Census,
    nonces::{self, Account, Conflict, NonceQueue, Nonced, Source, TAKEOVER_TICKS},
};
use aether_ledger_client::{Address, Transaction, TransactionId};

use super::Bounds;
use crate::error::MempoolError;

/// The fee increase that a replacement transaction must exceed, in percent.
const PRICE_BUMP: u128 = 10;

/// A transaction whose signatures are verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Verified {
    pub(super) id: TransactionId,
    pub(super) transaction: Transaction,
    pub(super) sender: Address,
    pub(super) len: usize,
}

pub(super) type Entry = nonces::Entry<Verified>;

impl Verified {
    pub(super) fn new(id: TransactionId, transaction: Transaction) -> Self {
        Self { id, sender: transaction.sender(), len: transaction.encode().len(), transaction }
    }

    /// Returns the fee per byte, as a fixed-point number.
    fn price(&self) -> u128 {
        (u128::from(self.transaction.fee) << 32) / u128::try_from(self.len).unwrap_or(u128::MAX)
    }
}

impl Nonced for Verified {
    type Sender = Address;

    fn sender(&self) -> Address {
        self.sender
    }

    fn nonce(&self) -> u64 {
        self.transaction.nonce
    }

    fn size(&self) -> usize {
        self.len
    }

    fn outbids(&self, rival: &Self) -> bool {
        self.price() > rival.price() + rival.price() * PRICE_BUMP / 100
    }
}

/// A sort key: price, arrival order and sender.
type Rank = (u128, Reverse<u64>, Address);

/// At most one transaction of each account, cheapest first.
#[derive(Debug, Default)]
struct Ranking {
    sorted: BTreeSet<Rank>,
    ranks: BTreeMap<Address, Rank>,
}

impl Ranking {
    fn set(&mut self, sender: Address, entry: Option<&Entry>) {
        if let Some(old) = self.ranks.remove(&sender) {
            self.sorted.remove(&old);
        }
        if let Some(entry) = entry {
            let rank = (entry.price(), Reverse(entry.arrival), sender);
            self.ranks.insert(sender, rank);
            self.sorted.insert(rank);
        }
    }
}

/// An account's transactions that are submitted to the group, and not yet resolved.
#[derive(Debug, Default)]
struct InFlight {
    count: usize,
    /// The next nonce to submit.
    next: u64,
    /// Whether one was requeued for a retry. The later ones will be requeued too, so nothing is
    /// submitted until all of them have been.
    is_draining: bool,
}

/// A member's queued transactions. Among accounts, the one whose next transaction pays the highest
/// fee per byte goes first. The nonce of a transaction that is in flight counts as used.
///
/// An account's cached nonce may be stale, since other members submit too. The account is then
/// [stuck](Self::stuck) until its nonce is [updated](Self::update_nonce).
#[derive(Debug)]
pub(super) struct Queue {
    bounds: Bounds,
    waiting: NonceQueue<Verified>,
    in_flight: BTreeMap<Address, InFlight>,
    /// The transactions that this member may submit now.
    heads: Ranking,
    /// The last transaction of each account, which no other depends on.
    tails: Ranking,
}

impl Queue {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self {
            bounds,
            waiting: NonceQueue::default(),
            in_flight: BTreeMap::new(),
            heads: Ranking::default(),
            tails: Ranking::default(),
        }
    }

    fn account(&self, sender: &Address) -> Option<&Account<Verified>> {
        self.waiting.accounts().get(sender)
    }

    /// Updates the rankings after an account has changed.
    fn rank(&mut self, sender: Address) {
        let account = self.waiting.accounts().get(&sender);
        let is_draining = self.in_flight.get(&sender).map(|in_flight| in_flight.is_draining);
        let is_due = |first: &&Entry| is_draining.map_or(first.is_ours, |is_draining| !is_draining);
        self.heads.set(sender, account.and_then(Account::first).filter(is_due));
        self.tails.set(sender, account.and_then(|account| account.entries().values().next_back()));
    }

    /// Queues a transaction, given its account's next nonce. Returns the transactions that it
    /// evicts or replaces.
    ///
    /// # Errors
    /// Other transactions pay more, or the account has too many queued.
    pub(super) fn add(
        &mut self,
        new: Verified,
        next: u64,
        source: Source,
        since: Duration,
    ) -> Result<Vec<Entry>, MempoolError> {
        let sender = new.sender;
        let nonce = new.nonce();
        let next = self.in_flight.get(&sender).map_or(next, |in_flight| in_flight.next);
        let rival = self.waiting.check(&new, next, source).map_err(|conflict| match conflict {
            Conflict::Used { .. } => MempoolError::Going { nonce },
            Conflict::Rival(rival) => MempoolError::Taken { nonce, fee: rival.transaction.fee },
        })?;
        let queued = self.account(&sender).map_or(0, |account| account.entries().len());
        if rival.is_none() && queued >= self.bounds.each.max(1) {
            return Err(MempoolError::Many { most: self.bounds.each });
        }
        let evicted = self.to_evict(&new, rival, source)?.into_iter();
        let mut left = Vec::from_iter(evicted.filter_map(|(other, at)| self.remove(&other, at)));
        left.extend(self.waiting.add(new, next, source, since));
        self.rank(sender);
        Ok(left)
    }

    /// Returns the cheapest transactions that make room for a new one, provided that all of them
    /// pay less.
    fn to_evict(
        &self,
        new: &Verified,
        rival: Option<&Verified>,
        source: Source,
    ) -> Result<Vec<(Address, u64)>, MempoolError> {
        let totals = self.waiting.totals();
        let queued = totals.ready + totals.gapped;
        let mut count = queued + usize::from(rival.is_none());
        let mut bytes = totals.bytes + new.len - rival.map_or(0, |rival| rival.len);
        if source != Source::Client {
            // Other members evict nothing.
            let fits = count <= queued.max(source.part_of(self.bounds.count))
                && bytes <= totals.bytes.max(source.part_of(self.bounds.bytes));
            return if fits { Ok(Vec::new()) } else { Err(MempoolError::Full) };
        }
        let mut leaving = Vec::new();
        let is_full = |count, bytes| count > self.bounds.count || bytes > self.bounds.bytes;
        for (price, _, address) in &self.tails.sorted {
            // Never evict transactions of the same account: they must be executed before this one.
            if !is_full(count, bytes) || *price >= new.price() || *address == new.sender {
                break;
            }
            let last = self.waiting.accounts()[address].entries().last_key_value();
            let (nonce, last) = last.expect("an account has queued transactions");
            count -= 1;
            bytes -= last.len;
            leaving.push((*address, *nonce));
        }
        if is_full(count, bytes) { Err(MempoolError::Full) } else { Ok(leaving) }
    }

    /// Takes the next transaction, if it has at most `most` bytes. It is then in flight until it is
    /// [finalized](Self::on_finalized) or [fails](Self::on_failed).
    pub(super) fn take(&mut self, most: usize) -> Option<Entry> {
        let (_, _, sender) = *self.heads.sorted.last()?;
        let next = self.account(&sender)?.first().filter(|first| first.len <= most)?.nonce() + 1;
        self.in_flight.entry(sender).or_default().count += 1;
        self.update_nonce(&sender, next).pop()
    }

    /// Records that an in-flight transaction is final.
    pub(super) fn on_finalized(&mut self, sender: &Address) {
        let in_flight = self.in_flight.get_mut(sender).expect("the transaction was taken");
        in_flight.count -= 1;
        if in_flight.count == 0 {
            self.in_flight.remove(sender);
        }
        self.rank(*sender);
    }

    /// Frees the nonce of a failed in-flight transaction, and requeues the transaction if `retry`
    /// is set. If it can't be requeued because another transaction has replaced it in the meantime,
    /// it is returned.
    pub(super) fn on_failed(&mut self, entry: Entry, retry: bool) -> Option<Entry> {
        let sender = entry.sender;
        let in_flight = self.in_flight.get_mut(&sender).expect("the transaction was taken");
        in_flight.next = in_flight.next.min(entry.nonce());
        in_flight.is_draining |= retry;
        self.waiting.rewind(&sender, in_flight.next);
        let replaced = match self.waiting.get(&sender, entry.nonce()) {
            _ if !retry => None,
            Some(_) => Some(entry),
            None => self.waiting.put_back(entry, in_flight.next),
        };
        self.on_finalized(&sender);
        replaced
    }

    /// Returns the accounts whose queued transactions are all behind a nonce gap, or are left to
    /// another member.
    pub(super) fn stuck(&self) -> Vec<Address> {
        self.waiting.accounts().keys().filter(|sender| self.is_stuck(sender)).copied().collect()
    }

    /// Whether an account is [stuck](Self::stuck).
    pub(super) fn is_stuck(&self, sender: &Address) -> bool {
        self.account(sender).is_some_and(|account| account.first().is_none())
            || self.left_to_others(sender).is_some()
    }

    pub(super) const fn waiting(&self) -> &NonceQueue<Verified> {
        &self.waiting
    }

    pub(super) fn remove(&mut self, sender: &Address, nonce: u64) -> Option<Entry> {
        let removed = self.waiting.remove(sender, nonce);
        self.rank(*sender);
        removed
    }

    /// Whether a nonce waits for the one before it, and that one is missing or `is_slow`.
    pub(super) fn is_held_up(
        &self,
        sender: &Address,
        nonce: u64,
        is_slow: impl FnOnce(&Entry) -> bool,
    ) -> bool {
        let account = self.account(sender).filter(|account| nonce > account.next());
        account.is_some_and(|account| account.entries().get(&(nonce - 1)).is_none_or(is_slow))
    }

    /// Returns an account's next transaction, if another member is to submit it.
    pub(super) fn left_to_others(&self, sender: &Address) -> Option<&Entry> {
        let first = self.account(sender)?.first()?;
        (!first.is_ours && !self.in_flight.contains_key(sender)).then_some(first)
    }

    /// Takes over the accounts that other members leave waiting.
    pub(super) fn on_tick(&mut self) {
        for sender in self.waiting.on_tick(TAKEOVER_TICKS) {
            self.rank(sender);
        }
    }

    /// Counts the queued transactions, and those that are `sent`.
    pub(super) fn census<'a>(
        &self,
        sent: impl Iterator<Item = &'a Entry>,
        now: Duration,
    ) -> Census {
        let mut census = self.waiting.census(now);
        for entry in sent {
            census.bytes += entry.len;
            census.ready += 1;
            census.oldest = census.oldest.max(now.saturating_sub(entry.since));
        }
        census
    }

    /// Raises an account's next nonce to `next`. Returns the transactions that became stale.
    pub(super) fn update_nonce(&mut self, sender: &Address, next: u64) -> Vec<Entry> {
        if let Some(in_flight) = self.in_flight.get_mut(sender) {
            in_flight.next = in_flight.next.max(next);
        }
        let stale = self.waiting.advance(sender, next);
        self.rank(*sender);
        stale
    }

    /// Removes and returns the transactions that have expired at block time `time`, or arrived
    /// before `oldest`.
    pub(super) fn expire(&mut self, time: u64, oldest: Duration) -> Vec<Entry> {
        let over = self.waiting.expire(|entry, _| {
            let expires = entry.transaction.expires;
            (expires != 0 && expires < time) || entry.since < oldest
        });
        over.iter().for_each(|entry| self.rank(entry.sender));
        over
    }
}

#[cfg(test)]
mod tests;
