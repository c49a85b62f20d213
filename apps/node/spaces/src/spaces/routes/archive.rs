//! Export and import of space archives.

use std::io;

use aether_crdt::{ExportError, ImportError, Imported};
use aether_node_api::{errors::error_chain, problem::Problem, spaces::SpaceImported};
use aether_node_frame::{
    encryption::EncryptQuery,
    server::{
        body::BodyReader,
        chunks::{ChunkWriter, MAX_CHUNKS},
    },
};
use axum::{
    Json,
    body::Body,
    extract::{Path, Query, State},
    http::{StatusCode, header},
    response::{IntoResponse as _, Response},
};
use futures::stream;
use tokio::sync::mpsc;

use super::{describe, open, open_problem};
use crate::spaces::Api;

/// Exports the node's current copy of a space as an archive: a backup that another node can import.
/// The archive has an end record, without which it is incomplete.
#[utoipa::path(get, path = "/v1/spaces/{space}/archive",
    params(
        ("space" = String, Path, description = "The id, or the name if it is unique."),
        ("recipient" = Option<String>, Query,
            description = "Encrypt it for these age recipients, separated by commas."),
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "Ambiguous name, or the space is closed.", body = Problem),
        (status = 422, description = "Invalid recipient.", body = Problem),
    ))]
pub(super) async fn archive(
    State(api): State<Api>,
    Path(space): Path<String>,
    Query(encrypt): Query<EncryptQuery>,
) -> Result<Response, Problem> {
    let permit = api.transfer_permit().await?;
    let space = open(&api.spaces, &space).await?;
    let (chunks, mut taken) = mpsc::channel(MAX_CHUNKS);
    let body =
        Body::from_stream(encrypt.wrap(stream::poll_fn(move |context| taken.poll_recv(context)))?);
    let writer = ChunkWriter::new(chunks.clone());
    #[expect(
        clippy::disallowed_methods,
        reason = "the task ends when the response body is dropped"
    )]
    aether_task::spawn(async move {
        if let Err(error) = space.export(writer, |_| {}).await {
            if !matches!(error, ExportError::Write(_)) {
                let error = error_chain(&error);
                tracing::error!(space = %space.id(), error, "failed to export space");
            }
            drop(permit);
            // Abort the body to mark it incomplete, unless the client has already gone.
            let _ = chunks.send(Err(io::Error::other(error))).await;
        }
    });

    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], body).into_response())
}

/// Imports an archive: opens its space and adds the missing entries, validating them like entries
/// from a peer. A damaged archive is imported up to the damage.
#[utoipa::path(post, path = "/v1/spaces/import",
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses(
        (status = 200, body = SpaceImported),
        (status = 400, description = "The upload was interrupted.", body = Problem),
        (status = 422, description = "The archive is invalid, truncated or forged.",
            body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn import(
    State(api): State<Api>,
    body: Body,
) -> Result<Json<SpaceImported>, Problem> {
    let _permit = api.transfer_permit().await?;
    let mut body = body.into_data_stream();
    let (reader, feeding) = BodyReader::new(&mut body);
    let (fed, imported) = tokio::join!(feeding, api.spaces.import(reader));
    fed?;
    let (space, imported) = imported.map_err(import_problem)?;
    let Imported { taken, known, left, bytes } = imported;
    let space = describe(&space).await?;
    Ok(Json(SpaceImported { space, taken, known, left, bytes }))
}

fn import_problem(error: ImportError) -> Problem {
    let status = match error {
        ImportError::Open(error) => return open_problem(error),
        ImportError::Attachment(_) => StatusCode::INSUFFICIENT_STORAGE,
        ImportError::Read { .. } => StatusCode::BAD_REQUEST,
        ImportError::Write { source: aether_crdt::WriteFailed::Refused(_), .. } => {
            StatusCode::INSUFFICIENT_STORAGE
        }
        ImportError::Write { source: aether_crdt::WriteFailed::Left, .. } => StatusCode::CONFLICT,
        ImportError::Write { .. } => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    Problem::new(status, error_chain(&error))
}
