//! Ending a push consumer that has had no subscriber for its `inactive_threshold`.
//!
//! The broker keeps a consumer while messages are out, since a worker may be busy with them. That
//! is right for pulls. Only the doors know whether a push consumer still has a subscriber.

use std::time::Duration;

use aether_core::Time;
use aether_mesh::Clock;

use super::Driver;
use crate::{
    Error,
    machine::{consumers::Progress, op::ConsumerOp, rows::Rows},
};

impl Driver<'_> {
    /// Deletes the consumer if it is inactive. Otherwise returns when it may be.
    pub(super) async fn end_if_inactive(&self) -> Result<Option<Time>, Error> {
        let (Some(id), Some(since), Some(threshold)) =
            (self.id, self.unbound_since, self.config.inactive_threshold)
        else {
            return Ok(None);
        };
        let now = self.door.clock.now();
        let resumes = self.config.paused_until.unwrap_or(0);
        let left = time_left(resumes, threshold).map(|left| now + left);
        let due = left.unwrap_or_default().max(since + threshold);
        if now < due {
            return Ok(Some(due));
        }
        let last_use = |rows: &dyn Rows| Ok(rows.load::<Progress>(&id).map(|row| row.active));
        let Some(last_use) = self.door.broker.read(last_use).await? else { return Ok(None) };
        // A door that this one has no route to may serve it, and says so three times a threshold.
        if let Some(left) = time_left(last_use, threshold / 2) {
            return Ok(Some(now + left));
        } else if !self.door.is_bound(&self.notes) {
            self.feed.consumer.submit(ConsumerOp::Delete).await?;
        }
        Ok(None)
    }
}

/// Returns what is left of a period that begins at a time, in milliseconds since 1970.
fn time_left(start: u64, period: Duration) -> Option<Duration> {
    let end = Duration::from_millis(start).saturating_add(period);
    end.checked_sub(Duration::from_millis(Clock::wall_millis()))
}
