//! The event stream of finalized changes to a group's registry.

use aether_consensus::View;
use aether_node_api::{groups::GroupEvent, problem::Problem};
use aether_node_frame::server::last_event_id;
use aether_registry::{Missed, Registry};
use axum::{
    extract::{Path, Query, State},
    http::HeaderMap,
    response::sse::{Event, Sse},
};
use futures::{Stream, StreamExt as _, stream};
use serde::Deserialize;

use super::{group_problem, items::json, submit_problem};
use crate::groups::Api;

/// The query parameter that filters changes.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct WatchQuery {
    prefix: String,
}

/// Streams future changes to a group's registry in consensus order, as server-sent events named
/// `begun`, `put`, `removed` and `missed`. The first event gives the starting point. If a client
/// resumes with `Last-Event-ID`, a `missed` event gives the number of changes since then, including
/// those outside `prefix`.
#[utoipa::path(get, path = "/v1/groups/{group}/events",
    params(
        ("group" = String, Path, description = "The group's id, or its name."),
        ("prefix" = Option<String>, Query, description = "Only names with this prefix."),
        ("last-event-id" = Option<u64>, Header, description = "The last event id received."),
    ),
    responses(
        (status = 200, content_type = "text/event-stream", body = GroupEvent),
        (status = 404, description = "No such group.", body = Problem),
        (status = 409, description = "The group hasn't started, or its name is ambiguous.",
            body = Problem),
        (status = 422, description = "Invalid event id.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
pub(super) async fn watch(
    State(api): State<Api>,
    Path(group): Path<String>,
    Query(WatchQuery { prefix }): Query<WatchQuery>,
    headers: HeaderMap,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let joined = api.groups.get(&group).await.map_err(group_problem)?;
    let begin = move |registry: &Registry, view: &View<'_>| {
        (registry.watch(view, &prefix), registry.version(view), view.height())
    };
    let begun = joined.registry().map_err(group_problem)?.query_local(begin).await;
    let (watch, version, height) = begun.map_err(submit_problem)?;
    let last = last_event_id(&headers)?.map_or(version, |last| last.min(version));
    let missed = (version > last).then(|| (version, GroupEvent::Missed { count: version - last }));
    let first = [(last, GroupEvent::Begun { version, height })].into_iter().chain(missed);
    let changes = stream::unfold(watch, async |mut watch| Some((watch.next().await?, watch)));
    let events = stream::iter(first).chain(changes.map(api_event));
    Ok(api.events_with_ids(permit, None, events.map(|(id, event)| (Some(id), event.name(), event))))
}

/// Returns the event, with the last version that it covers.
fn api_event(change: Result<aether_registry::Event, Missed>) -> (u64, GroupEvent) {
    let aether_registry::Event { name, version, height, time: time_ms, value, .. } = match change {
        Ok(change) => change,
        Err(Missed { count, version, .. }) => return (version, GroupEvent::Missed { count }),
    };
    let event = match value {
        Some(value) => GroupEvent::Put { name, value: json(value), version, height, time_ms },
        None => GroupEvent::Removed { name, version, height, time_ms },
    };
    (version, event)
}
