//! Sending proposals to followers, so that they have a block when its certificate arrives.
//!
//! A follower that doesn't get the proposal fetches the final block, one round trip later.

use std::sync::Arc;

use aether_light::SignedVote;

use super::Driver;
use crate::{
    comparison::proto::Activity,
    group::links,
    simplex::proto::{
        block::Block,
        message::Message,
        replica::{Peer, To},
    },
};

/// The most bytes of one proposal for all followers together. The leader's votes share its uplink.
const MAX_PUSHED: usize = 2 << 20;
/// A follower with more bytes queued than this gets no proposal.
const MAX_QUEUED: usize = 1 << 20;

impl Driver {
    /// Sends this leader's proposal to the followers that keep up.
    pub(super) fn push_to_followers(&mut self, vote: SignedVote, block: Arc<Block>) {
        let reports = self.comparison.reports(self.clock.now());
        let followers: Vec<Peer> = reports
            .filter(|(_, report)| report.activity == Activity::Following)
            .filter_map(|(key, _)| self.peers.linked_number(key))
            .filter(|peer| self.peers.queued_bytes(*peer) <= MAX_QUEUED)
            .collect();
        if followers.is_empty() {
            return;
        }
        let frame = links::frame(links::MESSAGE, &Message::Proposal { vote, block }.encode());
        for peer in followers.into_iter().take(MAX_PUSHED / frame.len()) {
            self.send_logged(To::Peer(peer), frame.clone());
        }
    }
}
