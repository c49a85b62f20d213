//! The route by which validators vote for new rules.

use aether_ledger::{CallError, Ledger};
use aether_node_api::{ledgers::lists::LedgerRules, problem::Problem};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use super::{lists, mempool_of};
use crate::{
    groups::{group_problem, submit_problem, with_deadline},
    ledgers::Api,
};

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct VoteQuery {
    /// How long to wait for the validators: 10 by default.
    deadline_seconds: Option<f64>,
    /// Has no effect. The commands of release 0.1.2 send it.
    #[expect(dead_code, reason = "an unknown parameter would be refused")]
    force: Option<bool>,
}

/// Casts this node's vote for a version of the rules, on a ledger without a governor. The version
/// begins once a quorum of the validators has voted for it. Upgrade all members first.
#[utoipa::path(post, path = "/v1/ledgers/{ledger}/rules/{version}/vote",
    operation_id = "voteForLedgerRules",
    params(
        ("ledger" = String, Path, description = "The ledger's id, or its name."),
        ("version" = u32, Path, description = "The version of the rules."),
        VoteQuery,
    ),
    responses(
        (status = 200, description = "The rules after the vote.", body = LedgerRules),
        (status = 404, description = "No such ledger.", body = Problem),
        (status = 422, description = "The vote was rejected.", body = Problem),
        (status = 504, description = "No block was finalized in time.", body = Problem),
    ))]
pub(super) async fn vote(
    State(api): State<Api>,
    Path((ledger, version)): Path<(String, u32)>,
    Query(VoteQuery { deadline_seconds, .. }): Query<VoteQuery>,
) -> Result<Json<LedgerRules>, Problem> {
    let joined = api.groups.get(&ledger).await.map_err(group_problem)?;
    let group = mempool_of(&joined)?.group();
    let key = api.node().secret_key().clone();
    let voting = async { Ok(Ledger::vote_for_rules(group, &key, version).await) };
    match with_deadline(deadline_seconds, voting).await? {
        Ok(_) => lists::rules(State(api), Path(ledger)).await,
        Err(CallError::Group(error)) => Err(submit_problem(error)),
        Err(error) => Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error)),
    }
}
