//! Limits on inbound sessions, per caller and in total.

use std::{collections::BTreeMap, sync::Arc};

use libp2p::PeerId;

/// Maximum number of sessions across all callers.
pub(super) const MAX_SESSIONS: usize = 1024;

/// Maximum number of sessions per caller, which opens one for each service it calls here.
pub(super) const MAX_PER_CALLER: usize = 64;

/// The session count of each caller.
#[derive(Debug, Default)]
pub(super) struct SessionLimits(BTreeMap<PeerId, Arc<()>>);

/// A permit for one session, released on drop.
#[derive(Debug)]
pub(super) struct SessionPermit {
    _count: Arc<()>,
}

impl SessionLimits {
    /// Returns a permit for another session of `caller`, unless a limit is reached.
    pub(super) fn try_acquire(&mut self, caller: PeerId) -> Option<SessionPermit> {
        let all: usize = self.0.values().map(count).sum();
        let permits = self.0.entry(caller).or_default();
        let fits = all < MAX_SESSIONS && count(permits) < MAX_PER_CALLER;
        let permit = fits.then(|| SessionPermit { _count: permits.clone() });
        self.0.retain(|_, permits| count(permits) > 0);
        permit
    }
}

fn count(permits: &Arc<()>) -> usize {
    Arc::strong_count(permits) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_caller_takes_no_more_than_its_share_and_all_no_more_than_there_is() {
        let mut limits = SessionLimits::default();
        let greedy = PeerId::random();
        let mut held: Vec<SessionPermit> =
            (0..2000).filter_map(|_| limits.try_acquire(greedy)).collect();
        assert_eq!(held.len(), MAX_PER_CALLER);
        held.pop();
        held.extend(limits.try_acquire(greedy));
        assert_eq!(held.len(), MAX_PER_CALLER, "a place that is left is free");
        held.extend((0..2000).filter_map(|_| limits.try_acquire(PeerId::random())));
        assert_eq!(held.len(), MAX_SESSIONS);
        held.clear();
        assert!(limits.try_acquire(greedy).is_some());
        assert!(
            limits.try_acquire(greedy).is_some_and(|_| limits.0.len() == 1),
            "others are forgotten"
        );
    }
}
