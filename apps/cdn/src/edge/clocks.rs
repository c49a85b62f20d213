//! Keeps an edge whose clock is far ahead from changing the site.
//!
//! The others would take its change only once that time has come. Until then they would all be
//! [behind](super::Obstacle::Behind), and every visitor would be sent to the one edge.
//!
//! Smaller differences, of up to ten minutes, don't affect purges, nor a setting that is made after
//! the previous one has arrived. Of two concurrent settings, the one with the later time wins.

use std::time::Duration;

use aether_crdt::proto::time::DOOR;

use super::{Edge, EdgeError, purging::millis};
use crate::clock::clock;

/// Returns how far this edge's clock is ahead of those of more than half of all edges.
fn lead(own: u64, others: impl IntoIterator<Item = u64>) -> Duration {
    let mut clocks: Vec<u64> = others.into_iter().chain([own]).collect();
    clocks.sort_unstable();
    Duration::from_millis(own.saturating_sub(clocks[clocks.len() / 2]))
}

impl Edge {
    pub(super) fn check_clock(&self) -> Result<(), EdgeError> {
        let state = self.state();
        let others = state.roster.presences();
        let others =
            others.filter(|(peer, _)| state.is_trusted(peer) && state.roster.answers(peer));
        let ahead = lead(millis(clock()), others.filter_map(|(_, told)| told.clock));
        if ahead > DOOR { Err(EdgeError::ClockAhead { ahead }) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_earlier_clocks_puts_an_edge_ahead() {
        for edges in 1..=7 {
            for earlier in 0..edges {
                let others = (1..edges).map(|edge| if edge <= earlier { 1000 } else { 9000 });
                let expected = if 2 * earlier > edges { 4 } else { 0 };
                assert_eq!(lead(5000, others).as_secs(), expected, "{earlier} of {edges}");
            }
        }
    }
}
