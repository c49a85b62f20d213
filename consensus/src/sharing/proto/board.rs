//! The transactions that a member shares. Streams read them through cursors, so a slow peer takes
//! no memory, and a new stream begins with all that still waits.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Frame, Id,
    frame::{MAX_ITEMS, MAX_TRANSACTION},
};

/// The number of the latest questions for nonces that streams can still pass on.
const MAX_ASKED: usize = 4096;

/// A shared transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Held {
    /// Its id.
    pub id: Id,
    /// Its encoding, of at most [`MAX_TRANSACTION`] bytes.
    pub bytes: Arc<[u8]>,
    /// When it was first shared, in milliseconds by this member's clock.
    pub since: u64,
    /// Whether a client gave it to this member.
    pub is_own: bool,
}

impl Held {
    /// Describes a transaction.
    pub const fn new(id: Id, bytes: Arc<[u8]>, since: u64, is_own: bool) -> Self {
        Self { id, bytes, since, is_own }
    }
}

/// What has been sent on a stream.
#[derive(Clone, Copy, Debug)]
pub struct Cursor {
    /// Whether the peer has opened the stream, to get everything.
    serves: bool,
    held: u64,
    asked: u64,
    round: u64,
}

/// The shared transactions, numbered in order of arrival. The mempool's limits bound them.
#[derive(Debug, Default)]
pub struct Board {
    held: BTreeMap<u64, Held>,
    numbers: BTreeMap<Id, u64>,
    end: u64,
    /// Accounts, each with whether it was asked for at this member.
    asked: BTreeMap<u64, (Id, bool)>,
}

impl Board {
    /// Creates a board whose numbers begin at `first`.
    pub fn starting_at(first: u64) -> Self {
        Self { end: first, ..Self::default() }
    }

    /// Returns the number that the next transaction gets.
    pub const fn end(&self) -> u64 {
        self.end
    }

    /// Returns how many transactions there are.
    pub fn count(&self) -> usize {
        self.held.len()
    }

    /// Returns a transaction.
    pub fn get(&self, id: &Id) -> Option<&Held> {
        self.held.get(self.numbers.get(id)?)
    }

    /// Iterates over the transactions from a number on.
    pub fn since(&self, first: u64) -> impl Iterator<Item = (&u64, &Held)> {
        self.held.range(first..)
    }

    /// Adds a transaction, unless it is there or too large. Returns whether it was added.
    pub fn insert(&mut self, held: Held) -> bool {
        let is_new = held.bytes.len() <= MAX_TRANSACTION && !self.numbers.contains_key(&held.id);
        if is_new {
            self.numbers.insert(held.id, self.end);
            self.held.insert(self.end, held);
            self.end += 1;
        }
        is_new
    }

    /// Removes a transaction, and returns its number.
    pub fn remove(&mut self, id: &Id) -> Option<u64> {
        let number = self.numbers.remove(id)?;
        self.held.remove(&number);
        Some(number)
    }

    /// Notes that a client has asked for an account's next nonce.
    pub fn on_asked(&mut self, account: Id, is_own: bool) {
        self.asked.insert(self.asked_end(), (account, is_own));
        if self.asked.len() > MAX_ASKED {
            self.asked.pop_first();
        }
    }

    fn asked_end(&self) -> u64 {
        self.asked.last_key_value().map_or(0, |(number, _)| number + 1)
    }

    /// Returns the cursor of a new stream. This member `serves` one that the peer has opened.
    pub fn cursor(&self, serves: bool) -> Cursor {
        Cursor { serves, held: 0, asked: self.asked_end(), round: 0 }
    }

    /// Returns a stream's next frame. `round` is the latest that its opener has begun.
    pub fn next_frame(&self, cursor: &mut Cursor, round: u64, time: u64) -> Option<Frame> {
        let transactions = self.next_transactions(cursor, time);
        if !transactions.is_empty() {
            return Some(Frame::Transactions(transactions));
        }
        let mut accounts = Vec::new();
        for (number, (account, is_own)) in self.asked.range(cursor.asked..) {
            if accounts.len() == MAX_ITEMS {
                break;
            }
            cursor.asked = number + 1;
            accounts.extend((cursor.serves || *is_own).then_some(*account));
        }
        if !accounts.is_empty() {
            return Some(Frame::Asked(accounts));
        }
        let is_due = std::mem::replace(&mut cursor.round, round) < round;
        is_due.then_some(if cursor.serves { Frame::Pong(round) } else { Frame::Ping(round) })
    }

    fn next_transactions(&self, cursor: &mut Cursor, time: u64) -> Vec<(u64, Arc<[u8]>)> {
        let mut transactions = Vec::new();
        let mut bytes = 0;
        for (number, held) in self.since(cursor.held) {
            if cursor.serves || held.is_own {
                bytes += held.bytes.len();
                if bytes > MAX_TRANSACTION || transactions.len() == MAX_ITEMS {
                    break;
                }
                transactions.push((time.saturating_sub(held.since), Arc::clone(&held.bytes)));
            }
            cursor.held = number + 1;
        }
        transactions
    }
}
