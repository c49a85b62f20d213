//! A member's side of validator elections. Each ballot is submitted as a command.

use std::time::Duration;

use aether_light::GroupId;
use aether_mesh::{Node, identity::peer_id};

use super::{handle::Group, links};
use crate::{
    elections::proto::ballots::{Ballot, BallotError, Election, Motion},
    error::SubmitError,
    execution::machine::{Context, State, StateMachine},
    participants::Participants,
};

/// The interval at which a candidate checks for its nomination.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a new validator may take to show that it has joined the group.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A state machine whose validators elect their successors.
///
/// Add a command that carries a ballot, and pass it to [`count_ballot`](Self::count_ballot) in
/// [`apply`](StateMachine::apply). Validators then call [`Group::vote`], and a candidate calls
/// [`Group::become_validator`].
pub trait Elective: StateMachine {
    /// The key of the row that stores the election. The application must not write it.
    const ELECTION_ROW: &'static [u8];

    /// Wraps an encoded ballot in a command.
    fn ballot_command(ballot: Vec<u8>) -> Self::Command;

    /// Counts a ballot signed for [`group`](State::group), and changes the validator set if a
    /// motion passes.
    ///
    /// # Errors
    /// The ballot is rejected, and the state unchanged.
    fn count_ballot(
        group: GroupId,
        context: &Context<'_>,
        ballot: &[u8],
        state: &mut State<'_>,
    ) -> Result<(), BallotError> {
        let mut election = decode_election(state.get(Self::ELECTION_ROW));
        let current = (context.epoch, state.validators());
        let elected = election.cast(&group, current, Ballot::decode(ballot)?)?;
        state.put(Self::ELECTION_ROW, election.encode());
        if let Some(validators) = elected {
            state.set_validators(validators);
        }
        Ok(())
    }
}

fn decode_election(row: Option<Vec<u8>>) -> Election {
    row.and_then(|row| Election::decode(&row).ok()).unwrap_or_default()
}

impl<S: StateMachine> Group<S> {
    /// Checks that a quorum would be running after a change of the validator set. Use it for
    /// changes that the new validator doesn't have to consent to, such as those driven by stake.
    /// Unlike [`Status::check_motion`](crate::Status::check_motion), this contacts the new
    /// validator. `node` is the node that the group was opened on.
    ///
    /// # Errors
    /// The group would halt, or the member stopped.
    pub async fn check_change(&self, node: &Node, motion: &Motion) -> Result<(), SubmitError> {
        let status = self.status().await?;
        let is_new =
            |key: &_| status.validators.index(key).is_none() && *key != self.member.key.public();
        let newcomer = motion.comes.map(|it| it.key).filter(is_new);
        let checked = status.check_quorum(motion, newcomer);
        let (Err(_), Some(newcomer)) = (&checked, newcomer) else { return checked };
        let channel = links::channel(&self.member.link_id);
        let participants = Participants::new(node, self.id().as_hash());
        let probe = participants.open(peer_id(&newcomer), &channel);
        match tokio::time::timeout(PROBE_TIMEOUT, probe).await {
            Ok(Ok(_)) => status.check_motion(motion),
            _ => checked,
        }
    }
}

impl<S: Elective> Group<S> {
    /// Returns the ballots on the next validator set, from this member's current state.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn election(&self) -> Result<Election, SubmitError> {
        let mut election =
            self.query_local(|_, view| decode_election(view.get(S::ELECTION_ROW))).await?;
        election.expire(self.status().await?.epoch);
        Ok(election)
    }

    /// Casts this node's ballot for a motion, and returns the state machine's reply. A node has one
    /// ballot, so this withdraws its vote for [another motion](Election::motion_of).
    ///
    /// # Errors
    /// The motion [would halt the group](crate::Status::check_motion), or submitting fails.
    pub async fn vote(&self, motion: Motion) -> Result<S::Reply, SubmitError> {
        let status = self.status().await?;
        status.check_motion(&motion)?;
        let earlier = self.election().await?.motion_of(&self.member.key.public());
        if let Some(earlier) = earlier.filter(|earlier| *earlier != motion) {
            tracing::warn!(group = %self.id(), ?earlier,
                "replacing this node's earlier vote: cast it again after this election");
        }
        self.cast(status.epoch, motion).await
    }

    /// Consents to this node's nomination as a validator. Returns `None` if no nomination is
    /// pending.
    ///
    /// # Errors
    /// Submitting fails.
    pub async fn consent(&self) -> Result<Option<S::Reply>, SubmitError> {
        let status = self.status().await?;
        match self.election().await?.asks(&self.member.key.public(), &status.validators) {
            Some(motion) => self.cast(status.epoch, motion).await.map(Some),
            None => Ok(None),
        }
    }

    /// Waits until this node is a validator, consenting whenever it is nominated.
    ///
    /// # Errors
    /// Submitting fails.
    pub async fn become_validator(&self) -> Result<(), SubmitError> {
        while self.status().await?.place.is_none() {
            self.consent().await?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn cast(&self, epoch: u64, motion: Motion) -> Result<S::Reply, SubmitError> {
        let number = self.election().await?.number(&self.member.key.public());
        let ballot = Ballot::new(&self.id(), (epoch, number), motion, &self.member.key);
        Ok(self.submit(&S::ballot_command(ballot.encode())).await?.reply)
    }
}
