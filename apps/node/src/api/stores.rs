//! Routes for key-value stores: their lifecycle and members. Programs use a store's door instead.

mod keys;

use std::collections::BTreeSet;

use aether_consensus::{SubmitError, raft};
use aether_kv::{Error, OpenError, Options, RestoreError, ShardedMap, Store, Ticket};
use aether_mesh::{
    Closed,
    identity::{peer_id, public_key},
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

pub(super) use self::keys::*;
use super::{
    Api, KvMember, KvQuota, KvRestore, KvStore, KvStores, KvTicket, NewKvStore, Problem,
    spaces::parse_peer,
};
use crate::{
    output::error_chain,
    stores::{Entry, missing},
};

fn find(api: &Api, name: &str) -> Result<Entry, Problem> {
    api.0.stores.stores.get(name).ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, missing(name)))
}

fn open(api: &Api, name: &str) -> Result<Store, Problem> {
    find(api, name)?.map_err(Problem::busy)
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::Group(SubmitError::Expired) => {
                let why = "no majority of the store's voters has answered in time, and the \
                           outcome is unknown: see `aether kv status`";
                return Self::new(StatusCode::GATEWAY_TIMEOUT, why);
            }
            Error::Memory(refusal) => return (*refusal).into(),
            Error::Group(SubmitError::Refused { .. }) => StatusCode::CONFLICT,
            Error::Group(SubmitError::Store(_)) | Error::NoSpace => {
                StatusCode::INSUFFICIENT_STORAGE
            }
            Error::Unavailable { .. } => StatusCode::GATEWAY_TIMEOUT,
            Error::Group(_) => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error_chain(&error))
    }
}

impl From<OpenError> for Problem {
    fn from(error: OpenError) -> Self {
        let status = match &error {
            OpenError::Exists { .. } | OpenError::Taken => StatusCode::CONFLICT,
            OpenError::NotFound { .. } => StatusCode::NOT_FOUND,
            OpenError::Name { .. }
            | OpenError::Voters { .. }
            | OpenError::Invalid { .. }
            | OpenError::NoTicket
            | OpenError::Ticket(_)
            | OpenError::Mesh => StatusCode::UNPROCESSABLE_ENTITY,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error_chain(&error))
    }
}

/// Describes the members of a Raft group.
pub(super) async fn members(api: &Api, group: &raft::Status) -> Result<Vec<KvMember>, Problem> {
    let alive = api.node().members().await?.into_iter().filter(|member| !member.suspect);
    let alive: BTreeSet<_> = alive.map(|member| member.peer).chain([api.node().id()]).collect();
    let members = group.membership.members().map(|id| KvMember {
        peer: peer_id(&id.node),
        is_voter: group.membership.voters.contains(id),
        is_leader: group.leader == Some(*id),
        is_self: group.me == *id,
        is_up: alive.contains(&peer_id(&id.node)) && (id.node != group.me.node || *id == group.me),
    });
    Ok(members.collect())
}

async fn describe(api: &Api, name: String, entry: Entry) -> Result<KvStore, Problem> {
    let doors = api.0.doors.iter().filter(|(store, _)| *store == name);
    let doors = doors.map(|(_, url)| url.clone()).collect();
    let status = match entry.and_then(|store| store.status().map_err(|it| error_chain(&it))) {
        Ok(status) => status,
        Err(error) => return Ok(KvStore { name, doors, error: Some(error), ..KvStore::default() }),
    };
    let (group, membership) = (&status.group, &status.group.membership);
    Ok(KvStore {
        name,
        error: None,
        doors,
        wanted_voters: membership.target,
        members: members(api, group).await?,
        term: group.term,
        revision: status.revision,
        compacted: status.compacted,
        size: status.size,
        quota: status.quota,
    })
}

/// Adds a store to the node's list, and describes it.
async fn add(api: &Api, store: Store) -> Result<Json<KvStore>, Problem> {
    let name = store.name().to_owned();
    api.0.stores.stores.insert(&name, Ok(store.clone()));
    describe(api, name, Ok(store)).await.map(Json)
}

/// Runs a change of the list to its end, even if the client disconnects.
pub(super) async fn change<
    T: Send + 'static,
    F: Future<Output = Result<T, Problem>> + Send + 'static,
>(
    api: Api,
    work: impl FnOnce(Api) -> F,
) -> Result<T, Problem> {
    let (guard, work) = (api.0.stores.changing.clone().lock_owned().await, work(api.clone()));
    let done = api.node().runtime().spawn(async move { (work.await, guard).0 });
    done.await.map_err(|_| Closed)?
}

fn check_unused(api: &Api, name: &str) -> Result<(), Problem> {
    let taken = format!("this node is in a store named {name} already");
    api.0.stores.stores.get(name).map_or(Ok(()), |_| Err(Problem::new(StatusCode::CONFLICT, taken)))
}

/// Lists the node's stores.
#[utoipa::path(get, path = "/v1/stores", responses((status = 200, body = KvStores)))]
pub(super) async fn list(State(api): State<Api>) -> Result<Json<KvStores>, Problem> {
    let mut stores = Vec::new();
    for (name, entry) in api.0.stores.stores.all() {
        stores.push(describe(&api, name, entry).await?);
    }
    Ok(Json(KvStores { stores }))
}

/// Returns this node's view of a store, without asking any other.
#[utoipa::path(get, path = "/v1/stores/{store}", params(("store" = String, Path)),
    responses((status = 200, body = KvStore)))]
pub(super) async fn show(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<KvStore>, Problem> {
    describe(&api, name.clone(), find(&api, &name)?).await.map(Json)
}

/// Creates a store with this node as its first voter. It works at once.
#[utoipa::path(post, path = "/v1/stores", request_body = NewKvStore, responses(
    (status = 200, body = KvStore),
    (status = 409, description = "The name is taken.", body = Problem),
))]
pub(super) async fn create(
    State(api): State<Api>,
    Json(NewKvStore { name, members }): Json<NewKvStore>,
) -> Result<Json<KvStore>, Problem> {
    let create = async move |api: Api| {
        check_unused(&api, &name)?;
        let store = Store::create(api.node(), &name, members, Options::default()).await?;
        let _ = store.wait_for(|status| status.applied > 0).await;
        add(&api, store).await
    };
    change(api, create).await
}

/// Creates a store from a backup on the node's machine.
#[utoipa::path(post, path = "/v1/stores/restore", request_body = KvRestore, responses(
    (status = 200, body = KvStore),
    (status = 409, description = "The name is taken.", body = Problem),
))]
pub(super) async fn restore(
    State(api): State<Api>,
    Json(KvRestore { store: new, path }): Json<KvRestore>,
) -> Result<Json<KvStore>, Problem> {
    let restore = async move |api: Api| {
        check_unused(&api, &new.name)?;
        let wrong = |error: RestoreError| match error {
            RestoreError::Open(error) => Problem::from(error),
            error => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error_chain(&error)),
        };
        let file = tokio::fs::File::open(path).await.map_err(|error| wrong(error.into()))?;
        let (new, file) = ((&new.name[..], new.members), file.into_std().await);
        let store = Store::restore(api.node(), new, file, Options::default()).await;
        add(&api, store.map_err(wrong)?).await
    };
    change(api, restore).await
}

/// Joins a store. Returns at once; the node is among its members when it has caught up.
#[utoipa::path(post, path = "/v1/stores/join", request_body = KvTicket, responses(
    (status = 200, body = KvStore),
    (status = 409, description = "The node is in another store of that name.", body = Problem),
))]
pub(super) async fn join(
    State(api): State<Api>,
    Json(KvTicket { ticket }): Json<KvTicket>,
) -> Result<Json<KvStore>, Problem> {
    let join = async move |api: Api| {
        let ticket: Ticket = ticket.parse()?;
        if ShardedMap::name_in(&ticket).is_ok() {
            let why = "this is the ticket of a sharded map: use `aether kv map join`";
            return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why));
        }
        match Store::join(api.node(), &ticket, Options::default()).await {
            // It is open already, and has noted the ticket's members.
            Err(OpenError::Taken) => add(&api, open(&api, Store::name_in(&ticket)?)?).await,
            joined => add(&api, joined?).await,
        }
    };
    change(api, join).await
}

/// Returns a ticket for joining a store. Its holder can read and change everything in it.
#[utoipa::path(get, path = "/v1/stores/{store}/ticket", params(("store" = String, Path)),
    responses((status = 200, body = KvTicket)))]
pub(super) async fn ticket(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<KvTicket>, Problem> {
    Ok(Json(KvTicket { ticket: open(&api, &name)?.ticket(api.node()).await?.to_string() }))
}

/// Removes a member, which may be this node. A learner that has caught up takes a voter's place.
#[utoipa::path(delete, path = "/v1/stores/{store}/members/{peer}",
    params(("store" = String, Path), ("peer" = String, Path)),
    responses(
        (status = 204),
        (status = 422, description = "That is no peer id.", body = Problem),
        (status = 504, description = "Too few voters are up.", body = Problem),
    ))]
pub(super) async fn remove_member(
    State(api): State<Api>,
    Path((name, peer)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    let (store, node) = (open(&api, &name)?, public_key(&parse_peer(&peer)?));
    let membership = store.status()?.group.membership;
    let node = node.filter(|node| membership.members().any(|id| id.node == *node));
    let none = || Problem::new(StatusCode::NOT_FOUND, format!("{peer} is no member of {name}"));
    store.remove_member(&node.ok_or_else(none)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Leaving {
    /// Delete the copy without telling the others, even if it is the last.
    #[serde(default)]
    pub(super) force: bool,
}

/// Leaves a store, and deletes this node's copy of it.
#[utoipa::path(delete, path = "/v1/stores/{store}", params(("store" = String, Path), Leaving),
    responses(
        (status = 204),
        (status = 504, description = "Too few voters are up.", body = Problem),
    ))]
pub(super) async fn leave(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Leaving { force }): Query<Leaving>,
) -> Result<StatusCode, Problem> {
    let leave = async move |api: Api| {
        match find(&api, &name)? {
            _ if force => Store::forget(api.node(), &name).await?,
            entry => {
                let me = api.node().secret_key().public();
                entry.map_err(Problem::busy)?.remove_member(&me).await?;
            }
        }
        api.0.stores.stores.remove(&name);
        Ok(StatusCode::NO_CONTENT)
    };
    change(api, leave).await
}

/// Makes a new store of this node's copy, after a majority of the voters was lost for good. Writes
/// that had not reached this node are lost. Refused while other members work.
#[utoipa::path(post, path = "/v1/stores/{store}/recover", params(("store" = String, Path)),
    responses((status = 200, body = KvStore)))]
pub(super) async fn recover(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<KvStore>, Problem> {
    let recover = async move |api: Api| {
        let store = open(&api, &name)?;
        let status = store.status()?;
        if status.group.membership.voters.is_empty() {
            return Err(Problem::new(StatusCode::CONFLICT, "this node has no copy of it yet"));
        }
        // A recovery that crashed halfway has left this node alone, and must be repeatable.
        let is_alone = status.group.membership.members().count() == 1;
        if !is_alone && store.get([0]).await.is_ok() {
            let why = "the store works: replace lost members by `aether kv join --replace`";
            return Err(Problem::new(StatusCode::CONFLICT, why));
        }
        add(&api, Store::recover(api.node(), &name, Options::default()).await?).await
    };
    change(api, recover).await
}

/// Sets the size at which a store refuses puts. Deletions still work then.
#[utoipa::path(put, path = "/v1/stores/{store}/quota", params(("store" = String, Path)),
    request_body = KvQuota,
    responses(
        (status = 204),
        (status = 504, description = "Too few voters are up.", body = Problem),
    ))]
pub(super) async fn set_quota(
    State(api): State<Api>,
    Path(name): Path<String>,
    Json(KvQuota { bytes }): Json<KvQuota>,
) -> Result<StatusCode, Problem> {
    open(&api, &name)?.set_quota(bytes).await?;
    Ok(StatusCode::NO_CONTENT)
}
