//! Routes for key-value stores: their lifecycle and members. Programs read and write keys through
//! the etcd-compatible API instead.

pub(super) mod keys;
mod locks;

use aether_consensus::SubmitError;
use aether_kv::{Backup, Error, Store};
use aether_mesh::access::Role;
use aether_node_api::{
    kv::{KvRestore, KvStore, KvStores, NewKvStore},
    problem::Problem,
    raft::{KvQuota, KvTicket, KvVoters},
};
use aether_node_frame::{
    feature::Endpoint,
    server::{Input, Routes, Tag},
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use futures::future::join_all;
use utoipa_axum::routes;

use super::{Api, scan};
use crate::raft::{
    Overview, checks,
    config::store_options,
    params::{Forcing, Leaving, Replacing, check_quota},
};

const TAG: Tag = Tag::of_resources("stores", "Linearizable key-value stores.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(show))
        .reader(routes!(locks::locks))
        .reader(routes!(keys::value))
        .reader(routes!(scan::store_page))
        .reader(routes!(keys::backup))
        .with(Role::Writer, Input::LARGE, routes!(keys::put, keys::remove))
        .admin(routes!(create))
        .admin(routes!(restore))
        .admin(routes!(join))
        .admin(routes!(ticket))
        .admin(routes!(remove_member))
        .admin(routes!(lead))
        .admin(routes!(set_voters))
        .admin(routes!(leave))
        .admin(routes!(recover))
        .admin(routes!(set_quota))
        .admin(routes!(confirm_time))
}

/// Converts the error of a read. Omits the warning about an unknown outcome, which applies only to
/// writes.
pub(super) fn read_problem(error: Error) -> Problem {
    let why = match error {
        Error::Group(SubmitError::Expired) => {
            "timed out waiting for a majority of the voters: see `aether status`".to_owned()
        }
        Error::Unavailable { reason } => {
            format!("shard unavailable: {reason}; see `aether kv map status`")
        }
        error => return error.into(),
    };
    Problem::new(StatusCode::GATEWAY_TIMEOUT, why)
}

/// Lists the node's stores.
#[utoipa::path(get, path = "/v1/stores", responses((status = 200, body = KvStores)))]
async fn list(State(api): State<Api>) -> Result<Json<KvStores>, Problem> {
    let all = api.stores.all();
    let described = join_all(all.iter().map(|(name, _)| describe(&api, name))).await;
    // Skip stores that this node has left in the meantime.
    Ok(Json(KvStores { stores: described.into_iter().flatten().collect() }))
}

/// Returns this node's view of a store, and which members are up. Needs no majority.
#[utoipa::path(get, path = "/v1/stores/{store}", params(("store" = String, Path)),
    responses((status = 200, body = KvStore)))]
async fn show(State(api): State<Api>, Path(name): Path<String>) -> Result<Json<KvStore>, Problem> {
    describe(&api, &name).await.map(Json)
}

/// Creates a store with this node as its first voter. The store is usable immediately.
#[utoipa::path(post, path = "/v1/stores", request_body = NewKvStore, responses(
    (status = 200, body = KvStore),
    (status = 409, description = "The name is already in use.", body = Problem),
))]
async fn create(
    State(api): State<Api>,
    Json(NewKvStore { name, members }): Json<NewKvStore>,
) -> Result<Json<KvStore>, Problem> {
    let create = {
        let node = api.node().clone();
        let name = name.clone();
        async move {
            let store = Store::create(&node, &name, members, store_options(&node)).await?;
            let _ = store.wait_for(|status| status.applied > 0).await;
            Ok(store)
        }
    };
    api.stores.create(&name, create).await?;
    describe(&api, &name).await.map(Json)
}

/// Creates a store from a backup on the node's machine.
#[utoipa::path(post, path = "/v1/stores/restore", params(Replacing), request_body = KvRestore,
    responses(
        (status = 200, body = KvStore),
        (status = 409, description = "The name is already in use.", body = Problem),
    ))]
async fn restore(
    State(api): State<Api>,
    Query(Replacing { replace }): Query<Replacing>,
    Json(KvRestore { store: new, path }): Json<KvRestore>,
) -> Result<Json<KvStore>, Problem> {
    let backup = checks::check_backup(path, Backup::check).await?;
    let node = api.node().clone();
    let name = new.name.clone();
    let restore = async move {
        Ok(Store::restore_over(&node, (&new.name, new.members), backup, store_options(&node))
            .await?)
    };
    api.stores.restore(&name, replace, restore).await?;
    describe(&api, &name).await.map(Json)
}

/// Joins a store. Responds immediately; the node becomes a member once it has caught up.
#[utoipa::path(post, path = "/v1/stores/join", request_body = KvTicket, responses(
    (status = 200, body = KvStore),
    (status = 409, description = "The node is in another store of that name.", body = Problem),
))]
async fn join(
    State(api): State<Api>,
    Json(ticket): Json<KvTicket>,
) -> Result<Json<KvStore>, Problem> {
    describe(&api, &api.stores.join(&ticket).await?).await.map(Json)
}

/// Returns a ticket for joining a store. Its holder can read and change everything in it.
#[utoipa::path(get, path = "/v1/stores/{store}/ticket", params(("store" = String, Path)),
    responses((status = 200, body = KvTicket)))]
async fn ticket(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<KvTicket>, Problem> {
    api.stores.ticket(&name).await.map(Json)
}

/// Removes a member, which may be this node. A removed voter is replaced by a learner that has
/// caught up.
#[utoipa::path(delete, path = "/v1/stores/{store}/members/{peer}",
    params(("store" = String, Path), ("peer" = String, Path)),
    responses(
        (status = 204),
        (status = 422, description = "Invalid peer id.", body = Problem),
        (status = 504, description = "Too few voters are up.", body = Problem),
    ))]
async fn remove_member(
    State(api): State<Api>,
    Path((name, peer)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    api.stores.remove_member(&name, &peer).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Transfers the leadership to a voter.
#[utoipa::path(post, path = "/v1/stores/{store}/members/{peer}/lead",
    params(("store" = String, Path), ("peer" = String, Path)),
    responses(
        (status = 204),
        (status = 422, description = "Invalid peer id.", body = Problem),
        (status = 504, description = "The voter did not take over in time.", body = Problem),
    ))]
async fn lead(
    State(api): State<Api>,
    Path((name, peer)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    api.stores.move_leader(&name, &peer).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Sets the number of voters, which learners then fill. Only the leader accepts this.
#[utoipa::path(put, path = "/v1/stores/{store}/voters", params(("store" = String, Path)),
    request_body = KvVoters,
    responses(
        (status = 204),
        (status = 504, description = "Too few voters are up.", body = Problem),
    ))]
async fn set_voters(
    State(api): State<Api>,
    Path(name): Path<String>,
    Json(KvVoters { members }): Json<KvVoters>,
) -> Result<StatusCode, Problem> {
    api.stores.get(&name)?.set_voters(members).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Confirms that this node's clock is right after a large jump, to all its stores and maps and to
/// its broker. Their time never goes back.
#[utoipa::path(post, path = "/v1/replication/clock", operation_id = "confirmStoresTime",
    responses((status = 204)))]
async fn confirm_time(State(api): State<Api>) -> Result<StatusCode, Problem> {
    aether_consensus::raft::confirm_time(api.node()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Leaves a store, and deletes this node's copy of it.
#[utoipa::path(delete, path = "/v1/stores/{store}", params(("store" = String, Path), Leaving),
    responses(
        (status = 204),
        (status = 504, description = "Too few voters are up.", body = Problem),
    ))]
async fn leave(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Leaving { force }): Query<Leaving>,
) -> Result<StatusCode, Problem> {
    api.stores.leave(&name, force).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Creates a new store from this node's copy, after a majority of the voters is permanently lost.
/// Writes that had not reached this node are lost. Fails if the store is still available. Without
/// `force`, also fails if another surviving member has more data. Members of the old store stop
/// when they learn of the new one.
#[utoipa::path(post, path = "/v1/stores/{store}/recover",
    params(("store" = String, Path), Forcing),
    responses((status = 200, body = KvStore)))]
async fn recover(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Forcing { force }): Query<Forcing>,
) -> Result<Json<KvStore>, Problem> {
    api.stores.recover(&name, force).await?;
    describe(&api, &name).await.map(Json)
}

/// Sets the size at which a store rejects puts. Deletions still work at that size.
#[utoipa::path(put, path = "/v1/stores/{store}/quota", params(("store" = String, Path)),
    request_body = KvQuota,
    responses(
        (status = 204),
        (status = 504, description = "Too few voters are up.", body = Problem),
    ))]
async fn set_quota(
    State(api): State<Api>,
    Path(name): Path<String>,
    Json(KvQuota { bytes }): Json<KvQuota>,
) -> Result<StatusCode, Problem> {
    api.stores.get(&name)?.set_quota(check_quota(bytes)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn describe(api: &Api, name: &str) -> Result<KvStore, Problem> {
    let Overview { error, wanted_voters, members, term, size, quota } =
        api.stores.overview(name).await?;
    let status = api.stores.get(name).ok().and_then(|store| store.status().ok());
    let serves = |endpoint: &&Endpoint| endpoint.resource.iter().any(|(_, store)| store == name);
    Ok(KvStore {
        name: name.to_owned(),
        error,
        doors: api.etcd.iter().filter(serves).map(|endpoint| endpoint.url.clone()).collect(),
        wanted_voters,
        members,
        term,
        revision: status.as_ref().map_or(0, |status| status.revision),
        compacted: status.map_or(0, |status| status.compacted),
        size,
        quota,
    })
}
