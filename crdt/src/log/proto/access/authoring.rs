//! Creating access operations from the current state.

use aether_core::PublicKey;

use super::{Access, FeedStatus, Full, MAX_PRIVATE_MEMBERS, Void, capacity::reference_count};
use crate::log::proto::{
    entry::{AccessError, AccessOp, Authority, FeedPin, MAX_OVER, MAX_PINS},
    id::FeedId,
    space::{Mode, Role},
};

/// The reason an author can't change a member's access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The author isn't authorized to write this feed.
    #[error("the author's feed is not authorized")]
    Void(#[from] Void),
    /// The author was removed, so new entries in the feed have no effect.
    #[error("the author was removed from the space")]
    Removed,
    /// The author writes this feed with neither the owner nor the admin role.
    #[error("a {rank} is not allowed to change access")]
    Rank {
        /// The feed's rank.
        rank: Role,
    },
    /// The role to grant, or the member to remove, ranks too high for the author.
    #[error("an {rank} is not allowed to grant or revoke the {role} role")]
    Above {
        /// The author's rank.
        rank: Role,
        /// The requested role, or the member's current role.
        role: Role,
    },
    /// The member is an owner, or would become one. Owners are fixed when the space is created.
    #[error("the owners of a space cannot be changed")]
    Owner,
    /// The member has the role, or a higher one: to lower it, remove the member first.
    #[error("the member already has the {role} role")]
    Has {
        /// The member's current role.
        role: Role,
    },
    /// No valid grant names the member.
    #[error("member not found: it has not been granted a role")]
    Unknown,
    /// The member was removed, and no removal is pending.
    #[error("the member was already removed")]
    AlreadyRemoved,
    /// The member has more removals than one grant can override, and needs a new key.
    #[error(
        "the member has more than 16 removals, too many for a grant to override: it needs a new \
         key"
    )]
    TooManyRemovals,
    /// The list of entries that the removal should preserve is invalid.
    #[error("invalid list of entries for the removal to preserve")]
    Pins(#[from] AccessError),
    /// The space has no capacity for more access operations.
    #[error("limit reached")]
    Full(#[from] Full),
    /// The member is a keeper already.
    #[error("the member is already a keeper")]
    Keeper,
    /// Nothing can be encrypted for the member's key.
    #[error("invalid member key: use the id that the member's node reports")]
    Key,
    /// A private space has as many members as it can have.
    #[error("the private space has {MAX_PRIVATE_MEMBERS} members, which is the limit: expel one")]
    TooManyMembers,
}

impl Access {
    /// Creates an operation that grants a member a role, to be written to an existing or new feed.
    /// The grant overrides every removal that currently denies the member that role.
    ///
    /// # Errors
    /// The operation would have no effect, so none is created.
    pub fn grant(
        &self,
        feed: FeedId,
        authority: Authority,
        member: PublicKey,
        role: Role,
    ) -> Result<AccessOp, ChangeError> {
        self.admission(feed, authority, member, Some(role), None)
    }

    /// Like [`grant`](Self::grant), also for a keeper, which has no role, and for a person's node.
    pub(crate) fn admission(
        &self,
        feed: FeedId,
        authority: Authority,
        member: PublicKey,
        given: Option<Role>,
        person: Option<PublicKey>,
    ) -> Result<AccessOp, ChangeError> {
        let role = given.unwrap_or(Role::Reader);
        let rank = self.authoring_rank(feed, authority)?;
        if self.genesis().is_owner(&member) || role == Role::Owner {
            return Err(ChangeError::Owner);
        }
        if role >= rank {
            return Err(ChangeError::Above { rank, role });
        }
        if self.genesis().is_private() {
            self.check_private_grant(member, given, person)?;
        } else if let Some(role) = self.role_of(&member).filter(|has| *has >= role) {
            return Err(ChangeError::Has { role });
        }
        let removals = self.removals(member, role).take(MAX_OVER + 1).map(|id| id.hash);
        let mut over: Vec<_> = removals.collect();
        if over.len() > MAX_OVER {
            return Err(ChangeError::TooManyRemovals);
        }
        over.sort_unstable();
        let change = match (given, person) {
            (Some(role), None) => AccessOp::Grant { member, role, over },
            (role, person) => AccessOp::Admit { member, role, person, over },
        };
        self.check_capacity(feed, authority, &change)?;
        Ok(change)
    }

    fn check_private_grant(
        &self,
        member: PublicKey,
        role: Option<Role>,
        person: Option<PublicKey>,
    ) -> Result<(), ChangeError> {
        let alike = self.grants(&member).filter(|grant| person.is_none() || grant.person == person);
        match alike.map(|grant| grant.role).max().filter(|has| *has >= role) {
            Some(Some(role)) => Err(ChangeError::Has { role }),
            Some(None) => Err(ChangeError::Keeper),
            None if member.check().is_err() => Err(ChangeError::Key),
            None if self.has_grant(&member) || self.members().count() < MAX_PRIVATE_MEMBERS => {
                Ok(())
            }
            None => Err(ChangeError::TooManyMembers),
        }
    }

    /// Creates the operations that remove a member, to be written in order as consecutive entries
    /// of an existing or new feed. `tips` are the last entries to preserve in the member's feeds:
    /// the latest that the author has, and several for a forked feed. Any other entry that isn't an
    /// ancestor of a tip is permanently invalid, even if the author hasn't seen it.
    ///
    /// The removal takes effect on the author's replica immediately if that replica has all entries
    /// up to the tips and [reports them](Self::hold).
    ///
    /// # Errors
    /// The operation would have no effect, so none is created. While an earlier removal is still
    /// waiting for the entries that it preserves, the member can be removed again, with tips that
    /// exist.
    pub fn removal(
        &self,
        feed: FeedId,
        authority: Authority,
        member: PublicKey,
        tips: impl IntoIterator<Item = FeedPin>,
    ) -> Result<Vec<AccessOp>, ChangeError> {
        let rank = self.authoring_rank(feed, authority)?;
        if self.genesis().is_owner(&member) {
            return Err(ChangeError::Owner);
        }
        let is_granted = self.ops_about(member).any(|(_, op)| matches!(op, AccessOp::Grant { .. }));
        if !is_granted && self.genesis().mode() != Mode::Open {
            return Err(ChangeError::Unknown);
        }
        match self.granted_role(&member) {
            Some(role) if role >= rank => return Err(ChangeError::Above { rank, role }),
            Some(_) => {}
            None => {
                let stands = self.removals(member, Role::Reader).next().is_none();
                if !stands && self.pending(&member).is_empty() {
                    return Err(ChangeError::AlreadyRemoved);
                }
            }
        }
        let mut pins: Vec<FeedPin> = tips.into_iter().collect();
        pins.sort_unstable();
        pins.dedup();
        let parts = pins.len().div_ceil(MAX_PINS).max(1);
        let change = |part: usize| {
            let pins = pins.iter().skip(part * MAX_PINS).take(MAX_PINS).copied().collect();
            AccessOp::Remove { member, pins, more: part + 1 < parts }
        };
        let changes: Vec<AccessOp> = (0..parts).map(change).collect();
        for change in &changes {
            change.encode()?;
        }
        self.check_capacity_for(
            feed,
            authority,
            changes.len(),
            changes.iter().map(reference_count).sum(),
        )?;
        Ok(changes)
    }

    /// Returns the role with which the feed's author may grant and revoke access.
    fn authoring_rank(&self, feed: FeedId, authority: Authority) -> Result<Role, ChangeError> {
        match self.standing(feed, authority) {
            FeedStatus::Void(void) => return Err(void.into()),
            FeedStatus::Pinned(_) => return Err(ChangeError::Removed),
            FeedStatus::Open => {}
        }
        match self.rank(feed, authority)? {
            rank @ (Role::Owner | Role::Admin) => Ok(rank),
            rank @ (Role::Writer | Role::Reader) => Err(ChangeError::Rank { rank }),
        }
    }
}
