//! Deciding when to send submitted commands to the validators.
//!
//! A frame costs both ends far more than each command in it. So a single command is sent
//! immediately, but later commands wait, as in Nagle's algorithm, and are sent with this member's
//! next vote. That hardly delays them: the next leader proposes only once the votes have arrived.

use std::time::Duration;

use tokio::time::Instant;

use super::{Driver, RESEND_AFTER, TICK};
use crate::{
    env::now,
    execution::pool::Frame,
    simplex::proto::replica::{Peer, To},
};

/// The longest time that commands wait to be sent together with a vote.
const MAX_GATHER: Duration = Duration::from_millis(10);

/// Returns how long commands may be under way on a slow link, if all members send them to all.
fn slow_transit(bytes: usize) -> Duration {
    const PER_BYTE: Duration = Duration::from_micros(200);
    const MAX: Duration = Duration::from_secs(20);
    PER_BYTE.mul_f64(bytes as f64).min(MAX)
}

/// When commands are sent next.
#[derive(Debug, Default)]
pub(super) struct Sending {
    /// The deadline for sending commands that are held back for batching.
    pub(super) gather_until: Option<Instant>,
    next_resend: Option<Instant>,
}

impl Driver {
    /// Sends the unsent commands, unless they are being held back for batching.
    pub(super) fn offer_commands(&mut self) {
        let may_wait = self.pool.is_gathering() && self.simplex.is_voting();
        if self.pool.has_unsent() && may_wait {
            self.sending.gather_until.get_or_insert_with(|| now() + MAX_GATHER);
        } else {
            self.broadcast_commands();
        }
    }

    /// Withdraws stale commands, which validators of release 0.1.0 drop without a refusal.
    pub(super) fn withdraw_stale_commands(&mut self) {
        let (validators, _) = self.peers.linked();
        if validators.into_iter().any(|index| self.is_older(Peer::validator(index))) {
            for id in self.pool.overdue(TICK) {
                self.pool.recheck(id, |commands| self.execution.refusal_of(commands));
            }
            self.offer_commands();
        }
    }

    /// Sends overdue commands again, unless they may still be on their way.
    pub(super) fn resend_overdue_commands(&mut self) {
        if self.sending.next_resend.is_some_and(|at| now() < self.slow_frames.hold(at)) {
            return;
        }
        let frames = self.pool.resend_frames(RESEND_AFTER + slow_transit(self.pool.bytes()));
        let bytes: usize = frames.iter().map(Frame::bytes).sum();
        self.sending.next_resend = Some(now() + slow_transit(bytes));
        self.send_commands(To::Validators, frames);
    }

    /// Sends the unsent commands.
    pub(super) fn broadcast_commands(&mut self) {
        self.sending.gather_until = None;
        if self.pool.has_unsent() {
            let unsent = self.pool.take_unsent();
            self.send_commands(To::Validators, unsent);
            self.update_work();
        }
    }
}
