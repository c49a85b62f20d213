//! Routes for the health of stores, sharded maps, the broker, groups and ledgers.

use std::{collections::BTreeMap, time::Duration};

use aether_consensus::SubmitError;
use aether_kv::{ShardedMap, Store};
use aether_mesh::{Multiaddr, PeerId, identity::peer_id};
use aether_queue::Broker;
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
};
use futures::future::{BoxFuture, FutureExt as _, join_all};
use serde::Deserialize;

use super::{Api, Problem, Replication, ReplicationKind, ReplicationState};
use crate::{
    groups::GroupEntry,
    output::error_chain,
    replication::{self, Stopped, Subject, voters::Fill},
    stores::Entry,
};

/// Timeout for a member's readiness check.
const READY_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a restore waits for the members of the replaced group to stop.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(10);

/// A store, sharded map, broker or group on this node, all of which are replicated by consensus.
enum Replicated {
    Store(Entry<Store>),
    Map(Entry<ShardedMap>),
    Broker(Entry<Broker>),
    Group(GroupEntry),
}

impl Api {
    pub(super) fn subject<'a>(&self, kind: ReplicationKind, name: &'a str) -> Subject<'a> {
        Subject { kind, name, me: self.node().secret_key().public() }
    }

    async fn replicated(&self) -> Vec<(String, Replicated)> {
        let stores = self.0.stores.stores.all().into_iter();
        let mut all: Vec<_> =
            stores.map(|(name, store)| (name, Replicated::Store(store))).collect();
        let maps = self.0.stores.maps.all().into_iter();
        all.extend(maps.map(|(name, map)| (name, Replicated::Map(map))));
        all.extend(self.0.queue.get().map(|(name, broker)| (name, Replicated::Broker(broker))));
        let groups = self.groups().list().await.into_iter();
        all.extend(groups.map(|group| (group.name().to_owned(), Replicated::Group(group))));
        all
    }
}

/// Returns the reason why a store or a map has stopped.
pub(super) fn stopped(error: &aether_kv::Error) -> Stopped {
    let successor = match error {
        aether_kv::Error::Group(SubmitError::Superseded { by }) => Some(*by),
        _ => None,
    };
    Stopped { why: error_chain(error), successor }
}

/// Returns the reason why the broker has stopped, if it has.
pub(super) fn broker_stopped(broker: &Broker) -> Option<Stopped> {
    broker.stop_reason().map(|reason| stopped(&reason.into()))
}

impl Replicated {
    fn kind(&self) -> ReplicationKind {
        match self {
            Self::Store(_) => ReplicationKind::Store,
            Self::Map(_) => ReplicationKind::Shardmap,
            Self::Broker(_) => ReplicationKind::Broker,
            Self::Group(group) if group.ledger().is_ok() => ReplicationKind::Ledger,
            Self::Group(_) => ReplicationKind::Group,
        }
    }

    /// Queries the members and summarizes their health.
    async fn describe(&self, subject: Subject<'_>) -> Replication {
        match self {
            Self::Store(Err(why)) | Self::Map(Err(why)) | Self::Broker(Err(why)) => {
                subject.stopped(why)
            }
            Self::Store(Ok(store)) => {
                let health = store.health().await.unwrap_or_default();
                let own = store.status().map(|own| Fill { size: own.size, quota: own.quota });
                replication::voters::describe(subject, own.map_err(|e| stopped(&e)), &health)
            }
            Self::Broker(Ok(broker)) => {
                let health = broker.health().await.unwrap_or_default();
                let own = broker.status().map(|own| Fill { size: own.size, quota: own.quota });
                let failed =
                    |why| broker_stopped(broker).unwrap_or(Stopped { why, successor: None });
                let own = own.map_err(|error| failed(error.to_string()));
                replication::voters::describe(subject, own, &health)
            }
            Self::Map(Ok(map)) => match map.health().await {
                Ok(health) => {
                    let stopped = map.table().err().map(|error| stopped(&error));
                    replication::maps::describe(subject, stopped, &health)
                }
                Err(error) => subject.stopped(&error_chain(&map.table().err().unwrap_or(error))),
            },
            Self::Group(group) => match (group.status().await, group.next_step()) {
                (Some(status), _) => replication::groups::describe(subject, &status),
                (None, Some(next_step)) => replication::groups::founding(subject, next_step),
                (None, None) => subject.stopped(group.failure().unwrap_or("see the node's log")),
            },
        }
    }

    /// Whether this node has caught up and can reach a majority. Unlike `describe`, this doesn't
    /// wait for nodes that are down. A stopped replica counts as ready here, because it is reported
    /// separately.
    async fn is_ready(&self, subject: Subject<'_>) -> bool {
        match self {
            Self::Store(Ok(store)) => store.status().is_err() || store.ready().await.is_ok(),
            Self::Map(Ok(map)) => map.table().is_err() || map.ready().await.is_ok(),
            Self::Broker(Ok(broker)) => broker.status().is_err() || broker.ready().await.is_ok(),
            Self::Group(_) => self.describe(subject).await.state != ReplicationState::Unavailable,
            Self::Store(Err(_)) | Self::Map(Err(_)) | Self::Broker(Err(_)) => true,
        }
    }
}

/// Returns the reasons why this node's replicas aren't ready. The reasons contain no names, because
/// the readiness route is unauthenticated.
pub(super) async fn unready(api: &Api) -> Vec<String> {
    let all = api.replicated().await;
    let mut checks = Vec::new();
    for (name, replicated) in &all {
        let kind = replicated.kind();
        let check =
            tokio::time::timeout(READY_TIMEOUT, replicated.is_ready(api.subject(kind, name)));
        checks.push(check.map(move |is_ready| (is_ready != Ok(true)).then_some(kind)));
    }
    let reason =
        |kind| format!("a {kind} has no majority, or this node is still catching up with it");
    let mut reasons: Vec<String> =
        join_all(checks).await.into_iter().flatten().map(reason).collect();
    reasons.dedup();
    reasons
}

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
pub(super) async fn describe(api: &Api, only: &Selection) -> Result<Vec<Replication>, Problem> {
    let all = api.replicated().await;
    let mut asks: Vec<BoxFuture<'_, Replication>> = Vec::new();
    for (name, replicated) in &all {
        let kind = replicated.kind();
        if only.kind.is_none_or(|only| only == kind) && only.name.iter().all(|only| only == name) {
            asks.push(replicated.describe(api.subject(kind, name)).boxed());
        }
    }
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
    find_namesakes(&api, kind, &name).await.map(Json)
}

/// Waits until the members of the group that a restore replaced have stopped, so that none
/// acknowledges a write afterwards. On timeout, the caller warns about those still running.
pub(super) async fn wait_for_predecessor(api: &Api, kind: ReplicationKind, name: &str) {
    let stopped = async {
        while find_namesakes(api, kind, name).await.is_ok_and(|nodes| !nodes.is_empty()) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let _ = tokio::time::timeout(PREDECESSOR_TIMEOUT, stopped).await;
}

pub(super) async fn find_namesakes(
    api: &Api,
    kind: ReplicationKind,
    name: &str,
) -> Result<Vec<PeerId>, Problem> {
    let nodes = match kind {
        ReplicationKind::Store => Store::namesakes(api.node(), name).await?,
        ReplicationKind::Shardmap => ShardedMap::namesakes(api.node(), name).await?,
        ReplicationKind::Broker => Broker::namesakes(api.node(), name).await?,
        kind => {
            let why = format!(
                "unsupported kind {kind}, which is identified by id: use store, shardmap or broker"
            );
            return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why));
        }
    };
    Ok(nodes.iter().map(peer_id).collect())
}
