//! Document routes. A name means the document that has it, whatever its template. A new one starts
//! with an empty text, as if opened with `space.document_from(name, &Template::text())`.
//!
//! Open documents have their own task and threads, so these handlers never block.

mod authors;
mod changes;
mod content;
mod copy;
mod delete;
mod etag;
mod events;

use std::{
    collections::BTreeMap,
    time::{Duration, UNIX_EPOCH},
};

use aether_crdt::{
    ChangeError, Document as Handle, DocumentError, Revision, WriteError,
    proto::document::{
        ChangeHash,
        content::{Node, ObjId},
        edit::{Edit, EditError},
        template::{TEXT, Template},
        view::{View, ViewError},
        weight::DEFAULT_LIMIT,
    },
};
use aether_mesh::{access::Role, identity::peer_id};
use aether_node_api::{
    documents::{
        AuthoredChange, Document, DocumentChange, DocumentSplice, DocumentTurn, DocumentVersion,
    },
    errors::error_chain,
    problem::Problem,
};
use aether_node_frame::{
    server::{Input, Routes, Tag},
    typed,
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode, header},
    response::IntoResponse,
};
use serde::Deserialize;
use utoipa_axum::routes;

use super::Api;
use crate::{
    spaces::routes::{open, write_problem},
    users::{Caller, Users},
};

/// Maximum number of splices per request.
const MAX_SPLICES: usize = 4_096;

/// The last millisecond of the year 9999. Later timestamps can't be formatted.
const MAX_MILLIS: u64 = 253_402_300_799_999;

const TAG: Tag = Tag::of_resources("documents", "Collaboratively edited texts.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(show))
        .reader(routes!(text))
        .reader(routes!(history))
        .reader(routes!(authors::authors))
        .reader(routes!(events::events))
        .reader(routes!(changes::follow))
        .writer(routes!(changes::lease))
        .with(Role::Writer, Input::LARGE, routes!(changes::submit))
        .writer(routes!(copy::copy))
        .writer(routes!(copy::renew))
        .writer(routes!(delete::delete))
        .writer(routes!(undo))
        .writer(routes!(redo))
        .with(Role::Writer, Input::LARGE.conditional(), routes!(splice))
        .with(Role::Writer, Input::LARGE.or_form().conditional(), routes!(replace))
}

/// The query parameter that selects a version.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct VersionQuery {
    at: Option<String>,
}

/// The query parameter for the version that an edit is based on.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct BaseQuery {
    base: Option<String>,
}

/// Returns a document's full content.
#[utoipa::path(get, path = "/v1/spaces/{space}/documents/{document}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
        ("at" = Option<String>, Query,
            description = "The version to read, as comma-separated change hashes."),
    ),
    responses(
        (status = 200, body = Document),
        (status = 404, description = "No such space, or no such version.", body = Problem),
        (status = 422, description = "Invalid version.", body = Problem),
        (status = 500, description = "The stored data can't be read.", body = Problem),
    ))]
async fn show(
    State(api): State<Api>,
    Path((space, document)): Path<(String, String)>,
    Query(VersionQuery { at }): Query<VersionQuery>,
) -> Result<impl IntoResponse, Problem> {
    let version = at.as_deref().map(parse_version).transpose()?;
    let document = open_document(&api, &space, &document).await?;
    let version = match version {
        Some(version) => version,
        None => document.version().await.map_err(read_problem)?,
    };
    let read = |view: &View<'_>| view.content(ObjId::Root).map(|all| content::to_json(&all));
    let found = document.view_at(version.clone(), read).await.map_err(read_problem)?;
    let content = found.map_err(|error| read_problem(error.into()))?;
    Ok((etag::tag(&version), Json(Document { version: hex(&version), content })))
}

/// Returns a document's text.
#[utoipa::path(get, path = "/v1/spaces/{space}/documents/{document}/text",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
        ("at" = Option<String>, Query,
            description = "The version to read, as comma-separated change hashes."),
    ),
    responses(
        (status = 200, content_type = "text/plain", body = String),
        (status = 404, description = "No such space, or no such version.", body = Problem),
        (status = 409, description = "The text was replaced by another type.", body = Problem),
        (status = 422, description = "Invalid version.", body = Problem),
        (status = 500, description = "The stored data can't be read.", body = Problem),
    ))]
async fn text(
    State(api): State<Api>,
    Path((space, document)): Path<(String, String)>,
    Query(VersionQuery { at }): Query<VersionQuery>,
) -> Result<impl IntoResponse, Problem> {
    let version = at.as_deref().map(parse_version).transpose()?;
    let document = open_document(&api, &space, &document).await?;
    let read = |view: &View<'_>| view.text(text_of(view)?);
    let before = match &version {
        Some(version) => version.clone(),
        None => document.version().await.map_err(read_problem)?,
    };
    let found = match version.clone() {
        Some(version) => document.view_at(version, read).await,
        None => document.view(read).await,
    };
    let text = found.map_err(read_problem)?.map_err(|error| read_problem(error.into()))?;
    // The text's version is unknown if the document changed during the read.
    let is_known = version.is_some() || document.version().await.map_err(read_problem)? == before;
    Ok((is_known.then(|| etag::tag(&before)), text))
}

/// Replaces a document's text by atomically applying the diff. Responds once the change is durable
/// on this node.
///
/// With `base`, the diff is computed against the text at that version and applied to the current
/// text, which preserves concurrent edits. A retry after a lost response is applied only once.
///
/// A document with another template is edited only with `base` or `If-Match`. Without them, the
/// write begins a separate text of that name, and the space warns of it.
#[utoipa::path(put, path = "/v1/spaces/{space}/documents/{document}/text",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
        ("base" = Option<String>, Query,
            description = "The version that the text is based on, as comma-separated change \
                hashes."),
    ),
    request_body(content = String, content_type = "text/plain"),
    responses(
        (status = 200, body = DocumentVersion),
        (status = 400, description = "The text isn't valid UTF-8.", body = Problem),
        (status = 404, description = "No such space, or no such version.", body = Problem),
        (status = 409, description = "The text was replaced by another type.", body = Problem),
        (status = 413, description = "The text or the document is too large.", body = Problem),
        (status = 422, description = "Invalid version.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
async fn replace(
    State(api): State<Api>,
    Path((space, document)): Path<(String, String)>,
    Query(BaseQuery { base }): Query<BaseQuery>,
    caller: Caller,
    headers: HeaderMap,
    body: String,
) -> Result<Json<DocumentVersion>, Problem> {
    let version = base.as_deref().map(parse_version).transpose()?;
    // Diffing needs about 50 times the size of the text.
    let _permit = api.work_permit().await?;
    let _guard = api.lock_if_conditional(&headers).await;
    let names_version = version.is_some() || headers.contains_key(header::IF_MATCH);
    let handle =
        open_to_write(&api, &space, &document, names_version).await?.for_guest(caller.guest());
    let base = version.or(etag::check(&handle, &headers).await?);
    let is_empty = body.is_empty();
    handle.replace_text(TEXT, base, body).await.map_err(|error| match error {
        // Large writes are split to stay within the size limit per edit, so `TooLarge` means that
        // the document is full.
        ChangeError::Edit(EditError::TooLarge) => full_problem(&space, &document),
        error => change_problem(error),
    })?;
    // Without an edit, a new document would not be listed.
    if is_empty {
        handle.create().await.map_err(change_problem)?;
    }
    write_response(&handle).await
}

/// Applies insertions and deletions to a document's text, in order and atomically. Responds once
/// the change is durable on this node.
#[utoipa::path(post, path = "/v1/spaces/{space}/documents/{document}/splices",
    operation_id = "spliceSpaceDocument",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
    ),
    request_body = Vec<DocumentSplice>,
    responses(
        (status = 200, body = DocumentVersion),
        (status = 404, description = "No such space.", body = Problem),
        (status = 409, description = "The text was replaced by another type.", body = Problem),
        (status = 413, description = "Too many splices, or too large for one edit.",
            body = Problem),
        (status = 422, description = "A splice is out of bounds.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
async fn splice(
    State(api): State<Api>,
    Path((space, document)): Path<(String, String)>,
    headers: HeaderMap,
    caller: Caller,
    Json(splices): Json<Vec<DocumentSplice>>,
) -> Result<Json<DocumentVersion>, Problem> {
    if splices.len() > MAX_SPLICES {
        let detail = format!("too many splices: {}, the limit is {MAX_SPLICES}", splices.len());
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail));
    }
    let _guard = api.lock_if_conditional(&headers).await;
    let names_version = headers.contains_key(header::IF_MATCH);
    let handle =
        open_to_write(&api, &space, &document, names_version).await?.for_guest(caller.guest());
    etag::check(&handle, &headers).await?;
    let size = |splice: &DocumentSplice| splice.delete.saturating_add(splice.insert.len());
    let size = splices.iter().map(size).fold(0, usize::saturating_add);
    let edit = move |edit: &mut Edit<'_>| {
        let text = text_of(&edit.view()?)?;
        for (number, DocumentSplice { at, delete, insert }) in splices.iter().enumerate() {
            edit.splice_text(text, *at, *delete, insert)
                .map_err(|error| splice_error(number, error))?;
        }
        Ok(())
    };
    let done = handle.commit(edit).await;
    if let Err(ChangeError::Edit(EditError::TooLarge)) = done
        && is_full(&handle, size).await.map_err(read_problem)?
    {
        return Err(full_problem(&space, &document));
    }
    done.map_err(change_problem)?;
    if size == 0 {
        handle.create().await.map_err(change_problem)?;
    }
    write_response(&handle).await
}

fn splice_error(number: usize, error: EditError) -> EditError {
    match error {
        EditError::OutOfRange => EditError::Custom(format!(
            "splice {number} is out of bounds, so no splice was applied; positions count code \
             points in the text after the preceding splices"
        )),
        error => error,
    }
}

/// Durably undoes the last edit made to a document on this node; peers' edits are never undone.
/// Edits from before the document was last opened can't be undone, and a document closes after a
/// minute without use.
#[utoipa::path(post, path = "/v1/spaces/{space}/documents/{document}/undo",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
    ),
    responses(
        (status = 200, body = DocumentTurn),
        (status = 404, description = "No such space.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
async fn undo(
    State(api): State<Api>,
    caller: Caller,
    Path((space, document)): Path<(String, String)>,
) -> Result<Json<DocumentTurn>, Problem> {
    undo_or_redo(&api, &caller, &space, &document, Handle::undo).await
}

/// Durably redoes the last undone edit, if nothing has been edited on this node since.
#[utoipa::path(post, path = "/v1/spaces/{space}/documents/{document}/redo",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
    ),
    responses(
        (status = 200, body = DocumentTurn),
        (status = 404, description = "No such space.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
async fn redo(
    State(api): State<Api>,
    caller: Caller,
    Path((space, document)): Path<(String, String)>,
) -> Result<Json<DocumentTurn>, Problem> {
    undo_or_redo(&api, &caller, &space, &document, Handle::redo).await
}

async fn undo_or_redo(
    api: &Api,
    caller: &Caller,
    space: &str,
    document: &str,
    action: impl AsyncFnOnce(&Handle) -> Result<bool, ChangeError>,
) -> Result<Json<DocumentTurn>, Problem> {
    let handle = open_document(api, space, document).await?.for_guest(caller.guest());
    let done = action(&handle).await.map_err(|error| match error {
        // A large undo is split to stay within the size limit per edit, so `TooLarge` means that
        // the document is full.
        ChangeError::Edit(EditError::TooLarge) => full_problem(space, document),
        error => change_problem(error),
    })?;
    handle.durable().await.map_err(change_problem)?;
    Ok(Json(DocumentTurn { done }))
}

/// Lists a document's changes, oldest first by their authors' clocks and each after its
/// dependencies. Reads the entire history.
#[utoipa::path(get, path = "/v1/spaces/{space}/documents/{document}/history",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("document" = String, Path, description = "The document's name, percent-encoded."),
    ),
    responses(
        (status = 200, body = Vec<AuthoredChange>),
        (status = 404, description = "No such space.", body = Problem),
        (status = 500, description = "The stored data can't be read.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
    ))]
async fn history(
    State(api): State<Api>,
    Path((space, document)): Path<(String, String)>,
) -> Result<Json<Vec<AuthoredChange>>, Problem> {
    let _permit = api.work_permit().await?;
    let document = open_document(&api, &space, &document).await?;
    let all = document.history().await.map_err(read_problem)?;
    let mut users = Users::of(&open(&api.spaces, &space).await?);
    let mut by_change = BTreeMap::new();
    for one in document.authors().await.map_err(read_problem)? {
        by_change.insert(one.change, users.author(&one.author).await);
    }
    let with_user = |revision: Revision| AuthoredChange {
        user: by_change.remove(&revision.change),
        change: describe(revision),
    };
    Ok(Json(sort_causally(all).into_iter().map(with_user).collect()))
}

/// Sorts changes by time, with each change after its dependencies. A large edit is split into
/// several changes that are stored in reverse order, but only the hash of the last one identifies
/// the version that includes the whole edit.
fn sort_causally(mut all: Vec<Revision>) -> Vec<Revision> {
    all.sort_by_key(|revision| revision.time);
    let by_time: Vec<ChangeHash> = all.iter().map(|revision| revision.change).collect();
    let mut left: BTreeMap<ChangeHash, Vec<Revision>> = BTreeMap::new();
    for revision in all {
        left.entry(revision.change).or_default().push(revision);
    }
    let mut ordered = Vec::with_capacity(by_time.len());
    for change in by_time {
        let mut next = vec![change];
        while let Some(change) = next.last() {
            let deps = left.get(change).into_iter().flatten().flat_map(|revision| &revision.deps);
            if let Some(dep) = deps.copied().find(|dep| left.contains_key(dep)) {
                next.push(dep);
            } else {
                ordered.extend(left.remove(change).into_iter().flatten());
                next.pop();
            }
        }
    }
    ordered
}

fn describe(revision: Revision) -> DocumentChange {
    let millis = revision.time.wall().as_millis().min(MAX_MILLIS);
    let time = UNIX_EPOCH + Duration::from_millis(millis);
    DocumentChange {
        change: format!("{:?}", revision.change),
        author: peer_id(&revision.author),
        time: humantime::format_rfc3339_millis(time).to_string(),
        operations: revision.operations,
        deps: hex(&revision.deps),
        counts: revision.counts,
    }
}

async fn open_document(api: &Api, space: &str, name: &str) -> Result<Handle, Problem> {
    api.documents.find(&open(&api.spaces, space).await?, name).await.map_err(read_problem)
}

/// Opens the target of a write. One that names no version goes to the text document, and never
/// overwrites an app's document of that name, whether or not that has arrived here.
async fn open_to_write(
    api: &Api,
    space: &str,
    name: &str,
    names_version: bool,
) -> Result<Handle, Problem> {
    if names_version {
        return open_document(api, space, name).await;
    }
    Ok(api.documents.open_from(&open(&api.spaces, space).await?, name, &Template::text()))
}

/// Returns the text object that the document was created with, unless it has been replaced.
fn text_of(view: &View<'_>) -> Result<ObjId, ViewError> {
    view.get(ObjId::Root, TEXT)?.as_ref().and_then(Node::object).ok_or(ViewError::NotFound)
}

/// Builds the response to a write.
async fn write_response(document: &Handle) -> Result<Json<DocumentVersion>, Problem> {
    let version = document.version().await.map_err(read_problem)?;
    let weight = document.weight().await.map_err(read_problem)?;
    let full = u8::try_from(weight.saturating_mul(100) / DEFAULT_LIMIT).unwrap_or(u8::MAX);
    Ok(Json(DocumentVersion { version: hex(&version), full: Some(full) }))
}

/// Whether adding `more` would reach the document's size limit.
async fn is_full(document: &Handle, more: usize) -> Result<bool, DocumentError> {
    let weight = document.weight().await?;
    Ok(weight.saturating_add(more as u64) >= DEFAULT_LIMIT)
}

fn full_problem(space: &str, document: &str) -> Problem {
    let detail = format!(
        "document size limit reached, so nothing was written (the whole edit history counts toward \
         the limit): run `aether doc renew {space} {document}` to go on without the history"
    );
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail)
}

fn hex(version: &[ChangeHash]) -> Vec<String> {
    version.iter().map(|hash| format!("{hash:?}")).collect()
}

fn parse_version(text: &str) -> Result<Vec<ChangeHash>, Problem> {
    let hash = |hash: &str| {
        typed::hash(hash).map(|hash| ChangeHash(*hash.as_bytes())).map_err(|_| {
            let detail = format!(
                "invalid change hash {hash:?}: expected one or more comma-separated hashes of 64 \
                 hexadecimal digits"
            );
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
        })
    };
    text.split(',').map(hash).collect()
}

fn read_problem(error: DocumentError) -> Problem {
    let (status, detail) = match &error {
        DocumentError::Closed => (StatusCode::SERVICE_UNAVAILABLE, error_chain(&error)),
        DocumentError::Left
        | DocumentError::Deleted { .. }
        | DocumentError::OtherTemplate { .. }
        | DocumentError::Ambiguous { .. }
        | DocumentError::UnknownTemplate { .. } => (StatusCode::CONFLICT, error_chain(&error)),
        DocumentError::UnknownVersion => {
            let next = "the document's history lists the changes that this node has";
            (StatusCode::NOT_FOUND, format!("{error}; {next}"))
        }
        DocumentError::View(ViewError::NotFound | ViewError::WrongType) => no_text(),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, error_chain(&error)),
    };
    Problem::new(status, detail)
}

fn not_found(space: &str, name: &str) -> Problem {
    let detail = format!("document {name:?} not found: see `aether space contents {space}`");
    Problem::new(StatusCode::NOT_FOUND, detail)
}

fn no_text() -> (StatusCode, String) {
    let detail = format!("the document has no text at key {TEXT:?}");
    (StatusCode::CONFLICT, detail)
}

fn change_problem(error: ChangeError) -> Problem {
    let (status, detail) = match error {
        ChangeError::Document(error) => return read_problem(error),
        ChangeError::Write(error) => return write_problem(WriteError::Failed(error)),
        ChangeError::Edit(EditError::NotFound | EditError::WrongType) => no_text(),
        ChangeError::Edit(EditError::TooLarge) => {
            let detail = "edit too large: split it into several smaller edits";
            (StatusCode::PAYLOAD_TOO_LARGE, detail.to_owned())
        }
        ChangeError::Edit(EditError::Broken(_)) => {
            (StatusCode::INTERNAL_SERVER_ERROR, error_chain(&error))
        }
        error => (StatusCode::UNPROCESSABLE_ENTITY, error_chain(&error)),
    };
    Problem::new(status, detail)
}
