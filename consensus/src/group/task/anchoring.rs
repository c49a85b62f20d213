//! Leading a member to its [anchor](crate::recovery::anchor), through the recoveries on the way.

use aether_light::Checkpoint;

use super::Driver;
use crate::{
    elections::proto::recovery,
    error::{OpenError, SubmitError},
    recovery::proto::{Survivor, is_fresh_recovery},
    simplex::proto::replica::To,
};

impl Driver {
    /// Passes a recovery that is due, and lets a member with memory vote once it has arrived.
    pub(super) fn follow_anchor(&mut self) {
        if self.halt.is_some() {
            return;
        }
        let Some(next) = self.anchor.ahead(self.config.epoch).first() else {
            if self.admission.is_none() && self.chain.height() >= self.anchor.height {
                self.simplex.admit(self.clock.now());
            }
            return;
        };
        if next.header.parent == self.simplex.tip().hash {
            let chunk = recovery::chunk(&self.config.group, next);
            self.simplex.follow_recovery(&self.anchor.checkpoint, chunk);
        }
    }

    /// Asks for the blocks before a recovery, which no certificate announces.
    pub(super) fn ask_for_anchor(&mut self, to: To) {
        if !self.anchor.ahead(self.config.epoch).is_empty() && !self.is_behind() {
            self.ask_for_blocks(to);
        }
    }

    /// Whether the group stands at its last recovery, so that there are no votes to remember.
    pub(super) fn is_just_recovered(&self) -> bool {
        let others = self.comparison.reports(self.clock.now()).map(|(_, report)| report);
        is_fresh_recovery(&self.anchor.lineage(&self.config.group), &self.report(), others)
    }

    /// Returns the checkpoint for a new ticket.
    pub(super) fn checkpoint(&self) -> Result<Checkpoint, SubmitError> {
        let unreadable = |error: OpenError| SubmitError::Read { reason: error.to_string() };
        let trusted = &self.anchor.checkpoint;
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
            has_halted: self.halt.is_some(),
            undecided: self.simplex.notarized().filter(|block| !block.is_empty()).count() as u64,
            recoveries: self.anchor.checkpoint.recoveries().len() as u64,
            lineage: self.anchor.lineage(&self.config.group),
        }
    }
}
