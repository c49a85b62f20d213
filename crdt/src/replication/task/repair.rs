//! Repair: rebuilding a node's spaces from the remains of a damaged store.
//!
//! A space consists of signed, hash-linked entries. All readable entries are offered to an empty
//! replica, as in an import, and all other state is derived from them. Lost entries are fetched
//! from peers when the node runs again, like any other missing entries.

use std::collections::BTreeMap;

use aether_core::{Protocol as _, PublicKey, SecretKey, Time};
use aether_store::{Batch, CommitError, Durability, KeyspaceError, Store};

use super::{
    Keyspaces, SpaceStore, StartError,
    list::{SpaceList, SpaceRecord},
    opening::{owner_key, seed},
    wall,
};
use crate::{
    log::proto::{
        archive::Record,
        entry::Header,
        id::{FeedId, Position, SpaceId},
        rows::Base as _,
        store::salvage::{self, Salvaged},
    },
    replication::{
        OpenError,
        proto::replica::{Config, Input, Keys, Offered, Output, Replica},
    },
};

/// The keyspaces that [`repair_spaces`] rebuilds. Other repair steps must not copy them. The list
/// of spaces is stored in a log, not in a keyspace.
pub const REPAIRED: [&str; 2] = Keyspaces::NAMES;

/// Maximum entries and bytes offered per batch.
const CHUNK: usize = 256;
const MAX_BYTES: usize = 4 << 20;

/// The outcome of repairing a space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repaired {
    /// The space's id.
    pub space: SpaceId,
    /// The name that the founder gave the space.
    pub name: String,
    /// Intact entries.
    pub entries: u64,
    /// Number of damaged entries, plus the number of row ranges that couldn't be read at all.
    pub lost: u64,
    /// Number of readable entries that were left out because they depend on lost entries. Peers
    /// resend them along with the lost entries.
    pub left: u64,
}

/// An error repairing spaces.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RepairError {
    /// The list of spaces can't be read.
    #[error(transparent)]
    List(#[from] StartError),
    /// A keyspace can't be opened.
    #[error(transparent)]
    Keyspace(#[from] KeyspaceError),
    /// The new store can't be written.
    #[error(transparent)]
    Write(#[from] CommitError),
    /// A space can't be rebuilt.
    #[error("failed to rebuild space {space}")]
    Space {
        /// The space.
        space: SpaceId,
        /// The cause.
        #[source]
        source: OpenError,
    },
    /// Data written to the new store can't be read back.
    #[error("failed to read back the repaired space {space}; check the disk: {reason}")]
    Unreadable {
        /// The space.
        space: SpaceId,
        /// The store's error message.
        reason: String,
    },
}

/// The progress of a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairProgress<'a> {
    /// The name of the space being rebuilt.
    pub name: &'a str,
    /// Entries processed so far.
    pub done: u64,
    /// Total number of entries in the space.
    pub of: u64,
}

/// Rebuilds all spaces in `to` from the readable data in `from`. `to` must contain only the node's
/// copied logs. Without `from`, the spaces start empty and are fetched from peers. Returns once the
/// result is synced.
///
/// `key` is the node's key. The node's next writes start a new feed in each space, since it is
/// unknown which entries it had already signed.
///
/// Uses about 100 bytes of memory per entry of a space.
///
/// # Errors
/// Unreadable data in `from` is counted, and isn't an error.
pub fn repair_spaces(
    from: Option<&Store>,
    to: &Store,
    key: &SecretKey,
    mut progress: impl FnMut(RepairProgress<'_>),
) -> Result<Vec<Repaired>, RepairError> {
    let (old, new) = (from.map(Keyspaces::open).transpose()?, Keyspaces::open(to)?);
    let mut all = Vec::new();
    for (space, listed) in SpaceList::open(to)?.1.spaces {
        let storage = SpaceStore::new(new.clone(), listed.number);
        let failed = |source| RepairError::Space { space, source };
        let mut repair = SpaceRepair::new(listed, key, storage, to).map_err(failed)?;
        if let Some(old) = &old {
            repair.read(old, &mut progress)?;
        }
        all.push(repair.done);
    }
    to.commit(Batch::new(), Durability::Synced).wait()?;
    Ok(all)
}

/// A space being rebuilt.
struct SpaceRepair<'a> {
    store: &'a Store,
    storage: SpaceStore,
    replica: Replica<SpaceStore>,
    /// This node's key, and the owner's key if this node is the owner.
    authors: [PublicKey; 2],
    offers: u64,
    done: Repaired,
}

/// An entry found in the damaged store.
struct SalvagedEntry {
    /// Whether an owner wrote the entry. Such an entry may discard the payloads of other entries.
    is_owners: bool,
    position: Position,
    row: Vec<u8>,
}

impl<'a> SpaceRepair<'a> {
    fn new(
        listed: SpaceRecord,
        key: &SecretKey,
        storage: SpaceStore,
        store: &'a Store,
    ) -> Result<Self, OpenError> {
        let genesis = listed.genesis;
        let (space, name) = (genesis.space_id(), genesis.name().to_owned());
        let owner = owner_key(key, genesis.salt());
        let authors = [key.public(), owner.public()];
        let keys = Keys { own: key.clone(), owner: Some(owner) };
        let replica = Replica::open(Config::default(), genesis, keys, seed(), storage.clone(), []);
        let mut replica = replica?;
        replica.handle(Time::ZERO, Input::Wall(wall()));
        let done = Repaired { space, name, entries: 0, lost: 0, left: 0 };
        Ok(Self { store, storage, replica, authors, offers: 0, done })
    }

    fn read(
        &mut self,
        old: &Keyspaces,
        progress: &mut impl FnMut(RepairProgress<'_>),
    ) -> Result<(), RepairError> {
        let rows = SpaceStore::new(old.clone(), self.storage.number());
        let (mut found, mut witnesses, mut staged) = (Vec::new(), BTreeMap::new(), Vec::new());
        for row in rows.salvage(&salvage::PAGES) {
            match row {
                Ok((_, payload)) => {
                    self.offer(vec![Record::Entry { header: Vec::new(), payload }])?;
                }
                Err(_) => self.done.lost += 1,
            }
        }
        for first in salvage::KEPT {
            for row in rows.salvage(&[first]) {
                let Ok((row, value)) = row else {
                    self.done.lost += 1;
                    continue;
                };
                match salvage::read(&row, &value) {
                    Some(Salvaged::Entry { position, header }) => {
                        let is_owners = Header::decode(&header)
                            .is_ok_and(|header| self.replica.genesis().is_owner(&header.author()));
                        found.push(SalvagedEntry { is_owners, position, row });
                    }
                    Some(Salvaged::Witness { local, header }) => {
                        witnesses.entry(local).or_insert_with(Vec::new).push(header);
                    }
                    Some(Salvaged::Credential(record)) => drop(self.offer(vec![record])?),
                    Some(Salvaged::Staged { feed, .. }) => staged.push((feed, row)),
                    None => self.done.lost += 1,
                }
            }
        }
        found.sort_unstable_by_key(|found| (!found.is_owners, found.position));
        self.replay(&rows, found, progress)?;
        for pair in witnesses.into_values() {
            if let Ok([first, second]) = <[_; 2]>::try_from(pair) {
                self.offer(vec![Record::Evidence { first, second }])?;
            }
        }
        self.replay_staged(&rows, staged)
    }

    /// Offers entries in order, and retries rejected ones until no more are accepted. An entry
    /// without its payload is retried too: it is only lost if no owner turns out to have discarded
    /// the payload.
    fn replay(
        &mut self,
        rows: &SpaceStore,
        mut found: Vec<SalvagedEntry>,
        progress: &mut impl FnMut(RepairProgress<'_>),
    ) -> Result<(), RepairError> {
        let (of, mut done) = (found.len() as u64, 0);
        loop {
            let (before, mut left) = (self.done.entries, Vec::new());
            let (mut some, mut records, mut bytes) = (Vec::new(), Vec::new(), 0);
            let mut unreadable = 0;
            for entry in found {
                progress(RepairProgress { name: &self.done.name, done, of });
                done = of.min(done + 1);
                let mut record = self.record(rows, &entry);
                if record.is_none() && !records.is_empty() {
                    // The owner's discard may be in this batch.
                    bytes = 0;
                    self.replay_batch(&mut some, std::mem::take(&mut records), &mut left)?;
                    record = self.record(rows, &entry);
                }
                let Some(record) = record else {
                    unreadable += 1;
                    left.push(entry);
                    continue;
                };
                if let Record::Entry { header, payload } = &record {
                    bytes += header.len() + payload.len();
                }
                some.push(entry);
                records.push(record);
                if records.len() == CHUNK || bytes >= MAX_BYTES {
                    bytes = 0;
                    self.replay_batch(&mut some, std::mem::take(&mut records), &mut left)?;
                }
            }
            self.replay_batch(&mut some, records, &mut left)?;
            if self.done.entries == before || left.is_empty() {
                self.done.lost += unreadable;
                self.done.left += left.len() as u64 - unreadable;
                return Ok(());
            }
            found = left;
        }
    }

    /// Reads an entry's record, unless its header or a payload that it needs is missing.
    fn record(&self, rows: &SpaceStore, entry: &SalvagedEntry) -> Option<Record> {
        let value = rows.get(&entry.row).ok().flatten();
        match salvage::read(&entry.row, &value?) {
            Some(Salvaged::Entry { position, header }) => {
                let entries = self.replica.store();
                let gone = |header: &Header| entries.is_gone(&header.feed(), header.number());
                salvage::entry(rows, position, header, gone).ok().flatten()
            }
            _ => None,
        }
    }

    /// Offers a batch. If some entries are rejected, offers them one by one to find out which.
    fn replay_batch(
        &mut self,
        some: &mut Vec<SalvagedEntry>,
        records: Vec<Record>,
        left: &mut Vec<SalvagedEntry>,
    ) -> Result<(), RepairError> {
        let Offered { taken, known, .. } = self.offer(records.clone())?;
        self.done.entries += taken;
        if taken + known == records.len() as u64 {
            some.clear();
            return Ok(());
        }
        for (entry, record) in some.drain(..).zip(records) {
            match self.offer(vec![record])? {
                Offered { taken: 1, .. } => self.done.entries += 1,
                Offered { known: 1, .. } => {}
                _ => left.push(entry),
            }
        }
        Ok(())
    }

    /// Offers the staged entries, so that revoked ones return to the trash. If one of this node's
    /// own entries is rejected, it is copied to the new store and stays staged.
    fn replay_staged(
        &mut self,
        rows: &SpaceStore,
        staged: Vec<(FeedId, Vec<u8>)>,
    ) -> Result<(), RepairError> {
        for (feed, row) in staged {
            let Ok(Some(value)) = rows.get(&row) else { continue };
            let Some(Salvaged::Staged { record, .. }) = salvage::read(&row, &value) else {
                continue;
            };
            let offered = self.offer(vec![record])?;
            if offered.taken + offered.known == 0 && self.authors.contains(&feed.author) {
                let mut batch = Batch::new();
                self.storage.write(&[(row, Some(value))].into(), &mut batch);
                self.store.commit(batch, Durability::Buffered).wait()?;
            }
        }
        Ok(())
    }

    /// Offers records and writes the resulting changes. Resumes after each faulty record.
    fn offer(&mut self, mut records: Vec<Record>) -> Result<Offered, RepairError> {
        let mut all = Offered::default();
        while !records.is_empty() {
            self.offers += 1;
            let (token, given) = (self.offers, std::mem::take(&mut records));
            let behind = given.clone();
            self.replica.handle(Time::ZERO, Input::Offer { token, records: given });
            let offered = self.write(token)?;
            all.taken += offered.taken;
            all.known += offered.known;
            all.left += offered.left;
            if let Some((place, _)) = offered.fault {
                all.left += 1;
                records = behind.into_iter().skip(place + 1).collect();
            }
        }
        Ok(all)
    }

    fn write(&mut self, token: u64) -> Result<Offered, RepairError> {
        let mut offered = Offered::default();
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Persist { generation, changes, .. } => {
                    let mut batch = Batch::new();
                    self.storage.write(&changes, &mut batch);
                    self.store.commit(batch, Durability::Buffered).wait()?;
                    self.replica.handle(Time::ZERO, Input::Persisted { generation });
                }
                Output::Offered { token: of, offered: came } if of == token => offered = came,
                // The replica has failed, and refuses this offer and all later ones.
                Output::Unreadable { error: reason } => {
                    return Err(RepairError::Unreadable { space: self.done.space, reason });
                }
                _ => {}
            }
        }
        Ok(offered)
    }
}
