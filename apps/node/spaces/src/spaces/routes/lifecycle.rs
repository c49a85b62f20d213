//! Routes that close, reopen and delete spaces.

use aether_node_api::{problem::Problem, spaces::Space};
use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
};

use super::{describe, open_problem};
use crate::spaces::Api;

/// Closes a space: the node stops participating, also across restarts, but retains its data.
/// Succeeds if the space is already closed.
#[utoipa::path(post, path = "/v1/spaces/{space}/close",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 204),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The name is ambiguous.", body = Problem),
        (status = 503, description = "The node is stopping.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn close(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<StatusCode, Problem> {
    let space = super::respell(&api.spaces, &space).await;
    let id = api.spaces.find(&space).await.map_err(open_problem)?;
    api.spaces.close(id).await.map_err(open_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Reopens a closed space. Succeeds if the space is already open.
#[utoipa::path(post, path = "/v1/spaces/{space}/open",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = Space),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The name is ambiguous.", body = Problem),
        (status = 503, description = "The node is stopping.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn open_again(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<Json<Space>, Problem> {
    let space = super::respell(&api.spaces, &space).await;
    let id = api.spaces.find(&space).await.map_err(open_problem)?;
    let space = api.spaces.open_again(id).await.map_err(open_problem)?;
    Ok(Json(describe(&space).await?))
}

/// Deletes this node's copy of an open or closed space. Other nodes retain theirs; data held only
/// by this node is lost.
#[utoipa::path(delete, path = "/v1/spaces/{space}",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 204),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The name is ambiguous.", body = Problem),
        (status = 503, description = "The node is stopping.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn delete(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<StatusCode, Problem> {
    let space = super::respell(&api.spaces, &space).await;
    let id = api.spaces.find(&space).await.map_err(open_problem)?;
    api.spaces.delete(id).await.map_err(open_problem)?;
    Ok(StatusCode::NO_CONTENT)
}
