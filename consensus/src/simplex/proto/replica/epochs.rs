//! Epoch changes, and resuming from a snapshot.

use std::{cmp::Ordering, sync::Arc};

use aether_light::Certificate;

use super::{Config, Epoch, Peer, Scheme, Simplex, Tip, To, Validity};
use crate::simplex::proto::{leaders::Leaders, message::Message};

/// The number of unanswered block requests after which a claim of a later epoch is dismissed.
const MAX_ATTEMPTS: u8 = 5;

/// A peer that claims to be in a later epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct PeerAhead {
    /// The peer's number, or `None` once an epoch change has renumbered the peers.
    peer: Option<Peer>,
    epoch: u64,
    /// The number of requests since blocks last arrived.
    attempts: u8,
}

impl<S: Scheme> Simplex<S> {
    /// Returns whether a message is from the current epoch. Sends the latest finalization to a peer
    /// in an earlier epoch, and requests the missing blocks from a peer in a later one.
    pub(super) fn check_epoch(&mut self, from: Peer, epoch: u64) -> bool {
        match epoch.cmp(&self.config.epoch) {
            Ordering::Less => self.send_catch_up(from),
            Ordering::Equal => return true,
            // This node is about to start the peer's epoch too.
            Ordering::Greater if self.is_epoch_over && epoch == self.config.epoch + 1 => {}
            Ordering::Greater => {
                if self.ahead.is_none_or(|ahead| ahead.epoch < epoch) {
                    self.ahead = Some(PeerAhead { peer: Some(from), epoch, attempts: 0 });
                    self.fetch_ahead();
                }
            }
        }
        false
    }

    /// Whether a peer claims to be in a later epoch, and is being asked for the blocks.
    pub fn has_peer_ahead(&self) -> bool {
        self.ahead.is_some_and(|ahead| ahead.epoch > self.config.epoch)
    }

    /// Requests the next finalized blocks from the peer that is ahead.
    pub(super) fn fetch_ahead(&mut self) {
        let Some(ahead) = &mut self.ahead else { return };
        ahead.attempts += 1;
        let attempts = ahead.attempts;
        let to = match ahead.peer.or_else(|| self.pick_validator()) {
            Some(peer) if attempts <= 2 => To::Peer(peer),
            // The peer may have left.
            _ if attempts <= MAX_ATTEMPTS => To::Everybody,
            _ => {
                self.ahead = None;
                return;
            }
        };
        let after = self.tip.height;
        self.send(to, Message::Range { after });
    }

    /// Picks another validator, in rotation.
    fn pick_validator(&self) -> Option<Peer> {
        let places = 0..u16::try_from(self.config.validators.len()).ok()?;
        self.pick_other(places, self.turn)
    }

    /// Requests more blocks after some have arrived.
    pub(super) fn continue_catch_up(&mut self) {
        if let Some(ahead) = &mut self.ahead
            && !self.is_epoch_over
        {
            ahead.attempts = 0;
            self.fetch_ahead();
        }
    }

    /// Resumes after the store has advanced to a later block, or has the last block of the epoch.
    pub(super) fn on_resumed(
        &mut self,
        epoch: Option<Epoch>,
        (tip, finalization): (Tip, Option<Certificate>),
    ) {
        let epoch = epoch.filter(|epoch| epoch.number > self.config.epoch);
        let is_next = epoch.is_some();
        if !is_next && (tip.height <= self.tip.height || tip.view <= self.tip.view) {
            return;
        }
        (self.tip, self.finalization, self.is_epoch_over) = (tip, finalization, false);
        match epoch {
            Some(epoch) => self.change_epoch(epoch),
            None => self.prune(),
        }
        for candidate in
            self.blocks.values_mut().filter(|candidate| candidate.validity == Validity::Pending)
        {
            // The application has dropped the verification request.
            candidate.validity = Validity::Unknown;
        }
        if is_next || self.view <= tip.view {
            self.enter_view(tip.view + 1);
        }
        if is_next {
            self.start(self.permit.start());
        }
        self.continue_catch_up();
        self.make_progress();
    }

    fn change_epoch(&mut self, epoch: Epoch) {
        let Epoch { number, validators, me } = epoch;
        self.log.enter_epoch(number);
        self.leaders = Arc::new(Leaders::new(&validators));
        self.config = Arc::new(Config { epoch: number, validators, me, ..(*self.config).clone() });
        self.rounds.clear();
        self.blocks.clear();
        self.late.clear();
        self.offenders.clear();
        self.source = None;
        self.ahead = self.ahead.map(|ahead| PeerAhead { peer: None, ..ahead });
    }
}
