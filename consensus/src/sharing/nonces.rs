//! The transactions that wait in a mempool, by sender and nonce. It has no clock and no tasks.
//!
//! This decides what all members must agree on to show their clients one mempool: which of two
//! rivals stays, and which member submits a sender's transactions. The member that took a sender's
//! next nonce from a client submits it, with all that follow it. The others wait a few ticks, and
//! then take over. Each mempool adds its own limits, and the order in which senders take turns.
//!
//! When one nonce is sent to two members:
//!
//! - The same transaction takes effect once. If it comes again later, a chain answers
//!   `already known` or `nonce too low`, and a ledger answers with its status.
//! - Of two transactions that are ready, the first in a block wins, and the other is refused.
//! - Of two behind a gap, of which neither outbids the other, the first reachable validator keeps
//!   the one that it saw first. All members follow it, and the other is refused.
//! - A replacement usually loses against an original that is on its way to a block, which includes
//!   one that waits for a quorum.
//!
//! The others take over after about two seconds, or later while a block is slow.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, ops::Deref, time::Duration};

use super::{Census, Offer};

/// The ticks without progress after which any member submits a sender's transactions.
pub const TAKEOVER_TICKS: u8 = 3;

/// What the queue needs to know of a transaction.
pub trait Nonced {
    type Sender: Copy + Ord + std::fmt::Debug;

    fn sender(&self) -> Self::Sender;
    fn nonce(&self) -> u64;
    /// Returns the length of its encoding.
    fn size(&self) -> usize;
    /// Whether it pays enough more to replace a transaction with the same nonce.
    fn outbids(&self, rival: &Self) -> bool;
}

/// Where a transaction comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A client of this member.
    Client,
    /// Another member.
    Peer,
    /// The validator that decides between rivals.
    Arbiter,
}

impl Source {
    pub const fn of(offer: &Offer) -> Self {
        match offer {
            Offer { is_own: true, .. } => Self::Client,
            Offer { prevails: true, .. } => Self::Arbiter,
            _ => Self::Peer,
        }
    }

    /// Returns how much of a limit this source may fill. The last quarter is for clients.
    pub const fn part_of(self, limit: usize) -> usize {
        if matches!(self, Self::Client) { limit } else { limit - limit / 4 }
    }
}

/// Why a transaction can't have its nonce.
#[derive(Debug, PartialEq, Eq)]
pub enum Conflict<'a, T> {
    /// The sender has got as far as this nonce.
    Used { next: u64 },
    /// This transaction keeps the nonce.
    Rival(&'a T),
}

/// A transaction in the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry<T> {
    pub item: T,
    /// Its place in the order of arrival.
    pub arrival: u64,
    /// When it arrived at the first member.
    pub since: Duration,
    /// Whether it is this member's task to submit it.
    pub is_ours: bool,
}

impl<T> Deref for Entry<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.item
    }
}

/// The transactions of a sender that has any. Those from its next nonce up to its first missing
/// one are *ready*, and the others are *gapped*.
#[derive(Debug)]
pub struct Account<T> {
    next: u64,
    gap: u64,
    entries: BTreeMap<u64, Entry<T>>,
    /// The ticks for which the entry at `next` has waited.
    ticks: u8,
}

impl<T> Account<T> {
    /// Returns the sender's next nonce, as last seen. No entry has a lower one.
    pub const fn next(&self) -> u64 {
        self.next
    }

    /// Returns the first nonce from the next one on that has no entry.
    pub const fn gap(&self) -> u64 {
        self.gap
    }

    pub const fn entries(&self) -> &BTreeMap<u64, Entry<T>> {
        &self.entries
    }

    /// Returns the entry with the next nonce.
    pub fn first(&self) -> Option<&Entry<T>> {
        self.entries.get(&self.next)
    }

    pub fn gapped(&self) -> usize {
        self.entries.len() - usize::try_from(self.gap - self.next).expect("each has an entry")
    }

    /// Whether ready entries have waited so long that other members should have them too.
    pub const fn is_slow(&self) -> bool {
        self.ticks >= TAKEOVER_TICKS
    }
}

/// The waiting transactions of all senders.
#[derive(Debug)]
pub struct NonceQueue<T: Nonced> {
    accounts: BTreeMap<T::Sender, Account<T>>,
    count: usize,
    gapped: usize,
    bytes: usize,
    arrivals: u64,
}

impl<T: Nonced> Default for NonceQueue<T> {
    fn default() -> Self {
        Self { accounts: BTreeMap::new(), count: 0, gapped: 0, bytes: 0, arrivals: 0 }
    }
}

impl<T: Nonced> NonceQueue<T> {
    /// Returns the numbers and the size of the entries, without their age.
    pub const fn totals(&self) -> Census {
        let Self { count, gapped, bytes, .. } = *self;
        Census { ready: count - gapped, gapped, bytes, oldest: Duration::ZERO }
    }

    /// Returns the totals with the age of the oldest ready entry, which takes a pass over all.
    pub fn census(&self, now: Duration) -> Census {
        let ready = self.accounts.values().flat_map(|account| account.entries.range(..account.gap));
        let since = ready.map(|(_, entry)| entry.since).min().unwrap_or(now);
        Census { oldest: now.saturating_sub(since), ..self.totals() }
    }

    pub const fn accounts(&self) -> &BTreeMap<T::Sender, Account<T>> {
        &self.accounts
    }

    pub fn entries(&self) -> impl Iterator<Item = &Entry<T>> {
        self.accounts.values().flat_map(|account| account.entries.values())
    }

    pub fn get(&self, sender: &T::Sender, nonce: u64) -> Option<&Entry<T>> {
        self.accounts.get(sender)?.entries.get(&nonce)
    }

    /// Returns a transaction, whose sender, nonce and size must stay as they are.
    pub fn get_mut(&mut self, sender: &T::Sender, nonce: u64) -> Option<&mut T> {
        Some(&mut self.accounts.get_mut(sender)?.entries.get_mut(&nonce)?.item)
    }

    /// Checks that a transaction may have its nonce, and returns the one that it would replace.
    /// `next` is the sender's next nonce, and counts only if the sender has nothing queued.
    ///
    /// # Errors
    /// The nonce is used, or a rival keeps it.
    pub fn check(&self, new: &T, next: u64, source: Source) -> Result<Option<&T>, Conflict<'_, T>> {
        let next = self.accounts.get(&new.sender()).map_or(next, Account::next);
        if new.nonce() < next {
            return Err(Conflict::Used { next });
        }
        let Some(rival) = self.get(&new.sender(), new.nonce()) else { return Ok(None) };
        let replaces = new.outbids(rival) || (source == Source::Arbiter && !rival.outbids(new));
        if replaces { Ok(Some(rival)) } else { Err(Conflict::Rival(rival)) }
    }

    /// Queues a transaction that has passed the [check](Self::check). Returns the replaced one.
    pub fn add(&mut self, item: T, next: u64, source: Source, since: Duration) -> Option<Entry<T>> {
        self.arrivals += 1;
        let is_ours = source == Source::Client;
        self.put_back(Entry { item, arrival: self.arrivals, since, is_ours }, next)
    }

    /// Like [`add`](Self::add), for an entry that keeps its place in the order of arrival.
    pub fn put_back(&mut self, entry: Entry<T>, next: u64) -> Option<Entry<T>> {
        let sender = entry.sender();
        let new = || Account { next, gap: next, entries: BTreeMap::new(), ticks: 0 };
        let account = self.accounts.entry(sender).or_insert_with(new);
        assert!(entry.nonce() >= account.next, "a transaction with a used nonce is never queued");
        self.count += 1;
        self.bytes += entry.size();
        self.change(&sender, |account| account.entries.insert(entry.nonce(), entry)).pop()
    }

    /// Removes an entry. Its nonce stays unused, so the entries after it are gapped.
    pub fn remove(&mut self, sender: &T::Sender, nonce: u64) -> Option<Entry<T>> {
        self.get(sender, nonce)?;
        let mut removed = self.change(sender, |account| {
            account.gap = account.gap.min(nonce);
            account.entries.remove(&nonce)
        });
        removed.pop()
    }

    /// Removes the entries that `is_over` picks. It is told whether each one is gapped.
    pub fn expire(&mut self, is_over: impl Fn(&Entry<T>, bool) -> bool) -> Vec<Entry<T>> {
        let mut over = Vec::new();
        for (sender, account) in &self.accounts {
            let entries = account.entries.iter();
            let picked = entries.filter(|(nonce, entry)| is_over(entry, **nonce >= account.gap));
            over.extend(picked.map(|(nonce, _)| (*sender, *nonce)));
        }
        over.into_iter().filter_map(|(sender, nonce)| self.remove(&sender, nonce)).collect()
    }

    /// Records that a sender has used all nonces below `next`. Returns the entries with those.
    pub fn advance(&mut self, sender: &T::Sender, next: u64) -> Vec<Entry<T>> {
        self.change(sender, |account| {
            if account.next < next {
                account.next = next;
                account.ticks = 0;
            }
            let mut used = Vec::new();
            while let Some(first) = account.entries.first_entry().filter(|at| *at.key() < next) {
                used.push(first.remove());
            }
            used
        })
    }

    /// Records that a nonce which was taken for used is free after all.
    pub fn rewind(&mut self, sender: &T::Sender, nonce: u64) {
        self.change(sender, |account| {
            if nonce < account.next {
                account.next = nonce;
                account.gap = nonce;
            }
            None
        });
    }

    /// Counts a tick, and takes over the ready entries that have waited for `takeover` ticks.
    /// Returns the senders of which this member has just become the submitter.
    pub fn on_tick(&mut self, takeover: u8) -> Vec<T::Sender> {
        let mut taken = Vec::new();
        for (sender, account) in &mut self.accounts {
            let is_ours = account.first().map(|first| first.is_ours);
            account.ticks = if is_ours.is_some() { account.ticks.saturating_add(1) } else { 0 };
            if account.ticks >= takeover {
                taken.extend((is_ours == Some(false)).then_some(*sender));
                account
                    .entries
                    .range_mut(..account.gap)
                    .for_each(|(_, entry)| entry.is_ours = true);
            }
        }
        taken
    }

    /// Changes a sender's account, if it has one, and keeps its gap and the totals right. `change`
    /// returns the entries that it has removed.
    fn change<Removed: IntoIterator<Item = Entry<T>>>(
        &mut self,
        sender: &T::Sender,
        change: impl FnOnce(&mut Account<T>) -> Removed,
    ) -> Vec<Entry<T>> {
        let Some(account) = self.accounts.get_mut(sender) else { return Vec::new() };
        self.gapped -= account.gapped();
        let removed = Vec::from_iter(change(account));
        account.gap = account.gap.max(account.next);
        while account.entries.contains_key(&account.gap) {
            account.gap += 1;
        }
        self.gapped += account.gapped();
        if account.entries.is_empty() {
            self.accounts.remove(sender);
        }
        self.count -= removed.len();
        self.bytes -= removed.iter().map(|entry| entry.size()).sum::<usize>();
        removed
    }
}
