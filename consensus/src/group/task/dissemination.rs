//! Deciding when to send submitted commands to the validators.
//!
//! A frame costs both ends far more than each command in it. So a single command is sent
//! immediately, but later commands wait, as in Nagle's algorithm, and are sent with this member's
//! next vote. That hardly delays them: the next leader proposes only once the votes have arrived.

use std::time::Duration;

use tokio_util::bytes::Bytes;

use super::{Driver, RESEND_AFTER, TICK};
use crate::{
    env::now,
    execution::machine::StateMachine,
    group::links,
    simplex::proto::replica::{Peer, To},
};

/// The longest time that commands wait to be sent together with a vote.
const MAX_GATHER: Duration = Duration::from_millis(10);
/// The queued bytes at which a link counts as busy: more than votes and reports take.
const BUSY: usize = 32 << 10;

impl<S: StateMachine> Driver<S> {
    /// Sends the unsent commands, unless they are being held back for batching.
    pub(super) fn offer_commands(&mut self) {
        let may_wait = self.pool.is_gathering() && self.simplex.is_voting();
        if self.pool.has_unsent() && may_wait {
            self.gather_until.get_or_insert_with(|| now() + MAX_GATHER);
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

    /// Sends overdue commands again, except on links that are still busy with earlier ones.
    pub(super) fn resend_overdue_commands(&mut self) {
        let (validators, _) = self.peers.linked();
        let validators = validators.into_iter().map(Peer::validator);
        let free: Vec<_> =
            validators.filter(|peer| self.peers.queued_bytes(*peer) < BUSY).collect();
        for frame in self.pool.resend_frames(RESEND_AFTER) {
            let bytes = Bytes::from(frame.encode(links::COMMANDS));
            free.iter().for_each(|peer| self.send(To::Peer(*peer), bytes.clone()));
        }
    }

    /// Sends the unsent commands.
    pub(super) fn broadcast_commands(&mut self) {
        self.gather_until = None;
        if self.pool.has_unsent() {
            let unsent = self.pool.take_unsent(self.expiry());
            self.send_commands(To::Validators, unsent);
            self.update_work();
        }
    }
}
