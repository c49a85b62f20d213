//! Routes for the files of spaces.

mod content;

use aether_crdt::{AttachmentError, Attachments, WriteFailed};
use aether_mesh::access::Role;
use aether_node_api::{
    attachments::{Attachment, AttachmentPage},
    errors::error_chain,
    problem::Problem,
};
use aether_node_frame::server::{
    Input, Routes, Tag,
    body::BodyReader,
    params::{self, deadline},
};
use axum::{
    Json,
    body::Body,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode, header},
};
use serde::Deserialize;
use utoipa_axum::routes;

use super::Api;
use crate::{
    spaces::routes::{open, write_problem},
    users::Caller,
};

const TAG: Tag = Tag::of_resources("attachments", "Files that belong to a space.");

/// Maximum number of files in a page.
const PAGE: usize = 1000;

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(content::read))
        .with(Role::Writer, Input::STREAMED.or_form(), routes!(put))
        .writer(routes!(remove))
        .writer(routes!(keep, release))
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ListQuery {
    prefix: String,
    after: Option<String>,
    limit: Option<usize>,
}

/// Lists up to 1,000 files of a space, ordered by name.
#[utoipa::path(get, path = "/v1/spaces/{space}/attachments",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("prefix" = Option<String>, Query, description = "Only names that start with this."),
        ("after" = Option<String>, Query, description = "Only names after this one."),
        ("limit" = Option<usize>, Query, description = "The most files to return."),
    ),
    responses((status = 200, body = AttachmentPage)))]
async fn list(
    State(api): State<Api>,
    Path(space): Path<String>,
    Query(ListQuery { prefix, after, limit }): Query<ListQuery>,
) -> Result<Json<AttachmentPage>, Problem> {
    let files = files_of(&api, &space, None).await?;
    let _permit = api.work_permit().await?;
    let limit = params::page_limit(limit.unwrap_or(PAGE), PAGE);
    let read = aether_task::spawn_blocking(move || {
        let page = files.list(&prefix, after.as_deref(), limit).map_err(problem)?;
        page.into_iter().map(|file| describe(&files, file)).collect::<Result<Vec<_>, _>>()
    });
    let broken = |_| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the read task failed");
    let attachments = read.await.map_err(broken)??;
    let next = attachments.get(limit - 1).map(|last| last.name.clone());
    Ok(Json(AttachmentPage { attachments, next }))
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct PutQuery {
    media_type: Option<String>,
}

/// Adds or replaces a file. Responds once it is durable on this node, from which the other replicas
/// fetch it.
#[utoipa::path(put, path = "/v1/spaces/{space}/attachments/{name}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The file's name, percent-encoded, slashes too."),
        ("media_type" = Option<String>, Query,
            description = "By default the body's `Content-Type`, or else a guess from the name."),
    ),
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses(
        (status = 200, body = Attachment),
        (status = 403, description = "This node may not write to the space.", body = Problem),
        (status = 422, description = "Invalid name or media type.", body = Problem),
        (status = 507, description = "The quota or the disk is full.", body = Problem),
    ))]
async fn put(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
    Query(query): Query<PutQuery>,
    headers: HeaderMap,
    caller: Caller,
    body: Body,
) -> Result<Json<Attachment>, Problem> {
    let files = files_to_write(&api, &space, &caller).await?;
    let _permit = api.transfer_permit().await?;
    let media_type = query.media_type.unwrap_or_else(|| media_type(&headers, &name));
    let mut body = body.into_data_stream();
    let (reader, feeding) = BodyReader::new(&mut body);
    let (fed, added) = tokio::join!(feeding, files.put_reader(&name, &media_type, reader));
    fed?;
    describe(&files, added.map_err(problem)?).map(Json)
}

fn media_type(headers: &HeaderMap, name: &str) -> String {
    match headers.get(header::CONTENT_TYPE).and_then(|given| given.to_str().ok()) {
        // Clients send these for any content.
        None | Some("" | "application/octet-stream" | "application/x-www-form-urlencoded") => {
            mime_guess::from_path(name).first_or_octet_stream().to_string()
        }
        Some(given) => given.to_owned(),
    }
}

/// Removes a file. Each node deletes the content once it has no other name in the space. Succeeds
/// even if the name doesn't exist.
#[utoipa::path(delete, path = "/v1/spaces/{space}/attachments/{name}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The file's name, percent-encoded, slashes too."),
    ),
    responses(
        (status = 204),
        (status = 403, description = "This node may not write to the space.", body = Problem),
        (status = 422, description = "Invalid name.", body = Problem),
    ))]
async fn remove(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
    caller: Caller,
) -> Result<StatusCode, Problem> {
    files_to_write(&api, &space, &caller).await?.remove(&name).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct KeepQuery {
    timeout_seconds: Option<f64>,
}

/// Fetches a file, and protects it from eviction on a node that fetches on demand.
#[utoipa::path(put, path = "/v1/spaces/{space}/attachments/{name}/local",
    operation_id = "keepSpaceAttachment",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The file's name, percent-encoded, slashes too."),
        ("timeout_seconds" = Option<f64>, Query,
            description = "Seconds to wait for a node that has the content: 10 by default."),
    ),
    responses(
        (status = 204),
        (status = 422, description = "Invalid name.", body = Problem),
        (status = 504, description = "No connected node has the content.", body = Problem),
        (status = 507, description = "The quota or the disk is full.", body = Problem),
    ))]
async fn keep(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
    Query(query): Query<KeepQuery>,
) -> Result<StatusCode, Problem> {
    let files = files_of(&api, &space, query.timeout_seconds).await?;
    let _permit = api.fetching.admit().await?;
    files.keep(&name).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Frees a file's content on a node that fetches on demand. The file stays in the space.
#[utoipa::path(delete, path = "/v1/spaces/{space}/attachments/{name}/local",
    operation_id = "releaseSpaceAttachment",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The file's name, percent-encoded, slashes too."),
    ),
    responses(
        (status = 204),
        (status = 409, description = "No connected node keeps the file, or this one keeps all.",
            body = Problem),
        (status = 422, description = "Invalid name.", body = Problem),
    ))]
async fn release(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    let _permit = api.fetching.admit().await?;
    files_of(&api, &space, None).await?.release(&name).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn files_of(api: &Api, space: &str, seconds: Option<f64>) -> Result<Attachments, Problem> {
    Ok(open(&api.spaces, space).await?.attachments().look_for(deadline(seconds.unwrap_or(10.0))))
}

async fn files_to_write(api: &Api, space: &str, caller: &Caller) -> Result<Attachments, Problem> {
    let files = files_of(api, space, None).await?;
    Ok(caller.guest().map(|guest| files.as_guest(guest)).unwrap_or(files))
}

fn describe(files: &Attachments, file: aether_crdt::Attachment) -> Result<Attachment, Problem> {
    let ids = files.all(&file.name).map_err(problem)?.into_iter().map(|other| other.id);
    Ok(Attachment {
        conflicts: ids.filter(|id| *id != file.id).map(|id| id.to_string()).collect(),
        is_local: files.is_local(&file),
        id: file.id.to_string(),
        size: file.size,
        name: file.name,
        media_type: file.media_type,
    })
}

pub fn problem(error: AttachmentError) -> Problem {
    let status = match error {
        AttachmentError::Quota { .. }
        | AttachmentError::Storage(_)
        | AttachmentError::Space(WriteFailed::DiskFull) => StatusCode::INSUFFICIENT_STORAGE,
        AttachmentError::Space(error) => return write_problem(error.into()),
        AttachmentError::NotFound(_) => StatusCode::NOT_FOUND,
        AttachmentError::Unavailable(_) => StatusCode::GATEWAY_TIMEOUT,
        AttachmentError::LastCopy(_) | AttachmentError::KeepsAll => StatusCode::CONFLICT,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    Problem::new(status, error_chain(&error))
}
