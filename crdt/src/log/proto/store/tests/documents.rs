//! Tests of which entries are applied to documents, and of the invalidation of snapshot files.

use super::{super::documents::of, *};

fn document() -> Collection {
    Collection::new(Kind::Document, "notes")
}

/// Random entries by a forking author.
fn branches(rng: &mut ChaCha12Rng) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for _ in 0..rng.random_range(1..14) {
        let parent = match entries.len() {
            0 => None,
            len if rng.random_bool(0.7) => Some(&entries[len - 1]),
            len => Some(&entries[rng.random_range(0..len)]),
        };
        let into = if rng.random_bool(0.8) { document() } else { collection(0) };
        entries.push(entry(1, parent, &into, rng.random_range(0..=u64::MAX)));
    }
    entries
}

fn counted(store: &EntryStore<Memory>, counting: &mut BranchFilter) -> Vec<Tip> {
    let mut found = Vec::new();
    for change in changes(store.rows(), &document(), Position::ZERO) {
        let Ok((at, local, tip)) = change;
        let entry = super::super::entry(store.rows(), local, tip).unwrap_or_else(|e| match e {});
        let entry = entry.expect("what is listed is kept");
        assert_eq!(store.position(&entry.header().id()), Ok(Some(at)));
        if counting.counts(store.rows(), local, entry.header()) == Ok(true) {
            found.push(tip);
        }
    }
    found.sort_unstable();
    found
}

#[test]
fn one_branch_of_a_forked_feed_counts_and_the_same_on_every_replica() {
    let mut forked = 0;
    for seed in 0..aether_checks::size(60, 300) {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let mut entries = branches(&mut rng);
        let mut first: Option<Vec<Tip>> = None;
        for _ in 0..3 {
            entries.shuffle(&mut rng);
            let mut store = EntryStore::open(Memory::new()).unwrap_or_else(|e| match e {});
            let mut counting = BranchFilter::default();
            offer(&mut store, &entries, |store| {
                // Rebuild collections as soon as they are marked stale, as readers do.
                if !store.stale().is_empty() {
                    let stale = store.stale().clone();
                    stale.iter().for_each(|of| {
                        let Ok(()) = store.rebuild(of);
                    });
                    counting = BranchFilter::default();
                }
                assert_eq!(
                    counted(store, &mut counting),
                    counted(store, &mut BranchFilter::default()),
                    "seed {seed}: what was asked before holds until collections are made anew"
                );
            });
            let now = counted(&store, &mut BranchFilter::default());
            // At most one entry per number, as Automerge requires.
            assert!(now.windows(2).all(|pair| pair[0].number < pair[1].number), "seed {seed}");
            let kept = defined(&entries);
            let is_forked = kept.iter().any(|node| kept.at(node.number).count() > 1);
            if !is_forked {
                let into = |entry: &&Entry| of(entry).next().is_some();
                let all = entries.iter().filter(into).map(|entry| tip(&entry.header().id()));
                let all = all.filter(|tip| kept.get(*tip).is_some()).count();
                assert_eq!(now.len(), all, "seed {seed}: all count");
            }
            forked += u32::from(is_forked);
            assert_eq!(first.get_or_insert_with(|| now.clone()), &now, "seed {seed}");
        }
    }
    assert!(forked > aether_checks::size(20, 100), "only {forked}");
}

#[test]
fn a_file_goes_when_an_entry_that_it_may_hold_counts_no_more() {
    let mut store = EntryStore::open(Memory::new()).unwrap_or_else(|e| match e {});
    let take = |store: &mut EntryStore<Memory>, entry: &Entry| {
        let Ok(taken) = store.take(entry, Authority::Genesis);
        taken.placed
    };
    let keep = |store: &mut EntryStore<Memory>| {
        let Ok(()) = store.rows_mut().put(file_row(&document()), b"file".to_vec());
    };
    let first = entry(1, None, &document(), 0);
    let second = entry(1, Some(&first), &document(), 1);
    let third = entry(1, Some(&second), &document(), 2);
    for entry in [&first, &second] {
        take(&mut store, entry);
    }
    keep(&mut store);
    assert_eq!(take(&mut store, &third), Placed::Appended);
    assert_eq!(file(store.rows(), &document()), Ok(Some(b"file".to_vec())), "more came on top");
    // A fork at entry 2: only one of the two branches applies to the document.
    let twin = entry(1, Some(&first), &document(), 9);
    assert!(matches!(take(&mut store, &twin), Placed::Forked { .. }));
    assert_eq!(file(store.rows(), &document()), Ok(None));
    assert_eq!(store.stale(), &[document()].into());
    // The stale mark survives a restart, and rebuilding clears it.
    let mut store = EntryStore::open(store.rows().clone()).unwrap_or_else(|e| match e {});
    assert_eq!(store.stale(), &[document()].into());
    let Ok(()) = store.rebuild(&document());
    assert!(store.stale().is_empty());
    let store = EntryStore::open(store.rows().clone()).unwrap_or_else(|e| match e {});
    assert!(store.stale().is_empty());
}

#[test]
fn a_file_stays_when_only_the_branch_that_does_not_count_is_another() {
    let mut store = EntryStore::open(Memory::new()).unwrap_or_else(|e| match e {});
    let first = entry(1, None, &document(), 0);
    let mut twins: Vec<Entry> = (1..4).map(|n| entry(1, Some(&first), &document(), n)).collect();
    twins.sort_by_key(|entry| entry.header().hash());
    let [smallest, middle, largest] = &twins[..] else { unreachable!() };
    for entry in [&first, smallest, largest] {
        let Ok(_) = store.take(entry, Authority::Genesis);
    }
    let Ok(()) = store.rebuild(&document());
    let Ok(()) = store.rows_mut().put(file_row(&document()), b"file".to_vec());
    let Ok(taken) = store.take(middle, Authority::Genesis);
    assert!(matches!(taken.placed, Placed::Replaced { .. }));
    assert_eq!(file(store.rows(), &document()), Ok(Some(b"file".to_vec())));
    assert!(store.stale().is_empty());
    let listed = changes(store.rows(), &document(), Position::ZERO).count();
    assert_eq!(listed, 3, "what was evicted is listed no more");
}

#[test]
fn what_follows_a_branch_that_has_come_to_count_counts() {
    let mut store = EntryStore::open(Memory::new()).unwrap_or_else(|e| match e {});
    let first = entry(1, None, &document(), 0);
    // These entries cause no document rebuild.
    let twin = |n| entry(1, Some(&first), &collection(0), n);
    let mut twins: Vec<Entry> = (1..4).map(twin).collect();
    twins.sort_by_key(|entry| entry.header().hash());
    let [smallest, middle, largest] = &twins[..] else { unreachable!() };
    let mut counting = BranchFilter::default();
    for entry in [&first, middle, largest] {
        let Ok(_) = store.take(entry, Authority::Genesis);
        assert_eq!(counted(&store, &mut counting), [tip(&first.header().id())]);
    }
    let next = entry(1, Some(smallest), &document(), 4);
    for entry in [smallest, &next] {
        let Ok(_) = store.take(entry, Authority::Genesis);
    }
    assert!(!store.stale().contains(&document()));
    let both = [&first, &next].map(|entry| tip(&entry.header().id()));
    assert_eq!(counted(&store, &mut counting), both);
}
