//! The route for the last hour. `/metrics` is among the node's health routes.

use aether_node_api::metrics::MetricsHistory;
use aether_node_frame::server::{Routes, Tag};
use axum::{
    Json,
    extract::{Query, State},
};
use serde::Deserialize;
use utoipa_axum::routes;

use super::Api;

const TAG: Tag = Tag::new("metrics", "The last hour of the node's metrics.");

pub(super) fn table() -> Routes {
    Routes::new(&TAG).reader(routes!(history))
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
struct Since {
    /// Return only samples after this time, in seconds since 1970.
    #[serde(default)]
    since: u64,
}

/// Returns the last hour of this node's main metrics, with rates already derived. Reads only this
/// node's memory.
#[utoipa::path(get, path = "/v1/metrics/history", operation_id = "getMetricsHistory",
    params(Since), responses((status = 200, body = MetricsHistory)))]
async fn history(State(api): State<Api>, Query(query): Query<Since>) -> Json<MetricsHistory> {
    Json(api.history.borrow().since(query.since))
}
