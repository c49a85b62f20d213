//! Histories in which encrypted groups are known to go wrong.

use aether_crdt::proto::{
    archive::{Export, Record},
    entry::{ContentKey, Draft, Grounds, KEY_RECORDS, Place, SEALED},
    map::{Edit, MAX_VALUE},
    replica::Warning,
};

use super::{super::device::WALL, *};

/// Returns a network in which all have read a first secret of the phone's.
fn network() -> Network {
    SETTING.set(Setting::Kept);
    let mut network = Network::new();
    assert!(network.devices[PHONE].put_secret(0));
    visit_keeper(&mut network, &[PHONE, OWNER, ADMIN, FRIEND]);
    network
}

fn visit_keeper(network: &mut Network, devices: &[usize]) {
    devices.iter().for_each(|device| network.meet(*device, SERVER));
}

fn opens(network: &Network, device: usize, number: u8) -> bool {
    let mut eavesdropper = Eavesdropper::default();
    eavesdropper.listen(network);
    contains(&eavesdropper.opens_as(device), &secret(number))
}

/// Has the phone learn of a removal and write, and checks what the removed device opens.
fn assert_shut_out(network: &mut Network, device: usize) {
    visit_keeper(network, &[OWNER, PHONE]);
    assert!(network.devices[PHONE].put_secret(1));
    visit_keeper(network, &[PHONE, OWNER, device]);
    assert!(network.devices[OWNER].reads(1));
    assert!(opens(network, device, 0) && !opens(network, device, 1));
}

/// Writes operations that an honest device wouldn't.
fn forge(device: &mut Device, collection: Collection, ops: impl IntoIterator<Item = Vec<u8>>) {
    let mut draft = Draft::new();
    for op in ops {
        draft.op(collection, op).unwrap();
    }
    assert!(device.handle(Input::Write { token: 0, draft, cites: Vec::new() }));
}

fn offer(device: &mut Device, entries: &[Entry]) {
    let record = |entry: &Entry| Record::Entry {
        header: entry.header().encode(),
        payload: entry.payload().as_bytes().to_vec(),
    };
    device.handle(Input::Offer { token: 0, records: entries.iter().map(record).collect() });
}

fn last_key(device: &Device) -> ContentKey {
    let id = device.entries().iter().rev().find_map(Entry::key_id);
    device.replica.store().keys(None).map(Result::unwrap).find(|key| Some(key.id()) == id).unwrap()
}

#[test]
fn neither_a_keeper_nor_a_members_archive_has_a_plaintext() {
    let mut network = network();
    assert!(network.devices[FRIEND].reads(0) && !opens(&network, SERVER, 0));
    let disk = network.devices[FRIEND].replica.base_mut().clone();
    assert!(disk.values().any(|value| contains(value, SECRET)));
    let archive: Vec<u8> =
        Export::begin(&genesis(), disk).unwrap().flat_map(Result::unwrap).collect();
    assert!(!contains(&archive, SECRET));
}

#[test]
fn a_grant_brings_the_keys_in_the_same_commit() {
    let mut network = network();
    let change = Change::Grant(Role::Reader);
    network.devices[ADMIN].handle(Input::Change { token: 0, member: KEYS[GUEST].public(), change });
    assert!(opens(&network, GUEST, 0));
}

#[test]
fn a_member_added_during_a_rotation_gets_the_new_key() {
    let mut network = network();
    network.change(OWNER, FRIEND, Change::Remove);
    assert!(network.devices[OWNER].put_secret(1));
    network.change(ADMIN, GUEST, Change::Grant(Role::Reader));
    visit_keeper(&mut network, &[ADMIN, GUEST]);
    let entries = network.devices[OWNER].entries();
    offer(&mut network.devices[SERVER], &entries);
    visit_keeper(&mut network, &[GUEST]);
    let guest = &network.devices[GUEST];
    assert!(matches!(guest.replica.problems(guest.now)[..], [Warning::Locked { entries: 1, .. }]));
    visit_keeper(&mut network, &[PHONE, PHONE, GUEST]);
    assert!(network.devices[GUEST].reads(0) && network.devices[GUEST].reads(1));
}

#[test]
fn neither_of_two_concurrent_removals_escapes_the_rotation() {
    let mut network = network();
    for (admin, member) in [(OWNER, PHONE), (ADMIN, FRIEND)] {
        network.change(admin, member, Change::Remove);
        assert!(network.devices[admin].put_secret(1));
    }
    network.meet(OWNER, ADMIN);
    assert!(network.devices[OWNER].put_secret(2) && network.devices[ADMIN].put_secret(2));
    assert!(!opens(&network, PHONE, 2) && !opens(&network, FRIEND, 2));
}

#[test]
fn keys_change_when_an_admin_goes_and_its_unseen_grants_get_none() {
    let mut network = network();
    network.change(ADMIN, GUEST, Change::Grant(Role::Writer));
    network.meet(ADMIN, PHONE);
    network.change(OWNER, ADMIN, Change::Remove);
    assert_shut_out(&mut network, ADMIN);
    assert!(opens(&network, GUEST, 0) && !opens(&network, GUEST, 1));
}

#[test]
fn keys_change_when_a_member_becomes_a_keeper() {
    let mut network = network();
    assert!(!network.devices[OWNER].grant_keeper(FRIEND));
    network.change(OWNER, FRIEND, Change::Remove);
    assert!(network.devices[OWNER].grant_keeper(FRIEND));
    assert_shut_out(&mut network, FRIEND);
    assert_eq!(network.devices[FRIEND].replica.store().locked(), 1);
}

#[test]
fn nothing_is_written_under_the_old_key_not_even_the_new_one() {
    let mut network = network();
    let old = last_key(&network.devices[PHONE]);
    network.change(OWNER, FRIEND, Change::Remove);
    assert_shut_out(&mut network, FRIEND);
    let entries = network.devices[PHONE].entries();
    assert_eq!(entries.iter().filter_map(|entry| entry.open(&old)).count(), 1);
}

#[test]
fn a_rotation_that_a_crash_interrupts_is_resumed() {
    for rounds in 0..6 {
        let mut network = network();
        network.change(OWNER, FRIEND, Change::Remove);
        network.meet_and_kill(OWNER, PHONE, rounds);
        assert_shut_out(&mut network, FRIEND);
    }
}

#[test]
fn a_replayed_record_doesnt_make_a_lagging_member_pass_the_key_on() {
    let mut network = network();
    network.change(OWNER, FRIEND, Change::Remove);
    assert!(network.devices[OWNER].put_secret(1));
    let mut entries = network.devices[OWNER].entries();
    for entry in entries.split_off(entries.len() - 2) {
        let ops = entry.payload().ops().map(|(_, op)| op.to_vec());
        forge(&mut network.devices[FRIEND], *entry.payload().groups()[0].collection(), ops);
    }
    network.meet(FRIEND, PHONE);
    assert_eq!(network.devices[PHONE].replica.store().keys(None).count(), 1);
    assert!(!opens(&network, FRIEND, 1));
    network.meet(OWNER, PHONE);
    assert!(network.devices[PHONE].reads(1));
}

#[test]
fn a_member_that_knows_a_fork_but_not_the_removal_above_it_reads_and_passes_nothing_on() {
    let mut network = network();
    assert!(network.devices[ADMIN].put_secret(2));
    let earlier = snapshot(&mut network, ADMIN);
    assert!(network.devices[ADMIN].put_secret(3));
    network.meet(ADMIN, PHONE);
    roll_back(&mut network, ADMIN, earlier);
    assert!(network.devices[ADMIN].put_secret(4));
    let fork = network.devices[ADMIN].entries();
    offer(&mut network.devices[PHONE], &fork);

    network.change(ADMIN, FRIEND, Change::Remove);
    network.meet(ADMIN, OWNER);
    assert!(network.devices[OWNER].put_secret(1));
    let mut entries = network.devices[OWNER].entries();
    entries.retain(|entry| entry.header().author() == KEYS[OWNER].public());
    offer(&mut network.devices[PHONE], &entries);
    network.meet(FRIEND, PHONE);
    assert!(network.devices[PHONE].reads(1));
    assert!(!opens(&network, FRIEND, 1));
}

#[test]
fn a_grant_by_an_admin_whose_removal_is_pending_gets_no_key() {
    let mut network = network();
    assert!(network.devices[ADMIN].put_secret(2));
    let thief = snapshot(&mut network, ADMIN);
    assert!(network.devices[ADMIN].put_secret(3));
    network.meet(ADMIN, OWNER);
    network.change(OWNER, ADMIN, Change::Remove);
    roll_back(&mut network, ADMIN, thief);
    network.change(ADMIN, GUEST, Change::Grant(Role::Reader));
    network.meet(ADMIN, PHONE);
    let removal = network.devices[OWNER].entries().pop().unwrap();
    let phone = &mut network.devices[PHONE];
    offer(phone, &[removal]);
    assert_eq!(phone.replica.access().role_of(&KEYS[GUEST].public()), Some(Role::Reader));
    assert!(phone.put_secret(1));
    network.rest();
    assert!(!opens(&network, GUEST, 1) && !opens(&network, ADMIN, 1));
}

#[test]
fn a_false_record_doesnt_keep_a_key_from_a_newcomer() {
    let mut network = network();
    let key = last_key(&network.devices[FRIEND]);
    let record = key.record_for(&genesis().space_id(), KEYS[GUEST].public()).unwrap().encode();
    let damaged = (0..record.len()).step_by(7).flat_map(|at| {
        let mut changed = record.clone();
        changed[at] ^= 1;
        [changed, record[..at].to_vec()]
    });
    let ops = [Grounds::default().encode()].into_iter().chain(damaged);
    forge(&mut network.devices[FRIEND], KEY_RECORDS, ops);
    visit_keeper(&mut network, &[FRIEND, OWNER]);
    network.change(OWNER, GUEST, Change::Grant(Role::Reader));
    visit_keeper(&mut network, &[OWNER, GUEST]);
    assert!(network.devices[GUEST].reads(0));
}

#[test]
fn a_hostile_ciphertext_costs_only_its_entry() {
    let mut network = network();
    let phone = &mut network.devices[PHONE];
    let key = last_key(phone);
    let first = phone.entries().pop().unwrap();
    let valid = first.plain().as_bytes();
    let invalid_change = [&[9; 16][..], &[1, 0, 0, 0, 1, 0, 0, 0, 3, 1, 0, 9]].concat();
    let plaintexts = [&[][..], b"no payload", &invalid_change, first.payload().as_bytes()];
    let damages: [fn(&mut Vec<u8>); 5] =
        [Vec::clear, |op| op.truncate(60), |op| op[0] = 7, |op| op[5] ^= 1, |op| op[60] ^= 1];
    let cases = plaintexts.map(|plain| (plain, None)).into_iter();
    let cases = cases.chain(damages.map(|damage| (valid, Some(damage))));
    for (number, (plain, damage)) in (first.header().number() + 1..).zip(cases) {
        let mut op = key.encrypt(&genesis().space_id(), &first.header().feed(), number, plain);
        damage.into_iter().for_each(|damage| damage(&mut op));
        forge(phone, SEALED, [op]);
    }
    assert!(phone.put_secret(1));
    visit_keeper(&mut network, &[PHONE, OWNER]);
    network.change(OWNER, GUEST, Change::Grant(Role::Reader));
    visit_keeper(&mut network, &[OWNER, GUEST]);
    for device in [OWNER, GUEST].map(|device| &network.devices[device]) {
        assert!(device.reads(0) && device.reads(1));
        let entries = device.entries();
        assert_eq!(entries.iter().flat_map(|entry| entry.plain().ops()).count(), 2);
    }
}

#[test]
fn a_keeper_takes_no_plaintext() {
    let mut network = network();
    let entries = network.devices[PHONE].entries();
    let authority = entries.iter().rev().find_map(|entry| entry.header().authority()).unwrap();
    let place = Place::after(entries.last().unwrap().header(), authority).unwrap();
    let mut draft = Draft::new();
    draft.op(drawer(1), secret(1)).unwrap();
    let keeper = &mut network.devices[SERVER];
    for (draft, added) in [(draft, 0), (Draft::new(), 1)] {
        offer(keeper, &[draft.sign(&KEYS[PHONE], place.clone(), WALL).unwrap()]);
        assert_eq!(keeper.entries().len(), entries.len() + added);
    }
}

#[test]
fn a_full_keeper_takes_removals_and_a_compaction_makes_room() {
    let mut network = network();
    network.devices[SERVER].replica.set_keeper_quota(20_000);
    assert!(network.devices[OWNER].edit(drawer(1), Action::Put(vec![0; 20_000])));
    assert!(network.devices[OWNER].put_secret(1));
    network.change(OWNER, FRIEND, Change::Remove);
    visit_keeper(&mut network, &[OWNER, PHONE]);
    assert!(!network.devices[PHONE].reads(1));
    assert_eq!(network.devices[PHONE].replica.access().role_of(&KEYS[FRIEND].public()), None);
    assert_eq!(network.devices[OWNER].compact(), 1);
    visit_keeper(&mut network, &[OWNER, OWNER, PHONE]);
    assert!(network.devices[PHONE].reads(1));
}

#[test]
fn edits_that_fill_an_entry_are_split_to_leave_room_for_encryption() {
    let mut network = network();
    let put = |key: u16, len| Edit::new(drawer(1), key.to_be_bytes(), Action::Put(vec![7; len]));
    let edits = (0..1000).map(|key| put(key, if key == 0 { MAX_VALUE } else { 8 }).unwrap());
    let phone = &mut network.devices[PHONE];
    assert!(phone.handle(Input::Edit { token: 0, edits: edits.collect() }));
    assert_eq!(map::scan(&drawer(1), map::Keys::All, phone.replica.store().rows()).count(), 1000);
}
