//! Restating values for a [compaction](crate::proto::compact), and withdrawing them again.

use aether_core::Time;

use super::{Replica, discarding::BUDGET, ends_with};
use crate::log::proto::{entry::Collection, id::EntryId, rows::Base};

impl<B: Base> Replica<B> {
    /// Restates the values of these entries that are still live. It is answered like a write.
    #[cfg(any(feature = "net", test))]
    pub(crate) fn restate(&mut self, now: Time, token: u64, entries: &[EntryId]) {
        if self.failed {
            return self.refuse_failed(token);
        }
        let mut write = || -> Result<_, B::Error> {
            let mut last = None;
            for id in entries {
                let own = self.own_feed(now);
                // Older releases refuse a late feed, so they would drop the values without a copy.
                if self.own_authority(own).is_ok_and(|by| self.incarnations.is_late(own, by)) {
                    break;
                }
                for draft in self.store.restatement(id, &own)? {
                    match self.draft(now, draft, &[id.feed])? {
                        Ok(written) => last = Some(written),
                        Err(why) => return Ok(Err(why)),
                    }
                }
            }
            Ok(Ok(last))
        };
        match write() {
            Ok(Ok(last)) => self.batch.written.push((token, last)),
            Ok(Err(why)) => self.refuse(token, why),
            Err(error) => {
                self.outputs.push_back(super::Output::Unreadable { error: error.to_string() });
                self.fail();
                return self.refuse_failed(token);
            }
        }
        self.seal();
    }

    /// Returns when [`withdraw_some`](Self::withdraw_some) has work.
    pub(super) fn withdrawal_due(&self) -> Option<Time> {
        self.store.has_entries_to_check().then_some(Time::ZERO)
    }

    /// Checks a batch of entries, and removes the restated values that yield to them.
    pub(super) fn withdraw_some(&mut self, now: Time) -> Result<(), B::Error> {
        let mut visited = 0;
        while visited < BUDGET && self.store.has_entries_to_check() {
            visited += 1;
            let Some(entry) = self.store.check_next(self.owns())? else { continue };
            visited += entry.payload().ops().count();
            let ops = self.store.withdrawals(&entry)?;
            // A node that may not write leaves this to the owner's.
            if !ops.is_empty() && self.expulsion.is_none() {
                self.withdraw(now, ops)?;
            }
        }
        Ok(())
    }

    /// Writes removals to a feed of their own, since in the local feed they would also remove its
    /// values. That feed ends when the replica is closed.
    pub(super) fn withdraw(
        &mut self,
        now: Time,
        ops: Vec<(Collection, Vec<u8>)>,
    ) -> Result<(), B::Error> {
        let goes_on = |last: &EntryId| {
            self.store.known(&last.feed).is_some_and(|known| ends_with(known.feed(), last))
        };
        let feed = self.last_withdrawal.filter(goes_on).map(|last| last.feed);
        let feed = feed.unwrap_or_else(|| self.new_feed_id(now, self.own.key.public()));
        self.write_aside(now, feed, self.wall(now), ops)?;
        let tip = self.store.known(&feed).and_then(|known| known.feed().tips().first().copied());
        self.last_withdrawal = tip.map(|tip| EntryId { feed, number: tip.number, hash: tip.hash });
        Ok(())
    }
}
