//! Routes for membership of a private or closed mesh.

mod private;

use aether_mesh::{
    AccessError,
    access::{Member, Membership, Revocation, RevocationError, wall_now},
    identity::peer_id,
};
use aether_node_api::{
    access::{Revoked, Roll, RollMember, Token},
    errors,
    problem::Problem,
};
use aether_node_frame::{
    server::{Routes, Tag},
    typed,
};
use axum::{Json, extract::State, http::StatusCode};
use utoipa_axum::routes;

use super::Api;

const TAG: Tag = Tag::new("access", "Membership of a private or closed mesh.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(roll))
        .admin(routes!(revoke))
        .admin(routes!(accept))
        .reader(routes!(private::show))
        .admin(routes!(private::invite))
        .admin(routes!(private::close))
        .admin(routes!(private::rekey))
}

/// Lists the members of the closed mesh that this node has seen, and the revocations. Empty for an
/// open mesh.
#[utoipa::path(get, path = "/v1/access", responses((status = 200, body = Roll)))]
async fn roll(State(api): State<Api>) -> Json<Roll> {
    let member = |member: Member| RollMember {
        peer: peer_id(&member.pass.peer),
        role: member.pass.role.to_string(),
        expires: member.pass.expires.as_secs(),
        invite: member.pass.origin.as_ref().map(peer_id),
        first_seen: member.first.as_secs(),
        last_seen: member.last.as_secs(),
    };
    let own = api.node().id();
    let met = api.node().members_met().into_iter().map(member);
    let revoked = api.node().revocations();
    let revoked =
        revoked.iter().map(|one| Revoked { id: peer_id(&one.key()), at: one.at().as_secs() });
    Json(Roll { members: met.filter(|one| one.peer != own).collect(), revoked: revoked.collect() })
}

/// Applies a revocation. A mesh revocation, signed by an admin, takes effect here and spreads to
/// peers. An API token revocation, signed by `aether api revoke`, applies to this node only.
#[utoipa::path(post, path = "/v1/access/revocations",
    operation_id = "revokeAccess", request_body = Token, responses(
    (status = 202,
        description = "In effect on this node; a mesh revocation also spreads to the others."),
    (status = 409, description = "The mesh is open.", body = Problem),
    (status = 422, description = "Not a revocation for this mesh or API.", body = Problem),
    (status = 500, description = "The revocation can't be stored.", body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn revoke(
    State(api): State<Api>,
    Json(Token { token }): Json<Token>,
) -> Result<StatusCode, Problem> {
    let revocation = Revocation::parse(&typed::ticket(&token)).map_err(unprocessable)?;
    let tokens = api.tokens();
    match revocation.verify(tokens.genesis()) {
        Err(RevocationError::OtherMesh) => {
            api.node().revoke(revocation).await.map_err(problem)?;
        }
        Err(error) => return Err(unprocessable(error)),
        Ok(()) => {
            let stored = move || tokens.revoke(revocation, wall_now());
            let stored = aether_task::spawn_blocking(stored).await;
            stored
                .map_err(|_| internal_error("the task that stores the revocation failed"))?
                .map_err(|error| internal_error(errors::error_chain(&error)))?;
        }
    }
    Ok(StatusCode::ACCEPTED)
}

/// Renews this node's access with a membership that an admin signed for it.
#[utoipa::path(post, path = "/v1/access/membership",
    operation_id = "renewAccess", request_body = Token, responses(
    (status = 202, description = "The membership is stored and presented from now on."),
    (status = 409, description = "The mesh is open.", body = Problem),
    (status = 422, description = "Not a membership for this node.", body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn accept(
    State(api): State<Api>,
    Json(Token { token }): Json<Token>,
) -> Result<StatusCode, Problem> {
    let membership = Membership::parse(&typed::ticket(&token)).map_err(unprocessable)?;
    api.node().hold(membership.capability).await.map_err(problem)?;
    Ok(StatusCode::ACCEPTED)
}

fn internal_error(detail: impl ToString) -> Problem {
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
}

fn unprocessable(error: impl ToString) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error)
}

fn problem(error: AccessError) -> Problem {
    match error {
        AccessError::Closed(closed) => closed.into(),
        AccessError::Open => Problem::new(StatusCode::CONFLICT, error),
        AccessError::NotDurable => Problem::new(StatusCode::SERVICE_UNAVAILABLE, error),
        error => unprocessable(error),
    }
}
