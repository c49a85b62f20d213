//! Rule 5: progress.

use super::*;

/// Returns an inbox that reports to a neighbouring author after every third envelope.
fn reporting() -> Fixture {
    let report_bytes = 3 * envelope(AUTHOR, 1).bytes().len();
    let mut fixture = Fixture::with_neighbours(Config { report_bytes, ..Config::default() });
    fixture.neighbour(AUTHOR);
    fixture
}

#[test]
fn an_author_is_notified_at_once_when_much_is_settled() {
    let mut fixture = reporting();
    for number in 1..=3 {
        assert_eq!(fixture.sent_tips(), []);
        fixture.gossip(ALICE, &envelope(AUTHOR, number));
    }
    fixture.pass_ms(0);
    assert_eq!(fixture.sent_tips(), [(peer(AUTHOR), vec![tip(AUTHOR, INCARNATION, 4)])]);
}

#[test]
fn reports_keep_their_distance_and_the_last_state_is_reported_in_the_end() {
    let mut fixture = reporting();
    for number in 1..=11 {
        fixture.gossip(ALICE, &envelope(AUTHOR, number));
        fixture.pass_ms(4);
    }
    fixture.pass_ms(200);
    let sent_tips = fixture.sent_tips();
    let nexts: Vec<u64> = sent_tips.iter().map(|(_, tips)| tips[0].next).collect();
    assert!(sent_tips.iter().all(|(to, tips)| *to == peer(AUTHOR) && tips.len() == 1));
    // The first report is sent after three envelopes, at 8 ms. The second is due after six, but has
    // to wait until 20 ms after the first.
    assert_eq!(nexts, [4, 8, 12]);
}

#[test]
fn little_is_reported_after_a_while_and_not_brought_forward() {
    let mut fixture = reporting();
    for number in 1..=2 {
        fixture.gossip(ALICE, &envelope(AUTHOR, number));
        fixture.pass_ms(90);
        fixture.handle(Input::Timeout);
    }
    fixture.pass_ms(19);
    assert_eq!(fixture.sent_tips(), []);
    fixture.pass_ms(1);
    assert_eq!(fixture.sent_tips(), [(peer(AUTHOR), vec![tip(AUTHOR, INCARNATION, 3)])]);
}

#[test]
fn who_is_no_neighbour_gets_no_report() {
    let mut fixture = Fixture::with_neighbours(Config::default());
    fixture.gossip(ALICE, &envelope(AUTHOR, 1));
    fixture.pass_ms(900);
    assert_eq!(fixture.sent_tips(), []);
}

#[test]
fn what_came_before_its_author_was_a_neighbour_is_reported_too() {
    let mut fixture = Fixture::with_neighbours(Config::default());
    fixture.gossip(AUTHOR, &envelope(AUTHOR, 1));
    fixture.neighbour(AUTHOR);
    fixture.pass_ms(200);
    assert_eq!(fixture.sent_tips(), [(peer(AUTHOR), vec![tip(AUTHOR, INCARNATION, 2)])]);
}

#[test]
fn a_tip_about_our_own_stream_is_progress() {
    let mut fixture = Fixture::with_neighbours(Config::default());
    fixture.tips(BOB, vec![tip(ME, INCARNATION - 1, 4), tip(ME, INCARNATION, 3)]);
    let progress = Output::Progress { topic: topic(), peer: peer(BOB), next: 3 };
    assert_eq!(fixture.outputs, [progress], "an earlier incarnation's doesn't count");
}
