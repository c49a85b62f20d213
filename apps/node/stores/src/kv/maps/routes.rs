//! Routes for sharded maps: their lifecycle, nodes and shards.

mod keys;
mod recovery;

use aether_kv::{
    Error, ShardedMap,
    sharded::{Layout, Shard},
};
use aether_mesh::access::Role;
use aether_node_api::{
    errors::error_chain,
    kv::maps::{NewShardmap, Shardmap, ShardmapNode, ShardmapShard, Shardmaps},
    problem::Problem,
    raft::{KvTicket, KvVoters},
};
use aether_node_frame::server::{Input, Routes, Tag, parse_peer};
use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
};
use futures::future::join_all;
use utoipa_axum::routes;

use crate::{
    kv::{Api, scan},
    raft::config::store_options,
};

const TAG: Tag =
    Tag::of_resources("shardmaps", "Linearizable maps whose keys are spread over shards.");

/// Adds this module's routes to a route table.
pub(crate) fn add_to(routes: Routes) -> Routes {
    routes
        .tag(&TAG)
        .reader(routes!(list))
        .reader(routes!(show))
        .reader(routes!(keys::page))
        .reader(routes!(keys::value))
        .reader(routes!(scan::shardmap_page))
        .with(Role::Writer, Input::LARGE, routes!(keys::put, keys::remove))
        .with(Role::Writer, Input::LARGE, routes!(keys::txn))
        .admin(routes!(create))
        .admin(routes!(join))
        .admin(routes!(ticket))
        .admin(routes!(drain))
        .admin(routes!(split))
        .admin(routes!(set_voters))
        .admin(routes!(forget))
        .admin(routes!(recovery::backup))
        .admin(routes!(recovery::restore))
        .admin(routes!(recovery::recover))
}

/// Converts an error to a conflict response if the map's current state doesn't allow the change.
fn conflict(error: Error) -> Problem {
    match error {
        Error::Invalid(why) => Problem::new(StatusCode::CONFLICT, why),
        error => error.into(),
    }
}

async fn describe(api: &Api, name: &str) -> Result<Shardmap, Problem> {
    let entry = api.maps.find(name)?;
    let name = name.to_owned();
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

/// Lists the node's sharded maps.
#[utoipa::path(get, path = "/v1/shardmaps", responses((status = 200, body = Shardmaps)))]
async fn list(State(api): State<Api>) -> Result<Json<Shardmaps>, Problem> {
    let all = api.maps.all();
    let described = join_all(all.iter().map(|(name, _)| describe(&api, name))).await;
    // Skip maps that this node has left in the meantime.
    Ok(Json(Shardmaps { maps: described.into_iter().flatten().collect() }))
}

/// Returns this node's view of a sharded map, including which nodes are reachable. Needs no
/// majority.
#[utoipa::path(get, path = "/v1/shardmaps/{map}", params(("map" = String, Path)),
    responses((status = 200, body = Shardmap)))]
async fn show(State(api): State<Api>, Path(name): Path<String>) -> Result<Json<Shardmap>, Problem> {
    describe(&api, &name).await.map(Json)
}

/// Creates a sharded map with all its shards on this node. The map is usable immediately.
#[utoipa::path(post, path = "/v1/shardmaps", request_body = NewShardmap, responses(
    (status = 200, body = Shardmap),
    (status = 409, description = "The name is already in use.", body = Problem),
))]
async fn create(
    State(api): State<Api>,
    Json(NewShardmap { name, shards, replicas, split_size }): Json<NewShardmap>,
) -> Result<Json<Shardmap>, Problem> {
    let usual = Layout::default();
    let layout = Layout {
        shards: shards.unwrap_or(usual.shards),
        replicas: replicas.unwrap_or(usual.replicas),
        split_size: split_size.unwrap_or(usual.split_size),
    };
    let create = {
        let node = api.node().clone();
        let name = name.clone();
        async move { Ok(ShardedMap::create(&node, &name, layout, store_options(&node)).await?) }
    };
    api.maps.create(&name, create).await?;
    describe(&api, &name).await.map(Json)
}

/// Joins a sharded map. Responds immediately; the node fetches its shards in the background.
#[utoipa::path(post, path = "/v1/shardmaps/join", request_body = KvTicket, responses(
    (status = 200, body = Shardmap),
    (status = 409, description = "The name belongs to a different map.", body = Problem),
))]
async fn join(
    State(api): State<Api>,
    Json(ticket): Json<KvTicket>,
) -> Result<Json<Shardmap>, Problem> {
    describe(&api, &api.maps.join(&ticket).await?).await.map(Json)
}

/// Returns a ticket for joining a sharded map. Its holder can read and change everything in it.
#[utoipa::path(get, path = "/v1/shardmaps/{map}/ticket", params(("map" = String, Path)),
    responses((status = 200, body = KvTicket)))]
async fn ticket(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<KvTicket>, Problem> {
    api.maps.ticket(&name).await.map(Json)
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
async fn drain(
    State(api): State<Api>,
    Path((name, peer)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    api.maps.get(&name)?.drain(parse_peer(&peer)?).await.map_err(conflict)?;
    Ok(StatusCode::ACCEPTED)
}

/// Raises the number of nodes that hold each shard. The copies are made in the background.
#[utoipa::path(put, path = "/v1/shardmaps/{map}/voters", params(("map" = String, Path)),
    request_body = KvVoters,
    responses(
        (status = 202),
        (status = 409, description = "Not a raise, or above 9.", body = Problem),
        (status = 504, description = "Too few nodes are up.", body = Problem),
    ))]
async fn set_voters(
    State(api): State<Api>,
    Path(name): Path<String>,
    Json(KvVoters { members }): Json<KvVoters>,
) -> Result<StatusCode, Problem> {
    api.maps.get(&name)?.set_replicas(members).await.map_err(conflict)?;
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
async fn split(
    State(api): State<Api>,
    Path((name, shard)): Path<(String, usize)>,
) -> Result<StatusCode, Problem> {
    api.maps.get(&name)?.split(shard).await.map_err(conflict)?;
    Ok(StatusCode::ACCEPTED)
}

/// Deletes this node's data for a sharded map without notifying the other nodes, even if they have
/// no copy of that data.
#[utoipa::path(delete, path = "/v1/shardmaps/{map}", params(("map" = String, Path)),
    responses((status = 204)))]
async fn forget(State(api): State<Api>, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    api.maps.forget(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
