use super::*;

#[test]
fn a_read_at_any_member_covers_all_that_is_committed() {
    for (voters, learners) in [(1, 0), (1, 1), (3, 1)] {
        let mut net = Net::led_with(Config::default(), voters, learners);
        for (index, n) in (2..).zip(0..voters + learners) {
            net.propose(0);
            net.ask(n, Input::Read(index + 10));
            assert_eq!(net.events(n), [Output::Read { id: index + 10, index }]);
        }
    }
}

#[test]
fn a_deposed_leader_serves_no_read_even_with_learners_on_its_side() {
    let mut net = Net::led_with(Config::default(), 3, 2);
    net.isolate(&[0, 3, 4]);
    net.elect(1);
    net.ask(0, Input::Read(1));
    net.ask(3, Input::Read(2));
    net.run(3 * ELECTION);
    net.isolate(&[]);
    net.run(ELECTION);
    assert_eq!([net.events(0), net.events(3)], [[], []]);
}

#[test]
fn only_a_round_that_began_after_a_read_confirms_it() {
    let mut net = Net::led(3);
    net.beat(0);
    net.input(0, Input::Read(1));
    net.input(0, Input::Read(2));
    net.tell(1, 0, 1, Body::HeartbeatAck { round: 1 });
    assert_eq!(net.events(0), []);
    for id in [1, 2] {
        net.tell(1, 0, 1, Body::HeartbeatAck { round: id + 1 });
        assert_eq!(net.events(0), [Output::Read { id, index: 1 }]);
    }
}

#[test]
fn a_new_leader_holds_reads_until_it_has_committed_an_entry() {
    let mut net = Net::with_logs(&[&[1, 1][..]; 3]);
    net.time_out(0);
    net.settle_with(only_votes);
    net.ask(0, Input::Read(1));
    assert_eq!(net.events(0), []);
    net.run(HEARTBEAT);
    assert_eq!(net.events(0), [Output::Read { id: 1, index: 3 }]);
}

#[test]
fn reads_share_a_round_and_their_number_is_bounded() {
    let mut net = Net::led(3);
    net.inputs(0, (0..5000).map(Input::Read));
    assert_eq!(net.take(1).len(), 1);
    net.run(HEARTBEAT);
    assert_eq!(net.events(0).len(), 4096);
}

#[test]
fn a_waiting_read_is_served_when_the_quorum_shrinks() {
    let mut net = Net::led(2);
    net.isolate(&[1]);
    net.ask(0, Input::Read(1));
    net.ask(0, remove(1));
    assert!(matches!(net.events(0)[..], [Output::Read { id: 1, .. }]));
}

#[test]
fn a_request_of_a_voter_in_the_same_term_counts_as_its_confirmation() {
    let answers = |voters, from, term| {
        let mut net = Net::led_with(Config::default(), voters, 1);
        let replies = net.tell(from, 0, term, Body::ReadIndex { id: 7 });
        replies.iter().any(|it| matches!(it, Body::ReadReply { id: 7, .. }))
    };
    assert!(answers(3, 1, 1));
    assert!(!answers(3, 1, 2), "it may have elected another");
    assert!(!answers(3, 3, 1), "a learner");
    assert!(!answers(5, 1, 1), "no majority");
}
