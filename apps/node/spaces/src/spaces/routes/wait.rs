//! Waiting until other nodes hold this node's writes.

use std::time::Duration;

use aether_crdt::{Space, SyncError};
use aether_mesh::identity::peer_id;
use aether_node_api::{errors::error_chain, problem::Problem};
use axum::{
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use super::{open, open_problem};
use crate::spaces::{Api, standing};

/// The time that even the shortest wait gets, to find out that there is nothing to wait for.
const MIN_WAIT: Duration = Duration::from_millis(250);
const MAX_WAIT: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct WaitQuery {
    nodes: usize,
    timeout_seconds: f64,
}

impl Default for WaitQuery {
    fn default() -> Self {
        Self { nodes: 1, timeout_seconds: 30.0 }
    }
}

/// Responds once other nodes durably hold all that this node has written in a space so far, and
/// its attachments. A wait counts as one of the node's open streams.
#[utoipa::path(get, path = "/v1/spaces/{space}/wait", operation_id = "waitForSpace",
    params(
        ("space" = String, Path, description = "The id, or the name if it is unique."),
        ("nodes" = Option<usize>, Query, description = "How many other nodes; 1 by default."),
        ("timeout_seconds" = Option<f64>, Query,
            description = "How long to wait: 30 by default, 86,400 at most."),
    ),
    responses(
        (status = 204),
        (status = 403, description = "This node was expelled.", body = Problem),
        (status = 409,
            description = "A removal voided the writes, the space is closed, or its name is \
                ambiguous.", body = Problem),
        (status = 422, description = "Invalid timeout.", body = Problem),
        (status = 503, description = "Too many open streams, or shutting down.", body = Problem),
        (status = 504, description = "Too few nodes hold the writes so far.", body = Problem),
        (status = 507, description = "The writes couldn't be stored.", body = Problem),
    ))]
pub(super) async fn wait(
    State(api): State<Api>,
    Path(space): Path<String>,
    Query(WaitQuery { nodes, timeout_seconds }): Query<WaitQuery>,
) -> Result<StatusCode, Problem> {
    let timeout = Duration::try_from_secs_f64(timeout_seconds).ok();
    let timeout = timeout.filter(|timeout| *timeout <= MAX_WAIT).ok_or_else(|| {
        let limit = MAX_WAIT.as_secs();
        let detail = format!("invalid timeout of {timeout_seconds} seconds: expected 0 to {limit}");
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, detail)
    })?;
    let _permit = api.stream_permit()?;
    let space = open(&api.spaces, &space).await?;
    let mut awaited = "writes";
    let synced = async {
        space.synced_to(nodes).await.map_err(sync_problem)?;
        awaited = "attachments";
        space
            .attachments()
            .synced(nodes)
            .await
            .map_err(|error| Problem::conflict(error_chain(&error)))
    };
    let mut shutdown = api.shutdown();
    let outcome = tokio::select! {
        outcome = tokio::time::timeout(timeout.max(MIN_WAIT), synced) => outcome,
        () = shutdown.wait() => return Err(Problem::busy("the node is shutting down")),
    };
    if let Ok(synced) = outcome {
        return synced.map(|()| StatusCode::NO_CONTENT);
    }
    let whom = if nodes == 1 { "another node".to_owned() } else { format!("{nodes} other nodes") };
    let why = obstacles(&space, nodes).await?;
    let detail = format!("this node's {awaited} haven't reached {whom} within {timeout:?}: {why}");
    Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, detail))
}

/// Says what may have kept a wait from ending.
async fn obstacles(space: &Space, nodes: usize) -> Result<String, Problem> {
    let problems = standing::read(space).await.map_err(open_problem)?.problems;
    let mut all: Vec<_> = problems.into_iter().map(|problem| problem.message).collect();
    let peers = space.sync_state().await.map_err(open_problem)?.peers;
    let readers = peers.iter().filter(|peer| peer.may_read).count();
    if readers < nodes {
        all.push(format!(
            "it is connected to {readers} of the space's members, so start another, \
             or see `aether doctor` if enough are running"
        ));
    }
    let people = space.people().await.map_err(open_problem)?;
    for keeper in people.iter().filter(|one| one.is_keeper) {
        if peers.iter().all(|peer| peer_id(&peer.key) != keeper.peer) {
            let name = keeper.name.clone().unwrap_or_else(|| keeper.peer.to_string());
            all.push(format!("the keeper {name} is not connected"));
        }
    }
    if all.is_empty() && people.iter().any(|one| one.is_keeper) {
        all.push("wait longer, or see `aether doctor` on the keeper, which may be full".to_owned());
    } else if all.is_empty() {
        all.push("wait longer, or see `aether space show` on the other members".to_owned());
    }
    Ok(all.join("; "))
}

fn sync_problem(error: SyncError) -> Problem {
    let status = match error {
        SyncError::Closed => StatusCode::SERVICE_UNAVAILABLE,
        SyncError::Expelled => StatusCode::FORBIDDEN,
        SyncError::Unwritten => StatusCode::INSUFFICIENT_STORAGE,
        _ => StatusCode::CONFLICT,
    };
    Problem::new(status, error_chain(&error))
}
