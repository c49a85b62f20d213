//! Real kills of a process that erases one keyspace while it writes others.

use std::{
    env,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use aether_store::{Batch, Durability, Options, Store};

const TEST: &str = "erasure::kills_during_erasures_lose_no_acknowledged_commit";
const FOLDER: &str = "AETHER_KILLED_STORE";
const WRITERS: u8 = 2;

fn key(writer: u8, number: usize) -> Vec<u8> {
    [&[writer][..], &number.to_be_bytes()].concat()
}

/// Returns the number of a writer's commits, each of which must be there as a whole.
fn commits(store: &Store, writer: u8) -> usize {
    let [kept, erased] = ["kept", "erased"].map(|name| {
        let rows = store.keyspace(name).unwrap().prefix(&[writer]);
        rows.map(|row| row.unwrap().0.to_vec()).collect::<Vec<_>>()
    });
    assert!(kept.iter().zip(1..).all(|(found, number)| *found == key(writer, number)));
    assert_eq!(erased, kept[kept.len().saturating_sub(1)..]);
    kept.len()
}

fn write_and_erase(folder: &Path) {
    let store = &Store::open(folder, Options::default()).unwrap();
    let [kept, erased] = &["kept", "erased"].map(|name| store.keyspace(name).unwrap());
    let write = |writer| {
        for number in commits(store, writer) + 1.. {
            let mut batch = Batch::new();
            batch.put(kept, key(writer, number), &[1; 100]);
            batch.put(erased, key(writer, number), b"new").remove(erased, key(writer, number - 1));
            store.commit(batch, Durability::Synced).wait().unwrap();
            println!("\nacknowledged {writer} {number}");
        }
    };
    thread::scope(|scope| {
        for writer in 0..WRITERS {
            scope.spawn(move || write(writer));
        }
        loop {
            let result = store.erase(&[erased], &mut || false);
            println!("\nerased: {result:?}");
        }
    })
}

#[test]
#[ignore = "long: kills 200 processes"]
fn kills_during_erasures_lose_no_acknowledged_commit() {
    if let Some(folder) = env::var_os(FOLDER) {
        return write_and_erase(folder.as_ref());
    }
    for round in 0..50 {
        // The first life has a new journal, and the others have a reopened one.
        let folder = tempfile::tempdir().unwrap();
        for life in 0..4 {
            let mut command = Command::new(env::current_exe().unwrap());
            command.args([TEST, "--exact", "--ignored", "--nocapture"]).env(FOLDER, folder.path());
            let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
            let mut acknowledged = [0; WRITERS as usize];
            let mut is_killed = false;
            for line in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
                if let ["acknowledged", writer, number] = line.split(' ').collect::<Vec<_>>()[..] {
                    acknowledged[writer.parse::<usize>().unwrap()] = number.parse().unwrap();
                } else if line.starts_with("erased") && !is_killed {
                    thread::sleep(Duration::from_micros(2000 * round + 500 * life));
                    child.kill().unwrap();
                    is_killed = true;
                }
            }
            child.wait().unwrap();
            assert!(is_killed, "the process ended by itself");
            let store = Store::open(folder.path(), Options::default()).unwrap();
            for (writer, least) in (0..).zip(acknowledged) {
                assert!(commits(&store, writer) >= least, "round {round}, life {life}");
            }
        }
    }
}
