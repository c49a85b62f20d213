//! Routes that show what topics do on this node. They join no topic and show no content.

use aether_mesh::{Arrival, Hop};
use aether_node_api::{
    problem::Problem,
    topics::{TopicArrival, TopicArrivals, TopicHop, TopicStatus},
};
use axum::{
    Json,
    extract::{Path, Query, State},
};
use serde::Deserialize;

use super::topic_problem;
use crate::topics::Api;

/// Maximum neighbours listed per topic.
const MAX_NEIGHBOURS: usize = 32;

/// Returns the neighbours and message counts of each topic that the node has joined.
#[utoipa::path(get, path = "/v1/topics/status", operation_id = "listTopicStatuses", responses(
    (status = 200, body = Vec<TopicStatus>),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
pub(super) async fn status(State(api): State<Api>) -> Result<Json<Vec<TopicStatus>>, Problem> {
    let mut topics = api.node().topic_statuses().await?;
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let topics = topics.into_iter().map(|topic| TopicStatus {
        name: topic.name,
        neighbour_count: topic.neighbours.len(),
        neighbours: topic.neighbours.into_iter().take(MAX_NEIGHBOURS).collect(),
        subscriptions: topic.subscriptions,
        published: topic.published,
        waiting: topic.waiting,
        received: topic.received,
        missed: topic.missed,
    });
    Ok(Json(topics.collect()))
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Newest {
    /// Return only this many of the newest envelopes.
    limit: Option<u32>,
}

/// Returns when a topic's recent envelopes reached this node, and from which neighbour.
///
/// The answers of all nodes together give each message's path. The first request starts the
/// recording, which ends a minute after the last request. A node records 16 topics at a time.
/// Asking doesn't join the topic.
#[utoipa::path(get, path = "/v1/topics/{name}/arrivals", operation_id = "listTopicArrivals",
    params(("name" = String, Path, description = "The topic's name, 1 to 255 bytes."), Newest),
    responses(
        (status = 200, body = TopicArrivals),
        (status = 422, description = "Invalid topic name.", body = Problem),
        (status = 503, description = "The node is stopping.", body = Problem),
    ))]
pub(super) async fn arrivals(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Newest { limit }): Query<Newest>,
) -> Result<Json<TopicArrivals>, Problem> {
    let recorded = api.node().arrivals(&name).await.map_err(topic_problem)?;
    let older = limit.map_or(0, |limit| recorded.envelopes.len().saturating_sub(limit as usize));
    Ok(Json(TopicArrivals {
        is_joined: recorded.is_joined,
        since_ms: recorded.since,
        envelopes: recorded.envelopes.into_iter().skip(older).filter_map(api_arrival).collect(),
    }))
}

fn api_arrival(arrival: Arrival) -> Option<TopicArrival> {
    let (via, from) = match arrival.hop {
        Hop::Published => (TopicHop::Published, None),
        Hop::Gossip(peer) => (TopicHop::Gossip, Some(peer)),
        Hop::Repair(peer) => (TopicHop::Repair, Some(peer)),
        // Skip kinds added by later releases of the library.
        _ => return None,
    };
    Some(TopicArrival {
        author: arrival.author,
        life: arrival.life,
        first: arrival.first,
        last: arrival.first.saturating_add(arrival.count.saturating_sub(1)),
        bytes: arrival.bytes,
        signed_ms: arrival.signed,
        arrived_ms: arrival.arrived,
        via,
        from,
    })
}
