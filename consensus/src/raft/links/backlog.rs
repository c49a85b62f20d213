//! Puts the messages of a link's two streams back in order.
//!
//! A placeholder on the main stream marks the place of each large message. Until that has arrived,
//! later messages of its group are held back, except for votes and heartbeats. Other groups go on.

use std::collections::{BTreeMap, VecDeque};

use super::frame::Envelope;
use crate::raft::{
    proto::{Body, Entry},
    ticket::Secret,
};

/// The bytes held back at which the main stream is no longer read.
const MAX_HELD: u64 = 32 << 20;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The number and the group of each large message that is awaited, oldest first.
    awaited: VecDeque<(u64, Secret)>,
    /// For each group, the messages behind each of its awaited ones.
    held: BTreeMap<Secret, VecDeque<Vec<Envelope>>>,
    bytes: u64,
}

const fn may_overtake(body: &Body) -> bool {
    matches!(
        body,
        Body::PreVote { .. }
            | Body::PreVoteGranted
            | Body::Vote { .. }
            | Body::VoteGranted
            | Body::Heartbeat { round: 1.., .. }
            | Body::HeartbeatAck { .. }
            | Body::Appended { .. }
    )
}

/// The memory of a held message without its data, and that of a placeholder.
const OVERHEAD: u64 = 256;

fn weight(envelope: &Envelope) -> u64 {
    let data = match &envelope.message.body {
        Body::Append { entries, .. } => entries.iter().map(Entry::weight).sum(),
        Body::Propose { data } => data.len() as u64,
        _ => 0,
    };
    OVERHEAD + data
}

impl Backlog {
    pub(super) fn is_waiting(&self) -> bool {
        !self.awaited.is_empty()
    }

    pub(super) const fn is_full(&self) -> bool {
        self.bytes >= MAX_HELD
    }

    /// Takes an envelope of the main stream, and returns it if it is to be handled now.
    pub(super) fn on_main(&mut self, envelope: Envelope) -> Option<Envelope> {
        if let Some(number) = envelope.placeholder_number() {
            self.awaited.push_back((number, envelope.group));
            self.held.entry(envelope.group).or_default().push_back(Vec::new());
            self.bytes += OVERHEAD;
            return None;
        }
        let held = self.held.get_mut(&envelope.group).and_then(VecDeque::back_mut);
        let Some(held) = held.filter(|_| !may_overtake(&envelope.message.body)) else {
            return Some(envelope);
        };
        self.bytes += weight(&envelope);
        held.push(envelope);
        None
    }

    /// Returns a large message and those that it held back, or `None` if it isn't the awaited one.
    pub(super) fn on_large(&mut self, number: u64, large: Envelope) -> Option<Vec<Envelope>> {
        self.awaited.pop_front().filter(|awaited| *awaited == (number, large.group))?;
        let queue = self.held.get_mut(&large.group)?;
        let mut released = queue.pop_front()?;
        if queue.is_empty() {
            self.held.remove(&large.group);
        }
        self.bytes -= OVERHEAD + released.iter().map(weight).sum::<u64>();
        released.insert(0, large);
        Some(released)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::proto::Message;

    /// Returns an envelope whose term tells it from the others.
    fn envelope(group: u8, term: u64, body: Body) -> Envelope {
        Envelope { group: Secret([group; 16]), from: 1, to: 1, message: Message { term, body } }
    }

    /// Tries all series of six steps. In each, one of two groups sends a small message, a large one
    /// or a vote, or else a large message arrives.
    #[test]
    fn each_group_keeps_its_order_and_waits_only_for_its_own_large_messages() {
        for case in 0..7_u32.pow(6) {
            let mut backlog = Backlog::default();
            let mut under_way: VecDeque<Envelope> = VecDeque::new();
            let mut sent = Vec::new();
            let mut handled = Vec::new();
            let steps = (0..6).map(|place| (case / 7_u32.pow(place) % 7) as u8).chain([6; 6]);
            for (term, step) in (0..).zip(steps) {
                let next = envelope(step % 2, term, Body::ReadIndex { id: 0 });
                sent.extend((step < 4).then_some((next.group, term)));
                match step / 2 {
                    0 => {
                        let must_wait = under_way.iter().any(|large| large.group == next.group);
                        let passed = backlog.on_main(next);
                        assert_eq!(passed.is_none(), must_wait, "case {case}");
                        handled.extend(passed);
                    }
                    1 => {
                        assert!(backlog.on_main(Envelope::placeholder(next.group, term)).is_none());
                        under_way.push_back(next);
                    }
                    2 => {
                        assert!(backlog.on_main(envelope(step % 2, 0, Body::VoteGranted)).is_some())
                    }
                    _ => {
                        let Some(large) = under_way.pop_front() else { continue };
                        handled.extend(backlog.on_large(large.message.term, large).unwrap());
                    }
                }
            }
            sent.sort();
            handled.sort_by_key(|one| one.group);
            assert!(
                handled.iter().map(|one| (one.group, one.message.term)).eq(sent),
                "case {case}"
            );
            assert!(backlog.bytes == 0 && backlog.held.is_empty() && !backlog.is_waiting());
        }
    }

    #[test]
    fn a_large_message_of_an_earlier_link_is_refused() {
        let mut backlog = Backlog::default();
        backlog.on_main(Envelope::placeholder(Secret([0; 16]), 7));
        assert!(backlog.on_large(6, envelope(0, 0, Body::Stale)).is_none());
    }

    #[test]
    fn what_is_held_back_is_bounded() {
        let mut backlog = Backlog::default();
        backlog.on_main(Envelope::placeholder(Secret([0; 16]), 7));
        backlog.on_main(envelope(0, 0, Body::Propose { data: vec![0; MAX_HELD as usize].into() }));
        assert!(backlog.is_full());
        backlog.on_large(7, envelope(0, 0, Body::Stale));
        assert!(!backlog.is_full());
    }
}
