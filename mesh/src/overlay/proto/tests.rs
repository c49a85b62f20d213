use super::*;

const ME: u16 = 1000;
const SECOND: Duration = Duration::from_secs(1);

fn key(peer: u16) -> PublicKey {
    let mut bytes = [0; 32];
    bytes[..2].copy_from_slice(&peer.to_be_bytes());
    PublicKey::from_bytes(bytes)
}

fn subject(number: u16) -> Subject {
    Subject::new("test", &number.to_be_bytes())
}

/// A planner whose dials end at once. A peer's address is its number.
struct Fixture {
    planner: Planner<u16, u16>,
    now: Time,
    down: BTreeSet<u16>,
    held: BTreeSet<u16>,
    dialed: Vec<u16>,
    reported: Vec<u16>,
}

impl Fixture {
    fn new(members: u16) -> Self {
        Self::with_limit(members, 192)
    }

    fn with_limit(members: u16, max_peers: usize) -> Self {
        let config =
            Config { target: 16, max_peers, max_backoff: SECOND * 60, heal_interval: SECOND * 30 };
        let mut fixture = Self {
            planner: Planner::new(config, ME, key(ME), Time::ZERO, 1),
            now: Time::ZERO,
            down: BTreeSet::new(),
            held: BTreeSet::new(),
            dialed: Vec::new(),
            reported: Vec::new(),
        };
        (0..members).for_each(|peer| fixture.list(peer));
        fixture
    }

    fn list(&mut self, peer: u16) {
        self.planner.contacts_mut().add_address(peer, peer);
        self.planner.on_listed(self.now, peer, key(peer));
    }

    fn share(&mut self, subject: Subject, peers: impl IntoIterator<Item = u16>) {
        for peer in peers {
            self.planner.on_tags(&peer, [subject.tag(&key(peer))].into());
        }
    }

    fn pass(&mut self, seconds: u32) {
        for _ in 0..2 * seconds {
            self.now = self.now + SECOND / 2;
            let plan = self.planner.plan(self.now, |peer| self.held.contains(peer));
            self.reported.extend(plan.unreachable);
            plan.close.into_iter().for_each(|peer| self.planner.on_disconnected(self.now, peer));
            for dial in plan.dials {
                let Dial::Peer(peer, _) = dial else { panic!("{dial:?}") };
                self.dialed.push(peer);
                match self.down.contains(&peer) {
                    true => self.planner.on_dial_failed(self.now, peer),
                    false => self.planner.on_connected(self.now, peer, Some(&peer)),
                }
            }
        }
    }

    fn connected(&self) -> BTreeSet<u16> {
        self.planner.links.keys().copied().collect()
    }

    /// Returns members that aren't connected.
    fn others(&self) -> impl Iterator<Item = u16> + use<> {
        let connected = self.connected();
        (0..).filter(move |peer| !connected.contains(peer))
    }

    fn partners(&self, subject: Subject) -> BTreeSet<u16> {
        self.planner.partners([subject].iter())
    }
}

#[test]
fn a_small_mesh_is_fully_connected_and_a_large_one_is_not() {
    for (members, connections) in [(1, 1..=1), (16, 16..=16), (17, 5..=10), (900, 8..=10)] {
        let mut fixture = Fixture::new(members);
        fixture.pass(600);
        assert!(connections.contains(&fixture.connected().len()), "among {members}");
        assert_eq!(fixture.dialed.len(), fixture.connected().len(), "among {members}");
    }
}

#[test]
fn only_own_connections_are_closed_and_only_while_nothing_holds_them() {
    let mut fixture = Fixture::new(100);
    fixture.pass(5);
    let others: Vec<u16> = fixture.others().take(3).collect();
    fixture.planner.on_connected(fixture.now, others[0], None);
    for peer in &others[1..] {
        fixture.planner.on_connected(fixture.now, *peer, Some(peer));
    }
    fixture.held.insert(others[1]);
    fixture.pass(14);
    assert!(fixture.connected().contains(&others[2]));
    fixture.pass(2);
    let left = others.iter().map(|peer| fixture.connected().contains(peer));
    assert_eq!(Vec::from_iter(left), [true, true, false]);
}

#[test]
fn unreachable_neighbours_are_replaced_and_reported_once() {
    let mut fixture = Fixture::new(100);
    fixture.pass(5);
    let first = fixture.connected();
    fixture.down.clone_from(&first);
    first.iter().for_each(|peer| fixture.planner.on_disconnected(fixture.now, *peer));
    fixture.pass(600);
    assert!(fixture.connected().len() >= 8);
    fixture.reported.sort_unstable();
    assert_eq!(fixture.reported, Vec::from_iter(first.iter().copied()));
    fixture.down.clear();
    fixture.pass(90);
    assert_eq!(fixture.connected(), first);
}

#[test]
fn a_link_stays_until_its_replacement_is_connected() {
    let mut fixture = Fixture::new(20);
    fixture.pass(5);
    let before = fixture.connected();
    (20..900).for_each(|peer| fixture.list(peer));
    for _ in 0..60 {
        fixture.now = fixture.now + SECOND;
        // No dial ever ends.
        assert!(fixture.planner.plan(fixture.now, |_| false).close.is_empty());
    }
    assert_eq!(fixture.connected(), before);
}

#[test]
fn few_participants_are_all_partners_and_many_add_no_connections() {
    let mut fixture = Fixture::new(100);
    fixture.planner.set_interest(subject(0), Some(Interest::participant(4)));
    fixture.pass(5);
    let neighbours = fixture.connected();
    fixture.share(subject(0), 0..16);
    fixture.pass(5);
    assert_eq!(fixture.partners(subject(0)), (0..16).collect());
    fixture.share(subject(0), 0..100);
    fixture.pass(20);
    assert_eq!(fixture.partners(subject(0)).len(), 4);
    assert_eq!(fixture.connected(), neighbours);
    assert!(fixture.partners(subject(1)).is_empty());
}

#[test]
fn an_interest_gets_more_partners_named_ones_and_others_for_idle_ones() {
    let mut fixture = Fixture::new(100);
    fixture.share(subject(0), 0..60);
    let mut partners = |interest| {
        fixture.planner.set_interest(subject(0), Some(interest));
        fixture.pass(20);
        fixture.partners(subject(0))
    };
    let few = partners(Interest::participant(4));
    assert!(partners(Interest::participant(30)).len() >= 30);
    assert_eq!(partners(Interest::participant(usize::MAX)), (0..60).collect());
    let other = (0..).find(|peer| !few.contains(peer)).unwrap();
    let named = partners(Interest { named: [other, 99].into(), ..Interest::participant(4) });
    assert_eq!(&named - &few, [other].into(), "99 is no participant");
    let replaced = partners(Interest { idle: few.clone(), ..Interest::participant(4) });
    assert!((&replaced - &few).len() >= 3);
}

#[test]
fn subjects_take_turns_at_the_limit() {
    let mut fixture = Fixture::with_limit(100, 12);
    for peer in 0..100 {
        fixture.planner.set_interest(subject(peer), Some(Interest::participant(4)));
        fixture.share(subject(peer), [peer]);
    }
    for _ in 0..120 {
        fixture.pass(10);
        assert!(fixture.connected().len() <= 12);
    }
    assert_eq!(BTreeSet::from_iter(fixture.dialed).len(), 100);
}

#[test]
fn a_peer_that_closes_each_connection_at_once_is_dialed_ever_less_often() {
    let mut fixture = Fixture::new(100);
    fixture.pass(5);
    let full = *fixture.connected().first().unwrap();
    for _ in 0..300 {
        fixture.planner.on_disconnected(fixture.now, full);
        fixture.pass(1);
    }
    assert!(fixture.dialed.iter().filter(|peer| **peer == full).count() < 16);
}

#[test]
fn a_large_mesh_dials_strangers_only_to_heal_and_a_new_seed_once() {
    let mut fixture = Fixture::new(100);
    fixture.pass(5);
    fixture.dialed.clear();
    fixture.down = [500, 501].into();
    fixture.planner.contacts_mut().add_address(500, 500);
    fixture.planner.contacts_mut().add_seed((501, Some(501)));
    fixture.planner.contacts_mut().add_seed((7, Some(7)));
    fixture.pass(60);
    assert_eq!(fixture.dialed, [501]);
    let healing = fixture.planner.heal(fixture.now, Vec::new, |_| Vec::new());
    assert_eq!(healing[0], Dial::Peer(501, vec![501]));
    assert_eq!(healing.len(), 2);
}

#[test]
fn a_member_is_lost_only_if_it_went_without_leave_message() {
    let mut fixture = Fixture::new(0);
    assert!(fixture.planner.is_lost(&1), "an earlier run may have known it");
    for is_graceful in [true, false] {
        fixture.list(1);
        assert!(!fixture.planner.is_lost(&1));
        fixture.planner.on_left(1, is_graceful);
        assert_eq!(fixture.planner.is_lost(&1), !is_graceful);
    }
}

#[test]
fn two_nodes_advertise_one_subject_by_different_tags() {
    assert_ne!(subject(0).tag(&key(1)), subject(0).tag(&key(2)));
}
