//! Scripted histories, each for one rule.

use aether_crdt::proto::{
    archive::Record,
    compact,
    directory::DELETED,
    entry::{Authority, Collection, Draft, Kind, Place},
    id::{EntryId, FeedId},
    map::{self, Action, Edit, Op},
    replica::{Change, Input},
    space::Role,
    time::Wall,
};

use super::{
    device::{Device, KEYS, WALL, counter, genesis, map},
    editor::NOTE,
    network::{ADMIN, FRIEND, GUEST, Network, OWNER, PHONE, SERVER},
};

const BOTH_FLAGS: [(bool, bool); 4] = [(false, false), (false, true), (true, false), (true, true)];

/// The friend has written `f` after the phone's `p`, and has then received the phone's `x`. The
/// owner has seen none of them, and has removed the phone.
fn built_on_by_synced_friend() -> Network {
    let mut network = Network::new();
    network.devices[PHONE].write('p');
    network.meet(PHONE, FRIEND);
    network.devices[FRIEND].write('f');
    network.devices[PHONE].write('x');
    network.meet(PHONE, FRIEND);
    network.change(OWNER, PHONE, Change::Remove);
    network
}

/// The same with a friend that was restored since, and so signs no keep.
fn built_on() -> Network {
    let mut network = built_on_by_synced_friend();
    network.devices[FRIEND].mark_restored();
    network
}

fn healed(network: &mut Network, online: &[usize]) -> Device {
    let members = network.heal(online);
    network.agreed(&members)
}

#[test]
fn all_that_a_synced_writer_accepted_stays_wherever_a_kill_falls() {
    for rounds in 0..12 {
        let mut network = built_on_by_synced_friend();
        network.meet_and_kill(OWNER, FRIEND, rounds);
        assert_eq!(network.devices[FRIEND].letters(), "pfx", "after {rounds} rounds");
        assert_eq!(healed(&mut network, &[OWNER, FRIEND]).letters(), "pfx");
    }
}

#[test]
fn only_what_was_built_on_stays_wherever_a_kill_falls() {
    for rounds in 0..12 {
        let mut network = built_on();
        network.meet_and_kill(OWNER, FRIEND, rounds);
        assert!(network.devices[FRIEND].letters().contains('f'), "after {rounds} rounds");
        assert_eq!(healed(&mut network, &[OWNER, FRIEND]).letters(), "pf");
    }
}

#[test]
fn a_reader_hands_over_what_it_cannot_copy() {
    let mut network = built_on();
    network.meet(FRIEND, SERVER);
    // The server drops the phone's entries before it meets any writer.
    let archive = network.devices[OWNER].replica.base_mut().clone();
    network.devices[SERVER].import(archive);
    network.devices[SERVER].restart(false);
    let mut late = healed(&mut network, &[OWNER, SERVER]);
    assert_eq!((late.letters().as_str(), late.copies()), ("pf", 1));
}

#[test]
fn an_archive_from_before_the_removal_restores_what_was_built_on() {
    let mut network = built_on();
    let archive = network.devices[FRIEND].replica.base_mut().clone();
    network.devices[OWNER].import(archive);
    assert_eq!(network.devices[OWNER].letters(), "pf");
}

#[test]
fn a_copy_is_copied_again_when_its_carrier_is_removed() {
    let mut network = built_on();
    let archive = network.devices[OWNER].replica.base_mut().clone();
    network.devices[FRIEND].import(archive);
    network.meet(FRIEND, ADMIN);
    network.devices[ADMIN].write('a');
    network.change(OWNER, FRIEND, Change::Remove);
    assert_eq!(healed(&mut network, &[OWNER, ADMIN]).letters(), "pfa");
}

#[test]
fn replicas_agree_when_the_removed_author_forked() {
    // Each of the two devices builds on its own branch. The owner's removal preserves its branch.
    for other in [ADMIN, OWNER] {
        for letters in [['p', 'q'], ['q', 'p']] {
            let mut network = Network::new();
            network.devices[PHONE].write('0');
            let backup = network.devices[PHONE].replica.clone();
            for (device, letter) in [FRIEND, other].into_iter().zip(letters) {
                let mut phone = Device::of(PHONE, backup.clone());
                phone.slot = 1;
                phone.write(letter);
                network.devices[device].import(phone.replica.base_mut().clone());
                network.devices[device].write(letter.to_ascii_uppercase());
            }
            network.change(OWNER, PHONE, Change::Remove);
            let archive = network.devices[OWNER].replica.base_mut().clone();
            network.devices[FRIEND].import(archive.clone());
            network.devices[ADMIN].import(archive);
            let text = healed(&mut network, &[OWNER, FRIEND, ADMIN]).letters();
            assert!(text == "0pP" || text == "0qQ", "{text}");
            assert!(other != OWNER || text.contains(letters[1]), "{text}");
        }
    }
}

#[test]
fn what_a_member_overwrote_or_deleted_does_not_return() {
    let put = |value: &[u8]| Action::Put(value.to_vec());
    let cases = [
        (Kind::Map, put(b"old"), Action::Remove),
        (Kind::Map, put(b"old"), put(b"new")),
        (Kind::Register, put(b"old"), put(b"new")),
        (Kind::Set, put(b""), Action::Remove),
        (Kind::Counter, Action::Add(5), Action::Reset),
    ];
    for (kind, earlier, last) in cases {
        for first in [OWNER, PHONE, FRIEND] {
            let collection = Collection::new(kind, "any");
            let mut network = Network::new();
            network.devices[first].edit(collection, earlier.clone());
            network.heal(&[FRIEND, PHONE]);
            network.devices[PHONE].edit(collection, earlier.clone());
            network.meet(PHONE, FRIEND);
            network.devices[FRIEND].edit(collection, last.clone());
            let expected = network.devices[FRIEND].live(collection);
            network.change(OWNER, PHONE, Change::Remove);
            let late = healed(&mut network, &[OWNER, FRIEND]);
            assert_eq!(late.live(collection), expected, "{kind:?}, first written by {first}");
        }
    }
}

#[test]
fn a_removed_admins_grantee_has_its_edits_back_with_a_new_grant() {
    for (is_removed_too, is_restored) in BOTH_FLAGS {
        let mut network = Network::new();
        network.admit_guest();
        network.devices[GUEST].write('g');
        network.devices[GUEST].edit(map(), Action::Put(vec![1]));
        network.devices[GUEST].edit(counter(), Action::Add(1));
        network.change(OWNER, ADMIN, Change::Remove);
        network.meet(OWNER, GUEST);
        assert_eq!(network.devices[OWNER].letters(), "");
        network.change(OWNER, GUEST, Change::Grant(Role::Writer));
        if is_removed_too {
            network.change(OWNER, GUEST, Change::Remove);
            network.change(OWNER, GUEST, Change::Grant(Role::Writer));
        }
        if is_restored {
            network.devices[GUEST].mark_restored();
        }
        network.meet(OWNER, GUEST);
        network.devices[GUEST].restart(true);
        let mut late = healed(&mut network, &[OWNER, GUEST]);
        let expected = if is_removed_too { (0, 0, 0) } else { (1, 1, 1) };
        assert_eq!((late.letters().len(), late.values().len(), late.total()), expected);
    }
}

#[test]
fn a_member_that_a_removed_admin_removed_keeps_its_edits() {
    let mut network = Network::new();
    network.devices[PHONE].write('p');
    network.meet(PHONE, FRIEND);
    network.devices[FRIEND].write('f');
    network.devices[PHONE].write('x');
    network.change(ADMIN, PHONE, Change::Remove);
    network.change(ADMIN, PHONE, Change::Grant(Role::Writer));
    network.meet(ADMIN, FRIEND);
    network.meet(FRIEND, PHONE);
    assert_eq!(network.devices[PHONE].letters(), "pf");
    network.devices[PHONE].close();
    network.devices[PHONE].write('y');
    network.change(OWNER, ADMIN, Change::Remove);
    let text = healed(&mut network, &[OWNER, FRIEND, PHONE]).letters();
    assert!(text == "pfyx" || text == "pxfy", "{text}");
}

#[test]
fn a_lapsed_removal_restores_the_entries_of_an_absent_member() {
    let mut network = Network::new();
    network.devices[FRIEND].edit(counter(), Action::Add(1));
    network.meet(FRIEND, PHONE);
    // This entry cites the friend's, so the owner can't take it alone.
    network.devices[PHONE].edit(counter(), Action::Add(2));
    network.devices[PHONE].mark_restored();
    network.change(ADMIN, FRIEND, Change::Remove);
    network.meet(ADMIN, PHONE);
    assert_eq!(network.devices[PHONE].total(), 2);
    network.devices[PHONE].restart(false);
    network.change(OWNER, ADMIN, Change::Remove);
    assert_eq!(healed(&mut network, &[OWNER, PHONE]).total(), 3);
}

#[test]
fn a_document_is_whole_when_its_deletion_is_revoked() {
    for deleter in [PHONE, ADMIN] {
        let mut network = built_on();
        let edits = vec![Edit::new(*DELETED, *NOTE.id(), Action::Put(Vec::new())).unwrap()];
        network.devices[deleter].handle(Input::Edit { token: 0, edits });
        network.meet(deleter, FRIEND);
        network.devices[FRIEND].mark_restored();
        for _ in 0..2 {
            let archive = network.devices[OWNER].replica.base_mut().clone();
            network.devices[FRIEND].import(archive);
            network.change(OWNER, deleter, Change::Remove);
        }
        assert_eq!(network.devices[FRIEND].letters(), "pf");
    }
}

#[test]
fn a_restored_grantee_neither_counts_twice_nor_revives_a_deleted_value() {
    let mut network = Network::new();
    network.admit_guest();
    network.devices[GUEST].edit(map(), Action::Put(vec![1]));
    network.devices[GUEST].edit(counter(), Action::Add(1));
    let backup = network.devices[GUEST].replica.clone();
    network.meet(GUEST, FRIEND);
    network.devices[FRIEND].edit(map(), Action::Remove);
    network.meet(GUEST, FRIEND);
    network.change(OWNER, ADMIN, Change::Remove);
    network.change(OWNER, GUEST, Change::Grant(Role::Writer));
    network.meet(OWNER, GUEST);
    network.devices[GUEST].replica = backup;
    network.devices[GUEST].restart(true);
    network.devices[GUEST].mark_restored();
    let late = healed(&mut network, &[OWNER, GUEST]);
    assert_eq!((late.values().len(), late.total()), (0, 1));
}

#[test]
fn an_edit_takes_along_what_was_written_with_the_clock_ahead() {
    let next_year = Wall::from_millis(WALL.as_millis() + 365 * 86_400_000);
    let mut network = Network::new();
    let phone = &mut network.devices[PHONE];
    phone.handle(Input::Wall(next_year));
    phone.write('a');
    for letter in ['b', 'c'] {
        phone.restart(false);
        phone.write(letter);
    }
    network.meet(PHONE, OWNER);
    assert_eq!(network.devices[OWNER].letters(), "abc");
    assert_eq!(network.devices[OWNER].copies(), 1);
    for device in [OWNER, PHONE] {
        network.devices[device].handle(Input::Wall(next_year));
    }
    network.heal(&[OWNER, PHONE]);
    assert_eq!(network.devices[OWNER].letters(), "abc");
}

/// Gives a device the entries of another, which learns nothing in return.
fn tell(network: &mut Network, from: usize, to: usize) {
    let archive = network.devices[from].replica.base_mut().clone();
    network.devices[to].import(archive);
    network.rest();
}

#[test]
fn an_absent_members_deletion_holds_in_any_order_of_arrival() {
    let orders = [[FRIEND, OWNER, PHONE], [PHONE, OWNER, FRIEND], [OWNER, PHONE, FRIEND]];
    for (holder, order) in [SERVER, ADMIN].into_iter().flat_map(|to| orders.map(|of| (to, of))) {
        let mut network = Network::new();
        network.devices[OWNER].edit(map(), Action::Put(vec![1]));
        tell(&mut network, OWNER, PHONE);
        // Only the first of these entries names the owner's value.
        network.devices[PHONE].edit(map(), Action::Put(vec![2]));
        network.devices[PHONE].edit(counter(), Action::Add(1));
        network.devices[PHONE].edit(map(), Action::Put(vec![3]));
        tell(&mut network, PHONE, FRIEND);
        network.devices[FRIEND].edit(map(), Action::Remove);
        network.change(OWNER, PHONE, Change::Remove);
        for from in order {
            tell(&mut network, from, holder);
            network.devices[holder].restart(false);
        }
        let late = healed(&mut network, &[OWNER, holder]);
        assert_eq!((late.values().len(), late.total()), (0, 0), "{holder} hears {order:?}");
    }
}

#[test]
fn a_removed_member_deletes_nothing_by_signing_another_past() {
    let mut network = Network::new();
    network.devices[PHONE].edit(counter(), Action::Add(1));
    let backup = network.devices[PHONE].replica.clone();
    for value in [1, 2] {
        network.devices[PHONE].edit(map(), Action::Put(vec![value]));
    }
    tell(&mut network, PHONE, FRIEND);
    network.devices[FRIEND].edit(map(), Action::Remove);
    network.devices[OWNER].edit(map(), Action::Put(vec![3]));
    network.devices[PHONE].replica = backup;
    tell(&mut network, OWNER, PHONE);
    network.devices[PHONE].edit(map(), Action::Remove);
    network.change(OWNER, PHONE, Change::Remove);
    network.meet(OWNER, FRIEND);
    tell(&mut network, PHONE, FRIEND);
    assert_eq!(healed(&mut network, &[OWNER, FRIEND]).values(), [3].into());
}

/// Returns the guest's put of `[1]` as a reissued feed has it, under the guest's new grant.
fn reissued_put(network: &Network) -> Record {
    let guest = &network.devices[GUEST].replica;
    let old = guest.own().unwrap();
    let tip = guest.rows()[&old].tips()[0];
    let original = EntryId { feed: old, number: tip.number, hash: tip.hash }.dot(0);
    let mut draft = Draft::new();
    let op = Op::new(*b"", [original], map::Change::Put(vec![1])).unwrap();
    draft.op(map(), op.encode()).unwrap();
    let grant = network.devices[OWNER].replica.access().grants(&old.author).next().unwrap().entry;
    let feed = FeedId { incarnation: old.incarnation + 1, ..old };
    let place = Place::first(genesis().space_id(), feed, Authority::Grant(grant));
    let entry = draft.sign(&KEYS[GUEST], place, WALL).unwrap();
    Record::Entry { header: entry.header().encode(), payload: entry.payload().as_bytes().to_vec() }
}

#[test]
fn a_reissued_value_yields_to_a_write_that_its_author_never_sees() {
    for action in [Action::Remove, Action::Put(vec![2])] {
        let mut network = Network::new();
        network.admit_guest();
        network.devices[GUEST].edit(map(), Action::Put(vec![1]));
        network.meet(GUEST, FRIEND);
        network.devices[FRIEND].edit(map(), action);
        let expected = network.devices[FRIEND].values();
        network.change(OWNER, ADMIN, Change::Remove);
        network.change(OWNER, GUEST, Change::Grant(Role::Writer));
        let records = vec![reissued_put(&network)];
        network.devices[OWNER].handle(Input::Offer { token: 0, records });
        assert_eq!(network.devices[OWNER].values(), [1].into());
        network.devices[FRIEND].mark_restored();
        assert_eq!(healed(&mut network, &[OWNER, FRIEND]).values(), expected);
        let Ok(dead) = compact::find(network.devices[OWNER].replica.store(), |_, _| {});
        assert!(dead.runs.keys().any(|feed| feed.author == KEYS[GUEST].public()));
    }
}
