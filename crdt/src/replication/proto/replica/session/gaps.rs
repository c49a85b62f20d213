//! Telling a lasting difference from entries that are on their way.
//!
//! Digests can't: in a busy space they always differ. A difference lasts if, in some feed, the side
//! that is behind doesn't advance from one comparison to the next, and neither side is catching up
//! in other feeds.

use std::{collections::BTreeMap, mem, time::Duration};

use aether_core::Time;

use crate::{log::proto::id::FeedId, replication::proto::sync::Reason};

/// Maximum number of feeds tracked per session, about 130 bytes each.
const MAX_GAPS: usize = 1024;
/// The number of comparisons that must find a gap unchanged before it is reported.
pub(super) const MIN_SIGHTINGS: u8 = 3;
/// How long a gap must last to be reported, unless the peer rejects the entries.
const MIN_AGE: Duration = Duration::from_secs(20);

/// A feed's highest entry numbers on two replicas whose rows for it differ.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tops {
    pub(super) ours: u64,
    pub(super) theirs: u64,
}

#[derive(Clone, Copy, Debug)]
struct Gap {
    /// The highest entry number of the side that is behind.
    behind: u64,
    /// The time of the first sighting.
    since: Option<Time>,
    sightings: u8,
    is_lasting: bool,
    rejection: Option<Reason>,
}

impl Gap {
    const fn new(behind: u64) -> Self {
        Self { behind, since: None, sightings: 0, is_lasting: false, rejection: None }
    }
}

/// The feeds that differed at the last comparison.
#[derive(Clone, Debug, Default)]
pub(super) struct Gaps {
    feeds: BTreeMap<FeedId, Gap>,
    /// The fewest entries by which the replicas differed since the oldest gap opened.
    least_distance: u64,
    /// The peer's highest entry numbers in the feeds in which it was ahead.
    ahead: Vec<(FeedId, u64)>,
}

impl Gaps {
    /// Records the result of a comparison.
    pub(super) fn observe(&mut self, now: Time, differing: &BTreeMap<FeedId, Tops>) {
        let distances = differing.values().map(|tops| tops.ours.abs_diff(tops.theirs));
        let distance = distances.fold(0, u64::saturating_add);
        let is_catching_up = distance < self.least_distance;
        let ahead = differing.iter().filter(|(_, tops)| tops.theirs > tops.ours).take(MAX_GAPS);
        self.ahead = ahead.map(|(feed, tops)| (*feed, tops.theirs)).collect();
        let before = mem::take(&mut self.feeds);
        for (feed, tops) in differing.iter().take(MAX_GAPS) {
            let behind = tops.ours.min(tops.theirs);
            let old = before.get(feed).filter(|gap| behind <= gap.behind && !is_catching_up);
            let mut gap = old.copied().unwrap_or(Gap::new(behind));
            let age = now.since(*gap.since.get_or_insert(now));
            gap.sightings = gap.sightings.saturating_add(1);
            gap.is_lasting = gap.sightings >= MIN_SIGHTINGS && age >= MIN_AGE;
            self.feeds.insert(*feed, gap);
        }
        if self.feeds.values().all(|gap| gap.sightings == 1) {
            self.least_distance = distance;
        }
    }

    /// Whether the peer has shown entries beyond this replica's current `top` of their feed.
    pub(super) fn is_peer_ahead(&self, top: impl Fn(&FeedId) -> u64) -> bool {
        self.ahead.iter().any(|(feed, theirs)| *theirs > top(feed))
    }

    /// Records that an entry has crossed the link and was new to the side that is behind.
    pub(super) fn advance(&mut self, feed: &FeedId, number: u64) {
        // Keep the number: a peer that denies this node hides its rows, and is sent old entries.
        if let Some(gap) = self.feeds.get_mut(feed).filter(|gap| number > gap.behind) {
            *gap = Gap::new(number);
        }
    }

    /// Records that the peer rejected an entry of a feed. Returns whether a quick retry may help.
    pub(super) fn reject(&mut self, feed: &FeedId, reason: Reason) -> bool {
        let Some(gap) = self.feeds.get_mut(feed) else { return true };
        if gap.rejection.is_none() || reason != Reason::Unknown {
            gap.rejection = Some(reason);
        }
        !gap.is_lasting
    }

    /// Returns the feeds whose entries the peer keeps rejecting.
    pub(super) fn rejected(&self) -> impl Iterator<Item = (&FeedId, Reason)> {
        // Other reasons may pass as further entries arrive.
        let is_final =
            |gap: &Gap| gap.sightings > MIN_SIGHTINGS || gap.rejection == Some(Reason::Quota);
        let repeated = self.feeds.iter().filter(move |(_, gap)| is_final(gap));
        repeated.filter_map(|(feed, gap)| Some((feed, gap.rejection?)))
    }

    /// Whether the replicas stay different in this feed.
    pub(super) fn is_lasting(&self, feed: &FeedId) -> bool {
        self.feeds.get(feed).is_some_and(|gap| gap.is_lasting)
    }

    /// Returns a feed in which the replicas stay different.
    pub(super) fn lasting(&self) -> Option<&FeedId> {
        self.feeds.iter().find_map(|(feed, gap)| gap.is_lasting.then_some(feed))
    }
}

#[cfg(test)]
mod tests {
    use aether_core::PublicKey;

    use super::*;

    #[test]
    fn a_peer_is_ahead_until_all_that_it_has_shown_has_arrived() {
        let feed = FeedId { author: PublicKey::from_bytes([1; 32]), incarnation: 1 };
        let mut gaps = Gaps::default();
        gaps.observe(Time::ZERO, &[(feed, Tops { ours: 1, theirs: 3 })].into());
        gaps.advance(&feed, 2);
        assert!(gaps.is_peer_ahead(|_| 2) && !gaps.is_peer_ahead(|_| 3));
    }
}
