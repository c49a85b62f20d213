//! Locks and elections. They use the same key layout as etcd's client libraries, so both kinds of
//! client can contend for the same lock.
//!
//! Each contender puts the key `NAME/LEASE`. The contender with the oldest key holds the lock.
//! Every other contender waits for its predecessor's key to be deleted.

use std::time::Duration;

use aether_task::Spawn as _;
use bytes::Bytes;

use crate::{
    error::Error,
    hub::Filter,
    lease::Lease,
    machine::meter::Cost,
    rpc::{
        Compare, KeyValue, PutRequest, RangeRequest, RequestOp, SortOrder, SortTarget, TxnRequest,
        TxnResponse,
    },
    store::Store,
    watch::Watcher,
};

/// Identifies one acquisition of a lock, so that writes can be made conditional on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The holder's key.
    pub key: Bytes,
    /// The fencing token, which increases with each new holder of the lock. An external system can
    /// shut out former holders by rejecting tokens below the highest that it has seen.
    pub token: i64,
}

/// A held lock, or a won election. Dropping it releases it in the background.
///
/// A holder that is paused or partitioned can lose the lock without noticing. Mutual exclusion is
/// therefore guaranteed only for [fenced](Store::fenced) writes, and for writes to a system that
/// checks the fencing token.
#[derive(Debug)]
pub struct Lock {
    lease: Lease,
    claim: Claim,
}

/// A contender's key. Unless `is_kept` is set, dropping it deletes the key in the background.
#[derive(Debug)]
pub(crate) struct Claim {
    store: Store,
    fence: Fence,
    is_kept: bool,
    /// While the contender is waiting, the revision at which its key was put. If the key was
    /// modified since, the client has retried through another member and may hold the lock, so the
    /// key must not be deleted.
    queued_at: Option<i64>,
}

impl Claim {
    /// Keeps the key after the claim is dropped. It is still deleted when its lease ends.
    #[cfg(feature = "door")]
    pub(crate) fn keep(mut self) -> Fence {
        self.is_kept = true;
        self.fence.clone()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if !self.is_kept {
            let store = self.store.clone();
            let Fence { key, token } = &self.fence;
            let is_own = self.queued_at.map(|revision| Compare::modified_at(key, revision));
            let is_own = is_own.unwrap_or_else(|| Compare::created_at(key, *token));
            let delete = TxnRequest::new([is_own], [RequestOp::delete(key)]);
            self.store.0.runtime.spawn_task(async move { store.txn(delete).await.is_ok() });
        }
    }
}

/// Builds a request that reads one contender's key: either the oldest, or the newest whose fencing
/// token is at most `max_token`.
pub(crate) fn contender(name: &[u8], order: SortOrder, max_token: i64) -> RangeRequest {
    RangeRequest {
        limit: 1,
        sort_order: order.into(),
        sort_target: SortTarget::Create.into(),
        max_create_revision: max_token,
        ..RangeRequest::prefix([name, b"/"].concat())
    }
}

impl Store {
    /// Acquires a lock, waiting without a timeout. Waiters are served in order of arrival. The lock
    /// is lost if this node can't reach the store for `ttl`. Cancel safe.
    ///
    /// # Errors
    /// The lease ended while waiting, or the group is unavailable.
    pub async fn lock(&self, name: impl AsRef<[u8]>, ttl: Duration) -> Result<Lock, Error> {
        self.campaign(name, [], ttl).await
    }

    /// Like [`lock`](Self::lock), with a value that others see through [`leader`](Self::leader).
    ///
    /// # Errors
    /// The lease ended while waiting, or the group is unavailable.
    pub async fn campaign(
        &self,
        name: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Lock, Error> {
        let lease = self.lease(ttl).await?;
        let claim = tokio::select! {
            biased;
            () = lease.lost() => return Err(Error::LeaseNotFound),
            claim = Box::pin(self.acquire(name.as_ref(), value.as_ref(), lease.id())) => claim?,
        };
        Ok(Lock { lease, claim })
    }

    /// Returns the key and value of a lock's holder. Its `create_revision` is the fencing token.
    ///
    /// # Errors
    /// The group is unavailable.
    pub async fn leader(&self, name: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        Ok(self.range(contender(name.as_ref(), SortOrder::Ascend, 0)).await?.kvs.pop())
    }

    /// Runs operations atomically, only if the fence's lock is still held.
    ///
    /// # Errors
    /// [`Error::Stale`] if the lock is no longer held. Otherwise the same as [`txn`](Self::txn).
    pub async fn fenced(
        &self,
        fence: &Fence,
        ops: impl IntoIterator<Item = RequestOp>,
    ) -> Result<TxnResponse, Error> {
        // A missing key would match a token of 0.
        let is_held = Compare::created_at(&fence.key, fence.token.max(1));
        let done = self.txn(TxnRequest::new([is_held], ops)).await?;
        if done.succeeded { Ok(done) } else { Err(Error::Stale) }
    }

    pub(crate) async fn release(&self, fence: &Fence) -> Result<TxnResponse, Error> {
        self.fenced(fence, [RequestOp::delete(&fence.key)]).await
    }

    /// Joins a lock's queue with a lease, and waits until the lock is acquired.
    pub(crate) async fn acquire(
        &self,
        name: &[u8],
        value: &[u8],
        lease: i64,
    ) -> Result<Claim, Error> {
        // Runs in its own task, so that the claim is dropped and its key deleted even if the caller
        // cancels.
        let store = self.clone();
        let value = value.to_vec();
        let key = [name, format!("/{lease:x}").as_bytes()].concat();
        let enqueued =
            self.0.runtime.spawn_task(async move { store.enqueue(key, value, lease).await });
        let mut claim = enqueued.await.map_err(|_| aether_consensus::SubmitError::Closed)??;
        let Fence { key, token } = claim.fence.clone();
        loop {
            let before = contender(name, SortOrder::Descend, token - 1);
            let done =
                self.fenced(&claim.fence, [before.into()]).await.map_err(|error| match error {
                    Error::Stale => Error::LeaseNotFound,
                    error => error,
                })?;
            let mut ranges = done.responses.iter().flat_map(|op| &op.response_range);
            let Some(before) = ranges.find_map(|range| range.kvs.first()) else {
                claim.is_kept = false;
                claim.queued_at = None;
                return Ok(claim);
            };
            // This contender doesn't hold the lock, so its key is safe to delete on cancellation,
            // even if an earlier request created the key.
            claim.is_kept = false;
            self.deletion_of([&key, &before.key], done.revision()).await?;
        }
    }

    async fn enqueue(self, key: Vec<u8>, value: Vec<u8>, lease: i64) -> Result<Claim, Error> {
        let put = RequestOp::put_leased(&key, &value, lease);
        let get = RequestOp::get(&key);
        // A retry keeps its place in the queue, because a put doesn't change `create_revision`.
        let done = self.txn(TxnRequest::new([], [get, put])).await?;
        let mut ranges = done.responses.iter().flat_map(|op| &op.response_range);
        let known = ranges.find_map(|range| range.kvs.first()).map(|kv| kv.create_revision);
        let fence = Fence { key: key.into(), token: known.unwrap_or(done.revision()) };
        // If an earlier request created the key, this contender may already hold the lock, so the
        // key must not be deleted.
        Ok(Claim { store: self, fence, is_kept: known.is_some(), queued_at: Some(done.revision()) })
    }

    /// Waits until one of the keys may have been deleted after a revision.
    async fn deletion_of<const N: usize>(
        &self,
        keys: [&Bytes; N],
        after: i64,
    ) -> Result<(), Error> {
        let mut watcher = Watcher::new(self, Cost::UNENCODED);
        for (id, key) in (0..).zip(keys) {
            let key = key.clone();
            let start = after + 1;
            match watcher.add(id, Filter { key, start, skips_puts: true, ..Filter::default() }) {
                Err(Error::Compacted { .. }) => return Ok(()),
                added => added?,
            };
        }
        watcher.next().await.map(drop)
    }
}

impl Lock {
    /// Returns the fence for this acquisition of the lock.
    pub const fn fence(&self) -> &Fence {
        &self.claim.fence
    }

    /// Waits until the lock may be lost: its lease could not be renewed, or its key was deleted.
    pub async fn lost(&self) {
        let store = &self.claim.store;
        let Fence { key, token } = &self.claim.fence;
        let deleted = async {
            let local = RangeRequest { serializable: true, ..RangeRequest::key(key) };
            while let Ok(found) = store.range(local.clone()).await
                && found.kvs.iter().any(|kv| kv.create_revision == *token)
            {
                let _ = store.deletion_of([key], found.header.unwrap_or_default().revision).await;
            }
        };
        tokio::select! {
            () = self.lease.lost() => {}
            () = deleted => {}
        }
    }

    /// Changes the leader's published value, without a new election.
    ///
    /// # Errors
    /// The lock was lost, or the group is unavailable.
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<(), Error> {
        let put = proclamation(self.fence(), Bytes::copy_from_slice(value.as_ref()));
        self.claim.store.fenced(self.fence(), [put]).await.map(drop)
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// The lock was already lost, or the group is unavailable.
    pub async fn release(mut self) -> Result<(), Error> {
        self.claim.is_kept = true;
        let released = self.claim.store.release(&self.claim.fence).await;
        let _ = self.lease.revoke().await;
        released.map(drop)
    }
}

pub(crate) fn proclamation(fence: &Fence, value: Bytes) -> RequestOp {
    PutRequest { key: fence.key.clone(), value, ignore_lease: true, ..PutRequest::default() }.into()
}
