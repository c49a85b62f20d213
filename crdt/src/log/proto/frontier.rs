//! Frontiers: the entries of other feeds that an entry cites, and when a cited entry no longer has
//! to be waited for.
//!
//! A frontier is a *delta*: the entries that an author has received since its previous entry. An
//! entry's causal context is the union of the frontiers down its feed, and all their dependencies.
//!
//! 1. **Citing.** An entry cites the tips of each feed that its operations refer to. It also cites
//!    up to [`MAX_LAZY`] tips of other feeds that advanced since they were last cited. Those that
//!    have waited longest come first, and each is cited at most once per [`LAZY`]. For a forked
//!    feed, both tips are cited.
//! 2. **Settled.** A citation is *settled* once a replica need not wait for the cited entry. Let
//!    that be entry `h`, with number `n` in feed `f`. The citation is settled if `h` is stored. It
//!    is settled if `f` has fork evidence at or below `n`, since every replica may then have
//!    evicted `h` ([`Evidence::excuses`]). It is also settled if `f` will retain no more entries:
//!    `f` is void, exceeds its author's feed limit, or is pinned below `h`. For a feed with no
//!    retained entries, the sender first sends the feed's first header, the *credential*, which
//!    shows its authority.
//! 3. **Waiting.** An entry isn't ingested until all its citations are settled.
//!
//! Invariant: an entry that one honest replica ingested can be ingested by any other that has the
//! first one's entries and evidence. Evidence is signed, so a sender can't settle a citation by
//! merely claiming a fork. Its number only decreases, so a settled citation stays settled. A cited
//! entry that still arrives later is harmless: state is a function of the set of entries, never of
//! their order.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::Time;

use super::{
    entry::{MAX_FRONTIER, MAX_ROWS_PER_FEED},
    feed::Evidence,
    id::{EntryId, FeedId},
};

/// Maximum number of citations of feeds that the entry's operations don't refer to.
pub const MAX_LAZY: usize = 8;

/// Minimum interval between citations of a feed, unless operations refer to that feed.
pub const LAZY: Duration = Duration::from_secs(1);

/// Whether the cited entry need not be waited for (rule 2). `evidence` is the cited feed's fork
/// evidence.
#[must_use]
pub fn is_settled(cited: &EntryId, is_held: bool, evidence: Option<Evidence>) -> bool {
    is_held || evidence.is_some_and(|evidence| evidence.excuses(cited.number))
}

/// Returns the first entry of a frontier that the citing entry must still wait for.
pub fn missing(
    frontier: &[EntryId],
    is_held: impl Fn(&EntryId) -> bool,
    evidence: impl Fn(&FeedId) -> Option<Evidence>,
) -> Option<EntryId> {
    let settled = |cited: &&EntryId| is_settled(cited, is_held(cited), evidence(&cited.feed));
    frontier.iter().find(|cited| !settled(cited)).copied()
}

/// The feeds that an author has yet to cite (rule 1). About 100 bytes per feed that ever advanced.
#[derive(Clone, Debug, Default)]
pub struct CitationQueue {
    /// Feeds with new entries since they were last cited, ordered by the arrival of the first new
    /// entry.
    uncited: BTreeSet<(Time, FeedId)>,
    since: BTreeMap<FeedId, Time>,
    cited: BTreeMap<FeedId, Time>,
}

impl CitationQueue {
    /// Records that another author's feed advanced.
    pub fn went_on(&mut self, now: Time, feed: FeedId) {
        if let std::collections::btree_map::Entry::Vacant(vacant) = self.since.entry(feed) {
            vacant.insert(now);
            self.uncited.insert((now, feed));
        }
    }

    /// Chooses the feeds for a new entry to cite: all of `named`, then other feeds while there is
    /// room. `tips` returns a feed's number of tips, and `cited` is the number of entries already
    /// cited.
    ///
    /// The cost is linear in the number of recently cited feeds, which are skipped one by one.
    pub fn choose(
        &self,
        now: Time,
        named: &[FeedId],
        cited: usize,
        tips: impl Fn(&FeedId) -> usize,
    ) -> Vec<FeedId> {
        let mut chosen = named.to_vec();
        let rows = |feed: &FeedId| tips(feed).min(MAX_ROWS_PER_FEED);
        let taken = named.iter().fold(cited, |sum, feed| sum.saturating_add(rows(feed)));
        let mut capacity = MAX_LAZY.min(MAX_FRONTIER.saturating_sub(taken));
        for (_, feed) in &self.uncited {
            if capacity == 0 {
                break;
            }
            let is_recent = self.cited.get(feed).is_some_and(|at| now.since(*at) < LAZY);
            let count = rows(feed);
            if !is_recent && (1..=capacity).contains(&count) && !named.contains(feed) {
                capacity -= count;
                chosen.push(*feed);
            }
        }
        chosen
    }

    /// Records that a new entry cited the tips of these feeds.
    pub fn cited(&mut self, now: Time, feeds: &[FeedId]) {
        for feed in feeds {
            if let Some(since) = self.since.remove(feed) {
                self.uncited.remove(&(since, *feed));
            }
            self.cited.insert(*feed, now);
        }
    }

    /// Returns the number of feeds still to be cited.
    pub fn open(&self) -> usize {
        self.uncited.len()
    }
}

#[cfg(test)]
mod tests {
    use aether_core::{Hash, PublicKey};

    use super::*;
    use crate::log::proto::feed::Tip;

    fn feed(author: u8) -> FeedId {
        FeedId { author: PublicKey::from_bytes([author; 32]), incarnation: 1 }
    }

    fn entry(author: u8, number: u64) -> EntryId {
        EntryId { feed: feed(author), number, hash: Hash::from_bytes([9; 32]) }
    }

    fn evidence(number: u64) -> Option<Evidence> {
        let tip = |byte| Tip { number, hash: Hash::from_bytes([byte; 32]) };
        Evidence::of(tip(1), tip(2))
    }

    #[test]
    fn a_citation_is_settled_by_what_is_held_or_by_a_fork_at_or_below_it() {
        assert!(is_settled(&entry(1, 5), true, None));
        assert!(!is_settled(&entry(1, 5), false, None));
        for (number, settled) in [(4, true), (5, true), (6, false)] {
            assert_eq!(is_settled(&entry(1, 5), false, evidence(number)), settled, "{number}");
        }
    }

    #[test]
    fn an_entry_waits_for_the_first_citation_that_is_not_settled() {
        let frontier = [entry(1, 5), entry(2, 5), entry(3, 5), entry(4, 5)];
        let is_held = |id: &EntryId| id.feed == feed(1);
        let forked = |id: &FeedId| if *id == feed(2) { evidence(3) } else { None };
        assert_eq!(missing(&frontier, is_held, forked), Some(frontier[2]));
        assert_eq!(missing(&frontier[..2], is_held, forked), None);
        assert_eq!(missing(&[], is_held, forked), None);
    }

    #[test]
    fn feeds_are_cited_lazily_oldest_news_first_and_once_a_second() {
        let mut citing = CitationQueue::default();
        for author in 1..=10 {
            citing.went_on(Time::from_millis(100 - u64::from(author)), feed(author));
        }
        let now = Time::from_millis(200);
        let chosen = citing.choose(now, &[feed(20)], 0, |_| 1);
        let expected: Vec<FeedId> = [20].into_iter().chain((3..=10).rev()).map(feed).collect();
        assert_eq!(chosen, expected, "what is named, and then what waited longest");
        citing.cited(now, &chosen);
        assert_eq!((citing.open(), citing.choose(now, &[], 0, |_| 1)), (2, vec![feed(2), feed(1)]));
        citing.went_on(now, feed(9));
        assert!(!citing.choose(now + LAZY / 2, &[], 0, |_| 1).contains(&feed(9)));
        assert!(citing.choose(now + LAZY, &[], 0, |_| 1).contains(&feed(9)));
        assert_eq!(citing.choose(now, &[feed(9)], 0, |_| 1)[0], feed(9), "operations name it");
    }

    #[test]
    fn both_tips_of_a_forked_feed_are_cited_or_none() {
        let mut citing = CitationQueue::default();
        (1..=8).for_each(|author| citing.went_on(Time::ZERO, feed(author)));
        let tips = |id: &FeedId| if *id == feed(8) { 2 } else { 1 };
        let chosen = citing.choose(Time::ZERO, &[], 0, tips);
        assert_eq!(chosen.len(), 7, "the last would need room for two");
        assert!(!chosen.contains(&feed(8)));
        assert_eq!(citing.choose(Time::ZERO, &[], 0, |_| 2).len(), 4);
        assert_eq!(citing.choose(Time::ZERO, &[], 0, |_| 0), []);
    }

    #[test]
    fn what_is_cited_lazily_leaves_capacity_for_what_is_named() {
        let mut citing = CitationQueue::default();
        (100..=120).for_each(|author| citing.went_on(Time::ZERO, feed(author)));
        let named: Vec<FeedId> = (1..=30).map(feed).collect();
        let two = |id: &FeedId| if named.contains(id) { 2 } else { 1 };
        assert_eq!(citing.choose(Time::ZERO, &named, 0, two).len(), 30 + 4, "64 rows in all");
        assert_eq!(citing.choose(Time::ZERO, &named, 3, two).len(), 30 + 1);
        assert_eq!(citing.choose(Time::ZERO, &named, 9, two).len(), 30);
    }

    #[test]
    fn a_feed_named_and_new_is_cited_once() {
        let mut citing = CitationQueue::default();
        citing.went_on(Time::ZERO, feed(1));
        assert_eq!(citing.choose(Time::ZERO, &[feed(1)], 0, |_| 1), [feed(1)]);
        citing.cited(Time::ZERO, &[feed(1)]);
        assert_eq!(citing.open(), 0);
        citing.went_on(Time::ZERO, feed(1));
        citing.went_on(Time::from_millis(5), feed(1));
        assert_eq!(citing.open(), 1);
    }
}
