//! Scripted tests, one per rule.

use super::*;

/// Siblings, ascending by their hashes.
fn siblings(parent: Option<&Entry>, into: &Collection, count: u64) -> Vec<Entry> {
    let mut all: Vec<Entry> = (0..count).map(|salt| entry(1, parent, into, salt)).collect();
    all.sort_by_key(|entry| entry.header().hash());
    all
}

fn take(store: &mut EntryStore<Memory>, entry: &Entry) -> Taken {
    let Ok(taken) = store.take(entry, Authority::Genesis);
    check(store);
    taken
}

#[test]
fn an_entry_that_hangs_in_the_air_makes_no_feed() {
    let Ok(mut store) = EntryStore::open(Memory::new());
    let first = entry(1, None, &collection(0), 1);
    let second = entry(1, Some(&first), &collection(0), 2);
    assert_eq!(take(&mut store, &second).placed, Placed::Gap);
    assert!(store.catalog().feeds().is_empty() && store.rows().is_empty());
    assert_eq!(take(&mut store, &entry(2, None, &collection(0), 3)).position, Some(store.last()));
    assert_eq!(store.local(&feed(2)), Some(0));
}

#[test]
fn a_fork_in_two_makes_nothing_stale_and_a_third_branch_what_it_evicts() {
    let Ok(mut store) = EntryStore::open(Memory::new());
    let root = entry(1, None, &collection(0), 1);
    let heads = siblings(Some(&root), &collection(1), 3);
    let above = entry(1, Some(&heads[2]), &collection(2), 9);
    for entry in [&root, &heads[1], &heads[2], &above] {
        assert!(take(&mut store, entry).placed.is_new());
    }
    assert!(store.stale().is_empty(), "accidents undo nothing");
    let taken = take(&mut store, &heads[0]);
    assert!(matches!(taken.placed, Placed::Replaced { .. }));
    assert_eq!(*store.stale(), [collection(1), collection(2)].into());
    for gone in [&heads[2], &above] {
        assert_eq!(store.position(&gone.header().id()), Ok(None));
        assert_eq!(store.header(&gone.header().id()), Ok(None));
    }
    for collection in store.stale().clone() {
        let Ok(()) = store.rebuild(&collection);
        check(&store);
    }
    assert!(store.stale().is_empty());
    assert_eq!(state(&store), state(&fresh(&store)));
}

#[test]
fn what_lost_leaves_a_witness_and_is_not_retained() {
    let Ok(mut store) = EntryStore::open(Memory::new());
    let heads = siblings(None, &collection(0), 3);
    take(&mut store, &heads[1]);
    let taken = take(&mut store, &heads[2]);
    assert!(taken.is_forked_anew && taken.placed.is_new());
    let rows = store.rows().len();
    let above = entry(1, Some(&heads[2]), &collection(0), 7);
    assert!(take(&mut store, &heads[0]).is_forked_anew);
    assert_eq!(take(&mut store, &heads[2]).placed, Placed::Lost { to: heads[1].header().hash() });
    assert_eq!(take(&mut store, &above).placed, Placed::Gap);
    // The evicted entry is in the trash, and the stale collection still has its value.
    assert_eq!(store.rows().len(), rows + 3);
}

#[test]
fn a_known_entry_keeps_its_position() {
    let Ok(mut store) = EntryStore::open(Memory::new());
    let first = entry(1, None, &collection(0), 1);
    let position = take(&mut store, &first).position;
    take(&mut store, &entry(2, None, &collection(0), 2));
    let again = take(&mut store, &first);
    assert_eq!((again.placed, again.position), (Placed::Held, position));
    assert_eq!(store.order(Position::ZERO).count(), 2);
}

/// A tag collision takes 2³² hashes, too many for a test, so the predicate is tested directly.
#[test]
fn entries_of_one_number_and_tag_are_twins() {
    let hash = |last| {
        let mut bytes = [7; Hash::LEN];
        bytes[Hash::LEN - 1] = last;
        Hash::from_bytes(bytes)
    };
    let node = |hash| Node { number: 4, hash, parent: Hash::from_bytes([1; 32]) };
    let id = EntryId { feed: feed(1), number: 4, hash: hash(1) };
    let level = |hashes: &[Hash]| hashes.iter().map(|hash| node(*hash)).collect::<Nodes>();
    assert!(!has_tag_collision(&id, &level(&[hash(1)])), "no entry is its own twin");
    assert!(has_tag_collision(&id, &level(&[hash(1), hash(2)])));
    assert!(!has_tag_collision(&id, &level(&[hash(1), Hash::from_bytes([8; 32])])));
}
