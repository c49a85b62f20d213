//! Payloads that an owner discards. Rule 15.

use super::{
    members::{exchange, member},
    *,
};
use crate::log::proto::{compact, map};

const FOUNDER: u8 = 101;
const WRITER: u8 = 1;

fn put(node: &mut Node, now: Time, key: &str, byte: u8) {
    let all = Collection::new(Kind::Map, "all");
    let edits = vec![Edit::new(all, key, Action::Put(vec![byte; 100])).unwrap()];
    let outputs = node.handle(now, Input::Edit { token: 9, edits });
    assert!(!outputs.iter().any(|output| matches!(output, Output::Refused { .. })), "{outputs:?}");
    node.sync(now);
}

fn get(node: &Node, key: &str) -> Option<Vec<u8>> {
    let all = Collection::new(Kind::Map, "all");
    let rows = node.replica.store().rows();
    let feeds = node.replica.store().catalog();
    let Ok(found) = map::get(&all, key.as_bytes(), rows, feeds);
    found.first().map(|element| element.value.clone())
}

/// Counts the stored payloads.
fn payloads(node: &Node) -> usize {
    let store = node.replica.store();
    let order = store.order(Position::ZERO).map(|row| {
        let Ok((_, local, tip)) = row;
        let Ok(entry) = store.entry(local, tip);
        entry.unwrap()
    });
    order.filter(|entry| !entry.payload().as_bytes().is_empty()).count()
}

/// Fires a replica's timeouts until none is due.
pub(super) fn run_timeouts(node: &mut Node, now: Time) {
    for _ in 0..1000 {
        if node.replica.poll_timeout().is_none_or(|due| due > now) {
            return;
        }
        node.handle(now, Input::Timeout);
        node.sync(now);
    }
    panic!("it doesn't come to an end");
}

/// Discards the payloads of these entry ranges, or by default of all entries that no longer have an
/// effect.
pub(super) fn discard(
    node: &mut Node,
    now: Time,
    runs: Option<BTreeMap<FeedId, Vec<Run>>>,
) -> Vec<Output> {
    let Ok(found) = compact::find(node.replica.store(), |_, _| {});
    let runs = runs.unwrap_or(found.runs);
    let mut outputs = node.handle(now, Input::Discard { token: 7, runs });
    outputs.extend(node.sync(now));
    outputs
}

/// A founder and a writer in sync, with one key written ten times and another key.
fn scene() -> [Node; 2] {
    let mut founder = member(Mode::Open, FOUNDER, true);
    let mut writer = member(Mode::Open, WRITER, false);
    put(&mut writer, NOW, "once", 1);
    (0..10).for_each(|byte| put(&mut writer, NOW, "often", byte));
    exchange([(FOUNDER, &mut founder), (WRITER, &mut writer)]);
    assert_eq!([payloads(&founder), payloads(&writer)], [11, 11]);
    [founder, writer]
}

#[test]
fn what_an_owner_discards_goes_everywhere_and_who_comes_later_is_sent_headers_alone() {
    let [mut founder, mut writer] = scene();
    let is_written = |output: &Output| matches!(output, Output::Written { token: 7, id: Some(_) });
    assert!(discard(&mut founder, NOW, None).iter().any(is_written));
    run_timeouts(&mut founder, NOW);
    assert_eq!((payloads(&founder), get(&founder, "often")), (2, Some(vec![9; 100])));

    exchange([(FOUNDER, &mut founder), (WRITER, &mut writer)]);
    run_timeouts(&mut writer, NOW);
    assert_eq!((payloads(&writer), get(&writer, "often")), (2, Some(vec![9; 100])));
    assert_eq!(writer.replica.digest(), founder.replica.digest());

    // A new replica can sync from either node, in one session and without rejections.
    for (seed, from) in [(FOUNDER, &mut founder), (WRITER, &mut writer)] {
        let mut late = member(Mode::Open, 50 + seed, false);
        let sent = exchange([(seed, from), (50 + seed, &mut late)]);
        assert_eq!(sent, [12, 0], "eleven entries and the discard, each once");
        assert_eq!(late.replica.digest(), from.replica.digest());
        assert_eq!((payloads(&late), get(&late, "once")), (2, Some(vec![1; 100])));
        assert_eq!(get(&late, "often"), Some(vec![9; 100]));
    }
    // Later writes build on the compacted state.
    put(&mut writer, NOW, "often", 77);
    assert_eq!(get(&writer, "often"), Some(vec![77; 100]));
}

#[test]
fn an_entry_without_its_payload_is_nobodys_fault_and_taken_once_that_is_discarded() {
    let mut founder = member(Mode::Open, FOUNDER, true);
    let mut node = member(Mode::Open, 100, false);
    let space = founder.replica.genesis().space_id();
    let first = draft(1).sign(&key(1), Place::first(space, feed(1), Authority::Genesis), WALL);
    let first = first.unwrap();
    node.connect(NOW, 1);
    let bare = |n| {
        let header = ByteVec::from(first.header().encode());
        Message::Entry { n, header, payload: Vec::new().into() }
    };
    assert_eq!(sent(&node.say(NOW, 1, &bare(1))), [ack(1, &[1])]);
    assert_eq!(node.last(), Position::ZERO);

    let runs = BTreeMap::from([(feed(1), vec![Run { first: 1, last: 1 }])]);
    discard(&mut founder, NOW, Some(runs));
    exchange([(FOUNDER, &mut founder), (100, &mut node)]);
    assert_eq!(node.say(NOW, 1, &bare(2)), []);
    assert_eq!(sent(&node.sync(NOW))[0], ack(2, &[]));
    assert!(node.holds(&first));
    assert_eq!(payloads(&node), 0);

    // A discarded entry that arrives with its payload is accepted, but the payload isn't stored.
    let mut other = member(Mode::Open, 102, false);
    exchange([(FOUNDER, &mut founder), (102, &mut other)]);
    other.connect(NOW, 1);
    other.say(NOW, 1, &offer(1, &first));
    other.sync(NOW);
    assert!(other.holds(&first));
    assert_eq!((payloads(&other), get(&other, "k")), (0, None));
}

#[test]
fn only_who_has_an_owners_key_discards() {
    let [_, mut writer] = scene();
    let refused = Output::Refused { token: 7, why: WriteError::Misfit(SpaceRuleError::Discard) };
    for runs in [None, Some(BTreeMap::new())] {
        assert_eq!(discard(&mut writer, NOW, runs), std::slice::from_ref(&refused));
    }
    run_timeouts(&mut writer, NOW);
    assert_eq!(payloads(&writer), 11);
}

/// Discards all of the writer's entries, including live ones.
fn discard_alive(founder: &mut Node, writer: &Node) {
    let feed = writer.replica.own().unwrap();
    let runs = BTreeMap::from([(feed, vec![Run { first: 1, last: 11 }])]);
    discard(founder, NOW, Some(runs));
}

#[test]
fn what_is_alive_is_left_until_all_is_held_that_a_peer_holds_who_knows_of_it() {
    let [mut founder, mut writer] = scene();
    discard_alive(&mut founder, &writer);
    // A peer that doesn't know of the discard doesn't end the grace period.
    founder.connect_empty(NOW, 50);
    run_timeouts(&mut founder, NOW);
    assert_eq!(get(&founder, "once"), Some(vec![1; 100]));

    let before = writer.replica.digest();
    exchange([(FOUNDER, &mut founder), (WRITER, &mut writer)]);
    assert_ne!(writer.replica.digest(), before);
    run_timeouts(&mut writer, NOW);
    exchange([(FOUNDER, &mut founder), (WRITER, &mut writer)]);
    for node in [&mut founder, &mut writer] {
        run_timeouts(node, NOW);
        assert_eq!((payloads(node), get(node, "once"), get(node, "often")), (0, None, None));
    }
}

#[test]
fn what_is_alive_is_left_for_ten_minutes_and_goes_then_everywhere() {
    let [mut founder, mut writer] = scene();
    discard_alive(&mut founder, &writer);
    run_timeouts(&mut founder, NOW);
    assert_eq!(payloads(&founder), 2, "what is dead goes at once");
    assert_eq!(get(&founder, "once"), Some(vec![1; 100]));

    // A restart resets the ten-minute grace period.
    let disk = founder.replica.base_mut().clone();
    let keys = Keys { own: key(FOUNDER), owner: Some(key(200)) };
    let genesis = founder.replica.genesis().clone();
    let opened = Replica::open(Config::default(), genesis, keys, [1; 32], disk, None);
    let mut founder = Node { replica: opened.unwrap(), unsynced: VecDeque::new(), own: None };
    founder.handle(NOW, Input::Wall(WALL));
    run_timeouts(&mut founder, NOW + seconds(590));
    assert_eq!(payloads(&founder), 2);
    run_timeouts(&mut founder, NOW + seconds(600));
    assert_eq!((payloads(&founder), get(&founder, "once")), (0, None));
    exchange([(FOUNDER, &mut founder), (WRITER, &mut writer)]);
    run_timeouts(&mut writer, NOW + seconds(600));
    let hash = |node: &Node| {
        let Ok(hash) = map::state_hash(node.replica.store().rows(), node.replica.store().catalog());
        hash
    };
    assert_eq!(hash(&founder), hash(&writer));
}
