//! The history of changed rows, and subscriptions to it. Both Simplex and Raft groups use it.
//!
//! A member keeps one bounded history in memory, and a subscription is a position in it. So the
//! writer's work does not grow with the number of subscribers, and it never waits for one.
//!
//! Invariant: the history has every block above `retained_after` that changed a row.
//!
//! To mirror a range, read it in a query, and subscribe from the height of that query's view. A
//! subscriber that needs a dropped block gets `Compacted`, and must read the range again. A
//! subscription can continue at another member from `RowChanges::after`.

use std::{
    collections::VecDeque,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use tokio::sync::watch;

use crate::storage::source::Changes;

/// The bytes charged per row on top of its key and value.
const ROW_OVERHEAD: usize = 96;
/// The bytes charged per block on top of its rows.
const BLOCK_OVERHEAD: usize = 64;

/// The rows that one block wrote or removed, within a subscription's range.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeSet {
    /// The block height. Under Raft, the index of the log entry.
    pub height: u64,
    /// The keys in ascending order, each with its value after the block, or `None` if the block
    /// removed the row. Never empty. A write counts even if it left the row as it was.
    pub rows: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// The reason for which a subscription to changed rows can't start or continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangesError {
    /// The state machine keeps no [history](crate::StateMachine::change_history) of changes.
    #[error("change history is disabled: implement `StateMachine::change_history`")]
    Disabled,
    /// The next changes are no longer retained: the subscriber is too far behind, or the member has
    /// since been reopened or has installed a snapshot.
    #[error(
        "changes after height {after} are unavailable, this member's history starts after height \
         {retained_after}: read the state again, and subscribe from its height"
    )]
    Compacted {
        /// The height that the subscription has reached.
        after: u64,
        /// The lowest height from which this member can serve a subscription.
        retained_after: u64,
    },
    /// The member has stopped.
    #[error("this member has stopped: resume on another member, or reopen the group")]
    Closed,
}

#[derive(Debug)]
struct History {
    /// The blocks that changed rows, oldest first.
    blocks: VecDeque<Arc<ChangeSet>>,
    bytes: usize,
    retained_after: u64,
    /// The height up to which subscribers may read.
    published: u64,
}

impl History {
    const fn starting_after(height: u64) -> Self {
        Self { blocks: VecDeque::new(), bytes: 0, retained_after: height, published: height }
    }

    const fn check(&self, after: u64) -> Result<(), ChangesError> {
        let retained_after = self.retained_after;
        if after < retained_after {
            return Err(ChangesError::Compacted { after, retained_after });
        }
        Ok(())
    }

    /// Returns the first published block above a height.
    fn next(&self, after: u64) -> Option<Arc<ChangeSet>> {
        let next = self.blocks.get(self.blocks.partition_point(|block| block.height <= after));
        next.filter(|block| block.height <= self.published).cloned()
    }
}

fn weight(block: &ChangeSet) -> usize {
    let rows = block.rows.iter();
    let rows = rows.map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
    BLOCK_OVERHEAD + rows.map(|bytes| bytes + ROW_OVERHEAD).sum::<usize>()
}

/// The writer's side of a history. Dropping it ends the subscriptions. The default value records
/// nothing.
#[derive(Debug, Default)]
pub(crate) struct ChangeLog {
    history: Option<watch::Sender<History>>,
    max_bytes: usize,
}

impl ChangeLog {
    /// Creates an empty history that starts at `height`. If `max_bytes` is 0, nothing is recorded.
    pub(crate) fn new(max_bytes: usize, height: u64) -> Self {
        let history = (max_bytes > 0).then(|| watch::Sender::new(History::starting_after(height)));
        Self { history, max_bytes }
    }

    pub(crate) const fn is_enabled(&self) -> bool {
        self.history.is_some()
    }

    pub(crate) fn reader(&self) -> ChangeReader {
        ChangeReader(self.history.as_ref().map(watch::Sender::subscribe))
    }

    /// Adds a block's changes, which stay hidden until they are [published](Self::publish).
    pub(crate) fn record(&self, height: u64, changes: &Changes) {
        let Some(history) = self.history.as_ref().filter(|_| !changes.is_empty()) else { return };
        let block = ChangeSet { height, rows: changes.clone().into_iter().collect() };
        history.send_if_modified(|history| {
            history.bytes += weight(&block);
            // Always keep the new block, whatever its size: otherwise no subscriber could get past
            // it.
            while history.bytes > self.max_bytes
                && let Some(oldest) = history.blocks.pop_front()
            {
                history.bytes -= weight(&oldest);
                history.retained_after = oldest.height;
            }
            history.blocks.push_back(Arc::new(block));
            false
        });
    }

    /// Makes the blocks up to `height` visible to subscribers.
    pub(crate) fn publish(&self, height: u64) {
        let Some(history) = &self.history else { return };
        history.send_if_modified(|history| {
            let is_new = height > history.published;
            history.published = history.published.max(height);
            is_new
        });
    }

    /// Clears the history, and restarts it from a snapshot at `height`.
    pub(crate) fn reset(&self, height: u64) {
        if let Some(history) = &self.history {
            history.send_replace(History::starting_after(height));
        }
    }
}

/// The handles' side of a history.
#[derive(Clone, Debug)]
pub(crate) struct ChangeReader(Option<watch::Receiver<History>>);

impl ChangeReader {
    pub(crate) fn subscribe<'a>(
        &self,
        keys: impl RangeBounds<&'a [u8]>,
        after: u64,
    ) -> Result<RowChanges, ChangesError> {
        let history = self.0.clone().ok_or(ChangesError::Disabled)?;
        history.borrow().check(after)?;
        let own = |bound: Bound<&&[u8]>| bound.map(|key| key.to_vec());
        Ok(RowChanges { history, keys: (own(keys.start_bound()), own(keys.end_bound())), after })
    }
}

/// A subscription to the changed rows of a key range, from [`Group::changes`] or
/// [`RaftGroup::changes`]. It does not keep the member running.
///
/// To mirror a range, read it together with the view's [height](crate::View::height), and subscribe
/// from that height. On [`Compacted`](ChangesError::Compacted), read and subscribe again.
///
/// [`Group::changes`]: crate::Group::changes
/// [`RaftGroup::changes`]: crate::raft::RaftGroup::changes
pub struct RowChanges {
    history: watch::Receiver<History>,
    keys: (Bound<Vec<u8>>, Bound<Vec<u8>>),
    after: u64,
}

impl RowChanges {
    /// Returns the height up to which all changes were returned. It also advances over blocks that
    /// changed nothing in the range. Subscribing from this height, on any member, resumes this
    /// subscription.
    pub const fn after(&self) -> u64 {
        self.after
    }

    /// Waits for the next block that changed a row in the range. Cancel safe.
    ///
    /// **Consistency.** Yields each such block exactly once, complete and in the agreed order,
    /// after this member has applied it. Yields nothing while the member is partitioned from the
    /// group.
    ///
    /// # Errors
    /// The next changes are no longer retained, or the member has stopped and all its changes were
    /// returned. Later calls fail as well.
    pub async fn next(&mut self) -> Result<ChangeSet, ChangesError> {
        loop {
            match self.try_next()? {
                Some(changes) => return Ok(changes),
                None => self.history.changed().await.map_err(|_| ChangesError::Closed)?,
            }
        }
    }

    fn try_next(&mut self) -> Result<Option<ChangeSet>, ChangesError> {
        loop {
            let history = self.history.borrow_and_update();
            history.check(self.after)?;
            let Some(block) = history.next(self.after) else {
                self.after = self.after.max(history.published);
                return Ok(None);
            };
            // The writer needs the lock, so rows are copied without it.
            drop(history);
            self.after = block.height;
            let rows = block.rows.iter().filter(|(key, _)| self.keys.contains(key));
            let rows: Vec<_> = rows.cloned().collect();
            if !rows.is_empty() {
                return Ok(Some(ChangeSet { height: block.height, rows }));
            }
        }
    }
}

impl std::fmt::Debug for RowChanges {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RowChanges").field("after", &self.after).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    /// The bytes charged for a block that removes one row with a one-byte key.
    const BLOCK: usize = BLOCK_OVERHEAD + ROW_OVERHEAD + 1;

    fn removal(keys: &[u8]) -> Changes {
        keys.iter().map(|key| (vec![*key], None)).collect()
    }

    fn apply(log: &ChangeLog, height: u64, keys: &[u8]) {
        log.record(height, &removal(keys));
        log.publish(height);
    }

    /// Returns the height and keys of the next changes, or `None` if none are ready.
    fn poll(changes: &mut RowChanges) -> Option<Result<(u64, Vec<u8>), ChangesError>> {
        let keys = |it: ChangeSet| (it.height, it.rows.iter().map(|(key, _)| key[0]).collect());
        changes.next().now_or_never().map(|next| next.map(keys))
    }

    #[test]
    fn a_subscriber_gets_its_range_from_its_height_on() {
        let log = ChangeLog::new(usize::MAX, 0);
        for (height, keys) in (1..).zip([&[2][..], &[1, 2, 3, 4], &[], &[4], &[3], &[1]]) {
            apply(&log, height, keys);
        }
        let mut changes = log.reader().subscribe(&[2][..]..&[4][..], 1).unwrap();
        assert_eq!(poll(&mut changes), Some(Ok((2, vec![2, 3]))));
        assert_eq!(poll(&mut changes), Some(Ok((5, vec![3]))));
        apply(&log, 7, &[]);
        assert_eq!((poll(&mut changes), changes.after()), (None, 7));
        let mut inverted = log.reader().subscribe(&[4][..]..&[2][..], 0).unwrap();
        assert_eq!(poll(&mut inverted), None);
    }

    #[test]
    fn a_subscriber_may_be_ahead_of_the_member() {
        let log = ChangeLog::new(usize::MAX, 0);
        let mut changes = log.reader().subscribe(.., 2).unwrap();
        for height in 1..=2 {
            apply(&log, height, &[1]);
            assert_eq!(poll(&mut changes), None);
        }
        apply(&log, 3, &[1]);
        assert_eq!(poll(&mut changes), Some(Ok((3, vec![1]))));
    }

    #[test]
    fn only_published_blocks_are_returned_and_then_the_end() {
        let log = ChangeLog::new(usize::MAX, 0);
        let mut changes = log.reader().subscribe(.., 0).unwrap();
        (1..=2).for_each(|height| log.record(height, &removal(&[1])));
        assert_eq!(poll(&mut changes), None);
        log.publish(1);
        drop(log);
        assert_eq!(poll(&mut changes), Some(Ok((1, vec![1]))));
        assert_eq!(poll(&mut changes), Some(Err(ChangesError::Closed)));
    }

    #[test]
    fn the_oldest_blocks_go_and_who_missed_them_is_told() {
        let log = ChangeLog::new(2 * BLOCK, 0);
        let mut slow = log.reader().subscribe(.., 0).unwrap();
        (1..=3).for_each(|height| apply(&log, height, &[1]));
        let compacted = ChangesError::Compacted { after: 0, retained_after: 1 };
        (0..2).for_each(|_| assert_eq!(poll(&mut slow), Some(Err(compacted))));
        assert_eq!(log.reader().subscribe(.., 0).err(), Some(compacted));
        let mut changes = log.reader().subscribe(.., 1).unwrap();
        assert_eq!(poll(&mut changes), Some(Ok((2, vec![1]))));
        assert_eq!(poll(&mut changes), Some(Ok((3, vec![1]))));
        apply(&log, 4, &[1, 2, 3, 4, 5]);
        assert_eq!(poll(&mut changes), Some(Ok((4, vec![1, 2, 3, 4, 5]))), "above the bound");
    }

    #[test]
    fn a_snapshot_ends_the_subscriptions_below_it() {
        let log = ChangeLog::new(usize::MAX, 0);
        let [mut below, mut at] = [8, 9].map(|after| log.reader().subscribe(.., after).unwrap());
        log.reset(9);
        apply(&log, 10, &[1]);
        let compacted = ChangesError::Compacted { after: 8, retained_after: 9 };
        assert_eq!(poll(&mut below), Some(Err(compacted)));
        assert_eq!(poll(&mut at), Some(Ok((10, vec![1]))));
    }
}
