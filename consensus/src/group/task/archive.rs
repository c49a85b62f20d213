//! How an archive node, which retains all blocks, finds the blocks that it has missed.
//!
//! Installing a snapshot discards all stored blocks. An archive node that is offered a snapshot
//! therefore first asks every peer for its next block, whereas the protocol asks only the
//! validators that signed the latest block. The node accepts the snapshot only if no peer supplies
//! the block within a timeout. The timeout runs only while a quorum is connected, so that no single
//! peer can make an archive node lose its blocks.
//!
//! A member with a [local history](crate::StateMachine::local_history) does the same, also when it
//! joins.

use std::time::Duration;

use super::Driver;
use crate::{
    group::links,
    simplex::proto::{
        message::Message,
        replica::{Peer, To},
    },
    snapshots::Offer,
};

/// The number of ticks without a new block after which an archive node accepts a snapshot.
const MAX_IDLE_TICKS: u32 = 10;

/// The state of an archive node that has been offered a snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Search {
    /// This member's height when it last received an offer.
    height: u64,
    /// The number of ticks spent at that height while a quorum was connected.
    ticks: u32,
    /// Whether the protocol's own requests have gone unanswered.
    is_asking: bool,
    /// Whether any link counts as a quorum: the validators known here may be gone permanently, or
    /// this member has no block to lose.
    needs_no_quorum: bool,
}

impl Search {
    /// Records a snapshot offer received at this height. Returns whether to decline it.
    fn on_offer(&mut self, height: u64) -> bool {
        if self.height != height {
            (self.height, self.ticks) = (height, 0);
        }
        self.ticks <= MAX_IDLE_TICKS
    }

    /// Returns whether to ask all peers for the block. During the first tick, only the protocol's
    /// own requests are sent.
    fn on_tick(&mut self, has_quorum: bool) -> bool {
        self.is_asking |= self.ticks > 0 || !has_quorum;
        self.ticks = self.ticks.saturating_add(has_quorum.into());
        self.is_asking
    }
}

impl Driver {
    /// Whether to decline a snapshot, because a peer may have the blocks.
    pub(super) fn waits_for_blocks(&mut self, offer: &Offer) -> bool {
        let height = self.chain.height();
        let has_blocks = height > self.chain.base_height();
        let offered = offer.finality.headers.first().map_or(0, |header| header.time);
        let behind = Duration::from_millis(offered.saturating_sub(self.chain.newest().0.time));
        let wants_blocks = (self.options.archives && has_blocks)
            || self.execution.local_history().is_some_and(|kept| behind <= kept);
        if !wants_blocks {
            return false;
        }
        let search = self.search.get_or_insert_default();
        search.needs_no_quorum |= !offer.handovers.is_empty() || !has_blocks;
        search.on_offer(height)
    }

    pub(super) fn search_on_tick(&mut self) {
        self.search.take_if(|search| search.height != self.chain.height());
        let (set, is_deaf) = (&self.config.validators, self.is_behind());
        let Some(search) = self.search.as_mut().filter(|_| !is_deaf) else { return };
        let linked = self.peers.linked().0.into_iter().chain(self.config.me);
        let has_quorum = linked.map(|index| set.stake(index)).sum::<u64>() >= set.quorum()
            || (search.needs_no_quorum && self.peers.first().is_some());
        if has_quorum && search.ticks == MAX_IDLE_TICKS {
            tracing::warn!(group = %self.config.group, height = search.height,
                "no peer has the next block: a snapshot will replace the local blocks");
        }
        if search.on_tick(has_quorum) {
            self.ask_for_blocks(To::Everybody);
        }
    }

    /// Continues the search with a peer that has sent new blocks.
    pub(super) fn search_on_blocks(&mut self, from: Peer) {
        if self.search.is_some_and(|search| search.is_asking) {
            self.ask_for_blocks(To::Peer(from));
        }
    }

    pub(super) fn ask_for_blocks(&mut self, to: To) {
        let range = Message::Range { after: self.simplex.tip().height };
        self.send(to, links::frame(links::MESSAGE, &range.encode()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_gives_up_only_after_it_has_asked_a_quorum_in_vain() {
        let mut search = Search::default();
        assert!(search.on_offer(7));
        for _ in 0..2 * MAX_IDLE_TICKS {
            assert!(search.on_tick(false), "it asks those that it reaches");
        }
        for _ in 0..=MAX_IDLE_TICKS {
            assert!(search.on_offer(7));
            search.on_tick(true);
        }
        assert!(!search.on_offer(7));
        assert!(search.on_offer(8), "a block has come");
    }
}
