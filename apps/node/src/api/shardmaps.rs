//! Routes for sharded maps: their lifecycle, nodes and shards.

mod keys;
mod recovery;

use aether_consensus::raft;
use aether_kv::{
    Error, OpenError, Options, ShardedMap,
    sharded::{Layout, Shard},
};
use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
};
use futures::future::try_join_all;

pub(super) use self::{keys::*, recovery::*};
use super::{
    Api, KvTicket, NewShardmap, Problem, ReplicationKind, Shardmap, ShardmapNode, ShardmapShard,
    Shardmaps,
    spaces::parse_peer,
    voters::{self, change},
};
use crate::{output::error_chain, stores::Entry};

const KIND: ReplicationKind = ReplicationKind::Shardmap;

fn find(api: &Api, name: &str) -> Result<Entry<ShardedMap>, Problem> {
    let hint = "see `aether kv map create` and `aether kv map join`";
    let missing = format!("sharded map {name} not found on this node: {hint}");
    api.0.stores.maps.get(name).ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, missing))
}

fn open(api: &Api, name: &str) -> Result<ShardedMap, Problem> {
    find(api, name)?.map_err(Problem::busy)
}

/// Reports a change that the map's state doesn't allow as a conflict.
fn conflict(error: Error) -> Problem {
    match error {
        Error::Invalid(why) => Problem::new(StatusCode::CONFLICT, why),
        error => error.into(),
    }
}

async fn describe(api: &Api, name: String, entry: Entry<ShardedMap>) -> Result<Shardmap, Problem> {
    let asked = async {
        let map = entry?;
        map.table().map_err(|error| error_chain(&error))?;
        map.health().await.map_err(|error| error_chain(&error))
    };
    let health = match asked.await {
        Ok(health) => health,
        Err(error) => return Ok(Shardmap { name, error: Some(error), ..Shardmap::default() }),
    };
    let table = &health.table;
    let nodes = table.nodes.iter().map(|peer| ShardmapNode {
        peer: *peer,
        shards: table.load(peer),
        is_draining: table.draining.contains(peer),
        is_self: *peer == api.node().id(),
        is_up: health.state_of(peer).is_up(),
    });
    let shard = |shard: &Shard| ShardmapShard {
        start: shard.points.start,
        end: shard.points.end,
        replicas: shard.replicas.iter().copied().collect(),
        joining: shard.joining.iter().copied().collect(),
        leaving: shard.leaving.iter().copied().collect(),
        splitting_from: shard.parent.filter(|_| shard.is_splitting),
    };
    Ok(Shardmap {
        name,
        error: None,
        epoch: table.epoch,
        replicas: table.replicas,
        is_settled: health.is_settled(),
        nodes: nodes.collect(),
        shards: table.shards.iter().map(shard).collect(),
    })
}

/// Adds a map to the node's list, and describes it.
async fn add(api: &Api, map: ShardedMap) -> Result<Json<Shardmap>, Problem> {
    let name = map.name().to_owned();
    api.0.stores.maps.insert(&name, Ok(map.clone()));
    describe(api, name, Ok(map)).await.map(Json)
}

/// Shuts down the leftover handle of a map from which this node was drained, so that its name can
/// be reused.
async fn release(api: &Api, name: &str) {
    if api.0.stores.maps.get(name).is_none()
        && let Some(Ok(map)) = api.0.stores.maps.remove(name)
    {
        map.shutdown().await;
    }
}

/// Lists the node's sharded maps.
#[utoipa::path(get, path = "/v1/shardmaps", responses((status = 200, body = Shardmaps)))]
pub(super) async fn list(State(api): State<Api>) -> Result<Json<Shardmaps>, Problem> {
    let maps = api.0.stores.maps.all().into_iter();
    let maps = try_join_all(maps.map(|(name, entry)| describe(&api, name, entry))).await?;
    Ok(Json(Shardmaps { maps }))
}

/// Returns this node's view of a sharded map, including which nodes are reachable. Needs no
/// majority.
#[utoipa::path(get, path = "/v1/shardmaps/{map}", params(("map" = String, Path)),
    responses((status = 200, body = Shardmap)))]
pub(super) async fn show(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<Shardmap>, Problem> {
    describe(&api, name.clone(), find(&api, &name)?).await.map(Json)
}

/// Creates a sharded map with all its shards on this node. The map is usable immediately.
#[utoipa::path(post, path = "/v1/shardmaps", request_body = NewShardmap, responses(
    (status = 200, body = Shardmap),
    (status = 409, description = "The name is already in use.", body = Problem),
))]
pub(super) async fn create(
    State(api): State<Api>,
    Json(NewShardmap { name, shards, replicas, split_size }): Json<NewShardmap>,
) -> Result<Json<Shardmap>, Problem> {
    let usual = Layout::default();
    let layout = Layout {
        shards: shards.unwrap_or(usual.shards),
        replicas: replicas.unwrap_or(usual.replicas),
        split_size: split_size.unwrap_or(usual.split_size),
    };
    let create = async move |api: Api| {
        release(&api, &name).await;
        if api.0.stores.maps.get(&name).is_some() {
            let taken = format!("sharded map {name} already exists on this node");
            return Err(Problem::new(StatusCode::CONFLICT, taken));
        }
        add(&api, ShardedMap::create(api.node(), &name, layout, Options::default()).await?).await
    };
    change(api, create).await
}

/// Joins a sharded map. Responds immediately; the node fetches its shards in the background.
#[utoipa::path(post, path = "/v1/shardmaps/join", request_body = KvTicket, responses(
    (status = 200, body = Shardmap),
    (status = 409, description = "The name belongs to a different map.", body = Problem),
))]
pub(super) async fn join(
    State(api): State<Api>,
    Json(KvTicket { ticket }): Json<KvTicket>,
) -> Result<Json<Shardmap>, Problem> {
    let join = async move |api: Api| {
        let ticket = voters::parse_ticket(KIND, &ticket)?;
        let name = ShardedMap::name_in(&ticket)?;
        release(&api, name).await;
        raft::check_successor(api.node(), &ticket).await?;
        let replaced = match open(&api, name) {
            Ok(old) if old.is_replaceable() && old.ticket().await?.id() != ticket.id() => Some(old),
            _ => None,
        };
        if let Some(old) = replaced.clone() {
            old.shutdown().await;
        }
        match ShardedMap::join(api.node(), &ticket, Options::default()).await {
            // The map is already open, and has recorded the ticket's members.
            Err(OpenError::Taken) => add(&api, open(&api, name)?).await,
            Ok(map) => add(&api, map).await,
            Err(error) => {
                if replaced.is_some() {
                    reopen(&api, name).await;
                }
                Err(voters::join_problem(api.subject(KIND, name), error))
            }
        }
    };
    change(api, join).await
}

/// Returns a ticket for joining a sharded map. Its holder can read and change everything in it.
#[utoipa::path(get, path = "/v1/shardmaps/{map}/ticket", params(("map" = String, Path)),
    responses((status = 200, body = KvTicket)))]
pub(super) async fn ticket(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<KvTicket>, Problem> {
    Ok(Json(KvTicket { ticket: open(&api, &name)?.ticket().await?.to_string() }))
}

/// Starts draining a node, whether it is up or down. The node leaves the map once other nodes hold
/// all its shards.
#[utoipa::path(post, path = "/v1/shardmaps/{map}/nodes/{peer}/drain",
    params(("map" = String, Path), ("peer" = String, Path)),
    responses(
        (status = 202),
        (status = 409, description = "No such node, or too few would remain.", body = Problem),
        (status = 422, description = "Invalid peer id.", body = Problem),
        (status = 504, description = "Too few nodes are up.", body = Problem),
    ))]
pub(super) async fn drain(
    State(api): State<Api>,
    Path((name, peer)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    open(&api, &name)?.drain(parse_peer(&peer)?).await.map_err(conflict)?;
    Ok(StatusCode::ACCEPTED)
}

/// Starts splitting a shard in half. The new shard gets the next shard number.
#[utoipa::path(post, path = "/v1/shardmaps/{map}/shards/{shard}/split",
    params(("map" = String, Path), ("shard" = usize, Path)),
    responses(
        (status = 202),
        (status = 409, description = "No such shard, or it is being moved.", body = Problem),
        (status = 504, description = "Too few nodes are up.", body = Problem),
    ))]
pub(super) async fn split(
    State(api): State<Api>,
    Path((name, shard)): Path<(String, usize)>,
) -> Result<StatusCode, Problem> {
    open(&api, &name)?.split(shard).await.map_err(conflict)?;
    Ok(StatusCode::ACCEPTED)
}

/// Deletes this node's data for a sharded map without notifying the other nodes, even if they have
/// no copy of that data.
#[utoipa::path(delete, path = "/v1/shardmaps/{map}", params(("map" = String, Path)),
    responses((status = 204)))]
pub(super) async fn forget(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    let forget = async move |api: Api| {
        if let Ok(map) = find(&api, &name)? {
            map.shutdown().await;
        }
        ShardedMap::forget(api.node(), &name).await?;
        api.0.stores.maps.remove(&name);
        Ok(StatusCode::NO_CONTENT)
    };
    change(api, forget).await
}
