//! Taking commands from this member's handles, and sending them to the validators.

use std::time::Duration;

use tokio::sync::oneshot;

use super::Driver;
use crate::{
    env::{now, random_nonce},
    error::SubmitError,
    execution::{
        parts::proto::split,
        pool::Order,
        proto::LASTING,
        replies::{Answer, Reply},
    },
    simplex::proto::replica::To,
};

/// The reply channel for each part of a large command, or the reason that no part was accepted.
pub(crate) type Parts = Result<Vec<Answer>, SubmitError>;

impl Driver {
    /// Checks that this member can take commands.
    pub(super) fn check_health(&self) -> Result<(), SubmitError> {
        self.check_serving()?;
        if self.is_behind() {
            self.store.check_room(1)?;
        }
        Ok(())
    }

    /// Adds all parts of a large command to the pool, or none.
    pub(super) fn submit_large(&mut self, bytes: &[u8], order: Order) -> Parts {
        self.execution.check_len(bytes.len())?;
        self.check_health()?;
        self.execution.check(bytes)?;
        let parts = split(bytes, random_nonce());
        self.pool.check_parts(&parts, self.config.validators.len())?;
        let mebibytes = u32::try_from(bytes.len().div_ceil(1 << 20)).unwrap_or(u32::MAX);
        let expires = expiry_after(self.time(), self.options.expiry.saturating_mul(mebibytes));
        let submit = |part: &Vec<u8>| {
            let (reply, answer) = oneshot::channel();
            self.pool.submit(part, reply, expires, order);
            answer
        };
        Ok(parts.iter().map(submit).collect())
    }

    /// Adds a command to the pool. The state machine is asked last, so that an overloaded member
    /// doesn't decode what it has no room for.
    pub(super) fn on_submit(&mut self, bytes: &[u8], reply: Reply, expires: u64) {
        let checked = self
            .check_health()
            .and_then(|()| self.pool.check_quota(bytes.len(), self.config.validators.len()))
            .and_then(|()| self.execution.check(bytes));
        match checked {
            Ok(()) => self.pool.submit(bytes, reply, expires, Order::Kept),
            // The submitter may have dropped the receiver.
            Err(error) => drop(reply.send(Err(error))),
        }
    }

    pub(super) fn expiry(&self) -> u64 {
        expiry_after(self.time(), self.options.expiry)
    }

    /// Sends the unsent commands, unless they are being held back for batching.
    pub(super) fn offer_commands(&mut self) {
        let may_wait = self.pool.is_gathering() && self.simplex.is_voting();
        if self.pool.has_unsent() && may_wait {
            self.sending.gather(now());
        } else {
            self.broadcast_commands();
        }
    }

    /// Sends the unsent commands.
    pub(super) fn broadcast_commands(&mut self) {
        self.sending.on_sent();
        if self.pool.has_unsent() {
            let unsent = self.pool.take_unsent();
            self.send_commands(To::Validators, unsent);
            self.update_work();
        }
    }
}

/// Returns when a command from `time` expires. No block takes one that lasts too long.
fn expiry_after(time: u64, lifetime: Duration) -> u64 {
    let lifetime = lifetime.min(Duration::from_millis(LASTING - 60_000));
    time.saturating_add(u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX))
}
