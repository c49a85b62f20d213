//! Leases, which delete their keys unless the holder keeps renewing them.

use std::time::Duration;

use aether_mesh::Clock;
use aether_task::JoinSet;
use tokio::sync::watch;

use crate::{
    error::Error,
    machine::{Grant, Op},
    store::Store,
};

/// The minimum time to live. A shorter lease would not survive a leader election.
const MIN_TTL_SECONDS: i64 = 2;
/// The maximum time to live.
const MAX_TTL_SECONDS: i64 = 9_000_000_000;
/// The delay after a failed renewal.
const RETRY: Duration = Duration::from_millis(200);

/// A lease that is renewed for as long as this handle exists. Keys that are
/// [put with it](crate::rpc::RequestOp::put_leased) are deleted when it ends.
///
/// The lease stays valid for at least its time to live after the last acknowledged renewal was
/// sent, and longer if the leader changes. Dropping the handle lets the lease expire.
#[derive(Debug)]
pub struct Lease {
    store: Store,
    id: i64,
    /// A channel that closes when the lease may have ended.
    alive: watch::Receiver<()>,
    _renewal: JoinSet<()>,
}

impl Store {
    /// Grants a lease. `ttl` is rounded up to whole seconds, with a minimum of two.
    ///
    /// # Errors
    /// The store is full, or the group is unavailable.
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Error> {
        let seconds = i64::try_from(ttl.as_millis().div_ceil(1000)).unwrap_or(i64::MAX);
        let clock = Clock::start();
        let (Grant { id, ttl }, _) = self.grant(0, seconds).await?;
        let (sender, alive) = watch::channel(());
        let mut renewal = JoinSet::new();
        let store = self.clone();
        let ttl = Duration::from_secs(ttl.unsigned_abs());
        let renew = async move {
            keep_alive(&store, id, ttl, clock).await;
            drop(sender);
        };
        renewal.spawn_on(renew, &self.0.runtime);
        Ok(Lease { store: self.clone(), id, alive, _renewal: renewal })
    }

    /// Grants a lease, choosing a random id if `id` is 0. Returns the grant and the store's
    /// revision.
    pub(crate) async fn grant(&self, id: i64, ttl: i64) -> Result<(Grant, i64), Error> {
        if ttl > MAX_TTL_SECONDS {
            return Err(Error::LongLease);
        }
        #[expect(clippy::disallowed_methods, reason = "the id is chosen outside the state machine")]
        let id = if id == 0 { (rand::random::<u64>() >> 1 | 1).cast_signed() } else { id };
        let grant = Grant { id, ttl: ttl.max(MIN_TTL_SECONDS) };
        Ok((grant, self.submit(Op::Grant(grant)).await?.revision()))
    }
}

/// Keeps renewing a lease that was requested when `clock` started. Returns once the lease may have
/// ended.
async fn keep_alive(store: &Store, id: i64, ttl: Duration, clock: Clock) {
    let mut renewed = aether_core::Time::ZERO;
    loop {
        let renew = async {
            clock.sleep_until(Some(renewed + ttl / 3)).await;
            loop {
                let sent = clock.now();
                match store.submit(Op::Renew(id)).await {
                    Ok(_) => return Some(sent),
                    Err(Error::LeaseNotFound) => return None,
                    Err(_) => tokio::time::sleep(RETRY).await,
                }
            }
        };
        tokio::select! {
            biased;
            () = clock.sleep_until(Some(renewed + ttl)) => return,
            sent = renew => match sent {
                Some(sent) => renewed = sent,
                None => return,
            },
        }
    }
}

impl Lease {
    /// Returns the lease's id.
    pub const fn id(&self) -> i64 {
        self.id
    }

    /// Waits until the lease may have ended, because it could not be renewed in time or was found
    /// to be revoked. Returns before the store expires the lease, unless this process was paused.
    pub async fn lost(&self) {
        let _ = self.alive.clone().changed().await;
    }

    /// Revokes the lease and deletes its keys in one revision.
    ///
    /// # Errors
    /// The lease has already ended, or the group is unavailable.
    pub async fn revoke(self) -> Result<(), Error> {
        self.store.submit(Op::Revoke(self.id)).await.map(drop)
    }
}
