//! Rule 4 during a comparison: a change at any point of it doesn't wait for the periodic one.

use super::{
    members::{change, member, write},
    pair::Pair,
    *,
};
use crate::{log::proto::space::Role, replication::proto::replica::Change as Access};

/// Gives the first node an input at every point of a session's start, whichever sides ask.
fn arrives_within(limit: u64, nodes: &[Node; 2], input: impl Fn() -> Input) {
    for asks in [[true, false], [false, true], [true, true]] {
        for delivered in 0.. {
            let [mut one, mut other] = nodes.clone();
            let mut pair = Pair::start([&mut one, &mut other], asks);
            if !(0..delivered).all(|_| pair.deliver()) {
                break;
            }
            let before = pair.nodes[0].replica.digest();
            pair.handle(0, input());
            assert_ne!(pair.nodes[0].replica.digest(), before);
            pair.run(limit);
            let [ours, theirs] = [0, 1].map(|side| pair.nodes[side].replica.digest());
            assert_eq!(ours, theirs, "{asks:?}, after {delivered} messages");
        }
    }
}

/// Returns two replicas that are equal, and two with either side ahead.
fn starts() -> [[Node; 2]; 3] {
    [None, Some(0), Some(1)].map(|ahead: Option<usize>| {
        let mut nodes = [1, 2].map(|seed| member(Mode::Open, seed, false));
        if let Some(side) = ahead {
            write(&mut nodes[side]).unwrap();
        }
        nodes
    })
}

#[test]
fn a_write_is_pushed_at_once() {
    for nodes in starts() {
        arrives_within(0, &nodes, || Input::Write { token: 1, draft: draft(1), cites: Vec::new() });
    }
}

#[test]
fn a_grant_is_announced_whether_or_not_it_admits_the_peer() {
    for granted in [None, Some(2), Some(3)] {
        let mut nodes = [1, 2].map(|seed| member(Mode::Granted, seed, seed == 1));
        if let Some(seed) = granted {
            change(&mut nodes[0], seed, Access::Grant(Role::Reader));
        }
        let change = Access::Grant(Role::Writer);
        arrives_within(2, &nodes, || Input::Change { token: 1, member: peer(2), change });
    }
}
