//! Deletes a push consumer that has had no subscriber for its `inactive_threshold`.
//!
//! The broker keeps a consumer while it has unacknowledged messages, since a worker may be
//! processing them. That suits pull consumers, but only the NATS servers know whether a push
//! consumer still has a subscriber.

use std::time::Duration;

use aether_core::Time;
use aether_mesh::Clock;

use super::Driver;
use crate::{
    error::Error,
    machine::{consumers::Progress, op::ConsumerOp, rows::Rows},
};

impl Driver<'_> {
    /// Deletes the consumer if it is inactive. Otherwise returns when to check again, if ever.
    pub(super) async fn end_if_inactive(&self) -> Result<Option<Time>, Error> {
        let Some(id) = self.id else { return Ok(None) };
        let Some(since) = self.unbound_since else { return Ok(None) };
        let Some(threshold) = self.config.inactive_threshold else { return Ok(None) };
        let now = self.server.clock.now();
        let resumes = self.config.paused_until.unwrap_or(0);
        let left = time_left(resumes, threshold).map(|left| now + left);
        let due = left.unwrap_or_default().max(since + threshold);
        if now < due {
            return Ok(Some(due));
        }
        let last_use = |rows: &dyn Rows| Ok(rows.load::<Progress>(&id).map(|row| row.active));
        let Some(last_use) = self.server.broker.read(last_use).await? else { return Ok(None) };
        // A server to which this one has no route may be serving the consumer. Such a server would
        // record activity three times per `inactive_threshold`, so wait while the last activity is
        // recent.
        if let Some(left) = time_left(last_use, threshold / 2) {
            return Ok(Some(now + left));
        } else if !self.server.is_bound(&self.notes) {
            self.feed.consumer.submit(ConsumerOp::Delete).await?;
        }
        Ok(None)
    }
}

/// Returns the time that remains of a period. `start` is the period's start in Unix milliseconds.
fn time_left(start: u64, period: Duration) -> Option<Duration> {
    let end = Duration::from_millis(start).saturating_add(period);
    end.checked_sub(Duration::from_millis(Clock::wall_millis()))
}
