//! Entries that were written while a clock was ahead. They count here, but peers don't take them
//! until they are due. See rule 16 of the [module](super).

use std::collections::BTreeMap;

use aether_core::{PublicKey, Time};

use super::Replica;
use crate::log::proto::{
    access::Access,
    entry::AccessOp,
    id::{EntryId, FeedId},
    rows::Base,
};

impl<B: Base> Replica<B> {
    /// If postdated operations make this change already, returns the access state without them.
    /// By that state the change can be repeated, so that it reaches peers now.
    pub(super) fn access_for_repeating(
        &self,
        now: Time,
        member: PublicKey,
        removes: bool,
    ) -> Result<Option<Access>, B::Error> {
        let mut access = None;
        for id in self.access.changes_of(member) {
            let Some(header) = self.store.header(&id)? else { continue };
            let is_removal = matches!(header.access(), Some(AccessOp::Remove { .. }));
            if is_removal == removes && !header.time().is_due(self.wall(now)) {
                access.get_or_insert_with(|| self.access.clone()).remove(&id);
            }
        }
        Ok(access)
    }

    /// Returns the number of the last due entry in each own feed that ends in postdated ones.
    pub(super) fn due_tops(&self, now: Time) -> Result<BTreeMap<FeedId, u64>, B::Error> {
        let wall = self.wall(now);
        let mut due = BTreeMap::new();
        if self.latest.is_none_or(|latest| latest.is_due(wall)) {
            return Ok(due);
        }
        for feed in self.own_tops().into_keys() {
            let tip = self.rows[&feed].tips().last();
            let mut next = tip.map(|tip| EntryId { feed, number: tip.number, hash: tip.hash });
            while let Some(id) = next
                && let Some(header) = self.store.header(&id)?
                && !header.time().is_due(wall)
            {
                due.insert(feed, id.number - 1);
                next = header.parent();
            }
        }
        Ok(due)
    }
}
