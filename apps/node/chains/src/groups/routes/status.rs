//! Routes for a group's status and health. They also answer at a member that has halted.

use aether_consensus::{Offence, Status, SubmitError};
use aether_light::Validators;
use aether_mesh::identity::peer_id;
use aether_node_api::{
    groups::{GroupAgreed, GroupLiar, GroupStatus},
    problem::Problem,
    replication::ReplicaHealth,
};
use aether_node_frame::replication::{Replicated as _, Subject};
use aether_registry::query;
use axum::{
    Json,
    extract::{Path, State},
};

use super::{describe, group_problem, submit_problem};
use crate::groups::{Api, GroupEntry};

/// Returns the health of a group, ledger or chain on this node, from what its members have
/// reported. Waits for no other node.
#[utoipa::path(get, path = "/v1/groups/{group}/health", operation_id = "getGroupHealth",
    params(("group" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = ReplicaHealth),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "The name is ambiguous.", body = Problem),
    ))]
pub(super) async fn health(
    State(api): State<Api>,
    Path(group): Path<String>,
) -> Result<Json<ReplicaHealth>, Problem> {
    let joined = api.groups.get(&group).await.map_err(group_problem)?;
    Ok(Json(joined.describe(Subject::new(joined.cluster(), api.node())).await))
}

/// Returns a group's status on this node.
#[utoipa::path(get, path = "/v1/groups/{group}",
    params(("group" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = GroupStatus),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "Ambiguous name, or the node has left.", body = Problem),
    ))]
pub(super) async fn status(
    State(api): State<Api>,
    Path(group): Path<String>,
) -> Result<Json<GroupStatus>, Problem> {
    let joined = api.groups.get(&group).await.map_err(group_problem)?;
    let agreed = match joined.status().await {
        Some(status) => Some(agreed(&joined, &status).await?),
        None => None,
    };
    Ok(Json(GroupStatus { group: describe(&joined).await, agreed }))
}

async fn agreed(joined: &GroupEntry, status: &Status) -> Result<GroupAgreed, Problem> {
    let (version, is_restoring) = match joined.registry() {
        Ok(group) => {
            let known = group.query_local(|machine, view| {
                (machine.version(view), machine.next_part(view).is_some())
            });
            or_default_if_halted(known.await)?
        }
        Err(_) => (0, false),
    };
    let liars = offenders(joined).await?;
    let progress = joined.progress().await;
    let is_silent = progress.halt.is_some()
        || progress.is_disputed
        || progress.is_abstaining
        || progress.is_unadmitted
        || progress.is_waiting_for_disk;
    let peer = |place: u16| status.validators.get(place).map(|validator| peer_id(&validator.key));
    Ok(GroupAgreed {
        height: status.height,
        block: status.block.to_string(),
        root: status.root.to_string(),
        version,
        is_restoring,
        epoch: status.epoch,
        view: status.view,
        leader: peer(status.leader).expect("the leader is in the validator set"),
        is_validator: status.place.is_some(),
        is_voting: status.is_voting && !is_silent,
        linked: status.linked.iter().filter_map(|place| peer(*place)).collect(),
        followers: status.followers,
        waiting: status.waiting,
        snapshot: status.checkpoint,
        begins_after: status.begins_after,
        liars,
    })
}

/// Returns what was read from a member's state, or the default if the member refuses all reads.
pub(super) fn or_default_if_halted<T: Default>(read: Result<T, SubmitError>) -> Result<T, Problem> {
    match read {
        Err(SubmitError::Halted { .. } | SubmitError::Unadmitted) => Ok(T::default()),
        read => read.map_err(submit_problem),
    }
}

/// Returns the validators that have signed conflicting votes, by the blocks or by this member's
/// own evidence. A registry's own record comes first, since snapshots keep it whole.
pub(super) async fn offenders(joined: &GroupEntry) -> Result<Vec<GroupLiar>, Problem> {
    let mut liars = Vec::new();
    if let Ok(group) = joined.registry() {
        let recorded = group.query_local(|_, view| query::offenders(view)).await;
        for query::Offender { key, epoch, view, height, .. } in or_default_if_halted(recorded)? {
            liars.push(GroupLiar { peer: peer_id(&key), epoch, view, height });
        }
    }
    let mut epochs = Vec::from_iter(joined.genesis().map(|genesis| genesis.validators.clone()));
    let member = joined.member().map_err(group_problem)?;
    let offences = member.offences().await.map_err(submit_problem)?;
    if !offences.is_empty() {
        let handovers = member.handovers().await;
        epochs.extend(or_default_if_halted(handovers)?.into_iter().map(|handover| handover.next));
    }
    for new in offences.iter().filter_map(|offence| named(offence, &epochs)) {
        if !liars.iter().any(|known| known.peer == new.peer && known.epoch == new.epoch) {
            liars.push(new);
        }
    }
    Ok(liars)
}

/// Looks up an offender's index in the validators of the epoch of its offence.
pub fn named(offence: &Offence, epochs: &[Validators]) -> Option<GroupLiar> {
    let validator = epochs.get(usize::try_from(offence.epoch).ok()?)?.get(offence.index)?;
    Some(GroupLiar {
        peer: peer_id(&validator.key),
        epoch: offence.epoch,
        view: offence.view.unwrap_or(0),
        height: offence.height.unwrap_or(0),
    })
}
