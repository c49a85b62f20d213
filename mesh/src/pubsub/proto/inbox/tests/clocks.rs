//! Rule 6: authors whose clocks are wrong.

use super::*;

const HOUR: u64 = 3_600_000;

#[test]
fn what_an_author_brings_itself_is_no_replay_whatever_its_clock_says() {
    for (time, ahead) in [(WALL + HOUR, 3_600_000), (WALL - HOUR, -3_600_000)] {
        let mut fixture = Fixture::with_neighbours(Config::default());
        fixture.gossip(AUTHOR, &sealed_at(3, time));
        assert_eq!(fixture.clocks(), [(peer(AUTHOR), ahead)]);
        // From then on, the author's envelopes are accepted by sequence number, even if other peers
        // relay or repair them.
        fixture.gossip(ALICE, &sealed_at(4, time));
        fixture.have(ALICE, &[sealed_at(1, time + 1), sealed_at(2, time + 2)]);
        assert_eq!(fixture.delivered(), [(1, 0), (2, 0), (3, 0), (4, 0)]);
        assert_eq!((fixture.clocks(), fixture.inbox.stats().stale), (vec![], 0));
    }
}

#[test]
fn a_repair_from_before_the_subscription_is_known_by_a_wrong_clock_too() {
    let mut fixture = Fixture::with_neighbours(Config::default());
    fixture.gossip(AUTHOR, &sealed_at(2, WALL + HOUR));
    fixture.have(ALICE, &[sealed_at(1, WALL + HOUR - 5)]);
    assert_eq!(fixture.delivered(), [(2, 0)]);
}

#[test]
fn a_wrong_clock_is_reported_once_and_once_more_when_it_is_right() {
    let mut fixture = Fixture::with_neighbours(Config::default());
    for number in 1..=3 {
        fixture.gossip(ALICE, &sealed_at(number, WALL - HOUR));
    }
    assert_eq!(fixture.clocks(), [(peer(AUTHOR), -3_600_000)]);
    assert_eq!((fixture.delivered(), fixture.verified()), (vec![], 1));
    assert_eq!(fixture.inbox.stats().stale, 3);
    for number in 4..=5 {
        fixture.gossip(ALICE, &sealed_at(number, WALL));
    }
    assert_eq!(fixture.clocks(), [(peer(AUTHOR), 0)]);
    // The refused envelopes can still be repaired.
    fixture.pass_ms(50);
    assert_eq!(fixture.wants(), [(peer(ALICE), vec![1, 2, 3])]);
}

#[test]
fn nobody_puts_a_wrong_clock_in_anothers_mouth() {
    let mut fixture = Fixture::with_neighbours(Config::default());
    fixture.gossip(ALICE, &forged(&sealed_at(1, WALL - HOUR)));
    assert_eq!((fixture.clocks(), fixture.faults()), (vec![], vec![(peer(ALICE), Fault::Forged)]));
    // An old envelope in a repair response is no evidence of clock skew either, since it was
    // requested.
    fixture.have(ALICE, &[sealed_at(1, WALL - HOUR)]);
    assert_eq!((fixture.clocks(), fixture.verified()), (vec![], 1));
}

#[test]
fn no_more_authors_are_reported_than_there_is_capacity_for() {
    let mut fixture = Fixture::new(Config::default());
    for author in 10..110 {
        let header = Header { incarnation: INCARNATION, number: 1, first: 1, time: u64::MAX };
        fixture.gossip(ALICE, &seal(author, header, &[0]));
    }
    assert_eq!((fixture.clocks().len(), fixture.verified()), (64, 64));
}
