//! The limit on how often a peer may replace a branch. See rule 7 of the [module](super).

use std::{collections::BTreeMap, time::Duration};

use aether_core::{PublicKey, Time};

use crate::log::proto::{entry::Header, id::FeedId, rows::Rows, store::EntryStore};

/// Maximum number of branch replacements per peer, feed and minute.
const MAX_BRANCH_CHANGES: u32 = 16;
const MINUTE: Duration = Duration::from_secs(60);

/// A rate limiter for branch replacements: the window's start and the count, by peer and feed.
/// About 120 bytes per pair that was active in the last minute.
#[derive(Clone, Debug, Default)]
pub(super) struct BranchLimiter(BTreeMap<(PublicKey, FeedId), (Time, u32)>);

impl BranchLimiter {
    pub(super) fn count(&mut self, now: Time, peer: PublicKey, feed: FeedId) {
        self.0.retain(|_, (since, _)| now.since(*since) < MINUTE);
        let (_, count) = self.0.entry((peer, feed)).or_insert((now, 0));
        *count += 1;
    }

    /// Whether an entry would replace a branch beyond the peer's limit. A Byzantine author can
    /// sign new branches continuously.
    pub(super) fn refuses<R: Rows>(
        &self,
        now: Time,
        peer: PublicKey,
        header: &[u8],
        store: &EntryStore<R>,
    ) -> Result<bool, R::Error> {
        if self.0.is_empty() {
            return Ok(false);
        }
        let Ok(header) = Header::decode(header) else { return Ok(false) };
        let is_exhausted = self.0.get(&(peer, header.feed())).is_some_and(|(since, count)| {
            now.since(*since) < MINUTE && *count >= MAX_BRANCH_CHANGES
        });
        Ok(is_exhausted && store.judge(&header)?.is_some_and(|placed| placed.evicted().is_some()))
    }
}
