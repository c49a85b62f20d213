//! Routes for the broker's lifecycle and members.

use aether_queue::{Backup, Error, Kind, OpenError, Options, RestoreError};
use axum::{
    Json,
    body::Body,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use super::{
    Api, BackupFile, Broker, KvQuota, KvTicket, NewBroker, Problem, ReplicationKind,
    replication::{broker_stopped, find_namesakes, wait_for_predecessor},
    stores::{Binary, Leaving},
    voters::{self, Forcing, Leave, Replacing, Saving, change, conflict, send_backup},
};
use crate::{output::error_chain, queue::DEFAULT_BROKER, stores::Entry};

const KIND: ReplicationKind = ReplicationKind::Broker;

fn find(api: &Api) -> Result<(String, Entry<aether_queue::Broker>), Problem> {
    let none = "this node is in no broker, or was removed from it: see `aether queue create` and \
                `aether queue join`";
    api.0.queue.get().ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, none))
}

pub(super) fn open(api: &Api) -> Result<aether_queue::Broker, Problem> {
    find(api)?.1.map_err(Problem::busy)
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::NotFound(Kind::Task, _) => {
                let hint = "a finished one is forgotten after its queue's retention";
                return Self::new(StatusCode::NOT_FOUND, format!("{error}; {hint}"));
            }
            Error::NotFound(..) => StatusCode::NOT_FOUND,
            Error::Exists(..) | Error::Stale(_) => StatusCode::CONFLICT,
            Error::Full(_) | Error::Busy => StatusCode::SERVICE_UNAVAILABLE,
            Error::NoSpace => StatusCode::INSUFFICIENT_STORAGE,
            Error::Unavailable(_) => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        };
        Self::new(status, error)
    }
}

async fn add(api: Api, broker: aether_queue::Broker) -> Result<Json<Broker>, Problem> {
    api.0.queue.set(broker.name(), Ok(broker.clone())).await;
    show(State(api)).await
}

/// Refuses a new broker if other nodes of the mesh are in one: clients at different nodes would
/// see different streams and tasks. `flag` overrides that.
async fn check_first(api: &Api, flag: &str) -> Result<(), Problem> {
    let others = find_namesakes(api, KIND, DEFAULT_BROKER).await?;
    others.first().map_or(Ok(()), |other| {
        Err(conflict(format!(
            "the mesh has a broker already, at {other}: join that with the ticket that `aether \
             queue ticket` prints there; {flag} makes a second one that shares nothing with it"
        )))
    })
}

/// Returns this node's view of its broker, and which members answer. Needs no majority.
#[utoipa::path(get, path = "/v1/broker", responses((status = 200, body = Broker)))]
pub(super) async fn show(State(api): State<Api>) -> Result<Json<Broker>, Problem> {
    let (name, entry) = find(&api)?;
    let doors = api.0.queue.doors.iter().map(|(door, url)| format!("{door} {url}")).collect();
    let broker = Broker { name, doors, ..Broker::default() };
    let open = match entry {
        Ok(open) => open,
        Err(error) => return Ok(Json(Broker { error: Some(error), ..broker })),
    };
    let health = open.health().await.unwrap_or_default();
    Ok(Json(match open.status() {
        Err(error) => {
            let why = broker_stopped(&open).map_or_else(|| error.to_string(), |stop| stop.why);
            Broker { error: Some(why), ..broker }
        }
        Ok(aether_queue::Status { group, size, quota, .. }) => {
            let members = voters::members(&group, &health);
            let wanted_voters = group.membership.target;
            Broker { wanted_voters, members, term: group.term, size, quota, ..broker }
        }
    }))
}

/// Creates a broker with this node as its first voter. It works at once. Without `force`, this is
/// refused if other nodes of the mesh are in a broker.
#[utoipa::path(post, path = "/v1/broker", operation_id = "createBroker", request_body = NewBroker,
    params(Forcing), responses((status = 200, body = Broker)))]
pub(super) async fn create(
    State(api): State<Api>,
    Query(Forcing { force }): Query<Forcing>,
    Json(NewBroker { members }): Json<NewBroker>,
) -> Result<Json<Broker>, Problem> {
    let create = async move |api: Api| {
        if find(&api).is_ok() {
            return Err(conflict("this node is in a broker already: see `aether queue ticket`"));
        }
        if !force {
            check_first(&api, "--force").await?;
        }
        let create =
            aether_queue::Broker::create(api.node(), DEFAULT_BROKER, members, Options::default());
        let broker = create.await?;
        let _ = broker.wait_for(|status| status.applied > 0).await;
        add(api, broker).await
    };
    change(api, create).await
}

/// Joins a broker. Returns at once; the node is among its members when it has caught up.
#[utoipa::path(post, path = "/v1/broker/join", request_body = KvTicket,
    responses((status = 200, body = Broker)))]
pub(super) async fn join(
    State(api): State<Api>,
    Json(KvTicket { ticket }): Json<KvTicket>,
) -> Result<Json<Broker>, Problem> {
    let join = async move |api: Api| {
        let ticket = voters::parse_ticket(KIND, &ticket)?;
        let name = aether_queue::Broker::name_in(&ticket)?;
        if let Some((own, _)) = find(&api).ok().filter(|(own, _)| own != name) {
            let exists = OpenError::Exists { name: own.clone() };
            return Err(voters::join_problem(api.subject(KIND, &own), exists));
        }
        match aether_queue::Broker::join(api.node(), &ticket, Options::default()).await {
            // It is open already, and has noted the ticket's members.
            Err(OpenError::Taken) => show(State(api)).await,
            Err(error) => Err(voters::join_problem(api.subject(KIND, name), error)),
            Ok(broker) => add(api, broker).await,
        }
    };
    change(api, join).await
}

/// Returns a ticket for joining the broker. Its holder can read and change everything in it.
#[utoipa::path(get, path = "/v1/broker/ticket", responses((status = 200, body = KvTicket)))]
pub(super) async fn ticket(State(api): State<Api>) -> Result<Json<KvTicket>, Problem> {
    Ok(Json(KvTicket { ticket: open(&api)?.ticket(api.node()).await?.to_string() }))
}

/// Removes a member, which may be this node. A learner that has caught up takes a voter's place.
#[utoipa::path(delete, path = "/v1/broker/members/{peer}", params(("peer" = String, Path)),
    responses((status = 204)))]
pub(super) async fn remove_member(
    State(api): State<Api>,
    Path(peer): Path<String>,
) -> Result<StatusCode, Problem> {
    let broker = open(&api)?;
    let node = voters::member(api.subject(KIND, broker.name()), &broker.status()?.group, &peer)?;
    broker.remove_member(&node).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Hands the leadership to a voter.
#[utoipa::path(post, path = "/v1/broker/members/{peer}/lead", params(("peer" = String, Path)),
    responses((status = 204)))]
pub(super) async fn lead(
    State(api): State<Api>,
    Path(peer): Path<String>,
) -> Result<StatusCode, Problem> {
    let broker = open(&api)?;
    let node = voters::member(api.subject(KIND, broker.name()), &broker.status()?.group, &peer)?;
    voters::check_successor(&broker.health().await?, &node)?;
    broker.transfer_leadership(&node).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Leaves the broker, and deletes this node's copy of it.
#[utoipa::path(delete, path = "/v1/broker", params(Leaving), responses((status = 204)))]
pub(super) async fn leave(
    State(api): State<Api>,
    Query(Leaving { force }): Query<Leaving>,
) -> Result<StatusCode, Problem> {
    let leave = async move |api: Api| {
        let (name, entry) = find(&api)?;
        let subject = api.subject(KIND, &name);
        let broker = entry.map_err(|why| voters::stopped_leaver(subject, &why));
        match force {
            true => aether_queue::Broker::forget(api.node(), &name).await?,
            false => {
                let broker = broker?;
                match voters::check_leave(subject, &broker.health().await?)? {
                    Leave::Ask => broker.remove_member(&subject.me).await?,
                    Leave::Forget => aether_queue::Broker::forget(api.node(), &name).await?,
                }
            }
        }
        api.0.queue.clear();
        Ok(StatusCode::NO_CONTENT)
    };
    change(api, leave).await
}

/// Makes a new broker of this node's copy, after a majority of the voters was lost for good. Writes
/// that had not reached this node are lost. Refused while the broker works and, without `force`, if
/// another survivor has more. Members of the old broker stop when they learn of the new one.
#[utoipa::path(post, path = "/v1/broker/recover", params(Forcing),
    responses((status = 200, body = Broker)))]
pub(super) async fn recover(
    State(api): State<Api>,
    Query(Forcing { force }): Query<Forcing>,
) -> Result<Json<Broker>, Problem> {
    let recover = async move |api: Api| {
        let old = open(&api)?;
        voters::check_recovery(api.subject(KIND, old.name()), &old.health().await?, force)?;
        let new = aether_queue::Broker::recover(api.node(), old.name(), Options::default()).await?;
        add(api, new).await
    };
    change(api, recover).await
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
        true => send_backup(permit, broker.backup_local()?),
        false => send_backup(permit, broker.backup().await?),
    })
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Voters {
    /// The number of voters that the broker is to have, 1 to 9. Default: 3.
    members: Option<u8>,
}

/// Creates the broker from a backup on the node's machine. Without `replace`, this is refused if
/// this node or another of the mesh is in a broker.
#[utoipa::path(post, path = "/v1/broker/restore", params(Voters, Replacing),
    request_body = BackupFile, responses((status = 200, body = Broker)))]
pub(super) async fn restore(
    State(api): State<Api>,
    Query(Voters { members }): Query<Voters>,
    Query(Replacing { replace }): Query<Replacing>,
    Json(BackupFile { path }): Json<BackupFile>,
) -> Result<Json<Broker>, Problem> {
    let restore = async move |api: Api| {
        let backup = voters::check_backup(path, Backup::check).await?;
        let own = find(&api).ok().map(|(name, _)| name);
        match &own {
            _ if replace => {}
            Some(name) => return Err(voters::in_the_way(api.subject(KIND, name))),
            None => check_first(&api, "--replace").await?,
        }
        let new = (own.as_deref().unwrap_or(DEFAULT_BROKER), members.unwrap_or(3));
        match aether_queue::Broker::restore(api.node(), new, backup, Options::default()).await {
            Ok(broker) => {
                api.0.queue.set(new.0, Ok(broker)).await;
                wait_for_predecessor(&api, KIND, new.0).await;
                show(State(api)).await
            }
            Err(RestoreError::Open(error)) => Err(error.into()),
            Err(error) => Err(Problem::busy(error_chain(&error))),
        }
    };
    change(api, restore).await
}

/// Sets the size at which the broker refuses new messages and tasks.
#[utoipa::path(put, path = "/v1/broker/quota", request_body = KvQuota, responses((status = 204)))]
pub(super) async fn set_quota(
    State(api): State<Api>,
    Json(KvQuota { bytes }): Json<KvQuota>,
) -> Result<StatusCode, Problem> {
    open(&api)?.set_quota(bytes).await?;
    Ok(StatusCode::NO_CONTENT)
}
