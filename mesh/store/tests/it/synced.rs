//! The end of the synced bytes: any loss after it is cut off, and any loss before it is reported.

use std::{fs, path::Path};

use aether_store::{Batch, DamagedStore, Durability, Faults, Options, Store, files::FileExt as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::open;

const FILES: [&str; 3] = ["engine/0.jnl", "logs/plain.log", "logs/ahead.log"];
const NOTES: [&str; 3] = ["engine/synced", "logs/plain.kept", "logs/ahead.kept"];
const COMMITS: u8 = 5;

/// Returns a value that doesn't compress, with a run of zeros that looks like a lost sector.
fn value(number: u8) -> Vec<u8> {
    let mut rng = ChaCha8Rng::seed_from_u64(number.into());
    (0..3500).map(|at| if (100..1200).contains(&at) { 0 } else { rng.random() }).collect()
}

/// Commits values to each of the [`FILES`], syncs the first `synced`, and crashes.
fn write(folder: &Path, synced: u8, inject: impl FnOnce(&Faults)) {
    let (store, faults) = open(folder);
    let rows = store.keyspace("rows").unwrap();
    let [plain, ahead] = ["plain", "ahead"].map(|name| store.log(name).unwrap().log);
    for number in 0..COMMITS {
        let value = value(number);
        let mut batch = Batch::new();
        if number == 0 {
            batch.preallocate(&ahead, Vec::new());
        }
        batch.put(&rows, [number], &value).append(&plain, &value).append(&ahead, &value);
        let durability = if number < synced { Durability::Synced } else { Durability::Buffered };
        store.commit(batch, durability).wait().unwrap();
    }
    inject(&faults);
    faults.crash(u64::MAX);
}

/// Returns the number of values from each of the [`FILES`], which must be the first ones.
fn counts(store: &Store) -> Option<[usize; 3]> {
    let rows = store.keyspace("rows").unwrap().prefix(b"").map(|row| row.unwrap().1.to_vec());
    let all = [rows.collect(), store.log("plain").ok()?.records, store.log("ahead").ok()?.records];
    assert!(all.iter().all(|values| values.iter().zip(0..).all(|(found, n)| *found == value(n))));
    Some(all.map(|values| values.len()))
}

#[test]
fn any_unsynced_pages_may_be_lost_with_or_without_the_notes() {
    for pages in 0..1 << 4 {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), 2, |faults| faults.lose_pages(pages));
        if pages % 3 == 0 {
            NOTES.iter().for_each(|note| fs::write(folder.path().join(note), "").unwrap());
        }
        // Each of the four pages has a part of one commit that the pages before it lack.
        let expected = [2, 2, 3, 4, 5][pages.trailing_zeros().min(4) as usize];
        assert_eq!(counts(&open(folder.path()).0), Some([expected; 3]), "pages {pages:04b}");
    }
}

#[test]
fn any_damage_to_synced_bytes_is_refused_and_a_repair_keeps_the_prefix() {
    type Damage = fn(&mut Vec<u8>);
    let damages: [(&str, Damage, usize); 6] = [
        ("a bit", |bytes| bytes[7200] ^= 1, 5),
        ("a byte", |bytes| bytes[7200] ^= 0xff, 2),
        ("a page", |bytes| bytes[8192..12288].fill(0), 2),
        ("zeros to the end", |bytes| bytes[12288..].fill(0), 3),
        ("the end", |bytes| bytes.truncate(15000), 4),
        ("everything", Vec::clear, 0),
    ];
    for (index, file) in FILES.into_iter().enumerate() {
        for (what, damage, kept) in damages {
            let folder = tempfile::tempdir().unwrap();
            let data = folder.path().join("data");
            write(&data, COMMITS, |_| {});
            let mut bytes = fs::read(data.join(file)).unwrap();
            damage(&mut bytes);
            fs::write(data.join(file), bytes).unwrap();
            let opened = Store::open(&data, Options::default()).ok();
            assert_eq!(opened.and_then(|store| counts(&store)), None, "{what} of {file}");

            let damaged = DamagedStore::open(&data, &Options::default()).unwrap();
            let copy = Store::temporary(Options::default()).unwrap();
            let stats = damaged.copy(&copy, &[]).unwrap();
            let mut expected = [5; 3];
            expected[index] = kept;
            assert_eq!(counts(&copy), Some(expected), "{what} of {file}");
            let is_named = damaged.journals() > 0 || stats.iter().any(|stats| stats.lost > 0);
            assert_eq!(is_named, kept < 5, "{what} of {file}");
            assert_eq!(damaged.mended() == [data.join(file)], kept == 5, "{what} of {file}");
            assert!(damaged.is_whole(&copy, "rows", b""), "{what} of {file}");
        }
    }
}

#[test]
fn the_writes_after_damage_in_a_journal_can_be_read_apart() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    write(&data, COMMITS, |_| {});
    let journal = fs::File::options().write(true).open(data.join(FILES[0])).unwrap();
    // The second batch loses its row, and the fourth only its first byte.
    let batch_len = 3552;
    journal.write_all_at(&[0xff; 64], batch_len + 400).unwrap();
    journal.write_all_at(&[0xff], 3 * batch_len).unwrap();
    let damaged = DamagedStore::open(&data, &Options::default()).unwrap();
    let keys = |store: Option<&Store>| -> Vec<u8> {
        let rows = store.unwrap().keyspace("rows").unwrap();
        rows.salvage(b"").flatten().map(|(key, _)| key[0]).collect()
    };
    assert_eq!(keys(damaged.store()), [0]);
    assert_eq!(keys(damaged.with_later_writes()), [0, 2, 3, 4]);
    assert_eq!(damaged.later_writes(), 2);
    drop(damaged);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}

#[test]
fn tables_from_after_the_end_of_a_cut_journal_are_not_whole() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    write(&data, COMMITS, |_| {});
    open(&data).0.keyspace("rows").unwrap().merge().unwrap();
    fs::File::options().write(true).open(data.join(FILES[0])).unwrap().set_len(9000).unwrap();
    let damaged = DamagedStore::open(&data, &Options::default()).unwrap();
    let copy = Store::temporary(Options::default()).unwrap();
    damaged.copy(&copy, &[]).unwrap();
    assert!(!damaged.is_whole(&copy, "rows", b""));
}

#[test]
#[ignore = "long: fills several journals"]
fn the_note_follows_the_engine_to_its_next_journals() {
    let folder = tempfile::tempdir().unwrap();
    let value = value(0);
    for round in 0..4_u32 {
        let (store, faults) = open(folder.path());
        let rows = store.keyspace("rows").unwrap();
        assert_eq!(rows.prefix(b"").count(), round as usize * 10_000);
        for first in (round * 10_000..).step_by(100).take(100) {
            let mut batch = Batch::new();
            (first..first + 100).for_each(|key| _ = batch.put(&rows, key.to_be_bytes(), &value));
            store.commit(batch, Durability::Synced).wait().unwrap();
        }
        faults.crash(0);
    }
    assert!(!folder.path().join(FILES[0]).exists());
    for entry in fs::read_dir(folder.path().join("engine")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "jnl") {
            fs::write(path, "").unwrap();
        }
    }
    assert!(Store::open(folder.path(), Options::default()).is_err());
}
