//! Serving requests from other nodes of the map.

use std::{collections::BTreeSet, sync::Arc};

use aether_core::{Hash, PublicKey};
use aether_mesh::{Call, Failure, Service, identity};
use aether_task::Spawn as _;
use ciborium::Value;
use minicbor::bytes::{ByteArray, ByteVec};

use super::{
    open_map::{ENDPOINT, Shared},
    proto::{
        Declined, Level, MapRequest, MapResponse, Role,
        message::{MAX_PAGE, MAX_PAGE_KEYS, named, read_all_rows, write_context, write_elements},
        placement::items,
    },
};
use crate::{
    log::proto::map::{self, Action, Edit, Keys},
    replication::{PartitionRequest, Space, tag},
};

/// Maximum number of requests served concurrently.
const MAX_CONCURRENCY: u32 = 256;

/// Creates the service that the nodes of a map use to call each other.
pub(super) fn service(shared: Arc<Shared>) -> Service {
    let handler = move |call: Call<Value>| {
        let shared = Arc::clone(&shared);
        async move {
            let refused = || {
                Failure::new(
                    1,
                    "request rejected: the caller did not prove that it has access to the map",
                )
            };
            let caller = identity::public_key(&call.caller).ok_or_else(refused)?;
            let Value::Bytes(bytes) = call.value else { return Err(refused()) };
            let (proof, payload) = bytes.split_at_checked(32).ok_or_else(refused)?;
            if proof != tag(&shared.control.id(), &caller, &shared.me) {
                return Err(refused());
            }
            let request = MapRequest::decode(payload)?;
            Ok(Value::Bytes(on_request(&shared, caller, request).await.encode()))
        }
    };
    Service::new().concurrency(MAX_CONCURRENCY).endpoint(ENDPOINT, handler)
}

/// Handles a request.
pub(super) async fn on_request(
    shared: &Arc<Shared>,
    from: PublicKey,
    request: MapRequest,
) -> MapResponse {
    let response = match request {
        MapRequest::Write { partition, key, value, level } => {
            let level = Level::from_byte(level);
            write(shared, partition, key.into(), value.map(Into::into), level).await
        }
        MapRequest::Get { partition, key } => get(shared, partition, key.into()).await,
        MapRequest::Scan { partition, from, limit } => {
            let limit = usize::try_from(limit).unwrap_or(usize::MAX).clamp(1, MAX_PAGE_KEYS);
            scan(shared, partition, from.into(), limit).await
        }
        MapRequest::Compare { partition, view, rows } => {
            compare(shared, from, partition, Hash::from_bytes(view.into()), &rows).await
        }
        MapRequest::Hasten { partition, peer } => {
            if let Some(copy) = shared.copy(partition) {
                shared
                    .notify_driver(PartitionRequest::Compare {
                        space: copy.id(),
                        peer: named(&peer),
                    })
                    .await;
            }
            Ok(MapResponse::Hastened {})
        }
    };
    response.unwrap_or_else(MapResponse::from)
}

/// Converts a write into an edit of a partition's space.
pub(super) fn edit(key: Vec<u8>, value: Option<Vec<u8>>) -> Result<Edit, map::EditError> {
    Edit::new(items(), key, value.map_or(Action::Remove, Action::Put))
}

/// Coordinates a write.
async fn write(
    shared: &Shared,
    partition: u16,
    key: Vec<u8>,
    value: Option<Vec<u8>>,
    level: Option<Level>,
) -> Result<MapResponse, Declined> {
    let level = level.ok_or(Declined::Failed)?;
    match shared.state().role(partition) {
        Role::Owner { is_whole: true } => {}
        Role::Owner { is_whole: false } => return Err(Declined::NotWhole),
        Role::Former { .. } | Role::Stranger => return Err(Declined::NotOwner),
    }
    let copy = shared.copy(partition).ok_or(Declined::NotWhole)?;
    let edit = edit(key, value).map_err(|_| Declined::Failed)?;
    let written = copy.edit(vec![edit]).await.map_err(|_| Declined::Failed)?;
    // There was nothing to remove.
    let Some(entry) = written else { return Ok(MapResponse::Written { held: 1 }) };
    let mut state = shared.state.subscribe();
    loop {
        let placement = state.borrow_and_update().placement.clone().ok_or(Declined::Failed)?;
        let mut peers: BTreeSet<PublicKey> = placement.owners(partition).iter().copied().collect();
        let own = usize::from(peers.remove(&shared.me));
        let need = placement.need(partition, level).saturating_sub(own);
        let space = copy.id();
        let held = shared.call_driver(|reply| PartitionRequest::Await {
            space,
            entry,
            peers,
            need,
            reply,
        });
        tokio::select! {
            held = held => {
                let held = own + held.ok_or(Declined::Failed)?;
                return Ok(MapResponse::Written { held: u16::try_from(held).unwrap_or(u16::MAX) });
            }
            // Wait for the owners under the new membership instead.
            changed = state.wait_for(|state| {
                state.placement.as_ref().is_none_or(|now| now.view() != placement.view())
            }) => drop(changed.map_err(|_| Declined::Failed)?),
        }
    }
}

/// Returns the copy to read, the view, whether it counts in quorums, and the causal context.
async fn readable(
    shared: &Shared,
    partition: u16,
) -> Result<(Space, ByteArray<32>, bool, ByteVec), Declined> {
    let state = shared.state();
    let owns = match state.role(partition) {
        Role::Owner { is_whole: true } => true,
        Role::Former { was_whole: true } => false,
        Role::Owner { .. } => return Err(Declined::NotWhole),
        Role::Former { .. } | Role::Stranger => return Err(Declined::NotOwner),
    };
    let copy = shared.copy(partition).ok_or(Declined::NotWhole)?;
    let space = copy.id();
    let context = shared.call_driver(|reply| PartitionRequest::Context { space, reply }).await;
    let (context, is_exact) = context.ok_or(Declined::Failed)?;
    let context = ByteVec::from(write_context(&context));
    let view = state.placement.ok_or(Declined::Failed)?.view();
    Ok((copy, ByteArray::from(*view.as_bytes()), owns && is_exact, context))
}

async fn get(shared: &Shared, partition: u16, key: Vec<u8>) -> Result<MapResponse, Declined> {
    let (copy, view, owns, context) = readable(shared, partition).await?;
    let read = move || map::get(&items(), &key, copy.storage(), copy.feeds());
    let elements = blocking(shared, read).await?.map_err(|_| Declined::Failed)?;
    let elements = ByteVec::from(write_elements(&elements));
    Ok(MapResponse::Answer { view, owns, context, elements })
}

async fn scan(
    shared: &Shared,
    partition: u16,
    from: Vec<u8>,
    limit: usize,
) -> Result<MapResponse, Declined> {
    let (copy, view, owns, context) = readable(shared, partition).await?;
    let read = move || {
        let mut page = (Vec::new(), false);
        let mut bytes = 0;
        for item in map::scan(&items(), Keys::From(&from), copy.storage()) {
            let (key, alive) = item?;
            let elements = write_elements(&alive.elements(copy.storage(), copy.feeds())?);
            let is_full = page.0.len() == limit || bytes + elements.len() > MAX_PAGE;
            if is_full && !page.0.is_empty() {
                page.1 = true;
                break;
            }
            bytes += key.len() + elements.len();
            page.0.push((ByteVec::from(key), ByteVec::from(elements)));
        }
        Ok::<_, aether_store::ReadError>(page)
    };
    let (keys, more) = blocking(shared, read).await?.map_err(|_| Declined::Failed)?;
    Ok(MapResponse::Page { view, owns, context, keys, more })
}

/// Runs a disk read on a blocking thread.
async fn blocking<T: Send + 'static>(
    shared: &Shared,
    read: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Declined> {
    shared.control.runtime().spawn_blocking_task(read).await.map_err(|_| Declined::Failed)
}

async fn compare(
    shared: &Shared,
    from: PublicKey,
    partition: u16,
    view: Hash,
    rows: &[ByteVec],
) -> Result<MapResponse, Declined> {
    let rows = read_all_rows(rows).ok_or(Declined::Failed)?;
    let before = shared.state();
    let copy = shared.copy(partition);
    let space = copy.as_ref().map(Space::id);
    let covers = match space {
        Some(space) => {
            shared.call_driver(|reply| PartitionRequest::Covers { space, rows, reply }).await
        }
        None => None,
    };
    let after = shared.state();
    // Report ownership only if this node owned the partition throughout the comparison.
    let owns = |role| matches!(role, Role::Owner { .. });
    let owns = owns(before.role(partition)) && owns(after.role(partition));
    let is_same = after.placement.is_some_and(|placement| placement.view() == view);
    if let (Some((false, _)), Some(space)) = (covers, space) {
        shared.notify_driver(PartitionRequest::Compare { space, peer: from }).await;
    }
    Ok(MapResponse::Compared {
        same_view: is_same,
        owns,
        has_copy: covers.is_some(),
        covers_yours: covers.is_some_and(|(covers, _)| covers),
        covers_mine: covers.is_some_and(|(_, covered)| covered),
    })
}
