//! Routes for the membership of partitioned maps.

use aether_crdt::PartitionMember;
use aether_node_api::{
    pmaps::{PmapMember, PmapMembers},
    problem::Problem,
};
use aether_node_frame::server::parse_peer;
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};

use super::{DeadlineQuery, open, pmap_problem};
use crate::pmaps::Api;

/// Lists a map's members as known to this node. Each owns some of the partitions.
#[utoipa::path(get, path = "/v1/pmaps/{map}/members",
    params(
        ("map" = String, Path, description = "The id, or the name if it is unique."),
        ("deadline_seconds" = Option<f64>, Query,
            description = "Seconds to wait for the map's settings: 10 by default, a day at most."),
    ),
    responses(
        (status = 200, body = PmapMembers),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409,
            description = "The name is ambiguous, or the space is closed or not a partitioned \
                map.", body = Problem),
        (status = 503,
            description = "The map's settings haven't arrived, or the node is shutting down.",
            body = Problem),
    ))]
pub(super) async fn members(
    State(api): State<Api>,
    Path(map): Path<String>,
    Query(query): Query<DeadlineQuery>,
) -> Result<Json<PmapMembers>, Problem> {
    let members = open(&api, &map, &query).await?.members().await.map_err(pmap_problem)?;
    let members = members.into_iter().map(|member| {
        let PartitionMember { peer, is_leaving, owns } = member;
        PmapMember { peer, is_leaving, owns }
    });
    Ok(Json(PmapMembers { members: members.collect() }))
}

/// Durably makes this node a member, which fetches and stores its share of the partitions. The
/// map's status shows the progress.
#[utoipa::path(post, path = "/v1/pmaps/{map}/serve",
    params(
        ("map" = String, Path, description = "The id, or the name if it is unique."),
        ("deadline_seconds" = Option<f64>, Query,
            description = "Seconds to wait for the map's settings: 10 by default, a day at most."),
    ),
    responses(
        (status = 204),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409,
            description = "The name is ambiguous, or the space is closed or not a partitioned \
                map.", body = Problem),
        (status = 503,
            description = "The map's settings haven't arrived, or the node is shutting down.",
            body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn serve(
    State(api): State<Api>,
    Path(map): Path<String>,
    Query(query): Query<DeadlineQuery>,
) -> Result<StatusCode, Problem> {
    open(&api, &map, &query).await?.join_members().await.map_err(pmap_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Hands over this node's partitions, then removes it from the members and responds. If the
/// deadline passes first, the handover continues in the background; see the map's status.
#[utoipa::path(post, path = "/v1/pmaps/{map}/retire",
    params(
        ("map" = String, Path, description = "The id, or the name if it is unique."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    responses(
        (status = 204),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409,
            description = "This node is the last member, the name is ambiguous, or the space is \
                closed or not a partitioned map.", body = Problem),
        (status = 503,
            description = "The map's settings haven't arrived, or the node is shutting down.",
            body = Problem),
        (status = 504, description = "The handover is still in progress.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn retire(
    State(api): State<Api>,
    Path(map): Path<String>,
    Query(query): Query<DeadlineQuery>,
) -> Result<StatusCode, Problem> {
    open(&api, &map, &query).await?.leave_members().await.map_err(pmap_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes a member that is permanently gone. Other members take over its partitions and fetch them
/// from the remaining replicas.
#[utoipa::path(delete, path = "/v1/pmaps/{map}/members/{peer}",
    params(
        ("map" = String, Path, description = "The id, or the name if it is unique."),
        ("peer" = String, Path, description = "The node's peer id."),
    ),
    responses(
        (status = 204),
        (status = 404, description = "No such map.", body = Problem),
        (status = 409,
            description = "The name is ambiguous, or the space is closed or not a partitioned \
                map.", body = Problem),
        (status = 422, description = "Invalid peer id.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
pub(super) async fn expel(
    State(api): State<Api>,
    Path((map, peer)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    let map = open(&api, &map, &DeadlineQuery::default()).await?;
    let peer = parse_peer(&peer)?;
    map.remove_member(&peer).await.map_err(pmap_problem)?;
    Ok(StatusCode::NO_CONTENT)
}
