//! Tests of the planner, with simulated nodes that finish their moves in a seeded random order.

use aether_core::SecretKey;
use aether_mesh::identity::peer_id;
use aether_sim::Draw;

use super::*;

struct World {
    table: Table,
    members: BTreeSet<PeerId>,
    /// The nodes that never finish fetching.
    dead: BTreeSet<PeerId>,
    draw: Draw,
}

fn node(number: u8) -> PeerId {
    peer_id(&SecretKey::from_bytes([number; 32]).public())
}

impl World {
    fn new(layout: Layout, seed: u64) -> Self {
        let table = Table { epoch: 1, ..Table::new(node(0), layout) };
        let draw = Draw::new(seed);
        Self { members: table.nodes.clone(), table, dead: BTreeSet::new(), draw }
    }

    /// Runs the planner and advances one random shard. Returns the number of copies fetched.
    fn step(&mut self) -> usize {
        if let Some(drained) = self.table.drained() {
            self.members.remove(&drained);
        }
        self.table.plan(&self.members);
        let number = self.draw.below(self.table.shards.len());
        let shard = &mut self.table.shards[number];
        shard.ticket.get_or_insert(Secret(String::new()));
        assert!(shard.replicas.is_disjoint(&shard.joining) && shard.replicas.len() <= 3);
        assert!(!shard.leaving.iter().any(|node| shard.wants(node)));
        if let Some(node) = shard.joining.difference(&self.dead).next().copied() {
            shard.enter(&Report::Fetched(node));
            return 1;
        }
        shard.enter(&Report::Filled);
        if shard.joining.is_empty() {
            shard.enter(&Report::Moved(shard.clone()));
        }
        0
    }

    fn settle(&mut self) -> usize {
        let mut fetched = 0;
        for _ in 0..20_000 {
            fetched += self.step();
            if self.table.is_settled() {
                let loads = || self.members.iter().map(|node| self.table.load(node));
                assert!(loads().max() <= loads().min().map(|min| min + 1), "{:?}", self.table);
                let wanted = self.members.len().min(3);
                assert!(self.table.shards.iter().all(|shard| shard.replicas.len() == wanted));
                return fetched;
            }
        }
        panic!("the table did not settle: {:?}", self.table);
    }
}

#[test]
fn a_new_node_fetches_its_share_and_no_more() {
    let mut world = World::new(Layout::default(), 0);
    world.members.extend((1..5).map(node));
    world.settle();
    world.members.insert(node(5));
    assert_eq!(world.settle(), 16 * 3 / 6);
    world.table.drain(node(0)).unwrap();
    assert!(world.settle() <= 16 * 3 / 6 + 2);
    assert!(!world.table.nodes.contains(&node(0)));
}

#[test]
fn any_order_of_joins_deaths_drains_and_splits_settles() {
    for seed in 0..50 {
        let mut world = World::new(Layout { shards: 5, ..Layout::default() }, seed);
        for next in 1..20 {
            let any = node(world.draw.below(next.into()).try_into().unwrap());
            match world.draw.below(4) {
                0 => _ = world.table.split(world.draw.below(world.table.shards.len())),
                1 if world.table.drain(any).is_ok() && next % 2 == 0 => _ = world.dead.insert(any),
                1 => {}
                _ => _ = world.members.insert(node(next)),
            }
            (0..world.draw.below(20)).for_each(|_| _ = world.step());
        }
        world.settle();
        let mut ranges: Vec<_> =
            world.table.shards.iter().map(|shard| shard.points.clone()).collect();
        ranges.sort_by_key(|range| range.start);
        let end = ranges.iter().try_fold(0, |end, range| (range.start == end).then_some(range.end));
        assert_eq!(end, Some(SLOTS), "seed {seed}");
    }
}

#[test]
fn drains_need_enough_nodes_and_splits_of_a_shard_do_not_overlap() {
    let mut world = World::new(Layout { shards: 1, ..Layout::default() }, 0);
    world.members.extend((1..4).map(node));
    world.settle();
    assert!(world.table.drain(node(9)).is_err());
    world.table.drain(node(1)).unwrap();
    assert!(world.table.drain(node(2)).is_err());
    world.settle();
    assert_eq!(world.table.split(0).unwrap(), 1);
    assert!([0, 1, 2].iter().all(|number| world.table.split(*number).is_err()));
    assert_eq!(world.table.owners(0).collect::<Vec<_>>(), [0]);
    world.settle();
    assert_eq!([0, u32::MAX].map(|slot| world.table.owners(slot).collect::<Vec<_>>()), [[1], [0]]);
}

#[test]
fn one_large_tag_causes_few_splits() {
    let mut world = World::new(Layout::default(), 0);
    world.settle();
    while world.table.split_large(0) {
        world.settle();
    }
    assert_eq!(world.table.shards.len(), 16 + 3);
}

#[test]
fn a_recovering_shard_is_not_moved_until_its_group_is_recreated() {
    let mut world = World::new(Layout { shards: 1, ..Layout::default() }, 0);
    world.members.extend([node(1), node(2)]);
    world.settle();
    let mut table = world.table;
    table.recover(0, node(1), &[node(1), node(2)].into());
    // The directory's Raft group has just been recovered, and the node that holds the shard's copy
    // has not rejoined that group yet.
    table.plan(&[node(0)].into());
    let shard = &mut table.shards[0];
    assert_eq!((&shard.replicas, &shard.joining), (&[node(1)].into(), &[node(2)].into()));
    shard.enter(&Report::Recovered(node(2), Secret("other".to_owned())));
    assert_eq!(shard.recovering, Some(node(1)));
    shard.enter(&Report::Recovered(node(1), Secret("new".to_owned())));
    assert_eq!((shard.recovering, &shard.ticket), (None, &Some(Secret("new".to_owned()))));
}
