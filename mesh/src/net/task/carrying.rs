//! Subscribers that can't reach each other.
//!
//! Gossip passes only through nodes that have joined the topic. So a node that fails to reach as
//! many subscribers as it reaches asks two of its peers to carry the topic, for as long as it lacks
//! any. Neither it nor they may then count on the subscribers' ring.

use minicbor::bytes::ByteArray;

use super::{gossip::topic_subject, *};
use crate::{common::proto::frame_kind, pubsub::CARRY_LEASE};

const CARRIERS: usize = 2;
/// Maximum topics for which the requests of peers are remembered.
const MAX_REQUESTED: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Carrying {
    /// The topics that peers are asked to carry, and when to ask again.
    renewals: BTreeMap<TopicId, Time>,
    /// The topics that peers have asked for, and until when.
    requested: BTreeMap<TopicId, Time>,
    /// The topics whose subscribers the inbox takes for a ring.
    rings: BTreeSet<TopicId>,
}

impl Carrying {
    pub(super) fn on_asked(&mut self, topic: TopicId, now: Time) {
        if self.requested.len() < MAX_REQUESTED || self.requested.contains_key(&topic) {
            self.requested.insert(topic, now + CARRY_LEASE);
        }
    }

    pub(super) fn on_left(&mut self, topic: &TopicId) {
        self.renewals.remove(topic);
        self.rings.remove(topic);
    }
}

impl Network {
    pub(super) fn check_subscribers(&mut self, now: Time) {
        self.carrying.requested.retain(|_, until| *until > now);
        let strangers = self.peers.iter().filter(|(peer, _)| !self.planner.is_member(peer));
        let of_strangers: BTreeSet<_> =
            strangers.flat_map(|(_, peer)| peer.topics.iter().copied()).collect();
        for topic in self.topics.values().copied().collect::<Vec<_>>() {
            let (connected, stranded) = self.planner.reach(now, &topic_subject(&topic));
            let renewal = self.carrying.renewals.get(&topic);
            if stranded == 0 {
                self.carrying.renewals.remove(&topic);
            } else if renewal.map_or(stranded >= connected, |at| *at <= now) {
                self.ask_for_carriers(topic, now);
            }
            let is_ring = self.planner.is_large()
                && stranded == 0
                && !self.carrying.requested.contains_key(&topic)
                && !of_strangers.contains(&topic);
            let rings = &mut self.carrying.rings;
            let has_changed = if is_ring { rings.insert(topic) } else { rings.remove(&topic) };
            if has_changed {
                self.to_topics.send(TopicsEvent::Ring { topic, is_ring });
            }
        }
    }

    fn ask_for_carriers(&mut self, topic: TopicId, now: Time) {
        self.carrying.renewals.insert(topic, now + CARRY_LEASE / 6);
        let body = ByteArray::from(*topic.as_hash().as_bytes());
        for hub in self.planner.hubs().iter().filter_map(public_key).take(CARRIERS) {
            self.send(hub, frame_kind::encode(frame_kind::CARRY, &body));
        }
    }
}
