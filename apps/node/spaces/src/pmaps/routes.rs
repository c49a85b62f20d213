//! Routes for partitioned maps. The HTTP API uses text keys and JSON values. Values are sent
//! between nodes as CBOR, so these maps interoperate with programs that use `PartitionedMap<String,
//! T>`.

mod items;
mod members;

use aether_crdt::{
    CopyState, LookupError, PartitionError, PartitionStatus, PartitionedMap, Partitioning,
};
use aether_mesh::access::Role;
use aether_node_api::{
    errors::error_chain,
    pmaps::{Level, NewPmap, Pmap, PmapStatus, Pmaps},
    problem::Problem,
    spaces::SpaceTicket,
};
use aether_node_frame::{
    server::{Input, Routes, Tag, params},
    typed,
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;
use utoipa_axum::routes;

use super::Api;
use crate::spaces::routes::{open_problem, value::AnyJson, write_problem};

const TAG: Tag = Tag::of_resources("pmaps", "Maps partitioned among their members.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(status))
        .reader(routes!(members::members))
        .reader(routes!(items::page))
        .reader(routes!(items::value))
        .writer(routes!(create))
        .writer(routes!(ticket))
        .with(Role::Writer, Input::LARGE, routes!(items::put, items::remove))
        .admin(routes!(join))
        .admin(routes!(members::serve))
        .admin(routes!(members::retire))
        .admin(routes!(members::expel))
        .schema::<Level>()
}

/// A partitioned map of JSON values. Only scans encounter non-text keys, and skip them.
type Map<K> = PartitionedMap<K, AnyJson>;

/// The query parameter for an operation's deadline.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct DeadlineQuery {
    deadline_seconds: Option<f64>,
}

/// Lists the node's open partitioned maps.
#[utoipa::path(get, path = "/v1/pmaps", responses(
    (status = 200, body = Pmaps),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn list(State(api): State<Api>) -> Result<Json<Pmaps>, Problem> {
    let spaces = api.spaces.list().await.map_err(open_problem)?;
    let maps = spaces.iter().filter(|space| space.is_partitioned());
    let maps = maps.map(|space| {
        let id = space.id().to_string();
        let name = space.name().to_owned();
        Pmap { id, name }
    });
    Ok(Json(Pmaps { maps: maps.collect() }))
}

/// Creates a partitioned map. It stores nothing until a node serves it, for example this node
/// through `POST /v1/pmaps/{map}/serve`.
#[utoipa::path(post, path = "/v1/pmaps", request_body = NewPmap, responses(
    (status = 201, body = Pmap),
    (status = 422, description = "Name too long, or invalid partitioning.",
        body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
    (status = 507, description = "The change can't be stored.", body = Problem),
))]
async fn create(
    State(api): State<Api>,
    Json(NewPmap { name, partitions, replicas }): Json<NewPmap>,
) -> Result<(StatusCode, Json<Pmap>), Problem> {
    let usual = Partitioning::default();
    let partitions = partitions.unwrap_or(usual.partitions());
    let partitioning = Partitioning::new(partitions, replicas.unwrap_or(usual.replicas()));
    let partitioning = partitioning.map_err(|error| pmap_problem(error.into()))?;
    let map = api.spaces.create_partitioned(&name, partitioning).await.map_err(pmap_problem)?;
    Ok((StatusCode::CREATED, Json(describe(&map))))
}

/// Joins a partitioned map by ticket, to read and write it through its members. Members named in
/// the ticket are dialled. Joining is idempotent.
#[utoipa::path(post, path = "/v1/pmaps/join", request_body = SpaceTicket, responses(
    (status = 200, body = Pmap),
    (status = 422, description = "Not a ticket for a partitioned map.", body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
    (status = 507, description = "The change can't be stored.", body = Problem),
))]
async fn join(
    State(api): State<Api>,
    Json(SpaceTicket { ticket }): Json<SpaceTicket>,
) -> Result<Json<Pmap>, Problem> {
    let map = api.spaces.join_partitioned(&typed::ticket(&ticket)).await.map_err(pmap_problem)?;
    Ok(Json(describe(&map)))
}

/// Returns a map's status: the partitions that this node holds, is fetching and is handing over.
#[utoipa::path(get, path = "/v1/pmaps/{map}",
    params(
        ("map" = String, Path, description = "The id, or the name if it is unique."),
        ("deadline_seconds" = Option<f64>, Query,
            description = "Seconds to wait for the map's settings: 10 by default, a day at most."),
    ),
    responses(
        (status = 200, body = PmapStatus),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409,
            description = "The name is ambiguous, or the space is closed or not a partitioned \
                map.", body = Problem),
        (status = 503,
            description = "The map's settings haven't arrived, or the node is shutting down.",
            body = Problem),
    ))]
async fn status(
    State(api): State<Api>,
    Path(map): Path<String>,
    Query(query): Query<DeadlineQuery>,
) -> Result<Json<PmapStatus>, Problem> {
    let map = open(&api, &map, &query).await?;
    let PartitionStatus {
        partitions,
        replicas,
        members,
        is_member,
        is_leaving,
        owned,
        parted,
        copies,
        view,
        ..
    } = map.status().await.map_err(pmap_problem)?;
    let with = |state| {
        let copies = copies.iter().filter(move |copy| copy.state == state);
        copies.map(|copy| copy.partition).collect()
    };
    let Pmap { id, name } = describe(&map);
    Ok(Json(PmapStatus {
        id,
        name,
        partitions,
        replicas,
        members,
        is_member,
        is_leaving,
        owned,
        whole: with(CopyState::Whole),
        fetching: with(CopyState::Fetching),
        parting: with(CopyState::Parting),
        parted,
        view,
    }))
}

/// Returns a ticket, with this node's addresses, for reading, writing and serving a map.
#[utoipa::path(get, path = "/v1/pmaps/{map}/ticket",
    params(("map" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = SpaceTicket),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409,
            description = "The name is ambiguous, or the space is closed or not a partitioned \
                map.", body = Problem),
    ))]
async fn ticket(
    State(api): State<Api>,
    Path(map): Path<String>,
) -> Result<Json<SpaceTicket>, Problem> {
    let map = open(&api, &map, &DeadlineQuery::default()).await?;
    let ticket = map.ticket().await.map_err(pmap_problem)?.to_string();
    Ok(Json(SpaceTicket { ticket }))
}

fn describe(map: &Map<String>) -> Pmap {
    Pmap { id: map.id().to_string(), name: map.name().to_owned() }
}

async fn open(api: &Api, map: &str, query: &DeadlineQuery) -> Result<Map<String>, Problem> {
    open_at(api, map, Level::default(), query.deadline_seconds).await
}

/// Opens a map by name or id, with a consistency level and deadline for its operations.
async fn open_at<K>(
    api: &Api,
    map: &str,
    level: Level,
    deadline: Option<f64>,
) -> Result<Map<K>, Problem> {
    let map = crate::spaces::routes::respell(&api.spaces, map).await;
    let map = api.spaces.partitioned(&map).await.map_err(pmap_problem)?;
    let map = map.reading(level.into()).writing(level.into());
    Ok(match deadline.map(params::deadline) {
        Some(deadline) => map.deadline(deadline),
        None => map,
    })
}

fn pmap_problem(error: PartitionError) -> Problem {
    let status = match error {
        PartitionError::Open(error) => return open_problem(error),
        PartitionError::Write(error) => return write_problem(error),
        PartitionError::Closed
        | PartitionError::NotReady
        | PartitionError::NoMembers
        | PartitionError::Serve(_) => StatusCode::SERVICE_UNAVAILABLE,
        PartitionError::Short { .. }
        | PartitionError::Unconfirmed { .. }
        | PartitionError::StillLeaving => StatusCode::GATEWAY_TIMEOUT,
        PartitionError::LastMember
        | PartitionError::NotPartitioned { .. }
        | PartitionError::Lookup(LookupError::Left) => StatusCode::CONFLICT,
        PartitionError::Lookup(_) => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    Problem::new(status, error_chain(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_and_permanent_errors_have_different_statuses() {
        let level = aether_crdt::Level::All;
        for (error, status) in [
            (PartitionError::Short { answered: 1, need: 2, level }, 504),
            (PartitionError::Unconfirmed { level }, 504),
            (PartitionError::StillLeaving, 504),
            (PartitionError::NotReady, 503),
            (PartitionError::NoMembers, 503),
            (PartitionError::LastMember, 409),
            (PartitionError::NotPartitioned { name: "guests".to_owned() }, 409),
            (PartitionError::Open(aether_crdt::OpenError::Closed), 503),
            (PartitionError::Mode, 422),
        ] {
            assert_eq!(pmap_problem(error).status, status);
        }
    }
}
