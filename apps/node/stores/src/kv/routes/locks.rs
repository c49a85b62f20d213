//! The route that shows a store's locks, elections and leases.

use aether_kv::{LeaseStatus, LockStatus, rpc::KeyValue};
use aether_node_api::{
    kv::{KvContender, KvLease, KvLock, KvLocks},
    problem::Problem,
};
use axum::{
    Json,
    extract::{Path, State},
};

use crate::kv::Api;

/// Length in bytes at which names and keys are cut.
const MAX_TEXT: usize = 256;

/// Lists a store's locks and elections with their holders and waiters, and its leases.
///
/// Reads this node's copy, so it needs no majority and may be stale. Never act as a lock's holder
/// because of this answer.
#[utoipa::path(get, path = "/v1/stores/{store}/locks", operation_id = "listStoreLocks",
    params(("store" = String, Path)), responses((status = 200, body = KvLocks)))]
pub(super) async fn locks(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<KvLocks>, Problem> {
    let store = api.stores.get(&name)?;
    let _permit = api.work_permit().await?;
    let leased = store.leased().await?;
    Ok(Json(KvLocks {
        revision: leased.revision,
        is_stale: store.status()?.group.leader.is_none(),
        locks: leased.locks.iter().filter_map(api_lock).collect(),
        leases: leased.leases.iter().map(api_lease).collect(),
        is_complete: leased.is_complete,
    }))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_TEXT)]).into_owned()
}

fn api_lock(lock: &LockStatus) -> Option<KvLock> {
    let mut contenders = lock.contenders.iter().map(api_contender);
    let holder = contenders.next()?;
    let waiters = contenders.collect();
    Some(KvLock { name: text(&lock.name), holder, waiters, waiting: lock.waiting })
}

fn api_contender(key: &KeyValue) -> KvContender {
    let lease = format!("{:x}", key.lease);
    KvContender { lease, token: key.create_revision, value: text(&key.value) }
}

fn api_lease(lease: &LeaseStatus) -> KvLease {
    KvLease {
        id: format!("{:x}", lease.id),
        ttl_seconds: lease.ttl.as_secs(),
        renewed_ms: lease.renewed,
        keys: lease.keys.iter().map(|key| text(key)).collect(),
    }
}
