//! The route for votes on a chain's settings.

use aether_consensus::SubmitError;
use aether_evm::{Address, Chain, ChainError, Decision, Governance, OpenVote, U256, Voted};
use aether_mesh::identity::peer_id;
use aether_node_api::{
    evm::{ChainGovernance, ChainProposal, ChainUpgrade, ChainVote, ChainVoteOutcome, ChainVoted},
    problem::Problem,
};
use axum::{
    Json,
    extract::{Path, Query, State},
};
use serde::Deserialize;

use super::invalid;
use crate::{
    evm::{
        Api,
        listener::{find, rpc_of},
    },
    groups::with_deadline,
};

#[derive(Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct VoteQuery {
    /// How long to wait until the vote is final.
    deadline_seconds: Option<f64>,
}

/// Casts or withdraws this validator's vote for a list of decisions. They are carried out together
/// once validators with a quorum of the stake have voted for the same list within 7 days.
#[utoipa::path(post, path = "/v1/chains/{chain}/votes", operation_id = "voteInChain",
    request_body = ChainVote,
    params(
        ("chain" = String, Path, description = "The id, or the name if it is unique."),
        VoteQuery,
    ),
    responses(
        (status = 200, body = ChainVoted),
        (status = 422, description = "A decision is invalid, or the vote doesn't count.",
            body = Problem),
        (status = 504, description = "The validators didn't agree in time.", body = Problem),
    ))]
pub(super) async fn vote(
    State(api): State<Api>,
    Path(chain): Path<String>,
    Query(VoteQuery { deadline_seconds }): Query<VoteQuery>,
    Json(request): Json<ChainVote>,
) -> Result<Json<ChainVoted>, Problem> {
    let decisions = parse(&request.decisions)?;
    let rpc = rpc_of(&find(&api.groups, &chain).await?)?;
    let voting = Box::pin(cast(&api, rpc.chain(), &decisions, request.withdraw));
    let voted = with_deadline(deadline_seconds, async {
        match voting.await {
            Err(ChainError::Member(SubmitError::Refused { reason })) => Ok(Err(invalid(reason))),
            Err(ChainError::Member(error)) => Err(error),
            other => Ok(other.map_err(invalid)),
        }
    });
    voted.await?.map(Json)
}

async fn cast(
    api: &Api,
    chain: &Chain,
    decisions: &[Decision],
    is_withdrawal: bool,
) -> Result<ChainVoted, ChainError> {
    let key = api.node().secret_key();
    let (outcome, proposal) = if is_withdrawal {
        chain.withdraw_vote(key, decisions).await?;
        (ChainVoteOutcome::Withdrawn, None)
    } else {
        match chain.vote(key, decisions).await? {
            Voted::Open(open) => (ChainVoteOutcome::Open, Some(proposal(&open))),
            Voted::Passed => (ChainVoteOutcome::Passed, None),
            _ => (ChainVoteOutcome::Needless, None),
        }
    };
    let governance = describe(&chain.governance().await?, &chain.open_votes().await?);
    Ok(ChainVoted { outcome, proposal, governance })
}

pub(super) fn parse(decisions: &[String]) -> Result<Vec<Decision>, Problem> {
    decisions.iter().map(|text| text.parse::<Decision>().map_err(invalid)).collect()
}

fn proposal(open: &OpenVote) -> ChainProposal {
    ChainProposal {
        decisions: open.decisions.iter().map(Decision::to_string).collect(),
        voters: open.voters.iter().map(|key| peer_id(key).to_string()).collect(),
        stake: open.stake,
        quorum: open.quorum,
    }
}

pub(super) fn describe(decided: &Governance, votes: &[OpenVote]) -> ChainGovernance {
    let upgrade = |(rules, block): (U256, U256)| ChainUpgrade {
        rules: rules.saturating_to(),
        block: block.saturating_to(),
    };
    let settings = &decided.settings;
    ChainGovernance {
        rules: settings.rules,
        upgrade: decided.upgrade.map(upgrade),
        transaction_gas: settings.transaction_gas,
        contract_size: settings.contract_size,
        fee_recipient: settings.fee_recipient.as_ref().map(Address::to_string),
        restricts_senders: settings.restricts_senders,
        senders: decided.senders.iter().map(Address::to_string).collect(),
        restricts_deployers: settings.restricts_deployers,
        deployers: decided.deployers.iter().map(Address::to_string).collect(),
        votes: votes.iter().map(proposal).collect(),
    }
}
