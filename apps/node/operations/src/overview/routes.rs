//! Routes for the view of the whole mesh.

use aether_node_api::{
    overview::{Gathered, Overview},
    problem::Problem,
};
use aether_node_frame::server::{Routes, Tag, parse_peer};
use axum::{
    Json,
    extract::{Query, State},
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use serde::Deserialize;
use utoipa_axum::routes;

use super::{Api, allowed};

pub(super) const TAG: Tag = Tag::new("overview", "The whole mesh, as gathered from its nodes.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG).reader(routes!(overview)).reader(routes!(gather))
}

/// Returns the mesh's problems, nodes, links and recent events.
///
/// Answers from the nodes' last reports, and asks them for new ones. Needs no majority and no peer.
/// Waits only for a live node whose report is missing or stale, and about a second at most.
#[utoipa::path(get, path = "/v1/overview", operation_id = "getOverview", responses(
    (status = 200, body = Overview),
    (status = 503, description = "The node is stopping.", body = Problem),
))]
async fn overview(State(api): State<Api>) -> Result<Response, Problem> {
    Ok(Json(&*api.gatherer.overview().await?).into_response())
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
struct Wanted {
    /// A route that shows a node's state, with its query.
    #[param(example = "/v1/queues?stale=true")]
    path: String,
    /// Ask only the node with this peer id.
    node: Option<String>,
}

/// Returns each node's answer to one of the routes that show its state.
///
/// The answers are from different moments, and are reused for 1.5 seconds. Waits about a second at
/// most; ask again for those that are `pending`.
#[utoipa::path(get, path = "/v1/overview/gather", operation_id = "gatherRoute", params(Wanted),
    responses(
        (status = 200, body = Vec<Gathered>),
        (status = 404, description = "The node is not listed in the overview.", body = Problem),
        (status = 422, description = "The path can't be gathered.", body = Problem),
        (status = 503, description = "The node is stopping.", body = Problem),
    ),
)]
async fn gather(
    State(api): State<Api>,
    Query(Wanted { path, node }): Query<Wanted>,
) -> Result<Json<Vec<Gathered>>, Problem> {
    allowed::check(&path)?;
    let only = node.as_deref().map(parse_peer).transpose()?;
    let gathered = api.gatherer.gather(&path, only).await?;
    if let Some(peer) = only.filter(|_| gathered.is_empty()) {
        let why = format!("no node {peer}: /v1/overview lists the nodes");
        return Err(Problem::new(StatusCode::NOT_FOUND, why));
    }
    Ok(Json(gathered))
}
