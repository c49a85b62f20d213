//! Corruption of any file is detected, and the remaining data is recovered.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    thread,
};

use aether_store::{Batch, DamagedStore, Durability, OpenError, Options, Store};

/// The table folder of the first keyspace created.
const TABLES: &str = "engine/keyspaces/1/tables";
const ROUNDS: u32 = 12;
const INCARNATIONS: usize = 40;

/// The history of each key's values, oldest first.
type Rows = BTreeMap<Vec<u8>, Vec<Vec<u8>>>;

/// Writes until there is data in tables and in the journal, overwriting some of it.
fn fill(store: &Store) -> Rows {
    let (keyspace, log) = (store.keyspace("k").unwrap(), store.log("log").unwrap().log);
    let mut rows = Rows::new();
    for round in 0.. {
        if round >= ROUNDS && files(&store.path().join(TABLES)).len() > 1 {
            break;
        }
        let mut batch = Batch::new();
        for at in (0..1500_u32).filter(|at| round == 0 || at % 7 == round % 7) {
            let key = [&b"rows/"[..], &at.to_be_bytes(), b"/tail"].concat();
            let value: Vec<u8> =
                (0..40).flat_map(|i| (at * 31 + round * 7 + i).to_be_bytes()).collect();
            batch.put(&keyspace, &key[..], &value);
            rows.entry(key).or_default().push(value);
        }
        batch.append(&log, &round.to_be_bytes());
        store.commit(batch, Durability::Synced).wait().unwrap();
    }
    rows
}

fn options() -> Options {
    Options { write_buffer: 64 << 10, ..Options::default() }
}

/// Fills and closes a store, and returns its rows.
fn filled(folder: &Path) -> Rows {
    let store = Store::open(folder, options()).unwrap();
    let rows = fill(&store);
    drop(store);
    // Trim the journal's trailing zeros, which are slow to copy.
    for journal in files(&folder.join("engine")).iter().filter(|file| file.ends_with("0.jnl")) {
        let bytes = fs::read(journal).unwrap();
        let pages = bytes.chunks_exact(4096).rposition(|page| *page != [0; 4096]).unwrap() + 1;
        let end = bytes[..pages * 4096].iter().rposition(|byte| *byte > 0).unwrap() + 1;
        fs::File::options().write(true).open(journal).unwrap().set_len(end as u64).unwrap();
    }
    rows
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { found.extend(files(&path)) } else { found.push(path) }
    }
    found.sort();
    found
}

fn copy(from: &Path, to: &Path) {
    for file in files(from) {
        let new = to.join(file.strip_prefix(from).unwrap());
        fs::create_dir_all(new.parent().unwrap()).unwrap();
        fs::copy(file, new).unwrap();
    }
}

/// Returns `true` if all rows are intact, and `false` if a read failed. Silently missing or altered
/// data is an error.
fn is_all_there(store: &Store, rows: &Rows) -> Result<bool, String> {
    let read = store.keyspace("k").unwrap().range::<&[u8]>(..).collect::<Result<Vec<_>, _>>();
    let Ok(read) = read else { return Ok(false) };
    let read = read.iter().map(|(key, value)| (&key[..], &value[..]));
    let last = rows.iter().map(|(key, values)| (&key[..], &values.last().unwrap()[..]));
    if read.clone().eq(last) { Ok(true) } else { Err(format!("{} of {}", read.len(), rows.len())) }
}

/// Salvages a folder and returns the number of rows saved. Each must match a past write.
fn salvage(damaged: &Path, rows: &Rows, about: &str) -> usize {
    let all = || files(damaged).into_iter().map(|file| (fs::read(&file).unwrap(), file));
    let before: Vec<_> = all().collect();
    let wreck = DamagedStore::open(damaged, &options()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(folder.path(), options()).unwrap();
    let copied = wreck.copy(&store, &[]).unwrap();
    let found: Vec<_> =
        store.keyspace("k").unwrap().range::<&[u8]>(..).map(Result::unwrap).collect();
    for (key, value) in &found {
        let is_own = rows.get(&key[..]).is_some_and(|all| all.iter().any(|own| *own == **value));
        assert!(is_own, "{about}: {}", key.escape_ascii());
    }
    let lost = copied.iter().map(|copied| copied.lost).sum::<u64>();
    let is_cut = wreck.store().is_none_or(|store| store.trimmed() > 0);
    let is_named = lost > 0 || wreck.journals() > 0 || is_cut;
    assert!(found.len() == rows.len() || is_named, "{about}: {} of {}", found.len(), rows.len());
    let log = copied.iter().find(|copied| copied.name == "log").unwrap();
    assert_eq!(store.log("log").unwrap().records.len() as u64, log.copied);
    drop((wreck, store));
    assert!(all().eq(before), "{about}: nothing of it is changed");
    let mut beside = damaged.as_os_str().to_owned();
    beside.push(".salvage");
    assert!(!Path::new(&beside).exists());
    found.len()
}

/// Opens a folder normally, and returns whether the corruption is detected.
fn is_found(damaged: &Path, rows: &Rows, about: &str) -> bool {
    match Store::open(damaged, options()) {
        Err(OpenError::Damaged { .. }) => true,
        Err(error) => panic!("{about}: {error}"),
        Ok(store) => match is_all_there(&store, rows) {
            Ok(is_whole) => !is_whole || store.log("log").is_err(),
            Err(missing) => panic!("{about}: {missing} without a word"),
        },
    }
}

/// Flips bits of one file, each in a copy of the store. Returns how many were inside a table.
fn flip_bits(whole: &Path, file: &Path, rows: &Rows) -> usize {
    let trial = tempfile::tempdir().unwrap();
    let mut tables = 0;
    let name = file.strip_prefix(whole).unwrap().to_str().unwrap().replace('\\', "/");
    let bytes = fs::read(file).unwrap();
    let len = bytes.len();
    for at in (0..len).step_by((len / 9).max(1)) {
        let about = format!("byte {at} of {name}");
        let damaged = trial.path().join("damaged");
        copy(whole, &damaged);
        let mut bytes = bytes.clone();
        bytes[at] ^= 0x10;
        fs::write(damaged.join(&name), bytes).unwrap();
        assert!(is_found(&damaged, rows, &about), "{about}");
        let saved = salvage(&damaged, rows, &about);
        // Corruption in a table's first bytes prevents the table and the engine from opening.
        if name.starts_with(TABLES) && at > 0 {
            assert!(saved > rows.len() * 9 / 10, "{about}: {saved} of {}", rows.len());
            tables += 1;
        }
        // All keys are in the first half of the journal.
        let is_late = name.ends_with(".jnl") && at > len / 2;
        if is_late || name.starts_with("logs/") || name == "CLOSED" {
            assert_eq!(saved, rows.len(), "{about}");
        }
        fs::remove_dir_all(&damaged).unwrap();
    }
    tables
}

#[test]
#[ignore = "long: opens a store for each flipped bit"]
fn a_flipped_bit_of_any_file_is_found_and_what_it_leaves_is_saved() {
    let whole = tempfile::tempdir().unwrap();
    let rows = filled(whole.path());
    let mut all = files(whole.path());
    // A folder with an unreadable format file counts as foreign, and isn't touched.
    all.retain(|file| *file != whole.path().join("FORMAT"));
    // A log's note holds no data, and is ignored if it is damaged.
    all.retain(|file| !file.ends_with("log.kept"));
    // A trial mostly waits for the disk, so several run at a time.
    let flip = |file: &PathBuf| flip_bits(whole.path(), file, &rows);
    let tables: usize = thread::scope(|scope| {
        let shares = all.chunks(all.len().div_ceil(6));
        let trials: Vec<_> =
            shares.map(|share| scope.spawn(|| share.iter().map(flip).sum::<usize>())).collect();
        trials.into_iter().map(|trial| trial.join().unwrap()).sum()
    });
    assert!(tables > 5, "there are tables to damage");
}

#[test]
fn around_each_of_several_bad_blocks_there_is_a_way() {
    let (folder, trial) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let rows = filled(folder.path());
    let tables = files(&folder.path().join(TABLES));
    for table in &tables {
        let mut bytes = fs::read(table).unwrap();
        let len = bytes.len();
        for part in 1..6 {
            bytes[len / 8 * part] ^= 1;
        }
        fs::write(table, bytes).unwrap();
    }
    copy(folder.path(), trial.path());
    let saved = salvage(trial.path(), &rows, "five blocks of each table");
    assert!(saved > rows.len() / 4, "{saved} of {}", rows.len());
}

#[test]
fn no_orderly_end_is_taken_for_damage() {
    let folder = tempfile::tempdir().unwrap();
    // In each round, the store closes while its last writes are being flushed and compacted.
    for round in 0..INCARNATIONS {
        let store = Store::open(folder.path(), options()).unwrap();
        let keyspace = store.keyspace(["a", "b", "c"][round % 3]).unwrap();
        for part in 0..8_u32 {
            let mut batch = Batch::new();
            for at in 0..100_u32 {
                let key = (at * 8 + part).wrapping_mul(2_654_435_761).to_be_bytes();
                batch.put(&keyspace, key, &[u8::try_from(round % 256).unwrap(); 400]);
            }
            drop(store.commit(batch, Durability::Buffered));
        }
    }
}

#[test]
fn a_folder_that_is_none_is_not_made_one() {
    let folder = tempfile::tempdir().unwrap();
    let none = folder.path().join("none");
    let error = DamagedStore::open(&none, &options()).unwrap_err();
    assert!(matches!(error, OpenError::Missing { path } if path == none));
    assert!(!none.exists());
    fs::write(folder.path().join("letter"), "").unwrap();
    let error = DamagedStore::open(folder.path(), &options()).unwrap_err();
    assert!(matches!(error, OpenError::Foreign { .. }));
}

#[test]
fn a_copy_leaves_out_what_is_to_be_left() {
    let (old, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let rows = filled(old.path());
    let store = Store::open(new.path(), options()).unwrap();
    let wreck = DamagedStore::open(old.path(), &options()).unwrap();
    let copied = wreck.copy(&store, &["k"]).unwrap();
    assert_eq!(copied.iter().map(|copied| &copied.name[..]).collect::<Vec<_>>(), ["log"]);
    assert!(copied[0].copied >= u64::from(ROUNDS) && copied[0].lost == 0);
    assert_eq!(store.keyspaces(), Vec::<String>::new());
    let copied = wreck.copy(&store, &[]).unwrap();
    assert_eq!(copied[0].copied, rows.len() as u64);
    assert!(is_all_there(&store, &rows).unwrap());
}

#[test]
fn damaged_markers_cost_no_rows() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let rows = filled(&data);
    for marker in ["FORMAT", "engine/version"] {
        fs::write(data.join(marker), "").unwrap();
    }
    assert!(matches!(Store::open(&data, options()), Err(OpenError::Damaged { .. })));
    let wreck = DamagedStore::open(&data, &options()).unwrap();
    assert_eq!(wreck.store().unwrap().keyspace("k").unwrap().prefix(b"").count(), rows.len());
}

#[test]
fn a_file_that_is_missing_after_a_crash_is_reported_and_costs_no_tables() {
    let (folder, whole) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let rows = filled(whole.path());
    fs::remove_file(whole.path().join("CLOSED")).unwrap();
    let parts = [
        "engine/keyspaces/0/current",
        "engine/keyspaces/1/current",
        "engine/0.jnl",
        "logs/log.log",
    ];
    for (number, part) in parts.into_iter().enumerate() {
        let data = folder.path().join(number.to_string());
        copy(whole.path(), &data);
        fs::remove_file(data.join(part)).unwrap();
        let tables = files(&data.join(TABLES));
        assert!(matches!(Store::open(&data, options()), Err(OpenError::Missing { .. })), "{part}");
        assert_eq!(files(&data.join(TABLES)), tables, "{part}");

        let damaged = DamagedStore::open(&data, &options()).unwrap();
        let copied = damaged.copy(&Store::temporary(options()).unwrap(), &[]).unwrap();
        assert_eq!(copied[0].copied, rows.len() as u64, "{part}");
        assert_eq!(damaged.journals(), usize::from(part.ends_with(".jnl")), "{part}");
        assert_eq!(copied[1].lost, u64::from(part.ends_with(".log")), "{part}");
    }
}
