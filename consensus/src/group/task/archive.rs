//! How an archive node, which retains all blocks, finds the blocks that it has missed. One that has
//! no blocks yet starts from a snapshot, and [fetches](super::backfill) the older ones afterwards.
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

use aether_store::Batch;

use crate::{
    execution::executor::Execution,
    group::links::Peers,
    simplex::proto::replica::Config,
    snapshots::{Offer, Snapshots},
    storage::chain::Chain,
};

/// The number of ticks without a new block after which an archive node accepts a snapshot.
const MAX_IDLE_TICKS: u32 = 10;

/// The state of an archive node that has been offered a snapshot.
#[derive(Clone, Copy, Debug, Default)]
struct Search {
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

/// Which old blocks a member keeps, and its search for those that it has missed.
pub(super) struct Archive {
    keeps_all: bool,
    /// For how long the state machine keeps local rows, if it has any.
    local_history: Option<Duration>,
    search: Option<Search>,
}

impl Archive {
    pub(super) const fn new(keeps_all: bool, local_history: Option<Duration>) -> Self {
        Self { keeps_all, local_history, search: None }
    }

    /// Whether to decline a snapshot, because a peer may have the blocks.
    pub(super) fn declines(&mut self, offer: &Offer, chain: &Chain) -> bool {
        let has_blocks = chain.height() > chain.base_height();
        let offered = offer.finality.headers.first().map_or(0, |header| header.time);
        let behind = Duration::from_millis(offered.saturating_sub(chain.newest().0.time));
        let wants_blocks =
            (self.keeps_all && has_blocks) || self.local_history.is_some_and(|kept| behind <= kept);
        if !wants_blocks {
            return false;
        }
        let search = self.search.get_or_insert_default();
        search.needs_no_quorum |= !offer.handovers.is_empty() || !has_blocks;
        search.on_offer(chain.height())
    }

    /// Returns whether to ask all peers for the block after `height`.
    pub(super) fn on_tick(&mut self, height: u64, peers: &Peers, config: &Config) -> bool {
        self.search.take_if(|search| search.height != height);
        let Some(search) = &mut self.search else { return false };
        let has_quorum =
            peers.has_quorum(config) || (search.needs_no_quorum && peers.first().is_some());
        if has_quorum && search.ticks == MAX_IDLE_TICKS {
            tracing::warn!(group = %config.group, height,
                "no peer has the next block: a snapshot will replace the local blocks");
        }
        search.on_tick(has_quorum)
    }

    /// Whether to ask a peer that has sent blocks for more.
    pub(super) fn is_asking(&self) -> bool {
        self.search.is_some_and(|search| search.is_asking)
    }

    /// Prunes some old blocks that are no longer served, since peers that lack them get a snapshot
    /// instead. Returns whether any were pruned.
    pub(super) fn prune(
        &self,
        chain: &mut Chain,
        execution: &Execution,
        snapshots: &Snapshots,
        batch: &mut Batch,
    ) -> bool {
        let base = chain.base_height();
        if let Some(agreed) = execution.checkpoints().agreed()
            && agreed.before > base
            && let Some(until) = self.prunable_until(chain.newest().0.time)
            && snapshots.has(&agreed.snapshot)
            && let Err(error) = chain.prune(agreed.before, until, batch)
        {
            tracing::error!(%error, "failed to prune old blocks");
        }
        chain.base_height() > base
    }

    /// Returns the time up to which blocks may be pruned, or `None` if all are kept.
    fn prunable_until(&self, newest: u64) -> Option<u64> {
        let kept = self.local_history.and_then(|kept| kept.as_millis().try_into().ok());
        (!self.keeps_all).then(|| kept.map_or(u64::MAX, |kept| newest.saturating_sub(kept)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_kept_for_as_long_as_the_local_history() {
        let second = Some(Duration::from_secs(1));
        assert_eq!(Archive::new(true, second).prunable_until(5000), None);
        assert_eq!(Archive::new(false, second).prunable_until(5000), Some(4000));
        assert_eq!(Archive::new(false, None).prunable_until(5000), Some(u64::MAX));
    }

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
