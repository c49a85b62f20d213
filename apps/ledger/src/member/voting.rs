//! A member's votes: on the rules, and on the validators.

use std::{fmt, time::Duration};

use aether_consensus::{
    SubmitError, Validator,
    proto::ballots::{BallotError, Motion},
};
use aether_core::PublicKey;
use tokio::time::sleep;

use super::{Member, error::MemberError};
use crate::{
    error::CallError,
    ledger::{Application, Ledger},
    refused::Refused,
};

/// The pause before a vote for rules is repeated.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3);
/// The pause before a ballot is cast again in the next epoch.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Whether a request that has failed like this can succeed later, with no change to this member.
pub(crate) const fn is_temporary(error: &SubmitError) -> bool {
    use SubmitError::{Behind, Busy, Expired, ReplyLost, Unadmitted, UnknownGroup};
    matches!(error, Behind | Busy | Expired | ReplyLost | Unadmitted | UnknownGroup { .. })
}

fn refused(reason: impl fmt::Display) -> MemberError {
    MemberError::Vote { reason: reason.to_string() }
}

impl<A: Application> Member<A> {
    /// Votes for the program's [newest rules](Application::RULES), and waits until they are in
    /// force. That takes the votes of a quorum, and has no timeout. The vote is repeated every
    /// three seconds, because a member that restarts forgets open votes. If the rules are in force
    /// already, any member returns at once.
    ///
    /// **Consistency.** Every call that begins after the return runs under those rules or later
    /// ones, at any member. Cancelling doesn't withdraw the vote.
    ///
    /// # Errors
    /// The ledger has a governor, this member is no validator, the
    /// [migration](Application::migrate) fails when it is tried, or the member stopped.
    pub async fn vote_for_rules(&self) -> Result<(), MemberError> {
        loop {
            match self.vote_once().await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                // A member refuses a vote that the decision has just overtaken.
                Err(CallError::Group(error))
                    if is_temporary(&error) || matches!(error, SubmitError::Refused { .. }) =>
                {
                    tracing::warn!(%error, "failed to vote for the rules: trying again");
                }
                Err(CallError::Group(error)) => return Err(error.into()),
                Err(error) => return Err(refused(error)),
            }
            sleep(REPEAT_INTERVAL).await;
        }
    }

    async fn vote_once(&self) -> Result<bool, CallError<A::Error>> {
        // This also catches up, so that a new validator knows of its seat.
        if Ledger::query(self.group(), |ledger, view| ledger.rules(view).0).await? >= A::RULES {
            return Ok(true);
        }
        Ledger::vote_for_rules(self.group(), self.node().secret_key(), A::RULES).await
    }

    /// Casts this validator's ballot for a follower to become a validator. That happens once a
    /// quorum has voted for it, and the follower [consents](Self::become_validator).
    ///
    /// **Consistency.** On return, the ballot is final and survives restarts, or the follower is
    /// elected already. A validator has one ballot, so this withdraws its vote for another change.
    ///
    /// # Errors
    /// This member is no validator, the change would halt the ledger, validators are chosen by
    /// stake, or no quorum answered in time.
    pub async fn elect(&self, key: PublicKey) -> Result<(), MemberError> {
        self.cast(Motion { leaves: None, comes: Some(Validator { key, stake: 1 }) }).await
    }

    /// Casts this validator's ballot for a validator to lose its seat, which happens once a quorum
    /// has voted for it. That member then goes on as a follower.
    ///
    /// **Consistency.** On return, the ballot is final, or the key is no validator's. It replaces
    /// this validator's earlier ballot.
    ///
    /// # Errors
    /// As for [`elect`](Self::elect), but a staked validator can be expelled in the
    /// [second edition](Ledger::is_second_edition).
    pub async fn expel(&self, key: PublicKey) -> Result<(), MemberError> {
        self.cast(Motion { leaves: Some(key), comes: None }).await
    }

    /// Waits, without a timeout, until this member is a validator. Meanwhile it consents whenever
    /// it is [nominated](Self::elect).
    ///
    /// **Consistency.** On return, this member has the block that gives it its seat.
    ///
    /// # Errors
    /// No quorum answered in time, or the member stopped.
    pub async fn become_validator(&self) -> Result<(), MemberError> {
        Ok(self.group().become_validator().await?)
    }

    async fn cast(&self, motion: Motion) -> Result<(), MemberError> {
        use BallotError::{Again, Decided, Epoch, Leaver, Older, Same};
        loop {
            // A member that has just started is linked to nobody, and would refuse every change.
            self.group().query(|_, _| ()).await?;
            match self.group().vote(motion).await? {
                Ok(_) | Err(Refused::Undecided | Refused::Ballot(Again | Same | Leaver)) => {
                    return Ok(());
                }
                Err(Refused::Ballot(Decided | Epoch { .. } | Older)) => {}
                Err(error) => return Err(refused(error)),
            }
            sleep(RETRY_DELAY).await;
        }
    }
}
