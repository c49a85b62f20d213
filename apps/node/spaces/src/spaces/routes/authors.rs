//! The authors of a map's values.

use std::collections::BTreeMap;

use aether_crdt::{Map, MapBatch};
use aether_node_api::{problem::Problem, spaces::SpaceUser};
use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
};
use serde::Deserialize;
use utoipa::ToSchema;

use super::{AnyJson, Api, blocking, open, write_problem};
use crate::users::{Caller, Users};

const MAX_KEYS: usize = 1000;

/// Keys of a map.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MapKeys {
    /// The map's name.
    map: String,
    /// At most 1,000 keys.
    keys: Vec<String>,
}

/// Returns who wrote the values that this node has for some keys. A key is left out if it has no
/// value, or if a compaction has moved a value that no page wrote.
#[utoipa::path(post, path = "/v1/spaces/{space}/authors", operation_id = "listSpaceMapAuthors",
    params(("space" = String, Path, description = "The space's id, or its name.")),
    request_body = MapKeys,
    responses(
        (status = 200, body = BTreeMap<String, SpaceUser>),
        (status = 413, description = "Too many keys.", body = Problem),
    ))]
pub(super) async fn authors(
    State(api): State<Api>,
    Path(space): Path<String>,
    Json(MapKeys { map, keys }): Json<MapKeys>,
) -> Result<Json<BTreeMap<String, SpaceUser>>, Problem> {
    if keys.len() > MAX_KEYS {
        let detail = format!("too many keys: {}, the limit is {MAX_KEYS}", keys.len());
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail));
    }
    let space = open(&api.spaces, &space).await?;
    let map = space.map::<String, AnyJson>(&map);
    let _permit = api.work_permit().await?;
    let read = move || keys.into_iter().map(|key| Ok(map.author(&key)?.zip(Some(key)))).collect();
    let found: Vec<_> = blocking(read).await?;
    let mut users = Users::of(&space);
    let mut all = BTreeMap::new();
    for (author, key) in found.into_iter().flatten() {
        all.insert(key, users.author(&author).await);
    }
    Ok(Json(all))
}

/// Writes a batch, with its author if that is a page.
pub(super) async fn write_as(
    caller: &Caller,
    map: &Map<String, AnyJson>,
    batch: MapBatch<String, AnyJson>,
) -> Result<(), Problem> {
    let written = match caller {
        Caller::Client => map.write(batch).await,
        page => map.write_as(batch, page.guest()).await,
    };
    written.map_err(write_problem)
}
