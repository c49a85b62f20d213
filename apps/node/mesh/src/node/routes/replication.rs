//! Routes for the health of all resources that are replicated by consensus.

use std::collections::BTreeMap;

use aether_mesh::{Multiaddr, PeerId};
use aether_node_api::{
    problem::Problem,
    replication::{OnlyCopy, ReplicaHealth, Replication, ReplicationKind, kind::Cluster},
};
use aether_node_frame::{
    feature::Departure,
    replication::{self, Subject},
};
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
};
use futures::future::join_all;
use serde::Deserialize;

use crate::node::Api;

/// Returns the IP address or host name of a multiaddress.
fn host(address: &Multiaddr) -> Option<String> {
    address.to_string().split('/').nth(2).map(str::to_owned)
}

#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Selection {
    /// Only results of this kind.
    kind: Option<ReplicationKind>,
    /// Only results with this name.
    name: Option<String>,
}

/// Returns the health of everything that matches a selection.
async fn describe(api: &Api, only: &Selection) -> Result<Vec<ReplicaHealth>, Problem> {
    let mut replicas = api.features.report().await.replicas;
    replicas.retain(|replica| {
        let Cluster { kind, name } = replica.cluster();
        only.kind.is_none_or(|only| only == kind.id) && only.name.iter().all(|only| only == name)
    });
    let asks = replicas
        .iter()
        .map(|replica| replica.describe(Subject::new(replica.cluster(), api.node())));
    let mut described = join_all(asks).await;
    let members = api.node().members().await?.into_iter();
    let mut addresses: BTreeMap<PeerId, Vec<Multiaddr>> =
        members.map(|member| (member.peer, member.addresses)).collect();
    addresses.insert(api.node().id(), api.node().addresses().await?);
    for member in described.iter_mut().flat_map(|replication| &mut replication.members) {
        let hosts = || addresses.get(&member.peer).into_iter().flatten().filter_map(host);
        let is_loopback = |host: &String| host.starts_with("127.") || host == "::1";
        member.host = hosts().find(|host| !is_loopback(host)).or_else(|| hosts().next());
    }
    Ok(described)
}

/// Returns the health of the node's stores, sharded maps, broker, groups and ledgers: which nodes
/// have a replica, how far each lags, and which can safely be stopped. Queries the members and
/// needs no majority; a member that is down delays the response by two seconds.
#[utoipa::path(get, path = "/v1/replication", params(Selection),
    responses((status = 200, body = Vec<Replication>)))]
pub(super) async fn list(
    State(api): State<Api>,
    Query(only): Query<Selection>,
) -> Result<Json<Vec<Replication>>, Problem> {
    let _permit = api.work_permit().await?;
    Ok(Json(describe(&api, &only).await?.into_iter().map(Replication::from).collect()))
}

/// Like `/v1/replication`, with typed causes: the condition of this node's member, concerns about
/// any member, and whether this node may stop.
#[utoipa::path(get, path = "/v1/replication/health", operation_id = "listReplicaHealth",
    params(Selection), responses((status = 200, body = Vec<ReplicaHealth>)))]
pub(super) async fn health(
    State(api): State<Api>,
    Query(only): Query<Selection>,
) -> Result<Json<Vec<ReplicaHealth>>, Problem> {
    let _permit = api.work_permit().await?;
    describe(&api, &only).await.map(Json)
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Named {
    /// `store`, `shardmap` or `broker`.
    kind: ReplicationKind,
    /// The name.
    name: String,
}

/// Lists the peer ids of other nodes that run a store, sharded map or broker with the given name.
#[utoipa::path(get, path = "/v1/replication/namesakes", params(Named), responses(
    (status = 200, body = Vec<String>),
    (status = 422, description = "The kind or the name is invalid.", body = Problem),
))]
pub(super) async fn namesakes(
    State(api): State<Api>,
    Query(Named { kind, name }): Query<Named>,
) -> Result<Json<Vec<PeerId>>, Problem> {
    let Some(kind) = api.raft_kinds.iter().copied().find(|known| known.id == kind) else {
        let known: Vec<_> = api.raft_kinds.iter().map(|known| known.id.as_str()).collect();
        let why = format!("unsupported kind {kind}: expected one of {}", known.join(", "));
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why));
    };
    replication::name_conflicts(api.node(), Cluster { kind, name: &name }).await.map(Json)
}

/// Lists the blobs, spaces, partitioned maps and results of jobs that no other node is known to
/// keep. Other nodes get two seconds to confirm their copies.
#[utoipa::path(get, path = "/v1/replication/copies", operation_id = "listOnlyCopies",
    responses((status = 200, body = Vec<OnlyCopy>)))]
pub(super) async fn only_copies(State(api): State<Api>) -> Result<Json<Vec<OnlyCopy>>, Problem> {
    let _permit = api.work_permit().await?;
    Ok(Json(api.features.only_copies(Departure::Restart).await))
}

/// Prepares the node to leave for good: it hands over the results of jobs and its part of each
/// partitioned map. Until it restarts, its blobs and results don't count as copies for other nodes.
/// Responds with what would still be lost; repeat the request until that is nothing.
#[utoipa::path(post, path = "/v1/replication/handover", operation_id = "handOver",
    responses((status = 200, body = Vec<OnlyCopy>)))]
pub(super) async fn hand_over(State(api): State<Api>) -> Result<Json<Vec<OnlyCopy>>, Problem> {
    let _permit = api.work_permit().await?;
    Ok(Json(api.features.only_copies(Departure::Retirement).await))
}
