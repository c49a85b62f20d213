use super::*;

const ME: u32 = 0;
const HOUR: Duration = Duration::from_secs(3600);

type Table = Contacts<u32, u16>;

fn contacts() -> Table {
    Contacts::new(Duration::from_secs(60), ME, 1)
}

/// Returns the dials of a node without members that wants `target` connections.
fn due(contacts: &mut Table, now: Time, target: usize) -> Vec<Dial<u32, u16>> {
    let is_member = |_: &u32| false;
    contacts.due(now, Demand { members: Vec::new(), target, tries_new_seeds: false, is_member })
}

#[test]
fn failed_dials_of_other_components_cause_no_backoff() {
    let mut contacts = contacts();
    contacts.add_address(1, 10);
    for _ in 0..9 {
        contacts.on_dial_failed(Time::ZERO, 1, false);
    }
    assert_eq!(due(&mut contacts, Time::ZERO, 3), [Dial::Peer(1, vec![10])]);
}

#[test]
fn a_site_without_the_internet_keeps_trying_its_seeds_though_it_has_peers_enough() {
    let mut contacts = contacts();
    contacts.on_connected(9, None);
    contacts.add_seed((10, Some(1)));
    assert_eq!(due(&mut contacts, Time::ZERO, 1), []);
    contacts.set_cut_off(true);
    let mut now = Time::ZERO;
    for _ in 0..20 {
        assert_eq!(due(&mut contacts, now, 1), [Dial::Peer(1, vec![10])]);
        contacts.on_dial_failed(now, 1, false);
        now = now + ISOLATED_WAIT;
    }
}

#[test]
fn a_lost_peer_is_dialed_again_without_waiting_for_a_dial_by_the_old_path() {
    let mut contacts = contacts();
    contacts.add_address(1, 10);
    contacts.on_connected(1, None);
    contacts.on_disconnected(Time::ZERO, 1, false);
    assert_eq!(due(&mut contacts, Time::ZERO, 3).len(), 1);
    contacts.abandon_dials();
    assert_eq!(due(&mut contacts, Time::ZERO, 3).len(), 1);
}

#[test]
fn dials_up_to_the_target_and_no_more_at_once_than_allowed() {
    let mut contacts = contacts();
    (1..20).for_each(|peer| assert!(contacts.add_address(peer, 10)));
    let first = due(&mut contacts, Time::ZERO, PARALLEL + 1);
    assert_eq!(first.len(), PARALLEL);
    assert_eq!(due(&mut contacts, Time::ZERO, PARALLEL + 1), []);
    for dial in first {
        let Dial::Peer(peer, _) = dial else { panic!("{dial:?}") };
        contacts.on_connected(peer, None);
    }
    assert_eq!(due(&mut contacts, Time::ZERO, PARALLEL + 1).len(), 1);
}

#[test]
fn a_required_peer_is_dialed_beyond_the_target_and_not_given_up() {
    let mut contacts = contacts();
    contacts.on_connected(9, None);
    contacts.add_address(1, 10);
    contacts.add_address(2, 20);
    assert_eq!(due(&mut contacts, Time::ZERO, 1), [], "the target is reached");
    contacts.set_required([2].into());
    let mut now = Time::ZERO;
    for _ in 0..20 {
        assert_eq!(due(&mut contacts, now, 1), [Dial::Peer(2, vec![20])]);
        contacts.on_dial_failed(now, 2, false);
        now = now + HOUR;
    }
    contacts.set_required(BTreeSet::new());
    assert_eq!(due(&mut contacts, now, 1), []);
}

#[test]
fn failures_wait_longer_each_time_and_news_ends_the_wait() {
    let mut contacts = contacts();
    contacts.on_connected(9, None);
    contacts.add_address(1, 10);
    let mut now = Time::ZERO;
    let mut waits = Vec::new();
    for _ in 0..6 {
        assert_eq!(due(&mut contacts, now, 3).len(), 1);
        contacts.on_dial_failed(now, 1, false);
        waits.push(contacts.known[&1].backoff.until.since(now));
        now = contacts.known[&1].backoff.until;
    }
    assert!(waits[5] > waits[0] * 8, "{waits:?}");
    due(&mut contacts, now, 3);
    contacts.on_dial_failed(now, 1, false);
    assert!(!contacts.add_address(1, 10), "the same address is no news");
    assert_eq!(due(&mut contacts, now, 3), []);
    contacts.add_address(1, 20);
    assert_eq!(due(&mut contacts, now, 3), [Dial::Peer(1, vec![20, 10])]);
}

#[test]
fn one_that_was_connected_is_soon_back_when_nobody_else_is() {
    let mut contacts = contacts();
    contacts.add_address(1, 10);
    contacts.on_connected(1, None);
    contacts.on_disconnected(Time::ZERO, 1, false);
    let mut now = Time::ZERO;
    for _ in 0..10 {
        assert_eq!(due(&mut contacts, now, 3), [Dial::Peer(1, vec![10])]);
        contacts.on_dial_failed(now, 1, false);
        assert_eq!(due(&mut contacts, now, 3), []);
        now = now + ISOLATED_WAIT;
    }
    // It is dialed before a new peer, although the new one has no failures.
    contacts.add_address(2, 20);
    assert_eq!(due(&mut contacts, now, 1), [Dial::Peer(1, vec![10])]);
    contacts.on_dial_failed(now, 1, false);
    // With a peer connected, the full backoff applies.
    contacts.on_connected(2, None);
    now = now + ISOLATED_WAIT;
    assert_eq!(due(&mut contacts, now, 3), []);
    contacts.reset_backoff();
    assert_eq!(due(&mut contacts, now, 3).len(), 1, "the network has changed");
}

#[test]
fn a_deferred_peer_is_dialed_later_whatever_is_heard() {
    let mut contacts = contacts();
    let later = Time::from_millis(3000);
    contacts.defer(1, later);
    contacts.add_address(1, 10);
    assert_eq!(due(&mut contacts, Time::ZERO, 3), []);
    assert_eq!(due(&mut contacts, later, 3), [Dial::Peer(1, vec![10])]);
}

#[test]
fn seeds_without_a_peer_id_are_dialed_until_they_answer() {
    let mut contacts = contacts();
    contacts.add_seed((7, None));
    assert_eq!(due(&mut contacts, Time::ZERO, 3), [Dial::Address(7)]);
    contacts.on_connected(9, None);
    assert_eq!(due(&mut contacts, Time::ZERO + HOUR, 3), [Dial::Address(7)]);
    let later = Time::ZERO + HOUR * 2;
    contacts.on_connected(1, Some(&7));
    assert_eq!(due(&mut contacts, later, 3), []);
    contacts.on_disconnected(later, 1, false);
    assert_eq!(due(&mut contacts, later, 3), [Dial::Address(7)], "the mesh may have split");
}

#[test]
fn a_name_replaces_only_its_own_seeds() {
    let mut contacts = contacts();
    contacts.add_seed((1, None));
    contacts.on_resolved(53, [1, 2, 3].map(|address| (address, None)).into());
    contacts.on_resolved(53, [3, 4].map(|address| (address, None)).into());
    contacts.on_resolved(53, Vec::new());
    assert_eq!(due(&mut contacts, Time::ZERO, 3), [1, 3, 4].map(Dial::Address));
}

#[test]
fn the_table_is_bounded_and_keeps_seeds() {
    let mut contacts = contacts();
    contacts.add_seed((1, Some(1)));
    (2..MAX_CONTACTS as u32 + 100).for_each(|peer| _ = contacts.add_address(peer, 2));
    assert_eq!(contacts.known.len(), MAX_CONTACTS);
    (1..100).for_each(|address| _ = contacts.add_address(1, address));
    assert_eq!(contacts.addresses(&1).len(), MAX_ADDRESSES + 1);
    assert!(contacts.addresses(&1).contains(&1), "the one that it was given with");
}

#[test]
fn the_banned_and_oneself_are_not_dialed() {
    let mut contacts = contacts();
    assert!(!contacts.add_address(ME, 10));
    contacts.add_address(1, 10);
    contacts.ban(1);
    assert_eq!(due(&mut contacts, Time::ZERO, 3), []);
    contacts.unban(&1);
    assert_eq!(due(&mut contacts, Time::ZERO, 3).len(), 1);
}
