//! What operators can see of topics: their status, and where recent envelopes came from.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::Time;
use libp2p::PeerId;

use super::{OpenTopic, TopicsDriver};
use crate::{
    common::{clock::Clock, proto::gossip::TopicId},
    identity::peer_id,
    pubsub::{
        OWN_TOPICS,
        proto::{envelope::Envelope, inbox::Origin},
    },
};

/// A recording ends this long after it was last read.
const RECORD_FOR: Duration = Duration::from_secs(60);
/// Maximum topics that are recorded at a time.
const MAX_RECORDINGS: usize = 16;
/// Maximum envelopes in one recording.
const MAX_ARRIVALS: usize = 256;

/// A joined topic on this node. The counts start when the node joins.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicStatus {
    /// The topic's name.
    pub name: String,
    /// The connected peers that subscribe to the topic.
    pub neighbours: Vec<PeerId>,
    /// Number of subscriptions on this node.
    pub subscriptions: usize,
    /// Number of messages published on this node.
    pub published: u64,
    /// Number of those that are still in the outbox.
    pub waiting: usize,
    /// Number of messages received from other nodes.
    pub received: u64,
    /// Number of other nodes' messages that were lost and couldn't be repaired.
    pub missed: u64,
}

/// A topic's recent envelopes on this node; see [`Node::arrivals`](crate::Node::arrivals).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Arrivals {
    /// Whether the node has joined the topic. Only then do envelopes arrive.
    pub is_joined: bool,
    /// When the recording started, in milliseconds since the Unix epoch.
    pub since: u64,
    /// The last 256 envelopes since then, oldest first.
    pub envelopes: Vec<Arrival>,
}

/// The first valid copy of an envelope, which holds consecutive messages of one author.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Arrival {
    /// The publisher.
    pub author: PeerId,
    /// The incarnation of the author's node, as in [`Message::life`](crate::Message::life).
    pub life: u64,
    /// The [number](crate::Message::number) of the first message.
    pub first: u64,
    /// Number of messages.
    pub count: u64,
    /// The envelope's size in bytes.
    pub bytes: usize,
    /// When it was signed, by the author's clock, in milliseconds since the Unix epoch.
    pub signed: u64,
    /// When it arrived, by this node's clock, in milliseconds since the Unix epoch.
    pub arrived: u64,
    /// The last hop of its path.
    pub hop: Hop,
}

/// How an envelope reached this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hop {
    /// This node published it.
    Published,
    /// This neighbour forwarded it.
    Gossip(PeerId),
    /// Gossip didn't bring it in time, so this node requested it from this neighbour.
    Repair(PeerId),
}

impl From<Origin> for Hop {
    fn from(origin: Origin) -> Self {
        match origin {
            Origin::Gossip { from, .. } => Self::Gossip(peer_id(&from)),
            Origin::Link { from } => Self::Repair(peer_id(&from)),
        }
    }
}

/// A topic's message counts.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) published: u64,
    pub(super) received: u64,
    pub(super) missed: u64,
}

/// The topics that are being recorded. A recording doesn't depend on the topic being joined, so
/// that it also has the first envelope after a join.
#[derive(Debug, Default)]
pub(super) struct Recordings(BTreeMap<TopicId, Recording>);

#[derive(Debug)]
struct Recording {
    since: u64,
    until: Time,
    envelopes: VecDeque<Arrival>,
}

impl Recordings {
    /// Starts or extends a topic's recording. At the limit, the one read longest ago ends.
    fn read(&mut self, topic: TopicId, now: Time, wall: u64) -> &Recording {
        if !self.is_on(&topic) && self.0.len() >= MAX_RECORDINGS {
            let oldest = self.0.iter().min_by_key(|(_, recording)| recording.until);
            if let Some(oldest) = oldest.map(|(topic, _)| *topic) {
                self.0.remove(&oldest);
            }
        }
        let new = || Recording { since: wall, until: now, envelopes: VecDeque::new() };
        let recording = self.0.entry(topic).or_insert_with(new);
        recording.until = now + RECORD_FOR;
        recording
    }

    pub(super) fn is_on(&self, topic: &TopicId) -> bool {
        self.0.contains_key(topic)
    }

    pub(super) fn record(&mut self, topic: &TopicId, envelope: &Envelope, hop: Hop) {
        let Some(recording) = self.0.get_mut(topic) else { return };
        if recording.envelopes.len() == MAX_ARRIVALS {
            recording.envelopes.pop_front();
        }
        recording.envelopes.push_back(Arrival {
            author: peer_id(&envelope.author),
            life: envelope.incarnation,
            first: envelope.first,
            count: envelope.count,
            bytes: envelope.bytes().len(),
            signed: envelope.time,
            arrived: Clock::wall_millis(),
            hop,
        });
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.0.retain(|_, recording| recording.until > now);
    }
}

impl OpenTopic {
    /// Whether a user of the node has a handle to the topic.
    pub(super) fn is_joined(&self) -> bool {
        self.shared.strong_count() > 0 && !self.name.starts_with(OWN_TOPICS)
    }
}

impl TopicsDriver {
    pub(super) fn statuses(&self) -> Vec<TopicStatus> {
        let status = |(topic, open): (&TopicId, &OpenTopic)| TopicStatus {
            name: open.name.clone(),
            neighbours: self.inbox.neighbours(topic).map(peer_id).collect(),
            subscriptions: open.subscribers.iter().filter(|end| !end.queue.is_closed()).count(),
            published: open.counts.published,
            waiting: open.waiting.len(),
            received: open.counts.received,
            missed: open.counts.missed,
        };
        self.open.iter().filter(|(_, open)| open.is_joined()).map(status).collect()
    }

    pub(super) fn arrivals(&mut self, name: &str) -> Arrivals {
        let topic = TopicId::new(&self.mesh, name);
        let recording = self.recordings.read(topic, self.clock.now(), Clock::wall_millis());
        Arrivals {
            is_joined: self.open.contains_key(&topic),
            since: recording.since,
            envelopes: recording.envelopes.iter().copied().collect(),
        }
    }

    /// Whether the inbox has accepted an envelope, and still has it in its cache.
    pub(super) fn has_accepted(&self, topic: &TopicId, envelope: &Envelope) -> bool {
        let cached = self.inbox.recent(topic, &envelope.author, envelope.number);
        cached.is_some_and(|cached| cached.incarnation == envelope.incarnation)
    }
}

#[cfg(test)]
mod tests {
    use aether_core::{Genesis, MeshId, SecretKey};

    use super::*;
    use crate::pubsub::proto::envelope::Header;

    fn mesh() -> MeshId {
        Genesis::open("aether").unwrap().mesh_id()
    }

    fn topic(number: usize) -> TopicId {
        TopicId::new(&mesh(), &number.to_string())
    }

    fn publish(recordings: &mut Recordings, number: u64) {
        let header = Header { incarnation: 1, number, first: number, time: 0 };
        let key = SecretKey::from_bytes([1; 32]);
        let envelope = Envelope::seal(&key, &mesh(), &topic(0), header, &[0]);
        recordings.record(&topic(0), &envelope, Hop::Published);
    }

    #[test]
    fn a_recording_lasts_from_the_first_read_until_a_minute_after_the_last() {
        let mut recordings = Recordings::default();
        publish(&mut recordings, 1);
        assert!(recordings.read(topic(0), Time::ZERO, 7).envelopes.is_empty());
        publish(&mut recordings, 2);
        let later = Time::ZERO + RECORD_FOR / 2;
        let recording = recordings.read(topic(0), later, 8);
        assert_eq!((recording.since, recording.envelopes.len()), (7, 1));
        recordings.expire(Time::ZERO + RECORD_FOR);
        assert!(recordings.is_on(&topic(0)));
        recordings.expire(later + RECORD_FOR);
        assert!(!recordings.is_on(&topic(0)));
    }

    #[test]
    fn the_oldest_envelopes_and_recordings_give_way() {
        let mut recordings = Recordings::default();
        recordings.read(topic(0), Time::ZERO, 0);
        for number in 1..=MAX_ARRIVALS as u64 + 1 {
            publish(&mut recordings, number);
        }
        let envelopes = &recordings.read(topic(0), Time::ZERO, 0).envelopes;
        assert_eq!((envelopes.len(), envelopes[0].first), (MAX_ARRIVALS, 2));
        for number in 1..=MAX_RECORDINGS {
            recordings.read(topic(number), Time::from_millis(1), 0);
        }
        assert_eq!(recordings.0.len(), MAX_RECORDINGS);
        assert!(!recordings.is_on(&topic(0)));
    }
}
