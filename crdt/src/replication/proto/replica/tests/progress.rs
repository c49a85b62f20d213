//! Rules 5 and 6: resting, lasting differences, and knowing that writes have arrived.

use super::{
    members::{change, member, write},
    pair::{Pair, restart},
    *,
};
use crate::{
    log::proto::space::Role,
    replication::proto::{replica::Change as Access, sync::Reason},
};

fn two() -> [Node; 2] {
    [1, 2].map(|seed| member(Mode::Open, seed, false))
}

#[test]
fn equal_replicas_send_nothing_until_one_changes() {
    let [mut one, mut other] = two();
    let mut pair = Pair::connect(&mut one, &mut other);
    for side in [0, 1] {
        pair.sent = 0;
        pair.run(86_400);
        assert_eq!(pair.sent, 0);
        pair.write(side);
        pair.run(60);
        assert_eq!(pair.nodes[0].replica.rows(), pair.nodes[1].replica.rows());
    }
    assert!(pair.nodes.iter().all(|node| node.replica.poll_timeout().is_none()));
    pair.write(0);
    assert!(pair.nodes[0].replica.poll_timeout().is_some(), "it checks that the entry arrives");
}

#[test]
fn both_sides_name_a_lasting_refusal_even_while_other_entries_flow() {
    let mut writer = Node::open(1, Config::default(), Memory::new(), None);
    let mut full = Node::open(2, Config { max_feeds: 1, ..Config::default() }, Memory::new(), None);
    write(&mut full).unwrap();
    let mut pair = Pair::connect(&mut writer, &mut full);
    for _ in 0..10 {
        pair.write(0);
        pair.write(1);
        pair.run(3);
    }
    assert_eq!(pair.problems(0), [Warning::Refused { peer: peer(2), reason: Reason::Limit }]);
    assert_eq!(pair.problems(1), [Warning::Different { peer: peer(1), author: peer(1) }]);
    pair.sent = 0;
    pair.run(300);
    assert!(pair.sent < 300, "{} messages: retries slow down", pair.sent);
    let mut delivery = pair.nodes[0].replica.track_delivery(pair.now).unwrap();
    pair.run(5);
    assert_eq!(pair.nodes[0].replica.is_delivered(&mut delivery, 1), Ok(false));

    pair.nodes[1].replica.log.set_max_feeds(100);
    pair.run(45);
    assert_eq!([pair.problems(0), pair.problems(1)].concat(), []);
    assert_eq!(pair.nodes[0].replica.is_delivered(&mut delivery, 1), Ok(true));
}

#[test]
fn catching_up_is_no_lasting_difference() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    let far = Hash::from_bytes([9; 32]);
    let mut theirs = [1, 2].map(|author| row(feed(author), &[(1000, far)]));
    theirs.sort_by_key(Row::feed);
    let mut last = None;
    for round in 1..=8 {
        let now = NOW + seconds(30 * round);
        if round <= 5 {
            let next = entry(1, last.as_ref(), round);
            node.say(now, 1, &offer(round, &next));
            node.sync(now);
            last = Some(next);
        }
        node.say(now, 1, &hello(true, far));
        node.say(now, 1, &rows(true, &theirs));
        let differs = matches!(node.replica.problems(now)[..], [Warning::Different { .. }]);
        assert_eq!(differs, round >= 7, "round {round}");
    }
}

#[test]
fn delivery_covers_earlier_feeds_and_grants_and_counts_each_reader_once() {
    let [mut founder, mut reader, mut late] =
        [1, 2, 3].map(|seed| member(Mode::Granted, seed, seed == 1));
    change(&mut founder, 1, Access::Grant(Role::Admin));
    write(&mut founder).unwrap();
    restart(&mut founder);
    change(&mut founder, 2, Access::Grant(Role::Reader));
    let mut delivery = founder.replica.track_delivery(NOW).unwrap();
    founder.connect(NOW, 9);
    assert_eq!(founder.replica.is_delivered(&mut delivery, 1), Ok(false), "a stranger's claim");
    founder.handle(NOW, Input::Disconnected { peer: peer(9) });
    for _ in 0..2 {
        let pair = Pair::connect(&mut founder, &mut reader);
        assert_eq!(pair.nodes[0].replica.is_delivered(&mut delivery, 1), Ok(true));
        assert_eq!(pair.nodes[0].replica.is_delivered(&mut delivery, 2), Ok(false));
    }
    change(&mut founder, 3, Access::Grant(Role::Reader));
    let mut pair = Pair::connect(&mut founder, &mut late);
    assert_eq!(pair.nodes[0].replica.is_delivered(&mut delivery, 2), Ok(true));

    pair.write(0);
    let mut delivery = pair.nodes[0].replica.track_delivery(NOW).unwrap();
    assert_eq!(pair.nodes[0].replica.is_delivered(&mut delivery, 1), Ok(false), "only sent");
    pair.run(0);
    assert_eq!(pair.nodes[0].replica.is_delivered(&mut delivery, 1), Ok(true));
}

#[test]
fn another_branch_of_the_own_feed_confirms_nothing() {
    let mut node = Node::new();
    let own = write(&mut node).unwrap();
    let mut delivery = node.replica.track_delivery(NOW).unwrap();
    node.handle(NOW, Input::Connected { peer: peer(1), opens: false });
    let other = Hash::from_bytes([9; 32]);
    for (number, hash) in [(1, other), (2, other), (1, own.hash)] {
        node.say(NOW, 1, &hello(true, other));
        node.say(NOW, 1, &rows(true, &[row(own.feed, &[(number, hash)])]));
        assert_eq!(node.replica.is_delivered(&mut delivery, 1), Ok(hash == own.hash));
    }
}

#[test]
fn postdated_access_changes_are_named_and_can_be_repeated() {
    for made in [Access::Grant(Role::Writer), Access::Remove] {
        let [mut founder, mut other] = [1, 2].map(|seed| member(Mode::Granted, seed, seed == 1));
        change(&mut founder, 2, Access::Grant(Role::Reader));
        change(&mut founder, 3, Access::Grant(Role::Reader));
        founder.handle(NOW, Input::Wall(Wall::at((NOW, WALL), NOW + seconds(7200))));
        change(&mut founder, 3, made);
        restart(&mut founder);
        assert!(matches!(founder.replica.problems(NOW)[..], [Warning::Waiting { .. }]));
        change(&mut founder, 3, made);
        let mut delivery = founder.replica.track_delivery(NOW).unwrap();
        assert_eq!(founder.replica.is_delivered(&mut delivery, 1), Ok(false));
        let mut pair = Pair::connect(&mut founder, &mut other);
        for outcome in [Err(SyncError::Postdated), Ok(true)] {
            assert_eq!(pair.nodes[0].replica.is_delivered(&mut delivery, 1), outcome);
            let role = pair.nodes[1].replica.access().role_of(&peer(3));
            assert_eq!(role, (made != Access::Remove).then_some(Role::Writer));
            pair.run(7200);
        }
    }
}
