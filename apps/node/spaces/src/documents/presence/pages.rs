//! Routes for the presence of pages, of which one node may have many.

use aether_core::Domain;
use aether_node_api::problem::Problem;
use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
    response::sse::{Event, Sse},
};
use data_encoding::HEXLOWER;
use futures::{Stream, stream};
use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::{rooms::PresentPage, routes::problem};
use crate::{documents::Api, spaces::routes::open, users::Caller};

const PAGE_ID: Domain = Domain::new("aether 2026-12 page id v1");

/// What a page shows to the others.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PageValue {
    /// Any JSON.
    value: Value,
}

/// Streams the values of all other pages, at this node and at others, as server-sent events. Each
/// event has the whole list. The page's own value lasts until this stream closes.
#[utoipa::path(get, path = "/v1/spaces/{space}/presence/{name}/pages/{page}/events",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded, at most 249 bytes."),
        ("page" = String, Path, description = "A random name that the page keeps to itself."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream", body = Vec<PresentPage>),
        (status = 404, description = "No such space.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
pub(super) async fn events(
    State(api): State<Api>,
    Path((space, name, page)): Path<(String, String, String)>,
    caller: Caller,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let room = api.rooms.open(&open(&api.spaces, &space).await?, &name);
    let visit = room.enter(public_id(&page, &caller), api.node().id()).await;
    let events =
        stream::unfold(
            visit,
            |mut visit| async move { Some((("pages", visit.next().await?), visit)) },
        );
    Ok(api.events(permit, events))
}

/// Sets a page's presence value. Nothing is stored. The pages of a node share 4 KiB per name.
#[utoipa::path(put, path = "/v1/spaces/{space}/presence/{name}/pages/{page}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded, at most 249 bytes."),
        ("page" = String, Path, description = "A random name that the page keeps to itself."),
    ),
    request_body = PageValue,
    responses(
        (status = 204),
        (status = 404, description = "No such space.", body = Problem),
        (status = 409, description = "The page's event stream isn't open.", body = Problem),
        (status = 413, description = "The values are too large, or there are too many.",
            body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
    ))]
pub(super) async fn set(
    State(api): State<Api>,
    Path((space, name, page)): Path<(String, String, String)>,
    caller: Caller,
    Json(PageValue { value }): Json<PageValue>,
) -> Result<StatusCode, Problem> {
    let space = open(&api.spaces, &space).await?;
    caller.introduce(&space).await;
    let room = api.rooms.open(&space, &name);
    if !room.set(&public_id(&page, &caller), Some(value)).await.map_err(problem)? {
        let detail = format!("page {page:?} is not connected: open its event stream first");
        return Err(Problem::new(StatusCode::CONFLICT, detail));
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Clears a page's presence value.
#[utoipa::path(delete, path = "/v1/spaces/{space}/presence/{name}/pages/{page}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded."),
        ("page" = String, Path, description = "A random name that the page keeps to itself."),
    ),
    responses(
        (status = 204),
        (status = 404, description = "No such space.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
    ))]
pub(super) async fn clear(
    State(api): State<Api>,
    Path((space, name, page)): Path<(String, String, String)>,
    caller: Caller,
) -> Result<StatusCode, Problem> {
    let room = api.rooms.open(&open(&api.spaces, &space).await?, &name);
    room.set(&public_id(&page, &caller), None).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns the id that other pages see, which doesn't let them set this page's value. A guest's
/// name follows it after a slash.
fn public_id(page: &str, caller: &Caller) -> String {
    let id = HEXLOWER.encode(&PAGE_ID.hash(page.as_bytes()).as_bytes()[..8]);
    caller.guest().map(|guest| format!("{id}/{guest}")).unwrap_or(id)
}
