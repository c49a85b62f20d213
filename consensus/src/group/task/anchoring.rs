//! What follows from a member's [anchor](crate::member::proto::Anchor) for its peers and tickets.

use aether_light::Checkpoint;

use super::Driver;
use crate::{
    error::{OpenError, SubmitError},
    recovery::proto::Survivor,
    simplex::proto::replica::To,
};

impl Driver {
    /// Asks for the blocks before a recovery, which no certificate announces.
    pub(super) fn ask_for_anchor(&mut self, to: To) {
        if !self.member.anchor().ahead(self.config.epoch).is_empty() && !self.is_behind() {
            self.ask_for_blocks(to);
        }
    }

    /// Returns the checkpoint for a new ticket.
    pub(super) fn checkpoint(&self) -> Result<Checkpoint, SubmitError> {
        let unreadable = |error: OpenError| SubmitError::Read { reason: error.to_string() };
        let trusted = &self.member.anchor().checkpoint;
        match self.chain.header_at(self.chain.height()).map_err(unreadable)? {
            Some(latest) if latest.height > trusted.height() && self.check_state().is_ok() => {
                let handovers = self.chain.handovers(0).map_err(unreadable)?;
                Ok(Checkpoint::new(&self.config.group, &handovers, &latest))
            }
            _ => Ok(trusted.clone()),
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
