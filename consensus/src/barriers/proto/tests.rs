//! One member's barriers, with the test in the role of its peers.

use std::ops::Range;

use aether_light::Validator;

use super::{
    Freshness::{Behind, Current, CutOff},
    Output::{Done, RequestBlock, ToEverybody, ToPeer, ToValidators},
    *,
};

const FOLLOWER: u8 = 9;

fn key(number: u8) -> PublicKey {
    PublicKey::from_bytes([number + 1; 32])
}

fn set(numbers: Range<u8>) -> Validators {
    let validators = numbers.map(|number| Validator { key: key(number), stake: 1 });
    Validators::unchecked(validators.collect()).unwrap()
}

/// A member at height 5 of a group with the validators 0 to 3.
struct Member {
    barriers: Barriers<()>,
    now: Time,
    applied: u64,
    validators: Validators,
    voted: Option<u64>,
    reach: Reach,
}

impl Member {
    fn new(me: u8, reach: Reach) -> Self {
        let barriers = Barriers::new(key(me));
        Self { barriers, now: Time::ZERO, applied: 5, validators: set(0..4), voted: None, reach }
    }

    fn poll(&mut self) -> Vec<Output<()>> {
        let Self { applied, ref validators, voted, reach, .. } = *self;
        self.barriers.poll(self.now, &Standing { applied, validators, voted, reach })
    }

    fn enter(&mut self) -> Vec<Output<()>> {
        self.barriers.enter(());
        self.poll()
    }

    fn hear(&mut self, from: u8, message: Message) -> Vec<Output<()>> {
        self.barriers.on_message(key(from), message);
        self.poll()
    }

    fn answers(&mut self, from: Range<u8>, round: u64, height: u64) -> Vec<Output<()>> {
        from.flat_map(|from| self.hear(from, Message::Voted { round, height })).collect()
    }

    fn wait(&mut self, time: Duration) -> Vec<Output<()>> {
        self.now = self.now + time;
        self.poll()
    }
}

fn ask(round: u64) -> Output<()> {
    ToValidators(Message::Ask { round })
}

#[test]
fn one_faulty_validator_neither_hides_a_final_block_nor_stalls_a_barrier() {
    // Block 6 is final by the votes of all but the laggard.
    for (liar, laggard) in (0..16).map(|case| (case / 4, case % 4)) {
        for lie in [None, Some(0), Some(5), Some(6), Some(7), Some(u64::MAX)] {
            let mut member = Member::new(FOLLOWER, Reach::Quorum);
            assert_eq!(member.enter(), [ask(1)]);
            assert_eq!(member.answers(4..9, 1, 0), [], "followers have no say");
            for from in (0..4).chain(0..4) {
                let truth = if from == laggard { 5 } else { 6 };
                let Some(height) = (if from == liar { lie } else { Some(truth) }) else { continue };
                assert_eq!(member.hear(from, Message::Voted { round: 1, height }), []);
            }
            member.applied = 6;
            assert_eq!(member.poll(), [Done((), Current)]);
            assert_eq!(member.wait(MAX_WAIT), []);
        }
    }
}

#[test]
fn callers_share_only_rounds_that_open_after_their_calls() {
    let mut member = Member::new(FOLLOWER, Reach::Quorum);
    let asked: Vec<_> = (0..100).flat_map(|_| member.enter()).collect();
    assert_eq!(asked, [1, 2, 3, 4].map(ask));
    assert_eq!(member.answers(0..3, 1, 5), [ask(5), Done((), Current)]);
    assert_eq!(member.answers(0..3, 4, 5), [(); 3].map(|()| Done((), Current)));
    assert_eq!(member.answers(0..3, 5, 5), [(); 96].map(|()| Done((), Current)));
}

#[test]
fn the_end_of_an_epoch_needs_the_answers_of_the_next_validators() {
    let mut member = Member::new(FOLLOWER, Reach::Quorum);
    member.enter();
    member.answers(0..4, 1, 6);
    member.applied = 6;
    member.validators = set(2..6);
    member.barriers.ask_again();
    assert_eq!(member.poll(), [ask(1)]);
    assert_eq!(member.answers(4..5, 1, 6), [Done((), Current)]);
}

#[test]
fn a_validator_counts_and_answers_only_once_it_knows_its_votes() {
    let mut member = Member::new(0, Reach::Quorum);
    member.enter();
    assert_eq!(member.answers(1..3, 1, 5), []);
    for (from, round) in [(1, 7), (1, 8), (2, 3)] {
        assert_eq!(member.hear(from, Message::Ask { round }), []);
    }
    member.barriers.retain_links(|peer| *peer != key(2));
    member.voted = Some(5);
    let answer = ToPeer(key(1), Message::Voted { round: 8, height: 5 });
    assert_eq!(member.poll(), [answer, Done((), Current)]);
    member.validators = set(0..1);
    assert_eq!(member.enter(), [Done((), Current)], "alone, it asks nobody");
}

#[test]
fn without_answers_a_block_passes_the_rounds_before_it() {
    let mut member = Member::new(FOLLOWER, Reach::Quorum);
    assert_eq!(member.enter(), [ask(1)]);
    assert_eq!(member.wait(FALLBACK_DELAY), [RequestBlock]);
    assert_eq!(member.enter(), [ask(2)]);
    member.barriers.on_block(member.now, true);
    assert_eq!(member.poll(), [Done((), Current)]);
    assert_eq!(member.wait(FALLBACK_DELAY), [RequestBlock]);
    member.barriers.on_block(member.now, false);
    assert_eq!(member.poll(), []);
    assert_eq!(member.wait(FALLBACK_DELAY), [RequestBlock]);
}

#[test]
fn only_the_start_of_an_outage_waits_and_a_late_answer_ends_it() {
    for reach in [Reach::Nobody, Reach::Few, Reach::Quorum] {
        let mut member = Member::new(FOLLOWER, reach);
        member.enter();
        assert_eq!(member.barriers.poll_timeout(), Some(member.now + MAX_WAIT));
        assert_eq!(member.wait(MAX_WAIT).pop(), Some(Done((), CutOff)));
        assert_eq!(member.enter().pop(), Some(Done((), CutOff)));
        assert_eq!(member.barriers.is_unanswered(member.now), reach != Reach::Nobody);
        member.reach = Reach::Quorum;
        member.answers(0..3, 2, 9);
        assert!(!member.barriers.is_unanswered(member.now));
        assert_eq!(member.enter(), [ask(3)]);
        member.answers(0..3, 3, 9);
        assert_eq!(member.wait(MAX_WAIT).pop(), Some(Done((), Behind)));
    }
}

#[test]
fn links_that_come_and_go_do_not_hide_an_outage() {
    let mut member = Member::new(FOLLOWER, Reach::Nobody);
    member.enter();
    member.wait(MAX_WAIT / 2);
    member.reach = Reach::Quorum;
    member.poll();
    assert_eq!(member.wait(MAX_WAIT / 2).pop(), Some(Done((), CutOff)));
}

#[test]
fn rounds_that_wait_for_a_block_do_not_hide_an_outage() {
    let mut member = Member::new(FOLLOWER, Reach::Quorum);
    for _ in 0..MAX_ROUNDS {
        member.enter();
    }
    member.answers(0..3, 4, 6);
    assert_eq!(member.wait(MAX_WAIT).pop(), Some(Done((), Behind)));
    assert_eq!(member.enter(), [ask(5)]);
    assert_eq!(member.wait(MAX_WAIT), [Done((), CutOff)]);
}

#[test]
fn only_a_follower_with_few_links_takes_the_word_of_a_peer() {
    let delegate = Message::Delegate { round: 1 };
    let passed = Message::Passed { round: 1, height: 6 };
    let mut peer = Member::new(8, Reach::Quorum);
    peer.applied = 6;
    assert_eq!(peer.hear(FOLLOWER, delegate), [ask(1)]);
    assert_eq!(peer.hear(0, passed), []);
    assert_eq!(peer.answers(0..3, 1, 6), [ToPeer(key(FOLLOWER), passed)]);

    let mut member = Member::new(FOLLOWER, Reach::Few);
    assert_eq!(member.hear(7, delegate), []);
    member.barriers.retain_links(|_| false);
    assert_eq!(member.enter(), [ask(1)]);
    assert_eq!(member.wait(FALLBACK_DELAY), [ask(1), ToEverybody(delegate)]);
    assert_eq!(member.hear(8, passed), []);
    member.applied = 6;
    assert_eq!(member.poll(), [Done((), Current)]);
}

#[test]
fn messages_keep_their_bytes() {
    let fields = [7_u64.to_be_bytes(), 9_u64.to_be_bytes()].concat();
    for (message, kind, len) in [
        (Message::Ask { round: 7 }, 1, 8),
        (Message::Voted { round: 7, height: 9 }, 2, 16),
        (Message::Delegate { round: 7 }, 3, 8),
        (Message::Passed { round: 7, height: 9 }, 4, 16),
    ] {
        let bytes = [&[kind], &fields[..len]].concat();
        assert_eq!(message.encode(), bytes);
        assert_eq!(Message::decode(&bytes), Ok(Some(message)));
        assert!(Message::decode(&bytes[..len]).is_err());
    }
    assert_eq!(Message::decode(&[5]), Ok(None));
}
