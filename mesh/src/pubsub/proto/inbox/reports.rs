//! Rule 5: scheduling of progress reports to authors.

use std::collections::BTreeMap;

use aether_core::{PublicKey, Time};

use super::types::Config;

/// The pending progress reports to neighbouring authors on one topic.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// Bytes processed since the last progress report, by author.
    waiting: BTreeMap<PublicKey, usize>,
    /// Time at which the pending reports are sent.
    due: Time,
    /// Time of the last report.
    last: Time,
}

impl Reports {
    /// Records that `bytes` more bytes of this author's stream were processed.
    pub(super) fn record(&mut self, author: PublicKey, bytes: usize, now: Time, config: &Config) {
        if self.waiting.is_empty() {
            self.due = now + config.report_after;
        }
        let unreported = self.waiting.entry(author).or_default();
        *unreported += bytes;
        if *unreported >= config.report_bytes {
            self.due = self.due.min(now.max(self.last + config.report_interval));
        }
    }

    pub(super) fn remove(&mut self, author: &PublicKey) {
        self.waiting.remove(author);
    }

    pub(super) fn due(&self) -> Option<Time> {
        Some(self.due).filter(|_| !self.waiting.is_empty())
    }

    /// Removes and returns the authors whose report is due.
    pub(super) fn take_due(&mut self, now: Time) -> impl Iterator<Item = PublicKey> + use<> {
        let due = self.due().is_some_and(|due| due <= now);
        if due {
            self.last = now;
        }
        let authors = if due { std::mem::take(&mut self.waiting) } else { BTreeMap::new() };
        authors.into_keys()
    }
}
