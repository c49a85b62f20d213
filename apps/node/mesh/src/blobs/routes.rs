//! Blob routes. File paths refer to the node's machine.

mod content;
mod upload;

use std::{path::PathBuf, time::Duration};

use aether_mesh::{
    BlobId, Blobs, GetError,
    access::Role,
    blobs::{BlobInfo, BlobStatus, GROUP, PinScope},
};
use aether_node_api::{
    blobs::{Blob, BlobAdded, BlobEvent, BlobPin, BlobsHeld},
    problem::Problem,
};
use aether_node_frame::{
    server::{Input, Routes, Tag, params, progress_stream},
    typed,
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
    response::sse::{Event, Sse},
};
use futures::Stream;
use serde::Deserialize;
use tokio::sync::{mpsc, watch};
use utoipa_axum::routes;

use super::Api;

/// Default time to search for a blob when no peer is known that might have it.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Default search time while the node has no connections.
const OFFLINE_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum search time that a client may request.
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

const TAG: Tag = Tag::new("blobs", "Content-addressed storage.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(content::read))
        .writer(routes!(get))
        .writer(routes!(pin, unpin))
        .with(Role::Writer, Input::STREAMED, routes!(upload::add))
        .admin(routes!(remove))
        .admin(routes!(add_path))
        .admin(routes!(export))
}

/// Returns the node's blob handle with the requested lookup timeout.
async fn blobs_with_timeout(api: &Api, seconds: Option<f64>) -> Result<Blobs, Problem> {
    let timeout = match seconds {
        Some(seconds) => params::deadline(seconds).min(MAX_TIMEOUT),
        None if api.node().status().await?.connections.is_empty() => OFFLINE_TIMEOUT,
        None => LOOKUP_TIMEOUT,
    };
    Ok(api.node().blobs().look_for(timeout))
}

fn parse(id: &str) -> Result<BlobId, Problem> {
    typed::hex_id(id).parse().map_err(|_| {
        let detail =
            format!("invalid blob id {id:?}: ids are printed as 64 lower-case hexadecimal digits");
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
    })
}

fn refused(error: impl std::error::Error) -> Problem {
    let mut detail = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        detail = format!("{detail}: {cause}");
        source = cause.source();
    }
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
}

fn get_problem(error: GetError) -> Problem {
    let status = match error {
        GetError::NoProviders { .. } => StatusCode::NOT_FOUND,
        GetError::TooMuch { .. } => StatusCode::PAYLOAD_TOO_LARGE,
        GetError::Closed(_) | GetError::Cancelled => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INSUFFICIENT_STORAGE,
    };
    Problem::new(status, error)
}

/// Lists the complete and partial blobs on this node, with their pins.
#[utoipa::path(get, path = "/v1/blobs", responses((status = 200, body = BlobsHeld)))]
async fn list(State(api): State<Api>) -> Json<BlobsHeld> {
    let blobs = api.node().blobs();
    let pins = blobs.pins();
    let blob = |info: BlobInfo| {
        let pins = pins.iter().filter(|pin| pin.id == info.id).map(|pin| pin.name.clone());
        let (size, held) = match &info.status {
            BlobStatus::Complete { size } => (*size, *size),
            BlobStatus::Partial { size, held, .. } => {
                let groups: u64 = held.iter().map(|run| run.end - run.start).sum();
                (*size, (groups * GROUP).min(*size))
            }
            _ => (0, 0),
        };
        let is_whole = matches!(info.status, BlobStatus::Complete { .. });
        Blob {
            id: info.id.to_string(),
            size,
            held,
            is_whole,
            on_disk: info.on_disk,
            kept: info.pinned,
            pins: pins.collect(),
        }
    };
    let used = blobs.store().used();
    let quota = blobs.store().quota();
    Json(BlobsHeld { used, quota, blobs: blobs.list().into_iter().map(blob).collect() })
}

/// A path on the node's machine.
#[derive(Debug, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct At {
    /// An absolute path.
    path: String,
    /// Pin the blob under this name.
    #[serde(default)]
    pin: Option<String>,
}

impl At {
    fn path(&self) -> Result<PathBuf, Problem> {
        let path = PathBuf::from(&self.path);
        if path.is_absolute() {
            return Ok(path);
        }
        let detail = format!(
            "invalid path {:?}: expected an absolute path on the node's machine",
            self.path
        );
        Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail))
    }
}

/// Adds a file or folder from the node's machine. Streams `progress` events, followed by `added` or
/// `failed`.
#[utoipa::path(post, path = "/v1/blobs/add", operation_id = "addBlobFromPath",
    request_body = At,
    responses(
        (status = 200, content_type = "text/event-stream", body = BlobEvent),
        (status = 422, description = "The path isn't absolute.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
async fn add_path(
    State(api): State<Api>,
    Json(at): Json<At>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let path = at.path()?;
    let blobs = api.node().blobs();
    let (sender, events) = mpsc::channel(16);
    let progress = sender.clone();
    let work = async move {
        let on_progress =
            move |done| drop(progress.try_send(BlobEvent::Progress { done, of: None }));
        let added = match blobs.add_path(path, on_progress).await {
            Ok(added) => added,
            Err(error) => return send_failure(&sender, refused(error).detail).await,
        };
        let id = added.id();
        let size = added.size();
        let files = added.files();
        if let Some(pin) = at.pin {
            let reach = if added.is_collection() { PinScope::Collection } else { PinScope::Blob };
            if let Err(error) = blobs.pin(id, &pin, reach).await {
                return send_failure(&sender, refused(error).detail).await;
            }
        }
        let done = BlobAdded { id: id.to_string(), size, files: files as u64 };
        let _ = sender.send(BlobEvent::Added(done)).await;
    };
    Ok(api.events(permit, progress_stream(work, events, BlobEvent::name)))
}

async fn send_failure(sender: &mpsc::Sender<BlobEvent>, error: String) {
    let _ = sender.send(BlobEvent::Failed { error }).await;
}

/// Query parameters for fetching a blob.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct FetchQuery {
    from: Option<String>,
    content: bool,
    timeout_seconds: Option<f64>,
}

/// The query parameter that limits the search for a blob.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct TimeoutQuery {
    timeout_seconds: Option<f64>,
}

/// Fetches a blob to this node. Streams `progress` events, followed by `added` or `failed`. Closing
/// the connection stops the download; data already received is retained.
#[utoipa::path(post, path = "/v1/blobs/{id}/get", operation_id = "fetchBlob",
    params(
        ("id" = String, Path, description = "The blob's id."),
        ("from" = Option<String>, Query, description = "The peer to try first."),
        ("content" = Option<bool>, Query, description = "Also fetch a collection's files."),
        ("timeout_seconds" = Option<f64>, Query,
            description = "Seconds to search for a provider: 10 by default, 3 if the node has no \
                connections, 3600 at most. The download itself may take longer."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream", body = BlobEvent),
        (status = 422, description = "Invalid blob id.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
async fn get(
    State(api): State<Api>,
    Path(id): Path<String>,
    Query(query): Query<FetchQuery>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let id = parse(&id)?;
    let (progress, mut seen) = watch::channel((0, None));
    let blobs = blobs_with_timeout(&api, query.timeout_seconds).await?;
    let mut getting = blobs.get(id).progress(progress);
    if let Some(from) = &query.from {
        getting = getting.from(params::parse_peer(from)?);
    }
    if query.content {
        getting = getting.with_content();
    }
    let (sender, events) = mpsc::channel(16);
    let work = async move {
        let mut getting = getting.into_future();
        let got = loop {
            tokio::select! {
                got = &mut getting => break got,
                Ok(()) = seen.changed() => {
                    let (done, of) = *seen.borrow_and_update();
                    // A slow client skips this update and receives a later one.
                    let _ = sender.try_send(BlobEvent::Progress { done, of });
                }
            }
        };
        let event = match got {
            Ok(size) => {
                let collection = if query.content { blobs.collection(id).await.ok() } else { None };
                let files = collection.map_or(1, |files| files.len() as u64);
                BlobEvent::Added(BlobAdded { id: id.to_string(), size, files })
            }
            Err(error) => BlobEvent::Failed { error: error.to_string() },
        };
        let _ = sender.send(event).await;
    };
    Ok(api.events(permit, progress_stream(work, events, BlobEvent::name)))
}

/// Exports a local blob, or the files of a collection, to a path that doesn't exist yet.
#[utoipa::path(post, path = "/v1/blobs/{id}/export",
    params(("id" = String, Path, description = "The blob's id.")),
    request_body = At,
    responses(
        (status = 204),
        (status = 422, description = "The blob is missing or incomplete, or writing failed.",
            body = Problem),
    ))]
async fn export(
    State(api): State<Api>,
    Path(id): Path<String>,
    Json(at): Json<At>,
) -> Result<StatusCode, Problem> {
    let id = parse(&id)?;
    let path = at.path()?;
    api.node().blobs().export(id, path, |_| {}).await.map_err(refused)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes a blob that isn't in use, and has no pin except `added`.
#[utoipa::path(delete, path = "/v1/blobs/{id}",
    params(("id" = String, Path, description = "The blob's id.")),
    responses(
        (status = 204),
        (status = 422, description = "The blob is missing, pinned or in use.", body = Problem),
    ))]
async fn remove(State(api): State<Api>, Path(id): Path<String>) -> Result<StatusCode, Problem> {
    api.node().blobs().remove(parse(&id)?).await.map_err(refused)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Pins a blob against eviction. The name has 1 to 64 characters of `a-z`, `0-9`, `_` and `-`.
#[utoipa::path(put, path = "/v1/blobs/{id}/pins/{name}",
    params(
        ("id" = String, Path, description = "The blob's id."),
        ("name" = String, Path, description = "The pin's name."),
    ),
    request_body = BlobPin,
    responses(
        (status = 204),
        (status = 422, description = "Invalid name, or not a collection.", body = Problem),
    ))]
async fn pin(
    State(api): State<Api>,
    Path((id, name)): Path<(String, String)>,
    Json(pin): Json<BlobPin>,
) -> Result<StatusCode, Problem> {
    let reach = if pin.content { PinScope::Collection } else { PinScope::Blob };
    api.node().blobs().pin(parse(&id)?, &name, reach).await.map_err(refused)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes a pin.
#[utoipa::path(delete, path = "/v1/blobs/{id}/pins/{name}",
    params(
        ("id" = String, Path, description = "The blob's id."),
        ("name" = String, Path, description = "The pin's name."),
    ),
    responses((status = 204), (status = 422, description = "Invalid name.", body = Problem)))]
async fn unpin(
    State(api): State<Api>,
    Path((id, name)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    api.node().blobs().unpin(parse(&id)?, &name).await.map_err(refused)?;
    Ok(StatusCode::NO_CONTENT)
}
