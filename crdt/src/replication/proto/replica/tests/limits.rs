//! The limits that only grow over a space's life, and the admission of local entries.

use automerge::{AutoCommit, ROOT, ReadDoc as _, transaction::Transactable as _};

use super::{
    members::{OWNER, change, exchange, member, write},
    *,
};
use crate::{
    log::proto::{
        access::{ChangeError, Incarnations, MAX_INCARNATIONS},
        change::{
            ActorId,
            op::{read_op, write_op},
        },
        entry::{AccessOp, MAX_OVER, MAX_RUNS},
        map::{self, counter},
        space::Role,
        store,
    },
    replication::proto::replica::Change as Access,
};

fn notes() -> Collection {
    Collection::new(Kind::Document, "notes")
}

fn near(node: &Node) -> Vec<Limit> {
    let limit =
        |warning| if let Warning::NearLimit(usage) = warning { Some(usage.limit) } else { None };
    node.replica.warnings(NOW).filter_map(limit).collect()
}

fn outcome(node: &mut Node, input: Input) -> Result<(), WriteError> {
    let outputs = [node.handle(NOW, input), node.sync(NOW)].concat();
    outputs.into_iter().try_for_each(|output| match output {
        Output::Refused { why, .. } => Err(why),
        _ => Ok(()),
    })
}

/// Repeats a step until it is refused. Returns how many had passed at the warning and in all.
fn use_up(
    node: &mut Node,
    limit: Limit,
    mut step: impl FnMut(&mut Node) -> Result<(), WriteError>,
) -> (usize, usize, WriteError) {
    let mut warned = None;
    for passed in 0..100_000 {
        warned = warned.or_else(|| near(node).contains(&limit).then_some(passed));
        if let Err(why) = step(node) {
            return (warned.expect("a warning comes first"), passed, why);
        }
    }
    panic!("{limit:?} is never reached");
}

fn write_in_new_feed(node: &mut Node) -> Result<(), WriteError> {
    node.replica.signers.retire_own();
    write(node).map(drop)
}

fn discard(node: &mut Node, runs: usize) -> Result<(), WriteError> {
    let runs = (1..=runs as u64).map(|n| Run { first: 2 * n, last: 2 * n }).collect();
    outcome(node, Input::Discard { token: 1, runs: [(feed(9), runs)].into() })
}

/// The match makes a new limit come here.
fn check(limit: Limit) {
    let mut node = member(Mode::Open, 1, true);
    let full = WriteError::Full(crate::log::proto::access::Full);
    match limit {
        Limit::Feeds => {
            node.replica.log.set_max_feeds(16);
            assert_eq!(use_up(&mut node, limit, write_in_new_feed), (12, 16, WriteError::Feeds));
        }
        Limit::OwnFeeds => {
            *node.replica.log.incarnations_mut() = Incarnations::with_limit(16);
            assert_eq!(use_up(&mut node, limit, write_in_new_feed), (12, 16, WriteError::Feeds));
            // Whether a further feed would be surplus or displace another depends on its number.
            assert!((0..64).all(|_| write_in_new_feed(&mut node).is_err()));
        }
        Limit::AccessOperations => {
            assert_eq!(use_up(&mut node, limit, |node| discard(node, 1)), (24_576, 32_768, full));
        }
        Limit::AccessReferences => {
            assert_eq!(use_up(&mut node, limit, |node| discard(node, MAX_RUNS)), (256, 341, full));
        }
        Limit::Removals(member) => {
            let readmit = |node: &mut Node| {
                outcome(node, Input::Change { token: 1, member, change: Access::Remove })?;
                let change = Access::Grant(Role::Writer);
                outcome(node, Input::Change { token: 1, member, change })
            };
            let refused = ChangeError::TooManyRemovals.into();
            assert_eq!(use_up(&mut node, limit, readmit), (12, MAX_OVER, refused));
            assert_eq!(near(&node), [], "the key is out of use");
        }
        Limit::KeeperQuota => {
            let mut node = member(Mode::Private, 1, true);
            change(&mut node, 1, Access::Grant(Role::Admin));
            node.replica.keep_for_others();
            let size = node.replica.store().size();
            for (quota, warnings) in [(2 * size, 0), (size + 1, 1)] {
                node.replica.set_keeper_quota(quota);
                assert_eq!(near(&node), vec![limit; warnings]);
            }
        }
        // Documents measure these, and refuse the edits.
        Limit::Weight(_) | Limit::Actors(_) | Limit::Slots(_) => {
            node.replica.report_usage(NOW, Usage::near(limit, 3, 4).unwrap());
            assert_eq!(near(&node), [limit]);
        }
    }
}

#[test]
fn each_limit_warns_long_before_it_refuses() {
    let of_space =
        [Limit::Feeds, Limit::OwnFeeds, Limit::AccessReferences, Limit::Removals(peer(3))];
    let of_document = [Limit::Weight(notes()), Limit::Actors(notes()), Limit::Slots(notes())];
    of_space.into_iter().chain(of_document).chain([Limit::KeeperQuota]).for_each(check);
}

#[test]
#[ignore = "long: signs 32,768 entries"]
fn access_operations_warn_long_before_they_are_refused() {
    check(Limit::AccessOperations);
}

#[test]
fn a_local_entry_that_peers_would_refuse_is_refused() {
    let mut beyond_rank = Draft::new();
    beyond_rank.access(AccessOp::Grant { member: peer(3), role: Role::Admin, over: Vec::new() });
    let mut malformed = Draft::new();
    malformed.op(notes(), write_op(0, b"junk")).unwrap();
    let mut node = member(Mode::Granted, 1, true);
    change(&mut node, 1, Access::Grant(Role::Admin));
    for (draft, why) in [(beyond_rank, WriteError::NotGranted), (malformed, WriteError::Invalid)] {
        assert_eq!(
            outcome(&mut node, Input::Write { token: 1, draft, cites: Vec::new() }),
            Err(why)
        );
    }
    assert!(node.replica.rows().keys().all(|feed| feed.author == peer(OWNER)));
}

/// Writes to a map, a counter and a document.
fn write_each_kind(node: &mut Node, editor: &mut AutoCommit, name: &str) {
    let edits = [(Kind::Map, Action::Put(name.into())), (Kind::Counter, Action::Add(1))];
    let edits = edits.map(|(kind, action)| {
        Edit::new(Collection::new(kind, "all"), b"k".to_vec(), action).unwrap()
    });
    outcome(node, Input::Edit { token: 1, edits: edits.into() }).unwrap();
    let actor = ActorId::of(&genesis().space_id(), &notes(), &node.replica.own_feed(NOW), 0);
    editor.set_actor(actor.0.into()).put(ROOT, name, 1).unwrap();
    let mut draft = Draft::new();
    draft.op(notes(), write_op(0, editor.get_last_local_change().unwrap().raw_bytes())).unwrap();
    outcome(node, Input::Write { token: 1, draft, cites: Vec::new() }).unwrap();
}

/// Returns the map's only value, the counter, and the number of keys in the document.
fn read_each_kind(node: &Node) -> (Vec<u8>, i128, usize) {
    let rows = node.replica.store().rows();
    let alive = map::find(&Collection::new(Kind::Map, "all"), b"k", rows).unwrap();
    assert_eq!(alive.len(), 1);
    let mut document = AutoCommit::new();
    for (_, local, tip) in store::changes(rows, &notes(), Position::ZERO).map(Result::unwrap) {
        let entry = store::entry(rows, local, tip).unwrap().unwrap();
        for (_, chunk) in entry.payload().ops().filter_map(|(_, op)| read_op(op)) {
            document.load_incremental(chunk).unwrap();
        }
    }
    let value = alive.last(rows, node.replica.store().catalog()).unwrap().unwrap();
    let count = counter::value(&Collection::new(Kind::Counter, "all"), b"k", rows).unwrap();
    (value, count, document.length(ROOT))
}

#[test]
fn writes_beyond_a_peers_feed_limit_arrive_once_when_it_is_raised() {
    let mut phone = Node::new();
    let mut editor = AutoCommit::new();
    for life in 1..=MAX_INCARNATIONS + 3 {
        phone.handle(NOW, Input::Wall(Wall::from_millis(WALL.as_millis() + life as u64)));
        write_in_new_feed(&mut phone).unwrap();
        if life >= MAX_INCARNATIONS {
            write_each_kind(&mut phone, &mut editor, &life.to_string());
        }
    }
    let low_limit = Config { max_feeds: 2 * MAX_INCARNATIONS, ..Config::default() };
    let mut server = Node::open(2, low_limit, Memory::new(), None);
    exchange([(100, &mut phone), (2, &mut server)]);
    assert_eq!(read_each_kind(&server), (b"1024".to_vec(), 1, 1));

    let mut server = Node::open(2, Config::default(), mem::take(server.replica.base_mut()), None);
    exchange([(100, &mut phone), (2, &mut server)]);
    assert_eq!(read_each_kind(&server), (b"1027".to_vec(), 4, 4));
    assert_eq!(server.replica.digest(), phone.replica.digest());
}
