//! Rewriting values for a [compaction](crate::proto::compact), and withdrawing them again.

use std::time::Duration;

use aether_core::Time;

use super::{
    WriteError,
    space_log::{BUDGET, SpaceLog},
    writer::{Abort, Ops, Writer, refused},
};
use crate::log::proto::{id::EntryId, rows::Base, space::Role};

/// The pause after an owner's node has failed to write a withdrawal.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Rewrites the values of these entries that are still live. Returns the last entry written.
#[cfg(any(feature = "net", test))]
pub(super) fn rewrite<B: Base>(
    writer: &mut Writer<'_, B>,
    entries: &[EntryId],
) -> Result<Option<EntryId>, Abort<B::Error>> {
    let mut last = None;
    for id in entries {
        let own = writer.own_feed();
        for draft in writer.store().rewrite(id, &own)? {
            last = Some(writer.write(draft, &[id.feed])?);
        }
    }
    Ok(last)
}

/// A replica's progress with withdrawing rewritten values.
#[derive(Clone, Debug, Default)]
pub(super) struct Withdrawals {
    /// When a withdrawal that was refused is tried again.
    retry: Option<Time>,
    /// The last entry of the feed that withdraws.
    last: Option<EntryId>,
}

impl Withdrawals {
    /// Returns when [`withdraw_some`](Self::withdraw_some) has work.
    pub(super) fn due<B: Base>(&self, log: &SpaceLog<B>) -> Option<Time> {
        log.store().has_entries_to_check().then_some(self.retry.unwrap_or(Time::ZERO))
    }

    /// Checks a batch of entries, and removes the rewritten values that yield to them. Returns
    /// `false` if a removal can't be written, and has to be tried again.
    pub(super) fn withdraw_some<B: Base>(
        &mut self,
        writer: &mut Writer<'_, B>,
    ) -> Result<bool, B::Error> {
        self.retry = None;
        // No node keeps the key that owns a person's space, so its admins stand in.
        let stands_in = writer.log.genesis().is_private()
            && writer.role.get(writer.log, writer.signers) == Some(Role::Admin);
        let checks_all = writer.signers.owns() || stands_in;
        let mut visited = 0;
        while visited < BUDGET && writer.store().has_entries_to_check() {
            visited += 1;
            let mut rewritten = writer.store_mut().rewritten_mut();
            let before = rewritten.checked();
            let Some(entry) = rewritten.check_next(checks_all)? else { continue };
            visited += entry.plain().ops().count();
            let ops = rewritten.withdrawals(&entry)?;
            let is_done =
                ops.is_empty() || (!writer.role.is_expelled() && self.withdraw(writer, ops)?);
            // Any other node that can't write leaves this to the owner's.
            if !is_done && checks_all {
                writer.store_mut().rewritten_mut().check_after(before)?;
                self.retry = Some(writer.now + RETRY_INTERVAL);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Checks all entries before a discard, since a removal may be all that tells that a rewritten
    /// value is outdated.
    pub(super) fn finish<B: Base>(
        &mut self,
        writer: &mut Writer<'_, B>,
    ) -> Result<(), Abort<B::Error>> {
        while writer.store().has_entries_to_check() {
            if !self.withdraw_some(writer)? {
                let may_write = writer.access().role_of(&writer.signers.me()) >= Some(Role::Writer);
                return Err(refused(if may_write {
                    WriteError::Feeds
                } else {
                    WriteError::NotGranted
                }));
            }
        }
        Ok(())
    }

    /// Writes removals to a feed of their own, since in the local feed they would also remove its
    /// values. That feed ends when the replica is closed. Returns whether they were admitted.
    pub(super) fn withdraw<B: Base>(
        &mut self,
        writer: &mut Writer<'_, B>,
        ops: Ops,
    ) -> Result<bool, B::Error> {
        let feed = self.last.filter(|last| writer.log.ends_with(last)).map(|last| last.feed);
        let feed = feed.unwrap_or_else(|| writer.side_feed());
        let last = writer.write_aside(feed, writer.wall, ops)?;
        self.last = last.or(self.last);
        Ok(last.is_some())
    }
}
