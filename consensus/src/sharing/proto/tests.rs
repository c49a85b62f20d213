use std::collections::VecDeque;

use aether_core::{Domain, PublicKey, SecretKey};
use aether_light::{Validator, Validators};

use super::*;

const VALIDATORS: usize = 4;
const MEMBERS: usize = 6;

fn keys() -> Vec<PublicKey> {
    let key = |number| SecretKey::from_bytes([number; 32]).public();
    let mut keys: Vec<_> = (1..).take(MEMBERS).map(key).collect();
    keys.sort();
    keys
}

fn rounds(keys: &[PublicKey], member: usize) -> Rounds {
    let set = keys[..VALIDATORS].iter().map(|key| Validator { key: *key, stake: 1 });
    Rounds::new(keys[member], &Validators::new(set).unwrap())
}

/// One direction of a stream. The other is its neighbour in the list.
struct Half {
    from: usize,
    to: usize,
    cursor: Cursor,
    pinged: u64,
    frames: VecDeque<Frame>,
}

/// Members whose mempools have room for one nonce. A transaction is one byte.
struct Net {
    keys: Vec<PublicKey>,
    boards: Vec<Board>,
    rounds: Vec<Rounds>,
    halves: Vec<Half>,
    seed: u64,
}

impl Net {
    fn new(keys: &[PublicKey], seed: u64, up: &[usize]) -> Self {
        let boards: Vec<_> = (0..MEMBERS).map(|_| Board::default()).collect();
        let mut rounds: Vec<_> = (0..MEMBERS).map(|member| rounds(keys, member)).collect();
        let half = |from: usize, to, serves| {
            let cursor = boards[from].cursor(serves);
            Half { from, to, cursor, pinged: 0, frames: VecDeque::new() }
        };
        let mut halves = Vec::new();
        for &member in up {
            for validator in (0..VALIDATORS).filter(|validator| *validator != member) {
                rounds[member].on_stream(&keys[validator], up.contains(&validator));
                if up.contains(&validator) {
                    halves.extend([half(member, validator, false), half(validator, member, true)]);
                }
            }
        }
        Self { keys: keys.to_vec(), boards, rounds, halves, seed: seed << 32 }
    }

    fn draw(&mut self, below: usize) -> usize {
        self.seed += 1;
        let hash = Domain::new("test").hash(&self.seed.to_be_bytes());
        usize::from(hash.as_bytes()[0]) % below
    }

    fn held(&self, member: usize) -> Option<u8> {
        self.boards[member].since(0).next().map(|(_, held)| held.bytes[0])
    }

    fn add(&mut self, member: usize, byte: u8, is_own: bool, prevails: bool) {
        if let Some(rival) = self.held(member) {
            if rival == byte || !prevails {
                return;
            }
            self.boards[member].remove(&[rival; 32]);
        }
        self.boards[member].insert(Held::new([byte; 32], [byte].into(), 0, is_own));
    }

    /// Sends or delivers one frame.
    fn step(&mut self) {
        let at = self.draw(self.halves.len());
        let sends = self.draw(2) == 0;
        let serves = at % 2 == 1;
        let half = &mut self.halves[at];
        let Half { from, to, .. } = *half;
        if sends {
            let round = if serves { half.pinged } else { self.rounds[from].latest() };
            return half.frames.extend(self.boards[from].next_frame(&mut half.cursor, round, 0));
        }
        match half.frames.pop_front() {
            Some(Frame::Transactions(all)) => {
                let prevails = serves && self.rounds[to].arbiter() == Some(&self.keys[from]);
                self.add(to, all[0].1[0], false, prevails);
            }
            Some(Frame::Ping(round)) => self.halves[at + 1].pinged = round,
            Some(Frame::Pong(round)) => self.rounds[to].on_pong(&self.keys[from], round),
            _ => {}
        }
    }

    fn until(&mut self, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..100_000 {
            if is_done(self) {
                return;
            }
            self.step();
        }
        panic!("seed {} makes no progress", self.seed >> 32);
    }
}

/// Tries every pair of members, with every set of running validators.
fn for_all_pairs(test: impl Fn(Net, usize, usize)) {
    let keys = keys();
    let mut seed = 0;
    for down in 0..(1 << VALIDATORS) - 1 {
        let up: Vec<usize> = (0..MEMBERS).filter(|member| (down >> member) & 1 == 0).collect();
        for &one in &up {
            for &other in up.iter().filter(|other| **other != one) {
                seed += 1;
                test(Net::new(&keys, seed, &up), one, other);
            }
        }
    }
}

#[test]
fn what_one_member_has_acknowledged_any_other_finds() {
    for_all_pairs(|mut net, writer, reader| {
        net.add(writer, 7, true, false);
        let round = net.rounds[writer].begin();
        net.until(|net| net.rounds[writer].is_decided(round));
        let round = net.rounds[reader].begin();
        net.until(|net| net.rounds[reader].is_over(round));
        assert_eq!(net.held(reader), Some(7), "from {writer} to {reader}");
    });
}

#[test]
fn of_two_rivals_exactly_one_is_acknowledged_and_kept() {
    for_all_pairs(|mut net, one, other| {
        let mut waiting = vec![(one, 1), (other, 2)];
        for &(member, byte) in &waiting {
            net.add(member, byte, true, false);
            net.rounds[member].begin();
        }
        let mut winners = Vec::new();
        while !waiting.is_empty() {
            let first = |net: &Net| waiting.iter().position(|one| net.rounds[one.0].is_decided(1));
            net.until(|net| first(net).is_some());
            let at = first(&net).unwrap();
            let (member, byte) = waiting.remove(at);
            winners.extend(net.held(member).filter(|held| *held == byte));
        }
        assert_eq!(winners.len(), 1, "at {one} and {other}");
        net.until(|net| net.halves.iter().all(|half| net.held(half.to) == Some(winners[0])));
    });
}

#[test]
fn a_silent_validator_is_waited_for_once_and_answers_nothing_ahead() {
    let keys = keys();
    let mut rounds = rounds(&keys, 3);
    rounds.on_pong(&keys[0], u64::MAX);
    for is_decided in [false, true] {
        let round = rounds.begin();
        rounds.on_pong(&keys[1], round);
        rounds.on_pong(&keys[5], round);
        assert!(!rounds.is_over(round));
        rounds.on_pong(&keys[2], round);
        assert!(rounds.is_over(round));
        assert_eq!(rounds.is_decided(round), is_decided);
        rounds.give_up(1);
    }
    rounds.on_pong(&keys[0], 1);
    assert_eq!(rounds.arbiter(), Some(&keys[0]));
}

#[test]
fn frames_are_bounded_and_the_pong_comes_last() {
    let mut board = Board::default();
    let mut cursor = board.cursor(true);
    for number in 0..5000_u16 {
        let id = *Domain::new("test").hash(&number.to_be_bytes()).as_bytes();
        let len = if number % 1000 < 2 { MAX_TRANSACTION } else { 1 };
        board.insert(Held::new(id, vec![0; len].into(), 0, false));
        board.on_asked(id, false);
    }
    let mut counts = [0, 0];
    while let Some(frame) = board.next_frame(&mut cursor, 1, 0) {
        assert!(frame.encode().len() <= MAX_FRAME);
        match Frame::decode(&frame.encode()).unwrap().unwrap() {
            Frame::Transactions(all) => counts[0] += all.len(),
            Frame::Asked(all) => counts[1] += all.len(),
            last => assert_eq!((last, counts), (Frame::Pong(1), [5000, 4096])),
        }
    }
    assert_eq!(board.next_frame(&mut board.cursor(false), 1, 0), Some(Frame::Ping(1)));
}

#[test]
fn frames_keep_their_bytes() {
    let five = 5_u64.to_be_bytes();
    let transactions = Frame::Transactions(vec![(5, [9].into())]);
    for (frame, bytes) in [
        (transactions, [&[0, 0, 1], &five[..], &[0, 0, 0, 1, 9]].concat()),
        (Frame::Asked(vec![[9; 32]]), [&[1, 0, 1], &[9; 32][..]].concat()),
        (Frame::Ping(5), [&[2], &five[..]].concat()),
        (Frame::Pong(5), [&[3], &five[..]].concat()),
    ] {
        assert_eq!(frame.encode(), bytes);
        assert_eq!(Frame::decode(&bytes), Ok(Some(frame)));
        assert!(Frame::decode(&bytes[..bytes.len() - 1]).is_err());
    }
    assert_eq!(Frame::decode(&[u8::MAX, 1]), Ok(None));
    assert!(Frame::decode(&Frame::Asked(vec![[0; 32]; 257]).encode()).is_err());
}
