//! Routes for presence: ephemeral values that nodes publish while online. Values are JSON in the
//! HTTP API but are sent between nodes as CBOR, so they interoperate with programs that use
//! `Presence<T>`.

use std::{
    collections::VecDeque,
    num::NonZeroUsize,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use aether_crdt::{
    Presence, PresenceChanges, PresenceError, Present as PeerPresence, Space, proto::id::SpaceId,
};
use aether_node_api::{
    documents::presence::{PresenceEvent, Present},
    errors::error_chain,
    problem::Problem,
};
use aether_node_frame::server::{Routes, Tag};
use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
    response::sse::{Event, Sse},
};
use futures::{Stream, stream};
use lru::LruCache;
use serde_json::Value;
use utoipa_axum::routes;

use super::pages;
use crate::{
    documents::Api,
    spaces::routes::{open, value::AnyJson},
};

/// Lifetime of a value that the client doesn't refresh.
const TTL: Duration = Duration::from_secs(45);

/// Maximum number of names that stay subscribed between requests.
const MAX_CACHED: NonZeroUsize = NonZeroUsize::new(16).expect("16 is not zero");

const TAG: Tag =
    Tag::of_resources("presence", "Ephemeral state that nodes share while they are online.");

/// Adds this module's routes to a route table.
pub(crate) fn add_to(routes: Routes) -> Routes {
    routes
        .tag(&TAG)
        .reader(routes!(others))
        .reader(routes!(events))
        .writer(routes!(say, clear))
        .reader(routes!(pages::events))
        .writer(routes!(pages::set, pages::clear))
}

type CacheKey = (SpaceId, String);

/// Recently used presence handles. They are cached because a new handle must wait for the peers'
/// values to arrive.
pub(crate) struct PresenceCache(Mutex<LruCache<CacheKey, (Space, Presence<AnyJson>)>>);

impl Default for PresenceCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(MAX_CACHED)))
    }
}

impl PresenceCache {
    fn open(&self, space: &Space, name: &str) -> Presence<AnyJson> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (space.id(), name.to_owned());
        // A cached handle is stale if its space was closed and reopened.
        if let Some((_, presence)) = cache.get(&key).filter(|(space, _)| !space.is_left()) {
            return presence.clone();
        }
        let presence = space.presence(name);
        cache.put(key, (space.clone(), presence.clone()));
        presence
    }
}

/// Lists other nodes' presence values under a name, such as a document's name. The first request
/// for a name subscribes to it, and values arrive about a second later.
#[utoipa::path(get, path = "/v1/spaces/{space}/presence/{name}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded, at most 255 bytes."),
    ),
    responses(
        (status = 200, body = Vec<Present>),
        (status = 404, description = "No such space.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
    ))]
async fn others(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
) -> Result<Json<Vec<Present>>, Problem> {
    let others = open_presence(&api, &space, &name).await?.others().await.map_err(problem)?;
    Ok(Json(others.into_iter().map(describe).collect()))
}

/// Sets this node's presence value under a name. It expires after 45 seconds unless set again.
#[utoipa::path(put, path = "/v1/spaces/{space}/presence/{name}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded, at most 255 bytes."),
    ),
    request_body = Value,
    responses(
        (status = 204),
        (status = 404, description = "No such space.", body = Problem),
        (status = 413, description = "The value is too large, or there are too many.",
            body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
    ))]
async fn say(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
    Json(value): Json<Value>,
) -> Result<StatusCode, Problem> {
    let presence = open_presence(&api, &space, &name).await?;
    presence.set_for(&AnyJson(value), TTL).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Clears this node's presence value under a name.
#[utoipa::path(delete, path = "/v1/spaces/{space}/presence/{name}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded."),
    ),
    responses(
        (status = 204),
        (status = 404, description = "No such space.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
    ))]
async fn clear(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    open_presence(&api, &space, &name).await?.clear().await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Streams other nodes' presence under a name as server-sent events: the current values first, then
/// changes.
#[utoipa::path(get, path = "/v1/spaces/{space}/presence/{name}/events",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The name, percent-encoded."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream", body = PresenceEvent),
        (status = 404, description = "No such space.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
async fn events(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let presence = open_presence(&api, &space, &name).await?;
    // Subscribe before reading, so that a concurrent change may be duplicated but is never missed.
    let changes = presence.changes();
    let others = presence.others().await.map_err(problem)?;
    let first = others.into_iter().map(|other| PresenceEvent::Says(describe(other))).collect();
    Ok(api.events(permit, stream::unfold(Subscriber { first, changes }, Subscriber::next)))
}

struct Subscriber {
    first: VecDeque<PresenceEvent>,
    changes: PresenceChanges<AnyJson>,
}

impl Subscriber {
    async fn next(mut self) -> Option<((&'static str, PresenceEvent), Self)> {
        let event = match self.first.pop_front() {
            Some(event) => event,
            None => match self.changes.next().await? {
                aether_crdt::PresenceEvent::Says(other) => PresenceEvent::Says(describe(other)),
                aether_crdt::PresenceEvent::Gone { peer } => PresenceEvent::Gone { peer },
                aether_crdt::PresenceEvent::Missed => PresenceEvent::Missed,
            },
        };
        Some(((event.name(), event), self))
    }
}

async fn open_presence(api: &Api, space: &str, name: &str) -> Result<Presence<AnyJson>, Problem> {
    Ok(api.presence.open(&open(&api.spaces, space).await?, name))
}

fn describe(PeerPresence { peer, value: AnyJson(value) }: PeerPresence<AnyJson>) -> Present {
    Present { peer, value }
}

pub(super) fn problem(error: PresenceError) -> Problem {
    let status = match error {
        PresenceError::Closed => StatusCode::SERVICE_UNAVAILABLE,
        PresenceError::Left => StatusCode::CONFLICT,
        PresenceError::Set(_) => StatusCode::PAYLOAD_TOO_LARGE,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    Problem::new(status, error_chain(&error))
}
