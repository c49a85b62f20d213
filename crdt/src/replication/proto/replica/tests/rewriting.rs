//! Compactions that rewrite values, compared with the same histories without compactions.

use rand::RngExt as _;

use super::{
    discarding::{discard, run_timeouts},
    members::{OWNER, change, exchange, member, space},
    *,
};
use crate::{
    log::proto::{compact, map},
    replication::proto::replica::Change as Access,
};

const KEYS: u8 = 6;
const KINDS: [Kind; 3] = [Kind::Map, Kind::Set, Kind::Counter];

fn edit(kind: Kind, key: u8, action: Action) -> Edit {
    Edit::new(Collection::new(kind, "all"), [key], action).unwrap()
}

fn value(step: u64, key: u8) -> Vec<u8> {
    format!("value {step:03} {key}").into_bytes()
}

fn put(step: u64, key: u8) -> Edit {
    edit(Kind::Map, key, Action::Put(value(step, key)))
}

fn remove(key: u8) -> Edit {
    edit(Kind::Map, key, Action::Remove)
}

/// The owner's node, and two devices.
struct World {
    nodes: [Node; 3],
    wall: Wall,
}

impl World {
    fn new() -> Self {
        Self { nodes: [0, 1, 2].map(|seed| member(Mode::Open, seed, seed == 0)), wall: WALL }
    }

    fn tick(&mut self) {
        self.wall = Wall::from_millis(self.wall.as_millis() + 10);
        for node in &mut self.nodes {
            node.handle(NOW, Input::Wall(self.wall));
        }
    }

    fn write(&mut self, node: usize, edits: &[Edit]) {
        self.tick();
        self.nodes[node].handle(NOW, Input::Edit { token: 9, edits: edits.to_vec() });
        self.nodes[node].sync(NOW);
    }

    /// Syncs two nodes. What they write in response stays with them until they meet again.
    fn meet(&mut self, one: u8, other: u8) {
        let [first, second] = self.nodes.get_disjoint_mut([one, other].map(usize::from)).unwrap();
        exchange([(one, &mut *first), (other, &mut *second)]);
        for node in [first, second] {
            node.replica.on_caught_up(NOW);
            node.replica.log.allow_rebuild();
            run_timeouts(node, NOW);
        }
    }

    fn settle(&mut self) {
        [1, 2, 1, 2, 1].into_iter().for_each(|device| self.meet(0, device));
    }

    /// Kills a node, and starts it again with a new feed or the same one.
    fn restart(&mut self, seed: u8, keeps_feed: bool) {
        let node = &mut self.nodes[usize::from(seed)];
        let keys = Keys { own: key(seed), owner: (seed == 0).then(|| key(OWNER)) };
        let disk = mem::take(node.replica.base_mut());
        let own = node.own.filter(|_| keeps_feed);
        let opened = Replica::open(Config::default(), space(Mode::Open), keys, [9; 32], disk, own);
        node.replica = opened.unwrap();
        self.tick();
    }

    /// Runs the first half of a compaction. Returns the number of entries that it rewrites.
    fn rewrite(&mut self) -> usize {
        self.tick();
        let owner = &mut self.nodes[0];
        let own = owner.replica.own_feed(NOW);
        let Ok(plan) = compact::plan(owner.replica.store(), Some(&own), |_, _| {});
        let entries: Vec<_> = plan.mixed.iter().map(|(entry, _)| *entry).collect();
        owner.replica.rewrite(NOW, 8, &entries);
        owner.handle(NOW, Input::Timeout);
        owner.sync(NOW);
        entries.len()
    }

    fn compact(&mut self) -> usize {
        let rewritten = self.rewrite();
        discard(&mut self.nodes[0], NOW, None);
        run_timeouts(&mut self.nodes[0], NOW);
        rewritten
    }

    fn read(&self, node: usize, kind: Kind, key: u8) -> Option<Vec<u8>> {
        let store = self.nodes[node].replica.store();
        let Ok(alive) = map::find(&Collection::new(kind, "all"), &[key], store.rows());
        let Ok(last) = alive.last(store.rows(), store.catalog());
        if kind == Kind::Counter {
            Some(map::counter::sum(&alive).to_be_bytes().into())
        } else {
            last
        }
    }

    fn stores(&self, bytes: &[u8]) -> bool {
        let mut rows =
            self.nodes.iter().flat_map(|node| node.replica.store().rows().base().values());
        rows.any(|row| row.windows(bytes.len()).any(|part| part == bytes))
    }
}

fn random_edit(rng: &mut ChaCha12Rng, step: u64) -> Edit {
    let key = rng.random_range(0..KEYS);
    match rng.random_range(0..20) {
        0 => edit(Kind::Counter, key % 2, Action::Add(1)),
        1 => edit(Kind::Counter, key % 2, Action::Reset),
        2 | 3 => edit(Kind::Set, key % 2, Action::Put(Vec::new())),
        4 => edit(Kind::Set, key % 2, Action::Remove),
        5..10 => remove(key),
        _ => put(step, key),
    }
}

#[test]
fn histories_end_with_the_same_values_with_and_without_compactions() {
    let seeds = std::env::var("AETHER_SEEDS").map_or(12, |seeds| seeds.parse().unwrap());
    let mut rewritten = 0;
    for seed in 0..seeds {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let mut worlds = [World::new(), World::new()];
        let devices_meet = seed % 2 == 1;
        let mut latest = BTreeMap::new();
        for step in 0..40 {
            let node = rng.random_range(0..3_u8);
            match rng.random_range(0..12) {
                0..5 => {
                    let edits = [(); 3].map(|()| random_edit(&mut rng, step));
                    let written = (0..KEYS).filter(|key| edits.contains(&put(step, *key)));
                    latest.extend(written.map(|key| (key, value(step, key))));
                    worlds.iter_mut().for_each(|world| world.write(node.into(), &edits));
                }
                5..8 if node == 1 && !devices_meet => {}
                5..8 => worlds.iter_mut().for_each(|world| world.meet(node, (node + 1) % 3)),
                8 => {
                    rewritten += worlds[0].rewrite();
                    worlds.iter_mut().for_each(|world| world.restart(node, false));
                }
                _ => rewritten += worlds[0].compact(),
            }
        }
        worlds.iter_mut().for_each(World::settle);
        for (kind, key) in KINDS.into_iter().flat_map(|kind| (0..KEYS).map(move |key| (kind, key)))
        {
            let [found, expected] = worlds.each_ref().map(|world| world.read(0, kind, key));
            assert!([1, 2].iter().all(|node| worlds[0].read(*node, kind, key) == found), "{seed}");
            // A rewritten value that has lost a conflict doesn't return when the winner is removed.
            let had_lost =
                devices_meet && kind == Kind::Map && expected.as_ref() < latest.get(&key);
            assert!(
                found == expected || (had_lost && found < expected),
                "seed {seed}, {kind:?} {key}: {found:?} instead of {expected:?}"
            );
        }
    }
    assert!(rewritten as u64 > seeds, "only {rewritten} entries were rewritten");
}

#[test]
fn an_unseen_write_prevails_at_its_author_and_at_the_owner_and_dead_values_leave_all_rows() {
    for (author, unseen) in [(0, put(2, 0)), (0, remove(0)), (1, put(2, 0)), (1, remove(0))] {
        let mut world = World::new();
        world.write(author, &[put(1, 0), put(1, 1), put(1, 2), put(1, 3)]);
        world.settle();
        world.write(1, &[unseen]);
        let expected = world.read(1, Kind::Map, 0);
        for key in [1, 2] {
            world.write(0, &[remove(key)]);
            assert_eq!(world.compact(), 1);
            world.restart(0, key == 1);
        }
        // The third node carries the entries both ways, but not the author's withdrawal.
        world.meet(0, 2);
        world.meet(2, 1);
        world.meet(2, 0);
        assert!([0, 1].iter().all(|node| world.read(*node, Kind::Map, 0) == expected));
        world.settle();
        world.compact();
        world.settle();
        assert_eq!(
            [0, 1, 2, 3].map(|key| world.stores(&value(1, key))),
            [false, false, false, true]
        );
        assert!((0..3).all(|node| world.read(node, Kind::Map, 0) == expected));
    }
}

#[test]
fn a_restored_owner_withdraws_whether_it_has_forgotten_the_rewrite_or_the_removal() {
    let compact = |world: &mut World| assert_eq!(world.compact(), 1);
    let delete = |world: &mut World| world.write(0, &[remove(0)]);
    let orders: [[fn(&mut World); 2]; 2] = [[compact, delete], [delete, compact]];
    for [forgotten, later] in orders {
        let mut world = World::new();
        world.write(0, &[put(1, 0), put(1, 1), put(1, 2)]);
        world.write(0, &[remove(1)]);
        let backup = world.nodes[0].replica.base_mut().clone();
        forgotten(&mut world);
        world.settle();
        *world.nodes[0].replica.base_mut() = backup;
        world.restart(0, false);
        later(&mut world);
        world.settle();
        for node in 0..3 {
            let values = [0, 2].map(|key| world.read(node, Kind::Map, key));
            assert_eq!(values, [None, Some(value(1, 2))]);
        }
    }
}

#[test]
fn a_restored_owner_that_has_forgotten_a_compaction_must_sync_before_the_next() {
    let mut world = World::new();
    world.write(0, &[put(1, 0), put(1, 1), put(1, 2)]);
    let backup = world.nodes[0].replica.base_mut().clone();
    world.write(0, &[remove(0)]);
    world.compact();
    world.settle();
    *world.nodes[0].replica.base_mut() = backup;
    world.restart(0, false);
    world.nodes[0].replica.note_restored();
    world.write(0, &[put(2, 3), put(2, 4)]);
    world.write(0, &[remove(3)]);
    for _ in 0..2 {
        assert!(!world.nodes[0].replica.admit_compaction());
        world.restart(0, true);
    }
    world.write(0, &[remove(1)]);
    world.settle();
    world.restart(0, true);
    assert!(world.nodes[0].replica.admit_compaction());
    world.compact();
    world.settle();
    for node in 0..3 {
        let values = [0, 1, 2, 3, 4].map(|key| world.read(node, Kind::Map, key));
        assert_eq!(values, [None, None, Some(value(1, 2)), None, Some(value(2, 4))]);
    }
}

#[test]
fn a_refused_withdrawal_is_retried_and_nothing_is_discarded_until_then() {
    for restarts in [false, true] {
        let mut world = World::new();
        world.write(0, &[put(1, 0), put(1, 1)]);
        world.settle();
        world.write(1, &[remove(0)]);
        world.write(0, &[remove(1)]);
        world.compact();
        world.meet(1, 2);
        // There is room for the remover's feed, but for none that withdraws.
        world.nodes[0].replica.log.set_max_feeds(3);
        world.meet(2, 0);
        assert_eq!(world.read(0, Kind::Map, 0), Some(value(1, 0)));
        let owner = &mut world.nodes[0];
        let outputs = owner.handle(NOW, Input::Discard { token: 7, runs: BTreeMap::new() });
        assert_eq!(outputs, [Output::Refused { token: 7, why: WriteError::Feeds }]);
        owner.replica.log.set_max_feeds(Config::default().max_feeds);
        if restarts {
            world.restart(0, true);
        }
        run_timeouts(&mut world.nodes[0], NOW + Duration::from_secs(60));
        assert_eq!(world.read(0, Kind::Map, 0), None);
    }
}

#[test]
fn the_dead_values_of_an_expelled_member_are_dropped_and_its_unseen_writes_undo_nothing() {
    for is_expelled_first in [false, true] {
        let mut world = World::new();
        world.write(1, &[put(1, 0), put(1, 1)]);
        world.settle();
        world.write(1, &[remove(0)]);
        world.write(0, &[remove(1)]);
        if !is_expelled_first {
            world.compact();
            [(0, 2), (2, 1), (2, 1)].into_iter().for_each(|(one, other)| world.meet(one, other));
        }
        // Otherwise the third node would sign a keep for the write that the owner hasn't seen.
        world.nodes[2].replica.note_restored();
        change(&mut world.nodes[0], 1, Access::Remove);
        world.compact();
        world.settle();
        assert!([0, 2].iter().all(|node| world.read(*node, Kind::Map, 0) == Some(value(1, 0))));
        assert!(!world.stores(&value(1, 1)));
    }
}

#[test]
fn an_origin_has_stable_bytes_and_is_no_operation() {
    let id = entry(1, None, 0).header().id();
    let origin = compact::Origin::after(None, &id, Hybrid::from_bits(7));
    let one = 1_u64.to_be_bytes();
    let bytes = [&[0x80][..], &7_u64.to_be_bytes(), peer(1).as_bytes(), &one, &one].concat();
    assert_eq!(compact::Origin::decode(&bytes), Some(origin));
    assert!((0..bytes.len()).all(|len| compact::Origin::decode(&bytes[..len]).is_none()));
    assert!(Op::decode(&bytes).is_err());
}
