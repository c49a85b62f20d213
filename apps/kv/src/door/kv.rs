//! The services `KV` and `Lease`.

use futures::{StreamExt as _, TryStreamExt as _};
use tonic::Status;

use super::exchange::{Caller, Messages};
use crate::{
    error::Error,
    machine::{Op, rows::Rows as _},
    rpc::{
        DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
        RangeResponse, TxnRequest, TxnResponse,
        door::{
            Done, Empty, LeaseGrantRequest, LeaseLeasesResponse, LeaseRequest, LeaseResponse,
            RevisionRequest,
        },
    },
};

/// The maximum renewals that one stream has in flight.
const MAX_RENEWALS: usize = 256;

pub(super) async fn range(caller: Caller, request: RangeRequest) -> Result<RangeResponse, Status> {
    let mut response = caller.store.range(request).await?;
    caller.complete(&mut response.header);
    Ok(response)
}

pub(super) async fn put(caller: Caller, request: PutRequest) -> Result<PutResponse, Status> {
    let mut done = caller.txn(TxnRequest::new([], [request.into()])).await?;
    let mut response = *done.responses.pop().and_then(|it| it.response_put).unwrap_or_default();
    caller.complete(&mut response.header);
    Ok(response)
}

pub(super) async fn delete_range(
    caller: Caller,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Status> {
    let mut done = caller.txn(TxnRequest::new([], [request.into()])).await?;
    let response = done.responses.pop().and_then(|it| it.response_delete_range);
    let mut response = *response.unwrap_or_default();
    caller.complete(&mut response.header);
    Ok(response)
}

pub(super) async fn txn(caller: Caller, request: TxnRequest) -> Result<TxnResponse, Status> {
    let mut response = caller.txn(request).await?;
    caller.complete(&mut response.header);
    Ok(response)
}

pub(super) async fn compact(caller: Caller, request: RevisionRequest) -> Result<Done, Status> {
    let done = caller.store.submit(Op::Compact(request.revision)).await?;
    Ok(Done { header: caller.header_at(done.revision()) })
}

pub(super) async fn grant(
    caller: Caller,
    request: LeaseGrantRequest,
) -> Result<LeaseResponse, Status> {
    let (grant, revision) = caller.store.grant(request.id, request.ttl).await?;
    let header = caller.header_at(revision);
    Ok(LeaseResponse { header, id: grant.id, ttl: grant.ttl, ..LeaseResponse::default() })
}

pub(super) async fn revoke(caller: Caller, request: LeaseRequest) -> Result<Done, Status> {
    let done = caller.store.submit(Op::Revoke(request.id)).await?;
    Ok(Done { header: caller.header_at(done.revision()) })
}

/// Renews leases. One that is gone is answered with a time to live of 0.
pub(super) fn keep_alive(
    caller: Caller,
    requests: Messages<LeaseRequest>,
) -> Messages<LeaseResponse> {
    let renew = move |LeaseRequest { id, .. }| {
        let caller = caller.clone();
        async move {
            match caller.store.submit(Op::Renew(id)).await {
                Ok(_) | Err(Error::LeaseNotFound) => {}
                Err(error) => return Err(error.into()),
            }
            let lease = caller.store.0.group.query_local(|_, view| view.lease(id));
            let ttl = lease.map_err(Error::from)?.map_or(0, |lease| lease.ttl);
            Ok(LeaseResponse { header: caller.header()?, id, ttl, ..LeaseResponse::default() })
        }
    };
    requests.map_ok(renew).try_buffered(MAX_RENEWALS).boxed()
}

/// Describes a lease. One that is gone has a time to live of -1.
pub(super) async fn time_to_live(
    caller: Caller,
    LeaseRequest { id, keys }: LeaseRequest,
) -> Result<LeaseResponse, Status> {
    let store = &caller.store.0;
    let read = store.group.query(|_, view| {
        let keys = if keys { view.attached(id).collect() } else { Vec::new() };
        (view.meta().revision, view.lease(id), keys)
    });
    let (revision, lease, keys) = read.await.map_err(Error::from)?;
    let remaining = lease.map(|lease| store.timers.remaining(id, &lease));
    // A lease that was just renewed has slightly less than its whole time.
    let seconds =
        |left: std::time::Duration| (left.as_millis().saturating_sub(1) / 1000).try_into();
    let ttl = remaining.map_or(-1, |left| seconds(left).unwrap_or(i64::MAX));
    let granted_ttl = lease.map_or(0, |lease| lease.ttl);
    Ok(LeaseResponse { header: caller.header_at(revision), id, ttl, granted_ttl, keys })
}

pub(super) async fn leases(caller: Caller, _: Empty) -> Result<LeaseLeasesResponse, Status> {
    let item = |(id, _)| LeaseRequest { id, keys: false };
    let read = caller.store.0.group.query(|_, view| view.leases().map(item).collect());
    let leases = read.await.map_err(Error::from)?;
    Ok(LeaseLeasesResponse { header: caller.header()?, leases })
}
