use super::*;

/// Returns the number of entries in each append.
fn sizes(bodies: &[Body]) -> Vec<usize> {
    let size = |body: &Body| match body {
        Body::Append { entries, .. } => Some(entries.len()),
        _ => None,
    };
    bodies.iter().filter_map(size).collect()
}

#[test]
fn inputs_that_are_handled_together_share_appends_and_a_sync() {
    for (max_append, expected) in [(1000, &[5][..]), (200, &[2, 2, 1]), (1, &[1; 5])] {
        let mut net = Net::led_with(Config { max_append, ..Config::default() }, 2, 0);
        net.inputs(0, vec![proposal(); 5]);
        assert_eq!(sizes(&net.take(1)), expected);
        assert!(net.sync(0) && !net.sync(0));
    }
}

#[test]
fn a_full_window_moves_with_each_new_acknowledgement() {
    let config = Config { max_append: 1, max_inflight: 300, ..Config::default() };
    let mut net = Net::led_with(config, 2, 0);
    net.inputs(0, vec![proposal(); 9]);
    assert_eq!(sizes(&net.take(1)).len(), 3);
    for (index, sent) in [(1, 0), (2, 1), (2, 0), (5, 3), (3, 0)] {
        assert_eq!(sizes(&net.tell(1, 0, 1, Body::Appended { index })).len(), sent, "{index}");
    }
}

#[test]
fn the_number_of_appends_in_flight_is_bounded() {
    let mut net = Net::led(2);
    (0..300).for_each(|_| net.input(0, proposal()));
    assert_eq!(net.take(1).len(), 256);
}

#[test]
fn a_backlog_is_sent_in_steps_on_top_of_what_is_new() {
    let mut net = Net::led(2);
    net.inputs(0, vec![proposal(); 600]);
    assert_eq!(sizes(&net.take(1)), [256]);
    net.inputs(0, vec![proposal(); 10]);
    assert_eq!(sizes(&net.take(1)), [10]);
    assert_eq!(sizes(&net.tell(1, 0, 1, Body::Appended { index: 267 })), [256]);
}

#[test]
fn a_follower_of_unknown_state_gets_one_probe_per_heartbeat_and_no_entries() {
    let mut net = Net::with_logs(&[&[1][..]; 3]);
    net.isolate(&[2]);
    net.elect(0);
    for _ in 0..3 {
        net.input(0, proposal());
        net.beat(0);
        assert_eq!(sizes(&net.take(2)), [0]);
    }
    assert_eq!(sizes(&net.tell(2, 0, 2, Body::Appended { index: 1 })), [4]);
}

#[test]
fn lost_appends_and_lost_acknowledgements_are_made_up_for() {
    for deaf in [0, 1] {
        let config = Config { max_append: 1, max_inflight: 200, ..Config::default() };
        let mut net = Net::led_with(config, 2, 0);
        net.inputs(0, vec![proposal(); 5]);
        net.settle_with(|_, to, _| to != deaf);
        net.run(2 * HEARTBEAT);
        assert_eq!(net.commits(), [6, 6]);
    }
}

#[test]
fn an_idle_leader_sends_only_heartbeats() {
    let mut net = Net::led_with(Config::default(), 2, 1);
    for (round, n) in [(1, 1), (2, 2), (3, 1)] {
        net.beat(0);
        assert_eq!(net.take(n), [Body::Heartbeat { commit: at(1, 1), round }]);
    }
}

#[test]
fn a_follower_that_contradicts_itself_causes_no_storm() {
    let mut net = Net::led(3);
    net.nodes[2].disk = Stored::default();
    net.restart(2);
    net.propose(0);
    net.run(ELECTION);
    assert_eq!(net.commits(), [2, 2, 0]);
}

#[test]
fn proposals_are_dropped_while_too_much_is_uncommitted_or_unsynced() {
    for is_slow in [false, true] {
        let mut net = Net::led_with(Config { max_uncommitted: 300, ..Config::default() }, 3, 0);
        net.nodes[0].is_slow = is_slow;
        net.isolate(if is_slow { &[] } else { &[0] });
        (0..9).for_each(|_| net.propose(0));
        assert_eq!(net[0].log().last().index, 4);
        net.nodes[0].is_slow = false;
        net.isolate(&[]);
        net.run(2 * HEARTBEAT);
        net.propose(0);
        assert_eq!(net.commits(), [5; 3]);
    }
}

#[test]
fn the_limit_stops_neither_a_blank_entry_nor_one_large_proposal() {
    let config = Config { max_uncommitted: 1, ..Config::default() };
    let mut net = Net::of(config, vec![stored(&members(&[0, 1], &[]), &[1; 9]); 2]);
    net.elect(0);
    net.propose(0);
    assert_eq!(net.commits(), [11, 11]);
}
