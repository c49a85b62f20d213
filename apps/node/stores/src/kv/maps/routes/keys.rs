//! Routes for the keys of sharded maps. All operations are linearizable per key.

use aether_kv::rpc::TxnRequest;
use aether_mesh::memory::Reservation;
use aether_node_api::{kv::maps::ShardmapKeys, problem::Problem};
use aether_node_frame::server::{Binary, binary};
use axum::{
    Json,
    body::Bytes,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode},
};
use futures::{TryStreamExt as _, future::ready};
use serde::Deserialize;
use serde_json::Value;

use crate::kv::{
    Api,
    routes::{keys::key_not_found, read_problem},
};

/// Maximum number of keys per page.
const PAGE: usize = 1000;

/// Total size of the keys, in bytes, at which a page ends.
const PAGE_BYTES: usize = 1 << 20;

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Scan {
    /// Only keys with this prefix. Unless it contains a complete `{tag}`, the whole map is scanned.
    #[serde(default)]
    prefix: String,
    /// The last key of the previous page.
    after: Option<String>,
}

/// Returns a page of up to 1,000 keys or about 1 MiB. A key that exists for the whole scan appears
/// on exactly one page.
#[utoipa::path(get, path = "/v1/shardmaps/{map}/keys", params(("map" = String, Path), Scan),
    responses(
        (status = 200, body = ShardmapKeys),
        (status = 504, description = "A shard didn't respond in time.", body = Problem),
    ))]
pub(super) async fn page(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Scan { prefix, after }): Query<Scan>,
) -> Result<Json<ShardmapKeys>, Problem> {
    let found = api.maps.get(&name)?.scan(prefix.as_bytes(), after.as_deref().map(str::as_bytes));
    let texts = found.try_filter_map(|kv| ready(Ok(String::from_utf8(kv.key.to_vec()).ok())));
    let mut texts = std::pin::pin!(texts);
    let mut page = ShardmapKeys { more: false, keys: Vec::new() };
    let mut memory = Reservation::default();
    while !page.more
        && let Some(key) = texts.try_next().await.map_err(read_problem)?
    {
        memory.grow(key.len())?;
        page.keys.push(key);
        page.more = page.keys.len() == PAGE || memory.bytes() >= PAGE_BYTES;
    }
    Ok(Json(page))
}

/// Returns the value of a key.
#[utoipa::path(get, path = "/v1/shardmaps/{map}/keys/{key}",
    params(("map" = String, Path), ("key" = String, Path)),
    responses(
        (status = 200, content_type = "application/octet-stream", body = String),
        (status = 504, description = "The shard didn't respond in time.", body = Problem),
    ))]
pub(super) async fn value(
    State(api): State<Api>,
    Path((name, key)): Path<(String, String)>,
) -> Result<Binary<Bytes>, Problem> {
    let found = api.maps.get(&name)?.get(key.clone()).await.map_err(read_problem)?;
    Ok(binary(found.ok_or_else(|| key_not_found(&key, &name))?.value))
}

/// Sets a key. Responds once the write is synced on a majority of the shard's replicas.
#[utoipa::path(put, path = "/v1/shardmaps/{map}/keys/{key}",
    params(("map" = String, Path), ("key" = String, Path)),
    request_body(content_type = "application/octet-stream", content = String),
    responses(
        (status = 204),
        (status = 504, description = "The outcome is unknown.", body = Problem),
        (status = 507, description = "The shard is full.", body = Problem),
    ))]
pub(super) async fn put(
    State(api): State<Api>,
    Path((name, key)): Path<(String, String)>,
    value: Bytes,
) -> Result<StatusCode, Problem> {
    api.maps.get(&name)?.put(key, value).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a key, if it exists.
#[utoipa::path(delete, path = "/v1/shardmaps/{map}/keys/{key}",
    params(("map" = String, Path), ("key" = String, Path)),
    responses(
        (status = 204),
        (status = 504, description = "The outcome is unknown.", body = Problem),
    ))]
pub(super) async fn remove(
    State(api): State<Api>,
    Path((name, key)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    api.maps.get(&name)?.delete(key).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Runs a transaction on keys that share the same `{tag}`. The request and response have the format
/// of etcd's `/v3/kv/txn`, with keys and values in base64.
#[utoipa::path(post, path = "/v1/shardmaps/{map}/txn", operation_id = "runShardmapTransaction",
    params(
        ("map" = String, Path),
        ("Idempotency-Key" = Option<String>, Header,
            description = "For an hour, a retry with the same key returns the original response."),
    ),
    request_body = Object,
    responses(
        (status = 200, body = Object),
        (status = 504, description = "The outcome is unknown.", body = Problem),
        (status = 507, description = "The shard is full.", body = Problem),
    ))]
pub(super) async fn txn(
    State(api): State<Api>,
    Path(name): Path<String>,
    headers: HeaderMap,
    Json(request): Json<Value>,
) -> Result<Json<Value>, Problem> {
    let map = api.maps.get(&name)?;
    let request = TxnRequest::from_gateway(&request);
    let request = request.map_err(|why| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why))?;
    let response = match headers.get("idempotency-key") {
        Some(id) => map.txn_once(id, request).await?,
        None => map.txn(request).await?,
    };
    Ok(Json(response.to_gateway()))
}
