//! Requesting and resending missed messages.

use super::*;

#[test]
fn a_block_that_others_notarized_is_asked_for() {
    let mut script = Script::new();
    let block = block(1, b"item");
    script.certify(1, Choice::Notarize(*block.hash()));
    let wants = |output: &Output| match output {
        Output::Send { to: To::Peer(_), message: Message::Want { block: name } } => {
            name == block.hash()
        }
        _ => false,
    };
    let mut asked = (0..20).flat_map(|_| script.wait(Duration::from_millis(50)));
    assert!(asked.any(|output| wants(&output)));
}

#[test]
fn a_request_for_a_final_block_is_answered_with_the_finalization() {
    let block = block(1, b"item");
    let finalization = certificate(1, Choice::Finalize(*block.hash()), &[1, 2, 3]);
    let want = Message::Want { block: *block.hash() };
    let mut script = Script::new();
    let chunk = Chunk { blocks: vec![block], finalization: finalization.clone() };
    script.hear(1, Message::Chunk(chunk));
    let to = To::Peer(Peer::validator(2));
    let answer = Output::Send { to, message: Message::Certificate(finalization) };
    assert_eq!(script.hear(2, want), [answer]);
}

#[test]
fn one_to_whom_a_liar_said_nothing_finds_out_what_the_others_agreed_on() {
    let block = block(1, b"item");
    let mut script = Script::new();
    let says = |script: &mut Script, from| {
        script.vote(from, 1, Choice::Notarize(*block.hash()));
        script.vote(from, 1, Choice::Finalize(*block.hash()));
    };
    // A single voter may be Byzantine, and honest validators are silent in an idle view.
    says(&mut script, 1);
    assert_eq!(script.simplex.poll_timeout(), None);
    // One of the two voters is honest. It may have formed a quorum from these two votes and that of
    // a faulty node that ignores this node.
    says(&mut script, 2);
    let said: Vec<Output> = (0..20).flat_map(|_| script.wait(Duration::from_millis(50))).collect();
    let nullify = Message::Vote(signed(0, 1, Choice::Nullify));
    let is_nullify =
        |it: &&Output| matches!(it, Output::Send { message, .. } if *message == nullify);
    assert!(said.iter().filter(is_nullify).count() > 1, "who hears it twice tells what is final");
}

#[test]
fn a_chunk_follows_on_the_tip_without_a_gap_and_is_finalized() {
    let one = block(1, b"one");
    let two = child(2, 1, &one, b"two");
    let three = child(3, 2, &two, b"three");
    let finalization = certificate(3, Choice::Finalize(*three.hash()), &[1, 2, 3]);
    let hear = |blocks: &[&Arc<Block>], finalization: &Certificate| {
        let blocks = blocks.iter().map(|block| Arc::clone(block)).collect();
        let finalization = finalization.clone();
        let mut script = Script::new();
        script.hear(1, Message::Chunk(Chunk { blocks, finalization }))
    };
    assert_eq!(finals(&hear(&[&one, &two, &three], &finalization)), [1, 2, 3]);
    let beside = child(2, 1, &one, b"beside");
    let few = certificate(3, Choice::Finalize(*three.hash()), &[1, 2]);
    let notarization = certificate(3, Choice::Notarize(*three.hash()), &[1, 2, 3]);
    let other = certificate(3, Choice::Finalize(*beside.hash()), &[1, 2, 3]);
    let bad: [(&[&Arc<Block>], &Certificate); 5] = [
        (&[&one, &three], &finalization),
        (&[&one, &beside, &three], &finalization),
        (&[&one, &two, &three], &few),
        (&[&one, &two, &three], &notarization),
        (&[&one, &two, &three], &other),
    ];
    for (blocks, finalization) in bad {
        let outputs = hear(blocks, finalization);
        assert!(is_blamed(&outputs, Fault::Chunk) && finals(&outputs).is_empty(), "{outputs:?}");
    }
}

#[test]
fn only_a_finalized_chain_beside_the_tip_proves_a_fork() {
    let ours = block(1, b"ours");
    let theirs = child(3, 2, &block(2, b"theirs"), b"next");
    let mut script = Script::new();
    let finalization = certificate(1, Choice::Finalize(*ours.hash()), &[1, 2, 3]);
    script.hear(1, Message::Chunk(Chunk { blocks: vec![ours], finalization }));
    for (signers, is_proof) in [(&[1, 2][..], false), (&[1, 2, 3], true)] {
        let finalization = certificate(3, Choice::Finalize(*theirs.hash()), signers);
        let blocks = vec![Arc::clone(&theirs)];
        let outputs = script.hear(1, Message::Chunk(Chunk { blocks, finalization }));
        assert!(finals(&outputs).is_empty());
        assert_eq!(script.simplex.has_seen_fork(), is_proof);
    }
}

#[test]
fn final_blocks_are_asked_for_though_the_others_go_on_faster_than_anybody_loses_patience() {
    let mut script = Script::new();
    let missed = block(1, b"missed");
    let (mut last, mut asked) = (Arc::clone(&missed), Vec::new());
    script.certify(1, Choice::Finalize(*missed.hash()));
    for view in 2..200 {
        let mut outputs = match view % 4 {
            // This view's leader is offline.
            0 => script.certify(view, Choice::Nullify),
            _ => {
                last = child(view, last.header().view, &last, b"next");
                let outputs = script.propose(&last);
                assert!(!asks_application(&outputs), "what it builds on isn't here");
                script.certify(view, Choice::Finalize(*last.hash()));
                outputs
            }
        };
        outputs.extend(script.wait(Duration::from_millis(20)));
        asked.extend(outputs.into_iter().filter_map(|output| match output {
            Output::Send { to, message: Message::Range { after: 0 } } => Some((view, to)),
            _ => None,
        }));
    }
    let (views, peers): (Vec<u64>, Vec<To>) = asked.into_iter().unzip();
    assert_eq!(views[0], 6, "after a quarter of its patience");
    assert!(peers.len() > 4 && peers[0] != peers[1], "another each time: {peers:?}");
    let finalization = certificate(1, Choice::Finalize(*missed.hash()), &[1, 2, 3]);
    let outputs = script.hear(1, Message::Chunk(Chunk { blocks: vec![missed], finalization }));
    assert_eq!(finals(&outputs), (1..=last.header().height).collect::<Vec<_>>());
    assert_eq!(script.simplex.poll_timeout(), None);
}

#[test]
fn a_stalled_validator_keeps_asking_every_other_for_final_blocks() {
    let mut script = Script::new();
    // It signed for the block itself, and then lost its disk.
    let finalization = certificate(1, Choice::Finalize(*block(1, b"lost").hash()), &[0, 1, 2]);
    script.hear(3, Message::Certificate(finalization));
    let outputs = (0..400).map(|_| script.wait(Duration::from_millis(50)));
    let later: Vec<_> = outputs.collect::<Vec<_>>().split_off(200).into_iter().flatten().collect();
    for peer in 1..4 {
        let asks = |output: &Output| match output {
            Output::Send { to, message: Message::Range { .. } } => *to == To::Peer(Peer(peer)),
            _ => false,
        };
        assert!(later.iter().any(asks), "validator {peer} is never asked");
    }
}

#[test]
fn one_that_is_behind_is_helped_and_one_whose_vote_comes_late_is_not() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let block = block(2, b"item");
    let choice = Choice::Finalize(*block.hash());
    script.propose(&block);
    script.certify(2, choice);
    let helps = |outputs: &[Output]| {
        let is_help = |output: &&Output| match output {
            Output::Send { to, message: Message::Certificate(_) } => *to == To::Peer(Peer(3)),
            _ => false,
        };
        outputs.iter().filter(is_help).count()
    };
    assert_eq!(
        helps(&script.vote(3, 2, choice)),
        0,
        "the fourth vote comes when three made it final"
    );
    assert_eq!(helps(&script.vote(3, 2, Choice::Notarize(*block.hash()))), 0);
    assert_eq!(helps(&script.vote(3, 2, choice)), 1, "it doesn't know that");
    // A repeated vote also triggers catch-up in a view that is not final.
    script.certify(3, Choice::Nullify);
    script.certify(4, Choice::Nullify);
    assert_eq!(helps(&script.vote(3, 3, Choice::Nullify)), 0);
    assert_eq!(
        helps(&script.vote(3, 3, Choice::Nullify)),
        2,
        "what is final, and what ended view 4"
    );
    // A much older vote clearly means that its sender is behind.
    let later = child(9, 2, &block, b"later");
    (5..9).for_each(|view| drop(script.certify(view, Choice::Nullify)));
    script.propose(&later);
    script.certify(9, Choice::Finalize(*later.hash()));
    assert!(script.simplex.late.is_empty(), "what came late isn't remembered for ever");
    assert_eq!(helps(&script.vote(3, 4, Choice::Nullify)), 1);
}

/// Returns the input that reports an installed snapshot.
const fn resumed(tip: Tip) -> Input {
    Input::Resumed { epoch: None, tip, finalization: None }
}

#[test]
fn one_that_goes_on_from_a_snapshot_is_where_the_others_are() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let old = block(2, b"old");
    script.propose(&old);
    let here = block_of(header(5, 4, *old.hash(), 4), b"here");
    let next = child(6, 5, &here, b"next");
    let tip = Tip { view: 5, height: 4, hash: *here.hash(), time: 5, applied: 0 };
    let finalization = certificate(6, Choice::Finalize(*next.hash()), &[1, 2, 3]);
    script.give(resumed(tip));
    assert_eq!((script.simplex.view(), *script.simplex.tip()), (6, tip));
    script.hear(1, Message::Certificate(finalization.clone()));
    assert_eq!((script.simplex.view(), *script.simplex.tip()), (7, tip));
    assert_eq!(script.simplex.held(), (1, 0), "what is below is gone");
    let outputs =
        script.hear(2, Message::Hello { epoch: 0, number: 1, nonce: [1; 16], start: [1; 16] });
    let tells = |output: &Output| match output {
        Output::Send { message: Message::Welcome { latest, .. }, .. } => latest.clone(),
        _ => None,
    };
    assert_eq!(outputs.iter().find_map(tells), Some(finalization.clone()));
    let outputs = script.hear(1, Message::Chunk(Chunk { blocks: vec![next], finalization }));
    assert_eq!(finals(&outputs), [5]);
    // The tip never moves backward.
    script.give(resumed(Tip { view: 4, height: 3, ..tip }));
    assert_eq!(script.simplex.tip().height, 5);
}

#[test]
fn what_the_application_forgot_by_a_snapshot_is_asked_again() {
    let mut script = Script::new();
    let old = block(2, b"old");
    script.certify(1, Choice::Nullify);
    script.propose(&old);
    script.judge(&old, true);
    script.certify(2, Choice::Notarize(*old.hash()));
    assert!(asks_application(&script.propose(&child(3, 2, &old, b"next"))));
    let tip = Tip { view: 2, height: 1, hash: *old.hash(), time: 5, applied: 0 };
    assert!(asks_application(&script.give(resumed(tip))));
}

#[test]
fn a_member_that_is_far_behind_holds_only_the_newest_views() {
    let mut script = Script::new();
    for view in 1..1_000 {
        script.certify(view, Choice::Finalize(Hash::from_bytes([9; 32])));
    }
    assert!(script.simplex.is_behind());
    assert_eq!((script.simplex.view(), script.simplex.held()), (1_000, (256, 0)));
}
