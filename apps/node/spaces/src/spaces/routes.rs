//! Routes for spaces and their maps. The API uses text keys and JSON values. Values are CBOR
//! between nodes and in programs, so these maps interoperate with `Map<String, T>`.
//!
//! Reads use this node's replica, and run on blocking threads because they access the disk.

mod archive;
mod authors;
mod changes;
mod compaction;
mod contents;
mod events;
mod invites;
mod lifecycle;
pub mod members;
mod page;
pub mod refusals;
mod retry;
mod sync;
mod trash;
pub(crate) mod value;
mod wait;
mod watch;

use aether_crdt::{
    CopySpaceError, LookupError, Map, Mode, OpenError, Status, WriteError, WriteFailed,
    proto::replica,
};
use aether_mesh::access::Role;
use aether_node_api::{
    errors::error_chain,
    problem::Problem,
    spaces::{
        ClosedSpace, MapBatch, Space, SpaceCopy, SpaceMode, SpaceRequest, SpaceStatus, SpaceTicket,
        Spaces,
    },
};
use aether_node_frame::{
    server::{Input, Routes, Tag, conditions, json::ExactJson},
    typed,
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode},
};
use serde::Deserialize;
use serde_json::Value;
use utoipa_axum::routes;

use self::value::AnyJson;
use super::{Api, standing, words};
use crate::users::Caller;

const TAG: Tag = Tag::of_resources("spaces", "Spaces, and the maps in them.");

/// The maps in which the library keeps its records, each with the command that changes them.
const RESERVED: [(&str, &str); 8] = [
    ("aether apps", "aether app"),
    ("aether authors", "aether person"),
    ("aether people", "aether person"),
    ("aether bylines", "aether app"),
    ("aether guests", "aether app"),
    ("aether replays", "aether app"),
    ("aether attachments", "aether attachment"),
    ("aether documents v2", "aether doc"),
];

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(show))
        .reader(routes!(contents::contents))
        .reader(routes!(archive::archive))
        .reader(routes!(members::members))
        .reader(routes!(members::people))
        .reader(routes!(members::guests))
        .reader(routes!(invites::invites))
        .reader(routes!(trash::list))
        .reader(routes!(sync::sync))
        .reader(routes!(sync::show_standing))
        .reader(routes!(wait::wait))
        .reader(routes!(watch::watch))
        .reader(routes!(page::page))
        .with(Role::Reader, Input::LARGE, routes!(authors::authors))
        .reader(routes!(value))
        .reader(routes!(events::events))
        .reader(routes!(changes::changes))
        .writer(routes!(create))
        .writer(routes!(ticket))
        .writer(routes!(trash::restore))
        .with(Role::Writer, Input::LARGE.conditional(), routes!(put, remove))
        .with(Role::Writer, Input::LARGE, routes!(write))
        .admin(routes!(join))
        .admin(routes!(copy))
        .admin(routes!(invites::invite))
        .admin(routes!(invites::uninvite))
        .admin(routes!(trash::empty))
        .admin(routes!(lifecycle::close))
        .admin(routes!(compaction::checkpoint))
        .admin(routes!(compaction::compact))
        .admin(routes!(lifecycle::open_again))
        .admin(routes!(lifecycle::delete))
        .admin(routes!(members::grant, members::expel))
        .with(Role::Admin, Input::STREAMED.or_form(), routes!(archive::import))
}

/// Lists the node's open and closed spaces.
#[utoipa::path(get, path = "/v1/spaces", responses(
    (status = 200, body = Spaces),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn list(State(api): State<Api>) -> Result<Json<Spaces>, Problem> {
    let mut spaces = Vec::new();
    for space in api.spaces.list().await.map_err(open_problem)? {
        match describe(&space).await {
            Ok(space) => spaces.push(space),
            // The space was closed concurrently.
            Err(problem) if problem.status == StatusCode::CONFLICT => {}
            Err(problem) => return Err(problem),
        }
    }
    let closed = api.spaces.closed().await.map_err(open_problem)?;
    let closed = closed.iter().map(|space| {
        let id = space.id().to_string();
        let name = space.name().to_owned();
        ClosedSpace { id, name }
    });
    Ok(Json(Spaces { spaces, closed: closed.collect() }))
}

/// Creates a space. Unless `access` is set, this node's ticket makes its holders writers, until the
/// first removal. A private space belongs to the node's person, if it has one.
#[utoipa::path(post, path = "/v1/spaces", request_body = SpaceRequest, responses(
    (status = 201, body = Space),
    (status = 422, description = "The name is too long.", body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
    (status = 507, description = "The change can't be stored.", body = Problem),
))]
async fn create(
    State(api): State<Api>,
    Json(SpaceRequest { name, access }): Json<SpaceRequest>,
) -> Result<(StatusCode, Json<Space>), Problem> {
    let created = match access {
        Some(access) => api.spaces.create_as(&name, mode(access)).await,
        None => api.spaces.create(&name).await,
    };
    let space = created.map_err(open_problem)?;
    Ok((StatusCode::CREATED, Json(describe(&space).await?)))
}

const fn mode(access: SpaceMode) -> Mode {
    match access {
        SpaceMode::Open => Mode::Open,
        SpaceMode::Readable => Mode::Readable,
        SpaceMode::Granted => Mode::Granted,
        _ => Mode::Private,
    }
}

/// Creates a space with this node's content of another, without its members and history. Responds
/// once the copy is durable.
#[utoipa::path(post, path = "/v1/spaces/{space}/copy", request_body = SpaceCopy,
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 201, body = Space),
        (status = 409, description = "Some content can't be read or written.", body = Problem),
    ))]
async fn copy(
    State(api): State<Api>,
    Path(space): Path<String>,
    Json(SpaceCopy { name, access }): Json<SpaceCopy>,
) -> Result<(StatusCode, Json<Space>), Problem> {
    let _permit = api.transfer_permit().await?;
    match api.spaces.copy(&open(&api.spaces, &space).await?, &name, mode(access)).await {
        Ok(copy) => Ok((StatusCode::CREATED, Json(describe(&copy).await?))),
        Err(CopySpaceError::Open(error)) => Err(open_problem(error)),
        Err(error) => Err(Problem::conflict(error_chain(&error))),
    }
}

/// Joins a space by ticket or invite. Its content is replicated from the nodes that have it, and
/// the nodes named in the ticket are dialled. Joining is idempotent.
#[utoipa::path(post, path = "/v1/spaces/join", request_body = SpaceTicket, responses(
    (status = 200, body = Space),
    (status = 403, description = "The invite has ended or is used.", body = Problem),
    (status = 504, description = "The inviting node doesn't answer.", body = Problem),
    (status = 422, description = "Invalid or unsupported ticket.", body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
    (status = 507, description = "The change can't be stored.", body = Problem),
))]
async fn join(
    State(api): State<Api>,
    Json(SpaceTicket { ticket }): Json<SpaceTicket>,
) -> Result<Json<Space>, Problem> {
    let space = api.spaces.join(&typed::ticket(&ticket)).await.map_err(open_problem)?;
    Ok(Json(describe(&space).await?))
}

/// Query parameters for showing a space.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ShowQuery {
    state: bool,
}

/// Returns one of the node's spaces.
#[utoipa::path(get, path = "/v1/spaces/{space}",
    params(
        ("space" = String, Path, description = "The id, or the name if it is unique."),
        ("state" = Option<bool>, Query,
            description = "Also hash the contents of the collections, which reads all of them."),
    ),
    responses(
        (status = 200, body = Space),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "Ambiguous name, or the space is closed.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
    ))]
async fn show(
    State(api): State<Api>,
    Path(space): Path<String>,
    Query(query): Query<ShowQuery>,
) -> Result<Json<Space>, Problem> {
    let space = open(&api.spaces, &space).await?;
    let mut described = describe(&space).await?;
    if query.state {
        let permit = api.work_permit().await?;
        let hash = blocking(move || {
            let _permit = permit;
            Ok(space.state_hash()?)
        });
        described.state = Some(hash.await?.to_string());
    }
    Ok(Json(described))
}

/// Returns a ticket for joining a space, with this node's addresses. It carries the space's
/// standing invite, if this node has one.
#[utoipa::path(get, path = "/v1/spaces/{space}/ticket",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = SpaceTicket),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The name is ambiguous.", body = Problem),
    ))]
async fn ticket(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<Json<SpaceTicket>, Problem> {
    let ticket = open(&api.spaces, &space).await?.ticket().await.map_err(open_problem)?;
    Ok(Json(SpaceTicket { ticket: ticket.to_string() }))
}

/// Query parameters for reading a key.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ValueQuery {
    all: bool,
}

/// Returns a key's value.
///
/// Concurrent writes leave several values. This returns the one with the latest hybrid logical
/// clock timestamp or, with `all`, an array of all of them, latest last. The next put resolves the
/// conflict.
#[utoipa::path(get, path = "/v1/spaces/{space}/maps/{map}/{key}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("map" = String, Path, description = "The map's name."),
        ("key" = String, Path, description = "The key, percent-encoded, at most 1,024 bytes."),
        ("all" = Option<bool>, Query, description = "All values, as an array."),
    ),
    responses(
        (status = 200, body = Value),
        (status = 404, description = "No such space or key.", body = Problem),
        (status = 500, description = "The stored data can't be read.", body = Problem),
    ))]
async fn value(
    State(api): State<Api>,
    Path((space, map, key)): Path<(String, String, String)>,
    Query(query): Query<ValueQuery>,
) -> Result<Json<Value>, Problem> {
    let map = open_map(&api, &space, &map).await?;
    let missing = format!("key {key:?} not found");
    let found = blocking(move || {
        if !query.all {
            return Ok(map.get(&key)?.map(|AnyJson(value)| value));
        }
        let all: Vec<Value> = map.all(&key)?.into_iter().map(|AnyJson(value)| value).collect();
        Ok((!all.is_empty()).then_some(Value::Array(all)))
    });
    let found = found.await?;
    found.map(Json).ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, missing))
}

/// Sets a key to any JSON value. Responds once the write is durable on this node, which replicates
/// it to the others.
#[utoipa::path(put, path = "/v1/spaces/{space}/maps/{map}/{key}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("map" = String, Path, description = "The map's name. The first write creates the map."),
        ("key" = String, Path, description = "The key, percent-encoded, at most 1,024 bytes."),
    ),
    request_body = Value,
    responses(
        (status = 204),
        (status = 404, description = "No such space.", body = Problem),
        (status = 413, description = "The key or the value is too large.", body = Problem),
        (status = 422, description = "A number can't be stored exactly.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
async fn put(
    State(api): State<Api>,
    Path((space, name, key)): Path<(String, String, String)>,
    headers: HeaderMap,
    caller: Caller,
    ExactJson(value): ExactJson<Value>,
) -> Result<StatusCode, Problem> {
    let map = open_to_write(&api, &caller, &space, &name).await?;
    let _guard = api.lock_if_conditional(&headers).await;
    check_conditions(&map, &key, &headers).await?;
    let batch = map.batch().put(&key, &AnyJson(value)).map_err(write_problem)?;
    authors::write_as(&caller, &map, batch).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes a key's values, as far as this node has received them. Succeeds even if the key doesn't
/// exist.
#[utoipa::path(delete, path = "/v1/spaces/{space}/maps/{map}/{key}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("map" = String, Path, description = "The map's name."),
        ("key" = String, Path, description = "The key, percent-encoded, at most 1,024 bytes."),
    ),
    responses(
        (status = 204),
        (status = 404, description = "No such space.", body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
async fn remove(
    State(api): State<Api>,
    Path((space, map, key)): Path<(String, String, String)>,
    headers: HeaderMap,
    caller: Caller,
) -> Result<StatusCode, Problem> {
    let map = open_to_write(&api, &caller, &space, &map).await?;
    let _guard = api.lock_if_conditional(&headers).await;
    check_conditions(&map, &key, &headers).await?;
    authors::write_as(&caller, &map, map.batch().remove(&key).map_err(write_problem)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Query parameters for writing a batch.
#[derive(Debug, Deserialize)]
pub(super) struct WriteQuery {
    unless_changed_after: Option<u64>,
    #[serde(default)]
    if_sure: bool,
}

/// Applies a batch of changes to a map, atomically and durably on this node.
#[utoipa::path(post, path = "/v1/spaces/{space}/maps/{map}", operation_id = "writeSpaceMap",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("map" = String, Path, description = "The map's name. The first write creates the map."),
        ("unless_changed_after" = Option<u64>, Query,
            description = "Skip the keys that have changed after this position. To repeat a batch \
                safely, give this node's `status.entries` from before the first attempt."),
        ("if_sure" = Option<bool>, Query,
            description = "Change nothing if the changes after that position are no longer known."),
    ),
    request_body = MapBatch,
    responses(
        (status = 204),
        (status = 404, description = "No such space.", body = Problem),
        (status = 412, description = "A key may have changed unseen.", body = Problem),
        (status = 413, description = "A key, a value or the batch is too large.",
            body = Problem),
        (status = 422,
            description = "A key is both put and removed, or a number can't be stored exactly.",
            body = Problem),
        (status = 503, description = "Overloaded or shutting down.", body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
async fn write(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
    Query(query): Query<WriteQuery>,
    caller: Caller,
    ExactJson(batch): ExactJson<MapBatch>,
) -> Result<StatusCode, Problem> {
    let map = open_to_write(&api, &caller, &space, &name).await?;
    let MapBatch { put, remove } = match query.unless_changed_after {
        Some(position) => retry::skip_changed(&map, position, query.if_sure, batch).await?,
        None => batch,
    };
    if let Some(key) = remove.iter().find(|key| put.contains_key(*key)) {
        let detail = format!("invalid batch: key {key:?} is in both `put` and `remove`");
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail));
    }
    let mut batch = map.batch();
    for (key, value) in put {
        batch = batch.put(&key, &AnyJson(value)).map_err(write_problem)?;
    }
    for key in &remove {
        batch = batch.remove(key).map_err(write_problem)?;
    }
    authors::write_as(&caller, &map, batch).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Checks a write request's preconditions against this node's value for the key.
async fn check_conditions(
    map: &Map<String, AnyJson>,
    key: &str,
    headers: &HeaderMap,
) -> Result<(), Problem> {
    if !conditions::has_any(headers) {
        return Ok(());
    }
    let map = map.clone();
    let key = key.to_owned();
    let found = blocking(move || map.get(&key)).await?;
    let tag = found.map(|AnyJson(value)| conditions::etag(value.to_string().as_bytes()));
    conditions::check(headers, tag.as_ref())
}

pub(crate) async fn open(
    spaces: &aether_crdt::Spaces,
    space: &str,
) -> Result<aether_crdt::Space, Problem> {
    spaces.get(&respell(spaces, space).await).await.map_err(open_problem)
}

/// Returns an id as it is printed, unless a space has the given text as its name.
pub(crate) async fn respell(spaces: &aether_crdt::Spaces, id_or_name: &str) -> String {
    match typed::respelled_id(id_or_name) {
        Some(id) if spaces.find(id_or_name).await.is_err() => id,
        _ => id_or_name.to_owned(),
    }
}

/// Opens a space as the person who owns it, if the request has recovery words.
async fn open_as(
    api: &Api,
    space: &str,
    headers: &HeaderMap,
) -> Result<aether_crdt::Space, Problem> {
    let space = open(&api.spaces, space).await?;
    match words::optional(headers)? {
        Some(words) => space.as_owner(&words).map_err(refusals::people_problem),
        None => Ok(space),
    }
}

async fn open_map(api: &Api, space: &str, map: &str) -> Result<Map<String, AnyJson>, Problem> {
    Ok(open(&api.spaces, space).await?.map(map))
}

async fn open_to_write(
    api: &Api,
    caller: &Caller,
    space: &str,
    map: &str,
) -> Result<Map<String, AnyJson>, Problem> {
    if let Some((_, command)) = RESERVED.iter().find(|(name, _)| *name == map) {
        let detail = format!("the map {map:?} is reserved: choose another, or use `{command}`");
        return Err(Problem::conflict(detail));
    }
    let space = open(&api.spaces, space).await?;
    caller.introduce(&space).await;
    Ok(space.map(map))
}

async fn describe(space: &aether_crdt::Space) -> Result<Space, Problem> {
    let Status { entries, feeds, forked, peers, digest, role, is_compacting, has_failed } =
        space.status().await.map_err(open_problem)?;
    let warnings = standing::warnings(space).await.map_err(open_problem)?;
    let status = SpaceStatus {
        entries,
        feeds,
        forked,
        peers,
        digest,
        role,
        is_compacting,
        has_failed,
        warnings,
    };
    Ok(Space { id: space.id().to_string(), name: space.name().to_owned(), status, state: None })
}

/// Runs a read on a blocking thread.
async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, LookupError> + Send + 'static,
) -> Result<T, Problem> {
    let broken = |_| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "the read task failed");
    let read = aether_task::spawn_blocking(read).await.map_err(broken)?;
    read.map_err(|error| {
        let status = match error {
            LookupError::Left => StatusCode::CONFLICT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Problem::new(status, error_chain(&error))
    })
}

pub fn open_problem(error: OpenError) -> Problem {
    let status = match error {
        OpenError::People(error) => match error.downcast() {
            Ok(error) => return refusals::people_problem(*error),
            Err(error) => return Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error),
        },
        OpenError::Closed => StatusCode::SERVICE_UNAVAILABLE,
        OpenError::NotFound { .. } => StatusCode::NOT_FOUND,
        OpenError::Ambiguous { .. } | OpenError::Left { .. } => StatusCode::CONFLICT,
        OpenError::Read(_) => StatusCode::INTERNAL_SERVER_ERROR,
        OpenError::Write(_) => StatusCode::INSUFFICIENT_STORAGE,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    Problem::new(status, error_chain(&error))
}

pub fn write_problem(error: WriteError) -> Problem {
    use replica::WriteError as Refused;
    let status = match &error {
        WriteError::Edit(_) => StatusCode::PAYLOAD_TOO_LARGE,
        WriteError::Failed(WriteFailed::Left | WriteFailed::Refused(Refused::LostAdmin)) => {
            StatusCode::CONFLICT
        }
        WriteError::Failed(WriteFailed::Refused(Refused::NotGranted | Refused::Access(_))) => {
            StatusCode::FORBIDDEN
        }
        WriteError::Failed(WriteFailed::Closed | WriteFailed::Refused(Refused::Busy)) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        WriteError::Failed(WriteFailed::Refused(
            Refused::Failed | Refused::Feeds | Refused::Full(_),
        )) => StatusCode::INSUFFICIENT_STORAGE,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    Problem::new(status, error_chain(&error))
}
