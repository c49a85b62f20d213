//! Keys and values of partitioned maps.

use aether_crdt::{ScanCursor, ScanPage};
use aether_node_api::{
    pmaps::{Level, PmapPage},
    problem::Problem,
    spaces::MapEntry,
};
use aether_node_frame::server::{json::ExactJson, params};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;
use serde_json::Value;

use super::{open_at, pmap_problem};
use crate::{pmaps::Api, spaces::routes::value::AnyJson};

/// Default number of entries per page.
const DEFAULT_LIMIT: usize = 100;

/// Query parameters of a write.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct WriteQuery {
    level: Level,
    deadline_seconds: Option<f64>,
}

/// Query parameters of a read.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ReadQuery {
    level: Level,
    deadline_seconds: Option<f64>,
    all: bool,
}

/// Query parameters of a scan.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ScanQuery {
    level: Level,
    deadline_seconds: Option<f64>,
    from: Option<String>,
    limit: Option<usize>,
}

/// Returns a key's value, read from as many owners as the level requires.
///
/// Concurrent writes leave several values. This returns the latest by hybrid time or, with `all`,
/// an array of all of them, latest last. The next put resolves the conflict.
#[utoipa::path(get, path = "/v1/pmaps/{map}/items/{key}",
    params(
        ("map" = String, Path, description = "The map's id, or its name."),
        ("key" = String, Path, description = "The key, percent-encoded, at most 1,024 bytes."),
        ("level" = Option<Level>, Query, description = "How many owners must answer."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
        ("all" = Option<bool>, Query, description = "All values, as an array."),
    ),
    responses(
        (status = 200, body = Value),
        (status = 404, description = "No such map or key.", body = Problem),
        (status = 409,
            description = "The name is ambiguous, or the space is closed or not a partitioned \
                map.", body = Problem),
        (status = 503, description = "This node knows of no members yet.",
            body = Problem),
        (status = 504, description = "Too few owners answered in time.", body = Problem),
    ))]
pub(super) async fn value(
    State(api): State<Api>,
    Path((map, key)): Path<(String, String)>,
    Query(query): Query<ReadQuery>,
) -> Result<Json<Value>, Problem> {
    let map = open_at(&api, &map, query.level, query.deadline_seconds).await?;
    let found = if query.all {
        let all = map.all(&key).await.map_err(pmap_problem)?;
        let all: Vec<Value> = all.into_iter().map(|AnyJson(value)| value).collect();
        (!all.is_empty()).then_some(Value::Array(all))
    } else {
        map.get(&key).await.map_err(pmap_problem)?.map(|AnyJson(value)| value)
    };
    let missing = || Problem::new(StatusCode::NOT_FOUND, format!("key {key:?} not found"));
    found.map(Json).ok_or_else(missing)
}

/// Sets a key to any JSON value. Responds once as many owners as the level requires have synced it.
/// A write that times out may still take effect.
#[utoipa::path(put, path = "/v1/pmaps/{map}/items/{key}",
    params(
        ("map" = String, Path, description = "The map's id, or its name."),
        ("key" = String, Path, description = "The key, percent-encoded, at most 1,024 bytes."),
        ("level" = Option<Level>, Query, description = "How many owners must confirm."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    request_body = Value,
    responses(
        (status = 204),
        (status = 404, description = "No such map.", body = Problem),
        (status = 409,
            description = "The name is ambiguous, or the space is closed or not a partitioned \
                map.", body = Problem),
        (status = 413, description = "The key or the value is too large.", body = Problem),
        (status = 422, description = "A number can't be stored exactly.", body = Problem),
        (status = 503, description = "This node knows of no members yet.",
            body = Problem),
        (status = 504, description = "Too few owners confirmed the write in time.", body = Problem),
    ))]
pub(super) async fn put(
    State(api): State<Api>,
    Path((map, key)): Path<(String, String)>,
    Query(query): Query<WriteQuery>,
    ExactJson(value): ExactJson<Value>,
) -> Result<StatusCode, Problem> {
    let map = open_at(&api, &map, query.level, query.deadline_seconds).await?;
    map.put(&key, &AnyJson(value)).await.map_err(pmap_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes a key's values, as read from one of the key's owners. Succeeds even if the key doesn't
/// exist.
#[utoipa::path(delete, path = "/v1/pmaps/{map}/items/{key}",
    params(
        ("map" = String, Path, description = "The map's id, or its name."),
        ("key" = String, Path, description = "The key, percent-encoded, at most 1,024 bytes."),
        ("level" = Option<Level>, Query, description = "How many owners must confirm."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    responses(
        (status = 204),
        (status = 404, description = "No such map.", body = Problem),
        (status = 409,
            description = "The name is ambiguous, or the space is closed or not a partitioned \
                map.", body = Problem),
        (status = 503, description = "This node knows of no members yet.",
            body = Problem),
        (status = 504, description = "Too few owners confirmed it in time.", body = Problem),
    ))]
pub(super) async fn remove(
    State(api): State<Api>,
    Path((map, key)): Path<(String, String)>,
    Query(query): Query<WriteQuery>,
) -> Result<StatusCode, Problem> {
    let map = open_at::<String>(&api, &map, query.level, query.deadline_seconds).await?;
    map.remove(&key).await.map_err(pmap_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns a page of entries from one partition. Paging visits all keys, partition by partition and
/// in ascending order within each. Concurrent writes may or may not be included.
#[utoipa::path(get, path = "/v1/pmaps/{map}/items",
    params(
        ("map" = String, Path, description = "The map's id, or its name."),
        ("level" = Option<Level>, Query, description = "How many owners must answer."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
        ("from" = Option<String>, Query, description = "The previous page's `next`."),
        ("limit" = Option<usize>, Query, description = "100 by default, 1,024 at most."),
    ),
    responses(
        (status = 200, body = PmapPage),
        (status = 404, description = "No such map.", body = Problem),
        (status = 409,
            description = "The name is ambiguous, or the space is closed or not a partitioned \
                map.", body = Problem),
        (status = 422, description = "`from` isn't a valid page cursor.", body = Problem),
        (status = 503, description = "This node knows of no members yet.",
            body = Problem),
        (status = 504, description = "Too few owners answered in time.", body = Problem),
    ))]
pub(super) async fn page(
    State(api): State<Api>,
    Path(map): Path<String>,
    Query(query): Query<ScanQuery>,
) -> Result<Json<PmapPage>, Problem> {
    let ScanQuery { level, deadline_seconds, from, limit } = query;
    let wrong = |error| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error);
    let from: Option<ScanCursor> = from.map(|from| from.parse().map_err(wrong)).transpose()?;
    let map = open_at::<Vec<u8>>(&api, &map, level, deadline_seconds).await?;
    let limit = params::page_limit(limit.unwrap_or(DEFAULT_LIMIT), usize::MAX);
    let page = map.scan(from, limit).await.map_err(pmap_problem)?;
    Ok(Json(api_page(page)))
}

fn api_page(page: ScanPage<Vec<u8>, AnyJson>) -> PmapPage {
    let ScanPage { items, mut unreadable, next } = page;
    let mut entries = Vec::with_capacity(items.len());
    for (key, AnyJson(value)) in items {
        match String::from_utf8(key) {
            Ok(key) => entries.push(MapEntry { key, value }),
            Err(_) => unreadable += 1,
        }
    }
    let next = next.map(|next| next.to_string());
    PmapPage { entries, next, unreadable: unreadable as u64 }
}
