//! etcd's `KV` and `Lease` services.

use aether_consensus::View;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use tonic::Status;

use super::exchange::{Caller, Messages};
use crate::{
    error::Error,
    machine::{Op, meter::Meter, rows::Rows as _, txn::MAX_QUERY},
    rpc::{
        DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
        RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
        server::{
            Done, Empty, LeaseGrantRequest, LeaseLeasesResponse, LeaseRequest, LeaseResponse,
            RevisionRequest,
        },
    },
};

/// The maximum renewals that one stream has in flight.
const MAX_RENEWALS: usize = 256;

pub(super) async fn range(caller: Caller, request: RangeRequest) -> Result<RangeResponse, Status> {
    let mut done = caller.txn(TxnRequest::new([], [request.into()])).await?;
    let mut response = *done.responses.pop().and_then(|op| op.response_range).unwrap_or_default();
    caller.complete(&mut response.header);
    Ok(response)
}

pub(super) async fn put(caller: Caller, request: PutRequest) -> Result<PutResponse, Status> {
    let mut done = caller.txn(TxnRequest::new([], [request.into()])).await?;
    let mut response = *done.responses.pop().and_then(|op| op.response_put).unwrap_or_default();
    caller.complete(&mut response.header);
    Ok(response)
}

pub(super) async fn delete_range(
    caller: Caller,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Status> {
    let mut done = caller.txn(TxnRequest::new([], [request.into()])).await?;
    let response = done.responses.pop().and_then(|op| op.response_delete_range);
    let mut response = *response.unwrap_or_default();
    caller.complete(&mut response.header);
    Ok(response)
}

pub(super) async fn txn(caller: Caller, request: TxnRequest) -> Result<TxnResponse, Status> {
    let mut response = caller.txn(request).await?;
    caller.complete(&mut response.header);
    clear_nested_headers(&mut response);
    Ok(response)
}

/// Clears the headers of nested transactions, to match etcd.
fn clear_nested_headers(response: &mut TxnResponse) {
    for nested in response.responses.iter_mut().filter_map(|op| op.response_txn.as_mut()) {
        nested.header = Some(ResponseHeader::default());
        clear_nested_headers(nested);
    }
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

/// Renews leases. A lease that doesn't exist is reported with a time to live of 0.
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

/// Describes a lease. A lease that doesn't exist is reported with a time to live of -1.
pub(super) async fn time_to_live(
    caller: Caller,
    LeaseRequest { id, keys }: LeaseRequest,
) -> Result<LeaseResponse, Status> {
    let store = &caller.store.0;
    let mut meter = Meter::new(caller.cost, MAX_QUERY);
    let read = store.group.query(|_, view| {
        let add = |key: Bytes| meter.add(key.len() as u64).map(|()| key);
        let keys = if keys { view.attached(id).map(add).collect() } else { Ok(Vec::new()) };
        (view.meta().revision, view.lease(id), keys)
    });
    let (revision, lease, keys) = read.await.map_err(Error::from)?;
    let keys = keys?;
    caller.hold(meter.into_memory());
    let remaining = match &lease {
        Some(lease) => Some(store.timers.remaining(&store.group, id, lease).await),
        None => None,
    };
    // Round down, so that even a lease that was just renewed reports less than its full time to
    // live.
    let seconds =
        |left: std::time::Duration| (left.as_millis().saturating_sub(1) / 1000).try_into();
    let ttl = remaining.map_or(-1, |left| seconds(left).unwrap_or(i64::MAX));
    let granted_ttl = lease.map_or(0, |lease| lease.ttl);
    Ok(LeaseResponse { header: caller.header_at(revision), id, ttl, granted_ttl, keys })
}

pub(super) async fn leases(caller: Caller, _: Empty) -> Result<LeaseLeasesResponse, Status> {
    let mut meter = Meter::new(caller.cost, MAX_QUERY);
    let item = |(id, _)| meter.add(0).map(|()| LeaseRequest { id, keys: false });
    let list = |_: &_, view: &View<'_>| view.leases().map(item).collect::<Result<_, _>>();
    let leases = caller.store.0.group.query(list).await.map_err(Error::from)??;
    caller.hold(meter.into_memory());
    Ok(LeaseLeasesResponse { header: caller.header()?, leases })
}
