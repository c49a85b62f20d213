//! Routes for groups, whose members agree on the order of changes to a registry.

pub(super) mod archive;
mod events;
pub(super) mod items;
mod members;
mod recovery;
pub mod status;

use std::time::Duration;

use aether_consensus::{FoundingError, RecoveryError, SubmitError};
use aether_core::PublicKey;
use aether_mesh::{PeerId, access::Role, identity::public_key};
use aether_node_api::{
    errors::error_chain,
    groups::{Group, GroupTicket, Groups, NewGroup},
    problem::Problem,
    replication::ReplicationKind,
};
use aether_node_frame::{
    server::{Input, Routes, Tag},
    typed,
};
use aether_registry::{Archive, MAX_ARCHIVE, RegistryInit};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use futures::future::join_all;
use serde::Deserialize;
use utoipa_axum::routes;

use super::{Api, GroupEntry, error::GroupsError, manager};

/// How long a join waits for the other members to answer, and how often it looks.
const START_TIMEOUT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(20);

const TAG: Tag =
    Tag::of_resources("groups", "Registries whose members agree on one order of changes.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(list))
        .reader(routes!(status::status))
        .reader(routes!(status::health))
        .reader(routes!(members::members))
        .reader(routes!(items::page))
        .reader(routes!(items::value))
        .reader(routes!(events::watch))
        .reader(routes!(archive::prove))
        .reader(routes!(archive::headers))
        .reader(routes!(archive::snapshot))
        .writer(routes!(ticket))
        .with(Role::Writer, Input::LARGE, routes!(items::put, items::remove))
        .with(Role::Writer, Input::LARGE, routes!(items::swap))
        .with(Role::Writer, Input::LARGE, routes!(items::add))
        .admin(routes!(create))
        .admin(routes!(join))
        .admin(routes!(leave))
        .admin(routes!(members::vote))
        .admin(routes!(recovery::recover))
        .admin(routes!(recovery::resync))
        .admin(routes!(recovery::admit))
        .admin(routes!(recovery::confirm_time))
        .with(Role::Admin, Input::LARGE, routes!(recovery::accept))
        .with(Role::Admin, Input::up_to(MAX_ARCHIVE).or_form(), routes!(archive::restore))
}

/// Lists the node's groups, including those that haven't started.
#[utoipa::path(get, path = "/v1/groups", responses((status = 200, body = Groups)))]
async fn list(State(api): State<Api>) -> Json<Groups> {
    let all = api.groups.list().await;
    Json(Groups { groups: join_all(all.iter().map(describe)).await })
}

/// Founds a group with this node as a validator. The group starts once the requested number of
/// validators have joined with its ticket and signed the validator list; with one validator,
/// immediately.
#[utoipa::path(post, path = "/v1/groups", request_body = NewGroup, responses(
    (status = 201, body = Group),
    (status = 409, description = "The node is in too many groups.", body = Problem),
    (status = 422, description = "Invalid name or number of validators.", body = Problem),
    (status = 507, description = "The change can't be stored.", body = Problem),
))]
async fn create(
    State(api): State<Api>,
    Json(new): Json<NewGroup>,
) -> Result<(StatusCode, Json<Group>), Problem> {
    found(&api.groups, &new, RegistryInit::default().encode(), None).await
}

/// Founds a group with the given `application` field in its genesis. Only a registry can have an
/// `archive`.
pub(crate) async fn found(
    groups: &manager::Groups,
    NewGroup { name, validators, allow }: &NewGroup,
    application: Vec<u8>,
    archive: Option<&Archive>,
) -> Result<(StatusCode, Json<Group>), Problem> {
    let allowed = allow.iter().map(key_of).collect::<Result<_, _>>()?;
    let joined = groups.create(name, *validators, allowed, application, archive).await;
    let joined = joined.map_err(group_problem)?;
    Ok((StatusCode::CREATED, Json(describe(&joined).await)))
}

fn key_of(peer: &PeerId) -> Result<PublicKey, Problem> {
    let wrong = || format!("invalid node id {peer}: not an Ed25519 key");
    public_key(peer).ok_or_else(|| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, wrong()))
}

/// Joins a group by ticket. The node becomes a validator if a slot is free when the group starts
/// (it signs the validator list automatically), or if it is elected later. With `follow`, it never
/// becomes a validator. Joining is idempotent, but a member follows the recoveries in the ticket.
#[utoipa::path(post, path = "/v1/groups/join", request_body = GroupTicket, responses(
    (status = 200, body = Group),
    (status = 409, description = "The node is in too many groups.", body = Problem),
    (status = 422, description = "Not a ticket for a group in this mesh.", body = Problem),
    (status = 507, description = "The change can't be stored.", body = Problem),
))]
async fn join(
    State(api): State<Api>,
    Json(GroupTicket { ticket, follow }): Json<GroupTicket>,
) -> Result<Json<Group>, Problem> {
    let ticket = typed::ticket(&ticket);
    let mut joined = api.groups.accept(&ticket, follow, false).await.map_err(group_problem)?;
    let key = joined.record.key().to_string();
    let started = async {
        while joined.is_starting() {
            tokio::time::sleep(POLL).await;
            let Ok(later) = api.groups.get(&key).await else { break };
            joined = later;
        }
    };
    // After the timeout, the response says what the group is waiting for.
    let _ = tokio::time::timeout(START_TIMEOUT, started).await;
    Ok(Json(describe(&joined).await))
}

/// Returns a ticket for joining the group, with this node's addresses. Once the group has started,
/// the ticket lists the validators and can be used to verify proofs.
#[utoipa::path(get, path = "/v1/groups/{group}/ticket",
    params(("group" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = GroupTicket),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The name is ambiguous.", body = Problem),
    ))]
async fn ticket(
    State(api): State<Api>,
    Path(group): Path<String>,
) -> Result<Json<GroupTicket>, Problem> {
    let ticket = api.groups.ticket(&group).await.map_err(group_problem)?.to_string();
    Ok(Json(GroupTicket { ticket, follow: false }))
}

/// Query parameters of a change that may be refused for safety.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ForceQuery {
    force: bool,
}

/// Leaves a group. The node doesn't rejoin when it restarts. A group that hasn't started can never
/// start if its founder leaves, or if a node leaves before signing the validator list. A validator
/// should be expelled before it leaves. The group's data stays on disk, and rejoining resumes from
/// that data.
#[utoipa::path(delete, path = "/v1/groups/{group}", operation_id = "leaveGroup",
    params(
        ("group" = String, Path, description = "The id, or the name if it is unique."),
        ("force" = Option<bool>, Query,
            description = "Leave even if this node's vote or its old blocks are needed."),
    ),
    responses(
        (status = 204),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The name is ambiguous, or the group needs this node.",
            body = Problem),
        (status = 507, description = "The change can't be stored.", body = Problem),
    ))]
async fn leave(
    State(api): State<Api>,
    Path(group): Path<String>,
    Query(ForceQuery { force }): Query<ForceQuery>,
) -> Result<StatusCode, Problem> {
    api.groups.leave(&group, force).await.map_err(group_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn describe(joined: &GroupEntry) -> Group {
    let validators = match (joined.status().await, joined.genesis(), joined.founding()) {
        (Some(status), ..) => status.validators.len(),
        (None, Some(genesis), _) => genesis.validators.len(),
        (None, None, Some(founding)) => usize::from(founding.draft().validators),
        (None, None, None) => 0,
    };
    let next = joined.failure().map(|why| format!("failed to open the group: {why}"));
    Group {
        id: joined.id().to_string(),
        name: joined.name().to_owned(),
        has_begun: joined.genesis().is_some(),
        is_ledger: joined.kind().id == ReplicationKind::Ledger,
        validators,
        next: next.or_else(|| joined.next_step()),
    }
}

pub fn group_problem(error: GroupsError) -> Problem {
    let status = match &error {
        GroupsError::Missing { .. } => StatusCode::NOT_FOUND,
        GroupsError::Ambiguous { .. }
        | GroupsError::Exists { .. }
        | GroupsError::Reserved { .. }
        | GroupsError::NotRegistry { .. }
        | GroupsError::NotStarted { .. }
        | GroupsError::Needed { .. }
        | GroupsError::LastCopy { .. }
        | GroupsError::Signed(_) => StatusCode::CONFLICT,
        GroupsError::Recovery(RecoveryError::Validators(_)) => StatusCode::UNPROCESSABLE_ENTITY,
        GroupsError::Recovery(RecoveryError::Open(_)) => StatusCode::INTERNAL_SERVER_ERROR,
        GroupsError::Objections(_)
        | GroupsError::OtherHistory(_)
        | GroupsError::NotHalted { .. }
        | GroupsError::Recovery(_) => StatusCode::CONFLICT,
        GroupsError::Failed { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        GroupsError::Archive { .. } => StatusCode::INSUFFICIENT_STORAGE,
        GroupsError::Ticket(_)
        | GroupsError::OwnDraft { .. }
        | GroupsError::UnknownApplication
        | GroupsError::InvalidGenesis(_) => StatusCode::UNPROCESSABLE_ENTITY,
        GroupsError::Founding(error) => match error {
            FoundingError::Full { .. } => StatusCode::CONFLICT,
            FoundingError::Closed(_) | FoundingError::Serve(_) => StatusCode::SERVICE_UNAVAILABLE,
            FoundingError::List => StatusCode::INTERNAL_SERVER_ERROR,
            FoundingError::Log(_) | FoundingError::Write(_) => StatusCode::INSUFFICIENT_STORAGE,
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        },
    };
    Problem::new(status, error_chain(&error))
}

pub(crate) fn submit_problem(error: SubmitError) -> Problem {
    let status = aether_ledger::endpoint::status_of(&error);
    Problem::new(status, error_chain(&error))
}
