//! Routes for a sharded map's backup, restore and recovery.

use aether_kv::{Options, ShardedMap, sharded::Backup};
use axum::{
    Json,
    body::Body,
    extract::{Path, Query, State},
};
use serde::Deserialize;

use super::{KIND, add, find, open, release};
use crate::{
    api::{
        Api, BackupFile, Problem, Shardmap, ShardmapRecovery,
        replication::wait_for_predecessor,
        stores::{Binary, read_problem},
        voters::{self, Forcing, Replacing, Saving, change, conflict, send_backup},
    },
    output::error_chain,
};

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(in crate::api) struct Skipping {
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
pub(in crate::api) async fn backup(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Saving { local }): Query<Saving>,
    Query(Skipping { partial }): Query<Skipping>,
) -> Result<Binary<Body>, Problem> {
    let permit = api.transfer_permit().await?;
    let map = open(&api, &name)?;
    if !local {
        return Ok(send_backup(permit, map.backup().await.map_err(read_problem)?));
    }
    let lost = map.health().await?.without_copy();
    if !lost.is_empty() && !partial {
        return Err(conflict(format!(
            "no reachable node has a replica of shards {lost:?}: start a node that has one, or \
             back up the other shards with --partial"
        )));
    }
    Ok(send_backup(permit, map.backup_local(&lost)?))
}

/// Reopens a map that was closed for an operation that failed, if the map still exists on disk.
pub(super) async fn reopen(api: &Api, name: &str) {
    api.0.stores.maps.remove(name);
    if ShardedMap::list(api.node()).await.is_ok_and(|all| all.iter().any(|map| map == name)) {
        let opened = ShardedMap::open(api.node(), name, Options::default()).await;
        api.0.stores.maps.insert(name, opened);
    }
}

/// Creates a sharded map from a backup on the node's machine, with all its shards on this node.
#[utoipa::path(post, path = "/v1/shardmaps/{map}/restore",
    params(("map" = String, Path), Replacing),
    request_body = BackupFile,
    responses(
        (status = 200, body = Shardmap),
        (status = 409, description = "The name is already in use.", body = Problem),
    ))]
pub(in crate::api) async fn restore(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Replacing { replace }): Query<Replacing>,
    Json(BackupFile { path }): Json<BackupFile>,
) -> Result<Json<Shardmap>, Problem> {
    let restore = async move |api: Api| {
        let backup = voters::check_backup(path, Backup::check).await?;
        release(&api, &name).await;
        match find(&api, &name) {
            Ok(_) if !replace => return Err(voters::in_the_way(api.subject(KIND, &name))),
            Ok(Ok(old)) => old.shutdown().await,
            _ => {}
        }
        match Box::pin(ShardedMap::restore(api.node(), &name, backup, Options::default())).await {
            Ok(map) => {
                api.0.stores.maps.insert(&name, Ok(map.clone()));
                if replace {
                    wait_for_predecessor(&api, KIND, &name).await;
                }
                add(&api, map).await
            }
            Err(error) => {
                reopen(&api, &name).await;
                Err(error.into())
            }
        }
    };
    change(api, restore).await
}

/// Recovers a map whose shard table or shards have permanently lost their majority, using the most
/// up-to-date reachable replicas. Writes that had not reached those replicas are lost. Without
/// `force`, fails if a shard has no replica left, or another surviving node has a newer table.
#[utoipa::path(post, path = "/v1/shardmaps/{map}/recover", params(("map" = String, Path), Forcing),
    responses(
        (status = 200, body = ShardmapRecovery),
        (status = 409, description = "Nothing to recover, or `force` is needed.", body = Problem),
    ))]
pub(in crate::api) async fn recover(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Forcing { force }): Query<Forcing>,
) -> Result<Json<ShardmapRecovery>, Problem> {
    let recover = async move |api: Api| {
        let subject = api.subject(KIND, &name);
        let map = open(&api, &name)?;
        let health = map.health().await?;
        let recovery = health.recovery(&subject.me);
        if recovery.is_empty() {
            let drain = subject.command("drain", "PEER");
            return Err(conflict(format!(
                "nothing to recover: the map is available, or is already being recovered; remove \
                 lost nodes with {drain}"
            )));
        }
        if recovery.needs_new_ticket {
            voters::check_copy(subject, &health.directory, force)?;
        }
        if !recovery.emptied.is_empty() && !force {
            return Err(conflict(format!(
                "no reachable node has a replica of shards {:?}: start a node that has one, \
                 restore a backup, or discard their keys with --force",
                recovery.emptied
            )));
        }
        match Box::pin(map.recover(&recovery)).await {
            Ok(map) => api.0.stores.maps.insert(&name, Ok(map)),
            Err(error) => {
                reopen(&api, &name).await;
                return Err(Problem::busy(format!("{}: retry the recovery", error_chain(&error))));
            }
        }
        Ok(Json(ShardmapRecovery {
            has_new_ticket: recovery.needs_new_ticket,
            recovered: recovery.recovered.iter().map(|(number, _)| *number).collect(),
            emptied: recovery.emptied,
        }))
    };
    change(api, recover).await
}
