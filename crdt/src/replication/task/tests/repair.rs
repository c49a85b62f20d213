//! Repair: rows are damaged one by one, the spaces are rebuilt, and a peer supplies lost data.

use aether_store::Keyspace;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha12Rng;

use super::*;
use crate::log::proto::map;

impl Side {
    fn state(&self) -> aether_core::Hash {
        let entries = self.driver.spaces[&genesis().space_id()].replica.store();
        map::state_hash(entries.rows(), entries.catalog()).unwrap()
    }
}

/// Damages a value that is stored.
fn damage(store: &Store, faults: &Faults, keyspace: &Keyspace, key: &[u8], bit: usize) {
    let value = keyspace.get(key).unwrap().unwrap();
    let mut batch = Batch::new();
    batch.put(keyspace, key, &value);
    faults.flip_next_write(bit);
    store.commit(batch, Durability::Synced).wait().unwrap();
    keyspace.get(key).unwrap_err();
}

/// Repairs the folder of the node with this key, as a program would. Returns the outcome.
fn repair_folder(damaged: &Path, new: &Path, key: u8) -> Repaired {
    let wreck = aether_store::DamagedStore::open(damaged, &Options::default()).unwrap();
    let store = Store::open(new, Options::default()).unwrap();
    wreck.copy(&store, &REPAIRED).unwrap();
    let key = SecretKey::from_bytes([key; 32]);
    let mut last = 0;
    let on_progress = |progress: RepairProgress<'_>| {
        assert!(progress.name == "room" && progress.done <= progress.of);
        last = progress.of;
    };
    let all = repair_spaces(wreck.store(), &store, &key, on_progress).unwrap();
    let [repaired] = &all[..] else { panic!("{all:?}") };
    assert!(last >= repaired.entries);
    repaired.clone()
}

/// Two fully synced nodes that each wrote `count` entries.
async fn written(homes: [&Path; 2], count: u8) -> [Side; 2] {
    let (mut one, mut other) = (open(homes[0], 1, None), open(homes[1], 2, None));
    one.link(&other);
    other.link(&one);
    for n in 0..count {
        for side in [&mut one, &mut other] {
            drop(side.put(&[n / 2], 200 * usize::from(n)));
            side.settle().await;
        }
        exchange(&mut one, &mut other).await;
    }
    assert_eq!(one.status().digest, other.status().digest);
    [one, other]
}

#[tokio::test]
async fn what_is_whole_is_made_anew_as_it_was() {
    let homes = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [one, mut other] = written([homes[0].path(), homes[1].path()], 20).await;
    let (digest, state) = (other.status().digest, other.state());
    other.driver.save_tips().await;
    drop(other);
    let repaired = repair_folder(homes[1].path(), homes[2].path(), 2);
    assert_eq!((repaired.entries, repaired.lost, repaired.left), (40, 0, 0));
    assert_eq!(repaired.space, genesis().space_id());

    let mut other = open(homes[2].path(), 2, None);
    assert_eq!((other.status().digest, other.state()), (digest, state));
    // New entries go into a new feed.
    let mut written = other.put(b"new", 1);
    other.settle().await;
    written.try_recv().unwrap().unwrap();
    assert_eq!((one.status().feeds, other.status().feeds), (2, 3));
}

#[tokio::test]
async fn what_is_lost_comes_from_a_peer() {
    for seed in 0..12 {
        let homes = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let [mut one, other] = written([homes[0].path(), homes[1].path()], 20).await;
        drop(other);
        let faults = Faults::new();
        let options = Options { faults: Some(faults.clone()), ..Options::default() };
        let store = Store::open(homes[1].path(), options).unwrap();
        let keyspaces = Keyspaces::open(&store).unwrap();
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        for keyspace in keyspaces.all() {
            let keys: Vec<_> = keyspace.range::<&[u8]>(..).map(|row| row.unwrap().0).collect();
            for key in keys {
                if rng.random_ratio(1, 30) {
                    damage(&store, &faults, keyspace, &key, rng.random_range(0..1000));
                }
            }
        }
        drop((store, keyspaces));
        let repaired = repair_folder(homes[1].path(), homes[2].path(), 2);
        assert!(repaired.entries + repaired.left <= 40, "seed {seed}: {repaired:?}");
        assert!(repaired.lost > 0 || repaired.entries == 40, "seed {seed}: {repaired:?}");

        let mut other = open(homes[2].path(), 2, None);
        assert_eq!(other.status().entries, repaired.entries);
        one.link(&other);
        other.link(&one);
        exchange(&mut one, &mut other).await;
        assert_eq!(other.status().digest, one.status().digest, "seed {seed}: {repaired:?}");
        assert_eq!(other.state(), one.state(), "seed {seed}");
    }
}

#[tokio::test]
async fn without_the_engine_all_comes_from_a_peer() {
    let homes = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [mut one, other] = written([homes[0].path(), homes[1].path()], 5).await;
    drop(other);
    std::fs::remove_dir_all(homes[1].path().join("engine")).unwrap();
    let refused = Store::open(homes[1].path(), Options::default()).unwrap_err();
    assert!(refused.to_string().contains("repair the data folder"), "{refused}");
    let wreck = aether_store::DamagedStore::open(homes[1].path(), &Options::default()).unwrap();
    assert!(wreck.store().is_none());
    let store = Store::open(homes[2].path(), Options::default()).unwrap();
    wreck.copy(&store, &REPAIRED).unwrap();
    let key = SecretKey::from_bytes([2; 32]);
    let all = repair_spaces(None, &store, &key, |_| panic!("there is nothing")).unwrap();
    assert_eq!((all.len(), all[0].entries), (1, 0), "the list of spaces is in a log");
    drop(store);

    let mut other = open(homes[2].path(), 2, None);
    one.link(&other);
    other.link(&one);
    exchange(&mut one, &mut other).await;
    assert_eq!((other.status().digest, other.state()), (one.status().digest, one.state()));
}

#[tokio::test]
async fn an_unreadable_new_store_fails_the_repair() {
    let homes = [(); 3].map(|()| tempfile::tempdir().unwrap());
    drop(written([homes[0].path(), homes[1].path()], 2).await);
    let wreck = aether_store::DamagedStore::open(homes[1].path(), &Options::default()).unwrap();
    let faults = Faults::new();
    let options = Options { faults: Some(faults.clone()), ..Options::default() };
    let store = Store::open(homes[2].path(), options).unwrap();
    wreck.copy(&store, &REPAIRED).unwrap();
    let [old, new] = [wreck.store().unwrap(), &store].map(|store| Keyspaces::open(store).unwrap());
    // Once the repair has started, every row that it will use is damaged.
    let on_progress = |_: RepairProgress<'_>| {
        for (old, new) in old.all().into_iter().zip(new.all()) {
            for (key, value) in old.range::<&[u8]>(..).map(Result::unwrap) {
                let mut batch = Batch::new();
                batch.put(new, &key[..], &value);
                faults.flip_next_write(0);
                store.commit(batch, Durability::Buffered).wait().unwrap();
            }
        }
    };
    let done = repair_spaces(wreck.store(), &store, &SecretKey::from_bytes([2; 32]), on_progress);
    assert!(matches!(done, Err(RepairError::Unreadable { .. })), "{done:?}");
}
