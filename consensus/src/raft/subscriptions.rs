//! Subscriptions to changed rows.

use std::ops::RangeBounds;

use super::handle::RaftGroup;
use crate::execution::changes::{ChangesError, RowChanges};

impl<S> RaftGroup<S> {
    /// Subscribes to the rows of a key range that change above a log index, such as that of a
    /// [snapshot](super::Snapshot::index). The state machine must keep a
    /// [history](crate::StateMachine::change_history).
    ///
    /// **Consistency.** Each committed entry's changes once, in order, with none missing; or else
    /// an error. Indexes are the same on all members, and `after` may be ahead of this one.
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
