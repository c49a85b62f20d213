//! The event stream of a map's changes.

use aether_crdt::{Changed, LookupError, Map, Watch, proto::id::Position};
use aether_node_api::{errors::error_chain, problem::Problem, spaces::MapEvent};
use aether_node_frame::server::last_event_id;
use axum::{
    extract::{Path, State},
    http::HeaderMap,
    response::sse::{Event, Sse},
};
use futures::{FutureExt as _, Stream, stream};

use super::{open, open_problem, value::AnyJson};
use crate::spaces::Api;

/// Streams a map's changes as server-sent events, in the order this node applied them, each with
/// the key's current value. The first event gives the starting position: the current one, or the
/// one in `Last-Event-ID`. No change is missed, but after a reconnect, changes from the same batch
/// as the last received one may be repeated. If `Last-Event-ID` is later than the last change, for
/// example after a restore from a backup, a `rebuilt` event is sent.
#[utoipa::path(get, path = "/v1/spaces/{space}/events/{map}", operation_id = "watchSpaceMap",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("map" = String, Path, description = "The map's name."),
        ("last-event-id" = Option<u64>, Header, description = "The last event id received."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream", body = MapEvent),
        (status = 404, description = "No such space.", body = Problem),
        (status = 422, description = "Invalid event id.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
pub(super) async fn events(
    State(api): State<Api>,
    Path((space, map)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let space = open(&api.spaces, &space).await?;
    let last = space.status().await.map_err(open_problem)?.entries;
    let after = last_event_id(&headers)?.unwrap_or(last);
    let map = space.map::<String, AnyJson>(&map);
    let watch = map.watch(Some(Position::from_number(after)));
    let start = Some(after.min(last));
    let reader = Subscriber { map, watch, peeked: None, start, has_ended: false };
    Ok(api.events_with_ids(permit, None, stream::unfold(reader, Subscriber::next)))
}

type Next = Option<Result<Changed<String>, LookupError>>;

/// A subscriber to a map's changes.
struct Subscriber {
    map: Map<String, AnyJson>,
    watch: Watch<String>,
    /// The next item of the watch, if it was read ahead while sending the previous change.
    peeked: Option<Next>,
    start: Option<u64>,
    has_ended: bool,
}

type EventWithId = (Option<u64>, &'static str, MapEvent);

impl Subscriber {
    async fn next(mut self) -> Option<(EventWithId, Self)> {
        if let Some(position) = self.start.take() {
            return Some((with_id(Some(position), MapEvent::Begun { position }), self));
        }
        if self.has_ended {
            return None;
        }
        let changed = match self.peeked.take() {
            Some(next) => next?,
            None => self.watch.next().await?,
        };
        let event = match changed {
            Ok(Changed::Key { key, at }) => self.on_change(key, at).await,
            Ok(Changed::Rebuilt) => with_id(None, MapEvent::Rebuilt),
            Err(error) => self.on_error(&error),
        };
        Some((event, self))
    }

    /// Builds the event for a change, with the key's current value.
    async fn on_change(&mut self, key: String, at: Position) -> EventWithId {
        let map = self.map.clone();
        let asked = key.clone();
        let value = aether_task::spawn_blocking(move || map.get(&asked)).await;
        let position = at.as_number();
        let event = match value {
            Ok(Ok(Some(AnyJson(value)))) => MapEvent::Put { key, value, position },
            Ok(Ok(None)) => MapEvent::Removed { key, position },
            Ok(Err(error @ (LookupError::Store(_) | LookupError::Left))) => {
                return self.on_error(&error);
            }
            Ok(Err(error)) => MapEvent::Unreadable { key, position, error: error_chain(&error) },
            Err(error) => return self.on_error(&error),
        };
        // Several changes can share a position, and they become ready together. A client that
        // resumes after a position must have received all changes at that position. So peek ahead,
        // and use the position as the event id only for the last of them.
        self.peeked = self.watch.next().now_or_never();
        let is_last = match &self.peeked {
            Some(Some(Ok(Changed::Key { at: next, .. }))) => *next != at,
            _ => true,
        };
        with_id(Some(if is_last { at } else { at.before() }.as_number()), event)
    }

    fn on_error(&mut self, error: &(dyn std::error::Error + 'static)) -> EventWithId {
        self.has_ended = true;
        with_id(None, MapEvent::Failed { error: error_chain(error) })
    }
}

fn with_id(id: Option<u64>, event: MapEvent) -> EventWithId {
    (id, event.name(), event)
}
