//! An archive's search for the blocks that it has missed.
//!
//! A snapshot replaces all blocks. An archive that is offered one therefore asks each of its peers
//! for the next block, and accepts only when none has had it for a while. The protocol alone would
//! ask only the validators that signed the latest block.

use super::Driver;
use crate::{
    execution::machine::StateMachine,
    group::links,
    simplex::proto::{
        message::Message,
        replica::{Peer, To},
    },
};

/// The ticks without a new block after which an archive takes a snapshot.
const PATIENCE: u32 = 10;

/// The state of an archive that has been offered a snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Search {
    /// The height at the last offer.
    height: u64,
    /// The ticks since it reached that height, as far as it had links.
    ticks: u32,
    /// Whether the protocol's own requests have been in vain.
    is_asking: bool,
}

impl<S: StateMachine> Driver<S> {
    /// Whether to decline a snapshot for now.
    pub(super) fn waits_for_blocks(&mut self) -> bool {
        let height = self.chain.height();
        if !self.options.archives || height == self.chain.base_height() {
            return false;
        }
        let search = self.search.get_or_insert_default();
        if search.height != height {
            (search.height, search.ticks) = (height, 0);
        }
        search.ticks <= PATIENCE
    }

    pub(super) fn search_on_tick(&mut self) {
        self.search.take_if(|search| search.height != self.chain.height());
        let has_links = self.peers.first().is_some() && !self.is_behind();
        let Some(search) = self.search.as_mut().filter(|_| has_links) else { return };
        search.ticks = search.ticks.saturating_add(1);
        if search.ticks == PATIENCE {
            tracing::warn!(group = %self.config.group, height = search.height,
                "no peer has the next block: a snapshot will replace the blocks here");
        }
        if search.ticks > 1 {
            search.is_asking = true;
            self.ask_for_blocks(To::Everybody);
        }
    }

    /// Goes on with a peer that has sent new blocks.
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
