//! Repeating the removals of this node that peers don't get: those that a third branch of its feed
//! has evicted, and those that it wrote while its clock was ahead.
//!
//! Until the time of the latter comes, peers would go on serving the member. The clock may just as
//! well be behind now, so one is repeated only where that changes nothing on this replica: it
//! preserves the same entries, and its member may not write.

use std::collections::BTreeSet;

use aether_core::{PublicKey, Time};

use crate::{
    log::proto::{
        access::Access,
        entry::AccessOp,
        rows::Base,
        space::Role,
        time::{Hybrid, MAX_LEAD, Wall},
    },
    replication::proto::replica::{
        clock::WallClock,
        signers::Signers,
        space_log::Rights,
        writer::{Writer, unless_refused},
    },
};

pub(super) fn repeat_evicted<B: Base>(writer: &mut Writer<'_, B>) -> Result<(), B::Error> {
    for (member, rights) in writer.signers.take_lost_removals() {
        lower(writer, member, &writer.access().clone(), rights)?;
    }
    Ok(())
}

/// The time of the latest own entry, and the clock, when postdated removals were last repeated.
#[derive(Clone, Debug, Default)]
pub(super) struct RepeatedRemovals(Option<(Hybrid, Wall)>);

impl RepeatedRemovals {
    /// Returns when [`repeat_postdated`](Self::repeat_postdated) has work: once each time that the
    /// clock is found set back.
    pub(super) fn due(&self, signers: &Signers, clock: &WallClock) -> Option<Time> {
        let (read_at, wall) = clock.last_reading()?;
        let latest = signers.postdated(wall)?;
        let is_done = self.0.is_some_and(|(of, at)| of == latest && at.since(wall) <= MAX_LEAD);
        (!is_done).then_some(read_at)
    }

    pub(super) fn repeat_postdated<B: Base>(
        &mut self,
        writer: &mut Writer<'_, B>,
        clock: &WallClock,
    ) -> Result<(), B::Error> {
        let is_due = self.due(writer.signers, clock).is_some();
        let Some((_, read)) = clock.last_reading().filter(|_| is_due) else { return Ok(()) };
        self.0 = writer.signers.postdated(read).map(|latest| (latest, read));
        if writer.signers.postdated(writer.wall).is_none() || writer.role.is_expelled() {
            return Ok(());
        }
        let mut members = BTreeSet::new();
        for header in writer.store().operations() {
            let header = header?;
            if let Some(AccessOp::Remove { member, .. }) = header.access()
                && writer.signers.signs_for(&header.feed())
                && !header.time().is_due(writer.wall)
                && writer.access().role_of(member) < Some(Role::Writer)
            {
                members.insert(*member);
            }
        }
        members.into_iter().try_for_each(|member| repeat_removal(writer, member))
    }
}

/// Removes a member again if peers still give it a higher role. A reader or keeper stays one.
fn repeat_removal<B: Base>(writer: &mut Writer<'_, B>, member: PublicKey) -> Result<(), B::Error> {
    let mut theirs = writer.access().clone();
    for id in writer.access().changes_of(member) {
        if writer.store().header(&id)?.is_some_and(|header| !header.time().is_due(writer.wall)) {
            theirs.remove(&id);
        }
    }
    lower(writer, member, &theirs, Rights::of(&member, writer.access()))
}

/// Lowers a member to `rights`, if it has more by the operations that peers have.
fn lower<B: Base>(
    writer: &mut Writer<'_, B>,
    member: PublicKey,
    theirs: &Access,
    rights: Rights,
) -> Result<(), B::Error> {
    let Rights { role, given, person } = rights;
    if Rights::of(&member, theirs).exceeds(&rights)
        && let Ok((feed, authority)) = writer.access_feed()
        && let Ok(removal) = theirs.removal(feed, authority, member, writer.log.tips_of(&member))
        && unless_refused(writer.sign_access(feed, removal))?.is_some()
        && role.is_some()
        && let Ok(grant) = writer.access().admission(feed, authority, member, given, person)
    {
        // Only a limit can refuse this, and limits have their own warnings.
        unless_refused(writer.sign_access(feed, vec![grant]))?;
    }
    Ok(())
}
