//! Restating values for a [compaction](crate::proto::compact), and withdrawing them again.

use std::time::Duration;

use aether_core::Time;

use super::{Replica, discarding::BUDGET, ends_with};
use crate::log::proto::{entry::Collection, id::EntryId, rows::Base, space::Role};

/// The pause after an owner's node has failed to write a withdrawal.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

impl<B: Base> Replica<B> {
    /// Restates the values of these entries that are still live. It is answered like a write.
    #[cfg(any(feature = "net", test))]
    pub(crate) fn restate(&mut self, now: Time, token: u64, entries: &[EntryId]) {
        self.transact(now, token, |replica| {
            let mut last = None;
            for id in entries {
                let own = replica.own_feed(now);
                // Older releases refuse a late feed, so they would drop the values without a copy.
                if replica.own_authority(own).is_ok_and(|by| replica.incarnations.is_late(own, by))
                {
                    break;
                }
                for draft in replica.store.restatement(id, &own)? {
                    match replica.draft(now, draft, &[id.feed])? {
                        Ok(written) => last = Some(written),
                        Err(why) => return Ok(Err(why)),
                    }
                }
            }
            Ok(Ok(last))
        });
    }

    /// Returns when [`withdraw_some`](Self::withdraw_some) has work.
    pub(super) fn withdrawal_due(&self) -> Option<Time> {
        self.store.has_entries_to_check().then_some(self.next_withdrawal)
    }

    /// Checks a batch of entries, and removes the restated values that yield to them. Returns
    /// `false` if a removal can't be written, and has to be tried again.
    pub(super) fn withdraw_some(&mut self, now: Time) -> Result<bool, B::Error> {
        self.next_withdrawal = Time::ZERO;
        // No node keeps the key that owns a person's space, so its admins stand in.
        let checks_all =
            self.owns() || (self.genesis.is_private() && self.role() == Some(Role::Admin));
        let mut visited = 0;
        while visited < BUDGET && self.store.has_entries_to_check() {
            visited += 1;
            let before = self.store.checked();
            let Some(entry) = self.store.check_next(checks_all)? else { continue };
            visited += entry.plain().ops().count();
            let ops = self.store.withdrawals(&entry)?;
            let is_done =
                ops.is_empty() || (self.expulsion.is_none() && self.withdraw(now, ops)?);
            // Any other node that can't write leaves this to the owner's.
            if !is_done && checks_all {
                self.store.check_after(before)?;
                self.next_withdrawal = now + RETRY_INTERVAL;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes removals to a feed of their own, since in the local feed they would also remove its
    /// values. That feed ends when the replica is closed. Returns whether they were admitted.
    pub(super) fn withdraw(
        &mut self,
        now: Time,
        ops: Vec<(Collection, Vec<u8>)>,
    ) -> Result<bool, B::Error> {
        let goes_on = |last: &EntryId| {
            self.store.known(&last.feed).is_some_and(|known| ends_with(known.feed(), last))
        };
        let feed = self.last_withdrawal.filter(goes_on).map(|last| last.feed);
        let feed = feed.unwrap_or_else(|| self.new_feed_id(now, self.own.key.public()));
        let last = self.write_aside(now, feed, self.wall(now), ops)?;
        self.last_withdrawal = last.or(self.last_withdrawal);
        Ok(last.is_some())
    }
}
