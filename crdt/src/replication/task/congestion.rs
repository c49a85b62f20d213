//! Spaces take turns on a link that can't keep up. Each session has a window of its own, so
//! thousands of them would otherwise queue gigabytes.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{PublicKey, Time};

use super::Driver;
use crate::log::proto::id::SpaceId;

/// How often a congested link is checked for room.
const POLL_INTERVAL: Duration = Duration::from_millis(4);

/// The congested links, each with the spaces that wait for it, in order.
pub(super) type Congested = BTreeMap<PublicKey, VecDeque<SpaceId>>;

impl Driver {
    /// Keeps a space from sending entries on congested links until its turn.
    pub(super) fn pause_on_congested(&mut self, space: SpaceId) {
        for (peer, waiting) in &mut self.congested {
            if self.spaces.get_mut(&space).is_some_and(|open| open.replica.pause(peer)) {
                waiting.push_back(space);
            }
        }
    }

    /// Gives waiting spaces their turns while their links have room. Returns when to call again.
    pub(super) fn resume_paused(&mut self) -> Option<Time> {
        let now = self.now();
        for peer in self.congested.keys().copied().collect::<Vec<_>>() {
            while !self.is_congested(&peer) {
                let Some(space) = self.congested.get_mut(&peer).and_then(VecDeque::pop_front)
                else {
                    self.congested.remove(&peer);
                    break;
                };
                if let Some(open) = self.spaces.get_mut(&space) {
                    open.replica.resume(now, peer);
                    self.drain(space);
                }
            }
        }
        (!self.congested.is_empty()).then_some(now + POLL_INTERVAL)
    }
}
