//! The event stream of finalized changes to a group's registry.

use aether_consensus::View;
use aether_node_api::{groups::GroupEvent, problem::Problem};
use aether_node_frame::server::last_event_id;
use axum::{
    extract::{Path, Query, State},
    http::HeaderMap,
    response::sse::{Event, Sse},
};
use futures::{Stream, StreamExt as _, stream};
use serde::Deserialize;
use tokio::sync::broadcast::{Receiver, error::RecvError};

use super::{group_problem, items::json, submit_problem};
use crate::groups::{
    Api,
    registry::{Registry, RegistryEvent},
};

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
    let begin = |registry: &Registry, view: &View<'_>| {
        (registry.watch(), registry.version(view), view.height())
    };
    let begun = joined.registry().map_err(group_problem)?.query_local(begin).await;
    let (changes, version, height) = begun.map_err(submit_problem)?;
    let last = last_event_id(&headers)?.map_or(version, |last| last.min(version));
    let missed = (version > last).then(|| (version, GroupEvent::Missed { count: version - last }));
    let first = [(last, GroupEvent::Begun { version, height })].into_iter().chain(missed);
    let reader = Subscriber { changes, version, prefix, ready: None };
    let events = stream::iter(first).chain(stream::unfold(reader, Subscriber::next));
    Ok(api.events_with_ids(permit, None, events.map(|(id, event)| (Some(id), event.name(), event))))
}

/// A subscriber to registry changes.
struct Subscriber {
    changes: Receiver<RegistryEvent>,
    /// The version of the last change that was sent or skipped.
    version: u64,
    prefix: String,
    ready: Option<GroupEvent>,
}

impl Subscriber {
    /// Returns the next event, with the last version that it covers.
    async fn next(mut self) -> Option<((u64, GroupEvent), Self)> {
        loop {
            if let Some(event) = self.ready.take() {
                return Some(((self.version, event), self));
            }
            let change = match self.changes.recv().await {
                Ok(change) => change,
                // The gap in versions gives the number of missed changes.
                Err(RecvError::Lagged(_)) => continue,
                Err(RecvError::Closed) => return None,
            };
            let missed = change.version.saturating_sub(self.version + 1);
            self.version = change.version;
            self.ready = change.name.starts_with(&self.prefix).then(|| api_event(change));
            if missed > 0 {
                return Some(((self.version - 1, GroupEvent::Missed { count: missed }), self));
            }
        }
    }
}

fn api_event(change: RegistryEvent) -> GroupEvent {
    let RegistryEvent { name, version, height, time: time_ms, value } = change;
    match value {
        Some(value) => GroupEvent::Put { name, value: json(value), version, height, time_ms },
        None => GroupEvent::Removed { name, version, height, time_ms },
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::broadcast;

    use super::*;

    fn change(version: u64, name: &str) -> RegistryEvent {
        RegistryEvent { name: name.into(), version, height: 1, time: 5, value: None }
    }

    #[tokio::test]
    async fn a_gap_in_the_versions_is_reported_whatever_its_reason() {
        let (sender, changes) = broadcast::channel(2);
        let mut reader = Subscriber { changes, version: 3, prefix: "a".into(), ready: None };
        let mut names = Vec::new();
        for batch in [vec![4], vec![7], vec![8, 9, 10, 11]] {
            batch.iter().for_each(|version| drop(sender.send(change(*version, "a"))));
            for _ in 0..batch.len().min(2) {
                let (event, rest) = reader.next().await.unwrap();
                names.push(event.1);
                reader = rest;
            }
        }
        let removed =
            |version| GroupEvent::Removed { name: "a".into(), version, height: 1, time_ms: 5 };
        let missed = |count| GroupEvent::Missed { count };
        assert_eq!(names, [removed(4), missed(2), removed(7), missed(2)]);
        drop(sender.send(change(12, "b")));
        drop(sender);
        assert_eq!(reader.next().await.unwrap().0.1, removed(10));
    }
}
