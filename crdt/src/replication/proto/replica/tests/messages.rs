//! Rules 3, 4 and 5: which messages are sent, to whom and when.

use super::*;

#[test]
fn a_local_entry_is_not_shown_before_it_is_synced() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    let before = node.replica.digest();
    assert_eq!(node.write(NOW, 7), [], "neither sent nor said to be written");
    assert_eq!((node.replica.digest(), node.replica.rows().len()), (before, 0));
    assert_eq!(node.replica.synced(), Position::ZERO);
    // A hello is answered with the synced state.
    node.handle(NOW, Input::Connected { peer: peer(2), opens: false });
    let replies = sent(&node.say(NOW, 2, &hello(true, Hash::from_bytes([9; 32]))));
    let [said, Message::Rows { rows, .. }] = &replies[..] else { panic!("{replies:?}") };
    let Message::Hello { digest, .. } = said else { panic!("{said:?}") };
    assert_eq!((Hash::from_bytes(**digest), rows.len()), (before, 0));

    let outputs = node.sync(NOW);
    let own = node.own.expect("the log of own tips names it");
    assert_eq!(outputs[0], Output::Held { id: own, position: node.last() });
    assert_eq!(outputs[1], Output::Written { token: 7, id: Some(own) });
    assert_eq!(entries(&outputs), [(1, own)], "to whom has all before it");
    assert_ne!(node.replica.digest(), before);
    assert_eq!(node.replica.synced(), node.last());
}

#[test]
fn only_synced_entries_are_sent() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    node.write(NOW, 1);
    let first = node.own.unwrap();
    node.write(NOW, 2);
    let outputs = node.sync_some(NOW, 1);
    assert_eq!(entries(&outputs), [(1, first)]);
    assert_eq!(node.replica.rows()[&first.feed].top(), 1);
    assert_eq!(entries(&node.sync(NOW)), [(2, node.own.unwrap())]);
}

#[test]
fn a_peers_entry_is_acknowledged_once_it_is_synced() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    node.connect(NOW, 2);
    let (first, second) = (entry(1, None, 1), entry(2, None, 2));
    assert_eq!(node.say(NOW, 1, &offer(1, &first)), []);
    assert_eq!(node.say(NOW, 1, &offer(2, &second)), []);
    assert_eq!(node.say(NOW, 1, &offer(3, &first)), [], "known, and not synced yet");
    assert_eq!(node.say(NOW, 2, &offer(1, &first)), [], "whoever gives it");
    let acks = sent(&node.sync(NOW));
    assert_eq!(acks.len(), 2);
    assert!(acks.contains(&ack(3, &[])) && acks.contains(&ack(1, &[])));
    assert_eq!(sent(&node.say(NOW, 1, &offer(4, &second))), [ack(4, &[])], "synced before");
}

#[test]
fn an_entry_is_not_acknowledged_in_a_later_session() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    assert_eq!(node.say(NOW, 1, &offer(1, &entry(1, None, 1))), []);
    node.connect(NOW, 1);
    let other = entry(2, None, 2);
    assert_eq!(node.say(NOW, 1, &offer(1, &other)), []);
    // The first is synced, the second isn't.
    assert_eq!(sent(&node.sync_some(NOW, 1)), []);
    assert_eq!(sent(&node.sync(NOW)), [ack(1, &[])]);
}

#[test]
fn local_entries_are_pushed_and_others_are_announced() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    node.handle(NOW, Input::Connected { peer: peer(2), opens: false });
    node.write(NOW, 1);
    let to = |outputs: &[Output]| {
        let to = |output: &Output| match output {
            Output::Send { to, message: Message::Entry { .. } } => Some(*to),
            _ => None,
        };
        outputs.iter().filter_map(to).collect::<Vec<_>>()
    };
    assert_eq!(to(&node.sync(NOW)), [peer(1)], "who the second is isn't known yet");
    node.say(NOW, 1, &ack(1, &[]));
    node.connect(NOW, 3);
    node.write(NOW, 2);
    let mut both = to(&node.sync(NOW));
    both.sort_unstable();
    let mut expected = [peer(1), peer(3)];
    expected.sort_unstable();
    assert_eq!(both, expected);
    node.say(NOW, 1, &ack(2, &[]));
    node.say(NOW, 3, &ack(1, &[]));

    // Another author's entry is announced at once to the peer that is known to lack it.
    node.notices();
    node.say(NOW, 3, &offer(1, &entry(3, None, 1)));
    assert_eq!(to(&node.sync(NOW)), []);
    let notices = node.notices();
    assert!(matches!(notices[..], [(to, Notice::Grown { .. })] if to == peer(1)), "{notices:?}");
    // The peer that hasn't sent a hello gets one a second or two later.
    let heard = node.advance(NOW + seconds(2));
    assert!(matches!(heard[..], [(at, Message::Hello { .. })] if at >= NOW + seconds(1)));
}

#[test]
fn a_new_peer_is_sent_entries_in_ingestion_order() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    let theirs = entry(1, None, 1);
    node.write(NOW, 1);
    node.say(NOW, 1, &offer(1, &theirs));
    node.write(NOW, 2);
    node.sync(NOW);
    let own = node.own.unwrap();
    let given = entries(&node.connect_empty(NOW, 2));
    assert_eq!(given.len(), 3);
    assert_eq!((given[1].1, given[2].1), (theirs.header().id(), own));
    // Later local writes are pushed at once.
    node.write(NOW, 3);
    let outputs = node.sync(NOW);
    assert!(entries(&outputs).contains(&(4, node.own.unwrap())));
}

#[test]
fn equal_replicas_need_two_hellos_and_compare_half_a_minute_after_a_change() {
    let mut node = Node::new();
    let said = node.handle(NOW, Input::Connected { peer: peer(1), opens: true });
    let equal = hello(false, node.replica.digest());
    assert_eq!(sent(&said).len(), 1);
    assert_eq!(node.say(NOW, 1, &equal), []);
    assert_eq!(node.replica.poll_timeout(), None);
    node.write(NOW, 1);
    node.sync(NOW);
    node.say(NOW, 1, &ack(1, &[]));
    let due = node.replica.poll_timeout().unwrap();
    assert!((NOW + seconds(30)..=NOW + seconds(45)).contains(&due), "{due:?}");
    assert!(matches!(node.advance(due)[..], [(_, Message::Hello { asks: true, .. })]));
}

#[test]
fn a_silent_peer_times_out_without_a_fault() {
    let mut node = Node::new();
    node.handle(NOW, Input::Connected { peer: peer(1), opens: true });
    assert_eq!(node.replica.poll_timeout(), Some(NOW + seconds(30)));
    let outputs = node.handle(NOW + seconds(30), Input::Timeout);
    assert_eq!(outputs, [Output::Close { peer: peer(1), fault: None }]);
    assert_eq!((node.replica.peers().count(), node.replica.poll_timeout()), (0, None));
}

#[test]
fn unsolicited_replies_are_a_fault() {
    let cases: [(&str, Message); 4] = [
        ("a hello", hello(false, Hash::from_bytes([1; 32]))),
        ("all rows", rows(false, &[])),
        ("differing rows", rows(true, &[])),
        ("an acknowledgement", ack(1, &[])),
    ];
    for (what, message) in cases {
        let mut node = Node::new();
        node.connect(NOW, 1);
        assert_eq!(node.say(NOW, 1, &message), closed(1, Fault::Unasked), "{what}");
        assert_eq!(node.say(NOW, 1, &message), [], "the session is over");
    }
    // Rows are expected only after a hello whose reply has a different digest.
    let mut node = Node::new();
    node.handle(NOW, Input::Connected { peer: peer(1), opens: true });
    assert_eq!(node.say(NOW, 1, &rows(false, &[])), closed(1, Fault::Unasked));
}

#[test]
fn a_peer_compares_once_at_a_time_and_its_rows_ascend() {
    let mut node = Node::new();
    let other = hello(true, Hash::from_bytes([1; 32]));
    node.handle(NOW, Input::Connected { peer: peer(1), opens: false });
    assert_eq!(sent(&node.say(NOW, 1, &other)).len(), 2);
    assert_eq!(node.say(NOW, 1, &other), closed(1, Fault::Unasked));

    node.handle(NOW, Input::Connected { peer: peer(1), opens: false });
    node.say(NOW, 1, &other);
    let part = |author| Message::Rows {
        differing: true,
        last: false,
        rows: write_rows(&[Row::empty(feed(author))]).into(),
    };
    let (low, high) = if feed(1) < feed(2) { (1, 2) } else { (2, 1) };
    assert_eq!(node.say(NOW, 1, &part(high)), []);
    assert_eq!(node.say(NOW, 1, &part(low)), closed(1, Fault::Unasked));
}

#[test]
fn a_peers_rows_are_limited_to_twice_the_feed_limit() {
    for (count, fault) in [(2, None), (3, Some(Fault::Unasked))] {
        let config = Config { max_feeds: 1, ..Config::default() };
        let mut node = Node::open(100, config, Memory::new(), None);
        node.handle(NOW, Input::Connected { peer: peer(1), opens: false });
        node.say(NOW, 1, &hello(true, Hash::from_bytes([9; 32])));
        let mut all: Vec<Row> = (1..=count).map(|author| Row::empty(feed(author))).collect();
        all.sort_by_key(Row::feed);
        let outputs = node.say(NOW, 1, &rows(true, &all));
        assert_eq!(outputs, fault.map_or(vec![], |fault| closed(1, fault)), "{count}");
    }
}

#[test]
fn acknowledging_an_unsent_entry_is_a_fault() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    node.write(NOW, 1);
    assert_eq!(entries(&node.sync(NOW)).len(), 1);
    assert_eq!(node.say(NOW, 1, &ack(1, &[])), []);
    assert_eq!(node.say(NOW, 1, &ack(2, &[])), closed(1, Fault::Unasked));
}

#[test]
fn there_are_as_many_sessions_as_configured() {
    let config = Config { max_sessions: 1, ..Config::default() };
    let mut node = Node::open(100, config, Memory::new(), None);
    node.connect(NOW, 1);
    let outputs = node.handle(NOW, Input::Connected { peer: peer(2), opens: true });
    assert_eq!(outputs, [Output::Close { peer: peer(2), fault: None }]);
    node.connect(NOW, 1);
}

#[test]
fn unacknowledged_entries_defer_a_hello_by_eight_seconds() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    node.write(NOW, 1);
    assert_eq!(entries(&node.sync(NOW)).len(), 1, "never acknowledged");
    let due = node.replica.poll_timeout().unwrap();
    let said = node.advance(due + seconds(12));
    assert!(
        matches!(said[..], [(at, Message::Hello { .. })] if at == due + seconds(8)),
        "{said:?}"
    );
}

#[test]
fn a_hello_with_a_lower_version_ends_the_session() {
    for version in 0..=VERSION + 1 {
        for asks in [false, true] {
            let mut node = Node::new();
            node.write(NOW, 1);
            node.sync(NOW);
            node.handle(NOW, Input::Connected { peer: peer(1), opens: !asks });
            let hello = Message::Hello { version, asks, digest: [9; 32].into(), feeds: 1 };
            let outputs = node.say(NOW, 1, &hello);
            assert_eq!(outputs == closed(1, Fault::Version), version < VERSION);
            assert_eq!(node.replica.peers().count(), usize::from(version >= VERSION));
        }
    }
}
