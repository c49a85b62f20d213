//! Rules 16 and 17: wrong clocks, and a key shared by two nodes.

use super::*;
use crate::log::proto::time::DOOR;

const HOURS: Duration = Duration::from_secs(7200);

fn ahead(by: Duration) -> Wall {
    Wall::at((NOW, WALL), NOW + by)
}

fn warned(outputs: &[Output]) -> Vec<Warning> {
    let warning = |output: &Output| match output {
        Output::Warned(warning) => Some(*warning),
        _ => None,
    };
    outputs.iter().filter_map(warning).collect()
}

/// A node that wrote twice while its clock was two hours ahead, and whose clock has since been
/// corrected.
fn corrected() -> (Node, EntryId) {
    let mut node = Node::new();
    assert_eq!(node.handle(NOW, Input::Wall(ahead(HOURS))), []);
    node.write(NOW, 1);
    node.write(NOW, 2);
    node.sync(NOW);
    let early = node.own.unwrap();
    let until = ahead(HOURS - DOOR);
    let reported = warned(&node.handle(NOW, Input::Wall(WALL)));
    assert_eq!(reported, [Warning::Waiting { until }]);
    assert_eq!(node.handle(NOW, Input::Wall(WALL)), [], "once is enough");
    (node, early)
}

#[test]
fn what_is_written_once_the_clock_is_right_goes_its_own_way() {
    let (mut node, early) = corrected();
    node.connect_empty(NOW, 1);
    node.write(NOW, 3);
    let sent = entries(&node.sync(NOW));
    let new = node.own.unwrap();
    assert_eq!(sent, [(1, new)], "what nobody would take isn't sent");
    assert_eq!(new.number, 1);
    let Ok(header) = node.replica.store().header(&new);
    let header = header.unwrap();
    assert!(header.time().is_due(WALL) && header.frontier().is_empty());
    assert!(header.feed() != early.feed);

    // The entries are sent once the clock has caught up with their timestamps.
    node.handle(NOW, Input::Disconnected { peer: peer(1) });
    let later = NOW + HOURS;
    let all: Vec<EntryId> =
        entries(&node.connect_empty(later, 1)).into_iter().map(|(_, id)| id).collect();
    assert!(all.len() == 3 && all.contains(&early));
    assert_eq!(node.replica.warnings(later).count(), 0);
}

#[test]
fn an_incarnation_that_begins_with_a_right_clock_goes_on_with_no_feed_that_was_ahead() {
    let mut node = Node::new();
    node.handle(NOW, Input::Wall(ahead(HOURS)));
    node.write(NOW, 1);
    node.sync(NOW);
    let (own, disk) = (node.own, node.replica.base_mut().clone());
    let keys = key(100).into();
    let opened = Replica::open(Config::default(), genesis(), keys, [1; 32], disk, own).unwrap();
    let mut again = Node { replica: opened, unsynced: VecDeque::new(), own };
    assert_eq!(warned(&again.handle(NOW, Input::Wall(WALL))).len(), 1);
    again.write(NOW, 2);
    assert_ne!(again.own.map(|id| id.feed), own.map(|id| id.feed));
}

#[test]
fn a_liar_who_was_believed_while_the_clock_was_ahead_holds_up_nothing() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    node.handle(NOW, Input::Wall(ahead(HOURS)));
    let liars = sign(1, None, draft(1), ahead(HOURS));
    node.say(NOW, 1, &offer(1, &liars));
    node.sync(NOW);
    assert!(node.holds(&liars));
    node.handle(NOW, Input::Wall(WALL));
    // The node removes the Byzantine author's value without citing its entry.
    let edit = Edit::new(Collection::new(Kind::Map, "all"), *b"k", Action::Remove).unwrap();
    node.handle(NOW, Input::Edit { token: 1, edits: vec![edit] });
    let Ok(header) = node.replica.store().header(&node.own.unwrap());
    assert_eq!(header.unwrap().frontier(), []);
}

#[test]
fn whose_entries_are_of_a_time_to_come_is_notified_and_so_is_the_user() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    let first = sign(1, None, draft(1), ahead(HOURS));
    let second = sign(1, Some(&first), draft(2), ahead(HOURS));
    let outputs = node.say(NOW, 1, &offer(1, &first));
    let until = ahead(HOURS - DOOR);
    assert_eq!(warned(&outputs), [Warning::Early { author: peer(1), until }]);
    let clock = WALL.as_millis();
    assert_eq!(sent(&outputs), [Message::Early { clock }, ack(1, &[1])]);
    assert_eq!(node.say(NOW, 1, &offer(2, &second)).len(), 1, "each is told once");
    assert_eq!(node.replica.warnings(NOW).count(), 1);
    assert_eq!(node.replica.warnings(NOW + seconds(200)).count(), 0, "it has passed");

    // An author isn't blamed for a forged entry.
    let mut forged = first.header().encode();
    *forged.last_mut().unwrap() ^= 1;
    let forged = Message::Entry { n: 3, header: forged.into(), payload: Vec::new().into() };
    assert_eq!(node.say(NOW, 1, &forged), closed(1, Fault::Forged));
}

#[test]
fn who_hears_that_its_clock_is_ahead_holds_back_and_tells_the_user() {
    let mut node = Node::new();
    node.handle(NOW, Input::Wall(ahead(HOURS)));
    node.connect(NOW, 1);
    node.write(NOW, 1);
    assert_eq!(entries(&node.sync(NOW)).len(), 1);
    let reported = node.say(NOW, 1, &Message::Early { clock: WALL.as_millis() });
    assert_eq!(warned(&reported), [Warning::Ahead { peer: peer(1), by: HOURS }]);
    node.write(NOW, 2);
    assert_eq!(entries(&node.sync(NOW)), []);
    // A small skew is tolerated.
    let mut node = Node::new();
    node.connect(NOW, 1);
    assert_eq!(node.say(NOW, 1, &Message::Early { clock: WALL.as_millis() - 60_000 }), []);
}

#[test]
fn an_own_entry_that_somebody_else_wrote_since_shows_another_node_with_the_key() {
    let mut node = Node::new();
    node.connect(NOW, 1);
    let place = |incarnation| {
        let feed = FeedId { author: peer(100), incarnation };
        Place::first(genesis().space_id(), feed, Authority::Genesis)
    };
    let before = draft(1).sign(&key(100), place(1), WALL).unwrap();
    assert_eq!(node.say(NOW, 1, &offer(1, &before)), [], "of an earlier incarnation");
    let later = NOW + seconds(1);
    let since = draft(2).sign(&key(100), place(2), ahead(seconds(1))).unwrap();
    assert_eq!(warned(&node.say(later, 1, &offer(2, &since))), [Warning::Twin]);
    let others = sign(1, None, draft(3), ahead(seconds(1)));
    assert_eq!(node.say(later, 1, &offer(3, &others)), []);
}
