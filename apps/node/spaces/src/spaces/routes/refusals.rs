//! Tells the client of any route in a space why this node may not write or read there.

use std::collections::BTreeMap;

use aether_crdt::{PeopleError, ProblemKind, Role, Spaces};
use aether_node_api::{errors::error_chain, problem::Problem};
use aether_node_frame::server::Routes;
use axum::{
    extract::{Path, Request, State, rejection::PathRejection},
    http::StatusCode,
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
};

use super::{open_problem, write_problem};

/// Gives the node's expulsion or demotion as the reason of each 403 of these routes' handlers. In a
/// private space, it also says that what isn't found may only be encrypted.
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
    let part = request.uri().path().split('/').nth(4);
    let is_content = matches!(part, Some("attachments" | "documents" | "maps"));

    let response = next.run(request).await;
    if is_content
        && response.status() == StatusCode::NOT_FOUND
        && let Some(space) = &space
        && let Some(reason) = blindness(&spaces, space).await
    {
        return Problem::new(StatusCode::NOT_FOUND, format!("not found, but {reason}"))
            .into_response();
    }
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
    let is_loss =
        |kind| matches!(kind, ProblemKind::Expelled | ProblemKind::Demoted | ProblemKind::Keeper);
    Some(problems.find(|problem| is_loss(problem.kind))?.message)
}

/// Says why the node can't read all of a space, if it can't.
async fn blindness(spaces: &Spaces, space: &str) -> Option<String> {
    let space = spaces.get(space).await.ok().filter(|space| space.genesis().is_private())?;
    let mut problems = space.standing().await.ok()?.problems.into_iter();
    Some(
        problems
            .find(|of| {
                matches!(of.kind, ProblemKind::Keeper | ProblemKind::Locked | ProblemKind::NoRole)
            })?
            .message,
    )
}

pub fn people_problem(error: PeopleError) -> Problem {
    use PeopleError as Error;
    let status = match error {
        Error::Open(error) => return open_problem(error),
        Error::Write(failed) => return write_problem(failed.into()),
        Error::NoPerson | Error::NotFound(_) | Error::UnknownPerson => StatusCode::NOT_FOUND,
        Error::OtherWords(_) | Error::Refused(_) | Error::Removed | Error::Role(_) => {
            StatusCode::FORBIDDEN
        }
        Error::Taken(_) | Error::NotSynced(_) | Error::TooMany(_) | Error::OpenSpace => {
            StatusCode::CONFLICT
        }
        Error::Unreachable(_) | Error::CreatorAway(_) => StatusCode::GATEWAY_TIMEOUT,
        Error::Disk(_) => StatusCode::INSUFFICIENT_STORAGE,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    Problem::new(status, error_chain(&error))
}
