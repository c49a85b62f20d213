//! Tests of the [module](super): random histories with and without discarding.

use std::collections::BTreeMap;

use aether_core::{Hash, SecretKey};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha12Rng;

use super::*;
use crate::log::proto::{
    entry::{Authority, Collection, Draft, Place},
    id::SpaceId,
    map::{Action, Edit},
    store::Dropped,
    time::Wall,
};

type Memory = BTreeMap<Vec<u8>, Vec<u8>>;

const AUTHORS: u8 = 3;

fn key(author: u8) -> SecretKey {
    SecretKey::from_bytes([author + 1; 32])
}

fn feed(author: u8) -> FeedId {
    FeedId { author: key(author).public(), incarnation: 1 }
}

fn open() -> EntryStore<Memory> {
    let Ok(store) = EntryStore::open(Memory::new());
    store
}

fn state(store: &EntryStore<Memory>) -> Hash {
    let Ok(hash) = map::state_hash(store.rows(), store.catalog());
    hash
}

/// The authors and their entries.
struct World {
    rng: ChaCha12Rng,
    /// Each author's store, and all entries that it wrote.
    stores: Vec<EntryStore<Memory>>,
    feeds: Vec<Vec<Entry>>,
    millis: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let stores = (0..AUTHORS).map(|_| open()).collect();
        let feeds = (0..AUTHORS).map(|_| Vec::new()).collect();
        Self { rng: ChaCha12Rng::seed_from_u64(seed), stores, feeds, millis: 1_800_000_000_000 }
    }

    fn edit(&mut self) -> Edit {
        let kinds = [Kind::Map, Kind::Map, Kind::Set, Kind::Counter, Kind::Register];
        let kind = kinds[self.rng.random_range(0..kinds.len())];
        let key = match kind {
            Kind::Register => Vec::new(),
            _ => vec![self.rng.random_range(b'a'..=b'c')],
        };
        let is_removal = self.rng.random_bool(0.3);
        let action = match kind {
            _ if is_removal && kind == Kind::Counter => Action::Reset,
            _ if is_removal => Action::Remove,
            Kind::Set => Action::Put(Vec::new()),
            Kind::Counter => Action::Add(1),
            // Some values are stored inline in their slots, and some in payloads.
            _ => Action::Put(vec![self.rng.random(); self.rng.random_range(1..40)]),
        };
        Edit::new(Collection::new(kind, "all"), key, action).unwrap()
    }

    /// An author writes an entry.
    fn write(&mut self, author: u8) {
        let count = self.rng.random_range(1..4);
        let edits: Vec<Edit> = (0..count).map(|_| self.edit()).collect();
        self.put(author, &edits);
    }

    fn put(&mut self, author: u8, edits: &[Edit]) {
        let store = &mut self.stores[usize::from(author)];
        let drafted = map::draft(edits, &feed(author), store.rows(), store.catalog()).unwrap();
        if drafted.ops.is_empty() {
            return;
        }
        let mut draft = Draft::new();
        for (collection, op) in drafted.ops {
            draft.op(collection, op).unwrap();
        }
        let own = &mut self.feeds[usize::from(author)];
        let space = SpaceId::from_hash(Hash::from_bytes([5; 32]));
        let place = match own.last() {
            Some(last) => Place::after(last.header(), Authority::Genesis).unwrap(),
            None => Place::first(space, feed(author), Authority::Genesis),
        };
        self.millis += 1;
        let entry = draft.sign(&key(author), place, Wall::from_millis(self.millis)).unwrap();
        let Ok(taken) = store.take(&entry, Authority::Genesis);
        assert!(taken.placed.is_new());
        own.push(entry);
    }

    /// Delivers the next entry of a feed to a store, if there is one.
    fn take(&mut self, at: usize, of: usize) {
        deliver(&mut self.stores[at], &self.feeds[of], 1);
    }

    /// Runs random writes and partial deliveries.
    fn pass(&mut self, steps: usize) {
        for _ in 0..steps {
            let author = self.rng.random_range(0..AUTHORS);
            if self.rng.random_bool(0.5) {
                self.write(author);
            } else {
                let from = usize::from(self.rng.random_range(0..AUTHORS));
                self.take(author.into(), from);
            }
        }
    }

    /// Delivers all entries to all stores, in some order.
    fn deliver_all(&mut self) {
        for store in 0..self.stores.len() {
            self.meet_at(store);
        }
    }

    fn meet_at(&mut self, store: usize) {
        let first: usize = self.rng.random_range(0..3);
        for of in 0..3 {
            deliver(&mut self.stores[store], &self.feeds[(first + of) % 3], usize::MAX);
        }
    }

    /// Arbitrary ranges of entries that a Byzantine owner might discard.
    fn arbitrary_runs(&mut self) -> BTreeMap<FeedId, Vec<Run>> {
        let mut runs = BTreeMap::new();
        for author in 0..AUTHORS {
            let top = self.feeds[usize::from(author)].len() as u64;
            let first = self.rng.random_range(1..=top.max(1));
            let last = self.rng.random_range(first..=top.max(first));
            runs.insert(feed(author), vec![Run { first, last }]);
        }
        runs
    }
}

/// Delivers up to `most` further entries of a feed to a store.
fn deliver(store: &mut EntryStore<Memory>, entries: &[Entry], most: usize) {
    let Some(first) = entries.first() else { return };
    let tips = store.known(&first.header().feed()).map(|known| known.feed().tips());
    let held = tips.and_then(|tips| tips.first().map(|tip| tip.number)).unwrap_or(0);
    for entry in entries.iter().skip(usize::try_from(held).unwrap()).take(most) {
        let Ok(taken) = store.take(entry, Authority::Genesis);
        assert!(taken.placed.is_new());
    }
}

fn discard(store: &mut EntryStore<Memory>, found: &BTreeMap<FeedId, Vec<Run>>) {
    for (feed, runs) in found {
        let Ok(_) = store.discard(*feed, runs);
    }
}

/// Drops payloads a few operations at a time, until no more can be dropped.
fn drop_all(store: &mut EntryStore<Memory>, must: bool) -> Dropped {
    loop {
        let Ok(dropped) = store.drop_some(3, must);
        if dropped != Dropped::More {
            return dropped;
        }
    }
}

fn rebuild(store: &mut EntryStore<Memory>) {
    for collection in store.stale().clone() {
        let Ok(()) = store.rebuild(&collection);
    }
}

fn payloads(store: &EntryStore<Memory>) -> usize {
    store.rows().keys().filter(|row| row[0] == 4).count()
}

fn seeds() -> impl Iterator<Item = u64> {
    let one = std::env::var("AETHER_SEED").ok().and_then(|seed| seed.parse().ok());
    let (first, count) = one.map_or((0, aether_checks::size(20, 100)), |seed| (seed, 1));
    first..first + count
}

#[test]
fn what_is_found_can_be_discarded_anywhere_and_nothing_changes() {
    let (mut entries, mut lagging) = (0, 0);
    for seed in seeds() {
        println!("AETHER_SEED={seed}");
        let mut world = World::new(seed);
        let mut all: BTreeMap<FeedId, Vec<Run>> = BTreeMap::new();
        for _ in 0..3 {
            world.pass(60);
            let owner = world.rng.random_range(0..world.stores.len());
            let Ok(found) = find(&world.stores[owner], |_, _| {});
            entries += found.entries;
            for (feed, runs) in &found.runs {
                all.entry(*feed).or_default().extend(runs.clone());
            }
            // The owner drops the payloads at once, and the others eventually.
            let before = (state(&world.stores[owner]), payloads(&world.stores[owner]));
            let waits = world.stores[owner].is_dropping();
            discard(&mut world.stores[owner], &found.runs);
            let dropped = drop_all(&mut world.stores[owner], false);
            assert!(waits || dropped == Dropped::Done { is_seen: false }, "what is found dead is");
            let after = (state(&world.stores[owner]), payloads(&world.stores[owner]));
            assert!(world.stores[owner].stale().is_empty(), "all was dead");
            assert_eq!(after.0, before.0);
            assert!(waits || (before.1 - after.1) as u64 == found.entries);
            // In this store an entry may precede the entries whose dots it removes, so one pass
            // isn't enough.
            let mut rest = world.stores[owner].clone();
            let more = (0..9).find_map(|_| {
                let Ok(more) = find(&rest, |_, _| {});
                discard(&mut rest, &more.runs);
                drop_all(&mut rest, false);
                (more.entries == 0).then_some(())
            });
            assert!(more.is_some(), "it comes to an end");
            assert_eq!(state(&rest), before.0);
            let other = (owner + 1) % 3;
            discard(&mut world.stores[other], &found.runs);
            lagging += usize::from(drop_all(&mut world.stores[other], false) == Dropped::Later);
            assert!(world.stores[other].stale().is_empty(), "what is alive is left");
        }
        let mut plain = open();
        world.feeds.iter().for_each(|feed| deliver(&mut plain, feed, usize::MAX));
        let mut late = open();
        discard(&mut late, &all);
        world.stores.push(late);
        world.deliver_all();
        for store in &mut world.stores {
            discard(store, &all);
            // The entry that superseded a value may have been discarded before this store received
            // it.
            assert!(matches!(drop_all(store, true), Dropped::Done { .. }));
            assert!(store.stale().is_empty(), "nothing has to be made anew");
            assert_eq!(state(store), state(&plain));
            let Ok(again) = EntryStore::open(store.rows().clone());
            assert!(!again.is_dropping());
        }
        let left: Vec<usize> = world.stores.iter().map(payloads).collect();
        assert!(left.iter().all(|count| *count == left[0]), "all keep the same: {left:?}");
    }
    assert!(entries > 10 * seeds().count() as u64 || seeds().count() == 1, "{entries} were dead");
    assert!(lagging > seeds().count() / 10 || seeds().count() == 1, "{lagging} had to wait");
}

#[test]
fn whatever_is_discarded_all_come_to_the_same() {
    for seed in seeds() {
        println!("AETHER_SEED={seed}");
        let mut world = World::new(seed);
        world.pass(120);
        let lies = [world.arbitrary_runs(), world.arbitrary_runs()];
        // One store learns of the discards while empty, one midway, and one at the end.
        let mut late = open();
        lies.iter().for_each(|lie| discard(&mut late, lie));
        world.stores.push(late);
        discard(&mut world.stores[0], &lies[0]);
        drop_all(&mut world.stores[0], world.rng.random());
        rebuild(&mut world.stores[0]);
        world.pass(20);
        world.deliver_all();
        let mut states = Vec::new();
        for store in &mut world.stores {
            lies.iter().rev().for_each(|lie| discard(store, lie));
            assert!(matches!(drop_all(store, true), Dropped::Done { .. }));
            rebuild(store);
            states.push((state(store), payloads(store)));
        }
        assert!(states.iter().all(|state| *state == states[0]), "{states:?}");
    }
}

#[test]
fn what_changes_a_document_stays() {
    let mut store = open();
    let mut draft = Draft::new();
    draft.op(Collection::new(Kind::Document, "notes"), vec![1]).unwrap();
    let space = SpaceId::from_hash(Hash::from_bytes([5; 32]));
    let place = Place::first(space, feed(0), Authority::Genesis);
    let entry = draft.sign(&key(0), place, Wall::from_millis(1_800_000_000_000)).unwrap();
    let Ok(taken) = store.take(&entry, Authority::Genesis);
    assert!(taken.placed.is_new());
    assert_eq!(find(&store, |_, _| {}), Ok(Discardable::default()));
}

#[test]
fn a_removal_of_what_has_not_come_stays() {
    let mut world = World::new(0);
    let edit = |action| Edit::new(Collection::new(Kind::Map, "all"), "k", action).unwrap();
    for value in 0..2 {
        world.put(0, &[edit(Action::Put(vec![value]))]);
    }
    let entries = world.feeds[0].clone();
    deliver(&mut world.stores[1], &entries, usize::MAX);
    world.put(1, &[edit(Action::Remove)]);
    // This store lacks the second put, which supersedes the first and is later removed. So the
    // first value is still live here.
    let mut store = open();
    deliver(&mut store, &entries[..1], usize::MAX);
    deliver(&mut store, &world.feeds[1], usize::MAX);
    assert_eq!(find(&store, |_, _| {}), Ok(Discardable::default()));
}
