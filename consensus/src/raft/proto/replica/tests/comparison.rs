use super::*;
use crate::raft::{
    Halt,
    proto::{Comparison, Digest},
};

/// Returns all logs of up to three entries, with terms from 1 to 3.
fn all_logs() -> Vec<Vec<u64>> {
    let log = |n: u64| [n / 16, n / 4 % 4, n % 4];
    let sorted = (1..64).map(log).filter(|terms| terms.is_sorted());
    sorted.map(|terms| terms.into_iter().filter(|term| *term > 0).collect()).collect()
}

#[test]
fn a_replica_halts_exactly_if_the_leader_lacks_what_it_has_committed() {
    let membership = members(&[0, 1, 2], &[]);
    for theirs in all_logs() {
        for own in all_logs() {
            for applied in 0..=own.len() {
                // Logs that share an entry share all earlier ones.
                let shared = own.iter().zip(&theirs).rposition(|(own, theirs)| own == theirs);
                if shared.is_some_and(|last| own[..last] != theirs[..last]) {
                    continue;
                }
                let hard = HardState { term: 3, vote: None };
                let disk = |log, applied| Stored { hard, applied, ..stored(&membership, log) };
                let disks = [disk(&theirs, 0), disk(&theirs, 0), disk(&own, applied as u64)];
                let mut net = Net::of(Config::default(), disks);
                net.elect(0);
                net.run(3 * HEARTBEAT);
                let is_kept = theirs.starts_with(&own[..applied]);
                assert_eq!(net[2].conflict().is_none(), is_kept, "{theirs:?} {own:?} {applied}");
                assert_eq!(net[2].commit(), if is_kept { net[0].commit() } else { applied as u64 });
            }
        }
    }
}

fn after(origin: u64, hashes: &[u64]) -> Comparison {
    let mut comparison = Comparison::new(Digest::starting_at(origin));
    hashes.iter().for_each(|hash| comparison.record(*hash));
    comparison
}

#[test]
fn of_any_states_only_the_majoritys_goes_on_or_in_a_tie_the_leaders() {
    for voters in 2..=5 {
        let net = Net::led(voters);
        for case in 0..3_u64.pow(voters as u32) {
            let state = |n: usize| case / 3_u64.pow(n as u32) % 3;
            for me in 0..voters {
                let mut own = after(0, &[state(me)]);
                for peer in (0..voters).filter(|peer| *peer != me) {
                    own.observe(id(peer).node, Some(after(0, &[state(peer)]).digest()));
                }
                let twice = 2 * (0..voters).filter(|n| state(*n) == state(me)).count();
                assert_eq!(own.judge(net.now, &net[me]).is_some(), twice < voters);
                let goes_on = twice > voters || (twice == voters && state(me) == state(0));
                assert_eq!(own.judge(net.now + 10 * ELECTION, &net[me]).is_none(), goes_on);
            }
        }
    }
}

#[test]
fn states_are_compared_at_a_common_index_whenever_their_sums_began() {
    let net = Net::led_with(Config::default(), 1, 1);
    let peer = id(0).node;
    let hashes = [11, 12, 13, 14, 15, 16];
    let theirs = |index: usize| Some(after(0, &hashes[..index]).digest());
    for origin in 0..=2 {
        let mut own = after(origin as u64, &hashes[origin..3]);
        own.observe(peer, theirs(2));
        own.observe(peer, theirs(4));
        own.record(14);
        assert_eq!((Some(own.digest()), own.judge(net.now, &net[1])), (theirs(4), None));
        own.observe(peer, theirs(5));
        own.observe(peer, theirs(6));
        own.record(99);
        assert_eq!(own.judge(net.now, &net[1]), Some(Halt::StateDiffers { peer, index: 5 }));
    }
}

#[test]
fn only_a_founder_that_may_have_been_outgrown_waits_before_it_leads() {
    for (target, has_seeds) in [(1, false), (1, true), (3, false), (3, true)] {
        let mut disk = Stored::default();
        disk.found(id(0), target);
        let mut net = Net::of(Config::default(), [disk]);
        assert!(!net.nodes[0].raft.await_witnesses(has_seeds));
        net.elect(0);
        net.restart(0);
        net.nodes[0].raft.await_witnesses(has_seeds);
        net.run(ELECTION / 2);
        assert_eq!(net.leaders().is_empty(), target > 1 || has_seeds);
        net.run(2 * ELECTION);
        assert_eq!(net.leaders(), [0]);
    }
}

#[test]
fn the_only_voter_waits_for_its_learners_before_it_leads() {
    let mut net = Net::led_with(Config::default(), 1, 1);
    net.restart(0);
    assert!(net.nodes[0].raft.await_witnesses(false));
    net.run(ELECTION / 2);
    assert!(net.leaders().is_empty());
    net.run(2 * ELECTION);
    assert_eq!(net.leaders(), [0]);
}

#[test]
fn a_replica_on_a_copy_elects_nobody_until_it_has_heard_every_member() {
    for (voters, learners) in [(1, 2), (2, 1), (3, 0)] {
        let mut net = Net::led_with(Config::default(), voters, learners);
        (0..3).for_each(|n| net.restart(n));
        net.nodes[0].raft.await_members();
        net.isolate(&[0, 1]);
        for heard in [1, 2] {
            net.run(10 * ELECTION);
            assert!(net.leaders().is_empty(), "{voters} voters, before {heard} is heard");
            net.nodes[0].raft.on_heard(|node| *node == id(heard).node);
        }
        net.run(10 * ELECTION);
        assert_eq!(net.leaders().len(), 1, "{voters} voters");
    }
}

#[test]
fn a_replica_on_a_copy_trusts_a_leader_that_was_elected_without_it() {
    let mut net = Net::led(3);
    net.restart(1);
    net.nodes[1].raft.await_members();
    assert_eq!(net[1].awaited().len(), 2);
    net.run(ELECTION / 2);
    assert!(net[1].awaited().is_empty());
}
