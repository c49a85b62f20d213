//! Routes for the broker's lifecycle and members.

use aether_mesh::Node;
use aether_node_api::{
    errors::error_chain,
    problem::Problem,
    queues::{Broker, DEFAULT_BROKER, NewBroker},
    raft::{BackupFile, KvQuota, KvTicket, KvVoters},
    replication::kind::Cluster,
};
use aether_node_frame::{
    feature::Endpoint,
    replication::name_conflicts,
    server::{Binary, download},
};
use aether_queue::{Backup, RestoreError};
use axum::{
    Json,
    body::Body,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use crate::{
    queues::Api,
    raft::{
        Overview, checks,
        config::broker_options,
        params::{Forcing, Leaving, Replacing, Saving, check_quota},
    },
};

pub(super) fn open(api: &Api) -> Result<aether_queue::Broker, Problem> {
    api.brokers.single()?.1.map_err(Problem::busy)
}

/// Returns the name of the node's broker, or 404.
fn name(api: &Api) -> Result<String, Problem> {
    api.brokers.single().map(|(name, _)| name)
}

/// Refuses to create a broker if other nodes of the mesh already belong to one, because clients of
/// different nodes would see different streams and tasks. `flag` names the option that overrides
/// this check.
async fn check_first(node: &Node, flag: &str) -> Result<(), Problem> {
    let others = name_conflicts(node, Cluster::BROKER).await?;
    others.first().map_or(Ok(()), |other| {
        Err(Problem::conflict(format!(
            "the mesh already has a broker, at {other}: join it with the ticket that `aether \
             queue ticket` prints there, or pass {flag} to create a second, independent broker"
        )))
    })
}

/// Returns this node's view of its broker, and which members are up. Needs no majority.
#[utoipa::path(get, path = "/v1/broker", responses((status = 200, body = Broker)))]
pub(super) async fn show(State(api): State<Api>) -> Result<Json<Broker>, Problem> {
    let name = name(&api)?;
    let Overview { error, wanted_voters, members, term, size, quota } =
        api.brokers.overview(&name).await?;
    let listener = |Endpoint { protocol, url, .. }: &Endpoint| format!("{protocol} {url}");
    let doors = api.endpoints.iter().map(listener).collect();
    Ok(Json(Broker { name, error, doors, wanted_voters, members, term, size, quota }))
}

/// Creates a broker with this node as its first voter. The broker is usable immediately. Without
/// `force`, fails if other nodes of the mesh already belong to a broker.
#[utoipa::path(post, path = "/v1/broker", operation_id = "createBroker", request_body = NewBroker,
    params(Forcing), responses((status = 200, body = Broker)))]
pub(super) async fn create(
    State(api): State<Api>,
    Query(Forcing { force }): Query<Forcing>,
    Json(NewBroker { members }): Json<NewBroker>,
) -> Result<Json<Broker>, Problem> {
    let node = api.node().clone();
    let create = async move {
        if !force {
            check_first(&node, "--force").await?;
        }
        let broker =
            aether_queue::Broker::create(&node, DEFAULT_BROKER, members, broker_options(&node))
                .await?;
        let _ = broker.wait_for(|status| status.applied > 0).await;
        Ok(broker)
    };
    api.brokers.create(DEFAULT_BROKER, create).await?;
    show(State(api)).await
}

/// Joins a broker. Responds immediately; the node becomes a member once it has caught up.
#[utoipa::path(post, path = "/v1/broker/join", request_body = KvTicket,
    responses((status = 200, body = Broker)))]
pub(super) async fn join(
    State(api): State<Api>,
    Json(ticket): Json<KvTicket>,
) -> Result<Json<Broker>, Problem> {
    api.brokers.join(&ticket).await?;
    show(State(api)).await
}

/// Returns a ticket for joining the broker. Its holder can read and change everything in it.
#[utoipa::path(get, path = "/v1/broker/ticket", responses((status = 200, body = KvTicket)))]
pub(super) async fn ticket(State(api): State<Api>) -> Result<Json<KvTicket>, Problem> {
    api.brokers.ticket(&name(&api)?).await.map(Json)
}

/// Removes a member, which may be this node. A removed voter is replaced by a learner that has
/// caught up.
#[utoipa::path(delete, path = "/v1/broker/members/{peer}", params(("peer" = String, Path)),
    responses((status = 204)))]
pub(super) async fn remove_member(
    State(api): State<Api>,
    Path(peer): Path<String>,
) -> Result<StatusCode, Problem> {
    api.brokers.remove_member(&name(&api)?, &peer).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Transfers the leadership to a voter.
#[utoipa::path(post, path = "/v1/broker/members/{peer}/lead", params(("peer" = String, Path)),
    responses((status = 204)))]
pub(super) async fn lead(
    State(api): State<Api>,
    Path(peer): Path<String>,
) -> Result<StatusCode, Problem> {
    api.brokers.move_leader(&name(&api)?, &peer).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Sets the number of voters, which learners then fill. Only the leader accepts this.
#[utoipa::path(put, path = "/v1/broker/voters", request_body = KvVoters, responses((status = 204)))]
pub(super) async fn set_voters(
    State(api): State<Api>,
    Json(KvVoters { members }): Json<KvVoters>,
) -> Result<StatusCode, Problem> {
    api.brokers.get(&name(&api)?)?.set_voters(members).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Leaves the broker, and deletes this node's copy of it.
#[utoipa::path(delete, path = "/v1/broker", params(Leaving), responses((status = 204)))]
pub(super) async fn leave(
    State(api): State<Api>,
    Query(Leaving { force }): Query<Leaving>,
) -> Result<StatusCode, Problem> {
    api.brokers.leave(&name(&api)?, force).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Creates a new broker from this node's copy, after a majority of the voters is permanently lost.
/// Writes that had not reached this node are lost. Fails if the broker is still available. Without
/// `force`, also fails if another surviving member has more data. Members of the old broker stop
/// when they learn of the new one.
#[utoipa::path(post, path = "/v1/broker/recover", params(Forcing),
    responses((status = 200, body = Broker)))]
pub(super) async fn recover(
    State(api): State<Api>,
    Query(Forcing { force }): Query<Forcing>,
) -> Result<Json<Broker>, Problem> {
    api.brokers.recover(&name(&api)?, force).await?;
    show(State(api)).await
}

/// Returns a backup: all streams, consumers, queues, tasks and schedules at one moment.
#[utoipa::path(get, path = "/v1/broker/backup", params(Saving),
    responses((status = 200, content_type = "application/octet-stream", body = String)))]
pub(super) async fn backup(
    State(api): State<Api>,
    Query(Saving { local }): Query<Saving>,
) -> Result<Binary<Body>, Problem> {
    let permit = api.transfer_permit().await?;
    let broker = open(&api)?;
    Ok(match local {
        true => download(permit, broker.backup_local()?),
        false => download(permit, broker.backup().await?),
    })
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Voters {
    /// The target number of voters, 1 to 9. Default: 3.
    members: Option<u8>,
}

/// Creates the broker from a backup on the node's machine. Without `replace`, fails if this node or
/// another node of the mesh already belongs to a broker.
#[utoipa::path(post, path = "/v1/broker/restore", params(Voters, Replacing),
    request_body = BackupFile, responses((status = 200, body = Broker)))]
pub(super) async fn restore(
    State(api): State<Api>,
    Query(Voters { members }): Query<Voters>,
    Query(Replacing { replace }): Query<Replacing>,
    Json(BackupFile { path }): Json<BackupFile>,
) -> Result<Json<Broker>, Problem> {
    let backup = checks::check_backup(path, Backup::check).await?;
    let name = name(&api).unwrap_or_else(|_| DEFAULT_BROKER.to_owned());
    let restore = {
        let node = api.node().clone();
        let name = name.clone();
        async move {
            if !replace {
                check_first(&node, "--replace").await?;
            }
            let new = (&name[..], members.unwrap_or(3));
            match aether_queue::Broker::restore(&node, new, backup, broker_options(&node)).await {
                Ok(broker) => Ok(broker),
                Err(RestoreError::Open(error)) => Err(error.into()),
                Err(error) => Err(Problem::busy(error_chain(&error))),
            }
        }
    };
    api.brokers.restore(&name, replace, restore).await?;
    show(State(api)).await
}

/// Sets the size at which the broker refuses new messages and tasks.
#[utoipa::path(put, path = "/v1/broker/quota", request_body = KvQuota, responses((status = 204)))]
pub(super) async fn set_quota(
    State(api): State<Api>,
    Json(KvQuota { bytes }): Json<KvQuota>,
) -> Result<StatusCode, Problem> {
    open(&api)?.set_quota(check_quota(bytes)?).await?;
    Ok(StatusCode::NO_CONTENT)
}
