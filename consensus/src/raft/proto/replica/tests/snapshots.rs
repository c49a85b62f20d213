use super::*;

fn base(last: LogId) -> Base {
    Base { last, membership: members(&[0, 1, 2], &[]) }
}

fn retaining(retain: u64, max_retain: u64) -> Net {
    Net::led_with(Config { retain, max_retain, ..Config::default() }, 3, 0)
}

#[test]
fn compaction_keeps_the_retained_bytes_and_all_that_is_uncommitted() {
    for (retain, through) in [(0, 5), (299, 5), (300, 4), (599, 2), (600, 1), (664, 0)] {
        let mut net = retaining(retain, 1000);
        (0..4).for_each(|_| net.propose(0));
        net.inputs(0, vec![proposal(); 2]);
        net.settle_with(|_, to, _| to == 1);
        net.ask(1, Input::Compact);
        assert_eq!(net.nodes[1].disk.log.indexes(), through + 1..8, "{retain}");
    }
}

#[test]
fn a_leader_keeps_entries_for_an_active_follower_up_to_a_limit() {
    for (max_retain, silence, through) in [(1000, 0, 1), (200, 0, 4), (1000, 2, 6)] {
        let mut net = retaining(0, max_retain);
        net.isolate(&[2]);
        (0..5).for_each(|_| net.propose(0));
        net.run(silence * ELECTION);
        net.ask(0, Input::Compact);
        assert_eq!(net[0].log().base().last.index, through);
    }
}

#[test]
fn a_follower_behind_the_base_gets_no_entries_until_it_has_fetched_a_snapshot() {
    let mut net = retaining(100, 100);
    net.isolate(&[2]);
    (0..4).for_each(|_| net.propose(0));
    net.ask(0, Input::Compact);
    net.isolate(&[]);
    net.run(3 * HEARTBEAT);
    // The replica repeats the request, so the driver need not report a failed fetch.
    assert_eq!(net.events(2)[..2], [Output::FetchSnapshot(id(0)), Output::FetchSnapshot(id(0))]);
    net.propose(0);
    assert_eq!(net.terms(2), [1]);
    net.ask(2, Input::Snapshot { term: 1, base: base(at(1, 5)) });
    net.run(HEARTBEAT);
    assert_eq!((net.commits(), net.events(2)), (vec![6; 3], vec![]));
    net.restart(2);
    assert_eq!(net[2].log().indexes(), 6..7);
}

#[test]
fn a_leader_takes_no_proposal_that_a_snapshot_could_hide_from_its_follower() {
    for is_probed in [false, true] {
        let mut net = retaining(100, 100);
        net.isolate(&[2]);
        (0..4).for_each(|_| net.propose(0));
        net.ask(0, Input::Compact);
        if is_probed {
            net.isolate(&[]);
            net.run(3 * HEARTBEAT);
        }
        let last = net[0].log().last().index;
        let propose = || Body::Propose { data: [1].into() };
        net.tell(2, 0, 1, propose());
        assert_eq!(net[0].log().last().index, last);
        net.tell(2, 0, 1, Body::Appended { index: last });
        net.tell(2, 0, 1, propose());
        assert_eq!(net[0].log().last().index, last + 1);
    }
}

#[test]
fn no_append_skips_entries_that_were_compacted_while_it_waited() {
    let config = Config { max_inflight: 1, retain: 100, max_retain: 100, ..Config::default() };
    let mut net = Net::led_with(config, 3, 0);
    net.isolate(&[2]);
    (0..4).for_each(|_| net.propose(0));
    net.ask(0, Input::Compact);
    assert_eq!(net.tell(2, 0, 1, Body::Appended { index: 2 }), []);
    (0..2).for_each(|_| net.beat(0));
    assert!(net.take(2).contains(&Body::Compacted { base: at(1, 4) }));
}

#[test]
fn a_snapshot_replaces_only_a_log_that_lacks_its_last_entry() {
    for (last, indexes, commit) in
        [(at(1, 1), 1..5, 2), (at(2, 3), 1..5, 3), (at(3, 3), 4..4, 3), (at(2, 9), 10..10, 9)]
    {
        let mut net = Net::with_logs(&[&[1, 1, 2, 2], &[], &[]]);
        net.tell(1, 0, 3, append(at(1, 2), &[], 2));
        let replies = net.tell(1, 0, 3, Body::Compacted { base: last });
        let is_needed = indexes.is_empty();
        assert_eq!((replies.is_empty(), net.events(0).len()), (is_needed, is_needed.into()));
        net.restart(0);
        net.tell(1, 0, 3, append(at(1, 2), &[], 2));
        net.ask(0, Input::Snapshot { term: 3, base: base(last) });
        assert_eq!((net.nodes[0].disk.log.indexes(), net[0].commit()), (indexes, commit));
    }
}

#[test]
fn an_old_snapshot_or_append_does_not_undo_a_newer_snapshot() {
    let mut net = Net::with_logs(&[&[][..]; 3]);
    for index in [5, 3] {
        net.ask(0, Input::Snapshot { term: 1, base: base(at(1, index)) });
    }
    assert_eq!(net.tell(1, 0, 1, append(at(1, 1), &[1], 2)), [Body::Appended { index: 5 }]);
    assert_eq!(net.tell(1, 0, 1, append(at(1, 2), &[1; 4], 2)), [Body::Appended { index: 6 }]);
    assert_eq!(net[0].log().indexes(), 6..7);
}

#[test]
fn after_a_snapshot_an_earlier_leader_is_not_acknowledged() {
    let mut net = Net::led(3);
    net.ask(2, Input::Snapshot { term: 2, base: base(at(2, 2)) });
    assert_eq!(net.tell(0, 2, 1, append(at(1, 1), &[1], 1)), [Body::Stale]);
}

#[test]
fn a_snapshot_brings_its_membership() {
    for (membership, role) in
        [(members(&[0, 1], &[]), Role::PreCandidate), (members(&[1], &[0]), Role::Follower)]
    {
        let mut net = Net::of(Config::default(), [Stored::default()]);
        net.ask(0, Input::Snapshot { term: 1, base: Base { last: at(1, 5), membership } });
        net.time_out(0);
        assert_eq!(net[0].role(), role);
    }
}

/// Replica 2 won term 1 with the votes of replicas 3 and 4, and has since removed both.
#[test]
fn a_candidate_does_not_count_its_votes_by_the_membership_of_a_snapshot() {
    let mut net = Net::with_logs(&[&[][..]; 5]);
    net.time_out(0);
    net.settle_with(|_, _, body| !matches!(body, Body::Vote { .. }));
    net.ask(0, Input::Snapshot { term: 1, base: base(at(1, 3)) });
    net.tell(1, 0, 1, Body::VoteGranted);
    assert_eq!(net[0].role(), Role::Follower);
}

#[test]
fn a_member_that_a_snapshot_lacks_stops_rather_than_asking_to_join() {
    let mut net = Net::led(4);
    net.ask(3, Input::Snapshot { term: 1, base: base(at(1, 5)) });
    assert_eq!(net.events(3), [Output::Removed]);
    let joiner = net.add(id(4), Stored::default());
    net.ask(joiner, Input::Snapshot { term: 1, base: base(at(1, 5)) });
    assert_eq!((net.events(joiner), net[joiner].commit()), (vec![], 5));
}
