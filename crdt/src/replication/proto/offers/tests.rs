//! Every order in which two nodes open a space, close it and receive each other's frames.

use std::collections::{BTreeSet, VecDeque};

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

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Node {
    offers: Offers<()>,
    speaks_first: bool,
    changes: u8,
    session: u8,
    /// The number of the message that the session expects, while it runs.
    expected: Option<u8>,
    sent: VecDeque<Frame>,
}

impl Node {
    fn new(room: usize, speaks_first: bool) -> Self {
        let offers = Offers::new(room);
        Self { offers, speaks_first, changes: 0, session: 0, expected: None, sent: VecDeque::new() }
    }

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
        let steps =
            if self.is_open() { self.offers.open((), TAG) } else { self.offers.close(&TAG) };
        self.follow(steps);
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
        let offers = &mut self.offers;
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
}

/// Visits every state. Each node has room for so many offers.
fn explore(room: [usize; 2]) -> Result<(), &'static str> {
    let start = [Node::new(room[0], true), Node::new(room[1], false)];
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
            next[side].receive(frame)?;
            unvisited.push(next);
        }
    }
    Ok(())
}

#[test]
fn sessions_pair_up_in_every_order_even_if_offers_are_forgotten() {
    for room in [[1, 1], [0, 1], [1, 0], [0, 0]] {
        assert_eq!(explore(room), Ok(()), "{room:?}");
    }
}
