//! Checkpoints and compaction.

use aether_crdt::{CompactError, Compacted, WriteFailed};
use aether_node_api::{errors::error_chain, problem::Problem, spaces::SpaceCompacted};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode},
};
use serde::Deserialize;

use super::{open_as, write_problem};
use crate::spaces::Api;

/// Query parameters for compacting a space.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct CompactQuery {
    dry_run: bool,
}

/// Discards, on all nodes, the payloads of entries whose values were overwritten or removed. The
/// visible state doesn't change. Only an owner can compact. Reads the whole space, and
/// responds once the decision is durable; the payloads are dropped afterwards.
#[utoipa::path(post, path = "/v1/spaces/{space}/compact",
    params(
        ("space" = String, Path, description = "The id, or the name if it is unique."),
        ("dry_run" = Option<bool>, Query, description = "Only report what would be removed."),
        ("Aether-Words" = Option<String>, Header, description = "The owner's recovery words."),
    ),
    responses(
        (status = 200, body = SpaceCompacted),
        (status = 403, description = "This node isn't an owner.", body = Problem),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The name is ambiguous.", body = Problem),
        (status = 422, description = "The recovery words are invalid.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn compact(
    State(api): State<Api>,
    Path(space): Path<String>,
    Query(query): Query<CompactQuery>,
    headers: HeaderMap,
) -> Result<Json<SpaceCompacted>, Problem> {
    let space = open_as(&api, &space, &headers).await?;
    let _permit = api.work_permit().await?;
    let compacted = match query.dry_run {
        true => space.compactable(|_| {}).await,
        false => space.compact(|_| {}).await,
    };
    let Compacted { entries, bytes } = compacted.map_err(compact_problem)?;
    Ok(Json(SpaceCompacted { entries, bytes }))
}

/// Drops overwritten and removed values on all nodes, with the entries that held them, and lets the
/// owners do so unasked from now on. Values and their authors stay as they are. Responds once the
/// checkpoint is durable on this node.
#[utoipa::path(post, path = "/v1/spaces/{space}/checkpoint",
    params(
        ("space" = String, Path, description = "The id, or the name if it is unique."),
        ("Aether-Words" = Option<String>, Header, description = "The owner's recovery words."),
    ),
    responses(
        (status = 204),
        (status = 403, description = "This node isn't an owner.", body = Problem),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The space is closed.", body = Problem),
        (status = 422, description = "The recovery words are invalid.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn checkpoint(
    State(api): State<Api>,
    Path(space): Path<String>,
    headers: HeaderMap,
) -> Result<StatusCode, Problem> {
    let space = open_as(&api, &space, &headers).await?;
    let _permit = api.work_permit().await?;
    space.checkpoint().await.map_err(compact_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

fn compact_problem(error: CompactError) -> Problem {
    let status = match error {
        CompactError::Owner => StatusCode::FORBIDDEN,
        CompactError::Closed => StatusCode::SERVICE_UNAVAILABLE,
        CompactError::Restored | CompactError::Write(WriteFailed::Left) => StatusCode::CONFLICT,
        CompactError::Write(failed) => return write_problem(failed.into()),
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Problem::new(status, error_chain(&error))
}
