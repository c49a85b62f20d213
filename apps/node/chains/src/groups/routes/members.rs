//! Routes for a group's validators and elections.

use aether_consensus::{
    SubmitError,
    proto::{
        ballots::{Election, Motion},
        founding::Founding,
    },
};
use aether_core::PublicKey;
use aether_light::{Validator, Validators};
use aether_mesh::identity::peer_id;
use aether_node_api::{
    groups::{GroupMember, GroupMembers, GroupMotion, GroupSupport},
    problem::Problem,
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};

use super::{
    group_problem,
    items::{WriteQuery, with_deadline},
    key_of,
    status::{offenders, or_default_if_halted},
    submit_problem,
};
use crate::groups::{Api, GroupEntry};

/// Lists a group's validators (or its applicants, before it starts) and the proposed changes to the
/// validator set.
#[utoipa::path(get, path = "/v1/groups/{group}/members",
    params(("group" = String, Path, description = "The id, or the name if it is unique.")),
    responses(
        (status = 200, body = GroupMembers),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409, description = "Ambiguous name, or the node has left.", body = Problem),
    ))]
pub(super) async fn members(
    State(api): State<Api>,
    Path(group): Path<String>,
) -> Result<Json<GroupMembers>, Problem> {
    let joined = api.groups.get(&group).await.map_err(group_problem)?;
    list_members(&api, &joined).await.map(Json)
}

/// Casts this node's vote for a change to the validator set. The change takes effect once
/// validators with a quorum of the stake have voted for it in the same epoch, and the incoming
/// validator has consented. Only a validator's latest vote counts. Responds with the members once
/// the vote is final.
#[utoipa::path(post, path = "/v1/groups/{group}/vote", operation_id = "voteInGroup",
    params(
        ("group" = String, Path, description = "The id, or the name if it is unique."),
        ("deadline_seconds" = Option<f64>, Query, description = "10 by default, a day at most."),
    ),
    request_body = GroupMotion,
    responses(
        (status = 200, body = GroupMembers),
        (status = 404, description = "Not found.", body = Problem),
        (status = 409,
            description = "The group hasn't started or its name is ambiguous; or the vote doesn't \
                count, for example because this node isn't a validator.", body = Problem),
        (status = 422, description = "Invalid peer id, or no quorum would be online.",
            body = Problem),
        (status = 504, description = "No quorum agreed in time.", body = Problem),
    ))]
pub(super) async fn vote(
    State(api): State<Api>,
    Path(group): Path<String>,
    Query(WriteQuery { deadline_seconds }): Query<WriteQuery>,
    Json(GroupMotion { elect, stake, expel }): Json<GroupMotion>,
) -> Result<Json<GroupMembers>, Problem> {
    let comes = elect.as_ref().map(key_of).transpose()?.map(|key| Validator { key, stake });
    let motion = Motion { comes, leaves: expel.as_ref().map(key_of).transpose()? };
    let joined = api.groups.get(&group).await.map_err(group_problem)?;
    let voting = joined.member().map_err(group_problem)?.vote(motion);
    let voted = with_deadline(deadline_seconds, voting).await?;
    voted.map_err(|uncounted| Problem::new(StatusCode::CONFLICT, uncounted))?;
    list_members(&api, &joined).await.map(Json)
}

async fn list_members(api: &Api, joined: &GroupEntry) -> Result<GroupMembers, Problem> {
    let me = api.groups.me();
    if let (None, Some(founding)) = (joined.genesis(), joined.founding()) {
        return Ok(founding_members(founding, &me));
    }
    let running = joined.member().map_err(group_problem)?;
    let status = joined.status().await.ok_or(SubmitError::Closed).map_err(submit_problem)?;
    let election = or_default_if_halted(running.election(status.epoch).await)?;
    let offenders = offenders(joined).await?;
    let validators = &status.validators;
    let members = (0_u16..).zip(validators.iter()).map(|(place, Validator { key, stake })| {
        let has_lied = offenders.iter().any(|offender| offender.peer == peer_id(key));
        GroupMember {
            stake: *stake,
            since: election.since(key),
            has_signed: true,
            is_linked: status.linked.contains(&place),
            has_lied,
            ..member(key, &me)
        }
    });
    let motions = election.motions();
    let motions = motions.iter().map(|motion| support(motion, &election, validators));
    Ok(GroupMembers {
        epoch: status.epoch,
        members: members.collect(),
        quorum: validators.quorum(),
        motions: motions.collect(),
        is_decided: election.is_decided(status.epoch),
    })
}

fn founding_members(founding: &Founding, me: &PublicKey) -> GroupMembers {
    let members = founding.joined();
    let members = members
        .map(|key| GroupMember { has_signed: founding.has_signed(&key), ..member(&key, me) });
    GroupMembers {
        epoch: 0,
        members: members.collect(),
        // Founding a group requires a signature from every validator.
        quorum: founding.draft().validators.into(),
        motions: Vec::new(),
        is_decided: false,
    }
}

fn member(key: &PublicKey, me: &PublicKey) -> GroupMember {
    GroupMember {
        peer: peer_id(key),
        is_self: key == me,
        stake: 1,
        since: 0,
        has_signed: false,
        is_linked: false,
        has_lied: false,
    }
}

fn support(motion: &Motion, election: &Election, validators: &Validators) -> GroupSupport {
    GroupSupport {
        motion: motion.into(),
        voters: election.voters(motion, validators).map(|voter| peer_id(&voter.key)).collect(),
        stake: election.stake(motion, validators),
        has_agreed: election.has_agreed(motion, validators),
    }
}
