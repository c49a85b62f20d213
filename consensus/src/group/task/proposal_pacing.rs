//! Pacing of this member's proposals.
//!
//! Every block costs each member some work, however small it is. When applying blocks takes longer
//! than agreeing on them, proposing faster only builds a queue. Commands are therefore collected
//! for as long as the last block took to apply. A lone command is not delayed.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use crate::simplex::proto::block::Block;

/// The apply time below which proposals are not delayed.
const MIN_DELAY: Duration = Duration::from_millis(1);
/// The maximum time to collect commands, well below the peers' proposal timeout.
const MAX_DELAY: Duration = Duration::from_millis(50);
/// How long a block's apply time remains valid as a measure of load.
const SAMPLE_TTL: Duration = Duration::from_secs(1);

/// The protocol's request to build a block.
#[derive(Debug)]
pub(super) struct BuildRequest {
    pub(super) view: u64,
    pub(super) ancestors: Vec<Arc<Block>>,
    pub(super) even_empty: bool,
}

#[derive(Debug, Default)]
pub(super) struct ProposalPacing {
    /// The time at which the last block was applied, and how long that took.
    applied: Option<(Instant, Duration)>,
    /// The pending request and the time at which it is due.
    pending: Option<(Instant, BuildRequest)>,
}

impl ProposalPacing {
    /// Records that applying `blocks` blocks took `took` in total.
    pub(super) fn on_applied(&mut self, now: Instant, blocks: usize, took: Duration) {
        let each = took / u32::try_from(blocks.max(1)).unwrap_or(u32::MAX);
        self.applied = Some((now, each));
    }

    /// Schedules a build, replacing any pending request.
    pub(super) fn schedule(&mut self, now: Instant, request: BuildRequest) {
        let sample = self.applied.filter(|(at, took)| now < *at + SAMPLE_TTL && *took >= MIN_DELAY);
        let gather = sample.map_or(Duration::ZERO, |(_, took)| took.min(MAX_DELAY));
        self.pending = Some((now + gather, request));
    }

    /// Returns the time at which the pending request is due.
    pub(super) fn due(&self) -> Option<Instant> {
        self.pending.as_ref().map(|(due, _)| *due)
    }

    /// Takes the pending request if it is due.
    pub(super) fn take(&mut self, now: Instant) -> Option<BuildRequest> {
        self.pending.take_if(|(due, _)| *due <= now).map(|(_, request)| request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::now;

    fn of(view: u64) -> BuildRequest {
        BuildRequest { view, ancestors: Vec::new(), even_empty: false }
    }

    fn taken(pacing: &mut ProposalPacing, now: Instant) -> Option<u64> {
        pacing.take(now).map(|request| request.view)
    }

    #[test]
    fn commands_gather_while_blocks_take_long() {
        let (mut pacing, now) = (ProposalPacing::default(), now());
        pacing.schedule(now, of(1));
        assert_eq!(taken(&mut pacing, now), Some(1), "nothing was applied yet");
        pacing.on_applied(now, 3, Duration::from_micros(2_999));
        pacing.schedule(now, of(2));
        assert_eq!(taken(&mut pacing, now), Some(2), "blocks take little");
        for (took, gather) in [(30, 10), (900, 50)] {
            let due = now + Duration::from_millis(gather);
            pacing.on_applied(now, 3, Duration::from_millis(took));
            pacing.schedule(now, of(3));
            assert_eq!(pacing.due(), Some(due));
            assert_eq!(taken(&mut pacing, due - Duration::from_millis(1)), None);
            assert_eq!(taken(&mut pacing, due), Some(3));
            assert_eq!(pacing.due(), None);
        }
        let later = now + Duration::from_secs(1);
        pacing.schedule(later, of(4));
        assert_eq!(taken(&mut pacing, later), Some(4), "that was long ago");
    }

    #[test]
    fn the_last_block_wanted_is_the_one_built() {
        let (mut pacing, now) = (ProposalPacing::default(), now());
        pacing.schedule(now, of(1));
        pacing.schedule(now, of(2));
        assert_eq!(taken(&mut pacing, now), Some(2));
        assert_eq!(taken(&mut pacing, now), None);
    }
}
