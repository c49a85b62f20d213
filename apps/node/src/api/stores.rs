//! Routes for key-value stores: their lifecycle and members. Programs use a store's door instead.

mod keys;

use aether_consensus::SubmitError;
use aether_kv::{Backup, Error, OpenError, Options, RestoreError, Store};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use futures::future::try_join_all;
use serde::Deserialize;

pub(super) use self::keys::*;
use super::{
    Api, KvQuota, KvRestore, KvStore, KvStores, KvTicket, NewKvStore, Problem, ReplicationKind,
    replication::wait_for_predecessor,
    voters::{self, Forcing, Leave, Replacing, change, conflict},
};
use crate::{
    output::error_chain,
    stores::{Entry, missing},
};

const KIND: ReplicationKind = ReplicationKind::Store;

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
            Error::Group(SubmitError::Refused { reason }) => return conflict(reason),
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

/// Words the failure of a read, which changes nothing, so that its outcome is not in doubt.
pub(super) fn read_problem(error: Error) -> Problem {
    let why = match error {
        Error::Group(SubmitError::Expired) => {
            "no majority of the voters has answered in time: see `aether status`".to_owned()
        }
        Error::Unavailable { reason } => {
            format!("a shard doesn't answer: {reason}; see `aether kv map status`")
        }
        error => return error.into(),
    };
    Problem::new(StatusCode::GATEWAY_TIMEOUT, why)
}

impl From<RestoreError> for Problem {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Open(error) => error.into(),
            RestoreError::Store(error) => error.into(),
            error => Self::new(StatusCode::UNPROCESSABLE_ENTITY, error_chain(&error)),
        }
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

async fn describe(api: &Api, name: String, entry: Entry) -> Result<KvStore, Problem> {
    let doors = api.0.doors.iter().filter(|(store, _)| *store == name);
    let doors = doors.map(|(_, url)| url.clone()).collect();
    let health = match &entry {
        Ok(store) => store.health().await.unwrap_or_default(),
        Err(_) => Default::default(),
    };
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
        members: voters::members(group, &health),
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

/// Lists the node's stores.
#[utoipa::path(get, path = "/v1/stores", responses((status = 200, body = KvStores)))]
pub(super) async fn list(State(api): State<Api>) -> Result<Json<KvStores>, Problem> {
    let stores = api.0.stores.stores.all().into_iter();
    let stores = try_join_all(stores.map(|(name, entry)| describe(&api, name, entry))).await?;
    Ok(Json(KvStores { stores }))
}

/// Returns this node's view of a store, and which members answer. Needs no majority.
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
        if find(&api, &name).is_ok() {
            let ticket = api.subject(KIND, &name).command("ticket", "");
            let taken = format!("this node is in a store named {name} already: see {ticket}");
            return Err(conflict(taken));
        }
        let store = Store::create(api.node(), &name, members, Options::default()).await?;
        let _ = store.wait_for(|status| status.applied > 0).await;
        add(&api, store).await
    };
    change(api, create).await
}

/// Creates a store from a backup on the node's machine.
#[utoipa::path(post, path = "/v1/stores/restore", params(Replacing), request_body = KvRestore,
    responses(
        (status = 200, body = KvStore),
        (status = 409, description = "The name is taken.", body = Problem),
    ))]
pub(super) async fn restore(
    State(api): State<Api>,
    Query(Replacing { replace }): Query<Replacing>,
    Json(KvRestore { store: new, path }): Json<KvRestore>,
) -> Result<Json<KvStore>, Problem> {
    let restore = async move |api: Api| {
        let backup = voters::check_backup(path, Backup::check).await?;
        if !replace && find(&api, &new.name).is_ok() {
            return Err(voters::in_the_way(api.subject(KIND, &new.name)));
        }
        let new = (&new.name[..], new.members);
        let restored = Store::restore_over(api.node(), new, backup, Options::default()).await?;
        api.0.stores.stores.insert(new.0, Ok(restored.clone()));
        if replace {
            wait_for_predecessor(&api, KIND, new.0).await;
        }
        add(&api, restored).await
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
        let ticket = voters::parse_ticket(KIND, &ticket)?;
        let name = Store::name_in(&ticket)?;
        match Store::join(api.node(), &ticket, Options::default()).await {
            // It is open already, and has noted the ticket's members.
            Err(OpenError::Taken) => add(&api, open(&api, name)?).await,
            Err(error) => Err(voters::join_problem(api.subject(KIND, name), error)),
            Ok(store) => add(&api, store).await,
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
    let store = open(&api, &name)?;
    let node = voters::member(api.subject(KIND, &name), &store.status()?.group, &peer)?;
    store.remove_member(&node).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Hands the leadership to a voter.
#[utoipa::path(post, path = "/v1/stores/{store}/members/{peer}/lead",
    params(("store" = String, Path), ("peer" = String, Path)),
    responses(
        (status = 204),
        (status = 422, description = "That is no peer id.", body = Problem),
        (status = 504, description = "It has not taken over.", body = Problem),
    ))]
pub(super) async fn lead(
    State(api): State<Api>,
    Path((name, peer)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    let store = open(&api, &name)?;
    let node = voters::member(api.subject(KIND, &name), &store.status()?.group, &peer)?;
    voters::check_successor(&store.health().await?, &node)?;
    store.transfer_leadership(&node).await?;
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
        let subject = api.subject(KIND, &name);
        let entry = find(&api, &name)?;
        let store = entry.map_err(|why| voters::stopped_leaver(subject, &why));
        match force {
            true => Store::forget(api.node(), &name).await?,
            false => {
                let store = store?;
                match voters::check_leave(subject, &store.health().await?)? {
                    Leave::Ask => store.remove_member(&subject.me).await?,
                    Leave::Forget => Store::forget(api.node(), &name).await?,
                }
            }
        }
        api.0.stores.stores.remove(&name);
        Ok(StatusCode::NO_CONTENT)
    };
    change(api, leave).await
}

/// Makes a new store of this node's copy, after a majority of the voters was lost for good. Writes
/// that had not reached this node are lost. Refused while the store works and, without `force`, if
/// another survivor has more. Members of the old store stop when they learn of the new one.
#[utoipa::path(post, path = "/v1/stores/{store}/recover",
    params(("store" = String, Path), Forcing),
    responses((status = 200, body = KvStore)))]
pub(super) async fn recover(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(Forcing { force }): Query<Forcing>,
) -> Result<Json<KvStore>, Problem> {
    let recover = async move |api: Api| {
        let store = open(&api, &name)?;
        if let Err(incomplete @ Error::Incomplete) = store.status() {
            return Err(conflict(incomplete));
        }
        voters::check_recovery(api.subject(KIND, &name), &store.health().await?, force)?;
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
