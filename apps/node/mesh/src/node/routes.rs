//! Routes for the node itself and its peers.

mod health;
pub(crate) mod replication;

use std::collections::BTreeMap;

use aether_consensus::raft;
use aether_mesh::{
    Connection, Member, MemberEvent, Multiaddr, NetworkStatus, PeerId,
    access::{self, AccessStatus},
};
use aether_node_api::{
    diagnosis::Diagnosis,
    node::{Access, Dial, MemberChange, Mesh, Peer, PeerAccess, PeerPath, PeerState, Status},
    problem::Problem,
};
use aether_node_frame::{
    findings,
    replication::{Subject, readers},
    server::{Routes, Tag, openapi},
    typed,
};
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
    response::sse::{Event, Sse},
};
use futures::{Stream, future::join_all, stream};
use serde::Deserialize;
use utoipa_axum::routes;

use super::{
    Api,
    doctor::{self, Facts, RelayFacts, resources},
};

const NODE_TAG: Tag = Tag::new("node", "The node itself, and its peers.");

const HEALTH_TAG: Tag = Tag::new("health", "Health checks and Prometheus metrics.");

pub(super) fn table() -> Routes {
    Routes::new(&NODE_TAG)
        .reader(routes!(status))
        .reader(routes!(peers))
        .reader(routes!(doctor))
        .reader(routes!(member_events))
        .reader(routes!(replication::list))
        .reader(routes!(replication::health))
        .reader(routes!(replication::only_copies))
        .admin(routes!(replication::hand_over))
        .admin(routes!(dial))
        .admin(routes!(replication::namesakes))
        .public(routes!(openapi::document))
        .tag(&HEALTH_TAG)
        .public(routes!(health::live))
        .public(routes!(health::ready))
        .public(routes!(health::health))
        .reader(routes!(health::metrics))
}

/// Returns the node's current status.
#[utoipa::path(get, path = "/v1/status", responses(
    (status = 200, body = Status),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn status(State(api): State<Api>) -> Result<Json<Status>, Problem> {
    let node = api.node();
    let network = node.status().await?;
    let config = node.config();
    let mesh = Mesh { name: config.genesis.name().to_owned(), id: node.mesh().to_string() };
    Ok(Json(Status {
        peer: node.id(),
        mesh,
        access: node.access().map(own_access),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        agent: config.agent.clone(),
        uptime_seconds: api.started.elapsed().as_secs_f64(),
        addresses: network.addresses,
        roles: config.roles.names(),
        topics: node.topics_joined().await?,
        connections: network.connections.len(),
        members: node.members().await?.len(),
        reachability: network.reachability,
    }))
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
struct Scope {
    /// Leave out what another node reports, for callers that ask all nodes: the stores, maps and
    /// broker in which this node follows a leader. Pipelines and the nodes of jobs aren't checked.
    #[serde(default)]
    brief: bool,
}

/// Diagnoses the node: its connectivity from past observations, its disk, the health of its
/// replicas as in `/v1/replication`, and each feature. Findings include advice. Needs no majority;
/// findings on queues are from the node's own replica, which may be stale.
#[utoipa::path(get, path = "/v1/doctor", params(Scope), responses(
    (status = 200, body = Diagnosis),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn doctor(
    State(api): State<Api>,
    Query(Scope { brief }): Query<Scope>,
) -> Result<Json<Diagnosis>, Problem> {
    let mut findings = doctor::diagnose(&Facts::collect(api.node()).await?).findings;
    findings.extend(resources::disk(api.node().store(), &api.data));
    findings.extend(resources::blobs(api.node()));
    findings.extend(resources::services(api.node().id(), &api.node().services().await?));
    findings.extend(api.exposure.clone());
    let mut replicas = api.features.report().await.replicas;
    replicas.retain(|replica| !(brief && replica.raft_status().is_some_and(is_following)));
    let replicated =
        join_all(replicas.iter().map(|one| one.describe(Subject::new(one.cluster(), api.node()))));
    let of_features = findings::IS_BRIEF.scope(brief, async { api.features.diagnose().await });
    let (replicated, of_features) = tokio::join!(replicated, of_features);
    findings.extend(replicated.iter().flat_map(readers::findings));
    findings.extend(of_features);
    Ok(Json(doctor::conclude(findings)))
}

fn is_following(status: raft::Status) -> bool {
    status.leader.is_some() && !status.is_leader()
}

/// Lists mesh members and connected peers together, ordered by peer id.
#[utoipa::path(get, path = "/v1/peers", responses(
    (status = 200, body = Vec<Peer>),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn peers(State(api): State<Api>) -> Result<Json<Vec<Peer>>, Problem> {
    let members = api.node().members().await?;
    let network = api.node().status().await?;
    let limits = api.node().circuit_limits().await?;
    let mut peers = join(members, network);
    for peer in &mut peers {
        let limits = peer.relay.and_then(|relay| limits.get(&relay));
        if let Some((why, limits)) = peer.why_relayed.as_mut().zip(limits) {
            *why += &format!("; the relay {}", doctor::links::describe_limits(limits));
        }
    }
    Ok(Json(peers))
}

fn join(members: Vec<Member>, network: NetworkStatus) -> Vec<Peer> {
    let symmetric: BTreeMap<PeerId, Option<bool>> =
        members.iter().map(|member| (member.peer, member.is_symmetric)).collect();
    let mut peers: BTreeMap<PeerId, Peer> =
        members.into_iter().map(|member| (member.peer, from_member(member))).collect();
    for connection in network.connections {
        let relayed = connection.relayed.then(|| RelayFacts {
            own: network.reachability,
            is_symmetric: symmetric.get(&connection.peer).copied().flatten(),
            udp: network.outward.udp,
            failed: (connection.failed_punches, connection.last_punch),
        });
        let peer = peers.entry(connection.peer).or_insert_with(|| from_connection(&connection));
        peer.connected = true;
        peer.addresses.sort_by_key(|address| distance(address, &connection.address));
        peer.direction = Some(connection.direction);
        peer.relayed = Some(connection.relayed);
        peer.meshes = Some(connection.meshes);
        // JSON has no infinities.
        peer.score = Some(connection.score).filter(|score| score.is_finite());
        peer.access = connection.access.map(peer_access);
        peer.path = Some(match (connection.relayed, connection.punched) {
            (true, _) => PeerPath::Relayed,
            (false, true) => PeerPath::Punched,
            (false, false) => PeerPath::Direct,
        });
        peer.relay = connection.relay;
        peer.why_relayed = relayed.as_ref().map(doctor::why_relayed);
    }
    peers.into_values().collect()
}

/// Ranks an advertised address by how it differs from a connection's: in its transport, then in its
/// host. The port of an inbound connection needn't be an advertised one.
fn distance(advertised: &Multiaddr, used: &Multiaddr) -> [bool; 2] {
    fn transport(address: &Multiaddr) -> Vec<&str> {
        address.protocol_stack().skip(1).filter(|name| *name != "p2p").collect()
    }
    [transport(advertised) != transport(used), advertised.iter().next() != used.iter().next()]
}

fn from_member(member: Member) -> Peer {
    Peer {
        peer: member.peer,
        state: if member.suspect { PeerState::Suspect } else { PeerState::Alive },
        connected: false,
        addresses: member.addresses,
        agent: member.agent,
        roles: member.roles,
        latency_ms: member.latency.map(|latency| latency.as_secs_f64() * 1e3),
        last_seen_seconds: Some(member.last_seen.as_secs_f64()),
        direction: None,
        relayed: None,
        meshes: None,
        score: None,
        access: None,
        path: None,
        relay: None,
        why_relayed: None,
    }
}

fn from_connection(connection: &Connection) -> Peer {
    Peer {
        peer: connection.peer,
        state: PeerState::Connected,
        connected: true,
        addresses: vec![connection.address.clone()],
        agent: connection.agent.clone(),
        roles: Vec::new(),
        latency_ms: None,
        last_seen_seconds: None,
        direction: None,
        relayed: None,
        meshes: None,
        score: None,
        access: None,
        path: None,
        relay: None,
        why_relayed: None,
    }
}

/// Adds an address as a seed, and dials it if the node still needs peers.
///
/// Responds before the connection is established; check `/v1/peers` for the result.
#[utoipa::path(post, path = "/v1/peers/dial", request_body = Dial, responses(
    (status = 202, description = "The address will be tried."),
    (status = 422, description = "Invalid address.", body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn dial(State(api): State<Api>, Json(dial): Json<Dial>) -> Result<StatusCode, Problem> {
    let address = typed::multiaddress(&dial.address)
        .map_err(|detail| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail))?;
    api.node().dial(address).await?;
    Ok(StatusCode::ACCEPTED)
}

/// Streams future membership changes as server-sent events named `joined`, `updated`, `left`,
/// `failed` and `missed`. Comments keep an idle stream alive.
#[utoipa::path(get, path = "/v1/members/events", responses(
    (status = 200, content_type = "text/event-stream", body = MemberChange),
    (status = 503, description = "Too many streams are open.", body = Problem),
))]
async fn member_events(
    State(api): State<Api>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>>>, Problem> {
    let permit = api.stream_permit()?;
    let changes = stream::unfold(api.node().member_events(), |mut events| async move {
        loop {
            if let Some(change) = change(events.next().await?) {
                return Some((change, events));
            }
        }
    });
    Ok(api.events(permit, changes))
}

fn change(event: MemberEvent) -> Option<(&'static str, MemberChange)> {
    Some(match event {
        MemberEvent::Joined(peer) => ("joined", MemberChange::Joined { peer }),
        MemberEvent::Updated(peer) => ("updated", MemberChange::Updated { peer }),
        MemberEvent::Left(peer) => ("left", MemberChange::Left { peer }),
        MemberEvent::Failed(peer) => ("failed", MemberChange::Failed { peer }),
        MemberEvent::Missed(count) => ("missed", MemberChange::Missed { count }),
        // Skip event kinds added by later releases of the library.
        _ => return None,
    })
}

fn own_access(status: AccessStatus) -> Access {
    Access {
        role: status.role.to_string(),
        expires: status.expires.as_secs(),
        provisional: status.provisional,
        admits: status.admits,
        revocations: status.revocations,
        refused: status.refused,
        is_in: status.is_in,
        warning: status.warning,
    }
}

fn peer_access(access: access::PeerAccess) -> PeerAccess {
    PeerAccess { role: access.role.to_string(), expires: access.expires.as_secs() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_in_use_is_the_nearest_also_from_another_port() {
        let advertised = [
            "/ip4/192.0.2.1/udp/4001/quic-v1",
            "/ip4/192.0.2.1/tcp/4002/ws",
            "/ip6/2001:db8::1/tcp/4001",
            "/ip4/192.0.2.1/tcp/4001",
        ];
        let nearest = |used: &str| {
            let used = used.parse().unwrap();
            advertised.into_iter().min_by_key(|text| distance(&text.parse().unwrap(), &used))
        };
        let dialed = format!("/ip6/2001:db8::1/tcp/4001/p2p/{}", PeerId::random());
        assert_eq!(nearest(&dialed), Some(advertised[2]));
        assert_eq!(nearest("/ip4/192.0.2.1/tcp/50123"), Some(advertised[3]));
        assert_eq!(nearest("/ip4/198.51.100.7/udp/9/quic-v1"), Some(advertised[0]));
    }
}
