//! Invariants checked at every step and at the end.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use aether_crdt::proto::{
    id::{EntryId, Position},
    map,
    partitions::{Level, Placement, placement::items},
    store::EntryStore,
};
use aether_sim::{NodeId, Run, Scenario, World};

use super::{Event, MapSim, node::entries, space_index::SpaceIndex};
use crate::feeds::host::{OWN, Rows};

/// The users' requests and their results.
#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) attempted: BTreeSet<u32>,
    /// Whether membership is stable, so that quorums intersect.
    pub(super) is_strict: bool,
    acknowledged: BTreeSet<u32>,
    /// The acknowledged keys that a quorum held.
    at_quorum: BTreeSet<u32>,
    /// Acknowledged entries, with their partition and number of holders.
    held: BTreeMap<EntryId, (u16, usize)>,
    /// Reads in flight that must return an earlier acknowledged write.
    reads: BTreeSet<(NodeId, u32, u64)>,
}

pub(super) fn world(run: Run, scenario: Scenario, sim: &MapSim) -> World<MapSim> {
    let mut world = World::new(run, scenario, sim.clone());
    let (subject, model) = (sim.clone(), Rc::clone(&sim.model));
    world.invariant("what was acknowledged is held, and shown", move |world| {
        for (node, event) in world.observed() {
            look(world, &subject, *node, event, &model)?;
        }
        Ok(())
    });
    world
}

fn look(
    world: &World<MapSim>,
    sim: &MapSim,
    node: NodeId,
    event: &Event,
    model: &RefCell<Model>,
) -> Result<(), String> {
    let mut model = model.borrow_mut();
    match event {
        Event::Violated(what) => return Err(format!("{node}: {what}")),
        Event::Held(partition, entry, count) => {
            let holders = holders(world, *partition, entry);
            if holders < *count {
                return Err(format!("{entry:?} is said to be held by {count}, not {holders}"));
            }
            model.held.insert(*entry, (*partition, *count));
        }
        Event::Put(key, level) => {
            model.acknowledged.insert(*key);
            if *level >= Level::Quorum {
                model.at_quorum.insert(*key);
            }
        }
        Event::ReadStarted(id, key) => {
            if model.at_quorum.contains(key) {
                model.reads.insert((node, world.life(node), *id));
            }
        }
        Event::ReadFinished(id, key, is_there) => {
            let is_due = model.reads.contains(&(node, world.life(node), *id));
            if is_due {
                world.sometimes("read after a write");
            }
            if is_due && model.is_strict && !is_there {
                return Err(format!("{node} doesn't see key {key}, which a quorum held before"));
            }
        }
        Event::Dropped(partition, owners, dropped) => {
            for entry in dropped {
                for owner in owners {
                    let owner = sim.ids[owner];
                    if !held_by(world, owner, *partition).contains(entry) {
                        return Err(format!("{node} drops {entry:?}, which {owner} lacks"));
                    }
                }
            }
            // Dropping a surplus replica may lower the required count: there may be fewer owners
            // than before, and joining members have yet to fetch their replicas.
            for (entry, (_, count)) in model.held.iter_mut().filter(|(_, (of, _))| of == partition)
            {
                if dropped.contains(entry) {
                    *count = owners.len().min(*count);
                }
                let holders = holders(world, *partition, entry);
                if holders < *count {
                    let what = "was acknowledged as held by";
                    return Err(format!("{entry:?} {what} {count}, and is by {holders}"));
                }
            }
        }
    }
    Ok(())
}

/// Returns the entries of a partition that a node holds durably.
fn held_by(world: &World<MapSim>, node: NodeId, partition: u16) -> BTreeSet<EntryId> {
    let place = SpaceIndex::of(partition);
    if let Some(up) = world.node(node) {
        let host = up.hosts.get(&place);
        return host.map(|host| entries(&host.replica)).unwrap_or_default().into_iter().collect();
    }
    let rows = world.disk(node).iter().filter_map(|(key, value)| {
        let (of, row) = SpaceIndex::split(key);
        let is_row = of == place && !row.is_empty() && row != OWN;
        is_row.then(|| (row.to_vec(), value.to_vec()))
    });
    let rows: Rows = rows.collect();
    let Ok(store) = EntryStore::open(rows);
    let all = store.order(Position::ZERO).map(|row| {
        let Ok((_, local, tip)) = row;
        EntryId { feed: store.catalog().at(local).id(), number: tip.number, hash: tip.hash }
    });
    all.collect()
}

/// Returns the number of nodes that hold an entry.
fn holders(world: &World<MapSim>, partition: u16, entry: &EntryId) -> usize {
    world.ids().filter(|node| held_by(world, *node, partition).contains(entry)).count()
}

/// Whether all nodes agree on the membership, each has complete replicas of exactly the partitions
/// it owns, and each partition's owners have converged.
pub(super) fn is_settled(world: &World<MapSim>, sim: &MapSim) -> bool {
    let placements: Option<Vec<&Placement>> =
        world.nodes().map(|(_, node)| node.rebalancer.placement()).collect();
    let Some(placement) = placements.as_ref().and_then(|all| all.first()) else { return false };
    let agree = placements.iter().flatten().all(|other| other == placement);
    let is_kept = world.nodes().all(|(_, node)| {
        let progress = node.rebalancer.progress();
        progress.whole == progress.owned && progress.parting == 0 && node.operations.is_empty()
    });
    agree
        && is_kept
        && placement.partitions().all(|partition| {
            let place = SpaceIndex::of(partition);
            let owners = placement.owners(partition).iter().map(|owner| sim.ids[owner]);
            let hosts = owners.map(|owner| world.node(owner)?.hosts.get(&place));
            let rows: Option<Vec<_>> = hosts
                .map(|host| {
                    let replica = &host?.replica;
                    replica.is_synced().then(|| replica.rows())
                })
                .collect();
            rows.is_some_and(|rows| rows.windows(2).all(|pair| pair[0] == pair[1]))
        })
}

/// Checks that acknowledged writes ⊆ final state ⊆ attempted writes.
pub(super) fn check_end(world: &World<MapSim>, sim: &MapSim) {
    let model = sim.model.borrow();
    let mut found = BTreeSet::new();
    for (_, node) in world.nodes() {
        for (place, host) in node.hosts.iter().filter(|(place, _)| place.partition().is_some()) {
            let store = host.replica.store();
            let placement = node.rebalancer.placement().expect("all have one");
            for item in map::scan(&items(), map::Keys::All, store.rows()) {
                let Ok((key, alive)) = item;
                let Ok(elements) = alive.elements(store.rows(), store.catalog());
                assert_eq!(Some(placement.partition_of(&key)), place.partition());
                assert!(elements.iter().all(|element| element.value == key));
                found.insert(u32::from_be_bytes(key.try_into().expect("four bytes")));
            }
        }
    }
    assert!(model.acknowledged.is_subset(&found), "what users were told is written is gone");
    assert!(found.is_subset(&model.attempted), "something is there that nobody wrote");
}
