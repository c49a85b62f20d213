use super::*;

/// Starts an empty replica on a node, which sends a join request to the member `contact`.
fn join(net: &mut Net, node: usize, contact: usize) -> usize {
    let n = net.nodes.len();
    let replica = ReplicaId { node: id(node).node, ..id(n) };
    net.add(replica, Stored::default());
    let body = Body::Join { replica, member_at: 0 };
    net.input(contact, Input::Message { from: replica, message: Message { term: 0, body } });
    n
}

fn change(term: u64, membership: Arc<Membership>) -> Entry {
    Entry { term, time: 0, payload: Payload::Membership(membership) }
}

#[test]
fn a_founder_leads_at_once_and_promotes_joiners_up_to_its_target() {
    let mut disk = Stored::default();
    let writes = disk.clone().found(id(0), 3);
    writes.into_iter().for_each(|write| save(&mut disk, write));
    let mut net = Net::of(Config::default(), [disk]);
    net.ask(0, Input::Timeout);
    for n in 1..5 {
        join(&mut net, n, n - 1);
        net.run(3 * HEARTBEAT);
    }
    assert_eq!(net.members(4), [vec![0, 1, 2], vec![3, 4]]);
}

#[test]
fn a_survivor_founds_a_new_group_on_its_log() {
    let mut net = Net::led(3);
    net.propose(0);
    net.isolate(&[1]);
    net.nodes[1].disk.found(id(1), 3);
    net.restart(1);
    net.ask(1, Input::Timeout);
    assert_eq!((net.terms(1), net[1].commit()), (vec![1, 1, 2, 3], 4));
}

#[test]
fn a_learner_never_stands_but_votes_when_asked() {
    let mut net = Net::led_with(Config::default(), 1, 1);
    net.time_out(1);
    net.settle();
    assert_eq!(net[1].role(), Role::Follower);
    assert_eq!(net.tell(0, 1, 2, vote(at(1, 1))), [Body::VoteGranted]);
}

#[test]
fn a_learner_is_promoted_only_once_it_has_caught_up() {
    let mut net = Net::led_with(Config::default(), 3, 1);
    net.nodes[3].is_slow = true;
    net.propose(0);
    net.isolate(&[2]);
    net.run(2 * ELECTION);
    net.ask(0, remove(2));
    net.run(ELECTION);
    assert_eq!(net.members(0), [vec![0, 1], vec![3]]);
    net.nodes[3].is_slow = false;
    net.run(2 * HEARTBEAT);
    assert_eq!(net.members(0), [vec![0, 1, 3], vec![]]);
}

#[test]
fn repeated_joins_and_removals_of_strangers_append_nothing() {
    let mut net = Net::led(3);
    net.tell(1, 0, 0, Body::Join { replica: id(1), member_at: 0 });
    net.ask(0, remove(9));
    assert_eq!(net.terms(0), [1]);
}

#[test]
fn a_full_group_takes_no_joiner() {
    let mut net =
        Net::of(Config::default(), [stored(&members(&[0], &Vec::from_iter(1..128)), &[])]);
    net.elect(0);
    net.tell(200, 0, 0, Body::Join { replica: id(200), member_at: 0 });
    assert_eq!(net.terms(0), [1]);
}

#[test]
fn a_change_waits_for_the_one_before() {
    let mut net = Net::led(5);
    net.inputs(0, [remove(4), remove(3)]);
    net.settle();
    assert_eq!(net.members(0)[0], [0, 1, 2, 3]);
    net.ask(0, remove(3));
    assert_eq!(net.members(0)[0], [0, 1, 2]);
}

/// Otherwise replicas {0, 1} could commit this change, while replicas {2, 3} commit an earlier
/// leader's removal of replica 0.
#[test]
fn a_change_waits_for_an_entry_of_the_leaders_term() {
    let mut net = Net::led(4);
    net.time_out(1);
    net.settle_with(only_votes);
    net.ask(1, Input::Read(1));
    net.ask(1, remove(3));
    assert_eq!((net.leaders(), net.terms(1)), (vec![1], vec![1, 2]));
}

#[test]
fn a_membership_is_in_force_from_its_append_until_its_truncation() {
    let mut net = Net::led(3);
    let entries = vec![change(1, members(&[0, 1], &[]))];
    net.tell(0, 1, 1, Body::Append { prev: at(1, 1), entries, commit: 1 });
    assert_eq!(net.members(1)[0], [0, 1]);
    net.tell(2, 1, 2, append(at(1, 1), &[2], 1));
    assert_eq!(net.members(1)[0], [0, 1, 2]);
}

#[test]
fn a_removal_commits_what_waited_for_the_removed() {
    let mut net = Net::led(2);
    net.isolate(&[1]);
    net.propose(0);
    net.ask(0, remove(1));
    assert_eq!(net[0].commit(), 3);
}

#[test]
fn a_removal_that_would_halt_the_group_is_refused() {
    let mut net = Net::led(3);
    net.isolate(&[2]);
    net.run(2 * ELECTION);
    net.ask(0, remove(1));
    assert_eq!(net.members(0)[0], [0, 1, 2]);
    let mut net = Net::led(1);
    net.ask(0, remove(0));
    assert_eq!(net.members(0)[0], [0]);
}

#[test]
fn a_voter_is_replaced_before_it_is_removed_even_if_it_leads() {
    for leaving in [0, 1] {
        let mut net = Net::led_with(Config::default(), 3, 1);
        net.ask(2, remove(leaving));
        assert_eq!(net.members(2)[0], [0, 1, 2, 3]);
        (0..2).for_each(|_| net.ask(2, remove(leaving)));
        assert_eq!(net.members(2)[0], [1 - leaving as u64, 2, 3]);
        assert_eq!(net.events(leaving), [Output::Removed]);
    }
}

#[test]
fn a_working_voter_stays_until_a_lagging_successor_has_caught_up_or_gone() {
    for is_gone in [false, true] {
        let mut net = Net::led_with(Config::default(), 3, 1);
        net.run(2 * ELECTION);
        net.isolate(&[3]);
        net.propose(0);
        net.run(2 * HEARTBEAT);
        net.ask(0, remove(2));
        assert_eq!(net.members(0), [vec![0, 1, 2], vec![3]]);
        net.isolate(if is_gone { &[3] } else { &[] });
        net.run(2 * ELECTION);
        net.ask(0, remove(2));
        net.ask(0, remove(2));
        assert_eq!(net.members(0)[0], if is_gone { vec![0, 1] } else { vec![0, 1, 3] });
    }
}

#[test]
fn a_member_hears_of_its_removal_only_once_that_is_committed() {
    let mut net = Net::led(3);
    net.nodes[1].is_slow = true;
    net.input(0, remove(2));
    net.input(0, Input::Read(1));
    net.settle();
    net.run(4 * ELECTION);
    assert_eq!(net.events(2), []);
    net.nodes[1].is_slow = false;
    net.settle();
    assert_eq!(net.events(2), [Output::Removed]);
}

#[test]
fn the_commit_of_an_earlier_entry_does_not_announce_a_removal() {
    let mut net = Net::led(3);
    net.inputs(0, [proposal(), remove(2)]);
    net.input(0, Input::Message { from: id(1), message: acknowledgement(2) });
    net.sync_all();
    assert_eq!(net[0].commit(), 2);
    assert!(!net.take(2).contains(&Body::Removed));
}

const fn acknowledgement(index: u64) -> Message {
    Message { term: 1, body: Body::Appended { index } }
}

#[test]
fn a_member_that_missed_its_removal_asks_and_disturbs_nobody() {
    for n in [2, 3] {
        let mut net = Net::led_with(Config::default(), 3, 1);
        net.isolate(&[n]);
        net.run(2 * ELECTION);
        net.ask(0, remove(n));
        net.isolate(&[]);
        net.run(2 * ELECTION);
        assert_eq!((net.events(n).first(), net[0].term()), (Some(&Output::Removed), 1));
    }
}

#[test]
fn an_outdated_leader_does_not_dismiss_a_later_member() {
    assert_eq!(Net::led(3).tell(5, 0, 2, Body::Join { replica: id(5), member_at: 7 }), []);
}

#[test]
fn a_leader_that_is_no_voter_commits_without_itself_and_stops_unless_it_is_a_learner() {
    for (learners, events) in [(&[][..], vec![Output::Removed]), (&[0], vec![])] {
        let mut disks = vec![stored(&members(&[0, 1], &[]), &[1]); 2];
        disks[0].log.push(change(1, members(&[1], learners)));
        let mut net = Net::of(Config::default(), disks);
        net.time_out(0);
        net.settle_with(only_votes);
        assert_eq!((net.leaders(), net[0].commit()), (vec![0], 0));
        net.run(HEARTBEAT);
        assert_eq!((net.leaders(), net.commits(), net.events(0)), (vec![], vec![3, 3], events));
    }
}

#[test]
fn a_wiped_voter_returns_as_a_learner_and_takes_the_place_of_its_former_self() {
    let mut net = Net::led(3);
    net.isolate(&[2]);
    let new = join(&mut net, 2, 1);
    net.run(2 * ELECTION);
    assert_eq!(net.members(new), [vec![0, 1, 3], vec![]]);
}

#[test]
fn a_new_incarnation_is_not_taken_for_the_former_while_its_first_reply_is_late() {
    let mut net = Net::led(3);
    net.run(HEARTBEAT);
    let new = join(&mut net, 2, 0);
    net.isolate(&[2, new]);
    net.run(2 * ELECTION);
    assert_eq!(net.members(0), [vec![0, 1, 2], vec![3]]);
}

#[test]
fn a_late_acknowledgement_of_a_former_incarnation_does_not_count_for_the_new() {
    let mut net = Net::led(2);
    net.isolate(&[1]);
    net.ask(0, remove(1));
    let new = join(&mut net, 1, 0);
    net.run(3 * HEARTBEAT);
    assert_eq!(net.members(0)[0], [0, new as u64]);
    net.input(0, proposal());
    let last = net[0].log().last().index;
    net.tell(1, 0, 1, Body::Appended { index: last });
    assert_eq!(net[0].commit(), last - 1);
}
