//! An operator's view of a store's leases, and of the locks and elections that use them.
//!
//! A lock is recognized by etcd's keys of the form `NAME/LEASE`. If a client library lays out its
//! keys differently, its locks appear only among the leases.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;

use crate::{
    error::Error,
    machine::rows::Rows,
    rpc::{KeyValue, prefix_end},
    store::Store,
};

/// Maximum leases, and maximum locks, in a [`Leased`].
const MAX_LISTED: usize = 100;
/// Maximum keys listed per lease, and contenders per lock.
const MAX_KEYS: usize = 10;
/// Maximum leased keys that are searched for locks.
const MAX_SEARCHED: usize = 10_000;
/// Length in bytes at which a contender's value is cut.
const MAX_VALUE: usize = 256;

/// The leases and locks of a store at one revision.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Leased {
    /// The revision that was read.
    pub revision: i64,
    /// The first 100 locks and elections by name, of those that the first 10,000 leased keys show.
    pub locks: Vec<LockStatus>,
    /// The first 100 leases by id.
    pub leases: Vec<LeaseStatus>,
    /// Whether no lock and no lease was left out.
    pub is_complete: bool,
}

/// A lock or an election.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct LockStatus {
    /// The lock's name.
    pub name: Bytes,
    /// The holder's key, and then those of the next 9 waiters. `create_revision` is the fencing
    /// token. Values are cut at 256 bytes.
    pub contenders: Vec<KeyValue>,
    /// Number of all waiters.
    pub waiting: usize,
}

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseStatus {
    /// The lease's id.
    pub id: i64,
    /// The time to live.
    pub ttl: Duration,
    /// When the lease was last renewed, by the leader's clock, in milliseconds since the Unix
    /// epoch. A stored lease may lack it until its next renewal.
    pub renewed: Option<u64>,
    /// The first 10 keys that end with the lease.
    pub keys: Vec<Bytes>,
}

impl Store {
    /// Returns the leases and locks from this member's local state, which may be stale.
    ///
    /// # Errors
    /// The member has stopped.
    pub async fn leased(&self) -> Result<Leased, Error> {
        let snapshot = self.0.group.local_snapshot()?;
        self.read_blocking(snapshot, |snapshot| snapshot.read(|view| leased(view))?).await
    }
}

fn leased(rows: &impl Rows) -> Result<Leased, Error> {
    let meta = rows.meta();
    if meta.is_restoring {
        return Err(Error::Incomplete);
    }
    let mut all = rows.leases();
    let leases = all.by_ref().take(MAX_LISTED).map(|(id, lease)| LeaseStatus {
        id,
        ttl: Duration::from_secs(lease.ttl.unsigned_abs()),
        renewed: Some(lease.renewed_at).filter(|time| *time > 0),
        keys: rows.attached(id).take(MAX_KEYS).collect(),
    });
    let leases = leases.collect();
    let mut keys = rows.leases().flat_map(|(id, _)| rows.attached(id).map(move |key| (id, key)));
    let searched = keys.by_ref().take(MAX_SEARCHED);
    let names: BTreeSet<Bytes> = searched.filter_map(|(id, key)| lock_name(&key, id)).collect();
    let is_complete = all.next().is_none() && keys.next().is_none() && names.len() <= MAX_LISTED;
    let locks = names.into_iter().take(MAX_LISTED).map(|name| lock(rows, name)).collect();
    Ok(Leased { revision: meta.revision, locks, leases, is_complete })
}

/// Returns the name in a contender's key, which is `NAME/LEASE`.
fn lock_name(key: &Bytes, lease: i64) -> Option<Bytes> {
    key.strip_suffix(format!("/{lease:x}").as_bytes()).map(|name| key.slice_ref(name))
}

/// Orders the contenders as they do themselves: every key below `NAME/` counts, the oldest first.
fn lock(rows: &impl Rows, name: Bytes) -> LockStatus {
    let prefix = [&name[..], b"/"].concat();
    let mut queue = Vec::new();
    let mut count = 0_usize;
    for (key, version) in rows.versions(&prefix, &prefix_end(&prefix)) {
        if version.is_live() {
            count += 1;
            queue.push((version.create_revision, key, version));
            queue.sort_by_key(|(created, ..)| *created);
            queue.truncate(MAX_KEYS);
        }
    }
    let contenders = queue.into_iter().map(|(_, key, version)| {
        let found = rows.load(key, &version);
        // A slice would keep the whole value in memory.
        let value = Bytes::copy_from_slice(&found.value[..found.value.len().min(MAX_VALUE)]);
        KeyValue { value, ..found }
    });
    LockStatus { name, contenders: contenders.collect(), waiting: count.saturating_sub(1) }
}
