//! Routes for supervisors and for Prometheus.

use std::{collections::BTreeSet, time::Duration};

use aether_mesh::{Closed, NetworkStatus};
use aether_node_api::{node::Health, problem::Problem, replication::ReplicaCondition};
use aether_node_frame::{
    feature::{MIN_FREE_SPACE, Report},
    replication::{Replicated, Subject, readers},
};
use aether_store::CommitError;
use axum::{
    Json,
    extract::{Query, State},
    http::{HeaderMap, StatusCode},
    response::Response,
};
use futures::future::join_all;
use serde::Deserialize;
use tokio::time::timeout;

use crate::node::{
    Api,
    doctor::{other_seeds, privacy::JOIN_ADVICE},
};

/// Time after which an unresponsive node counts as stuck.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(5);

/// The time that a replica has to confirm that it is ready.
const READY_TIMEOUT: Duration = Duration::from_secs(3);

type HealthResponse = (StatusCode, Json<Health>);

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Scope {
    /// Skip the checks that need a majority, for example for a load balancer in front of a CDN edge
    /// node.
    #[serde(default)]
    local: bool,
    /// Pass although the node's edge can't serve, if no other edge can either. `local` implies it.
    #[serde(default)]
    fail_open: bool,
}

fn respond(reasons: Vec<String>) -> HealthResponse {
    let ok = reasons.is_empty();
    let status = if ok { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(Health { ok, reasons }))
}

async fn network(api: &Api) -> Result<NetworkStatus, String> {
    match timeout(LIVENESS_TIMEOUT, api.node().status()).await {
        Ok(Ok(status)) => Ok(status),
        Ok(Err(closed)) => Err(closed.to_string()),
        Err(_) => Err(format!("the node has not answered for {LIVENESS_TIMEOUT:?}")),
    }
}

/// Collects the failures that require a restart: a stopped or stuck node, or a failed disk write.
/// The routes are unauthenticated, so file paths appear only in the log.
async fn check_liveness(api: &Api) -> (Option<NetworkStatus>, Vec<String>) {
    let network = network(api).await;
    let written = api.node().store().health().map_err(|error| error.to_string());
    let failures = [network.as_ref().err().cloned(), written.err()];
    (network.ok(), failures.into_iter().flatten().collect())
}

/// Liveness probe: succeeds if the node's tasks respond and no disk write has failed. Otherwise the
/// node needs a restart.
#[utoipa::path(get, path = "/health/live", responses(
    (status = 200, body = Health),
    (status = 503,
        description = "The node needs a restart: it has stopped, is stuck, or can't write.",
        body = Health),
))]
pub(super) async fn live(State(api): State<Api>) -> HealthResponse {
    respond(check_liveness(&api).await.1)
}

/// Readiness probe. Succeeds if the node is live, isn't stopping or draining, has free disk space,
/// is listening (if configured to), and is connected to a peer (if it has seeds). The node must
/// also have caught up with a majority in its broker and in each of its stores, sharded maps,
/// groups and ledgers. The probe fails if any of those has stopped on this node, or failed to open.
/// An edge must be able to serve, and then needs no peer.
#[utoipa::path(get, path = "/health/ready", params(Scope), responses(
    (status = 200, body = Health),
    (status = 503, description = "The node isn't ready.", body = Health),
))]
pub(super) async fn ready(State(api): State<Api>, Query(scope): Query<Scope>) -> HealthResponse {
    let (network, mut reasons) = check_liveness(&api).await;
    if api.shutdown().is_set() {
        reasons.push("the node is stopping".to_owned());
    }
    let config = api.node().config();
    let Report { failures, shared_failures, peer_failures, serves_alone, replicas, .. } =
        api.features.report().await;
    let fails_open = scope.local || scope.fail_open;
    // An edge serves on a full disk, and has an obstacle once it can't.
    let needs_room = !(fails_open && serves_alone && replicas.is_empty());
    let room = api.node().store().check_room(MIN_FREE_SPACE);
    if needs_room && let Err(full @ CommitError::DiskFull { .. }) = room {
        reasons.push(full.to_string());
    }
    reasons.extend(failures);
    if !fails_open {
        reasons.extend(shared_failures);
    }
    if !scope.local {
        reasons.extend(peer_failures);
    }
    let checks = replicas.iter().map(|replica| check_replica(&api, &**replica, scope.local));
    reasons.extend(join_all(checks).await.into_iter().flatten().collect::<BTreeSet<_>>());
    // This route is unauthenticated, so advice on fixing this appears only in `aether status` and
    // the log.
    if api.node().access().is_some_and(|access| !access.is_in) {
        reasons.push("the mesh has rejected this node's credentials".to_owned());
    }
    if let Some(status) = network {
        if !config.listen.is_empty() && status.addresses.is_empty() {
            reasons.push(
                "the node has no address for its peers yet: only the preset `local` counts \
                 loopback, and `internet` and `closed` need a public address or a relay"
                    .to_owned(),
            );
        }
        // A peer that has not identified itself may be of another mesh, and about to be dropped.
        let outside = api.node().missing().await.unwrap_or_default().outsiders;
        let mut peers = status.connections.iter().filter(|link| !outside.contains(&link.peer));
        let has_peer = peers.any(|peer| peer.member || !peer.agent.is_empty());
        let seeds = other_seeds(&config.seeds, &status.addresses).len();
        let is_alone = seeds > 0 && !has_peer && !serves_alone;
        if is_alone && !outside.is_empty() {
            reasons.push(format!("a seed lacks this private mesh's secret: {JOIN_ADVICE}"));
        } else if is_alone {
            reasons.push(format!(
                "not connected to any peer yet; trying {seeds} seeds (if they are gone for good, \
                 restart the node without them)"
            ));
        }
    }
    respond(reasons)
}

/// Returns why a replica keeps the node from being ready, if it does.
async fn check_replica(api: &Api, replica: &dyn Replicated, is_local: bool) -> Option<String> {
    let subject = Subject::new(replica.cluster(), api.node());
    let unconfirmed = if is_local { ReplicaCondition::Working } else { ReplicaCondition::Behind };
    let check = async {
        match replica.halt().await {
            Some(halt) => halt,
            None if is_local || replica.is_ready(subject).await => ReplicaCondition::Working,
            None => unconfirmed,
        }
    };
    readers::unready(subject.kind.id, timeout(READY_TIMEOUT, check).await.unwrap_or(unconfirmed))
}

/// Alias of `/health/ready`.
#[utoipa::path(get, path = "/health", params(Scope), responses(
    (status = 200, body = Health),
    (status = 503, description = "The node isn't ready.", body = Health),
))]
pub(super) async fn health(state: State<Api>, scope: Query<Scope>) -> HealthResponse {
    ready(state, scope).await
}

/// Returns the metrics of the node and of libp2p, from this node's state alone. They are in the
/// OpenMetrics text format, unless `Accept` prefers `text/plain`: Prometheus' format 0.0.4.
#[utoipa::path(get, path = "/metrics", operation_id = "getMetrics", responses(
    (status = 200, content((String = "application/openmetrics-text"), (String = "text/plain"))),
))]
pub(super) async fn metrics(
    State(api): State<Api>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    api.features.exporter().ok_or(Closed)?.export(&headers).await
}
