//! etcd's `Lock` and `Election` services.

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tonic::{Code, Status};

use super::{
    exchange::{Caller, Messages},
    status::etcd,
};
use crate::{
    error::Error,
    lock::{Fence, contender, proclamation},
    rpc::{
        KeyValue, RangeRequest, SortOrder,
        server::{
            CampaignRequest, CampaignResponse, Done, LeaderKey, LeaderResponse, LockResponse,
            ProclaimRequest, UnlockRequest,
        },
    },
    store::Store,
};

/// The time to live of the lease that is granted if a request has none, in seconds, as in etcd.
const DEFAULT_TTL: i64 = 60;

async fn acquire(caller: &Caller, request: CampaignRequest) -> Result<LeaderKey, Status> {
    let CampaignRequest { name, mut lease, value } = request;
    if lease == 0 {
        lease = caller.store.grant(0, DEFAULT_TTL).await?.0.id;
    }
    let Fence { key, token } = match caller.store.acquire(&name, &value, lease).await {
        // etcd's lock and election services report this error with the code `Unknown`.
        Err(Error::LeaseNotFound) => return Err(etcd(Code::Unknown, "requested lease not found")),
        claim => claim?.keep(),
    };
    Ok(LeaderKey { name, key, rev: token, lease })
}

pub(super) async fn lock(caller: Caller, request: CampaignRequest) -> Result<LockResponse, Status> {
    let key = acquire(&caller, CampaignRequest { value: Bytes::new(), ..request }).await?.key;
    Ok(LockResponse { header: caller.header()?, key })
}

pub(super) async fn unlock(caller: Caller, request: UnlockRequest) -> Result<Done, Status> {
    caller.store.delete(request.key).await?;
    Ok(Done { header: caller.header()? })
}

pub(super) async fn campaign(
    caller: Caller,
    request: CampaignRequest,
) -> Result<CampaignResponse, Status> {
    let leader = Some(acquire(&caller, request).await?);
    Ok(CampaignResponse { header: caller.header()?, leader })
}

fn fence_of(request: &ProclaimRequest) -> Result<Fence, Status> {
    let leader = request.leader.as_ref();
    let leader = leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))?;
    Ok(Fence { key: leader.key.clone(), token: leader.rev })
}

pub(super) async fn proclaim(caller: Caller, request: ProclaimRequest) -> Result<Done, Status> {
    let fence = fence_of(&request)?;
    let done = caller.store.fenced(&fence, [proclamation(&fence, request.value)]).await?;
    Ok(Done { header: caller.header_at(done.revision()) })
}

pub(super) async fn resign(caller: Caller, request: ProclaimRequest) -> Result<Done, Status> {
    match caller.store.release(&fence_of(&request)?).await {
        Ok(_) | Err(Error::Stale) => Ok(Done { header: caller.header()? }),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn leader(
    caller: Caller,
    request: CampaignRequest,
) -> Result<LeaderResponse, Status> {
    let kv = caller.store.leader(request.name).await?;
    let kv = Some(kv.ok_or_else(|| Status::unknown("election: no leader"))?);
    Ok(LeaderResponse { header: caller.header()?, kv })
}

/// Reads the leader's key at the first revision after `at` that may have changed it, or at the
/// current revision if `at` is 0. Also returns that revision.
async fn leader_after(
    store: &Store,
    name: &[u8],
    at: i64,
) -> Result<(Option<KeyValue>, i64), Error> {
    let oldest = contender(name, SortOrder::Ascend, 0);
    let mut revision = 0;
    if at > 0 {
        let events =
            store.watch(RangeRequest { revision: at + 1, ..oldest.clone() })?.next().await?;
        revision =
            events.first().and_then(|event| event.kv.as_ref()).map_or(at, |kv| kv.mod_revision);
    }
    let mut found = store.range(RangeRequest { revision, ..oldest }).await?;
    if at == 0 {
        revision = found.header.map_or(1, |header| header.revision);
    }
    Ok((found.kvs.pop(), revision))
}

/// Streams every change of the leader or of its published value, in order. If changes are compacted
/// before this member has read them, the stream goes on with the current leader.
pub(super) fn observe(
    caller: Caller,
    requests: Messages<CampaignRequest>,
) -> Messages<LeaderResponse> {
    let leaders = move |CampaignRequest { name, .. }| {
        // `at` is the revision that was read last, and `reported` is the `mod_revision` of the
        // leader key that was sent last.
        stream::try_unfold(
            (caller.clone(), name, 0, 0),
            |(caller, name, mut at, reported)| async move {
                loop {
                    let (leader, revision) = match leader_after(&caller.store, &name, at).await {
                        Err(Error::Compacted { .. }) => (None, 0),
                        found => found?,
                    };
                    at = revision;
                    if let Some(kv) = leader.filter(|kv| kv.mod_revision != reported) {
                        let header = caller.header_at(at);
                        let reported = kv.mod_revision;
                        let response = LeaderResponse { header, kv: Some(kv) };
                        return Ok::<_, Status>(Some((response, (caller, name, at, reported))));
                    }
                }
            },
        )
    };
    requests.take(1).map_ok(leaders).try_flatten().boxed()
}
