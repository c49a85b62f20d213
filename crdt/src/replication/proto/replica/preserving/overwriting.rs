//! Removing again the map values that remaining members overwrote by way of revoked operations.

use std::time::Duration;

use aether_core::{Hash, Time};

use super::CHECK_GAP;
use crate::{
    log::proto::{
        id::Position,
        rows::Base,
        store::{Revoked, has_proof},
    },
    replication::proto::replica::{rewriting::Withdrawals, space_log::SpaceLog, writer::Writer},
};

/// The pause after a search, for each entry and operation that it read. Peers can cause searches.
const PAUSE_PER_READ: Duration = Duration::from_micros(100);

/// Keeps those of the entries just revoked that a writer may need for a repair.
pub(super) fn keep_proofs<B: Base>(
    writer: &mut Writer<'_, B>,
    revoked: &Revoked,
) -> Result<(), B::Error> {
    for (feed, entries) in revoked {
        if writer.log.is_open(feed) {
            // No removal did this: an author can evict its own feeds without end.
            writer.store_mut().traces_mut().forget(feed)?;
        } else if writer.store().traces().is_traced(feed) && !writer.may_write() {
            for id in entries {
                if let Some(entry) = writer.store().retained_or_staged(id)? {
                    writer.store_mut().traces_mut().keep_proof(&entry)?;
                }
            }
        }
    }
    Ok(())
}

/// The outcome of the last search.
#[derive(Clone, Debug, Default)]
pub(super) struct MapRepairs {
    next_search: Option<Time>,
    /// The log position, and the proofs that a writer needs for the repairs that were lacking then.
    unrepaired: (Position, Vec<Hash>),
}

impl MapRepairs {
    pub(super) fn due<B: Base>(&self, log: &SpaceLog<B>) -> Option<Time> {
        log.store().traces().needs_search().then_some(self.next_search.unwrap_or(Time::ZERO))
    }

    /// Returns the synced proofs to send to a peer, once it has been sent all synced entries.
    pub(super) fn unrepaired<B: Base>(
        &self,
        log: &mut SpaceLog<B>,
        synced: Position,
    ) -> Result<Vec<Hash>, B::Error> {
        let (at, proofs) = &self.unrepaired;
        let mut found = Vec::new();
        for hash in proofs.iter().filter(|_| *at <= synced) {
            found.extend(has_proof(log.store_mut().rows_mut().base_mut(), hash)?.then_some(*hash));
        }
        Ok(found)
    }

    /// Repairs the maps if that is due, or needed and urgent. Returns `false` if it has left a
    /// repair to the peers.
    pub(super) fn repair<B: Base>(
        &mut self,
        writer: &mut Writer<'_, B>,
        withdrawals: &mut Withdrawals,
        is_urgent: bool,
    ) -> Result<bool, B::Error> {
        let ends_compaction = writer.log.news().is_dropped;
        let is_due =
            self.due(writer.log).is_some_and(|at| at <= writer.now || is_urgent || ends_compaction);
        let is_repaired = !is_due || self.search(writer, withdrawals)?;
        if ends_compaction && !writer.store().traces().lacks_repairs() {
            writer.store_mut().traces_mut().forget_proofs()?;
        }
        Ok(is_repaired)
    }

    /// Writes the missing removals, or else notes their proofs for the peers and returns `false`.
    fn search<B: Base>(
        &mut self,
        writer: &mut Writer<'_, B>,
        withdrawals: &mut Withdrawals,
    ) -> Result<bool, B::Error> {
        let found = writer.store_mut().traces_mut().overwrites()?;
        let is_repaired = if !writer.may_write() {
            let mut traces = writer.store_mut().traces_mut();
            found.accepted.iter().try_for_each(|entry| traces.keep_proof(entry))?;
            found.ops.is_empty()
        } else if writer.signers.feed().is_some_and(|own| found.unfit.contains(&own)) {
            let before = writer.store().last();
            withdrawals.withdraw(writer, found.ops)?;
            writer.store().last() > before
        } else {
            writer.write_ops(found.ops)?
        };
        let mut proofs = Vec::new();
        if !is_repaired {
            // Children go first, since each vouches for its parent.
            let all = writer.store_mut().traces_mut().proofs()?.into_iter().rev();
            let needed = all.filter(|id| found.grounds.get(&id.feed) >= Some(&id.number));
            proofs.extend(needed.map(|id| id.hash));
        }
        self.next_search = Some(writer.now + CHECK_GAP.max(PAUSE_PER_READ * found.cost));
        self.unrepaired = (writer.store().last(), proofs);
        writer.store_mut().traces_mut().end_search(!is_repaired)?;
        Ok(is_repaired)
    }
}
