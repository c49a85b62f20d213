//! Gossip: joining topics, publishing, and passing received messages on for validation.

use libp2p::{PeerId, gossipsub};

use super::*;
use crate::{common::proto::budget::Channel, metrics::Reason, net::gossipsub::topic_score};

impl Network {
    pub(super) fn join(&mut self, topic: TopicId, is_everyones: bool) {
        if !is_everyones {
            let interest = Interest::participant(Interest::<PeerId>::FEW);
            self.set_interest(topic_subject(&topic), Some(interest));
        }
        let name = IdentTopic::new(topic.gossip_name());
        self.topics.insert(name.hash(), topic);
        let gossip = &mut self.swarm.behaviour_mut().gossip;
        if let Err(reason) = gossip.set_topic_params(name.clone(), topic_score()) {
            tracing::warn!(reason, "failed to enable peer scoring for the topic");
        }
        if let Err(error) = gossip.subscribe(&name) {
            tracing::error!(%error, ?topic, "failed to subscribe to gossipsub topic");
        }
        // Pick up the peers that subscribed before we joined the topic.
        let hash = name.hash();
        let readers: Vec<PeerId> = gossip
            .all_peers()
            .filter(|(_, topics)| topics.contains(&&hash))
            .map(|(peer, _)| *peer)
            .collect();
        for peer in readers {
            self.on_subscribed(peer, topic);
        }
    }

    pub(super) fn leave(&mut self, topic: TopicId) {
        let name = IdentTopic::new(topic.gossip_name());
        self.swarm.behaviour_mut().gossip.unsubscribe(&name);
        self.topics.remove(&name.hash());
        self.set_interest(topic_subject(&topic), None);
        self.carrying.on_left(&topic);
        for peer in self.peers.values_mut() {
            peer.topics.remove(&topic);
        }
    }

    #[tracing::instrument(level = "trace", skip(self, envelope), fields(len = envelope.len()))]
    pub(super) fn publish(&mut self, topic: TopicId, number: u64, envelope: Bytes) {
        let hash = TopicHash::from_raw(topic.gossip_name());
        let gossip = &mut self.swarm.behaviour_mut().gossip;
        let outcome = match gossip.publish(hash, Vec::from(envelope)) {
            Ok(_) => Outcome::Handed { neighbours: self.readers(&topic) },
            Err(gossipsub::PublishError::NoPeersSubscribedToTopic) => Outcome::NoReaders,
            Err(gossipsub::PublishError::AllQueuesFull(_)) => Outcome::Full,
            Err(error) => {
                tracing::error!(%error, ?topic, "failed to publish an envelope to gossipsub");
                Outcome::Full
            }
        };
        self.to_topics.send(TopicsEvent::Handed { topic, number, outcome });
    }

    pub(super) fn readers(&self, topic: &TopicId) -> usize {
        self.peers.values().filter(|peer| peer.topics.contains(topic)).count()
    }

    pub(super) fn report_verdict(&mut self, id: [u8; 20], from: PublicKey, verdict: Verdict) {
        let acceptance = match verdict {
            Verdict::Accept => MessageAcceptance::Accept,
            Verdict::Ignore => MessageAcceptance::Ignore,
            Verdict::Reject => MessageAcceptance::Reject,
        };
        let id = MessageId::from(id.as_slice());
        let gossip = &mut self.swarm.behaviour_mut().gossip;
        if !gossip.report_message_validation_result(&id, &peer_id(&from), acceptance) {
            tracing::debug!("message left the gossipsub cache before its validation finished");
        }
    }

    pub(super) fn on_subscribed(&mut self, peer: PeerId, topic: TopicId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if !state.topics.insert(topic) {
            return;
        }
        let (linked, key) = (state.linked, state.key);
        let count = self.readers(&topic);
        self.to_topics.send(TopicsEvent::Readers { topic, count });
        if linked {
            self.to_topics.send(TopicsEvent::Neighbour { topic, peer: key });
        }
    }

    pub(super) fn on_gossip(&mut self, event: gossipsub::Event) {
        match event {
            gossipsub::Event::Message { propagation_source, message_id, message } => {
                self.on_gossip_message(propagation_source, &message_id, message);
            }
            gossipsub::Event::Subscribed { peer_id, topic } => {
                if let Some(topic) = known_topic(&self.topics, &topic) {
                    self.on_subscribed(peer_id, topic);
                }
            }
            gossipsub::Event::Unsubscribed { peer_id, topic } => {
                let Some(topic) = known_topic(&self.topics, &topic) else { return };
                let Some(state) = self.peers.get_mut(&peer_id) else { return };
                state.topics.remove(&topic);
                let key = state.key;
                let count = self.readers(&topic);
                self.to_topics.send(TopicsEvent::Readers { topic, count });
                self.to_topics.send(TopicsEvent::NotNeighbour { topic, peer: key });
            }
            gossipsub::Event::GossipsubNotSupported { peer_id } => {
                tracing::debug!(peer = %peer_id, "peer does not support gossipsub");
            }
            gossipsub::Event::SlowPeer { peer_id, failed_messages } => {
                self.metrics.slow_peers.inc();
                tracing::debug!(peer = %peer_id, ?failed_messages, "slow peer");
            }
        }
    }

    #[tracing::instrument(level = "trace", skip_all, fields(%peer))]
    fn on_gossip_message(&mut self, peer: PeerId, id: &MessageId, message: gossipsub::Message) {
        let topic = known_topic(&self.topics, &message.topic);
        let (Some(from), Some(topic), Some(id)) = (self.key_of(&peer), topic, gossip_id(id)) else {
            return;
        };
        let now = self.clock.now();
        if !self.budget.admit(now, from, Channel::Gossip, message.data.len()) {
            self.metrics.over_budget.get_or_create(&Reason { reason: "gossip" }).inc();
            return self.report_verdict(id, from, Verdict::Ignore);
        }
        let bytes = message.data.into();
        let event = TopicsEvent::Gossip { topic, id, from, bytes };
        if !self.to_topics.try_send(event) {
            self.metrics.record_drop("gossip_queue");
            self.report_verdict(id, from, Verdict::Ignore);
        }
    }
}

pub(super) fn topic_subject(topic: &TopicId) -> Subject {
    Subject::new("topic", topic.as_hash().as_bytes())
}

/// Recovers the message id that [`crate::net::gossipsub`] computed for gossipsub.
fn gossip_id(id: &MessageId) -> Option<[u8; 20]> {
    id.0.as_slice().try_into().ok()
}

/// Returns the id of a gossip topic, if this node has joined it.
fn known_topic(topics: &BTreeMap<TopicHash, TopicId>, hash: &TopicHash) -> Option<TopicId> {
    topics.get(hash).copied()
}
