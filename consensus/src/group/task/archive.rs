//! An archive's search for the blocks that it has missed.
//!
//! A snapshot replaces all blocks. An archive that is offered one therefore asks each of its peers
//! for the next block, and accepts the snapshot only after no peer has supplied that block for some
//! time. The protocol alone would ask only the validators that signed the latest block. That time
//! counts only while a quorum is connected, so that no single peer can make an archive lose its
//! blocks.

use super::Driver;
use crate::{
    execution::machine::StateMachine,
    group::links,
    simplex::proto::{
        message::Message,
        replica::{Peer, To},
    },
    snapshots::Offer,
};

/// The ticks without a new block after which an archive takes a snapshot.
const MAX_IDLE_TICKS: u32 = 10;

/// The state of an archive that has been offered a snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Search {
    /// The height at the last offer.
    height: u64,
    /// The ticks since it reached that height, in which it could ask a quorum.
    ticks: u32,
    /// Whether the protocol's own requests have gone unanswered.
    is_asking: bool,
    /// Whether the validators have changed, so that the known ones may be gone for good. Any link
    /// then counts as a quorum.
    has_new_validators: bool,
}

impl Search {
    /// Notes an offer at this height. Returns whether to decline it.
    fn on_offer(&mut self, height: u64) -> bool {
        if self.height != height {
            (self.height, self.ticks) = (height, 0);
        }
        self.ticks <= MAX_IDLE_TICKS
    }

    /// Returns whether to ask all peers. The protocol's own requests have the first tick.
    fn on_tick(&mut self, has_quorum: bool) -> bool {
        self.is_asking |= self.ticks > 0 || !has_quorum;
        self.ticks = self.ticks.saturating_add(has_quorum.into());
        self.is_asking
    }
}

impl<S: StateMachine> Driver<S> {
    /// Whether to decline a snapshot, because a peer may have the blocks.
    pub(super) fn waits_for_blocks(&mut self, offer: &Offer) -> bool {
        let height = self.chain.height();
        if !self.options.archives || height == self.chain.base_height() {
            return false;
        }
        let search = self.search.get_or_insert_default();
        search.has_new_validators |= !offer.handovers.is_empty();
        search.on_offer(height)
    }

    pub(super) fn search_on_tick(&mut self) {
        self.search.take_if(|search| search.height != self.chain.height());
        let (set, is_deaf) = (&self.config.validators, self.is_behind());
        let Some(search) = self.search.as_mut().filter(|_| !is_deaf) else { return };
        let linked = self.peers.linked().0.into_iter().chain(self.config.me);
        let has_quorum = linked.map(|index| set.stake(index)).sum::<u64>() >= set.quorum()
            || (search.has_new_validators && self.peers.first().is_some());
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

    fn ask_for_blocks(&mut self, to: To) {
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
