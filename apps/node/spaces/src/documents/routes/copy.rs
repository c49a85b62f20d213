//! Copies of documents, under another name or their own.

use aether_crdt::{CopyError, Document};
use aether_node_api::{
    documents::{DocumentCopy, DocumentVersion},
    errors::error_chain,
    problem::Problem,
};
use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
};

use super::{change_problem, not_found, read_problem, write_response};
use crate::{
    documents::{Api, cache::templates_of},
    spaces::routes::open,
};

/// Copies a document's content, without its history, into a new document in the same space. The
/// copy's `copied_from` key identifies the original. Responds once the copy is locally durable.
#[utoipa::path(post, path = "/v1/spaces/{space}/documents/{document}/copy",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
    ),
    request_body = DocumentCopy,
    responses(
        (status = 200, description = "The version of the copy.", body = DocumentVersion),
        (status = 404, description = "No such space or document.", body = Problem),
        (status = 409, description = "The target document already has changes.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn copy(
    State(api): State<Api>,
    Path((space, document)): Path<(String, String)>,
    Json(DocumentCopy { to }): Json<DocumentCopy>,
) -> Result<Json<DocumentVersion>, Problem> {
    let _permit = api.work_permit().await?;
    let document = find(&api, &space, &document).await?;
    write_response(&document.copy_to(&to).await.map_err(copy_problem)?).await
}

/// Continues a document under its name with its present content, and without the history that
/// counts toward its size limit. Open streams of the document end, as for a deletion. The earlier
/// document goes to the trash, with any edits of nodes that were away. Responds once that is
/// durable on this node.
#[utoipa::path(post, path = "/v1/spaces/{space}/documents/{document}/renew",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
    ),
    responses(
        (status = 200, description = "The new version.", body = DocumentVersion),
        (status = 404, description = "No such space or document.", body = Problem),
        (status = 409, description = "The document is being edited.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn renew(
    State(api): State<Api>,
    Path((space, document)): Path<(String, String)>,
) -> Result<Json<DocumentVersion>, Problem> {
    let _permit = api.work_permit().await?;
    let document = find(&api, &space, &document).await?;
    write_response(&document.renew().await.map_err(copy_problem)?).await
}

async fn find(api: &Api, space: &str, document: &str) -> Result<Document, Problem> {
    let opened = open(&api.spaces, space).await?;
    if templates_of(&opened, document).await.map_err(read_problem)?.is_empty() {
        return Err(not_found(space, document));
    }
    api.documents.find(&opened, document).await.map_err(read_problem)
}

fn copy_problem(error: CopyError) -> Problem {
    match error {
        CopyError::Exists { .. } | CopyError::Busy { .. } => {
            Problem::new(StatusCode::CONFLICT, error_chain(&error))
        }
        CopyError::Document(error) => read_problem(error),
        CopyError::Change(error) => change_problem(error),
        error => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error_chain(&error)),
    }
}
