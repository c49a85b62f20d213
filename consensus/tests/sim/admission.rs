//! A member that has lost its disk, and asks for reports until it is admitted.

use aether_consensus::proto::comparison::{Admission, Comparison, Origin, REPORT_INTERVAL, Report};
use aether_core::{Hash, Time};

use crate::member::{Member, Out, Packet, key};

#[derive(Debug)]
pub(crate) struct Newcomer {
    admission: Admission,
    comparison: Comparison,
    pub(crate) ask_at: Time,
}

impl Member {
    pub(crate) fn await_admission(&mut self, now: Time) {
        self.newcomer = Some(Newcomer {
            admission: Admission::new(now, Origin::Joined),
            comparison: Comparison::new(self.key, self.config.validators.clone()),
            ask_at: now,
        });
    }

    fn hashes_at(&self, height: u64) -> Option<(Hash, Hash)> {
        let height = usize::try_from(height).ok()?;
        let block = self.chain.get(..height)?.last().map(|stored| *stored.block.hash());
        Some((block.unwrap_or(*self.config.group.as_hash()), self.roots[height]))
    }

    pub(crate) fn report(&self) -> Report {
        let height = u64::try_from(self.chain.len()).unwrap();
        let (block, root) = self.hashes_at(height).unwrap();
        let mut report = Report::new(self.config.epoch, height, block, root);
        report.has_memory = self.newcomer.is_none();
        report
    }

    pub(crate) fn ask_for_reports(&mut self, now: Time) {
        if let Some(newcomer) = self.newcomer.as_mut().filter(|newcomer| newcomer.ask_at <= now) {
            newcomer.ask_at = now + REPORT_INTERVAL;
            let others = (0..self.nodes).filter(|node| key(*node) != self.key);
            self.outputs.extend(others.map(|node| Out::Send(node, Packet::AskReport)));
        }
    }

    pub(crate) fn on_report(&mut self, now: Time, from: usize, report: Report) {
        let Some(mut newcomer) = self.newcomer.take() else { return };
        let own = self.report();
        let Newcomer { admission, comparison, .. } = &mut newcomer;
        comparison.set_validators(self.config.validators.clone());
        comparison.on_report(now, key(from), report);
        comparison.compare(now, own.height, |height| self.hashes_at(height));
        if admission.is_due(now, &own, self.simplex.is_behind(), None, comparison) {
            self.outputs.push_back(Out::Sometimes("admitted"));
            self.simplex.admit(now);
            self.drain(now);
        } else {
            self.newcomer = Some(newcomer);
        }
    }
}
