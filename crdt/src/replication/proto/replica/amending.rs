//! Signing changes of access. See rule 10 of the [module](super).

use aether_core::{PublicKey, SecretKey, Time};

use super::{Change, Replica, WriteError, ends_with, members::Signer};
use crate::log::proto::{
    access::ChangeError, entry::AccessOp, id::EntryId, rows::Base, space::Role,
};

/// A [`Change`] of a member's access, or one that only a private space has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Amendment {
    /// Grants a role.
    Grant {
        /// The grantee.
        member: PublicKey,
        /// The role, or `None` for a keeper.
        role: Option<Role>,
        /// The person whose device or keeper the grantee is.
        person: Option<PublicKey>,
    },
    /// Removes a member.
    Remove(PublicKey),
    /// Removes a member, unless it is removed already.
    Expel(PublicKey),
    /// [Bars](AccessOp::Bar) a lost device.
    Bar(PublicKey),
}

impl Amendment {
    pub(super) const fn of(member: PublicKey, change: Change) -> Self {
        match change {
            Change::Grant(role) => Self::Grant { member, role: Some(role), person: None },
            Change::Remove => Self::Remove(member),
        }
    }

    pub(crate) const fn member(&self) -> PublicKey {
        let (Self::Grant { member, .. }
        | Self::Remove(member)
        | Self::Expel(member)
        | Self::Bar(member)) = self;
        *member
    }
}

impl<B: Base> Replica<B> {
    /// Makes changes of access in one commit, up to the first that is refused. It is answered like
    /// a write.
    pub fn amend(&mut self, now: Time, token: u64, amendments: &[Amendment]) {
        self.transact(now, token, |replica| replica.sign_amendments(now, amendments));
    }

    /// Lets `act` sign with an owner's key that this node doesn't keep. Any other key is ignored.
    pub fn as_owner<T>(
        &mut self,
        now: Time,
        key: &SecretKey,
        act: impl FnOnce(&mut Self) -> T,
    ) -> T {
        if self.owns() || !self.genesis.is_owner(&key.public()) {
            return act(self);
        }
        let last = self.borrowed.filter(|(last, time)| {
            last.feed.author == key.public()
                && time.is_due(self.wall(now))
                && self.store.known(&last.feed).is_some_and(|known| ends_with(known.feed(), last))
        });
        self.owner = Some(Signer::new(key.clone(), last.map(|(last, _)| last.feed)));
        let outcome = act(self);
        if let Some(Signer { feed: Some(feed), last: Some(time), .. }) = self.owner.take()
            && let Some(tip) = self.store.known(&feed).and_then(|known| known.feed().tips().pop())
        {
            self.borrowed = Some((EntryId { feed, number: tip.number, hash: tip.hash }, time));
        }
        outcome
    }

    pub(super) fn sign_amendments(
        &mut self,
        now: Time,
        amendments: &[Amendment],
    ) -> Result<Result<Option<EntryId>, WriteError>, B::Error> {
        if self.is_busy() {
            return Ok(Err(WriteError::Busy));
        }
        let mut last = None;
        for amendment in amendments {
            match self.sign_amendment(now, *amendment)? {
                Ok(id) => last = id,
                Err(WriteError::Access(ChangeError::AlreadyRemoved))
                    if matches!(amendment, Amendment::Expel(_)) => {}
                Err(why) => return Ok(Err(why)),
            }
        }
        for amendment in amendments.iter().filter(|one| matches!(one, Amendment::Grant { .. })) {
            self.share_with(now, amendment.member())?;
        }
        Ok(Ok(last))
    }

    /// Changes a member's access, with an owner's key if this node has one, or else its own.
    fn sign_amendment(
        &mut self,
        now: Time,
        amendment: Amendment,
    ) -> Result<Result<Option<EntryId>, WriteError>, B::Error> {
        let member = amendment.member();
        let is_removal = matches!(amendment, Amendment::Remove(_) | Amendment::Expel(_));
        let is_owner_itself = self.owns() && member == self.own.key.public();
        if is_removal && is_owner_itself {
            // Refuse self-removal: without a role this node would receive nothing, and only this
            // node could grant the role again.
            return Ok(Err(ChangeError::Owner.into()));
        }
        if self.expulsion.is_some() && !self.owns() {
            return Ok(Err(WriteError::NotGranted));
        }
        let (feed, authority) = match self.access_feed(now) {
            Ok(found) => found,
            Err(why) => return Ok(Err(why)),
        };
        let repeating = self.access_for_repeating(now, member, is_removal)?;
        let access = repeating.as_ref().unwrap_or(&self.access);
        let operations = match amendment {
            Amendment::Grant { role, person, .. } => {
                access.admission(feed, authority, member, role, person).map(|grant| vec![grant])
            }
            Amendment::Remove(_) | Amendment::Expel(_) => {
                access.removal(feed, authority, member, self.tips_of(&member))
            }
            Amendment::Bar(_) => Ok(vec![AccessOp::Bar { member }]),
        };
        let operations = match operations {
            Ok(operations) => operations,
            Err(why) => return Ok(Err(why.into())),
        };
        if repeating.is_some() && is_owner_itself {
            // The local feed cites the postdated grant.
            self.retire_own();
        }
        self.sign_access(now, feed, operations)
    }
}
