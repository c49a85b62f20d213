//! The log of URLs changed by write requests, at this edge and at the others. Does no I/O.
//!
//! Each edge logs every write that it learns of. An edge that was offline can thus learn of a write
//! from any other edge, even if the edge that received the write has restarted.
//!
//! Before serving, a restarted edge spends up to 3 seconds asking the other edges for the writes
//! that it has missed. Each edge keeps the last 2 MiB of URLs of all edges' writes, in memory.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};

use super::claims::short_hash;

/// Maximum size of the log kept for edges that missed writes, in bytes. The whole log fits in one
/// reply.
const MAX_LOG: usize = 2 << 20;
/// The size of an entry in addition to its address, in bytes.
const OVERHEAD: usize = 48;
/// How long after a write another edge may still have the old response.
const SETTLING: Duration = Duration::from_secs(10);

/// A write request to a URL. It supersedes earlier writes to that URL through the same edge, but
/// not those through other edges.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Write {
    pub(super) address: String,
    /// The incarnation of the edge that received the write, and the write's sequence number at that
    /// edge.
    author: u64,
    number: u64,
}

impl Write {
    fn key(&self) -> (u64, u64) {
        (short_hash(self.address.as_bytes()), self.author)
    }

    const fn size(&self) -> usize {
        self.address.len() + OVERHEAD
    }
}

#[derive(Default)]
pub(super) struct Writes {
    /// Each edge's latest write to each URL, with the time at which this edge learned of it, oldest
    /// first.
    log: BTreeMap<u64, (Write, Instant)>,
    /// The position of each write in the log, by its key.
    positions: BTreeMap<(u64, u64), u64>,
    log_size: usize,
    last_position: u64,
}

impl Writes {
    /// Logs a write that this edge received from a client.
    pub(super) fn add(&mut self, now: Instant, author: u64, address: &str) -> Write {
        let write = Write { address: address.to_owned(), author, number: self.last_position };
        self.note(now, &write);
        write
    }

    /// Logs a write unless it is known, and returns whether it was new.
    pub(super) fn note(&mut self, now: Instant, write: &Write) -> bool {
        let key = write.key();
        if let Some(&position) = self.positions.get(&key) {
            if self.log[&position].0.number >= write.number {
                return false;
            }
            self.remove(position);
        }
        self.last_position += 1;
        self.positions.insert(key, self.last_position);
        self.log.insert(self.last_position, (write.clone(), now));
        self.log_size += write.size();
        while self.log_size > MAX_LOG
            && let Some(&oldest) = self.log.keys().next()
        {
            self.remove(oldest);
        }
        true
    }

    fn remove(&mut self, position: u64) {
        if let Some((write, _)) = self.log.remove(&position) {
            self.positions.remove(&write.key());
            self.log_size -= write.size();
        }
    }

    pub(super) const fn last_position(&self) -> u64 {
        self.last_position
    }

    /// Returns the writes after a position, and the last position.
    pub(super) fn since(&self, position: u64) -> (Vec<Write>, u64) {
        let later = self.log.range(position.saturating_add(1)..);
        (later.map(|(_, (write, _))| write.clone()).collect(), self.last_position)
    }

    /// Whether an address was written so recently that other edges' responses may be outdated.
    pub(super) fn is_settling(&self, now: Instant, address: &str) -> bool {
        let hash = short_hash(address.as_bytes());
        let mut writes = self.positions.range((hash, 0)..=(hash, u64::MAX));
        writes.any(|(_, position)| now < self.log[position].1 + SETTLING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::instant;

    #[test]
    fn a_write_replaces_only_its_authors_earlier_ones() {
        let mut own = Writes::default();
        let mut other = Writes::default();
        let now = instant();
        let [older, newer] = [(); 2].map(|()| other.add(now, 2, "/a"));
        let mine = own.add(now, 1, "/a");
        assert!(own.note(now, &older) && own.note(now, &newer));
        assert!(!own.note(now, &older) && !own.note(now, &newer) && !own.note(now, &mine));
        assert_eq!(own.since(0), (vec![mine, newer], 3));
        assert_eq!(own.since(1).0.len(), 1);
        assert!(own.is_settling(now, "/a") && !own.is_settling(now + SETTLING, "/a"));
    }

    #[test]
    fn the_log_is_bounded() {
        let mut writes = Writes::default();
        (0..100).for_each(|number| _ = writes.add(instant(), 1, &format!("{number:60000}")));
        assert!((30..40).contains(&writes.since(0).0.len()) && writes.positions.len() < 40);
    }
}
