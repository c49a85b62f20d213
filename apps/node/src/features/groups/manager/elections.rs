//! This node's part in validator elections.
//!
//! In a registry group, each ballot is a command. In a ledger, members tally the ballots, and any
//! that sees a quorum for one motion submits them together: see [`tell_ballots`].

use std::sync::Arc;

use aether_consensus::{
    Group, Status, SubmitError,
    proto::{
        ballots::{Ballot, BallotError, Election, Motion},
        block::Block,
    },
};
use aether_ledger::{
    Ledger, Refused as Unmoved, tell_ballots, tokens::Tokens, told_ballots, transactions,
};
use futures::future::join_all;

use super::{
    Groups,
    entry::{GroupEntry, Member},
    error::GroupsError,
};
use crate::errors::error_chain;

/// The maximum number of blocks scanned for ballots when a ledger is opened.
const MAX_SCANNED: u64 = 10_000;

/// The reason a ballot was received but not counted.
pub(crate) type Rejection = String;

impl Groups {
    /// Casts this node's ballot for a change of the validator set.
    pub(crate) async fn vote(
        &self,
        entry: &GroupEntry,
        motion: Motion,
    ) -> Result<Result<(), Rejection>, SubmitError> {
        match &entry.member {
            Member::Ledger(ledger) => {
                let status = ledger.group().status().await?;
                status.check_motion(&motion)?;
                self.cast_in_ledger(ledger.group(), &status, Some(motion)).await
            }
            Member::Registry(group) => {
                let cast = group.vote(motion).await?.map(drop);
                Ok(cast.map_err(|refused| refused.to_string()))
            }
            Member::Waiting | Member::Failed(_) => Err(SubmitError::Closed),
        }
    }

    /// Submits the tallied ballots to a ledger, with this node's ballot if it is new.
    async fn cast_in_ledger(
        &self,
        group: &Group<Ledger<Tokens>>,
        status: &Status,
        motion: Option<Motion>,
    ) -> Result<Result<(), Rejection>, SubmitError> {
        let (key, id) = (self.0.node.secret_key().clone(), group.id());
        let (epoch, validators) = (status.epoch, status.validators.clone());
        let ballots = group.query_local(move |ledger, view| {
            let mut election = ledger.election(view, epoch);
            if let Some(motion) = motion {
                let number = election.number(&key.public());
                let ballot = Ballot::new(&id, (epoch, number), motion, &key);
                match election.note(&id, (epoch, &validators), ballot) {
                    // Resend everything, for members that have joined since.
                    Ok(()) | Err(BallotError::Again) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(election.telling(&validators))
        });
        let ballots = match ballots.await? {
            Ok(ballots) => ballots,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let transaction = tell_ballots(&id, &ballots, self.0.node.secret_key());
        let transaction =
            transaction.map_err(|error| SubmitError::Refused { reason: error.to_string() })?;
        Ok(match group.submit(&transaction).await?.reply {
            Ok(_) | Err(Unmoved::Undecided) => Ok(()),
            Err(refused) => Err(refused.to_string()),
        })
    }

    /// Consents to this node's nominations, unless it joined as a follower, and submits decided
    /// elections that nobody has submitted yet.
    pub(super) async fn drive_elections(&self) {
        let all = self.list().await;
        let tasks = all.iter().map(|entry| async move {
            let agreed = match &entry.member {
                Member::Registry(group) if entry.record.wants_vote => {
                    let reply = group.consent().await;
                    reply.map(|it| it.transpose().map(drop).map_err(|refused| refused.to_string()))
                }
                Member::Ledger(ledger) => {
                    self.consent_in_ledger(ledger.group(), entry.record.wants_vote).await
                }
                _ => return,
            };
            match agreed {
                Ok(Ok(())) => {}
                Ok(Err(refused)) => {
                    tracing::debug!(refused, "consent to become a validator was rejected")
                }
                Err(error) => {
                    tracing::debug!(
                        error = error_chain(&error),
                        "failed to consent to become a validator"
                    )
                }
            }
        });
        join_all(tasks).await;
    }

    async fn consent_in_ledger(
        &self,
        group: &Group<Ledger<Tokens>>,
        wants_vote: bool,
    ) -> Result<Result<(), Rejection>, SubmitError> {
        let (me, status) = (self.me(), group.status().await?);
        if !group.query_local(|ledger, _| ledger.has_noted()).await? {
            replay_ballots(group, &status).await?;
        }
        let validators = status.validators.clone();
        let known = group.query_local(move |ledger, view| {
            let election = ledger.election(view, status.epoch);
            let asks = election.asks(&me, &validators).filter(|_| wants_vote);
            (asks, status.place.is_some() && !election.deciding(&validators).is_empty())
        });
        match known.await? {
            (None, false) => Ok(Ok(())),
            (asks, _) => self.cast_in_ledger(group, &group.status().await?, asks).await,
        }
    }

    /// Returns the state of the election for a group's next epoch.
    pub(crate) async fn election(
        &self,
        entry: &GroupEntry,
        epoch: u64,
    ) -> Result<Result<Election, SubmitError>, GroupsError> {
        Ok(match &entry.member {
            Member::Ledger(ledger) => {
                ledger.group().query_local(move |ledger, view| ledger.election(view, epoch)).await
            }
            _ => entry.group()?.election().await,
        })
    }
}

/// Rebuilds the tally from a ledger's latest blocks, which were applied before the node restarted.
async fn replay_ballots(group: &Group<Ledger<Tokens>>, status: &Status) -> Result<(), SubmitError> {
    let (epoch, height) = (status.epoch, status.height);
    let after = height.saturating_sub(MAX_SCANNED).max(status.begins_after);
    let (mut blocks, mut at, mut ballots) = (group.subscribe(after), after, Vec::new());
    while at < height {
        let Some(block): Option<Arc<Block>> = blocks.next().await else { break };
        at = block.header().height;
        if block.header().epoch == epoch {
            ballots.extend(transactions(&block).filter_map(|it| told_ballots(&it)).flatten());
        }
    }
    let validators = status.validators.clone();
    group.query_local(move |ledger, view| ledger.note(view, (epoch, &validators), &ballots)).await
}
