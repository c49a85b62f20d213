//! What follows from a member's [anchor](crate::member::proto::Anchor) for its peers and tickets.

use aether_light::Checkpoint;

use super::Driver;
use crate::{error::OpenError, recovery::proto::Survivor, simplex::proto::replica::To};

impl Driver {
    /// Asks for the blocks before a recovery, which no certificate announces.
    pub(super) fn ask_for_anchor(&mut self, to: To) {
        if !self.member.anchor().ahead(self.config.epoch).is_empty() && !self.is_behind() {
            self.ask_for_blocks(to);
        }
    }

    /// Returns the checkpoint for a new ticket. It names no block whose state may be wrong.
    pub(super) fn checkpoint(&self) -> Result<Checkpoint, OpenError> {
        let trusted = &self.member.anchor().checkpoint;
        match self.member.spoiled() {
            Some(_) => Ok(trusted.clone()),
            None => self.chain.checkpoint_after(trusted),
        }
    }

    pub(super) fn survivor(&self) -> Survivor {
        let report = self.report();
        let is_stalled = self.progress().stalled_for.is_some();
        Survivor {
            key: self.key,
            epoch: report.epoch,
            height: report.height,
            block: report.block,
            root: report.root,
            is_voting: self.status().is_voting && !self.simplex.is_abstaining() && !is_stalled,
            has_halted: self.member.halt().is_some(),
            undecided: self.simplex.notarized().filter(|block| !block.is_empty()).count() as u64,
            recoveries: self.member.anchor().checkpoint.recoveries().len() as u64,
            lineage: self.member.anchor().lineage(&self.config.group),
        }
    }
}
