//! Rules 6 to 8: news, leaving, bounds.

use super::{super::exchange::MAX_SENT, *};

// Rule 6: news.

#[test]
fn news_is_passed_on_at_once_to_a_few_and_only_once() {
    let mut fixture = Fixture::with_members(Config::default(), 2..60);
    (2..20).for_each(|n| fixture.handle(Input::Connected { peer: peer(n) }));
    fixture.outputs.clear();
    for _ in 0..2 {
        fixture.says(50, hello([Update::Card(card(50, 2))]));
    }
    let sent = fixture.exchanges();
    assert!((2..=4).contains(&sent.len()), "{sent:?}");
    assert!(sent.iter().all(|(to, _)| fixture.roster.connected.contains(to)));
    fixture.pass_ms(60_000);
    assert_eq!(fixture.news(), []);
}

#[test]
fn much_news_goes_in_several_messages() {
    let mut fixture = Fixture::with_members(Config::default(), [2]);
    fixture.handle(Input::Connected { peer: peer(2) });
    fixture.outputs.clear();
    for n in 0..300_u16 {
        let key = SecretKey::from_bytes(*Domain::new("test").hash(&n.to_be_bytes()).as_bytes());
        let card = Card::sign(&key, &mesh(), INCARNATION, 1, false, profile(3));
        fixture.roster.queue_news(Update::Card(card), peer(3));
    }
    fixture.pass_ms(50);
    let sizes: Vec<usize> =
        fixture.exchanges().iter().map(|(_, sent)| sent.updates.len()).collect();
    assert_eq!(sizes, [MAX_SENT, 300 - MAX_SENT]);
}

#[test]
fn more_updates_than_a_message_may_carry_are_not_read() {
    let mut fixture = Fixture::new(Config::default());
    fixture.says(2, hello((2..100).map(|n| Update::Card(card(n, 1)))));
    assert_eq!(fixture.roster.members.len(), MAX_UPDATES);
}

// Rule 7: leaving.

#[test]
fn a_leaving_node_says_so_and_falls_silent() {
    let mut fixture = Fixture::with_members(Config::default(), 2..42);
    fixture.handle(Input::Leave);
    let own = fixture.roster.card().clone();
    assert!(own.is_leaving() && own.verify(&mesh()).is_ok());
    let sent = fixture.sent();
    let notified: BTreeSet<PublicKey> = sent.iter().map(|(to, _)| *to).collect();
    assert_eq!((sent.len(), notified.len()), (16, 16));
    assert!(sent.iter().all(|(_, message)| *message == hello([Update::Card(own.clone())])));
    assert_eq!(fixture.roster.poll_timeout(), None);
    fixture.says(2, hello([suspect(ME, own.revision)]));
    assert_eq!(fixture.roster.card(), &own, "it doesn't hold on to life");
}

#[test]
fn who_is_connected_is_sent_leave_message_first_and_before_its_card_came() {
    let mut fixture = Fixture::with_members(Config::default(), 2..42);
    for n in [50, 51] {
        fixture.handle(Input::Connected { peer: peer(n) });
    }
    fixture.handle(Input::Disconnected { peer: peer(51) });
    fixture.sent();
    fixture.handle(Input::Leave);
    let notified: Vec<PublicKey> = fixture.sent().into_iter().map(|(to, _)| to).collect();
    assert_eq!((notified[0], notified.len()), (peer(50), 16));
    assert!(!notified.contains(&peer(51)));
}

#[test]
fn a_leave_message_removes_at_once_and_is_passed_on() {
    let mut fixture = Fixture::with_members(Config::default(), [2, 3]);
    fixture.says(3, hello([Update::Card(leave_message(3, 2))]));
    assert_eq!(fixture.left(), [(peer(3), true)]);
    assert!(fixture.news().contains(&Update::Card(leave_message(3, 2))));
    fixture.says(2, hello([Update::Card(card(3, 1)), Update::Card(card(3, 2))]));
    assert!(!fixture.knows(3));
    // An unknown peer that leaves gets a tombstone, so an older card of that peer is ignored if it
    // arrives late.
    fixture.says(2, hello([Update::Card(leave_message(4, 2)), Update::Card(card(4, 1))]));
    assert!(!fixture.knows(4));
    assert_eq!(fixture.left(), []);
}

// Rule 8: bounds.

#[test]
fn over_the_bound_a_newcomer_is_left_out_and_still_answered() {
    let config = Config { max_members: 3, ..Config::default() };
    let mut fixture = Fixture::with_members(config, 2..5);
    fixture.says(9, hello([Update::Card(card(9, 1))]));
    assert_eq!((fixture.joined(), fixture.sent()), (vec![], vec![]));
    assert!(!fixture.knows(9));
    fixture.says(9, Message::Ping { number: 1, updates: vec![] });
    assert_eq!(fixture.sent().len(), 1);
    fixture.says(2, hello([Update::Card(card(2, 2))]));
    assert_eq!(
        fixture.roster.members[&peer(2)].card,
        card(2, 2),
        "those listed are kept up to date"
    );
}

#[test]
fn the_remembered_dead_are_bounded_the_oldest_forgotten() {
    let config = Config { max_dead: 3, ..Config::default() };
    let mut fixture = Fixture::with_members(config, 2..10);
    for n in 2..8 {
        fixture.says(n, hello([Update::Card(leave_message(n, 2))]));
        fixture.now = fixture.now + Duration::from_millis(1);
    }
    let dead: BTreeSet<PublicKey> = fixture.roster.dead.keys().copied().collect();
    assert_eq!(dead, (5..8).map(peer).collect());
}

#[test]
fn news_is_bounded_however_many_come_and_go() {
    let config = Config { max_members: 4, ..Config::default() };
    let mut fixture = Fixture::new(config);
    for n in 2..200 {
        fixture.says(2, hello([Update::Card(card(n, 1)), Update::Card(leave_message(n, 2))]));
    }
    let most = fixture.roster.updates.pending.len();
    assert!(most <= 4, "{most} updates wait");
}

#[test]
fn favours_are_bounded() {
    let config = Config { max_members: 4, ..Config::default() };
    let mut fixture = Fixture::with_members(config, 2..6);
    fixture.answering.clear();
    for number in 0..100 {
        let target = (*peer(3).as_bytes()).into();
        fixture.says(2, Message::PingFor { number, target, updates: vec![] });
    }
    assert_eq!(fixture.roster.indirect.len(), 4);
}

#[test]
fn a_lost_connection_is_probed_next() {
    let mut fixture = Fixture::with_members(Config::default(), 2..50);
    fixture.pass_ms(500);
    fixture.pings.clear();
    fixture.handle(Input::Disconnected { peer: peer(33) });
    fixture.handle(Input::Disconnected { peer: peer(99) });
    fixture.pass_ms(0);
    let targets: Vec<PublicKey> = fixture.pings.iter().map(|(_, to, _)| *to).collect();
    assert_eq!(targets, [peer(33)]);
}
