//! Routes for a group that has lost its quorum, or a member that has halted or waits for its
//! operator.

use aether_node_api::{
    groups::{
        Group, GroupTicket,
        recovery::{GroupCopy, GroupRecovery, NewGroupRecovery},
    },
    problem::Problem,
};
use aether_node_frame::typed;
use axum::{
    Json,
    extract::{Path, Query, State},
};

use super::{ForceQuery, describe, group_problem, key_of, submit_problem};
use crate::groups::Api;

/// Starts an epoch with new validators after this node's last block, without a quorum. The group
/// keeps its id, state and history; later blocks are lost. Every other member must join with the
/// new ticket.
#[utoipa::path(post, path = "/v1/groups/{group}/recover", operation_id = "recoverGroup",
    params(("group" = String, Path, description = "The id, or the name if it is unique.")),
    request_body = NewGroupRecovery,
    responses(
        (status = 200, body = GroupRecovery),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "There are objections.", body = Problem),
        (status = 422, description = "Invalid validators.", body = Problem),
    ))]
pub(super) async fn recover(
    State(api): State<Api>,
    Path(group): Path<String>,
    Json(new): Json<NewGroupRecovery>,
) -> Result<Json<GroupRecovery>, Problem> {
    let named: Vec<_> = new.validators.iter().map(key_of).collect::<Result<_, _>>()?;
    let entry = api.groups.get(&group).await.map_err(group_problem)?;
    let member = entry.member().map_err(group_problem)?;
    let plan = member.recovery().plan_recovery(api.groups.node(), &named).await;
    let mut plan = plan.map_err(|error| group_problem(error.into()))?;
    let mut recovery = GroupRecovery::from(&plan);
    if new.force {
        plan.objections.clear();
    }
    if !new.dry_run {
        let ticket = api.groups.recover(&entry, plan).await.map_err(group_problem)?;
        recovery.ticket = Some(ticket.to_string());
    }
    Ok(Json(recovery))
}

/// Joins a group like `/v1/groups/join`, but takes longer tickets, and can discard a copy that has
/// blocks which the ticket's history lacks.
#[utoipa::path(post, path = "/v1/groups/accept", operation_id = "acceptGroupTicket",
    params(("force" = Option<bool>, Query, description = "Discard a copy of another history.")),
    request_body = GroupTicket,
    responses(
        (status = 200, body = Group),
        (status = 409, description = "The node's copy is of another history.", body = Problem),
        (status = 422, description = "Not a ticket for a group in this mesh.", body = Problem),
    ))]
pub(super) async fn accept(
    State(api): State<Api>,
    Query(ForceQuery { force }): Query<ForceQuery>,
    Json(GroupTicket { ticket, follow }): Json<GroupTicket>,
) -> Result<Json<Group>, Problem> {
    let ticket = typed::ticket(&ticket);
    let entry = api.groups.accept(&ticket, follow, force).await.map_err(group_problem)?;
    Ok(Json(describe(&entry).await))
}

/// Discards this node's copy of a group, but not its votes, and fetches the other members'.
/// Responds with the copy that the node has to reach before it votes or is ready.
#[utoipa::path(post, path = "/v1/groups/{group}/resync", operation_id = "resyncGroup",
    params(
        ("group" = String, Path, description = "The id, or the name if it is unique."),
        ("force" = Option<bool>, Query, description = "Discard a copy that has not halted."),
    ),
    responses(
        (status = 200, body = GroupCopy),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The member has not halted, or no other has a copy.",
            body = Problem),
    ))]
pub(super) async fn resync(
    State(api): State<Api>,
    Path(group): Path<String>,
    Query(ForceQuery { force }): Query<ForceQuery>,
) -> Result<Json<GroupCopy>, Problem> {
    let entry = api.groups.get(&group).await.map_err(group_problem)?;
    let source = api.groups.resync(&entry, force).await.map_err(group_problem)?;
    Ok(Json(GroupCopy::from(&source)))
}

/// Lets a validator without memory vote, although no other member has vouched for its history. If a
/// later history exists, this can fork the group.
#[utoipa::path(post, path = "/v1/groups/{group}/admit", operation_id = "admitToGroup",
    params(("group" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = Group),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The group hasn't started.", body = Problem),
    ))]
pub(super) async fn admit(
    State(api): State<Api>,
    Path(group): Path<String>,
) -> Result<Json<Group>, Problem> {
    let entry = api.groups.get(&group).await.map_err(group_problem)?;
    entry.member().map_err(group_problem)?.admit().await.map_err(submit_problem)?;
    Ok(Json(describe(&entry).await))
}

/// Confirms that this node's clock is right after a large jump. Block time never goes back.
#[utoipa::path(post, path = "/v1/groups/{group}/clock", operation_id = "confirmGroupTime",
    params(("group" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = Group),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The group hasn't started.", body = Problem),
    ))]
pub(super) async fn confirm_time(
    State(api): State<Api>,
    Path(group): Path<String>,
) -> Result<Json<Group>, Problem> {
    let entry = api.groups.get(&group).await.map_err(group_problem)?;
    let member = entry.member().map_err(group_problem)?;
    member.recovery().confirm_time().await.map_err(submit_problem)?;
    Ok(Json(describe(&entry).await))
}
