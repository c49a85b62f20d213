use super::*;

fn transfer(n: usize) -> Input {
    Input::Change(Change::Transfer(id(n)))
}

#[test]
fn the_leadership_moves_at_once_whichever_member_is_asked() {
    let mut net = Net::led(3);
    for (asked, to) in [(0, 1), (0, 0), (1, 2)] {
        net.ask(asked, transfer(to));
        assert_eq!(net.leaders(), [to]);
    }
    assert_eq!(net.commits(), [4; 3]);
}

#[test]
fn a_successor_gets_the_whole_log_first() {
    let mut net = Net::led(3);
    net.isolate(&[2]);
    net.propose(0);
    net.isolate(&[]);
    net.ask(0, transfer(2));
    assert_eq!((net.leaders(), net[2].term()), (vec![0], 1));
    net.run(2 * HEARTBEAT);
    assert_eq!((net.leaders(), net.terms(2)), (vec![2], vec![1, 1, 2]));
}

#[test]
fn a_transfer_to_the_leader_a_silent_voter_a_learner_or_a_stranger_is_ignored() {
    for to in [0, 2, 3, 9] {
        let mut net = Net::led_with(Config::default(), 3, 1);
        net.isolate(&[2]);
        net.run(2 * ELECTION);
        net.ask(0, transfer(to));
        net.propose(0);
        assert_eq!((net[0].term(), net[0].commit()), (1, 2), "{to}");
    }
}

#[test]
fn a_transfer_holds_off_proposals_changes_and_other_transfers_until_it_expires() {
    let mut net = Net::led(3);
    net.isolate(&[2]);
    net.ask(0, transfer(2));
    net.run(ELECTION / 2);
    for input in [proposal(), remove(2), transfer(1), transfer(2)] {
        net.ask(0, input);
    }
    assert_eq!((net.leaders(), net.terms(0)), (vec![0], vec![1]));
    net.run(ELECTION / 2);
    net.propose(0);
    assert_eq!(net[0].commit(), 2);
}

#[test]
fn a_transfer_ends_with_its_term() {
    let mut net = Net::led(3);
    net.isolate(&[2]);
    net.ask(0, transfer(2));
    net.tell(1, 0, 2, Body::Stale);
    net.elect(0);
    net.propose(0);
    assert_eq!(net[0].commit(), 3);
}

#[test]
fn a_learner_or_a_stranger_does_not_take_over() {
    let mut net = Net::led_with(Config::default(), 1, 1);
    net.add(id(2), Stored::default());
    for n in [1, 2] {
        assert_eq!((net.tell(0, n, 1, Body::TimeoutNow), net[n].term()), (vec![], 1));
    }
}

#[test]
fn a_leader_that_steps_down_picks_the_longest_log() {
    for (behind, best) in [(1, 2), (2, 1)] {
        let mut net = Net::led(3);
        net.isolate(&[behind]);
        net.propose(0);
        net.ask(best, Input::StepDown);
        assert_eq!(net.leaders(), [0]);
        net.ask(0, Input::StepDown);
        assert_eq!(net.leaders(), [best]);
    }
}
