//! A leader's knowledge of one follower, and flow control.

use std::{collections::VecDeque, ops::Range};

use aether_core::Time;

/// The maximum unacknowledged appends per follower.
const MAX_APPENDS: usize = 256;
/// The number of entries by which a follower catches up per round trip. The follower applies them
/// all at once, which blocks the other groups on its node.
const CATCH_UP: u64 = 256;

/// An unacknowledged append.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Inflight {
    last: u64,
    bytes: u64,
    /// The last index of the leader's log when this append was sent.
    log_last: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Progress {
    /// The highest index up to which the follower's log matches the leader's and is synced.
    pub(super) matched: u64,
    /// The value of `matched` at the last heartbeat.
    pub(super) matched_before: u64,
    /// The next index to send.
    pub(super) next: u64,
    /// Whether the leader is still searching for the last entry at which the logs match. No entries
    /// are sent meanwhile.
    pub(super) is_probing: bool,
    inflight: VecDeque<Inflight>,
    /// The highest commit index sent.
    pub(super) commit_sent: u64,
    /// The highest index that the follower has proposed, or needs for a read.
    pub(super) awaited: u64,
    /// The highest index reported to the follower as synced by the leader.
    pub(super) reported: u64,
    /// The latest heartbeat round acknowledged.
    pub(super) round: u64,
    /// The latest round that had started when the leader learned of this follower.
    pub(super) known_since: u64,
    /// The time of the last reply in this term.
    pub(super) heard: Option<Time>,
}

impl Progress {
    pub(super) const fn new(next: u64, known_since: u64) -> Self {
        Self {
            matched: 0,
            matched_before: 0,
            next,
            is_probing: true,
            inflight: VecDeque::new(),
            commit_sent: 0,
            awaited: 0,
            reported: 0,
            round: 0,
            known_since,
            heard: None,
        }
    }

    /// Returns the indexes of the entries that may be sent now. The window is `CATCH_UP` plus the
    /// entries appended during a round trip, so that a follower with high latency keeps up too.
    pub(super) fn window(&self, log_last: u64, max_bytes: u64) -> Range<u64> {
        let bytes: u64 = self.inflight.iter().map(|append| append.bytes).sum();
        let is_open = !self.is_probing && self.inflight.len() < MAX_APPENDS && bytes < max_bytes;
        let growth = self.inflight.front().map_or(0, |oldest| log_last - oldest.log_last);
        self.next..if is_open { self.matched + 1 + CATCH_UP + growth } else { self.next }
    }

    pub(super) fn on_sent(&mut self, last: u64, bytes: u64, log_last: u64) {
        self.inflight.push_back(Inflight { last, bytes, log_last });
        self.next = last + 1;
    }

    pub(super) fn on_appended(&mut self, index: u64) {
        self.matched = self.matched.max(index);
        self.inflight.retain(|append| append.last > index);
        if self.is_probing {
            (self.is_probing, self.next) = (false, self.matched + 1);
        }
        self.next = self.next.max(self.matched + 1);
    }

    /// Whether the follower may lack entries up to `base`, which the leader has discarded.
    pub(super) const fn is_behind(&self, base: u64) -> bool {
        if self.is_probing { self.next <= base } else { self.matched < base }
    }

    /// Whether a rejection of the entry at `prev` is current, rather than stale or duplicated.
    pub(super) const fn is_rejected_by(&self, prev: u64) -> bool {
        if self.is_probing { prev + 1 == self.next } else { prev > self.matched }
    }

    /// Stops sending entries until the follower confirms that it has the one at `prev`.
    pub(super) fn probe(&mut self, prev: u64) {
        (self.is_probing, self.next) = (true, prev.max(self.matched) + 1);
        self.inflight.clear();
    }
}
