//! Routes for the broker's lifecycle and members.

use aether_mesh::identity::public_key;
use aether_queue::{Error, Kind, OpenError, Options, Ticket};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};

use super::{
    Api, Broker, KvQuota, KvTicket, NewBroker, Problem,
    spaces::parse_peer,
    stores::{Leaving, change, members},
};
use crate::{queue::DEFAULT_BROKER, stores::Entry};

fn find(api: &Api) -> Result<(String, Entry<aether_queue::Broker>), Problem> {
    let none = "this node is in no broker: see `aether queue create` and `aether queue join`";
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

fn conflict<T>(why: &str) -> Result<T, Problem> {
    Err(Problem::new(StatusCode::CONFLICT, why))
}

/// Returns this node's view of its broker, without asking any other.
#[utoipa::path(get, path = "/v1/broker", responses((status = 200, body = Broker)))]
pub(super) async fn show(State(api): State<Api>) -> Result<Json<Broker>, Problem> {
    let (name, entry) = find(&api)?;
    let doors = api.0.queue.doors.iter().map(|(door, url)| format!("{door} {url}")).collect();
    let broker = Broker { name, doors, ..Broker::default() };
    Ok(Json(match entry.and_then(|it| it.status().map_err(|error| error.to_string())) {
        Err(error) => Broker { error: Some(error), ..broker },
        Ok(aether_queue::Status { group, size, quota, .. }) => {
            let (members, wanted_voters) = (members(&api, &group).await?, group.membership.target);
            Broker { wanted_voters, members, term: group.term, size, quota, ..broker }
        }
    }))
}

/// Creates a broker with this node as its first voter. It works at once.
#[utoipa::path(post, path = "/v1/broker", operation_id = "createBroker", request_body = NewBroker,
    responses((status = 200, body = Broker)))]
pub(super) async fn create(
    State(api): State<Api>,
    Json(NewBroker { members }): Json<NewBroker>,
) -> Result<Json<Broker>, Problem> {
    let create = async move |api: Api| {
        if find(&api).is_ok() {
            return conflict("this node is in a broker already: see `aether queue ticket`");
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
        let (ticket, other): (Ticket, _) = (ticket.parse()?, "this node is in another broker");
        let wrong = "this is no ticket of a broker: see `aether queue ticket`";
        let name = aether_queue::Broker::name_in(&ticket);
        let name = name.map_err(|_| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, wrong))?;
        if find(&api).is_ok_and(|(own, _)| own != name) {
            return conflict(other);
        }
        match aether_queue::Broker::join(api.node(), &ticket, Options::default()).await {
            // It is open already, and has noted the ticket's members.
            Err(OpenError::Taken) => show(State(api)).await,
            Err(OpenError::Exists { .. }) => conflict(other),
            joined => add(api, joined?).await,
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
    let (broker, node) = (open(&api)?, public_key(&parse_peer(&peer)?));
    let membership = broker.status()?.group.membership;
    let node = node.filter(|node| membership.members().any(|id| id.node == *node));
    let none = || Problem::new(StatusCode::NOT_FOUND, format!("{peer} is no member of the broker"));
    broker.remove_member(&node.ok_or_else(none)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Leaves the broker, and deletes this node's copy of it.
#[utoipa::path(delete, path = "/v1/broker", params(Leaving), responses((status = 204)))]
pub(super) async fn leave(
    State(api): State<Api>,
    Query(Leaving { force }): Query<Leaving>,
) -> Result<StatusCode, Problem> {
    let leave = async move |api: Api| {
        match force {
            true => aether_queue::Broker::forget(api.node(), &find(&api)?.0).await?,
            false => open(&api)?.remove_member(&api.node().secret_key().public()).await?,
        }
        api.0.queue.clear();
        Ok(StatusCode::NO_CONTENT)
    };
    change(api, leave).await
}

/// Makes a new broker of this node's copy, after a majority of the voters was lost for good. Writes
/// that had not reached this node are lost. Refused while other members work.
#[utoipa::path(post, path = "/v1/broker/recover", responses((status = 200, body = Broker)))]
pub(super) async fn recover(State(api): State<Api>) -> Result<Json<Broker>, Problem> {
    let recover = async move |api: Api| {
        let old = open(&api)?;
        let membership = old.status()?.group.membership;
        if membership.voters.is_empty() {
            return conflict("this node has no copy of it yet");
        } else if membership.members().count() > 1 && old.schedules().await.is_ok() {
            return conflict(
                "the broker works: replace lost members by `aether queue join --replace`",
            );
        }
        let new = aether_queue::Broker::recover(api.node(), old.name(), Options::default()).await?;
        add(api, new).await
    };
    change(api, recover).await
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
