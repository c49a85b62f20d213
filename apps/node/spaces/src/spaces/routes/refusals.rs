//! Tells the client of any route in a space why this node may no longer write there.

use std::collections::BTreeMap;

use aether_crdt::{ProblemKind, Role, Spaces};
use aether_node_api::problem::Problem;
use aether_node_frame::server::Routes;
use axum::{
    extract::{Path, Request, State, rejection::PathRejection},
    http::StatusCode,
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
};

/// Gives the node's expulsion or demotion as the reason of each 403 of these routes' handlers.
pub(crate) fn explained(routes: Routes, spaces: &Spaces) -> Routes {
    routes.map(|router| router.route_layer(middleware::from_fn_with_state(spaces.clone(), explain)))
}

async fn explain(
    State(spaces): State<Spaces>,
    names: Result<Path<BTreeMap<String, String>>, PathRejection>,
    request: Request,
    next: Next,
) -> Response {
    let space = names.ok().and_then(|Path(mut names)| names.remove("space"));
    let response = next.run(request).await;
    let reason = match space {
        Some(space) if response.status() == StatusCode::FORBIDDEN => loss(&spaces, &space).await,
        _ => None,
    };
    let Some(reason) = reason else { return response };
    Problem::new(StatusCode::FORBIDDEN, format!("no write access: {reason}")).into_response()
}

/// Says how the node has lost the right to write, if it has.
async fn loss(spaces: &Spaces, space: &str) -> Option<String> {
    let space = spaces.get(space).await.ok()?;
    let standing = space.standing().await.ok().filter(|now| now.role < Some(Role::Writer))?;
    let mut problems = standing.problems.into_iter();
    let is_loss = |kind| matches!(kind, ProblemKind::Expelled | ProblemKind::Demoted);
    Some(problems.find(|problem| is_loss(problem.kind))?.message)
}
