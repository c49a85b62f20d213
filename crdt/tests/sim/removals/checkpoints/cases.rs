//! One case for each rule of checkpoints.

use std::time::Duration;

use super::*;

/// Returns a team whose friend has set the key 0 to 1, which all have, and then to 2 and so on up
/// to 9, which only the owner has.
fn overwritten(setting: Setting) -> Network {
    let mut network = team(setting);
    network.devices[FRIEND].set(9, 9);
    network.devices[FRIEND].set(0, 1);
    [OWNER, ADMIN, PHONE, SERVER].into_iter().for_each(|device| network.meet(FRIEND, device));
    (2..=9).for_each(|value| network.devices[FRIEND].set(0, value));
    network.meet(FRIEND, OWNER);
    network
}

fn entries_of(device: &Device, author: usize) -> Vec<u64> {
    let own = device.stored().filter(|entry| entry.header().author() == KEYS[author].public());
    own.map(|entry| entry.header().number()).collect()
}

#[test]
fn only_the_first_entry_and_the_live_ones_stay_even_on_a_keeper() {
    for setting in [Setting::Granted, Setting::Kept] {
        let mut network = overwritten(setting);
        network.devices[OWNER].checkpoint();
        let left = entries_of(&network.devices[OWNER], FRIEND);
        assert!(left.len() <= 3 && left.last() >= Some(&10), "{left:?}");
        for device in [SERVER, FRIEND] {
            network.meet(OWNER, device);
            assert_eq!(entries_of(&network.devices[device], FRIEND), left);
        }
        assert_eq!(network.devices[FRIEND].get(0), [9]);
    }
}

#[test]
fn a_key_that_two_have_fought_over_leaves_few_entries() {
    let mut network = team(Setting::Granted);
    for value in 0..10 {
        network.devices[[FRIEND, OWNER][usize::from(value % 2)]].set(0, value);
        network.meet(FRIEND, OWNER);
    }
    network.devices[OWNER].checkpoint();
    assert_eq!(entries_of(&network.devices[OWNER], FRIEND), [1, 5]);
    assert_eq!(network.devices[OWNER].get(0), [9]);
}

#[test]
fn a_value_stays_until_the_next_has_arrived_whenever_a_kill_comes() {
    for rounds in 0..16 {
        let mut network = overwritten(Setting::Granted);
        network.devices[OWNER].checkpoint();
        network.meet_and_kill(OWNER, SERVER, rounds);
        network.devices[SERVER].settle();
        assert!(matches!(network.devices[SERVER].get(0)[..], [1] | [9]), "{rounds} rounds");
        network.meet(OWNER, SERVER);
        assert_eq!(network.devices[SERVER].get(0), [9]);
    }
}

#[test]
fn a_replica_knows_when_it_has_skipped_a_value_and_lacks_the_next() {
    let mut network = overwritten(Setting::Granted);
    network.devices[FRIEND].set(5, 1);
    network.devices[FRIEND].set(6, 1);
    network.meet(FRIEND, OWNER);
    network.devices[OWNER].set(5, 2);
    network.devices[OWNER].checkpoint();
    network.connect(OWNER, SERVER);
    let mut has_lacked = false;
    while network.deliver(OWNER, SERVER) {
        let server = &network.devices[SERVER];
        if server.get(6) == [1] && server.get(5).is_empty() {
            assert!(server.replica.may_lack_replacements());
            has_lacked = true;
        }
    }
    assert!(has_lacked && !network.devices[SERVER].replica.may_lack_replacements());
}

#[test]
fn a_deletion_reaches_a_replica_that_never_gets_its_entry() {
    let mut network = overwritten(Setting::Granted);
    network.devices[OWNER].set(8, 8);
    network.devices[OWNER].apply(&[(0, Action::Remove)]);
    network.devices[OWNER].set(7, 7);
    network.devices[FRIEND].set(6, 6);
    network.meet(FRIEND, OWNER);
    network.devices[OWNER].checkpoint();
    assert_eq!(entries_of(&network.devices[OWNER], OWNER), [1, 3]);
    network.meet(OWNER, SERVER);
    assert_eq!(network.devices[SERVER].get(0), []);
}

#[test]
fn a_writer_that_was_away_for_a_year_loses_nothing() {
    let mut network = overwritten(Setting::Granted);
    network.devices[ADMIN].set(0, 100);
    for _ in 0..3 {
        network.pass(Duration::from_secs(122 * 24 * 3600));
        network.devices[OWNER].checkpoint();
    }
    network.meet(ADMIN, OWNER);
    assert_eq!([ADMIN, OWNER].map(|device| network.devices[device].get(0)), [[9, 100]; 2]);
}

#[test]
fn a_removal_that_pins_a_dropped_entry_takes_effect() {
    let mut network = overwritten(Setting::Granted);
    network.devices[OWNER].checkpoint();
    assert!(network.change(ADMIN, FRIEND, Change::Remove));
    network.heal(&[OWNER, ADMIN, SERVER]);
    network.devices[FRIEND].set(0, 100);
    network.meet(FRIEND, OWNER);
    assert_eq!([OWNER, ADMIN, SERVER].map(|device| network.devices[device].get(0)), [[9]; 3]);
}

#[test]
fn a_rolled_back_author_writes_its_values_deletions_and_edits_again() {
    for setting in [Setting::Granted, Setting::Kept] {
        let mut network = team(setting);
        network.devices[FRIEND].set(1, 1);
        network.devices[FRIEND].write('a');
        let copy = snapshot(&mut network, FRIEND);
        network.devices[FRIEND].write('b');
        (1..=9).for_each(|value| network.devices[FRIEND].set(0, value));
        network.meet(FRIEND, OWNER);
        network.devices[OWNER].checkpoint();

        roll_back(&mut network, FRIEND, copy);
        network.devices[FRIEND].apply(&[(1, Action::Remove)]);
        network.devices[FRIEND].set(2, 2);
        network.devices[FRIEND].write('c');
        for member in network.heal(&[OWNER, FRIEND, PHONE]) {
            let device = &mut network.devices[member];
            assert_eq!([0, 1, 2].map(|key| device.get(key)), [vec![9], vec![], vec![2]]);
            let mut letters: Vec<char> = device.letters().chars().collect();
            letters.sort_unstable();
            assert_eq!(letters, ['a', 'b', 'c']);
        }
    }
}

#[test]
fn only_an_owner_signs_a_checkpoint() {
    let mut network = overwritten(Setting::Granted);
    let admin = &mut network.devices[ADMIN];
    admin.replica.share_ownership(admin.now, KEYS[ADMIN].clone());
    assert!(!admin.sign(admin.select()));
}
