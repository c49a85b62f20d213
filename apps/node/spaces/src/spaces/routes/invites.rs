//! Routes for the invites that this node has made to a space.

use std::time::Duration;

use aether_crdt::{Invite, Role};
use aether_node_api::{
    problem::Problem,
    spaces::{NewSpaceInvite, SpaceInvite, SpaceRole},
};
use aether_node_frame::typed;
use axum::{
    Json,
    extract::{Path, State},
    http::StatusCode,
};

use super::{open, refusals::people_problem};
use crate::spaces::Api;

const DEFAULT_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// Lists this node's invites to a space that are neither used nor expired, without their links.
#[utoipa::path(get, path = "/v1/spaces/{space}/invites",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    responses((status = 200, body = Vec<SpaceInvite>)))]
pub(super) async fn invites(
    State(api): State<Api>,
    Path(space): Path<String>,
) -> Result<Json<Vec<SpaceInvite>>, Problem> {
    Ok(Json(open(&api.spaces, &space).await?.invites().into_iter().map(describe).collect()))
}

/// Durably makes a link that grants a role to the first node that joins with it. This node must be
/// running at that time.
#[utoipa::path(post, path = "/v1/spaces/{space}/invites", operation_id = "createSpaceInvite",
    params(("space" = String, Path, description = "The id, or the name if it is unique.")),
    request_body = NewSpaceInvite,
    responses(
        (status = 201, body = SpaceInvite),
        (status = 403, description = "This node may not grant the role.", body = Problem),
    ))]
pub(super) async fn invite(
    State(api): State<Api>,
    Path(space): Path<String>,
    Json(new): Json<NewSpaceInvite>,
) -> Result<(StatusCode, Json<SpaceInvite>), Problem> {
    let lifetime = new.expires_in_seconds.map_or(DEFAULT_LIFETIME, Duration::from_secs);
    if lifetime.is_zero() || lifetime > Invite::MAX_LIFETIME {
        let detail = format!("invalid expiry in {lifetime:?}: expected 1 second to 366 days");
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail));
    }
    let role = match new.role {
        SpaceRole::Reader => Role::Reader,
        SpaceRole::Writer => Role::Writer,
        SpaceRole::Admin => Role::Admin,
    };
    let space = open(&api.spaces, &space).await?;
    let (link, invite) = space.invite(role, lifetime).await.map_err(people_problem)?;
    Ok((StatusCode::CREATED, Json(SpaceInvite { link: Some(link), ..describe(invite) })))
}

/// Durably revokes an invite that hasn't been used.
#[utoipa::path(delete, path = "/v1/spaces/{space}/invites/{invite}",
    params(
        ("space" = String, Path, description = "The id, or the name if it is unique."),
        ("invite" = String, Path, description = "The invite's id."),
    ),
    responses((status = 204)))]
pub(super) async fn uninvite(
    State(api): State<Api>,
    Path((space, invite)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    open(&api.spaces, &space)
        .await?
        .revoke_invite(&typed::hex_id(&invite))
        .await
        .map_err(people_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

fn describe(invite: Invite) -> SpaceInvite {
    let expires = humantime::format_rfc3339_seconds(invite.expires).to_string();
    SpaceInvite {
        id: invite.id,
        role: invite.role.to_string(),
        expires,
        is_standing: invite.is_standing,
        link: None,
    }
}
