//! Replies to other nodes' queries.
//!
//! Rules 3 to 5 of the [finder](super).

use std::time::Duration;

use aether_core::{BlobId, PublicKey, Time};

use super::{Finder, Output, QueryReply, micros, slots};
use crate::common::proto::rate::RateWindow;

/// A reply that is waiting for its random delay to elapse.
#[derive(Debug)]
pub(super) struct PendingReply {
    ids: Vec<BlobId>,
    pub(super) at: Time,
    /// Whether the driver has been asked which of the blobs are in the store.
    pub(super) is_checked: bool,
}

/// Time that a pending reply waits for the store lookup before its table entry can be reused.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

impl Finder {
    pub(super) fn on_query(&mut self, from: PublicKey, nonce: u64, ids: Vec<BlobId>, enough: u8) {
        self.answers.retain(|_, answer| !answer.is_checked || answer.at + CHECK_TIMEOUT > self.now);
        let is_known = self.answers.contains_key(&(from, nonce));
        if !self.admit_query(from) || is_known || self.answers.len() >= self.config.max_answers {
            self.stats.ignored += 1;
            return;
        }
        let at = self.now + self.random_delay(enough);
        self.answers.insert((from, nonce), PendingReply { ids, at, is_checked: false });
    }

    /// Counts a query, and returns whether the requester is within its rate limit.
    fn admit_query(&mut self, from: PublicKey) -> bool {
        let (now, config) = (self.now, &self.config);
        if !self.requesters.contains_key(&from) && self.requesters.len() >= config.max_askers {
            let oldest = self.requesters.iter().min_by_key(|(_, window)| window.since);
            if let Some(oldest) = oldest.map(|(peer, _)| *peer) {
                self.requesters.remove(&oldest);
            }
        }
        let window = self.requesters.entry(from).or_insert(RateWindow::new(now));
        window.admit(now, config.allowance, config.max_looks)
    }

    /// Draws a random reply delay. Given a random number `r` below the node count, the delay falls
    /// in the first time slot `k` for which `r < 2 e 4^k`, where `e` is `enough`.
    fn random_delay(&mut self, enough: u8) -> Duration {
        let nodes = u64::try_from(self.nodes).unwrap_or(u64::MAX);
        let drawn = self.random_below(nodes);
        let last = slots(self.nodes, enough) - 1;
        let (mut reached, mut slot) = (2 * u64::from(enough), 0);
        while drawn >= reached && slot < last {
            reached = reached.saturating_mul(4);
            slot += 1;
        }
        let within = self.random_below(micros(self.config.slot));
        self.config.slot * slot + Duration::from_micros(within)
    }

    /// Requests a store lookup for each pending reply that is due.
    pub(super) fn check_due(&mut self) {
        let now = self.now;
        let due = self.answers.iter_mut().filter(|(_, each)| !each.is_checked && each.at <= now);
        for ((from, nonce), answer) in due {
            answer.is_checked = true;
            let ids = answer.ids.clone();
            self.outputs.push_back(Output::Check { from: *from, nonce: *nonce, ids });
        }
    }

    pub(super) fn on_checked(&mut self, from: PublicKey, nonce: u64, (held, whole): (u16, u16)) {
        let Some(answer) = self.answers.remove(&(from, nonce)) else { return };
        let asked = 1u32
            .checked_shl(answer.ids.len() as u32)
            .map_or(u16::MAX, |bit| u16::try_from(bit - 1).unwrap_or(u16::MAX));
        let held = held & asked;
        if held != 0 {
            self.stats.answers += 1;
            let here = QueryReply { nonce, held, whole: whole & held };
            self.outputs.push_back(Output::Send { to: from, here });
        }
    }
}
