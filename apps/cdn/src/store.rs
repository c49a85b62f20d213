//! The response store: rows in memory, and optionally on disk.
//!
//! - `response.rs`: a stored response, and the row of an address.
//! - `tiers.rs`, `eviction.rs`: what stays in memory and on disk.
//! - `index.rs`, `purging.rs`: finding and removing rows by address, tag and host.
//! - `flights.rs`: collapsing concurrent origin requests for the same URL.
//!
//! A hit in memory takes no lock of the store. All changes take one, each for a bounded time.

mod eviction;
mod flights;
mod index;
mod purging;
mod response;
mod tiers;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aether_mesh::proto::blob::Eviction;

#[cfg(feature = "mesh")]
pub(crate) use self::tiers::Loaded;
use self::{
    eviction::Rows,
    flights::InFlight,
    tiers::{Catalog, Tiers},
};
pub(crate) use self::{
    flights::{Flight, FlightId, FlightOutcome, FlightRole, NO_FLIGHT, OriginFailure},
    response::{Row, Slices, Stored, compact},
    tiers::DiskTier,
};
use crate::{
    keys::{self, RowKeys},
    memory::Buffers,
};

/// The variant of the flights that read a row from disk.
const LOADING: u64 = u64::MAX;

/// The stored responses, and the origin requests in flight.
pub(crate) struct ResponseStore {
    rows: Box<dyn Rows>,
    disk: Option<Box<dyn DiskTier>>,
    variants: usize,
    memory: u64,
    buffers: Buffers,
    locked: Mutex<Locked>,
}

struct Locked {
    in_flight: InFlight,
    catalog: Catalog,
}

impl ResponseStore {
    pub(crate) fn new(eviction: Eviction, memory: u64, variants: usize) -> Self {
        let locked = Locked { in_flight: InFlight::default(), catalog: Catalog::new(memory) };
        Self {
            rows: eviction::rows(eviction, memory),
            disk: None,
            variants: variants.max(1),
            memory,
            buffers: Buffers::default(),
            locked: Mutex::new(locked),
        }
    }

    /// Adds a disk tier. `open` must pass each of its rows, with the tags, to its argument.
    #[cfg(feature = "mesh")]
    pub(crate) fn with_disk<D: DiskTier + 'static, E>(
        mut self,
        open: impl FnOnce(Buffers, &mut dyn FnMut(&str, &[String]) -> Arc<str>) -> Result<D, E>,
    ) -> Result<Self, E> {
        let index =
            &mut self.locked.get_mut().unwrap_or_else(PoisonError::into_inner).catalog.index;
        let mut add = |key: &str, tags: &[String]| index.add(key, tags.iter().map(String::as_str));
        let disk = open(self.buffers.clone(), &mut add)?;
        for key in index.keys(None, &keys::starting_with(""), usize::MAX) {
            if disk.stamp(&key).is_none() {
                index.remove(&key);
            }
        }
        self.disk = Some(Box::new(disk));
        Ok(self)
    }

    fn lock(&self) -> MutexGuard<'_, Locked> {
        self.locked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tiers<'a>(&'a self, locked: &'a mut Locked) -> Tiers<'a> {
        Tiers { store: self, catalog: &mut locked.catalog }
    }

    pub(crate) const fn buffers(&self) -> &Buffers {
        &self.buffers
    }

    /// Returns the number of rows in memory, and their total size in bytes.
    pub(crate) fn size(&self) -> (usize, u64) {
        self.rows.size()
    }

    pub(crate) fn disk(&self) -> Option<&dyn DiskTier> {
        self.disk.as_deref()
    }

    /// Evicts rows until all buffers fit the memory. Returns whether they do. If not, clients hold
    /// most of it, and nothing more should be buffered.
    pub(crate) fn make_room(&self) -> bool {
        self.tiers(&mut self.lock()).make_room()
    }

    /// Returns a request's row from memory: its host's, or else the one that all hosts share.
    pub(crate) fn get(&self, keys: &RowKeys) -> Option<Row> {
        let own = self.rows.get(&keys.own);
        if keys.base().is_none() || matches!(own, Some(Row::Stored(_))) {
            return own;
        }
        self.rows.get(&keys.address).filter(|row| row.serves(keys.base())).or(own)
    }

    /// Like [`get`](Self::get), but also looks on disk.
    pub(crate) async fn find(self: &Arc<Self>, keys: &RowKeys) -> Option<Row> {
        let own = self.find_row(&keys.own).await;
        if keys.base().is_none() || matches!(own, Some(Row::Stored(_))) {
            return own;
        }
        self.find_row(&keys.address).await.filter(|row| row.serves(keys.base())).or(own)
    }

    async fn find_row(self: &Arc<Self>, key: &Arc<str>) -> Option<Row> {
        let row = self.rows.get(key);
        match self.disk() {
            Some(disk) if !matches!(row, Some(Row::Stored(_))) && disk.stamp(key).is_some() => {
                Box::pin(self.load(disk, key)).await.or(row)
            }
            _ => row,
        }
    }

    /// Brings a row from disk into memory. Concurrent callers wait for one read of a large body.
    async fn load(self: &Arc<Self>, disk: &dyn DiskTier, key: &Arc<str>) -> Option<Row> {
        let in_memory = || self.rows.peek(key).filter(|row| matches!(row, Row::Stored(_)));
        let is_large = disk.has_large_body(key);
        let _flight = match is_large.then(|| self.join_flight(&RowKeys::of(key), LOADING, None)) {
            Some(FlightRole::Leader(flight)) => Some(flight),
            Some(FlightRole::Follower(follower)) => {
                follower.outcome().await;
                None
            }
            Some(FlightRole::Changed) | None => None,
        };
        if is_large && let Some(row) = in_memory() {
            return Some(row);
        }
        let loaded = disk.load(key, is_large && self.make_room()).await;
        let mut locked = self.lock();
        // A fetch may have stored a newer response meanwhile, or a purge removed this one.
        in_memory().or_else(|| {
            let loaded = loaded.filter(|loaded| disk.stamp(key) == Some(loaded.stamp))?;
            let row = Row::Stored(loaded.responses.into());
            self.tiers(&mut locked).put_indexed(Arc::clone(key), row.clone());
            Some(row)
        })
    }

    /// Returns the responses of an address for up to `limit` hosts.
    pub(crate) async fn all_at(self: &Arc<Self>, address: &str, limit: usize) -> Vec<Arc<Stored>> {
        let mut range = keys::of_address(address);
        let mut all = Vec::new();
        for _ in 0..limit {
            let next = self.lock().catalog.index.keys(None, &range, 1).pop();
            let Some(key) = next else { break };
            range.start = keys::derived_from(key.split('#').next().unwrap_or(&key)).end;
            if &*key == address {
                range.start = keys::after(address);
            }
            if !keys::is_derived(&key)
                && let Some(Row::Stored(known)) = self.find_row(&key).await
            {
                all.extend(known.iter().cloned());
            }
        }
        all
    }

    /// Returns what changes whenever a row is written to the disk.
    pub(crate) fn stamp(&self, key: &str) -> Option<u64> {
        self.disk()?.stamp(key)
    }

    /// Removes a response, unless another has replaced it.
    pub(crate) fn discard(&self, stored: &Stored) {
        let mut locked = self.lock();
        stored.content.release();
        let Some(Row::Stored(known)) = self.rows.peek(&stored.key) else {
            // It has left the memory, but must not come back from the disk.
            return self.tiers(&mut locked).remove(std::slice::from_ref(&stored.key));
        };
        let left = known.iter().filter(|other| other.generation != stored.generation);
        let left: Arc<[_]> = left.cloned().collect();
        if left.len() < known.len() {
            self.tiers(&mut locked).replace(&stored.key, left);
        }
    }
}

#[cfg(test)]
mod tests;
