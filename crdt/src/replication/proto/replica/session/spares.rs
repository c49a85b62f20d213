//! Sending the revoked entries that call for a repair which this node may not write.
//!
//! They travel as ordinary entries, once per session, after the removal and the changes that depend
//! on them. The peer rejects them, and holds on to them.

use std::collections::{BTreeSet, VecDeque};

use aether_core::Hash;

use super::{Context, Session};
use crate::log::proto::{
    id::Position,
    rows::Base,
    store::{self, Stored},
};

/// Stands in for a spare's local feed number, so that its rejection stops no feed.
const NO_FEED: u32 = u32::MAX;

/// The spares of one session, by entry hash.
#[derive(Clone, Debug, Default)]
pub(super) struct SpareQueue {
    unsent: VecDeque<Hash>,
    seen: BTreeSet<Hash>,
}

impl Session {
    /// Queues the spares that lack a copy, at the end of a comparison.
    pub(crate) fn queue_spares<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        uncopied: Vec<Hash>,
    ) -> Result<(), B::Error> {
        let spares = &mut self.spares;
        spares.unsent.extend(uncopied.into_iter().filter(|hash| spares.seen.insert(*hash)));
        self.pump_spares(cx)
    }

    /// Sends queued spares once all other entries are sent, while the window has capacity.
    pub(super) fn pump_spares<B: Base>(&mut self, cx: &mut Context<'_, B>) -> Result<(), B::Error> {
        while self.may_read
            && self.sending.walkers.is_empty()
            && let Some(hash) = self.spares.unsent.front()
        {
            if let Some(spare) = store::spare(cx.log.store().rows(), &cx.log.space(), hash)?
                && cx.log.has_allowed_form(&spare)
            {
                let header = spare.header().encode();
                let payload = spare.payload().as_bytes().to_vec();
                if !self.sending.has_capacity(header.len() + payload.len()) {
                    break;
                }
                let id = spare.header().id();
                let stored = Stored { position: Position::ZERO, id, header, payload };
                cx.outbox.send(self.peer, self.sending.entry(stored, NO_FEED, true));
            }
            self.spares.unsent.pop_front();
        }
        Ok(())
    }
}
