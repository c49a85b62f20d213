//! Devices whose disks are rolled back to a snapshot, unnoticed, and which then fork their feeds.

use aether_crdt::proto::{
    entry::Draft,
    id::Position,
    map::Action,
    replica::{Change, Input},
};

use super::{
    device::{Device, SETTING, Setting, map},
    network::{ADMIN, FRIEND, Network, OWNER, PHONE},
};

/// Returns a copy of a device that goes on with the same feed and actor slots.
pub(super) fn snapshot(network: &mut Network, number: usize) -> Device {
    let device = &mut network.devices[number];
    device.close();
    let mut copy = Device::of(number, device.replica.clone());
    copy.slot = device.slot;
    copy
}

pub(super) fn roll_back(network: &mut Network, number: usize, mut snapshot: Device) {
    snapshot.now = network.devices[number].now;
    network.devices[number] = snapshot;
}

/// Checks that the devices come to agree, and returns the letters of their note, sorted.
fn healed(network: &mut Network, online: &[usize]) -> Vec<char> {
    // A device rescues after a meeting, and a second fork takes a second one.
    network.heal(online);
    network.heal(online);
    let members = network.heal(online);
    let mut late = network.agreed(&members);
    assert!(late.replica.rows().values().any(|row| row.evidence().is_some()), "nothing forked");
    let mut found: Vec<char> = late.letters().chars().collect();
    found.sort_unstable();
    found
}

fn assert_healed(network: &mut Network, online: &[usize], letters: &str) {
    assert_eq!(String::from_iter(healed(network, online)), letters);
}

fn cases() -> u8 {
    std::env::var("AETHER_ROLLBACKS").map_or(6, |cases| cases.parse().unwrap())
}

#[test]
fn both_branches_and_all_that_was_built_on_them_stay_once() {
    for case in 0..cases() {
        SETTING.set(if case % 4 < 2 { Setting::Granted } else { Setting::Private });
        let mut network = Network::new();
        network.devices[PHONE].write('a');
        let copy = snapshot(&mut network, PHONE);
        // The values decide which branch wins.
        network.devices[PHONE].edit(map(), Action::Put(vec![case]));
        network.devices[PHONE].write('b');
        network.meet(PHONE, FRIEND);
        network.devices[FRIEND].write('c');
        network.meet(PHONE, FRIEND);
        network.devices[PHONE].is_upgraded = case % 2 == 1;
        network.devices[PHONE].write('d');
        network.meet(PHONE, FRIEND);
        network.meet(PHONE, OWNER);
        network.devices[FRIEND].write('x');

        roll_back(&mut network, PHONE, copy);
        network.devices[PHONE].edit(map(), Action::Put(vec![255]));
        network.devices[PHONE].write('e');
        network.devices[PHONE].is_upgraded = case % 3 == 1;
        network.devices[PHONE].write('f');
        network.meet(PHONE, ADMIN);
        network.devices[ADMIN].write('y');
        network.meet_and_kill(PHONE, OWNER, usize::from(case % 6) * 3);
        assert_healed(&mut network, &[OWNER, PHONE], "abcdef");
        assert_eq!(network.devices[OWNER].values(), [case, 255].into());

        // Edits on either branch arrive after the rescue.
        if case % 2 == 0 {
            network.devices[PHONE].restart(false);
        }
        network.devices[OWNER].write('g');
        assert_healed(&mut network, &[OWNER, PHONE, FRIEND, ADMIN], "abcdefgxy");
        network.change(OWNER, PHONE, Change::Remove);
        assert_healed(&mut network, &[OWNER, FRIEND, ADMIN], "abcdefgxy");
    }
}

#[test]
fn an_edit_on_one_branch_stays_once_when_its_author_is_removed() {
    // Who has both branches at the removal. If the phone has, it has healed its fork.
    for (case, knows) in (0..cases()).flat_map(|case| [PHONE, OWNER, FRIEND].map(|by| (case, by))) {
        let mut network = Network::new();
        network.devices[PHONE].write('a');
        let copy = snapshot(&mut network, PHONE);
        network.devices[PHONE].write('b');
        network.meet(PHONE, OWNER);
        network.meet(PHONE, FRIEND);
        roll_back(&mut network, PHONE, copy);
        network.devices[PHONE].edit(map(), Action::Put(vec![case]));
        if knows == PHONE {
            assert_healed(&mut network, &[OWNER, PHONE], "ab");
        } else {
            let archive = network.devices[PHONE].replica.base_mut().clone();
            network.devices[knows].import(archive);
            network.rest();
            assert!(network.devices[knows].letters().contains('a'));
        }
        network.change(OWNER, PHONE, Change::Remove);
        assert_healed(&mut network, &[OWNER, FRIEND], "ab");
    }
}

#[test]
fn edits_that_two_forks_lose_return_and_only_a_race_repeats_them() {
    for (case, order) in (0..cases()).flat_map(|case| [(case, 0), (case, 1), (case, 2)]) {
        let mut network = Network::new();
        let pair = [PHONE, FRIEND];
        let copies = pair.map(|device| {
            network.devices[device].edit(map(), Action::Put(vec![case]));
            snapshot(&mut network, device)
        });
        for (device, letter) in pair.into_iter().cycle().zip('a'..='d') {
            network.devices[device].write(letter);
            network.meet(PHONE, FRIEND);
        }
        network.meet(PHONE, OWNER);
        for ((device, copy), letter) in pair.into_iter().zip(copies).zip('e'..='f') {
            roll_back(&mut network, device, copy);
            network.devices[device].write(letter);
        }
        match order {
            // Each learns of both forks at once.
            0 => network.meet(PHONE, FRIEND),
            // The friend learns of its fork along with the phone's rescue.
            1 => drop(healed(&mut network, &[OWNER, PHONE])),
            _ => {}
        }
        let mut letters = healed(&mut network, &[OWNER, PHONE, FRIEND]);
        if order == 2 {
            // Both may have rescued before hearing of the other's rescue.
            letters.dedup();
        }
        assert_eq!(String::from_iter(letters), "abcdef", "case {case}, order {order}");
    }
}

#[test]
fn an_edit_that_arrives_before_its_past_waits_for_it() {
    for case in 0..cases() {
        let mut network = Network::new();
        network.devices[PHONE].edit(map(), Action::Put(vec![case]));
        let copy = snapshot(&mut network, PHONE);
        network.devices[PHONE].write('a');
        network.meet(PHONE, FRIEND);
        network.meet(PHONE, ADMIN);
        network.devices[ADMIN].write('b');
        network.devices[FRIEND].write('c');
        // The relay gets the friend's next edit, but not the admin's that it is built on.
        let mut relay = snapshot(&mut network, FRIEND);
        network.meet(FRIEND, ADMIN);
        network.devices[FRIEND].write('d');
        let store = network.devices[FRIEND].replica.store();
        let Ok((_, local, tip)) = store.order(Position::ZERO).last().unwrap();
        let mut draft = Draft::new();
        for (document, op) in store.entry(local, tip).unwrap().unwrap().payload().ops() {
            draft.op(*document, op.to_vec()).unwrap();
        }
        relay.now = network.devices[FRIEND].now;
        assert!(relay.handle(Input::Write { token: 0, draft, cites: Vec::new() }));
        network.devices[FRIEND] = relay;

        roll_back(&mut network, PHONE, copy);
        network.devices[PHONE].write('e');
        assert_healed(&mut network, &[OWNER, PHONE, FRIEND], "ace");
        assert_healed(&mut network, &[OWNER, PHONE, FRIEND, ADMIN], "abcde");
    }
}
