//! Epoch changes.

use super::*;

/// Returns a first block that commits to the next epoch's validators.
fn last(view: u64) -> Arc<Block> {
    let next = Some(Hash::from_bytes([8; 32]));
    block_of(Header { next, ..header(view, 0, *group().as_hash(), 1) }, b"last")
}

/// Returns a script in view 3, after the epoch's last block was notarized in view 2.
fn ending() -> (Script, Arc<Block>) {
    let (mut script, last) = (Script::new(), last(2));
    script.certify(1, Choice::Nullify);
    script.propose(&last);
    script.judge(&last, true);
    let outputs = script.certify(2, Choice::Notarize(*last.hash()));
    assert_eq!(votes(&outputs), [Choice::Finalize(*last.hash())]);
    (script, last)
}

/// Delivers a leader's re-proposal of a block from an earlier view.
fn repropose(script: &mut Script, view: u64, block: &Arc<Block>) -> Vec<Output> {
    let from = u16::try_from((view - 1) % 4).unwrap();
    let vote = signed(from, view, Choice::Notarize(*block.hash()));
    script.hear(from, Message::Proposal { vote, block: Arc::clone(block) })
}

/// Returns the input that starts the next epoch, with all validators but the last.
fn next_epoch(last: &Block) -> Input {
    let set = (0..3).map(|place| Validator { key: key(place), stake: 1 });
    let validators = Validators::unchecked(set.collect()).unwrap();
    let header = last.header();
    Input::Resumed {
        epoch: Some(Epoch { number: 1, validators, me: Some(0) }),
        tip: Tip { view: 0, height: header.height, hash: *last.hash(), time: 5, applied: 0 },
        finalization: Some(certificate(2, Choice::Finalize(*last.hash()), &[1, 2, 3])),
    }
}

fn asked(outputs: &[Output]) -> Vec<To> {
    let asks = |output: &Output| match output {
        Output::Send { to, message: Message::Range { after: 1 | 0 } } => Some(*to),
        _ => None,
    };
    outputs.iter().filter_map(asks).collect()
}

#[test]
fn the_last_block_of_an_epoch_is_proposed_again_and_nothing_on_it() {
    let (mut script, last) = ending();
    let beyond = child(3, 2, &last, b"beyond");
    assert!(!asks_application(&script.propose(&beyond)));
    script.certify(3, Choice::Nullify);
    // The block is re-proposed unchanged, across a nullified view.
    let notarize = Choice::Notarize(*last.hash());
    assert_eq!(votes(&repropose(&mut script, 4, &last)), [notarize]);
    script.certify(4, notarize);
    // As leader, this node waits before re-proposing: the block may be final any moment.
    assert_eq!(script.simplex.view(), 5);
    let mut said = votes(&script.give(Input::Work(true)));
    said.extend(votes(&script.wait(Duration::from_millis(50))));
    assert!(!said.contains(&notarize), "{said:?}");
    for _ in 0..20 {
        said.extend(votes(&script.wait(Duration::from_millis(100))));
    }
    assert_eq!(said.first(), Some(&notarize), "{said:?}");
}

#[test]
fn other_blocks_are_not_proposed_again() {
    let mut script = Script::new();
    script.certify(1, Choice::Nullify);
    let block = block(2, b"item");
    script.propose(&block);
    script.judge(&block, true);
    script.certify(2, Choice::Notarize(*block.hash()));
    assert!(is_blamed(&repropose(&mut script, 3, &block), Fault::Impostor));
    // The re-proposed block must be the latest notarized one.
    let (mut script, last) = (Script::new(), last(2));
    script.certify(1, Choice::Nullify);
    script.propose(&last);
    script.judge(&last, true);
    script.certify(2, Choice::Nullify);
    assert!(votes(&repropose(&mut script, 3, &last)).is_empty());
}

#[test]
fn an_epoch_ends_in_silence_and_the_next_begins_with_new_votes() {
    let (mut script, last) = ending();
    let outputs = script.certify(2, Choice::Finalize(*last.hash()));
    assert_eq!(finals(&outputs), [1]);
    // This node stays silent between epochs, even if the others lag and it would be the leader.
    script.certify(3, Choice::Nullify);
    script.certify(4, Choice::Nullify);
    assert_eq!(script.simplex.view(), 5);
    assert!(script.give(Input::Work(true)).is_empty());
    for _ in 0..20 {
        assert!(script.wait(Duration::from_secs(1)).is_empty(), "nothing is said between epochs");
    }
    let outputs = script.give(next_epoch(&last));
    let incarnation = Record::Life { epoch: 1, number: 2, nonce: [7; 16] };
    assert_eq!(persisted(&outputs), [&incarnation]);
    assert!(!script.simplex.is_voting(), "the new validators don't know it");
    assert_eq!((script.simplex.view(), script.simplex.held()), (1, (0, 0)));
    let (start, known, latest) = ([7; 16], None, None);
    let welcome = Message::Welcome { epoch: 1, number: 2, start, known, latest };
    script.hear(1, welcome.clone());
    let outputs = script.hear(2, welcome);
    assert!(script.simplex.is_voting());
    let builds = |output: &Output| matches!(output, Output::Build { view: 1, .. });
    assert!(outputs.iter().any(builds), "{outputs:?}");
    // Replaying the log gives the same state.
    let records = script.simplex.memory().records();
    assert_eq!(LogState::replay(1, &records), *script.simplex.memory());
    // Stale inputs from the old epoch change nothing.
    script.give(Input::Stored { epoch: 0, view: 2 });
    script.give(next_epoch(&last));
    assert!(script.simplex.is_voting());
}

#[test]
fn peers_in_earlier_epochs_are_notified_and_those_in_later_ones_queried() {
    let (mut script, last) = ending();
    let later = SignedVote {
        vote: Vote { epoch: 2, view: 1, choice: Choice::Nullify },
        ..signed(3, 1, Choice::Nullify)
    };
    assert_eq!(asked(&script.hear(3, Message::Vote(later))), [To::Peer(Peer(3))]);
    assert!(script.hear(3, Message::Vote(later)).is_empty(), "it is being asked");
    script.certify(2, Choice::Finalize(*last.hash()));
    let outputs = script.give(next_epoch(&last));
    assert!(matches!(asked(&outputs)[..], [To::Peer(_)]), "there may be more: {outputs:?}");
    let mut more = Vec::new();
    for _ in 0..40 {
        more.extend(asked(&script.wait(Duration::from_secs(9))));
    }
    assert!(more.contains(&To::Everybody) && more.len() < 9, "a lie ends: {more:?}");
    let outputs = script.vote(3, 4, Choice::Nullify);
    let finalization = certificate(2, Choice::Finalize(*last.hash()), &[1, 2, 3]);
    let help = Output::Send { to: To::Peer(Peer(3)), message: Message::Certificate(finalization) };
    assert_eq!(outputs, [help]);
}

#[test]
fn votes_of_an_epoch_that_the_store_lost_are_not_cast_again() {
    let vote = Record::Vote(Vote { epoch: 1, view: 3, choice: Choice::Nullify });
    let mut script = Script::from(&[vote], begin()).welcomed();
    script.certify(1, Choice::Nullify);
    let last = last(2);
    script.propose(&last);
    assert_eq!(finals(&script.certify(2, Choice::Finalize(*last.hash()))), [1]);
    script.give(next_epoch(&last));
    let memory = script.simplex.memory();
    assert!(memory.is_closed(3) && !memory.is_closed(4));
}
