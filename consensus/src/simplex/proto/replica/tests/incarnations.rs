//! Permission to vote after startup.

use super::*;

#[test]
fn nothing_is_voted_before_a_quorum_knows_of_the_start() {
    let mut script = Script::from(&[], begin());
    script.certify(1, Choice::Nullify);
    let block = block(2, b"item");
    script.propose(&block);
    assert!(votes(&script.judge(&block, true)).is_empty());
    script.give(Input::Work(true));
    for _ in 0..20 {
        assert!(votes(&script.wait(Duration::from_millis(100))).is_empty());
    }
    let welcome =
        |known| Message::Welcome { epoch: 0, number: 1, start: [7; 16], known, latest: None };
    script.hear(1, welcome(None));
    assert!(!script.simplex.is_voting(), "two of four are no quorum");
    script.hear(1, welcome(None));
    assert!(!script.simplex.is_voting(), "nobody counts twice");
    let outputs = script.hear(3, welcome(None));
    assert!(script.simplex.is_voting(), "{outputs:?}");
}

#[test]
fn whoever_starts_is_written_down_before_it_is_welcomed() {
    let mut script = Script::new();
    let hello =
        |number, nonce| Message::Hello { epoch: 0, number, nonce: [nonce; 16], start: [9; 16] };
    let answer = |outputs: &[Output]| match outputs.last() {
        Some(Output::Send { message: Message::Welcome { known, .. }, .. }) => *known,
        other => panic!("no welcome: {other:?}"),
    };
    let outputs = script.hear(2, hello(3, 1));
    let known = Record::Known { epoch: 0, validator: 2, number: 3, nonce: [1; 16] };
    assert!(matches!(&outputs[0], Output::Persist(record) if *record == known), "{outputs:?}");
    assert_eq!(answer(&outputs), None);
    let outputs = script.hear(2, hello(3, 1));
    assert!(persisted(&outputs).is_empty(), "it is written down");
    assert_eq!(answer(&outputs), None, "the same start asks again");
    assert_eq!(answer(&script.hear(2, hello(3, 2))), Some(3), "another start of this number");
    assert_eq!(answer(&script.hear(2, hello(2, 1))), Some(3), "an older one");
    assert_eq!(answer(&script.hear(2, hello(4, 2))), None);
}

#[test]
fn a_log_that_was_lost_is_found_out_and_costs_abstention() {
    let mut script = Script::from(&[], begin());
    let latest = certificate(5, Choice::Nullify, &[1, 2, 3]);
    let refuse = |known| Message::Welcome {
        epoch: 0,
        number: 1,
        start: [7; 16],
        known: Some(known),
        latest: Some(latest.clone()),
    };
    script.hear(1, refuse(u64::MAX));
    let outputs = script.hear(2, refuse(4));
    let through = Record::Abstain { through: (0, 7) };
    let incarnation = Record::Life { epoch: 0, number: 5, nonce: [7; 16] };
    assert_eq!(persisted(&outputs), [&through, &incarnation], "a liar's number isn't come to");
    let mut script = script.welcomed();
    script.give(Input::Work(true));
    for view in [6, 7] {
        for _ in 0..50 {
            assert!(votes(&script.wait(Duration::from_millis(200))).is_empty(), "view {view}");
        }
        script.certify(view, Choice::Nullify);
    }
    let mut said = Vec::new();
    for _ in 0..50 {
        said.extend(votes(&script.wait(Duration::from_millis(200))));
    }
    assert!(said.contains(&Choice::Nullify), "it votes in view 8");
}

#[test]
fn a_start_that_no_quorum_heard_of_is_not_counted() {
    let incarnation = |script: &Script| script.simplex.life().0;
    let records = |script: &Script| script.simplex.memory().records();
    // Otherwise a validator with a lost log would count up to a number that no peer knows.
    let mut script = Script::from(&[], begin());
    for _ in 0..3 {
        script = Script::from(&records(&script), begin());
        assert_eq!(incarnation(&script), 1);
    }
    let script = script.welcomed();
    assert_eq!(incarnation(&Script::from(&records(&script), begin())), 2);
    // A reply to a hello from before the restart is ignored.
    let mut script = Script::from(&[], begin());
    for from in [1, 2, 3] {
        let (start, known, latest) = ([6; 16], None, None);
        script.hear(from, Message::Welcome { epoch: 0, number: 1, start, known, latest });
    }
    assert!(!script.simplex.is_voting());
}

#[test]
fn an_incarnation_is_renewed_while_it_votes() {
    let mut script = Script::new();
    script.now = Time::from_millis(11_000);
    script.give(Input::Work(true));
    script.certify(1, Choice::Nullify);
    let block = block(2, b"item");
    script.propose(&block);
    let outputs = script.judge(&block, true);
    assert!(persisted(&outputs).contains(&&Record::Life { epoch: 0, number: 2, nonce: [7; 16] }));
    assert_eq!(votes(&outputs).len(), 1, "it doesn't wait for that");
    // Another node uses the same key, so this one stops voting.
    let refuse =
        |known| Message::Welcome { epoch: 0, number: 2, start: [7; 16], known, latest: None };
    script.hear(1, refuse(Some(2)));
    script.hear(2, refuse(Some(2)));
    assert!(!script.simplex.is_voting());
}
