//! Routes for the keys of stores. All operations are linearizable, except a local backup.

use aether_node_api::problem::Problem;
use aether_node_frame::server::{Binary, binary, download};
use axum::{
    body::{Body, Bytes},
    extract::{Path, Query, State},
    http::StatusCode,
};

use super::read_problem;
use crate::{kv::Api, raft::params::Saving};

pub(in crate::kv) fn key_not_found(key: &str, name: &str) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, format!("key {key:?} not found in {name:?}"))
}

/// Returns the value of a key.
#[utoipa::path(get, path = "/v1/stores/{store}/keys/{key}",
    params(("store" = String, Path), ("key" = String, Path)),
    responses(
        (status = 200, content_type = "application/octet-stream", body = String),
        (status = 504, description = "Too few voters are up.", body = Problem),
    ))]
pub(super) async fn value(
    State(api): State<Api>,
    Path((name, key)): Path<(String, String)>,
) -> Result<Binary<Bytes>, Problem> {
    let found = api.stores.get(&name)?.get(key.clone()).await.map_err(read_problem)?;
    Ok(binary(found.ok_or_else(|| key_not_found(&key, &name))?.value))
}

/// Sets a key. Responds once the write is synced on a majority of the voters.
#[utoipa::path(put, path = "/v1/stores/{store}/keys/{key}",
    params(("store" = String, Path), ("key" = String, Path)),
    request_body(content_type = "application/octet-stream", content = String),
    responses(
        (status = 204),
        (status = 504, description = "The outcome is unknown.", body = Problem),
        (status = 507, description = "The store or the disk is full.", body = Problem),
    ))]
pub(super) async fn put(
    State(api): State<Api>,
    Path((name, key)): Path<(String, String)>,
    value: Bytes,
) -> Result<StatusCode, Problem> {
    api.stores.get(&name)?.put(key, value).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a key, if it exists.
#[utoipa::path(delete, path = "/v1/stores/{store}/keys/{key}",
    params(("store" = String, Path), ("key" = String, Path)),
    responses(
        (status = 204),
        (status = 504, description = "The outcome is unknown.", body = Problem),
    ))]
pub(super) async fn remove(
    State(api): State<Api>,
    Path((name, key)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    api.stores.get(&name)?.delete(key).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns a backup: all keys and leases at one revision.
#[utoipa::path(get, path = "/v1/stores/{store}/backup", params(("store" = String, Path), Saving),
    responses(
        (status = 200, content_type = "application/octet-stream", body = String),
        (status = 504, description = "Too few voters are up.", body = Problem),
    ))]
pub(super) async fn backup(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Saving { local }): Query<Saving>,
) -> Result<Binary<Body>, Problem> {
    let permit = api.transfer_permit().await?;
    let store = api.stores.get(&name)?;
    Ok(match local {
        true => download(permit, store.backup_local()?),
        false => download(permit, store.backup().await.map_err(read_problem)?),
    })
}
