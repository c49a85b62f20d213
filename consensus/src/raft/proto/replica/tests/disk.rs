use super::*;

/// Returns three voters with empty logs, of which replica 0 has a slow disk.
fn slow() -> Net {
    let mut net = Net::with_logs(&[&[][..]; 3]);
    net.nodes[0].is_slow = true;
    net
}

#[test]
fn promises_wait_for_the_sync_and_other_replies_do_not() {
    let heartbeat = Body::Heartbeat { commit: at(0, 0), round: 1 };
    for (request, reply, waits) in [
        (vote(at(0, 0)), Body::VoteGranted, true),
        (append(at(0, 0), &[1], 0), Body::Appended { index: 1 }, true),
        (append(at(1, 1), &[1], 0), Body::Rejected { prev: 1, hint: at(0, 0) }, false),
        (heartbeat, Body::HeartbeatAck { round: 1 }, false),
    ] {
        let mut net = slow();
        // A repeated request causes no write, but its reply depends on the same unsynced write.
        let early = [net.tell(1, 0, 1, request.clone()), net.tell(1, 0, 1, request)].concat();
        net.sync(0);
        let expected = if waits { (vec![], vec![reply]) } else { (vec![reply; 2], vec![]) };
        assert_eq!((early, net.take(1)), expected);
    }
}

#[test]
fn each_sync_releases_only_the_acknowledgement_that_it_covers() {
    let mut net = slow();
    net.tell(1, 0, 1, append(at(0, 0), &[1], 0));
    net.tell(1, 0, 1, append(at(1, 1), &[1], 0));
    for index in [1, 2] {
        net.sync(0);
        assert_eq!(net.take(1), [Body::Appended { index }]);
    }
}

#[test]
fn a_held_acknowledgement_keeps_its_term_and_is_not_merged_into_another() {
    let mut net = slow();
    let from = |term, body| Input::Message { from: id(1), message: Message { term, body } };
    net.inputs(0, [from(1, append(at(0, 0), &[1, 1], 0)), from(3, append(at(0, 0), &[3], 0))]);
    net.sync(0);
    let acked = |term, index| (0, 1, Message { term, body: Body::Appended { index } });
    assert_eq!(net.flying, [acked(1, 2), acked(3, 1)]);
}

#[test]
fn a_candidate_asks_for_votes_and_counts_its_own_only_after_the_sync() {
    for voters in [1, 3] {
        let mut net = Net::with_logs(&vec![&[][..]; voters]);
        net.nodes[0].is_slow = true;
        net.time_out(0);
        net.settle();
        assert_eq!(net[0].role(), Role::Candidate);
        assert!((1..voters).all(|n| net[n].hard.vote.is_none()));
        net.sync(0);
        net.settle();
        assert_eq!(net.leaders(), [0]);
    }
}

#[test]
fn a_vote_for_oneself_is_void_in_a_later_term() {
    let mut net = slow();
    net.time_out(0);
    net.settle();
    net.tell(1, 0, 1, Body::TimeoutNow);
    net.sync(0);
    net.tell(1, 0, 2, Body::VoteGranted);
    assert_eq!((net[0].role(), net[0].term()), (Role::Candidate, 2));
}

#[test]
fn a_leader_replicates_before_its_sync_but_counts_itself_only_after() {
    for (away, commit) in [(&[][..], 2), (&[2], 1)] {
        let mut net = Net::led(3);
        net.nodes[0].is_slow = true;
        net.isolate(away);
        net.propose(0);
        assert_eq!((net.terms(1), net[0].commit()), (vec![1, 1], commit));
        net.sync(0);
        assert_eq!(net[0].commit(), 2);
    }
}

#[test]
fn a_sync_of_entries_that_were_replaced_does_not_vouch_for_their_successors() {
    let snapshot = Base { last: at(2, 1), membership: members(&[0, 1, 2], &[]) };
    let message = Message { term: 2, body: append(at(0, 0), &[2], 0) };
    for input in
        [Input::Message { from: id(2), message }, Input::Snapshot { term: 2, base: snapshot }]
    {
        let mut net = slow();
        net.tell(1, 0, 1, append(at(0, 0), &[1, 1, 1], 0));
        net.input(0, input);
        for durable in [0, 1] {
            net.sync(0);
            assert_eq!(net[0].disk.durable, durable);
        }
    }
}

#[test]
fn a_leader_that_lost_entries_it_had_sent_does_not_lead_that_term_again() {
    let mut net = Net::led(3);
    net.nodes[0].is_slow = true;
    net.propose(0);
    net.restart(0);
    net.nodes[0].is_slow = false;
    net.ask(0, Input::Propose([1].into()));
    assert_eq!((net[0].role(), net.terms(0)), (Role::Follower, vec![1]));
    net.run(5 * ELECTION);
    assert!((0..3).all(|n| net.terms(n) == [1, 1, 2]));
}

#[test]
fn a_restart_applies_only_what_the_state_machine_lacks() {
    let mut net = Net::led(3);
    (0..3).for_each(|_| net.propose(0));
    net.restart(1);
    assert_eq!(net[1].commit(), 3);
    net.propose(0);
    net.propose(0);
    assert_eq!(net.nodes[1].disk.applied, 5);
}

#[test]
fn a_leader_with_a_stuck_disk_hands_over_and_does_not_stand_again() {
    let mut net = Net::led(3);
    net.nodes[0].is_slow = true;
    net.propose(0);
    net.run(2 * ELECTION);
    assert_eq!(net.leaders(), [2]);
    net.time_out(0);
    assert_eq!(net[0].role(), Role::Follower);
}

#[test]
fn a_store_that_contradicts_itself_is_refused() {
    let cases: [(u64, &[u64], u64, _); 7] = [
        (3, &[2, 3], 5, Ok(())),
        (3, &[2, 3], 7, Ok(())),
        (3, &[2, 3], 4, Err(StoredError::Compacted)),
        (3, &[2, 3], 8, Err(StoredError::Truncated)),
        (2, &[2, 3], 5, Err(StoredError::Terms)),
        (3, &[3, 2], 5, Err(StoredError::Terms)),
        (3, &[1], 5, Err(StoredError::Terms)),
    ];
    for (term, terms, applied, expected) in cases {
        let log = Log::new(Base { last: at(2, 5), ..Base::default() }, entries(terms));
        assert_eq!(Stored { hard: HardState { term, vote: None }, log, applied }.check(), expected);
    }
    assert_eq!(Stored::default().check(), Ok(()));
}
