//! The balancer's per-call state.

use aether_core::Time;

use super::{
    instances::SentAttempt,
    types::{Call, InstanceId, Outcome, OwnerKey, Target},
};

/// A call in flight.
#[derive(Debug)]
pub(super) struct ActiveCall {
    pub(super) call: Call,
    /// Whether the call is queued while all instances are overloaded.
    pub(super) can_queue: bool,
    /// The call's weight, counted against `max_calls`.
    pub(super) weight: usize,
    pub(super) running: Vec<SentAttempt>,
    /// The instances that the call was sent to, in order.
    pub(super) tried: Vec<InstanceId>,
    pub(super) retries: u32,
    pub(super) retry_at: Option<Time>,
    pub(super) hedge_at: Option<Time>,
    /// The outcome of the last failed attempt.
    pub(super) last: Option<Outcome>,
    /// The call's current key in the timer set.
    pub(super) timer: Time,
}

impl ActiveCall {
    pub(super) fn new(call: Call, can_queue: bool, weight: usize) -> Self {
        Self {
            call,
            can_queue: can_queue && !call.target.is_fixed(),
            weight,
            running: Vec::new(),
            tried: Vec::new(),
            retries: 0,
            retry_at: None,
            hedge_at: None,
            last: None,
            timer: call.deadline,
        }
    }

    /// Returns the key whose owner should handle the call.
    pub(super) fn key(&self) -> Option<OwnerKey> {
        match self.call.target {
            Target::Owner(key) => Some(key),
            Target::Any | Target::Every | Target::Peer(_) => None,
        }
    }

    /// Returns the time of the next retry, hedge or deadline.
    pub(super) fn next_timer(&self) -> Time {
        let others = self.retry_at.into_iter().chain(self.hedge_at);
        others.chain([self.call.deadline]).min().unwrap_or(self.call.deadline)
    }
}
