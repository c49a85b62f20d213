//! Removing again the map values that remaining members overwrote by way of revoked operations.

use std::time::Duration;

use aether_core::{Hash, Time};

use super::CHECK_GAP;
use crate::{
    log::proto::{id::Position, rows::Base, store::has_proof},
    replication::proto::replica::Replica,
};

/// The pause after a search, for each entry and operation that it read. Peers can cause searches.
const PAUSE_PER_READ: Duration = Duration::from_micros(100);

/// The outcome of the last search.
#[derive(Clone, Debug)]
pub(super) struct Search {
    next: Time,
    /// The log position, and the proofs that a writer needs for the repairs that were lacking then.
    unrepaired: (Position, Vec<Hash>),
}

impl<B: Base> Replica<B> {
    pub(super) fn search_due(&self) -> Option<Time> {
        let at = self.carrying.search.as_ref().map_or(Time::ZERO, |search| search.next);
        self.store.needs_search().then_some(at)
    }

    /// Returns the synced proofs to send to a peer, once it has been sent all synced entries.
    pub(in crate::replication::proto::replica) fn unrepaired(
        &mut self,
    ) -> Result<Vec<Hash>, B::Error> {
        let mut synced = Vec::new();
        if let Some(Search { unrepaired: (at, proofs), .. }) = &self.carrying.search
            && *at <= self.synced
        {
            for hash in proofs {
                synced.extend(has_proof(self.store.rows_mut().base_mut(), hash)?.then_some(*hash));
            }
        }
        Ok(synced)
    }

    /// Repairs the maps if that is due, or needed and urgent.
    pub(super) fn repair_maps(&mut self, now: Time, is_urgent: bool) -> Result<(), B::Error> {
        let ends_compaction = self.batch.is_dropped;
        if self.search_due().is_some_and(|at| at <= now || is_urgent || ends_compaction) {
            self.search_overwrites(now)?;
        }
        if ends_compaction && !self.store.lacks_repairs() {
            self.store.forget_proofs()?;
        }
        Ok(())
    }

    /// Writes the missing removals, or else notes their proofs for the peers.
    fn search_overwrites(&mut self, now: Time) -> Result<(), B::Error> {
        let found = self.store.overwrites()?;
        let is_repaired = if !self.may_write() {
            found.accepted.iter().try_for_each(|entry| self.store.keep_proof(entry))?;
            found.ops.is_empty()
        } else if self.own.feed.is_some_and(|own| found.unfit.contains(&own)) {
            let before = self.store.last();
            self.withdraw(now, found.ops)?;
            self.store.last() > before
        } else {
            self.write_ops(now, found.ops)?
        };
        let mut proofs = Vec::new();
        if !is_repaired {
            // Children go first, since each vouches for its parent.
            let all = self.store.proofs()?.into_iter().rev();
            let needed = all.filter(|id| found.grounds.get(&id.feed) >= Some(&id.number));
            proofs.extend(needed.map(|id| id.hash));
            self.schedule_announce(now);
        }
        let next = now + CHECK_GAP.max(PAUSE_PER_READ * found.cost);
        self.carrying.search = Some(Search { next, unrepaired: (self.store.last(), proofs) });
        self.store.end_search(!is_repaired)
    }
}
