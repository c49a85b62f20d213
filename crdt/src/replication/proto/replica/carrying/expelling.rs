//! Repeating the removals of this node that peers don't get: those that a third branch of its feed
//! has evicted, and those that it wrote while its clock was ahead.
//!
//! Until the time of the latter comes, peers would go on serving the member. The clock may just as
//! well be behind now, so one is repeated only where that changes nothing on this replica: it
//! preserves the same entries, and its member may not write.

use std::{collections::BTreeSet, mem};

use aether_core::{PublicKey, Time};

use crate::{
    log::proto::{
        access::Access, entry::AccessOp, id::EntryId, rows::Base, space::Role, time::MAX_LEAD,
    },
    replication::proto::replica::Replica,
};

/// What a member may do.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rights {
    role: Option<Role>,
    /// The role in its best grant, which is none for a keeper.
    given: Option<Role>,
    person: Option<PublicKey>,
}

impl Rights {
    fn of(member: &PublicKey, access: &Access) -> Self {
        let role = access.role_of(member);
        let best = access.grants(member).max_by_key(|grant| grant.role);
        let (given, person) = best.map_or((role, None), |grant| (grant.role, grant.person));
        Self { role, given, person }
    }

    fn exceeds(&self, other: &Self) -> bool {
        (self.role, self.given) > (other.role, other.given)
    }
}

impl<B: Base> Replica<B> {
    /// Call this before access control forgets the evicted entries.
    pub(in crate::replication::proto::replica) fn note_evicted_removals(
        &mut self,
        gone: &[EntryId],
    ) {
        for id in gone {
            if let Some(member) = self.access.removed_in(id).filter(|_| self.signs_for(&id.feed)) {
                let rights = Rights::of(&member, &self.access);
                self.carrying.evicted.entry(member).or_insert(rights);
                self.retire_stale(id.feed);
            }
        }
    }

    pub(super) fn repeat_evicted_removals(&mut self, now: Time) -> Result<(), B::Error> {
        for (member, rights) in mem::take(&mut self.carrying.evicted) {
            self.lower(now, member, &self.access.clone(), rights)?;
        }
        Ok(())
    }

    /// Returns when [`repeat_removals`](Self::repeat_removals) has work: once each time that the
    /// clock is found set back.
    pub(super) fn repetition_due(&self) -> Option<Time> {
        let (read_at, wall) = self.started_at.and(Some(self.clock))?;
        let latest = self.latest.filter(|latest| !latest.is_due(wall))?;
        let repeated = self.carrying.repeated;
        let is_done = repeated.is_some_and(|(of, at)| of == latest && at.since(wall) <= MAX_LEAD);
        (!is_done).then_some(read_at)
    }

    pub(super) fn repeat_removals(&mut self, now: Time) -> Result<(), B::Error> {
        if self.repetition_due().is_none() {
            return Ok(());
        }
        let wall = self.wall(now);
        self.carrying.repeated = self.latest.map(|latest| (latest, self.clock.1));
        if self.latest.is_none_or(|latest| latest.is_due(wall)) || self.expulsion.is_some() {
            return Ok(());
        }
        let mut members = BTreeSet::new();
        for header in self.store.operations() {
            let header = header?;
            if let Some(AccessOp::Remove { member, .. }) = header.access()
                && self.signs_for(&header.feed())
                && !header.time().is_due(wall)
                && self.access.role_of(member) < Some(Role::Writer)
            {
                members.insert(*member);
            }
        }
        members.into_iter().try_for_each(|member| self.repeat_removal(now, member))
    }

    /// Removes a member again if peers still give it a higher role. A reader or keeper stays one.
    fn repeat_removal(&mut self, now: Time, member: PublicKey) -> Result<(), B::Error> {
        let mut theirs = self.access.clone();
        for id in self.access.changes_of(member) {
            if self.store.header(&id)?.is_some_and(|header| !header.time().is_due(self.wall(now))) {
                theirs.remove(&id);
            }
        }
        self.lower(now, member, &theirs, Rights::of(&member, &self.access))
    }

    /// Lowers a member to `rights`, if it has more by the operations that peers have.
    fn lower(
        &mut self,
        now: Time,
        member: PublicKey,
        theirs: &Access,
        rights: Rights,
    ) -> Result<(), B::Error> {
        let Rights { role, given, person } = rights;
        if Rights::of(&member, theirs).exceeds(&rights)
            && let Ok((feed, authority)) = self.access_feed(now)
            && let Ok(removal) = theirs.removal(feed, authority, member, self.tips_of(&member))
            && self.sign_access(now, feed, removal)?.is_ok()
            && role.is_some()
            && let Ok(grant) = self.access.admission(feed, authority, member, given, person)
        {
            // Only a limit can refuse this, and limits have their own warnings.
            self.sign_access(now, feed, vec![grant])?.ok();
        }
        Ok(())
    }
}
