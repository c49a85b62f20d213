//! A log with a spare survives any damage to one of its two files.

use std::{fs, path::Path};

use aether_store::{Batch, DamagedStore, Durability, Options, Store};

const RECORDS: [&[u8]; 2] = [b"rewritten", b"appended"];

/// Returns the records that a repair keeps, and whether it reports a loss.
fn repaired(data: &Path, copy: &Store) -> (Vec<Vec<u8>>, bool) {
    let stats = DamagedStore::open(data, &Options::default()).unwrap().copy(copy, &[]).unwrap();
    (copy.log("list").unwrap().records, stats[0].lost > 0)
}

#[test]
fn a_list_is_lost_only_together_with_its_spare() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let open = || Store::open(&data, Options::default()).unwrap();
    {
        let store = open();
        let list = store.log_with_spare("list").unwrap().log;
        let mut batch = Batch::new();
        batch.rewrite(&list, vec![RECORDS[0].to_vec()]).append(&list, RECORDS[1]);
        store.commit(batch, Durability::Synced).wait().unwrap();
    }
    let [log, spare, note] =
        ["log", "spare", "kept"].map(|end| data.join("logs/list").with_extension(end));
    let whole = fs::read(&log).unwrap();
    let all = RECORDS.map(<[u8]>::to_vec).to_vec();
    let copy = Store::temporary(Options::default()).unwrap();
    let damages: [fn(&Path); 4] = [
        |file| fs::remove_file(file).unwrap(),
        |file| fs::write(file, "").unwrap(),
        |file| fs::write(file, [0xff; 89]).unwrap(),
        |file| fs::write(file, &fs::read(file).unwrap()[..60]).unwrap(),
    ];
    for (number, damage) in damages.into_iter().enumerate() {
        damage(&log);
        assert_eq!(repaired(&data, &copy), (all.clone(), false), "damage {number}");
        damage(&spare);
        assert!(repaired(&data, &copy).1, "damage {number}");
        fs::write(&log, &whole).unwrap();
        assert_eq!(open().log_with_spare("list").unwrap().records, all);
        assert_eq!(fs::read(&spare).unwrap(), whole, "damage {number}");
    }
    for file in [log, note] {
        fs::write(file, "").unwrap();
    }
    assert_eq!(repaired(&data, &copy), (all, true), "without a note, the spare may be old");
}
