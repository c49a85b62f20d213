//! Discarding payloads and dropping them. See rule 15 of the [module](super).

use std::{collections::BTreeMap, time::Duration};

use aether_core::Time;

use super::{Replica, types::WriteError};
use crate::{
    log::proto::{
        entry::{AccessOp, MAX_RUNS, Run, SpaceRuleError},
        id::FeedId,
        rows::Base,
        space::Role,
        store::Dropped,
    },
    replication::proto::sync::Row,
};

/// Operations visited per step, unless one entry has more: a few milliseconds of work.
pub(super) const BUDGET: usize = 1024;
/// How long a discarded payload that is still live is kept while the entries that supersede it may
/// arrive, and how often that is rechecked. Each check scans all entries.
const GRACE: Duration = Duration::from_secs(600);
const RECHECK_INTERVAL: Duration = Duration::from_secs(150);

/// The time of the next drop step, and the deadline for dropping all discarded payloads.
#[derive(Clone, Copy, Debug)]
pub(super) struct DropSchedule {
    pub(super) due: Time,
    pub(super) deadline: Time,
}

impl DropSchedule {
    pub(super) fn new(now: Time) -> Self {
        Self { due: now, deadline: now + GRACE }
    }
}

impl<B: Base> Replica<B> {
    /// Records that payloads are discarded.
    pub(super) fn discard(
        &mut self,
        now: Time,
        feed: FeedId,
        runs: &[Run],
    ) -> Result<(), B::Error> {
        if self.store.discard(feed, runs)? {
            self.dropping = Some(DropSchedule::new(now));
        }
        Ok(())
    }

    /// Whether this replica has synced everything in a peer's rows, and the peer knows which
    /// payloads the owners discarded. If `differing` is set, the peer omitted the rows that equal
    /// ours.
    pub(super) fn has_all_of(
        &self,
        theirs: &BTreeMap<FeedId, Row>,
        differing: bool,
    ) -> Result<bool, B::Error> {
        let mut owners = self.rows.iter().filter(|(feed, _)| self.genesis.is_owner(&feed.author));
        let knows = owners.all(|(feed, row)| theirs.get(feed).map_or(differing, |it| it == row));
        Ok(knows && self.covers(theirs.values())?)
    }

    /// Notes that this replica has all entries of a peer. That ends the grace period, since no
    /// entry that supersedes a discarded one is still in transit.
    pub(super) fn on_caught_up(&mut self, now: Time) {
        self.doubt.lasts = false;
        self.schedule_rescue();
        if let Some(dropping) = &mut self.dropping {
            (dropping.due, dropping.deadline) = (dropping.due.min(now), dropping.deadline.min(now));
        }
    }

    /// Drops a batch of discarded payloads.
    pub(super) fn drop_some(&mut self, now: Time) -> Result<(), B::Error> {
        let Some(DropSchedule { deadline, .. }) =
            self.dropping.filter(|dropping| dropping.due <= now)
        else {
            return Ok(());
        };
        let dropped = self.store.drop_some(BUDGET, now >= deadline)?;
        if let Dropped::Done { is_seen } = dropped {
            self.batch.is_dropped = true;
            // Stale rows may hold dropped values, so their rebuild must be in the same batch.
            if !self.store.stale().is_empty() {
                self.rebuilt.1 = Duration::ZERO;
            }
            self.batch.is_rebuilt |= is_seen;
        }
        self.dropping = match dropped {
            Dropped::Done { .. } => None,
            Dropped::More => Some(DropSchedule { due: now, deadline }),
            Dropped::Later => Some(DropSchedule {
                due: (now + RECHECK_INTERVAL).min(deadline.max(now)),
                deadline,
            }),
        };
        Ok(())
    }

    /// Discards payloads with this node's owner key.
    pub(super) fn discard_all(
        &mut self,
        now: Time,
        token: u64,
        found: &BTreeMap<FeedId, Vec<Run>>,
    ) -> Result<(), B::Error> {
        if self.is_busy() {
            self.refuse(token, WriteError::Busy);
            return Ok(());
        }
        if !self.owns() {
            self.refuse(token, SpaceRuleError::Discard.into());
            return Ok(());
        }
        // A removal may be all that tells that a restated value is outdated.
        while self.store.has_entries_to_check() {
            if !self.withdraw_some(now)? {
                let may_write = self.access.role_of(&self.own.key.public()) >= Some(Role::Writer);
                self.refuse(
                    token,
                    if may_write { WriteError::Feeds } else { WriteError::NotGranted },
                );
                return Ok(());
            }
        }
        let own = self.owners_feed(now);
        let mut operations = Vec::new();
        for (feed, runs) in found {
            let parts = runs.chunks(MAX_RUNS).map(<[Run]>::to_vec);
            operations.extend(parts.map(|runs| AccessOp::Discard { feed: *feed, runs }));
        }
        if let Err(full) = self.access.may_discard(own, &operations) {
            self.refuse(token, full.into());
            return Ok(());
        }
        self.sign_all(now, token, own, operations)
    }
}
