//! Signing changes of access. See rule 10 of the [replica](super::super).

use std::collections::BTreeMap;

use aether_core::PublicKey;

use super::{Abort, Writer, refused};
use crate::{
    log::proto::{
        access::{Access, ChangeError},
        entry::{
            AccessOp, Authority, Checked, Draft, Header, KeptTip, MAX_KEPT, MAX_RUNS, Run,
            SpaceRuleError,
        },
        id::{EntryId, FeedId},
        rows::Base,
        space::Role,
    },
    replication::proto::replica::{Change, WriteError},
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
    pub(crate) const fn of(member: PublicKey, change: Change) -> Self {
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

impl<B: Base> Writer<'_, B> {
    /// Signs changes of access up to the first that is refused, and returns the last entry.
    /// With `are_removals_apart`, an admin's removals go to a feed that has nothing else, so that a
    /// keeper takes them even if it has no room for this node's writes.
    pub(crate) fn amend(
        &mut self,
        amendments: &[Amendment],
        are_removals_apart: bool,
    ) -> Result<Option<EntryId>, Abort<B::Error>> {
        let mut last = None;
        for amendment in amendments {
            match self.sign_amendment(*amendment, are_removals_apart) {
                Err(Abort::Refused(WriteError::Access(ChangeError::AlreadyRemoved)))
                    if matches!(amendment, Amendment::Expel(_)) => {}
                outcome => last = outcome?,
            }
        }
        for amendment in amendments.iter().filter(|one| matches!(one, Amendment::Grant { .. })) {
            if self.may_write() {
                let records = self.encryption.records_for(self.log, amendment.member())?;
                self.write_records(records)?;
            }
        }
        Ok(last)
    }

    /// Changes a member's access, with an owner's key if this node has one, or else its own.
    fn sign_amendment(
        &mut self,
        amendment: Amendment,
        are_removals_apart: bool,
    ) -> Result<Option<EntryId>, Abort<B::Error>> {
        let member = amendment.member();
        let is_removal = matches!(amendment, Amendment::Remove(_) | Amendment::Expel(_));
        let is_owner_itself = self.signers.owns() && member == self.signers.me();
        if is_removal && is_owner_itself {
            // Refuse self-removal: without a role this node would receive nothing, and only this
            // node could grant the role again.
            return Err(refused(ChangeError::Owner));
        }
        if self.role.is_expelled() && !self.signers.owns() {
            return Err(refused(WriteError::NotGranted));
        }
        let is_apart = is_removal && are_removals_apart && !self.signers.owns();
        let feed = if is_apart { self.removals_feed() } else { self.access_feed() };
        let (feed, authority) = feed.map_err(refused)?;
        let repeating = self.access_for_repeating(member, is_removal)?;
        let access = repeating.as_ref().unwrap_or(self.access());
        let operations = match amendment {
            Amendment::Grant { role, person, .. } => {
                access.admission(feed, authority, member, role, person).map(|grant| vec![grant])
            }
            Amendment::Remove(_) | Amendment::Expel(_) => {
                access.removal(feed, authority, member, self.log.tips_of(&member))
            }
            Amendment::Bar(_) => Ok(vec![AccessOp::Bar { member }]),
        };
        let operations = operations.map_err(refused)?;
        if repeating.is_some() && is_owner_itself {
            // The local feed cites the postdated grant.
            self.signers.retire_own();
        }
        if !is_apart {
            return self.sign_access(feed, operations);
        }
        let mut last = None;
        for operation in operations {
            let header = self.sign_apart(feed, operation)?;
            self.signers.on_removal_signed(&header);
            last = Some(header.id());
        }
        Ok(last)
    }

    /// Returns the feed for this node's removals, and its authority.
    fn removals_feed(&mut self) -> Result<(FeedId, Authority), WriteError> {
        let last = self.signers.removals_feed(self.wall, self.log);
        let feed = last.unwrap_or_else(|| self.side_feed());
        Ok((feed, self.authority_of(feed)?))
    }

    /// Signs keeps of these tips, each in a new feed. Returns the last entry.
    pub(crate) fn keep(
        &mut self,
        mut tips: Vec<KeptTip>,
    ) -> Result<Option<EntryId>, Abort<B::Error>> {
        tips.sort_unstable();
        tips.dedup();
        let mut last = None;
        for some in tips.chunks(MAX_KEPT) {
            let feed = self.side_feed();
            last = Some(self.sign_apart(feed, AccessOp::Keep { tips: some.to_vec() })?.id());
        }
        Ok(last)
    }

    /// Appends an operation to a feed beside the local one, without citations.
    fn sign_apart(
        &mut self,
        feed: FeedId,
        operation: AccessOp,
    ) -> Result<Checked<Header>, Abort<B::Error>> {
        let authority = self.authority_to_write(feed).map_err(refused)?;
        let mut draft = Draft::new();
        draft.access(operation);
        let entry = self.sign(feed, authority, self.wall, draft)?;
        self.ingest(&entry, authority)?;
        self.log.announce();
        Ok(entry.header().clone())
    }

    /// If postdated operations make this change already, returns the access state without them.
    /// By that state the change can be repeated, so that it reaches peers now.
    fn access_for_repeating(
        &self,
        member: PublicKey,
        removes: bool,
    ) -> Result<Option<Access>, B::Error> {
        let mut access = None;
        for id in self.access().changes_of(member) {
            let Some(header) = self.store().header(&id)? else { continue };
            let is_removal = matches!(header.access(), Some(AccessOp::Remove { .. }));
            if is_removal == removes && !header.time().is_due(self.wall) {
                access.get_or_insert_with(|| self.access().clone()).remove(&id);
            }
        }
        Ok(access)
    }

    /// Discards payloads with this node's owner key.
    pub(crate) fn discard(
        &mut self,
        found: &BTreeMap<FeedId, Vec<Run>>,
    ) -> Result<Option<EntryId>, Abort<B::Error>> {
        let own = self.owners_feed().ok_or(SpaceRuleError::Discard).map_err(refused)?;
        let mut operations = Vec::new();
        for (feed, runs) in found {
            let parts = runs.chunks(MAX_RUNS).map(<[Run]>::to_vec);
            operations.extend(parts.map(|runs| AccessOp::Discard { feed: *feed, runs }));
        }
        self.access().may_discard(own, &operations).map_err(refused)?;
        self.sign_access(own, operations)
    }

    /// Returns the feed and the authority for signing access changes.
    pub(crate) fn access_feed(&mut self) -> Result<(FeedId, Authority), WriteError> {
        if let Some(feed) = self.owners_feed() {
            return Ok((feed, Authority::Genesis));
        }
        let own = self.own_feed();
        let authority = self.authority_of(own)?;
        let rank = self.access().rank(own, authority);
        let best = self.access().role_of(&self.signers.me());
        if rank.is_ok_and(|rank| best > Some(rank)) {
            // A member promoted to admin starts a feed of that rank.
            self.signers.retire_own();
            let own = self.own_feed();
            return Ok((own, self.authority_of(own)?));
        }
        Ok((own, authority))
    }

    /// Signs access operations, and returns the last entry.
    pub(crate) fn sign_access(
        &mut self,
        feed: FeedId,
        operations: Vec<AccessOp>,
    ) -> Result<Option<EntryId>, Abort<B::Error>> {
        let mut last = None;
        for operation in operations {
            let mut draft = Draft::new();
            draft.access(operation);
            last = Some(if self.signers.owners_key(feed).is_none() {
                self.write(draft, &[])?
            } else if self.log.lacks_room_for(&feed) {
                return Err(refused(WriteError::Feeds));
            } else {
                self.log.announce();
                self.append(feed, Authority::Genesis, draft)?
            });
        }
        Ok(last)
    }
}
