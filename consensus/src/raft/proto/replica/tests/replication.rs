use super::*;

#[test]
fn a_proposal_at_any_member_is_applied_by_all_without_a_heartbeat() {
    let mut net = Net::led_with(Config::default(), 3, 1);
    net.input(0, Input::Wall(1234));
    (0..4).for_each(|n| net.propose(n));
    assert_eq!(net.commits(), [5; 4]);
    let payload = Payload::Data([7; 36].into());
    assert_eq!(net.chosen[&5], Entry { term: 1, time: 1234, payload });
}

#[test]
fn a_proposal_without_a_leader_is_dropped_and_none_is_forwarded_twice() {
    let mut net = Net::with_logs(&[&[][..]; 3]);
    net.input(0, proposal());
    assert!(net.flying.is_empty() && net.terms(0).is_empty());
    net.elect(0);
    assert_eq!(net.tell(0, 1, 1, Body::Propose { data: [1].into() }), []);
}

#[test]
fn an_entry_is_committed_by_a_majority_of_the_voters() {
    let cases = [(1, 0, 2), (2, 0, 1), (3, 0, 1), (3, 1, 2), (4, 1, 1), (5, 1, 1), (5, 2, 2)];
    for (voters, acks, commit) in cases {
        let mut net = Net::led_with(Config::default(), voters, 2);
        net.isolate(&Vec::from_iter((0..=acks).chain(voters..voters + 2)));
        net.propose(0);
        assert_eq!(net[0].commit(), commit, "{acks} acknowledgements among {voters}");
    }
}

#[test]
fn a_follower_keeps_what_agrees_and_replaces_what_conflicts() {
    let acked = |index| Body::Appended { index };
    let rejected = |prev, hint| Body::Rejected { prev, hint };
    let cases: [(Body, Body, &[u64], u64); 9] = [
        (append(at(2, 3), &[3], 0), acked(4), &[1, 2, 2, 3], 0),
        (append(at(2, 3), &[3], 9), acked(4), &[1, 2, 2, 3], 4),
        (append(at(1, 1), &[3], 2), acked(2), &[1, 3], 2),
        (append(at(0, 0), &[1, 2, 3], 0), acked(3), &[1, 2, 3], 0),
        // A delayed append truncates nothing, and neither acknowledges nor commits entries beyond
        // its last one.
        (append(at(0, 0), &[1], 3), acked(1), &[1, 2, 2], 1),
        (append(at(2, 2), &[], 3), acked(2), &[1, 2, 2], 2),
        (append(at(3, 3), &[3], 3), rejected(3, at(2, 3)), &[1, 2, 2], 0),
        (append(at(1, 3), &[3], 3), rejected(3, at(1, 1)), &[1, 2, 2], 0),
        (append(at(2, 5), &[3], 3), rejected(5, at(2, 3)), &[1, 2, 2], 0),
    ];
    for (request, reply, terms, commit) in cases {
        let mut net = Net::with_logs(&[&[1, 2, 2], &[]]);
        assert_eq!(net.tell(1, 0, 3, request.clone()), [reply], "{request:?}");
        assert_eq!((&net.terms(0)[..], net[0].commit()), (terms, commit), "{request:?}");
        assert_eq!(&net.nodes[0].disk.log, net[0].log());
    }
}

#[test]
fn a_heartbeat_commits_only_an_entry_that_the_follower_has() {
    let mut net = Net::with_logs(&[&[1, 2, 2], &[]]);
    for (commit, after) in [(at(3, 3), 0), (at(3, 4), 0), (at(2, 2), 2), (at(1, 1), 2)] {
        let replies = net.tell(1, 0, 3, Body::Heartbeat { commit, round: 4 });
        assert_eq!((replies, net[0].commit()), (vec![Body::HeartbeatAck { round: 4 }], after));
    }
}

/// The logs of figure 7 in the Raft paper.
#[test]
fn a_new_leader_repairs_missing_and_surplus_entries() {
    let mut net = Net::with_logs(&[
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6],
        &[1, 1, 1, 4],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
        &[1, 1, 1, 4, 4, 4, 4],
        &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
    ]);
    net.tell(4, 0, 7, Body::Stale);
    net.elect(0);
    assert!((0..7).all(|n| net.terms(n) == [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 8]));
    assert_eq!(net.commits(), [11; 7]);
}

#[test]
fn hints_skip_whole_terms() {
    let runs = |runs: &[(u64, usize)]| -> Vec<u64> {
        runs.iter().flat_map(|(term, count)| vec![*term; *count]).collect()
    };
    for (leader, follower, expected) in [
        (runs(&[(1, 50)]), runs(&[]), 1),
        (runs(&[(1, 1), (3, 50)]), runs(&[(1, 1), (2, 90)]), 1),
        (runs(&[(1, 1), (2, 50), (5, 1)]), runs(&[(1, 1), (3, 40), (4, 40)]), 2),
        (runs(&[(1, 1), (3, 20), (5, 20)]), runs(&[(1, 9), (2, 20), (4, 20)]), 2),
    ] {
        let (mut net, mut rejections) = (Net::with_logs(&[&leader, &follower]), 0);
        net.time_out(0);
        net.settle_with(|_, _, body| {
            rejections += usize::from(matches!(body, Body::Rejected { .. }));
            true
        });
        assert_eq!((net.terms(1), rejections), (net.terms(0), expected));
    }
}

/// Figure 8 in the Raft paper: replica 2 could still win, and overwrite the entry of term 2.
#[test]
fn an_entry_of_an_earlier_term_is_committed_only_with_one_of_this_term() {
    let mut net = Net::with_logs(&[&[1, 2], &[1, 2], &[1, 3]]);
    net.tell(2, 0, 3, Body::Stale);
    net.time_out(0);
    net.settle_with(only_votes);
    net.tell(1, 0, 4, Body::Appended { index: 2 });
    assert_eq!(net[0].commit(), 0);
    net.tell(1, 0, 4, Body::Appended { index: 3 });
    assert_eq!(net[0].commit(), 3);
}

#[test]
fn a_deposed_leader_loses_its_uncommitted_entries() {
    let mut net = Net::led(3);
    net.isolate(&[0]);
    (0..3).for_each(|_| net.propose(0));
    net.elect(1);
    net.isolate(&[]);
    net.run(2 * HEARTBEAT);
    assert_eq!((net.terms(0), net.commits()), (vec![1, 2], vec![2; 3]));
}

#[test]
fn an_acknowledgement_of_an_earlier_term_or_beyond_the_log_does_not_count() {
    let mut net = Net::led(3);
    net.elect(1);
    net.elect(0);
    net.input(0, proposal());
    for (term, index) in [(1, 4), (3, 5)] {
        net.tell(1, 0, term, Body::Appended { index });
        assert_eq!(net[0].commit(), 3);
    }
}

#[test]
fn late_replies_do_not_set_a_follower_back() {
    let mut net = Net::led(3);
    (0..3).for_each(|_| net.propose(0));
    for late in [Body::Appended { index: 1 }, Body::Rejected { prev: 3, hint: at(1, 1) }] {
        assert_eq!(net.tell(1, 0, 1, late), []);
        assert_eq!(net[0].replication()[0], Replication { id: id(1), matched: 4, is_active: true });
    }
}

#[test]
fn appends_may_arrive_in_reverse_and_twice() {
    let mut net = Net::led(2);
    (0..4).for_each(|_| net.input(0, proposal()));
    net.flying = net.flying.iter().rev().chain(&net.flying).cloned().collect();
    net.settle();
    assert_eq!(net.commits(), [5, 5]);
}
