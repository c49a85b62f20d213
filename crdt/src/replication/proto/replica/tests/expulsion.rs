//! Rule 11: a node learns what has become of its role, and believes only signatures.

use super::{
    members::{OWNER, after, change, first, grants, has, member, op, removed, write},
    pair::{Pair, meet, restart},
    *,
};
use crate::{
    log::proto::{
        entry::{AccessOp, FeedPin},
        space::Role,
    },
    replication::proto::replica::Change as Access,
};

const ADMIN: u8 = 2;
const ME: u8 = 3;
const LIAR: u8 = 4;

/// The founder, an admin, and a member with this role, who all know of each other.
fn team(mode: Mode, role: Role) -> [Node; 3] {
    let [mut founder, mut admin, mut me] = [1, ADMIN, ME].map(|seed| member(mode, seed, seed == 1));
    change(&mut founder, 1, Access::Grant(Role::Admin));
    change(&mut founder, ADMIN, Access::Grant(Role::Admin));
    if me.replica.role() < Some(role) {
        change(&mut founder, ME, Access::Grant(role));
    }
    meet(&mut founder, &mut admin);
    meet(&mut founder, &mut me);
    [founder, admin, me]
}

fn assert_expelled(me: &mut Node) {
    for _ in 0..2 {
        assert_eq!(me.replica.problems(NOW), [Warning::Expelled]);
        assert_eq!(write(me), Err(WriteError::NotGranted));
        assert_eq!(me.replica.track_delivery(NOW).unwrap_err(), SyncError::Expelled);
        assert_eq!(me.replica.role().is_none(), me.replica.genesis().mode() == Mode::Granted);
        restart(me);
    }
}

fn assert_writes(me: &mut Node) {
    for _ in 0..2 {
        assert_eq!(me.replica.problems(NOW), []);
        write(me).unwrap();
        restart(me);
    }
}

/// Shows a node a proof, and returns its outputs.
fn show(node: &mut Node, headers: Vec<Vec<u8>>) -> Vec<Output> {
    let bytes = Notice::Denied { proof: headers.into_iter().map(Into::into).collect() }.encode();
    node.handle(NOW, Input::Connected { peer: peer(LIAR), opens: false });
    let outputs = node.handle(NOW, Input::Message { from: peer(LIAR), bytes });
    node.sync(NOW);
    node.handle(NOW, Input::Disconnected { peer: peer(LIAR) });
    outputs
}

fn removal_by(author: u8, authority: Authority) -> Vec<u8> {
    first(Mode::Granted, feed(author), author, authority, op(removed(ME, &[]))).header().encode()
}

#[test]
fn every_expelled_member_learns_of_it_and_of_its_return() {
    let roles = [Role::Reader, Role::Writer, Role::Admin].map(|role| (Mode::Granted, role));
    let modes = [Mode::Readable, Mode::Open].map(|mode| (mode, Role::Writer));
    for (mode, role) in roles.into_iter().chain(modes) {
        for (by_admin, is_online) in [(false, false), (false, true), (true, false), (true, true)] {
            println!("{mode:?} {role}, by an admin: {by_admin}, online: {is_online}");
            let [mut founder, mut admin, mut me] = team(mode, role);
            let (remover, third) = match by_admin && role < Role::Admin {
                true => (&mut admin, &mut founder),
                false => (&mut founder, &mut admin),
            };
            write(remover).unwrap();
            assert_eq!(write(&mut me).is_ok(), role > Role::Reader);
            if is_online {
                let mut pair = Pair::connect(remover, &mut me);
                pair.run(100);
                pair.handle(
                    0,
                    Input::Change { token: 1, member: peer(ME), change: Access::Remove },
                );
                pair.run(3);
            } else {
                change(remover, ME, Access::Remove);
                let secret = write(remover).unwrap();
                meet(remover, third);
                meet(&mut me, third);
                assert_eq!(has(&me, &secret), mode != Mode::Granted);
            }
            assert_expelled(&mut me);
            change(remover, ME, Access::Grant(role.max(Role::Writer)));
            meet(remover, &mut me);
            assert_writes(&mut me);
        }
    }
}

#[test]
fn demotions_and_promotions_arrive_after_an_absence() {
    let [mut founder, _, mut me] = team(Mode::Granted, Role::Writer);
    write(&mut me).unwrap();
    let mut delivery = me.replica.track_delivery(NOW).unwrap();
    change(&mut founder, ME, Access::Remove);
    change(&mut founder, ME, Access::Grant(Role::Reader));
    meet(&mut founder, &mut me);
    assert_eq!(me.replica.is_delivered(&mut delivery, 1), Err(SyncError::Dropped));
    restart(&mut me);
    assert_eq!(me.replica.track_delivery(NOW).unwrap_err(), SyncError::Dropped);
    assert_eq!(
        me.replica.problems(NOW),
        [Warning::Demoted { from: Role::Writer, to: Role::Reader }]
    );
    assert_eq!(write(&mut me), Err(WriteError::NotGranted));
    change(&mut founder, ME, Access::Grant(Role::Admin));
    meet(&mut founder, &mut me);
    assert_eq!(me.replica.role(), Some(Role::Admin));
    assert_writes(&mut me);
    me.replica.track_delivery(NOW).unwrap();
}

#[test]
fn a_member_learns_that_its_grant_went_with_its_admin() {
    for preserves_some in [false, true] {
        let [mut founder, mut admin, _] = team(Mode::Granted, Role::Writer);
        let mut guest = member(Mode::Granted, 5, false);
        assert_eq!(guest.replica.problems(NOW), [Warning::NoRole]);
        if preserves_some {
            write(&mut admin).unwrap();
            meet(&mut admin, &mut founder);
        }
        change(&mut admin, 5, Access::Grant(Role::Writer));
        meet(&mut admin, &mut guest);
        change(&mut founder, ADMIN, Access::Remove);
        meet(&mut founder, &mut guest);
        assert_expelled(&mut guest);
    }
}

#[test]
fn an_expulsion_lapses_with_its_admin_and_cannot_be_replayed() {
    let [mut founder, mut admin, mut me] = team(Mode::Granted, Role::Writer);
    change(&mut admin, ME, Access::Remove);
    meet(&mut admin, &mut me);
    assert_expelled(&mut me);
    change(&mut founder, ADMIN, Access::Remove);
    meet(&mut founder, &mut me);
    assert_writes(&mut me);
    let mut pair = Pair::connect(&mut admin, &mut me);
    pair.run(100);
    assert_eq!(pair.problems(1), []);
}

#[test]
fn a_new_grant_ends_an_expulsion_that_no_other_replica_knows() {
    let [mut founder, _, mut me] = team(Mode::Granted, Role::Writer);
    show(&mut me, vec![removal_by(ADMIN, grants(&founder)[1])]);
    assert_expelled(&mut me);
    change(&mut founder, ME, Access::Remove);
    change(&mut founder, ME, Access::Grant(Role::Writer));
    meet(&mut founder, &mut me);
    assert_writes(&mut me);
}

#[test]
fn a_liar_cannot_stop_writes() {
    let [mut founder, _, mut me] = team(Mode::Granted, Role::Writer);
    change(&mut founder, LIAR, Access::Grant(Role::Writer));
    change(&mut founder, ADMIN, Access::Remove);
    change(&mut founder, ME, Access::Remove);
    change(&mut founder, ME, Access::Grant(Role::Writer));
    meet(&mut founder, &mut me);
    let history = founder.replica.store().operations();
    let mut lies: Vec<Vec<u8>> = history.map(|header| header.unwrap().encode()).collect();
    let own_grant = AccessOp::Grant { member: peer(LIAR), role: Role::Admin, over: Vec::new() };
    let own_grant = first(Mode::Granted, feed(9), 9, Authority::Genesis, op(own_grant));
    let made_up = [Authority::Genesis, Authority::Grant(own_grant.header().id())];
    for authority in grants(&founder).into_iter().chain(made_up) {
        lies.extend([ADMIN, LIAR].map(|author| removal_by(author, authority)));
    }
    for lie in lies {
        assert_eq!(show(&mut me, vec![own_grant.header().encode(), lie]), []);
        assert_eq!(me.replica.role(), Some(Role::Writer));
    }
    let mut forged = removal_by(OWNER, Authority::Genesis);
    *forged.last_mut().unwrap() ^= 1;
    assert_eq!(show(&mut me, vec![forged]), closed(LIAR, Fault::Forged));
    let elsewhere = first(Mode::Open, feed(OWNER), OWNER, Authority::Genesis, op(removed(ME, &[])));
    assert_eq!(show(&mut me, vec![elsewhere.header().encode()]), closed(LIAR, Fault::Malformed));
    assert_eq!(show(&mut me, vec![Vec::new(); 81]), closed(LIAR, Fault::Malformed));

    // A denial without proof is only reported.
    me.handle(NOW, Input::Connected { peer: peer(LIAR), opens: false });
    for _ in 0..3 {
        let bytes = Notice::Denied { proof: Vec::new() }.encode();
        me.handle(NOW, Input::Message { from: peer(LIAR), bytes });
    }
    assert_eq!(me.replica.problems(NOW), [Warning::Denied { peer: peer(LIAR) }]);
    write(&mut me).unwrap();
}

#[test]
fn half_of_an_admins_removal_proves_nothing() {
    let [_, mut admin, _] = team(Mode::Granted, Role::Writer);
    let mut guest = member(Mode::Granted, 5, false);
    change(&mut admin, 5, Access::Grant(Role::Writer));
    meet(&mut admin, &mut guest);
    let EntryId { feed: granting, number, hash } = admin.own.unwrap();
    let pins = vec![FeedPin { incarnation: granting.incarnation, number, hash }];
    let start = op(AccessOp::Remove { member: peer(ADMIN), pins, more: true });
    let start = first(Mode::Granted, feed(OWNER), OWNER, Authority::Genesis, start);
    let end = after(start.header(), OWNER, Authority::Genesis, op(removed(ADMIN, &[])));
    show(&mut guest, vec![end.header().encode()]);
    show(&mut guest, vec![start.header().encode(), end.header().encode()]);
    assert_writes(&mut guest);
}

#[test]
fn an_expelled_member_with_refused_writes_falls_nearly_silent() {
    let [mut founder, _, mut me] = team(Mode::Granted, Role::Writer);
    let refused = write(&mut me).unwrap();
    change(&mut founder, ME, Access::Remove);
    let mut pair = Pair::connect(&mut founder, &mut me);
    pair.run(300);
    assert!(pair.problems(1).contains(&Warning::Expelled), "{:?}", pair.problems(1));
    assert!(!has(pair.nodes[0], &refused));
    pair.sent = 0;
    pair.run(3600);
    assert!(pair.sent <= 60, "{} messages in an hour", pair.sent);
    assert_eq!(pair.problems(0), []);

    let change = Access::Grant(Role::Writer);
    pair.handle(0, Input::Change { token: 1, member: peer(ME), change });
    pair.run(2);
    assert_eq!(pair.nodes[1].replica.role(), Some(Role::Writer), "a new grant arrives at once");
}

#[test]
fn a_postdated_removal_is_repeated_once_when_the_clock_is_right() {
    for by_admin in [false, true] {
        for role in [None, Some(Role::Reader), Some(Role::Writer)] {
            let [mut remover, mut other, mut me] = team(Mode::Granted, Role::Writer);
            if by_admin {
                mem::swap(&mut remover, &mut other);
            }
            let kept = write(&mut me).unwrap();
            meet(&mut me, &mut remover);
            remover.handle(NOW, Input::Wall(Wall::at((NOW, WALL), NOW + seconds(7200))));
            change(&mut remover, ME, Access::Remove);
            if let Some(role) = role {
                change(&mut remover, ME, Access::Grant(role));
            }
            remover.handle(NOW, Input::Wall(WALL));
            for _ in 0..2 {
                meet(&mut remover, &mut other);
                let removals = other.replica.access().removals_of(peer(ME)).count();
                assert_eq!(removals, usize::from(role < Some(Role::Writer)));
                for node in [&remover, &other] {
                    assert_eq!(node.replica.access().role_of(&peer(ME)), role);
                    assert!(has(node, &kept));
                }
                restart(&mut remover);
            }
        }
    }
}

#[test]
fn the_trash_takes_all_that_a_removal_revokes() {
    let [mut founder, mut admin, mut me] = team(Mode::Granted, Role::Writer);
    for token in 0..2 {
        let edit = Edit::new(Collection::new(Kind::Map, "all"), "k", Action::Put(vec![0; 600_000]));
        me.handle(NOW, Input::Edit { token, edits: vec![edit.unwrap()] });
        me.sync(NOW);
    }
    meet(&mut me, &mut founder);
    change(&mut admin, ME, Access::Remove);
    // A restored replica signs no keep.
    founder.replica.note_restored();
    meet(&mut admin, &mut founder);
    assert_eq!(founder.replica.revoked().unwrap()[0].entries, 2);
}
