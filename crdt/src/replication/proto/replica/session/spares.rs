//! Sending the revoked entries that call for a repair which this node may not write.
//!
//! They travel as ordinary entries, once per session, after the removal and the changes that depend
//! on them. The peer rejects them, and [holds on to them](Replica::hold_if_revoked).

use std::collections::{BTreeSet, VecDeque};

use aether_core::{Hash, PublicKey};

use super::Session;
use crate::{
    log::proto::{id::Position, rows::Base, store::Stored},
    replication::proto::replica::{Replica, types::Output},
};

/// Stands in for a spare's local feed number, so that its rejection stops no feed.
const NO_FEED: u32 = u32::MAX;

/// The spares of one session, by entry hash.
#[derive(Clone, Debug, Default)]
pub(super) struct SpareQueue {
    unsent: VecDeque<Hash>,
    seen: BTreeSet<Hash>,
}

impl<B: Base> Replica<B> {
    /// Queues the spares that lack a copy, at the end of a comparison.
    pub(super) fn queue_spares(&mut self, peer: PublicKey) -> Result<(), B::Error> {
        let uncopied = [self.uncopied(), self.unrepaired()?].concat();
        if let Some(Session { spares, .. }) = self.sessions.get_mut(&peer) {
            spares.unsent.extend(uncopied.into_iter().filter(|hash| spares.seen.insert(*hash)));
        }
        self.pump_spares(peer)
    }

    /// Sends queued spares once all other entries are sent, while the window has capacity.
    pub(super) fn pump_spares(&mut self, peer: PublicKey) -> Result<(), B::Error> {
        let session = self.sessions.get_mut(&peer).filter(|session| session.may_read);
        let Some(Session { sending, spares, .. }) = session else { return Ok(()) };
        while sending.walkers.is_empty()
            && let Some(hash) = spares.unsent.front()
        {
            if let Some(spare) = self.store.spare(&self.space, hash)?
                && (!self.genesis.is_private() || spare.is_fit_for_private_space())
            {
                let header = spare.header().encode();
                let payload = spare.payload().as_bytes().to_vec();
                if !sending.has_capacity(header.len() + payload.len()) {
                    break;
                }
                let id = spare.header().id();
                let stored = Stored { position: Position::ZERO, id, header, payload };
                let message = sending.entry(stored, NO_FEED, true);
                self.outputs.push_back(Output::Send { to: peer, message });
            }
            spares.unsent.pop_front();
        }
        Ok(())
    }
}
