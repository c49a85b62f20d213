//! Messages that remain undelivered when the node stops.

use std::{collections::VecDeque, fmt};

use aether_core::{BlobId, Time};

use super::OpenTopic;
use crate::{
    blobs::PULL_TIMEOUT,
    common::proto::gossip::TopicId,
    pubsub::{OWN_TOPICS, TopicsDriver},
};

/// Maximum number of large messages per topic that shutdown waits for peers to download.
const MAX_PULLS: usize = 256;

/// Counts of one topic's messages that hadn't reached all readers when the node stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unsent {
    /// The topic.
    pub topic: String,
    /// Messages that were never delivered, because no other node subscribed to the topic.
    pub unread: u64,
    /// Large messages announced to connected peers but not fetched by all of them.
    pub unpulled: u64,
}

impl fmt::Display for Unsent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, unread, unpulled } = self;
        write!(f, "topic {topic:?}: ")?;
        if *unread > 0 {
            write!(f, "{unread} not sent because no other node subscribes")?;
        }
        if *unpulled > 0 {
            let and = if *unread > 0 { "; " } else { "" };
            write!(f, "{and}{unpulled} larger than 64 KiB not fetched by every subscriber")?;
        }
        Ok(())
    }
}

/// A large message announced to neighbours, which may not have pulled it yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pull {
    pub(crate) id: BlobId,
    /// Number of neighbours that it was announced to.
    pub(crate) readers: usize,
    /// The time at which their pulls time out.
    until: Time,
}

impl Pull {
    /// Records that a message was announced to neighbours, if it is a large one.
    pub(super) fn record(
        pulls: &mut VecDeque<Self>,
        large: Option<BlobId>,
        readers: usize,
        now: Time,
    ) {
        let Some(id) = large.filter(|_| readers > 0) else { return };
        pulls.retain(|pull| pull.until > now && pull.id != id);
        if pulls.len() >= MAX_PULLS {
            pulls.pop_front();
        }
        pulls.push_back(Self { id, readers, until: now + PULL_TIMEOUT });
    }
}

/// The undelivered messages of one topic.
#[derive(Debug)]
pub(crate) struct TopicBacklog {
    pub(crate) unsent: Unsent,
    /// Large messages that readers may still pull.
    pub(crate) pulls: Vec<Pull>,
}

/// The undelivered messages of all topics.
pub(crate) type Undelivered = Vec<TopicBacklog>;

impl TopicsDriver {
    /// Whether stopping now could lose a message of this topic.
    pub(super) fn is_sending(&self, topic: &TopicId, open: &OpenTopic, now: Time) -> bool {
        let is_queued = !open.waiting.is_empty() || !open.handing.is_empty();
        // The node's own announcements are void once it has left.
        if open.name.starts_with(OWN_TOPICS) {
            return is_queued && open.readers > 0;
        }
        // What gossipsub has accepted may still be in its queue, or in the transport's.
        is_queued || (now < open.repair_until && !self.outbox.is_acknowledged(topic))
    }

    /// Returns the messages on application topics that haven't reached all their readers.
    pub(super) fn undelivered(&self) -> Undelivered {
        let now = self.clock.now();
        let of_topic = |open: &OpenTopic| {
            let pending = open.waiting.iter().map(|(_, pending)| pending);
            let pending = pending.chain(open.handing.values().flatten());
            let unread = pending.filter(|pending| !pending.is_echoed).count() as u64;
            let pulls = open.pulls.iter().filter(|pull| pull.until > now);
            // Readers that have since left won't pull.
            let pulls = pulls.map(|pull| Pull { readers: pull.readers.min(open.readers), ..*pull });
            let unsent = Unsent { topic: open.name.clone(), unread, unpulled: 0 };
            TopicBacklog { unsent, pulls: pulls.filter(|pull| pull.readers > 0).collect() }
        };
        let of_program = self.open.values().filter(|open| !open.name.starts_with(OWN_TOPICS));
        of_program.map(of_topic).collect()
    }
}
