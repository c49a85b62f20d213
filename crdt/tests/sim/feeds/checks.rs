//! Invariants and final checks.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use aether_core::Hash;
use aether_crdt::proto::{
    id::{EntryId, FeedId, Position},
    map,
    replica::{Replica, Warning},
    store::EntryStore,
    sync::{Row, digest},
};
use aether_sim::{Mixed, NodeId, Run, Scenario, World};

use super::{
    Event, SpaceSim,
    host::{Host, Rows},
};

/// The additions that users attempted, and those that were acknowledged.
#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) attempted: BTreeSet<Vec<u8>>,
    /// The acknowledged entries, each with its writer and the keys that it added to the `log` set.
    pub(super) written: BTreeMap<EntryId, (NodeId, Vec<Vec<u8>>)>,
}

impl Model {
    fn acknowledged(&self) -> BTreeSet<Vec<u8>> {
        self.written.values().flat_map(|(_, keys)| keys.iter().cloned()).collect()
    }
}

/// Creates a simulation which checks that no honest node is ever reported as faulty, and that only
/// synced data is sent.
pub(super) fn world(run: Run, scenario: Scenario, sim: &SpaceSim) -> World<SpaceSim> {
    let mut world = World::new(run, scenario, sim.clone());
    let (subject, model) = (sim.clone(), Rc::clone(&sim.model));
    let mut outrun = BTreeSet::new();
    world.invariant("nobody honest is blamed, and what is said is synced", move |world| {
        for (node, event) in world.observed() {
            let incarnation = (*node, world.life(*node));
            look(world, &subject, *node, event, &model)?;
            if matches!(event, Event::Outrun) && !outrun.insert(incarnation) {
                return Err(format!(
                    "{node} takes its disk for an old copy twice in one incarnation"
                ));
            }
        }
        Ok(())
    });
    // The entries that each node held after a sync, by digest.
    let mut known: BTreeMap<Hash, BTreeSet<EntryId>> = BTreeMap::new();
    let mut last: BTreeMap<NodeId, (Position, BTreeMap<FeedId, Row>)> = BTreeMap::new();
    world.invariant("equal digests mean equal entries", move |world| {
        let Some(node) = world.touched() else { return Ok(()) };
        let Some(host) = world.node(node).and_then(Mixed::honest) else { return Ok(()) };
        let (synced, rows) = (host.replica.synced(), host.replica.rows());
        let is_seen = |(then, seen): &(Position, _)| *then == synced && seen == rows;
        if !host.replica.is_synced() || last.get(&node).is_some_and(is_seen) {
            return Ok(());
        }
        last.insert(node, (synced, rows.clone()));
        let kept = host.replica.store().catalog().feeds().iter();
        let kept = kept.map(|known| (known.id(), Row::of(known.id(), known.feed())));
        let kept: BTreeMap<FeedId, Row> = kept.filter(|(_, row)| !row.is_empty()).collect();
        if kept != *rows {
            return Err(format!("{node} says other rows than those of what it keeps"));
        }
        let entries = entries(host);
        let first = known.entry(digest(rows.values())).or_insert_with(|| entries.clone());
        match first.symmetric_difference(&entries).next() {
            None => Ok(()),
            Some(id) => Err(format!("{node}: one digest, and different entries, as {id:?}")),
        }
    });
    world
}

fn look(
    world: &World<SpaceSim>,
    sim: &SpaceSim,
    node: NodeId,
    event: &Event,
    model: &RefCell<Model>,
) -> Result<(), String> {
    match event {
        Event::Violated(what) => return Err(format!("{node}: {what}, which isn't synced")),
        Event::Faulted(by, fault) if sim.liar != Some(*by) => {
            return Err(format!("{node} blames {by} for {fault:?}"));
        }
        Event::Faulted(..) => world.sometimes("liar found out"),
        Event::Forked(feed, evidence) => {
            let author = sim.ids[&feed.author];
            if sim.liar != Some(author) {
                return Err(format!("{node} says that {author} forked its feed"));
            }
            world.sometimes("fork seen");
            if evidence.number() == 1 {
                world.sometimes("fork at number 1 seen");
            }
        }
        Event::Warned(Warning::Twin) if sim.twins.is_some() => world.sometimes("twin found"),
        Event::Warned(Warning::Twin) if sim.liar.is_none() => {
            return Err(format!("{node} takes itself for another with its key"));
        }
        Event::Warned(warning) => world.sometimes(match warning {
            Warning::Ahead { .. } => "own clock found ahead",
            Warning::Waiting { .. } => "own entries wait",
            _ => "others' entries wait",
        }),
        Event::Outrun if sim.liar.is_none() => {
            return Err(format!("{node} takes its disk for an old copy"));
        }
        Event::Outrun => world.sometimes("liar ended a feed"),
        Event::Written(id, keys) => {
            model.borrow_mut().written.insert(*id, (node, keys.clone()));
        }
    }
    Ok(())
}

/// All entries that a replica retains.
pub(super) fn entries(host: &Host) -> BTreeSet<EntryId> {
    let store = host.replica.store();
    let all = store.order(Position::ZERO).map(|row| {
        let Ok((_, local, tip)) = row;
        EntryId { feed: store.catalog().at(local).id(), number: tip.number, hash: tip.hash }
    });
    all.collect()
}

pub(super) fn all_agree(world: &World<SpaceSim>, sim: &SpaceSim) -> bool {
    // Wait until the replica is idle: feed summaries include only synced data, while collections
    // also show unsynced data.
    let is_idle = |replica: &Replica<Rows>| {
        let store = replica.store();
        replica.is_synced() && store.stale().is_empty() && !store.is_dropping()
    };
    let mut all = sim.honest(world).map(|host| &host.replica);
    let Some(first) = all.next() else { return true };
    is_idle(first) && all.all(|other| other.rows() == first.rows() && is_idle(other))
}

/// The state hash of a replica's collections.
fn state(host: &Host) -> Hash {
    let store = host.replica.store();
    let Ok(hash) = map::state_hash(store.rows(), store.catalog());
    hash
}

/// Checks that collections are a function of the retained entries: equal on all replicas, and on
/// one that ingests them sequentially.
pub(super) fn check_state(world: &World<SpaceSim>, sim: &SpaceSim) {
    let states: BTreeSet<Hash> = sim.honest(world).map(state).collect();
    assert_eq!(states.len(), 1, "replicas with the same entries show different collections");
    for host in sim.honest(world) {
        let Ok(mut fresh) = EntryStore::open(Rows::new());
        let store = host.replica.store();
        for row in store.order(Position::ZERO) {
            let Ok((_, local, tip)) = row;
            let Ok(entry) = store.entry(local, tip);
            let entry = entry.expect("what has a place is kept");
            let Ok(taken) = fresh.take(&entry, store.catalog().at(local).authority());
            assert!(taken.placed.is_kept(), "{:?} is {:?}", entry.header().id(), taken.placed);
        }
        for collection in fresh.stale().clone() {
            let Ok(()) = fresh.rebuild(&collection);
        }
        let Ok(hash) = map::state_hash(fresh.rows(), fresh.catalog());
        assert!(states.contains(&hash), "a fresh replica shows other collections");
    }
}

/// Checks that acknowledged ⊆ final ⊆ attempted.
pub(super) fn check_written(world: &World<SpaceSim>, sim: &SpaceSim) {
    let model = sim.model.borrow();
    for host in sim.honest(world) {
        let held = entries(host);
        for (id, (node, _)) in &model.written {
            assert!(held.contains(id), "{node} wrote {id:?}, which is lost");
        }
        for known in host.replica.store().catalog().feeds() {
            // All replicas know of the forks, since forks are part of the feed summaries and thus
            // of the digest.
            if known.feed().tips().len() > 1 {
                world.sometimes("both branches of a fork kept");
            }
        }
        let store = host.replica.store();
        let all = map::scan(&super::workload::log(), map::Keys::All, store.rows());
        let last: BTreeSet<Vec<u8>> = all
            .map(|row| {
                let Ok((key, _)) = row;
                key
            })
            .collect();
        assert!(model.acknowledged().is_subset(&last), "what users were told is added is gone");
        assert!(last.is_subset(&model.attempted), "something is there that nobody added");
        check_tally(host, &model);
    }
}

/// Checks the counter, which is incremented in the same write as each added key.
fn check_tally(host: &Host, model: &Model) {
    let store = host.replica.store();
    let tally = super::workload::tally();
    let Ok(sum) = map::counter::value(&tally, b"", store.rows());
    let count = |keys: &BTreeSet<Vec<u8>>| i128::try_from(keys.len()).expect("few");
    let bounds = count(&model.acknowledged())..=count(&model.attempted);
    assert!(bounds.contains(&sum), "{sum} is counted, and not within {bounds:?}");
}
