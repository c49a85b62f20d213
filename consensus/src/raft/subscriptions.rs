//! Subscriptions to changed rows.

use std::ops::RangeBounds;

use super::handle::RaftGroup;
use crate::execution::changes::{ChangesError, RowChanges};

impl<S> RaftGroup<S> {
    /// Subscribes to changes of the rows in a key range, starting after a log index, such as that
    /// of a [snapshot](super::Snapshot::index). The state machine must keep a
    /// [history](crate::StateMachine::change_history).
    ///
    /// **Consistency.** Yields each committed entry's changes exactly once and in order, or else
    /// fails with an error. Indexes are the same on all members, and `after` may be ahead of this
    /// member.
    ///
    /// # Errors
    /// There is no history, or it starts above `after`.
    pub fn changes<'a>(
        &self,
        keys: impl RangeBounds<&'a [u8]>,
        after: u64,
    ) -> Result<RowChanges, ChangesError> {
        self.opened.published.borrow().changes.subscribe(keys, after)
    }
}
