//! Rule 9: comparisons, and tags.

use super::*;

fn roster(n: u8, members: impl IntoIterator<Item = u8>) -> Roster {
    let new = |n| Roster::new(Config::default(), mesh(), key(n), INCARNATION, profile(n), 7);
    let mut roster = new(n).with_max_connected(0);
    for member in members {
        let card = Update::Card(new(member).card);
        roster.handle(Time::ZERO, Input::Message { from: peer(member), message: hello([card]) });
    }
    roster.updates = Updates::default();
    roster.outputs.clear();
    roster
}

/// Two connected rosters.
struct Pair {
    rosters: [Roster; 2],
    now: Time,
    /// The updates that each has received, and its outputs about tags and refutations.
    updates: [Vec<Update>; 2],
    reports: [Vec<Output>; 2],
    /// The number of updates that each has sent to third nodes.
    told_to_others: [usize; 2],
}

impl Pair {
    fn connect(mut rosters: [Roster; 2]) -> Self {
        for side in [0, 1] {
            let peer = rosters[1 - side].me();
            rosters[side].handle(Time::ZERO, Input::Connected { peer });
        }
        Self {
            rosters,
            now: Time::ZERO,
            updates: Default::default(),
            reports: Default::default(),
            told_to_others: [0; 2],
        }
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds * 20 {
            self.now = self.now + Duration::from_millis(50);
            for side in [0, 1] {
                self.rosters[side].handle(self.now, Input::Timeout);
                self.deliver(side);
            }
        }
    }

    fn deliver(&mut self, side: usize) {
        let from = self.rosters[side].me();
        let other = self.rosters[1 - side].me();
        while let Some(output) = self.rosters[side].poll_output() {
            let input = match output {
                Output::Send { to, message } if to == other => Input::Message { from, message },
                Output::Exchange { to, exchange } if to == other => {
                    let bytes = wire::to_cbor(&exchange);
                    assert!(bytes.len() < crate::link::proto::MAX_FRAME);
                    self.updates[1 - side].extend(exchange.updates);
                    Input::Exchange { from, exchange: wire::from_cbor(&bytes).unwrap() }
                }
                Output::Exchange { exchange, .. } => {
                    self.told_to_others[side] += exchange.updates.len();
                    continue;
                }
                Output::Tags { .. } | Output::Refuted => {
                    self.reports[side].push(output);
                    continue;
                }
                _ => continue,
            };
            self.rosters[1 - side].handle(self.now, input);
        }
    }
}

#[test]
fn a_newcomer_gets_each_card_once_and_then_all_is_quiet() {
    let mut pair = Pair::connect([roster(1, 3..=250), roster(2, [])]);
    pair.pass(60);
    assert_eq!(pair.rosters.each_ref().map(|roster| roster.members.len()), [249, 249]);
    assert!(pair.updates[1].len() <= 252 && pair.updates[0].len() <= 2);
}

#[test]
fn lost_news_is_fetched_with_few_other_cards() {
    let mut pair = Pair::connect([roster(1, 2..100), roster(2, (1..100).filter(|n| *n != 2))]);
    pair.pass(5);
    pair.rosters[1].members.remove(&peer(50));
    pair.pass(10);
    assert!(pair.rosters[1].members.contains_key(&peer(50)));
    assert!(pair.updates[1].len() < 10);
}

#[test]
fn lost_news_is_fetched_by_a_node_that_is_sent_no_digest() {
    let mut pair = Pair::connect([roster(1, 2..100), roster(2, (1..100).filter(|n| *n != 2))]);
    pair.pass(5);
    pair.rosters[0].comparisons.next_digest = Time::MAX;
    pair.rosters[1].members.remove(&peer(50));
    pair.pass(10);
    assert!(pair.rosters[1].members.contains_key(&peer(50)));
}

#[test]
fn a_tombstone_goes_to_a_peer_that_lists_the_member_as_a_suspicion_or_a_leave_message() {
    let mut rosters = [roster(1, [2]), roster(2, [1, 3, 4])];
    rosters[0].add_tombstone(peer(3), (INCARNATION, 1), None);
    rosters[0].add_tombstone(peer(4), (INCARNATION, 2), Some(leave_message(4, 2)));
    let mut pair = Pair::connect(rosters);
    pair.pass(2);
    assert!(pair.rosters[1].members[&peer(3)].reported.is_some());
    assert!(!pair.rosters[1].members.contains_key(&peer(4)));
    assert_eq!(pair.rosters[0].members.len(), 1);
}

#[test]
fn tags_arrive_however_many_and_a_refutation_does_not_repeat_them() {
    let mut pair = Pair::connect([roster(1, []), roster(2, [])]);
    for count in [1, 0, 3, MAX_TAGS as u32] {
        pair.rosters[0].advertise(pair.now, &(0..count).collect());
        pair.pass(1);
        let tags = (0..count).collect();
        assert_eq!(pair.reports[1].pop(), Some(Output::Tags { peer: peer(1), tags }));
    }
    let suspicion = Update::suspect(peer(1), pair.rosters[0].card.version());
    pair.rosters[0].handle(pair.now, Input::Message { from: peer(2), message: hello([suspicion]) });
    pair.pass(20);
    assert_eq!(pair.reports, [vec![Output::Refuted], vec![]]);
    assert!(pair.rosters[1].members[&peer(1)].has_tags);
}

#[test]
fn a_newcomer_does_not_pass_on_its_first_roster() {
    let mut pair = Pair::connect([roster(1, 3..=50), roster(2, [3])]);
    pair.rosters[1].handle(pair.now, Input::Connected { peer: peer(3) });
    pair.pass(2);
    assert_eq!(pair.rosters[1].members.len(), 49);
    assert!(pair.told_to_others[1] < 5, "{}", pair.told_to_others[1]);
}

#[test]
fn a_newcomer_is_patient_with_its_seed_until_it_has_a_roster() {
    for is_answered in [false, true] {
        let mut pair = Pair::connect([roster(1, []), roster(2, [])]);
        pair.deliver(0);
        if is_answered {
            pair.pass(1);
        }
        let Pair { rosters: [_, roster], now, .. } = pair;
        let mut newcomer = Fixture { roster, now, ..Fixture::new(Config::default()) };
        newcomer.pass_ms(60_000);
        assert_eq!(newcomer.knows(1), !is_answered);
        newcomer.pass_ms(60_000);
        assert!(!newcomer.knows(1));
    }
}

#[test]
fn a_ping_that_is_lost_with_its_connection_causes_no_suspicion() {
    let mut fixture = Fixture::new(Config::default());
    fixture.roster = roster(1, [2, 3]);
    fixture.handle(Input::Connected { peer: peer(2) });
    fixture.handle(Input::Timeout);
    assert_eq!(fixture.pings.len(), 1);
    fixture.handle(Input::Disconnected { peer: peer(2) });
    fixture.pass_ms(5000);
    assert!(!fixture.suspects(2));
}

#[test]
fn tags_that_the_card_does_not_name_are_ignored() {
    let mut owner = roster(2, []);
    owner.advertise(Time::ZERO, &[7].into());
    let mut roster = roster(1, []);
    let updates = vec![Update::Card(owner.card)];
    let tags = vec![((*peer(2).as_bytes()).into(), vec![0, 0, 0, 8].into())];
    roster.on_exchange(peer(2), Exchange { updates, tags, ..Exchange::default() });
    assert!(!roster.members[&peer(2)].has_tags);
}

#[test]
fn a_peer_whose_card_is_refused_is_not_asked_for_it_again_and_again() {
    let refusing = roster(1, []).with_verifier(|_, _| Err(CardError::TooLarge));
    let mut pair = Pair::connect([refusing, roster(2, [])]);
    pair.pass(20);
    // It is asked once a second, and its probes are answered as a stranger's.
    assert!(pair.updates[0].len() <= 2 * 20, "{}", pair.updates[0].len());
}
