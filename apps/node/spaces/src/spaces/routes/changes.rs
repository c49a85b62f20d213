//! What has changed in a map since a client last read it.

use std::collections::BTreeSet;

use aether_crdt::{Changed, LookupError, Map, proto::id::Position};
use aether_node_api::{
    problem::Problem,
    spaces::{MapChange, MapChanges},
};
use axum::{
    Json,
    extract::{Path, Query, State},
};
use futures::FutureExt as _;
use serde::Deserialize;

use super::{blocking, open, open_problem, value::AnyJson};
use crate::spaces::Api;

/// The most entries of the space that are searched for changes.
const MAX_ENTRIES: u64 = 20_000;
/// The most bytes of keys and values in a response.
const MAX_BYTES: usize = 4 << 20;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ChangesQuery {
    epoch: Option<String>,
    after: Option<u64>,
}

/// Returns the keys of a map that have changed after a position, each with this node's current
/// value. A client that keeps a copy of the map passes the `epoch` and `position` of the previous
/// response. If `changes` is `null`, it reads the whole map again.
#[utoipa::path(get, path = "/v1/spaces/{space}/changes/{map}",
    operation_id = "listSpaceMapChanges",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("map" = String, Path, description = "The map's name."),
        ("epoch" = Option<String>, Query, description = "The epoch of the position."),
        ("after" = Option<u64>, Query, description = "The position of the client's copy."),
    ),
    responses(
        (status = 200, body = MapChanges),
        (status = 404, description = "No such space.", body = Problem),
    ))]
pub(super) async fn changes(
    State(api): State<Api>,
    Path((space, map)): Path<(String, String)>,
    Query(query): Query<ChangesQuery>,
) -> Result<Json<MapChanges>, Problem> {
    let space = open(&api.spaces, &space).await?;
    let epoch = format!("{:016x}", space.epoch());
    let position = space.status().await.map_err(open_problem)?.entries;
    let is_near = |after: &u64| position.saturating_sub(*after) <= MAX_ENTRIES;
    let changes = match query.after.filter(is_near).filter(|_| query.epoch.as_ref() == Some(&epoch))
    {
        Some(after) => {
            let map = space.map(&map);
            blocking(move || read(&map, after)).await?
        }
        None => None,
    };
    Ok(Json(MapChanges { epoch, position, changes }))
}

fn read(map: &Map<String, AnyJson>, after: u64) -> Result<Option<Vec<MapChange>>, LookupError> {
    let mut watch = map.watch(Some(Position::from_number(after)));
    let mut keys = BTreeSet::new();
    // A watch waits only once it has read all that is stored.
    while let Some(changed) = watch.next().now_or_never().flatten() {
        let Changed::Key { key, .. } = changed? else { return Ok(None) };
        keys.insert(key);
    }
    let mut changes = Vec::new();
    let mut bytes = 0;
    for key in keys {
        let value = match map.get(&key) {
            Ok(value) => value.map(|AnyJson(value)| value),
            Err(error @ (LookupError::Store(_) | LookupError::Left)) => return Err(error),
            // Pages of the map leave such a key out too.
            Err(_) => None,
        };
        bytes += key.len() + value.as_ref().map_or(0, |value| value.to_string().len());
        if bytes > MAX_BYTES {
            return Ok(None);
        }
        changes.push(MapChange { key, value });
    }
    Ok(Some(changes))
}
