//! Member administration: checking health, changing members, and transferring leadership.

use std::time::Duration;

use aether_core::PublicKey;
use aether_mesh::identity::peer_id;

use super::{RaftGroup, starting::MAX_VOTERS};
use crate::{
    error::SubmitError,
    raft::{
        health::Health,
        host::GroupRequest,
        proto::{Change, Input},
        published::Status,
        survey,
    },
};

/// The retry interval for membership changes and leadership transfers.
const REPEAT: Duration = Duration::from_millis(100);

impl<S> RaftGroup<S> {
    /// Asks every member for its status. Needs no majority, and works after this member has
    /// stopped. A node that doesn't answer delays the result by two seconds.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn health(&self) -> Result<Health, SubmitError> {
        self.health_without(None).await
    }

    async fn health_without(&self, skipped: Option<PublicKey>) -> Result<Health, SubmitError> {
        let membership = self.opened.published.borrow().status.membership.clone();
        let peers = membership.members().map(|id| id.node).collect();
        let group = std::slice::from_ref(&*self.opened.group);
        let health = survey::health_of(&self.node, group, peers, skipped).await;
        health.ok().and_then(|mut health| health.pop()).ok_or(SubmitError::Closed)
    }

    /// Waits until this member is ready: it has finished joining, a majority has confirmed its
    /// leader, and it has applied all entries committed before the call. Fails immediately if the
    /// member knows no leader or is still joining, or if too many voters have full disks.
    ///
    /// # Errors
    /// The member is not ready, or has stopped.
    pub async fn ready(&self) -> Result<(), SubmitError> {
        let status = self.status()?;
        if status.leader.is_none()
            || !status.has_joined()
            || self.opened.published.borrow().lacks_room
        {
            return Err(SubmitError::Expired);
        }
        self.call(GroupRequest::Read).await
    }

    /// Removes a node, which may be this one, and waits until the removal is committed. If the node
    /// is a voter, a learner replaces it; a healthy voter is removed only once that learner has
    /// caught up. A removed node deletes its copy of the group.
    ///
    /// # Errors
    /// The node is the last member, or too few voters are up to keep a majority without it.
    pub async fn remove(&self, node: &PublicKey) -> Result<(), SubmitError> {
        self.snapshot().await?;
        let find =
            |status: &Status| status.membership.members().find(|it| it.node == *node).copied();
        let status = self.status()?;
        if status.membership.members().all(|id| id.node == *node) {
            return Err(SubmitError::Refused {
                reason: "cannot remove the group's last member".to_owned(),
            });
        }
        if status.membership.voters.iter().any(|id| id.node == *node) {
            check_removal(&self.health_without(Some(*node)).await?, node)?;
        }
        match self.change(|status| find(status).map(|id| request(Change::Remove(id)))).await {
            Err(SubmitError::Removed) if *node == status.me.node => Ok(()),
            result => result,
        }
    }

    /// Transfers leadership to a voter, and waits until this member sees that voter as the leader.
    ///
    /// # Errors
    /// The node is not a voter, or did not take over in time.
    pub async fn transfer_leadership(&self, node: &PublicKey) -> Result<(), SubmitError> {
        self.snapshot().await?;
        let voter = self.status()?.membership.voters.iter().find(|id| id.node == *node).copied();
        let voter = voter.ok_or_else(|| SubmitError::Refused {
            reason: "the target node is not a voter".into(),
        })?;
        self.change(|it| (it.leader != Some(voter)).then(|| request(Change::Transfer(voter)))).await
    }

    /// Sets the number of voters that the group is to have, and waits until that is committed.
    /// Learners then become voters as they catch up. Only the leader can do this.
    ///
    /// # Errors
    /// This member isn't the leader, the number is above 9 or below that of the present voters, or
    /// the group has no majority.
    pub async fn set_voters(&self, voters: u8) -> Result<(), SubmitError> {
        self.snapshot().await?;
        let status = self.status()?;
        let present = status.membership.voters.len();
        let refusal = match status.leader {
            _ if !(1..=MAX_VOTERS).contains(&voters) => {
                Some(format!("invalid number of voters: {voters}, expected 1 to {MAX_VOTERS}"))
            }
            _ if usize::from(voters) < present => Some(format!(
                "{voters} voters are fewer than the present {present}: remove members first"
            )),
            Some(leader) if leader != status.me && status.membership.target != voters => {
                let leader = peer_id(&leader.node);
                Some(format!("only the leader changes the number of voters: ask {leader}"))
            }
            _ => None,
        };
        if let Some(reason) = refusal {
            return Err(SubmitError::Refused { reason });
        }
        let next = |status: &Status| {
            (status.membership.target != voters).then_some(GroupRequest::SetTarget(voters))
        };
        self.change(next).await
    }

    /// Repeatedly requests the change that `next` derives from the status, until `next` returns
    /// `None`.
    async fn change(
        &self,
        next: impl Fn(&Status) -> Option<GroupRequest>,
    ) -> Result<(), SubmitError> {
        let repeat = async {
            let mut status = self.status()?;
            while let Some(change) = next(&status) {
                self.send(change).await?;
                let is_step = |it: &Status| {
                    (it.leader, &it.membership) != (status.leader, &status.membership)
                };
                let _ = tokio::time::timeout(REPEAT, self.wait_for(is_step)).await;
                status = self.status()?;
            }
            Ok(())
        };
        tokio::time::timeout(self.timeout, repeat).await.unwrap_or(Err(SubmitError::Expired))
    }
}

fn request(change: Change) -> GroupRequest {
    GroupRequest::Input(Box::new(Input::Change(change)))
}

/// Refuses a removal that would halt the group.
fn check_removal(health: &Health, node: &PublicKey) -> Result<(), SubmitError> {
    if health.may_remove(node) {
        return Ok(());
    }
    let absent = health.voters().filter(|voter| !voter.state.is_up() && voter.id.node != *node);
    let absent: Vec<String> = absent.map(|voter| peer_id(&voter.id.node).to_string()).collect();
    let reason = format!(
        "removing {} would leave too few voters up; first bring back or remove {}",
        peer_id(node),
        absent.join(" and ")
    );
    Err(SubmitError::Refused { reason })
}
