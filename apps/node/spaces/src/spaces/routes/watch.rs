//! The event stream of a whole space.

use std::time::Duration;

use aether_crdt::{ContentsEvent, ContentsWatch, LookupError, Space, StandingWatch};
use aether_node_api::{
    errors::error_chain,
    problem::Problem,
    spaces::{SpaceEvent, SpaceStanding},
};
use axum::{
    extract::{Path, State},
    response::sse::{Event, Sse},
};
use futures::{Stream, stream};
use tokio::time::{Interval, MissedTickBehavior};

use super::{open, open_problem};
use crate::spaces::{Api, standing};

/// How often the standing is read for the problems of attachments, which wake no watch.
const INTERVAL: Duration = Duration::from_secs(5);

/// Streams this node's role and problems in a space, and the name of each map or document that any
/// member changes, as server-sent events. To keep a list current, open the stream and then read the
/// contents.
#[utoipa::path(get, path = "/v1/spaces/{space}/events", operation_id = "watchSpace",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, content_type = "text/event-stream", body = SpaceEvent),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
    ))]
pub(super) async fn watch(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let space = open(&api.spaces, &space).await?;
    let contents = space.watch_contents();
    let standings = space.watch_standing().await.map_err(open_problem)?;
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let subscriber = Subscriber { space, contents, standings, ticks, sent: None, has_ended: false };
    Ok(api.events(permit, stream::unfold(subscriber, Subscriber::next)))
}

struct Subscriber {
    space: Space,
    contents: ContentsWatch,
    standings: StandingWatch,
    ticks: Interval,
    sent: Option<SpaceStanding>,
    has_ended: bool,
}

impl Subscriber {
    async fn next(mut self) -> Option<((&'static str, SpaceEvent), Self)> {
        if self.has_ended {
            return None;
        }
        let event = loop {
            let current = tokio::select! {
                // The standing comes first, and no flood of writes holds it back.
                biased;
                current = self.standings.next() => standing::describe(&self.space, current?),
                _ = self.ticks.tick() => standing::read(&self.space).await.ok()?,
                change = self.contents.next() => break of_change(change?),
            };
            if self.sent.as_ref() != Some(&current) {
                self.sent = Some(current.clone());
                break SpaceEvent::Standing { role: current.role, problems: current.problems };
            }
        };
        self.has_ended = matches!(event, SpaceEvent::Failed { .. });
        Some(((event.name(), event), self))
    }
}

fn of_change(change: Result<ContentsEvent, LookupError>) -> SpaceEvent {
    match change {
        Ok(ContentsEvent::Map(name)) => SpaceEvent::Map { name },
        Ok(ContentsEvent::Document(name)) => SpaceEvent::Document { name },
        Ok(ContentsEvent::DocumentDeleted(name)) => SpaceEvent::Deleted { name },
        Ok(_) => SpaceEvent::Missed,
        Err(error) => SpaceEvent::Failed { error: error_chain(&error) },
    }
}
