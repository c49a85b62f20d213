//! Routes for a private mesh.

use aether_mesh::private_mesh::SecretError;
use aether_node_api::{
    access::{JoinLine, PrivateMesh},
    errors,
    problem::Problem,
};
use axum::{Json, extract::State, http::StatusCode};

use crate::access::Api;

/// Says whom this node's private mesh admits without its current secret, and which outsiders are
/// connected.
#[utoipa::path(get, path = "/v1/mesh", operation_id = "privateMesh", responses(
    (status = 200, body = PrivateMesh),
    (status = 409, description = "The mesh is open or closed.", body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
pub(super) async fn show(State(api): State<Api>) -> Result<Json<PrivateMesh>, Problem> {
    let node = api.node();
    let name = node.config().genesis.name().to_owned();
    let status = node.private_status().ok_or_else(|| problem(SecretError::NotPrivate { name }))?;
    let connected = node.status().await?.connections.into_iter().map(|connection| connection.peer);
    let streams = node.stream_protocols().await?;
    let (shared_streams, member_streams) = streams.keys().cloned().partition(|name| streams[name]);
    Ok(Json(PrivateMesh {
        member_streams,
        shared_streams,
        kept: status.kept,
        accepts_previous_secret: status.accepts_previous,
        lacking_secret: status.lacking_secret,
        outsiders: connected.filter(|peer| node.is_outsider(peer)).collect(),
    }))
}

/// Makes a line by which one machine joins this private mesh.
#[utoipa::path(post, path = "/v1/mesh/lines", operation_id = "inviteMachine", responses(
    (status = 200, body = JoinLine),
    (status = 409, description = "The mesh isn't private, or has no address.", body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
pub(super) async fn invite(State(api): State<Api>) -> Result<Json<JoinLine>, Problem> {
    Ok(Json(JoinLine { line: api.node().invite().await.map_err(problem)? }))
}

/// Makes this node admit only peers that know its current secret. Durable when it answers.
#[utoipa::path(post, path = "/v1/mesh/close", operation_id = "closeMesh", responses(
    (status = 204, description = "All other peers are outsiders now."),
    (status = 409, description = "The mesh is open or closed.", body = Problem),
    (status = 500, description = "The change can't be stored.", body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
pub(super) async fn close(State(api): State<Api>) -> Result<StatusCode, Problem> {
    api.node().close_mesh().await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Replaces the secret on this machine. Durable when it answers. Every other machine must join
/// again.
#[utoipa::path(post, path = "/v1/mesh/rekey", operation_id = "rekeyMesh", responses(
    (status = 204, description = "The old secret admits nobody here."),
    (status = 409, description = "The mesh isn't private, or is a cluster's.", body = Problem),
    (status = 500, description = "The secret can't be stored.", body = Problem),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
pub(super) async fn rekey(State(api): State<Api>) -> Result<StatusCode, Problem> {
    api.node().rekey().await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

fn problem(error: SecretError) -> Problem {
    match error {
        SecretError::Closed(closed) => closed.into(),
        SecretError::NotPrivate { .. } | SecretError::Given | SecretError::NoAddress => {
            Problem::new(StatusCode::CONFLICT, error)
        }
        error => super::internal_error(errors::error_chain(&error)),
    }
}
