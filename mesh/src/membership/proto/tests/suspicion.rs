//! Rules 3 and 4: suspicion and death.

use super::*;

// Rule 3: suspicion.

#[test]
fn a_failed_probe_is_gossiped_and_the_suspect_notified() {
    let mut fixture = Fixture::with_members(Config::default(), 2..6);
    fixture.answering.remove(&peer(5));
    fixture.handle(Input::Disconnected { peer: peer(5) });
    fixture.pass_ms(1500);
    assert!(fixture.suspects(5));
    assert!(fixture.news().contains(&suspect(5, 1)));
    fixture.pings.clear();
    fixture.pass_ms(2500);
    let notified = fixture.pings.iter().find(|(_, to, _)| *to == peer(5));
    let (_, _, updates) = notified.expect("a suspect is probed again, out of turn");
    assert!(updates.contains(&suspect(5, 1)));
}

#[test]
fn a_suspect_is_probed_soon_wherever_its_turn_was() {
    for n in 10..40 {
        let mut fixture = Fixture::with_members(Config::default(), 2..50);
        fixture.answering.remove(&peer(n));
        fixture.pass_ms(500);
        fixture.handle(Input::Disconnected { peer: peer(n) });
        fixture.pass_ms(1500);
        assert!(fixture.suspects(n));
        fixture.pings.clear();
        fixture.pass_ms(2000);
        assert!(fixture.pings.iter().any(|(_, to, _)| *to == peer(n)), "member {n}");
    }
}

#[test]
fn who_was_heard_since_the_probe_is_not_suspected_for_it() {
    let mut fixture = Fixture::with_members(Config::default(), 2..6);
    fixture.answering.remove(&peer(5));
    fixture.handle(Input::Disconnected { peer: peer(5) });
    fixture.pass_ms(1000);
    fixture.says(5, hello([]));
    fixture.pass_ms(500);
    assert!(!fixture.suspects(5));
}

#[test]
fn a_suspect_hears_of_it_however_often_it_was_reported() {
    let mut fixture = Fixture::with_members(Config::default(), 2..6);
    fixture.answering.remove(&peer(5));
    fixture.handle(Input::Disconnected { peer: peer(5) });
    fixture.pass_ms(1500);
    fixture.pings.clear();
    fixture.pass_ms(2000);
    let notified = fixture.pings.iter().find(|(_, to, _)| *to == peer(5)).expect("a probe");
    assert!(notified.2.contains(&suspect(5, 1)));
}

#[test]
fn a_suspect_is_asked_no_favour() {
    let mut fixture = Fixture::with_members(Config::default(), 2..6);
    fixture.answering = [peer(2), peer(3)].into();
    fixture.handle(Input::Disconnected { peer: peer(4) });
    fixture.pass_ms(1500);
    assert!(fixture.suspects(4));
    fixture.ping_requests();
    fixture.handle(Input::Disconnected { peer: peer(5) });
    fixture.pass_ms(500);
    let asked = fixture.ping_requests().into_iter().filter(|(_, target, _)| *target == peer(5));
    let helpers: BTreeSet<PublicKey> = asked.map(|(helper, ..)| helper).collect();
    assert_eq!(helpers, [peer(2), peer(3)].into());
}

#[test]
fn whoever_speaks_is_alive() {
    let mut fixture = Fixture::with_members(Config::default(), 2..6);
    fixture.answering.remove(&peer(5));
    fixture.handle(Input::Disconnected { peer: peer(5) });
    fixture.pass_ms(1500);
    assert!(fixture.suspects(5));
    fixture.says(5, hello([]));
    assert!(!fixture.suspects(5));
}

#[test]
fn an_answer_ends_a_suspicion() {
    let mut fixture = Fixture::with_members(Config::default(), 2..6);
    fixture.answering.remove(&peer(5));
    fixture.handle(Input::Disconnected { peer: peer(5) });
    fixture.pass_ms(1500);
    assert!(fixture.suspects(5));
    fixture.answering.insert(peer(5));
    fixture.pass_ms(3000);
    assert!(!fixture.suspects(5));
    fixture.pass_ms(60_000);
    assert_eq!(fixture.left(), []);
}

#[test]
fn hearsay_alone_suspects_and_removes_nobody() {
    let mut fixture = Fixture::with_members(Config::default(), 2..6);
    for _ in 0..600 {
        fixture.says(3, hello([suspect(5, 1)]));
        fixture.pass_ms(100);
        assert!(!fixture.suspects(5));
    }
    assert_eq!(fixture.left(), []);
    assert!(fixture.knows(5));
}

#[test]
fn whoever_hears_of_a_suspicion_probes_soon() {
    let mut fixture = Fixture::with_members(Config::default(), 2..50);
    fixture.pass_ms(500);
    fixture.pings.clear();
    fixture.says(3, hello([suspect(40, 1)]));
    fixture.says(3, hello([suspect(40, 1)]));
    fixture.pass_ms(1);
    let targets: Vec<PublicKey> = fixture.pings.iter().map(|(_, to, _)| *to).collect();
    assert_eq!(targets, [peer(40)]);
    // Suspicions of another card version, or of unknown peers, have no effect.
    fixture.says(3, hello([suspect(41, 2), suspect(41, 0), suspect(99, 1)]));
    fixture.pass_ms(1);
    assert_eq!(fixture.pings.len(), 1);
}

#[test]
fn a_suspicion_of_ours_is_refuted_by_a_higher_revision() {
    let mut fixture = Fixture::with_members(Config::default(), [2, 3]);
    fixture.says(2, hello([suspect(ME, 1)]));
    let own = fixture.roster.card().clone();
    assert_eq!((own.life, own.revision, own.verify(&mesh())), (INCARNATION, 2, Ok(())));
    assert!(fixture.news().contains(&Update::Card(own)));
}

#[test]
fn a_suspicion_of_an_earlier_card_of_ours_is_sent_the_last() {
    let mut fixture = Fixture::with_members(Config::default(), [2, 3]);
    fixture.says(2, hello([suspect(ME, 1)]));
    fixture.news();
    let own = Update::Card(fixture.roster.card().clone());
    assert!(!fixture.news().contains(&own), "it is no news any more");
    fixture.says(2, hello([suspect(ME, 1)]));
    assert_eq!(fixture.roster.card().revision, 2);
    assert!(fixture.news().contains(&own));
}

#[test]
fn a_lie_can_not_use_up_our_revisions() {
    let mut fixture = Fixture::with_members(Config::default(), [2, 3]);
    fixture.says(2, hello([suspect(ME, u64::MAX), suspect(ME, u64::MAX - 1), suspect(ME, 2)]));
    let peer = (*peer(ME).as_bytes()).into();
    fixture.says(2, hello([Update::Suspect { peer, life: u64::MAX, revision: 1 }]));
    assert_eq!(fixture.roster.card().revision, 1);
    fixture.handle(Input::Profile(Profile::default()));
    fixture.says(2, hello([suspect(ME, 2)]));
    assert_eq!(fixture.roster.card().revision, 3);
}

#[test]
fn a_refutation_clears_the_suspicion_whoever_brings_it() {
    let mut fixture = Fixture::with_members(Config::default(), 2..6);
    fixture.answering.remove(&peer(5));
    fixture.handle(Input::Disconnected { peer: peer(5) });
    fixture.pass_ms(1500);
    assert!(fixture.suspects(5));
    fixture.says(2, hello([Update::Card(card(5, 2))]));
    assert!(!fixture.suspects(5));
}

/// Returns the roster of a large mesh that is connected to the members 2 to 9.
fn large() -> Fixture {
    let mut fixture = Fixture::with_members(Config::default(), 2..60);
    fixture.roster = fixture.roster.with_max_connected(16);
    (2..10).for_each(|n| fixture.handle(Input::Connected { peer: peer(n) }));
    fixture.outputs.clear();
    fixture
}

fn pings_to(fixture: &Fixture, n: u8) -> usize {
    fixture.pings.iter().filter(|(_, to, _)| *to == peer(n)).count()
}

#[test]
fn a_distant_suspect_is_probed_only_if_it_does_not_refute_and_removed_only_if_that_fails() {
    for (refutes, answers) in [(true, false), (false, true), (false, false)] {
        let mut fixture = large();
        fixture.answering.retain(|key| answers || *key != peer(40));
        fixture.says(2, hello([suspect(40, 1)]));
        assert!(fixture.news().contains(&suspect(40, 1)));
        fixture.pass_ms(11_000);
        assert_eq!(pings_to(&fixture, 40), 0);
        if refutes {
            fixture.says(2, hello([Update::Card(card(40, 2))]));
        }
        fixture.pass_ms(5000);
        assert_eq!(pings_to(&fixture, 40), usize::from(!refutes));
        assert_eq!(fixture.knows(40), refutes || answers);
    }
}

#[test]
fn in_a_large_mesh_only_connected_and_unreachable_members_are_probed() {
    let mut fixture = large();
    fixture.pass_ms(80_000);
    assert!((2..60).all(|n| (pings_to(&fixture, n) >= 9) == (n < 10)));
    assert!((10..60).all(|n| pings_to(&fixture, n) == 0));
    fixture.answering.remove(&peer(40));
    fixture.roster.on_unreachable(fixture.now, peer(40));
    fixture.pass_ms(16_000);
    assert_eq!(fixture.left(), [(peer(40), false)]);
}

// Rule 4: death.

/// Returns the time until an unresponsive member is removed from a roster of `n`.
fn time_to_die(n: u8) -> Duration {
    let mut fixture = Fixture::with_members(Config::default(), 2..2 + n);
    fixture.answering.remove(&peer(2));
    fixture.handle(Input::Disconnected { peer: peer(2) });
    let start = fixture.now;
    while fixture.knows(2) {
        fixture.pass_ms(100);
        assert!(fixture.now.since(start) < Duration::from_secs(100));
    }
    assert_eq!(fixture.left(), [(peer(2), false)]);
    fixture.now.since(start)
}

#[test]
fn who_stays_suspected_is_removed_later_in_a_larger_roster() {
    let (small, large) = (time_to_die(4), time_to_die(60));
    // Probing takes 1.5 s, and suspicion 4 s in the small roster or 12 s in the large one. The
    // member is removed at the next timeout after that.
    assert!(small >= Duration::from_millis(5500) && small <= Duration::from_millis(6600));
    assert!(large >= Duration::from_millis(13_500) && large <= Duration::from_millis(14_600));
}

#[test]
fn the_silent_are_noticed_without_a_hint_within_two_rounds() {
    let mut fixture = Fixture::with_members(Config::default(), 2..22);
    fixture.pass_ms(20_000);
    fixture.answering.remove(&peer(9));
    fixture.pass_ms(40_000 + 1500);
    assert!(!fixture.knows(9) || fixture.suspects(9));
}

/// Returns the whole seconds for which the member 50 of a [large] mesh stays after a report of its
/// failure.
fn seconds_to_remove(mut fixture: Fixture) -> u64 {
    fixture.answering.remove(&peer(50));
    fixture.says(2, hello([suspect(50, 1)]));
    let start = fixture.now;
    while fixture.knows(50) {
        fixture.pass_ms(100);
        assert!(fixture.now.since(start) < Duration::from_secs(100));
    }
    fixture.now.since(start).as_secs()
}

#[test]
fn a_late_refutation_lengthens_the_timeout_for_a_while_and_a_restart_does_not() {
    let after = |card: Card, pause_ms| {
        let mut fixture = large();
        fixture.says(2, hello([suspect(40, 1)]));
        fixture.pass_ms(5000);
        fixture.says(2, hello([Update::Card(card)]));
        fixture.pass_ms(pause_ms);
        seconds_to_remove(fixture)
    };
    let restarted = Card::sign(&key(40), &mesh(), INCARNATION + 1, 1, false, profile(40));
    let usual = seconds_to_remove(large());
    assert_eq!(after(card(40, 2), 0), usual + 10);
    assert_eq!(after(card(40, 2), 40_000), usual + 5);
    assert_eq!(after(card(40, 2), 80_000), usual);
    assert_eq!(after(restarted, 0), usual);
}

#[test]
fn a_late_ack_lengthens_the_timeout_up_to_a_limit() {
    for (delay, margin) in [(3, 6), (50, 24), (70, 0)] {
        let mut fixture = large();
        fixture.answering.remove(&peer(40));
        fixture.roster.on_unreachable(fixture.now, peer(40));
        fixture.pass_ms(0);
        let number = fixture.roster.next_number;
        fixture.pass_ms(delay * 1000);
        fixture.says(40, Message::Ack { number, updates: Vec::new() });
        assert_eq!(seconds_to_remove(fixture), seconds_to_remove(large()) + margin, "{delay} s");
    }
}

fn with_dead() -> Fixture {
    let mut fixture = Fixture::with_members(Config::default(), 2..6);
    fixture.answering.remove(&peer(5));
    fixture.handle(Input::Disconnected { peer: peer(5) });
    fixture.pass_ms(20_000);
    assert_eq!(fixture.left(), [(peer(5), false)]);
    fixture.outputs.clear();
    fixture
}

#[test]
fn old_gossip_does_not_revive_the_dead() {
    let mut fixture = with_dead();
    fixture.says(2, hello([Update::Card(card(5, 1)), suspect(5, 1)]));
    assert!(!fixture.knows(5));
    fixture.says(2, hello([Update::Card(card(5, 2))]));
    assert_eq!(fixture.joined(), [(peer(5), 2)]);
    assert!(!fixture.roster.dead.contains_key(&peer(5)));
}

#[test]
fn the_dead_that_speak_up_are_notified() {
    let mut fixture = with_dead();
    fixture.says(5, Message::Ping { number: 1, updates: vec![Update::Card(card(5, 1))] });
    let notified = fixture.sent().into_iter().find_map(|(to, message)| match message {
        Message::Hello { updates } if to == peer(5) => Some(updates),
        _ => None,
    });
    let notified = notified.expect("a hello");
    assert_eq!(notified[0], suspect(5, 1));
    assert_eq!(notified[1], Update::Card(fixture.roster.card().clone()));
    assert!(notified.len() <= MAX_UPDATES);
    assert!(!fixture.knows(5));
}

#[test]
fn a_stranger_that_speaks_up_is_asked_for_its_card() {
    let mut fixture = Fixture::with_members(Config::default(), [2]);
    fixture.says(7, Message::Ping { number: 1, updates: vec![] });
    let sent = fixture.sent();
    let Some((_, Message::Hello { updates })) = sent.first() else { panic!("a hello") };
    // The unknown peer runs a real roster and replies with its card.
    let mut stranger = Roster::new(Config::default(), mesh(), key(7), INCARNATION, profile(7), 8);
    stranger.handle(Time::ZERO, Input::Message { from: peer(ME), message: hello(updates.clone()) });
    stranger.handle(
        Time::ZERO,
        Input::Message { from: peer(ME), message: Message::Ping { number: 2, updates: vec![] } },
    );
    while let Some(output) = stranger.poll_output() {
        match output {
            Output::Send { message, .. } => fixture.says(7, message),
            Output::Exchange { exchange, .. } => {
                fixture.handle(Input::Exchange { from: peer(7), exchange });
            }
            _ => {}
        }
    }
    assert!(fixture.knows(7));
}
