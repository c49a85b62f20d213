//! The address book: previously reached peers, persisted across restarts.
//!
//! Stored in the keyspace `book`. The key is the peer id; the value is a CBOR array of its
//! addresses (as text, newest first) and the write time in seconds since the Unix epoch. Writes
//! don't wait for the disk, since lost entries are rediscovered.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::wire::{from_cbor, to_cbor};
use aether_store::{Batch, Durability, Keyspace, Store};
use libp2p::{Multiaddr, PeerId};

use crate::common::clock::Clock;

const MAX_PEERS: usize = 1024;
const MAX_ADDRESSES: usize = 4;
/// Entries of peers that were last seen longer ago than this are ignored: 30 days.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(30 * 24 * 3600);

/// The number of latest peers that are remembered at any age, so that a node that was off for long
/// still finds its mesh.
const ALWAYS_REMEMBERED: usize = 8;

pub(crate) struct AddressBook {
    store: Store,
    keyspace: Keyspace,
    known: BTreeMap<PeerId, (Vec<Multiaddr>, u64)>,
}

impl AddressBook {
    /// Loads the entries no older than `max_age` and the latest few, skipping unreadable ones, and
    /// deletes the others. With an age of zero, it loads and deletes none.
    pub(crate) fn open(
        store: Store,
        max_age: Duration,
    ) -> Result<Self, aether_store::KeyspaceError> {
        let keyspace = store.keyspace("book")?;
        let mut known = BTreeMap::new();
        for entry in keyspace.prefix(b"") {
            let entry = entry.ok().and_then(|(key, value)| decode(&key, &value));
            match entry {
                Some((peer, addresses, at)) if !max_age.is_zero() => {
                    known.insert(peer, (addresses, at));
                }
                Some(_) => {}
                None => tracing::warn!("ignored an unreadable address book entry"),
            }
        }
        let mut address_book = Self { store, keyspace, known };
        let remembered: BTreeSet<_> =
            address_book.remembered(max_age).into_iter().take(MAX_PEERS).collect();
        let mut batch = Batch::new();
        for peer in address_book.known.keys().filter(|peer| !remembered.contains(peer)) {
            batch.remove(&address_book.keyspace, peer.to_bytes());
        }
        address_book.known.retain(|peer, _| remembered.contains(peer));
        if !batch.is_empty() {
            // If this fails, the next start tries again.
            let _ = address_book.store.try_commit(batch, Durability::Buffered);
        }
        Ok(address_book)
    }

    fn evict_oldest(&mut self) -> Option<PeerId> {
        let oldest = self.known.iter().min_by_key(|(_, (_, at))| *at);
        let oldest = oldest.map(|(peer, _)| *peer)?;
        self.known.remove(&oldest);
        Some(oldest)
    }

    pub(crate) fn entries(&self) -> Vec<(PeerId, Multiaddr)> {
        let all = self.known.iter();
        all.flat_map(|(peer, (addresses, _))| addresses.iter().map(|a| (*peer, a.clone())))
            .collect()
    }

    pub(crate) fn addresses(&self, peer: &PeerId) -> &[Multiaddr] {
        self.known.get(peer).map_or(&[], |(addresses, _)| addresses)
    }

    /// Returns the peers that were last seen within `age`, the latest first.
    pub(crate) fn seen_within(&self, age: Duration) -> Vec<PeerId> {
        let oldest = now().saturating_sub(age.as_secs());
        let mut seen = Vec::from_iter(self.known.iter().filter(|(_, (_, at))| *at >= oldest));
        seen.sort_by_key(|(_, (_, at))| Reverse(*at));
        seen.into_iter().map(|(peer, _)| *peer).collect()
    }

    /// Like [`seen_within`](Self::seen_within), but never fewer than a few.
    pub(crate) fn remembered(&self, age: Duration) -> Vec<PeerId> {
        let mut all = self.seen_within(Duration::MAX);
        all.truncate(self.seen_within(age).len().max(ALWAYS_REMEMBERED));
        all
    }

    /// Records an address advertised by a peer that this node has connected to.
    pub(crate) fn insert(&mut self, peer: PeerId, address: &Multiaddr) {
        let now = now();
        let mut batch = Batch::new();
        if !self.known.contains_key(&peer)
            && self.known.len() >= MAX_PEERS
            && let Some(oldest) = self.evict_oldest()
        {
            batch.remove(&self.keyspace, oldest.to_bytes());
        }
        let (addresses, at) = self.known.entry(peer).or_default();
        // Skip the write for a known address if the entry is less than an hour old.
        if addresses.contains(address) && now < *at + 3600 {
            return;
        }
        addresses.retain(|known| known != address);
        addresses.insert(0, address.clone());
        addresses.truncate(MAX_ADDRESSES);
        *at = now;
        batch.put(&self.keyspace, peer.to_bytes(), &encode(addresses, now));
        // Don't block. If the queue is full, the write is retried when the peer is next seen.
        if self.store.try_commit(batch, Durability::Buffered).is_err() {
            self.known.remove(&peer);
        }
    }
}

fn now() -> u64 {
    Clock::wall_millis() / 1000
}

fn encode(addresses: &[Multiaddr], at: u64) -> Vec<u8> {
    let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    to_cbor(&(addresses, at))
}

fn decode(key: &[u8], value: &[u8]) -> Option<(PeerId, Vec<Multiaddr>, u64)> {
    let peer = PeerId::from_bytes(key).ok()?;
    let (addresses, at): (Vec<String>, u64) = from_cbor(value).ok()?;
    let addresses = addresses.iter().filter_map(|text| text.parse().ok()).take(MAX_ADDRESSES);
    Some((peer, addresses.collect(), at))
}

#[cfg(test)]
mod tests {
    use aether_store::Options;

    use super::*;

    fn address(port: u16) -> Multiaddr {
        format!("/ip4/127.0.0.1/tcp/{port}").parse().unwrap()
    }

    #[test]
    fn what_was_remembered_is_there_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store");
        let peer = PeerId::random();
        {
            let mut address_book =
                AddressBook::open(Store::open(&path, Options::default()).unwrap(), MAX_AGE)
                    .unwrap();
            for port in 1..10 {
                address_book.insert(peer, &address(port));
            }
            address_book.store.commit(Batch::new(), Durability::Synced).wait().unwrap();
        }
        let address_book =
            AddressBook::open(Store::open(&path, Options::default()).unwrap(), MAX_AGE).unwrap();
        let expected: Vec<_> = (6..10).rev().map(|port| (peer, address(port))).collect();
        assert_eq!(address_book.entries(), expected, "the newest four, newest first");
    }

    #[test]
    fn the_address_book_is_bounded() {
        let mut address_book =
            AddressBook::open(Store::temporary(Options::default()).unwrap(), MAX_AGE).unwrap();
        for _ in 0..MAX_PEERS + 50 {
            address_book.insert(PeerId::random(), &address(1));
            // Drain the store's queue: entries that don't fit in it would be dropped.
            address_book.store.commit(Batch::new(), Durability::Buffered).wait().unwrap();
        }
        assert_eq!(address_book.known.len(), MAX_PEERS);
        assert_eq!(AddressBook::open(address_book.store, MAX_AGE).unwrap().known.len(), MAX_PEERS);
    }

    #[test]
    fn of_too_many_on_disk_the_oldest_are_deleted() {
        let store = Store::temporary(Options::default()).unwrap();
        let keyspace = store.keyspace("book").unwrap();
        let mut batch = Batch::new();
        let now = now();
        for age in 0..MAX_PEERS as u64 + 50 {
            let entry = encode(&[address(1)], now - age);
            batch.put(&keyspace, PeerId::random().to_bytes(), &entry);
        }
        store.commit(batch, Durability::Buffered).wait().unwrap();
        let address_book = AddressBook::open(store, MAX_AGE).unwrap();
        let oldest = address_book.known.values().map(|(_, at)| now - at).max();
        assert_eq!((address_book.known.len(), oldest), (MAX_PEERS, Some(MAX_PEERS as u64 - 1)));
        address_book.store.commit(Batch::new(), Durability::Buffered).wait().unwrap();
        assert_eq!(keyspace.prefix(b"").count(), MAX_PEERS);
    }

    #[test]
    fn after_a_long_absence_the_latest_peers_are_remembered() {
        let store = Store::temporary(Options::default()).unwrap();
        let keyspace = store.keyspace("book").unwrap();
        let mut batch = Batch::new();
        let peers = Vec::from_iter((0..20).map(|_| PeerId::random()));
        for (days, peer) in (40..).zip(&peers) {
            batch.put(&keyspace, peer.to_bytes(), &encode(&[address(1)], now() - days * 86_400));
        }
        store.commit(batch, Durability::Buffered).wait().unwrap();
        let address_book = AddressBook::open(store, MAX_AGE).unwrap();
        assert_eq!(address_book.remembered(MAX_AGE), peers[..ALWAYS_REMEMBERED]);
    }

    #[test]
    fn an_unreadable_entry_is_skipped() {
        let store = Store::temporary(Options::default()).unwrap();
        let keyspace = store.keyspace("book").unwrap();
        let mut batch = Batch::new();
        batch.put(&keyspace, b"no peer id", b"no cbor");
        store.commit(batch, Durability::Buffered).wait().unwrap();
        assert_eq!(AddressBook::open(store, MAX_AGE).unwrap().entries(), []);
    }
}
