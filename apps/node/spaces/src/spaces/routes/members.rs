//! Routes for the members of a space and their roles.

use aether_crdt::{ChangeAccessError, Mode, Participant, Role, WriteError};
use aether_node_api::{
    problem::Problem,
    spaces::{
        SpaceGrant, SpaceGuest, SpaceMember, SpaceMembers, SpaceParticipant, SpacePeople, SpaceRole,
    },
};
use aether_node_frame::server::parse_peer;
use axum::{
    Json,
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
};

use super::{open, open_as, open_problem, write_problem};
use crate::spaces::Api;

/// Lists a space's members: the nodes that were granted a role. A space with open access may have
/// none.
#[utoipa::path(get, path = "/v1/spaces/{space}/members",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = SpaceMembers),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The name is ambiguous.", body = Problem),
    ))]
pub(super) async fn members(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<Json<SpaceMembers>, Problem> {
    let members = open(&api.spaces, &space).await?.members().await.map_err(open_problem)?;
    let described = members.iter().filter_map(|member| {
        let role = match member.role {
            Role::Reader => SpaceRole::Reader,
            Role::Writer => SpaceRole::Writer,
            Role::Admin => SpaceRole::Admin,
            // Owners aren't nodes.
            Role::Owner => return None,
        };
        Some(SpaceMember { peer: member.peer(), role })
    });
    Ok(Json(SpaceMembers { members: described.collect() }))
}

/// Lists a space's people with their devices, its other members, and its keepers. Expelled people
/// and devices are listed too, so that the authors of earlier changes can be named.
#[utoipa::path(get, path = "/v1/spaces/{space}/people", operation_id = "listSpacePeople",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses((status = 200, body = SpacePeople)))]
pub(super) async fn people(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<Json<SpacePeople>, Problem> {
    let space = open(&api.spaces, &space).await?;
    let access = access_of(&space);
    let people = space.people().await.map_err(open_problem)?.into_iter().map(participant).collect();
    Ok(Json(SpacePeople { access: access.to_owned(), people }))
}

pub(crate) fn participant(one: Participant) -> SpaceParticipant {
    SpaceParticipant {
        peer: one.peer,
        role: one.is_keeper.then(|| "keeper".to_owned()).or(one.role.map(|role| role.to_string())),
        person: one.person.as_ref().map(|person| person.id),
        person_name: one.person.map(|person| person.name).filter(|name| !name.is_empty()),
        name: one.name,
    }
}

/// Durably grants a node a role in a space. This node must be the space's owner, or an admin if the
/// role is writer or lower.
#[utoipa::path(put, path = "/v1/spaces/{space}/members/{peer}",
    params(
        ("space" = String, Path, description = "The id, or the name if it is unique."),
        ("peer" = String, Path, description = "The id of the node or person."),
        ("Aether-Words" = Option<String>, Header, description = "The owner's recovery words."),
    ),
    request_body = SpaceGrant,
    responses(
        (status = 204),
        (status = 403, description = "This node may not grant the role.", body = Problem),
        (status = 404, description = "No such space.", body = Problem),
        (status = 409, description = "The name is ambiguous.", body = Problem),
        (status = 422, description = "Invalid peer id.", body = Problem),
    ))]
pub(super) async fn grant(
    State(api): State<Api>,
    Path((space, peer)): Path<(String, String)>,
    headers: HeaderMap,
    Json(role): Json<SpaceGrant>,
) -> Result<StatusCode, Problem> {
    let space = open_as(&api, &space, &headers).await?;
    let peer = parse_peer(&peer)?;
    let granted = match role {
        SpaceGrant::Reader => space.grant(&peer, Role::Reader).await,
        SpaceGrant::Writer => space.grant(&peer, Role::Writer).await,
        SpaceGrant::Admin => space.grant(&peer, Role::Admin).await,
        _ => space.grant_keeper(&peer).await,
    };
    granted.map_err(access_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Durably removes a member from a space. The member's entries that this node already holds remain
/// valid; any others never take effect.
#[utoipa::path(delete, path = "/v1/spaces/{space}/members/{peer}",
    params(
        ("space" = String, Path, description = "The id, or the name if it is unique."),
        ("peer" = String, Path, description = "The id of the node or person."),
        ("Aether-Words" = Option<String>, Header, description = "The owner's recovery words."),
    ),
    responses(
        (status = 204),
        (status = 403, description = "This node may not remove the member.", body = Problem),
        (status = 404, description = "No such space.", body = Problem),
        (status = 409, description = "Ambiguous name, or the space is open.", body = Problem),
        (status = 422, description = "Invalid peer id.", body = Problem),
    ))]
pub(super) async fn expel(
    State(api): State<Api>,
    Path((space, peer)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<StatusCode, Problem> {
    let space = open_as(&api, &space, &headers).await?;
    let peer = parse_peer(&peer)?;
    space.remove(&peer).await.map_err(access_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns the name of a space's access mode.
pub fn access_of(space: &aether_crdt::Space) -> &'static str {
    match space.genesis().mode() {
        Mode::Open => "open",
        Mode::Readable => "readable",
        Mode::Private => "private",
        _ => "granted",
    }
}

pub fn access_problem(error: ChangeAccessError) -> Problem {
    match error {
        ChangeAccessError::Write(failed) => write_problem(WriteError::Failed(failed)),
        ChangeAccessError::OpenSpace => Problem::conflict(error.to_string()),
        error => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error.to_string()),
    }
}

/// Lists the visitors of apps who use a space through its members' nodes, as those have named them.
#[utoipa::path(get, path = "/v1/spaces/{space}/guests",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses((status = 200, body = Vec<SpaceGuest>)))]
pub(super) async fn guests(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<Json<Vec<SpaceGuest>>, Problem> {
    let space = open(&api.spaces, &space).await?;
    let mut guests = Vec::new();
    for node in space.members().await.map_err(open_problem)?.iter().map(aether_crdt::Member::peer) {
        for (name, role) in crate::rosters::read(&space, node).await {
            guests.push(SpaceGuest { node, name, role: role.to_string() });
        }
    }
    Ok(Json(guests))
}
