//! The history of publications and deliveries, and checks that they are consistent.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use aether_core::{Domain, Hash, Time};
use aether_mesh::proto::envelope::Envelope;
use aether_sim::{NodeId, World};

use super::{Event, Topics};

const SUMMARY: Domain = Domain::new("aether tests sim told");

/// How many envelopes a late subscriber looks back. Up to this sequence number, an author's
/// earliest messages may be missing without being reported as missed.
const LOOKBACK: u64 = 32;

/// A summary of an envelope.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Summary {
    topic: usize,
    author: NodeId,
    incarnation: u64,
    number: u64,
    first: u64,
    count: u64,
    hash: Hash,
}

impl Summary {
    pub(crate) fn new(topic: usize, author: NodeId, envelope: &Envelope) -> Self {
        let Envelope { incarnation, number, first, count, .. } = *envelope;
        let hash = SUMMARY.hash(envelope.bytes());
        Self { topic, author, incarnation, number, first, count, hash }
    }

    pub(crate) fn author(&self) -> NodeId {
        self.author
    }
}

impl fmt::Debug for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, author, incarnation, number, first, count, .. } = self;
        write!(f, "{author}/{topic}/{incarnation}/{number} with {first}+{count}")
    }
}

/// Topic, author, incarnation.
type Stream = (usize, NodeId, u64);

#[derive(Debug)]
struct Record {
    summary: Summary,
    at: Time,
    delivered_to: BTreeSet<NodeId>,
}

/// The last delivery from one author on one topic since the subscriber last restarted.
#[derive(Debug, Default)]
struct LastDelivery {
    incarnation: u64,
    number: u64,
    /// The next expected message number, or `None` if nothing has been delivered yet.
    next: Option<u64>,
}

/// Checks that every message between two deliveries is reported as missed. The first delivery may
/// also report messages lost between envelopes that predate the subscription.
fn check_missed(before: LastDelivery, summary: &Summary, missed: u64) -> Result<(), String> {
    let missing = summary.first.saturating_sub(before.next.unwrap_or(1));
    let exact = before.next.is_some() && summary.number > LOOKBACK;
    if missed == missing || missed < missing && !exact {
        return Ok(());
    }
    Err(format!("told of {missed} missed messages before {summary:?}, after {before:?}"))
}

#[derive(Debug)]
pub(crate) struct History {
    liar: Option<NodeId>,
    published: BTreeMap<Stream, Vec<Record>>,
    last: BTreeMap<(NodeId, u32, usize, NodeId), LastDelivery>,
}

impl History {
    pub(crate) fn new(liar: Option<NodeId>) -> Self {
        Self { liar, published: BTreeMap::new(), last: BTreeMap::new() }
    }

    /// Records and checks the events of the last step.
    pub(crate) fn read(&mut self, world: &World<Topics>) -> Result<(), String> {
        for (node, event) in world.observed() {
            match event {
                Event::Published(summary) => self.published(world.now(), summary)?,
                Event::Delivered(summary, missed) => {
                    let before = self.check_order((*node, world.life(*node)), summary)?;
                    // A Byzantine node may sign and number its envelopes arbitrarily.
                    if Some(summary.author) != self.liar {
                        self.check_genuine(*node, summary)?;
                        check_missed(before, summary, *missed)
                            .map_err(|error| format!("{node}: {error}"))?;
                    }
                }
                Event::Banned(_) => {}
            }
        }
        Ok(())
    }

    /// Checks that an author numbers envelopes and messages from one, without gaps.
    fn published(&mut self, at: Time, summary: &Summary) -> Result<(), String> {
        let stream =
            self.published.entry((summary.topic, summary.author, summary.incarnation)).or_default();
        let next = stream.last().map_or((1, 1), |Record { summary, .. }| {
            (summary.number + 1, summary.first + summary.count)
        });
        if (summary.number, summary.first) != next {
            return Err(format!("{summary:?} is published where {next:?} is due"));
        }
        stream.push(Record { summary: summary.clone(), at, delivered_to: BTreeSet::new() });
        Ok(())
    }

    /// Checks that a delivered envelope was published, byte for byte.
    fn check_genuine(&mut self, reader: NodeId, summary: &Summary) -> Result<(), String> {
        let stream = self.published.get_mut(&(summary.topic, summary.author, summary.incarnation));
        let index = usize::try_from(summary.number - 1).unwrap_or(usize::MAX);
        let record = stream.and_then(|stream| stream.get_mut(index));
        match record.filter(|record| record.summary == *summary) {
            Some(record) => {
                record.delivered_to.insert(reader);
                Ok(())
            }
            None => Err(format!("{reader} delivers {summary:?}, which nobody published")),
        }
    }

    /// Checks that the author's incarnation and sequence numbers only increase. Returns the
    /// previous delivery from the same incarnation.
    fn check_order(
        &mut self,
        (reader, reader_run): (NodeId, u32),
        summary: &Summary,
    ) -> Result<LastDelivery, String> {
        let key = (reader, reader_run, summary.topic, summary.author);
        let Summary { incarnation, number, first, count, .. } = *summary;
        let last = LastDelivery { incarnation, number, next: Some(first + count) };
        let before = self.last.insert(key, last).unwrap_or_default();
        if (before.incarnation, before.number) >= (incarnation, number) {
            return Err(format!("{reader} delivers {summary:?} after {before:?}"));
        }
        Ok(if before.incarnation == incarnation { before } else { LastDelivery::default() })
    }

    /// Returns the envelopes published at or after `since` that some other reader is missing.
    pub(crate) fn lost(&self, since: Time, readers: &[NodeId]) -> Vec<String> {
        let records = self.published.values().flatten().filter(|record| record.at >= since);
        let lost = records.flat_map(|record| {
            let lacks = |reader: &&NodeId| {
                **reader != record.summary.author && !record.delivered_to.contains(reader)
            };
            readers.iter().filter(lacks).map(|reader| format!("{:?} to {reader}", record.summary))
        });
        lost.collect()
    }
}
