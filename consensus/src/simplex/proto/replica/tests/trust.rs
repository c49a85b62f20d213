//! Members that only follow, what they know after a crash, and leaders that keep failing.

use super::*;
use crate::simplex::proto::absences::Absences;

fn unadmitted(me: Option<u16>, log: LogState) -> Script {
    let config = Config { me, ..config() };
    let simplex = Simplex::unadmitted(config, Mock(key(0)), log, (begin(), None), [7; 16]);
    Script { simplex, now: Time::ZERO }
}

#[test]
fn a_validator_asks_for_no_permit_until_it_is_admitted() {
    let mut script = unadmitted(Some(0), LogState::replay(0, []));
    assert_eq!(script.give(Input::Connected(Peer(1))), []);
    for from in 1..4 {
        let welcome =
            Message::Welcome { epoch: 0, number: 1, start: [7; 16], known: None, latest: None };
        script.hear(from, welcome);
    }
    assert!(!script.simplex.is_voting());
    script.simplex.admit(Time::ZERO);
    assert!(script.welcomed().simplex.is_voting());
}

#[test]
fn a_follower_fetches_a_final_block_at_once_and_knows_it_alone_after_a_crash() {
    let mut script = unadmitted(None, LogState::replay(0, []));
    let block = block(2, b"item");
    let finalization = certificate(2, Choice::Finalize(*block.hash()), &[1, 2, 3]);
    let asked = script.hear(3, Message::Certificate(finalization.clone()));
    assert_eq!(
        asked,
        [Output::Send { to: To::Peer(Peer(3)), message: Message::Range { after: 0 } }]
    );
    let outputs = script.hear(3, Message::Chunk(Chunk { blocks: vec![block], finalization }));
    let shown = outputs.iter().position(|output| matches!(output, Output::Finalized { .. }));
    let mut records: Vec<Record> =
        persisted(&outputs[..shown.unwrap()]).into_iter().cloned().collect();
    // The store had the block, and has lost it.
    records.push(Record::Floor { through: (0, 2) });
    let mut restarted = unadmitted(None, LogState::replay_after((0, 0), records));
    assert_eq!(finals(&restarted.give(Input::Timeout)), [1]);
}

#[test]
fn a_voting_validator_whose_renewal_is_refused_has_been_replaced() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    script.give(Input::Work(true));
    script.simplex.skip_leader(Time::ZERO + config().renewal);
    for from in [1, 2] {
        assert!(!script.simplex.is_replaced());
        let welcome =
            Message::Welcome { epoch: 0, number: 2, start: [7; 16], known: Some(2), latest: None };
        script.hear(from, welcome);
    }
    assert!(script.simplex.is_replaced());
}

#[test]
fn a_leader_that_keeps_failing_is_skipped_for_a_while_unless_many_do() {
    let mut script = Script::new();
    let mut absences = Absences::default();
    let fail = |absences: &mut Absences, simplex: &Simplex<Mock>, view| {
        let vote = Vote { epoch: 0, view, choice: Choice::Nullify };
        absences.on_record(simplex, &Record::Vote(vote));
        absences.on_vote(simplex, Peer::validator(simplex.leader(view)), &vote);
        absences.failing_leaders(Time::ZERO, simplex)
    };
    let failing = [2, 6, 10].map(|view| fail(&mut absences, &script.simplex, view));
    assert_eq!(failing, [vec![], vec![], vec![1]]);
    script.certify(13, Choice::Nullify);
    script.give(Input::Work(true));
    script.propose(&block(14, b"item"));
    absences.skip_absent_leader(Time::ZERO, &mut script.simplex, |_| true);
    assert_eq!(votes(&script.give(Input::Timeout)), [Choice::Nullify]);
    assert!(absences.failing_leaders(Time::from_millis(30_000), &script.simplex).is_empty());
    let failing = [3, 7, 11].map(|view| fail(&mut absences, &script.simplex, view));
    assert_eq!(failing, [vec![1], vec![1], vec![]]);
}

#[test]
fn nobody_waits_for_a_leader_that_has_nullified_its_own_view() {
    let mut script = Script::new();
    let mut absences = Absences::default();
    script.certify(1, Choice::Nullify);
    script.give(Input::Work(true));
    for (from, view, expected) in [(2, 2, &[][..]), (1, 1, &[]), (1, 2, &[Choice::Nullify])] {
        let vote = Vote { epoch: 0, view, choice: Choice::Nullify };
        absences.on_vote(&script.simplex, Peer::validator(from), &vote);
        absences.skip_absent_leader(Time::ZERO, &mut script.simplex, |_| true);
        assert_eq!(votes(&script.give(Input::Timeout)), expected);
    }
}

#[test]
fn nobody_waits_out_a_view_that_too_many_have_nullified_for_it_to_be_final() {
    for has_voted in [false, true] {
        let mut script = Script::new();
        let mut absences = Absences::default();
        script.certify(1, Choice::Nullify);
        script.give(Input::Work(true));
        if has_voted {
            let block = block(2, b"item");
            script.propose(&block);
            script.judge(&block, true);
        }
        for (from, view, expected) in [(2, 2, &[][..]), (3, 1, &[]), (3, 2, &[Choice::Nullify])] {
            let vote = Vote { epoch: 0, view, choice: Choice::Nullify };
            absences.on_vote(&script.simplex, Peer::validator(from), &vote);
            absences.skip_absent_leader(Time::ZERO, &mut script.simplex, |_| true);
            assert_eq!(votes(&script.give(Input::Timeout)), expected);
        }
    }
}

#[test]
fn a_restarted_validator_stands_by_the_blocks_that_it_has_voted_for() {
    for has_voted in [false, true] {
        let mut script = Script::new();
        script.certify(1, Choice::Nullify);
        let block = block(2, b"item");
        script.propose(&block);
        script.judge(&block, has_voted);
        let mut again = Script::from(&script.simplex.memory().records(), begin()).welcomed();
        again.propose(&block);
        again.judge(&block, false);
        let outputs = again.certify(2, Choice::Notarize(*block.hash()));
        assert_eq!(votes(&outputs).contains(&Choice::Finalize(*block.hash())), has_voted);
    }
}

#[test]
fn a_lone_validator_leaves_a_view_whichever_votes_it_has_logged_without_their_certificates() {
    let notarize = Choice::Notarize(*block(1, b"item").hash());
    for choices in [&[notarize][..], &[Choice::Nullify], &[notarize, Choice::Nullify]] {
        let vote = |choice: &Choice| Record::Vote(Vote { epoch: 0, view: 1, choice: *choice });
        let log = LogState::replay(0, &choices.iter().map(vote).collect::<Vec<_>>());
        let validators = Validators::unchecked(vec![Validator { key: key(0), stake: 1 }]).unwrap();
        let config = Config { validators, ..config() };
        let simplex = Simplex::new(config, Mock(key(0)), log, (begin(), None), [7; 16]);
        let mut script = Script { simplex, now: Time::ZERO };
        script.give(Input::Work(true));
        (0..3).for_each(|_| drop(script.wait(Pacing::default().least)));
        assert_eq!(script.simplex.view(), 2, "after {choices:?}");
    }
}

#[test]
fn a_nullified_view_doubles_the_timeout_only_if_it_took_half_of_it() {
    let least = Pacing::default().least;
    for (quarters, timeout) in [(0, least), (1, least), (2, 2 * least), (4, 2 * least)] {
        let mut script = Script::new();
        script.give(Input::Work(true));
        (0..quarters).for_each(|_| drop(script.wait(least / 4)));
        script.certify(1, Choice::Nullify);
        assert_eq!(script.simplex.timeout, timeout, "after {quarters} quarters");
    }
}

#[test]
fn a_leader_builds_at_once_on_a_block_whose_view_is_lost() {
    for quitters in [&[1][..], &[1, 2]] {
        let mut script = Script::new();
        (1..4).for_each(|view| drop(script.certify(view, Choice::Nullify)));
        let block = block(4, b"item");
        script.propose(&block);
        script.judge(&block, true);
        quitters.iter().for_each(|from| drop(script.vote(*from, 4, Choice::Nullify)));
        let outputs = script.certify(4, Choice::Notarize(*block.hash()));
        let builds = |output| matches!(output, Output::Build { even_empty: true, .. });
        assert_eq!(outputs.into_iter().any(builds), quitters.len() > 1);
    }
}

#[test]
fn an_outage_does_not_count_as_the_usual_pace() {
    let mut script = Script::new();
    script.give(Input::Work(true));
    script.wait(Duration::from_secs(60));
    script.certify(1, Choice::Notarize(*block(1, b"item").hash()));
    assert_eq!(script.simplex.timeout, 4 * Pacing::default().least);
}

#[test]
fn the_voted_height_covers_a_block_that_only_others_may_know_to_be_final() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let block = block(2, b"item");
    script.propose(&block);
    script.judge(&block, true);
    assert_eq!(script.simplex.voted_height(), Some(0));
    script.certify(2, Choice::Notarize(*block.hash()));
    assert_eq!(script.simplex.voted_height(), Some(1));
    let restarted = Script::from(&script.simplex.memory().records(), begin());
    assert_eq!(restarted.simplex.voted_height(), None, "its log may be an old copy");
    assert_eq!(restarted.welcomed().simplex.voted_height(), Some(1));
    let forgetful = Script::from(&[Record::Abstain { through: (0, 9) }], begin());
    assert_eq!(forgetful.welcomed().simplex.voted_height(), None);
}

#[test]
fn a_follower_needs_no_request_for_a_block_whose_proposal_it_has() {
    let mut script = unadmitted(None, LogState::replay(0, []));
    let block_that_fails = block(2, b"one");
    let block = block(3, b"other");
    assert_eq!(script.propose(&block_that_fails), []);
    script.vote(2, 2, Choice::Nullify);
    assert_eq!(script.simplex.poll_timeout(), None, "nobody will tell it how the view ends");
    assert_eq!(script.propose(&block), []);
    assert_eq!(finals(&script.certify(3, Choice::Finalize(*block.hash()))), [1]);
}

#[test]
fn a_follower_keeps_fetching_when_a_late_proposal_overtakes_its_request() {
    let mut script = unadmitted(None, LogState::replay(0, []));
    let first = block(2, b"one");
    script.certify(2, Choice::Finalize(*first.hash()));
    script.certify(3, Choice::Finalize(*child(3, 2, &first, b"next").hash()));
    let outputs = script.propose(&first);
    assert_eq!(finals(&outputs), [1]);
    let request = Output::Send { to: To::Peer(Peer(1)), message: Message::Range { after: 1 } };
    assert!(outputs.contains(&request), "{outputs:?}");
}
