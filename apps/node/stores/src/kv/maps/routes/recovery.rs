//! Routes for a sharded map's backup, restore and recovery.

use aether_kv::{ShardedMap, sharded::Backup};
use aether_node_api::{
    errors::error_chain,
    kv::maps::{Shardmap, ShardmapRecovery},
    problem::Problem,
    raft::BackupFile,
};
use aether_node_frame::server::{Binary, download};
use axum::{
    Json,
    body::Body,
    extract::{Path, Query, State},
};
use serde::Deserialize;

use super::describe;
use crate::{
    kv::{Api, routes::read_problem},
    raft::{
        Registry, checks,
        config::store_options,
        params::{Forcing, Replacing, Saving},
    },
};

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Skipping {
    /// With `local`: skip shards that have no replica on a reachable node.
    #[serde(default)]
    partial: bool,
}

/// Returns a backup of all keys, with the same consistency as a scan.
#[utoipa::path(get, path = "/v1/shardmaps/{map}/backup",
    params(("map" = String, Path), Saving, Skipping),
    responses(
        (status = 200, content_type = "application/octet-stream", body = String),
        (status = 409, description = "A shard has no reachable replica.", body = Problem),
        (status = 504, description = "Too few nodes are up.", body = Problem),
    ))]
pub(super) async fn backup(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Saving { local }): Query<Saving>,
    Query(Skipping { partial }): Query<Skipping>,
) -> Result<Binary<Body>, Problem> {
    let permit = api.transfer_permit().await?;
    let map = api.maps.get(&name)?;
    if !local {
        return Ok(download(permit, map.backup().await.map_err(read_problem)?));
    }
    let lost = map.health().await?.without_copy();
    if !lost.is_empty() && !partial {
        return Err(Problem::conflict(format!(
            "no reachable node has a replica of shards {lost:?}: start a node that has one, or \
             back up the other shards with --partial"
        )));
    }
    Ok(download(permit, map.backup_local(&lost)?))
}

/// Creates a sharded map from a backup on the node's machine, with all its shards on this node.
#[utoipa::path(post, path = "/v1/shardmaps/{map}/restore",
    params(("map" = String, Path), Replacing),
    request_body = BackupFile,
    responses(
        (status = 200, body = Shardmap),
        (status = 409, description = "The name is already in use.", body = Problem),
    ))]
pub(super) async fn restore(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Replacing { replace }): Query<Replacing>,
    Json(BackupFile { path }): Json<BackupFile>,
) -> Result<Json<Shardmap>, Problem> {
    let backup = checks::check_backup(path, Backup::check).await?;
    let restore = {
        let node = api.node().clone();
        let name = name.clone();
        async move {
            let restoring = ShardedMap::restore(&node, &name, backup, store_options(&node));
            Ok(Box::pin(restoring).await?)
        }
    };
    api.maps.restore(&name, replace, restore).await?;
    describe(&api, &name).await.map(Json)
}

/// Recovers a map whose shard table or shards have permanently lost their majority, using the most
/// up-to-date reachable replicas. Writes that had not reached those replicas are lost. Without
/// `force`, fails if a shard has no replica left, or another surviving node has a newer table.
#[utoipa::path(post, path = "/v1/shardmaps/{map}/recover", params(("map" = String, Path), Forcing),
    responses(
        (status = 200, body = ShardmapRecovery),
        (status = 409, description = "Nothing to recover, or `force` is needed.", body = Problem),
    ))]
pub(super) async fn recover(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Forcing { force }): Query<Forcing>,
) -> Result<Json<ShardmapRecovery>, Problem> {
    let recover = async move |maps: Registry<ShardedMap>| {
        let subject = maps.subject(&name);
        let map = maps.get(&name)?;
        let health = map.health().await?;
        let recovery = health.recovery(&subject.me);
        if recovery.is_empty() {
            let drain = subject.command("drain", "PEER");
            return Err(Problem::conflict(format!(
                "nothing to recover: the map is available, or is already being recovered; remove \
                 lost nodes with {drain}"
            )));
        }
        health.groups().try_for_each(|group| checks::check_cut_off(group, force))?;
        if recovery.needs_new_ticket {
            checks::check_copy(subject, &health.directory, force)?;
        }
        if !recovery.emptied.is_empty() && !force {
            return Err(Problem::conflict(format!(
                "no reachable node has a replica of shards {:?}: start a node that has one, \
                 restore a backup, or discard their keys with --force",
                recovery.emptied
            )));
        }
        match Box::pin(map.recover(&recovery)).await {
            Ok(map) => maps.insert(&name, Ok(map)).await,
            Err(error) => {
                maps.reopen(&name).await;
                return Err(Problem::busy(format!("{}: retry the recovery", error_chain(&error))));
            }
        }
        Ok(Json(ShardmapRecovery {
            has_new_ticket: recovery.needs_new_ticket,
            recovered: recovery.recovered.iter().map(|(number, _)| *number).collect(),
            emptied: recovery.emptied,
        }))
    };
    api.maps.change(recover).await
}
