//! Deleting documents.

use aether_node_api::problem::Problem;
use axum::{
    extract::{Path, State},
    http::StatusCode,
};

use super::{change_problem, not_found};
use crate::{documents::Api, spaces::routes::open};

/// Deletes a document with its history on all nodes, whatever its template. The deletion wins over
/// concurrent edits, and a later write begins a new document. Responds once it is durable on this
/// node. The bytes stay on the disks until a checkpoint or compaction.
#[utoipa::path(delete, path = "/v1/spaces/{space}/documents/{document}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
    ),
    responses(
        (status = 204),
        (status = 403, description = "This node may not write to the space.", body = Problem),
        (status = 404, description = "No such space or document.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn delete(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    if open(&api.spaces, &space).await?.delete_document(&name).await.map_err(change_problem)? {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(not_found(&space, &name))
}
