use super::*;

/// Returns three voters, of which replica 0 has the given role in term 1.
fn in_role(role: Role) -> Net {
    let term = u64::from(matches!(role, Role::Follower | Role::PreCandidate));
    let log = &[1][..term as usize];
    let mut net = Net::with_logs(&[log; 3]);
    if role != Role::Follower {
        net.time_out(0);
        net.settle_with(|_, _, body| match role {
            Role::Leader => true,
            Role::Candidate => matches!(body, Body::PreVote { .. } | Body::PreVoteGranted),
            _ => false,
        });
    }
    assert_eq!((net[0].role(), net[0].term()), (role, 1));
    net
}

const ROLES: [Role; 4] = [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader];

#[test]
fn a_majority_elects_and_a_minority_does_not_even_raise_the_term() {
    let cases = [(1, 1, true), (2, 1, false), (3, 1, false), (3, 2, true), (4, 2, false)];
    for (voters, reached, wins) in cases.into_iter().chain([(4, 3, true), (5, 3, true)]) {
        let mut net = Net::with_logs(&vec![&[][..]; voters]);
        net.isolate(&Vec::from_iter(0..reached));
        net.time_out(0);
        net.settle();
        let expected = if wins { (Role::Leader, 1) } else { (Role::PreCandidate, 0) };
        assert_eq!((net[0].role(), net[0].term()), expected, "{reached} of {voters}");
    }
}

#[test]
fn only_distinct_voters_of_this_term_count() {
    let mut net = Net::of(Config::default(), [stored(&members(&[0, 1, 2, 3, 4], &[5]), &[1])]);
    net.time_out(0);
    for (term, grant, before, after) in [
        (1, Body::PreVoteGranted, Role::PreCandidate, Role::Candidate),
        (2, Body::VoteGranted, Role::Candidate, Role::Leader),
    ] {
        for (from, term) in [(1, term), (1, term), (5, term), (9, term), (2, term - 1)] {
            net.tell(from, 0, term, grant.clone());
            assert_eq!(net[0].role(), before);
        }
        net.tell(2, 0, term, grant);
        assert_eq!(net[0].role(), after);
    }
}

#[test]
fn a_pre_vote_is_no_vote() {
    let mut net = in_role(Role::Candidate);
    net.tell(1, 0, 1, Body::PreVoteGranted);
    assert_eq!(net[0].role(), Role::Candidate);
    let before = net[1].hard;
    assert_eq!(net.tell(2, 1, 0, Body::PreVote { last: at(0, 0) }), [Body::PreVoteGranted]);
    assert_eq!(net[1].hard, before);
}

#[test]
fn votes_go_to_logs_that_are_at_least_as_recent() {
    let cases = [(at(1, 9), false), (at(2, 1), false), (at(2, 2), true), (at(3, 1), true)];
    for (last, is_granted) in cases {
        for request in [Body::PreVote { last }, vote(last), Body::Vote { last, is_transfer: true }]
        {
            let mut net = Net::with_logs(&[&[1, 2], &[]]);
            assert_eq!(net.tell(1, 0, 4, request).len(), usize::from(is_granted), "{last:?}");
        }
    }
}

#[test]
fn a_replica_votes_once_in_a_term_even_across_a_restart() {
    let mut net = Net::with_logs(&[&[][..]; 3]);
    assert_eq!(net.tell(1, 0, 1, vote(at(0, 0))), [Body::VoteGranted]);
    net.restart(0);
    assert_eq!(net.tell(2, 0, 1, vote(at(0, 0))), []);
    assert_eq!(net.tell(1, 0, 1, vote(at(0, 0))), [Body::VoteGranted]);
    assert_eq!(net.tell(2, 0, 2, vote(at(0, 0))), [Body::VoteGranted]);
    assert_eq!(in_role(Role::Candidate).tell(1, 0, 1, vote(at(0, 0))), []);
}

#[test]
fn a_later_term_makes_a_follower_of_every_role() {
    let transfer = Body::Vote { last: at(1, 1), is_transfer: true };
    let heartbeat = Body::Heartbeat { commit: at(0, 0), round: 1 };
    for body in [append(at(0, 0), &[], 0), heartbeat, transfer, Body::Stale] {
        for role in ROLES {
            let mut net = in_role(role);
            net.tell(1, 0, 5, body.clone());
            assert_eq!((net[0].role(), net.nodes[0].disk.hard.term), (Role::Follower, 5));
        }
    }
}

#[test]
fn an_earlier_term_is_told_so_and_changes_nothing() {
    for body in [append(at(0, 0), &[0, 0], 2), vote(at(9, 9)), Body::TimeoutNow] {
        for role in ROLES {
            let mut net = in_role(role);
            let log = net[0].log().clone();
            assert_eq!(net.tell(1, 0, 0, body.clone()), [Body::Stale]);
            assert_eq!(net.tell(1, 0, 0, Body::Stale), []);
            assert_eq!((net[0].role(), net[0].log()), (role, &log));
        }
    }
}

#[test]
fn a_candidate_yields_to_the_leader_of_its_term_and_keeps_its_vote() {
    for role in [Role::PreCandidate, Role::Candidate] {
        let mut net = in_role(role);
        let hard = net[0].hard;
        net.tell(1, 0, 1, append(at(0, 0), &[], 0));
        net.tell(2, 0, 1, Body::VoteGranted);
        assert_eq!((net[0].leader(), net[0].hard), (Some(id(1)), hard));
    }
}

#[test]
fn each_replica_can_lead_in_turn() {
    let mut net = Net::led(3);
    for (term, n) in (2..).zip([1, 2, 0]) {
        net.elect(n);
        assert_eq!((net.leaders(), net[n].term(), net.commits()), (vec![n], term, vec![term; 3]));
    }
}

#[test]
fn every_wait_draws_a_new_timeout() {
    let mut net = Net::with_logs(&[&[][..]; 3]);
    let mut tenths = BTreeSet::new();
    for _ in 0..200 {
        net.now = net[0].poll_timeout().unwrap();
        net.input(0, Input::Timeout);
        tenths.insert(net[0].poll_timeout().unwrap().since(net.now).as_millis() / 100);
    }
    assert_eq!(tenths, (10..20).collect());
    assert_ne!(net[1].poll_timeout(), net[2].poll_timeout());
}

#[test]
fn a_split_vote_is_resolved_in_a_later_term() {
    let mut net = Net::with_logs(&[&[][..]; 3]);
    net.isolate(&[2]);
    net.time_out(0);
    net.time_out(1);
    net.settle();
    assert_eq!([net[0].role(), net[1].role()], [Role::Candidate; 2]);
    net.run(5 * ELECTION);
    assert_eq!(net.leaders().len(), 1);
}

#[test]
fn a_live_leader_and_its_followers_ignore_candidates() {
    for request in [Body::PreVote { last: at(1, 1) }, vote(at(1, 1))] {
        let mut net = Net::led(3);
        for n in [0, 1] {
            assert_eq!((net.tell(2, n, 2, request.clone()), net[n].term()), (vec![], 1));
        }
        net.now = net.now + ELECTION;
        assert_eq!(net.tell(2, 1, 2, request).len(), 1);
    }
}

#[test]
fn a_replica_that_was_cut_off_returns_without_an_election() {
    let mut net = Net::led(3);
    net.isolate(&[2]);
    net.run(10 * ELECTION);
    net.isolate(&[]);
    net.run(3 * ELECTION);
    assert_eq!((net[2].leader(), net[2].term()), (Some(id(0)), 1));
}

#[test]
fn a_replica_that_is_stuck_in_a_later_term_is_taken_back() {
    let mut net = Net::led(3);
    net.tell(1, 2, 7, Body::Stale);
    net.run(5 * ELECTION);
    assert_eq!((net.leaders().len(), net.commits()), (1, vec![2; 3]));
}

#[test]
fn the_best_log_wins_though_its_term_is_behind() {
    let mut net = Net::with_logs(&[&[1, 1], &[1], &[]]);
    net.isolate(&[2]);
    net.tell(2, 1, 7, Body::Stale);
    net.run(5 * ELECTION);
    assert_eq!((net.leaders(), net[0].term()), (vec![0], 8));
}

#[test]
fn a_leader_steps_down_unless_it_hears_a_majority_of_the_voters() {
    for (side, stays) in [(&[0][..], false), (&[0, 3, 4], false), (&[0, 1], true)] {
        let mut net = Net::led_with(Config::default(), 3, 2);
        net.isolate(side);
        net.run(3 * ELECTION);
        assert_eq!(net[0].role() == Role::Leader, stays, "{side:?}");
    }
}

#[test]
fn a_refused_candidate_does_not_put_off_the_timer() {
    let mut net = Net::with_logs(&[&[1], &[], &[]]);
    let deadline = net[0].poll_timeout();
    net.now = net.now + ELECTION / 2;
    net.tell(1, 0, 2, vote(at(0, 0)));
    net.input(0, Input::Timeout);
    assert_eq!((net[0].poll_timeout(), net[0].role()), (deadline, Role::Follower));
}
