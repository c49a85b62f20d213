//! Routes for the trash of a space.

use std::time::SystemTime;

use aether_crdt::{Restored, TrashError, TrashItem, TrashKind};
use aether_mesh::PeerId;
use aether_node_api::{
    errors::error_chain,
    problem::Problem,
    spaces::{SpaceRestore, SpaceRestored, SpaceTrashItem},
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use super::{open, write_problem};
use crate::spaces::Api;

const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 100_000;

/// Query parameters for listing the trash.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct TrashQuery {
    device: Option<PeerId>,
    since: Option<String>,
    limit: Option<usize>,
}

/// Lists what a space has lost and can get back, as far as this node knows: revoked writes, and
/// then deleted or replaced values, files and documents, the latest first. Reads the whole space.
#[utoipa::path(get, path = "/v1/spaces/{space}/trash", operation_id = "listSpaceTrash",
    params(
        ("space" = String, Path, description = "The id, or the name if it is unique."),
        ("device" = Option<String>, Query, description = "Only what this node did."),
        ("since" = Option<String>, Query, description = "Only from this time on (RFC 3339)."),
        ("limit" = Option<usize>, Query, description = "100 by default, and 100,000 at most."),
    ),
    responses((status = 200, body = Vec<SpaceTrashItem>)))]
pub(super) async fn list(
    State(api): State<Api>,
    Path(space): Path<String>,
    Query(query): Query<TrashQuery>,
) -> Result<Json<Vec<SpaceTrashItem>>, Problem> {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    if limit > MAX_LIMIT {
        return Err(invalid(format!("invalid limit {limit}: expected at most {MAX_LIMIT}")));
    }
    let mut trash = open(&api.spaces, &space).await?.trash();
    if let Some(since) = &query.since {
        trash = trash.since(time(since)?);
    }
    let trash = query.device.into_iter().fold(trash, aether_crdt::Trash::of);
    let _permit = api.work_permit().await?;
    Ok(Json(trash.list(limit).await.map_err(problem)?.into_iter().map(describe).collect()))
}

/// Restores one item, or undoes what a device has deleted, replaced or edited since a time. These
/// are ordinary writes, which are durable on this node when it responds.
#[utoipa::path(post, path = "/v1/spaces/{space}/trash/restore", operation_id = "restoreInSpace",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    request_body = SpaceRestore,
    responses(
        (status = 200, body = SpaceRestored),
        (status = 403, description = "This node may not write.", body = Problem),
        (status = 404, description = "There is no such space or item.", body = Problem),
    ))]
pub(super) async fn restore(
    State(api): State<Api>,
    Path(space): Path<String>,
    Json(what): Json<SpaceRestore>,
) -> Result<Json<SpaceRestored>, Problem> {
    let trash = open(&api.spaces, &space).await?.trash();
    let _permit = api.work_permit().await?;
    let restored = match (&what.item, what.device, &what.since) {
        (Some(item), None, None) => trash.restore(item).await,
        (None, Some(device), Some(since)) => trash.undo(device, time(since)?).await,
        _ => return Err(invalid("give either `item`, or both `device` and `since`".to_owned())),
    };
    let Restored { values, files, documents, revoked, overwritten, recent, unavailable, .. } =
        restored.map_err(problem)?;
    Ok(Json(SpaceRestored { values, files, documents, revoked, overwritten, recent, unavailable }))
}

/// Frees a space's deleted files and other nodes' revoked writes, on this node only. This can't be
/// undone.
#[utoipa::path(delete, path = "/v1/spaces/{space}/trash", operation_id = "emptySpaceTrash",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses((status = 204)))]
pub(super) async fn empty(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<StatusCode, Problem> {
    open(&api.spaces, &space).await?.trash().empty().await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

fn invalid(detail: String) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
}

fn time(text: &str) -> Result<SystemTime, Problem> {
    let parsed = text.parse::<jiff::Timestamp>().and_then(SystemTime::try_from);
    parsed.map_err(|_| invalid(format!("invalid time {text:?}: expected 2027-01-03T14:00:00Z")))
}

fn describe(item: TrashItem) -> SpaceTrashItem {
    let kind = match item.kind {
        TrashKind::File => "file",
        TrashKind::Document => "document",
        TrashKind::Revoked => "revoked",
        _ => "value",
    };
    SpaceTrashItem {
        id: item.id,
        kind: kind.to_owned(),
        collection: item.collection,
        name: item.name,
        size: item.size,
        is_replaced: item.is_replaced,
        device: item.device,
        time: humantime::format_rfc3339_seconds(item.time).to_string(),
        holder: item.holder,
    }
}

fn problem(error: TrashError) -> Problem {
    let status = match error {
        TrashError::Write(failed) => return write_problem(failed.into()),
        TrashError::NotFound(_) => StatusCode::NOT_FOUND,
        TrashError::Device(_) => StatusCode::UNPROCESSABLE_ENTITY,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Problem::new(status, error_chain(&error))
}
