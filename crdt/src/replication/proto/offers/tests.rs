//! Every order in which two nodes open a space, close it and receive each other's frames.

use std::{
    collections::{BTreeSet, VecDeque},
    mem,
};

use super::*;

const TAG: Tag = [7; 32];
const PREFIX: TagPrefix = [7; 8];
/// How often each node opens or closes the space. Restarting a session does both.
const CHANGES: u8 = 5;
/// The number of messages in a session. Each answers the one before.
const MESSAGES: u8 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Frame {
    Offer,
    End,
    Recall,
    Reminder,
    /// Unlike a real message, it names the sender's session and the one that it answers.
    Message {
        number: u8,
        from: u8,
        to: Option<u8>,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    /// `None` for version 1, which only has `remembers_offer`.
    offers: Option<Offers<()>>,
    remembers_offer: bool,
    speaks_first: bool,
    changes: u8,
    session: u8,
    /// The number of the message that the session expects, while it runs.
    expected: Option<u8>,
    sent: VecDeque<Frame>,
}

impl Node {
    fn is_open(&self) -> bool {
        self.changes % 2 == 1
    }

    fn take(&mut self, steps: &[Step]) {
        for step in steps {
            match step {
                Step::Offer => self.sent.push_back(Frame::Offer),
                Step::End => self.sent.push_back(Frame::End),
                Step::Recall => self.sent.push_back(Frame::Recall),
                Step::Remind => self.sent.push_back(Frame::Reminder),
                Step::Stop => self.expected = None,
                Step::Start => {
                    assert!(self.is_open());
                    self.session += 1;
                    self.expected = Some(self.speaks_first.into());
                    let hello = Frame::Message { number: 0, from: self.session, to: None };
                    self.sent.extend(self.speaks_first.then_some(hello));
                }
            }
        }
    }

    fn follow(&mut self, steps: Steps<()>) {
        self.take(steps.unwrap_or_default().1);
    }

    fn open_or_close(&mut self) {
        self.changes += 1;
        let is_open = self.is_open();
        if let Some(offers) = &mut self.offers {
            let steps = if is_open { offers.open((), TAG) } else { offers.close(&TAG) };
            self.follow(steps);
        } else if !is_open {
            self.take(&[Step::End, Step::Stop]);
        } else if mem::take(&mut self.remembers_offer) {
            self.take(&[Step::Offer, Step::Start]);
        } else {
            self.take(&[Step::Offer]);
        }
    }

    fn receive(&mut self, frame: Frame) -> Result<(), &'static str> {
        if let (Frame::Message { number, from, to }, Some(expected)) = (frame, self.expected) {
            if number != expected || to.is_some_and(|to| to != self.session) {
                return Err("a message reached the wrong session");
            }
            self.expected = Some(number + 2);
            let answer = Frame::Message { number: number + 1, from: self.session, to: Some(from) };
            self.sent.extend((number + 1 < MESSAGES).then_some(answer));
        }
        let Some(offers) = &mut self.offers else {
            self.receive_as_version_1(frame);
            return Ok(());
        };
        let steps = match frame {
            Frame::Offer => offers.on_offer(&TAG),
            Frame::End => offers.on_end(PREFIX),
            Frame::Recall => offers.on_recall(&TAG),
            Frame::Reminder => offers.on_reminder(&TAG),
            Frame::Message { .. } => {
                assert_eq!(offers.on_message(PREFIX).is_some(), self.expected.is_some());
                None
            }
        };
        self.follow(steps);
        Ok(())
    }

    fn receive_as_version_1(&mut self, frame: Frame) {
        match frame {
            Frame::Offer if self.is_open() => self.take(&[Step::Start]),
            Frame::Offer => self.remembers_offer = true,
            Frame::End if self.expected.is_some() => self.take(&[Step::Stop, Step::Offer]),
            Frame::End => self.remembers_offer = false,
            _ => {}
        }
    }
}

/// Visits every state. Each node has room for so many offers, or runs version 1.
fn explore(room: [Option<usize>; 2]) -> Result<(), &'static str> {
    let mut start = room.map(|room| Node { offers: room.map(Offers::new), ..Node::default() });
    start[0].speaks_first = true;
    let mut seen = BTreeSet::new();
    let mut unvisited = vec![start];
    while let Some(nodes) = unvisited.pop() {
        if !seen.insert(nodes.clone()) {
            continue;
        }
        let is_settled = |node: &Node| match nodes.iter().all(Node::is_open) {
            true => node.expected >= Some(MESSAGES),
            false => node.expected.is_none(),
        };
        if nodes.iter().all(|node| node.sent.is_empty()) && !nodes.iter().all(is_settled) {
            return Err("the nodes stalled");
        }
        for side in [0, 1] {
            assert!(nodes[side].session <= 2 * CHANGES, "sessions restart without end");
            if nodes[side].changes < CHANGES {
                let mut next = nodes.clone();
                next[side].open_or_close();
                unvisited.push(next);
            }
            let mut next = nodes.clone();
            let Some(frame) = next[1 - side].sent.pop_front() else { continue };
            // The driver then replaces the link, which leads back to the start.
            let is_ambiguous = frame == Frame::End
                && room[1 - side].is_none()
                && next[side].offers.as_ref().is_some_and(|offers| offers.is_unconfirmed(PREFIX));
            if !is_ambiguous {
                next[side].receive(frame)?;
                unvisited.push(next);
            }
        }
    }
    Ok(())
}

#[test]
fn sessions_pair_up_in_every_order_even_if_offers_are_forgotten() {
    for room in [[1, 1], [0, 1], [1, 0], [0, 0]] {
        assert_eq!(explore(room.map(Some)), Ok(()), "{room:?}");
    }
}

#[test]
fn sessions_pair_up_with_version_1_in_every_order() {
    assert_eq!(explore([Some(1), None]), Ok(()));
    assert_eq!(explore([None, Some(1)]), Ok(()));
}

#[test]
fn the_search_finds_the_fault_between_two_nodes_of_version_1() {
    assert_eq!(explore([None, None]), Err("a message reached the wrong session"));
}
