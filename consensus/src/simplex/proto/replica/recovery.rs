//! Ending an epoch by the operator's word instead of a quorum's.

use aether_light::{Checkpoint, Choice, Handover};

use super::{Scheme, Simplex};
use crate::simplex::proto::message::Chunk;

impl<S: Scheme> Simplex<S> {
    /// Finalizes the blocks of a chunk that lead from the tip to a recovery of `trusted`. Ignores
    /// any other chunk.
    pub(crate) fn follow_recovery(&mut self, trusted: &Checkpoint, chunk: Chunk) {
        let Chunk { mut blocks, finalization } = chunk;
        let vote = *finalization.vote();
        let is_this = |recovery: &Handover| recovery.finalization == finalization;
        if !trusted.recoveries().iter().any(is_this)
            || vote.epoch != self.config.epoch
            || self.is_epoch_over
        {
            return;
        }
        blocks.retain(|block| block.header().height > self.tip.height);
        let last = blocks.iter().try_fold(self.tip.hash, |parent, block| {
            (block.header().parent == parent).then_some(*block.hash())
        });
        if last.map(Choice::Finalize) == Some(vote.choice) {
            self.finalize_chain(vote.view, &blocks, finalization);
            self.update_timers();
        }
    }
}
