//! Cuts of a store that is being written.

use std::{
    fs::{self, File},
    io,
    path::Path,
    thread,
};

use aether_store::{Batch, Cut, Durability, Options, Store};

const ROUNDS: u64 = 300;

fn restore(cut: Cut, folder: &Path) -> Store {
    let store = Store::open(folder, Options::default()).unwrap();
    let mut batch = Batch::new();
    for keyspace in &cut.keyspaces {
        let new = store.keyspace(keyspace.name()).unwrap();
        for (key, value) in cut.snapshot.prefix(keyspace, b"").map(Result::unwrap) {
            batch.put(&new, &key[..], &value);
        }
    }
    store.commit(batch, Durability::Buffered).wait().unwrap();
    for (name, mut file) in cut.files {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        io::copy(&mut file, &mut File::create(path).unwrap()).unwrap();
    }
    store
}

/// Writes each round's number to a dedicated log, then to a log and two keyspaces at once.
fn write(store: &Store, on_round: impl Fn(u64)) {
    let [left, right] = ["left", "right"].map(|name| store.keyspace(name).unwrap());
    let votes = store.log_apart("votes").unwrap().log;
    let tips = store.log("tips").unwrap().log;
    for round in 1..=ROUNDS {
        let bytes = round.to_be_bytes();
        let mut batch = Batch::new();
        match round % 50 {
            1 => batch.roll(&votes, vec![bytes.to_vec()], round),
            _ => batch.append(&votes, &bytes),
        };
        store.commit(batch, Durability::Buffered).wait().unwrap();
        let mut batch = Batch::new();
        batch.put(&left, b"n", &bytes).put(&right, b"n", &bytes).append(&tips, &bytes);
        store.commit(batch, Durability::Buffered).wait().unwrap();
        on_round(round);
    }
}

#[test]
fn a_cut_under_commits_is_a_state_that_a_crash_could_have_left() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(folder.path().join("store"), Options::default()).unwrap();
    let (due, rounds) = std::sync::mpsc::sync_channel(0);
    let cuts: Vec<_> = thread::scope(|scope| {
        let store = &store;
        scope.spawn(move || {
            write(store, |round| {
                if round % 60 == 10 {
                    due.send(round).unwrap();
                }
            });
        });
        rounds.iter().map(|round| (round, store.cut().unwrap())).collect()
    });
    // The cuts are read only now, after the logs have grown and been replaced.
    for (acknowledged, cut) in cuts {
        let copy = restore(cut, &folder.path().join(acknowledged.to_string()));
        let number = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().unwrap());
        let row = |name| number(&copy.keyspace(name).unwrap().get(b"n").unwrap().unwrap());
        let last = |name| number(copy.log(name).unwrap().records.last().unwrap());
        let rows = row("left");
        assert!(rows >= acknowledged);
        assert_eq!(row("right"), rows);
        assert!((rows..=last("votes")).contains(&last("tips")));
        assert!(last("votes") <= rows + 1);
        let segments = copy.segments("votes").unwrap().list().unwrap();
        assert_eq!(segments, (1..=last("votes")).step_by(50).collect::<Vec<_>>());
        assert_eq!(copy.logs().unwrap().len(), 2);
    }
}
