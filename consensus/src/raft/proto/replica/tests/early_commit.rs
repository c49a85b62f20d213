use super::*;

/// A filter that keeps the followers' acknowledgements from leader 0.
const fn unacknowledged(_: usize, to: usize, body: &Body) -> bool {
    to != 0 || !matches!(body, Body::Appended { .. })
}

fn propose_unacknowledged(net: &mut Net, n: usize) {
    net.input(n, proposal());
    net.settle_with(unacknowledged);
}

#[test]
fn a_follower_commits_its_proposal_before_the_leader_hears_from_it() {
    let mut net = Net::led(3);
    propose_unacknowledged(&mut net, 1);
    assert_eq!(net.commits(), [1, 2, 1]);
}

#[test]
fn it_waits_for_both_disks() {
    for slow in [0, 1] {
        let mut net = Net::led(3);
        net.nodes[slow].is_slow = true;
        propose_unacknowledged(&mut net, 1);
        assert_eq!(net.commits(), [1, 1, 1]);
        net.sync(slow);
        net.settle_with(unacknowledged);
        assert_eq!(net.commits(), [1, 2, 1]);
    }
}

#[test]
fn a_learner_or_one_of_four_voters_is_no_majority_with_the_leader() {
    for (voters, learners) in [(3, 1), (4, 0)] {
        let mut net = Net::led_with(Config::default(), voters, learners);
        propose_unacknowledged(&mut net, 3);
        assert_eq!(net.commits(), [1; 4]);
    }
}

#[test]
fn only_the_leader_commits_during_a_membership_change() {
    let mut net = Net::led(3);
    net.input(0, remove(2));
    propose_unacknowledged(&mut net, 1);
    assert_eq!(net.commits(), [1, 1, 1]);
}

#[test]
fn a_restarted_leader_takes_no_acknowledgement_for_a_report() {
    let mut net = Net::led(5);
    propose_unacknowledged(&mut net, 0);
    net.restart(0);
    net.tell(1, 0, 1, Body::Appended { index: 2 });
    assert!(net[0].commit() < 2);
}

#[test]
fn a_report_commits_no_entry_of_another_term() {
    let mut net = Net::with_logs(&[&[1], &[1, 1], &[1]]);
    net.tell(0, 1, 2, append(at(1, 1), &[], 0));
    net.tell(0, 1, 2, Body::Appended { index: 2 });
    assert_eq!(net[1].commit(), 0);
}

#[test]
fn a_report_is_void_in_a_later_term() {
    let mut net = Net::led(3);
    net.nodes[1].is_slow = true;
    propose_unacknowledged(&mut net, 1);
    net.tell(2, 1, 2, Body::Stale);
    while net.sync(1) {}
    assert_eq!(net[1].commit(), 1);
}

#[test]
fn a_read_includes_what_a_follower_has_committed() {
    let mut net = Net::led(3);
    propose_unacknowledged(&mut net, 1);
    for n in [0, 2] {
        net.input(n, Input::Read(7));
        net.settle_with(unacknowledged);
    }
    assert_eq!(net.events(2), [Output::Read { id: 7, index: 2 }], "it gets a report too");
    assert_eq!(net.events(0), []);
    net.run(2 * HEARTBEAT);
    assert_eq!(net.events(0), [Output::Read { id: 7, index: 2 }]);
}
