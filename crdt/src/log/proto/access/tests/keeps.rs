//! Keeps: random histories against the specification, and each known attack in all orders.

use super::{
    scripts::{all, ends},
    *,
};

const ADMIN: u8 = 3;
const PHONE: u8 = 6;
const FRIEND: u8 = 7;
const KEEPER: u8 = 8;

fn keep(of: &Signed) -> AccessOp {
    AccessOp::Keep { tips: vec![KeptTip { entry: of.id(), authority: of.authority }] }
}

/// Returns a space with the grants of the admin, the phone, the friend and the keeper.
fn family() -> (Scene, Vec<Signed>) {
    let mut scene = Scene::new(Mode::Granted);
    let roles = [Role::Admin, Role::Writer, Role::Writer, Role::Reader];
    let grants =
        scene.grants(&Vec::from_iter([ADMIN, PHONE, FRIEND, KEEPER].into_iter().zip(roles)));
    (scene, grants)
}

fn one(signed: &Signed) -> &[Signed] {
    std::slice::from_ref(signed)
}

#[test]
fn keeps_follow_the_specification_in_any_order_and_change_no_role() {
    let mut kept = 0;
    for_seeds(aether_checks::size(16, 1000), |rng| {
        let world = World::new(rng, 20).with_keeps(rng);
        let mut order = world.signed.clone();
        order.shuffle(rng);
        let mut replica = Replica::new(&world.scene.genesis);
        for signed in &order {
            replica.see(signed);
            replica.check();
        }
        let spec = Spec::new(&world.scene.genesis, &order);
        kept += order.iter().filter(|signed| !spec.kept(signed.feed()).is_empty()).count();
    });
    assert!(kept > 0);
}

#[test]
fn a_stolen_admins_removal_that_pins_nothing_erases_nothing_that_a_writer_kept() {
    let (mut scene, grants) = family();
    let photos = scene.plain(FRIEND, 1, &grants[2], 3);
    let theft = scene.begin(ADMIN, 1, granted(&grants[0]), from(FRIEND, &[]));
    let kept = scene.begin(PHONE, 1, granted(&grants[1]), keep(&photos[1]));
    for replica in ends(&scene, &grants, &[&photos, one(&theft), one(&kept)]) {
        assert_eq!(replica.counted(&photos[0]), all(&photos[..2]));
    }
}

#[test]
fn a_keep_revives_no_grant_of_a_removed_admin() {
    let (mut scene, grants) = family();
    let late = scene.begin(ADMIN, 1, granted(&grants[0]), to(9, Role::Writer, &[]));
    let removal = scene.after(&grants[3], from(ADMIN, &[]));
    let kept = scene.begin(PHONE, 1, granted(&grants[1]), keep(&late));
    for replica in ends(&scene, &grants, &[one(&late), one(&removal), one(&kept)]) {
        assert_eq!(replica.counted(&late), all(one(&late)));
        assert_eq!(replica.access.role_of(&public(9)), None);
    }
}

#[test]
fn a_keeper_keeps_nothing_and_a_removed_writer_no_longer_does() {
    let (mut scene, grants) = family();
    let withheld = scene.plain(FRIEND, 1, &grants[2], 2);
    let removal = scene.after(&grants[3], from(FRIEND, &[]));
    let by_keeper = scene.begin(KEEPER, 1, granted(&grants[3]), keep(&withheld[1]));
    let by_phone = scene.begin(PHONE, 1, granted(&grants[1]), keep(&withheld[1]));
    // The removal preserves the keep's entry, and ends its effect all the same.
    let removals = [removal.clone(), scene.after(&removal, from(PHONE, &[&by_phone]))];
    for replica in ends(&scene, &grants, &[&withheld, &removals, one(&by_keeper), one(&by_phone)]) {
        assert_eq!(replica.counted(&withheld[0]), BTreeSet::new());
    }
}

#[test]
fn a_keep_of_a_missing_chain_reopens_no_feed() {
    let (mut scene, grants) = family();
    let notes = scene.plain(FRIEND, 1, &grants[2], 3);
    let removal = scene.after(&grants[3], from(FRIEND, &[]));
    let kept = scene.begin(PHONE, 1, granted(&grants[1]), keep(&notes[2]));
    for replica in ends(&scene, &grants, &[&notes[..2], one(&removal), one(&kept)]) {
        assert_eq!(replica.kept(notes[0].feed()), BTreeSet::new());
    }
}

#[test]
fn the_authority_of_a_forked_first_header_doesnt_depend_on_the_chains_held() {
    let (mut scene, mut grants) = family();
    grants.push(scene.after(&grants[3], to(FRIEND, Role::Writer, &[])));
    let branches = [2, 4].map(|grant| scene.begin(FRIEND, 1, granted(&grants[grant]), None));
    grants.push(scene.after(&grants[4], from(FRIEND, &[])));
    grants.push(scene.begin(PHONE, 1, granted(&grants[1]), keep(&branches[0])));
    grants.push(scene.begin(PHONE, 2, granted(&grants[1]), keep(&branches[1])));
    let stated = branches.each_ref().map(|branch| branch.authority);
    for held in [&[][..], &branches[..1], &branches[1..], &branches] {
        let mut access = Replica::of(&scene.genesis, &grants).access;
        held.iter().for_each(|branch| drop(access.hold(&branch.id(), [])));
        assert_eq!(access.authority_of(branches[0].feed(), stated), stated.into_iter().min());
    }
}

#[test]
fn keeps_take_no_capacity() {
    let (mut scene, mut grants) = family();
    grants.push(scene.begin(PHONE, 1, granted(&grants[1]), keep(&grants[0])));
    let access = Replica::of(&scene.genesis, &grants).access;
    assert_eq!((access.len(), access.references(), access.has_keeps()), (4, 0, true));
}
