//! Four validators that are killed simultaneously.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{Person, example};

const COUNTERS: usize = 4;

fn poll(data: Option<&Path>, arguments: &[&str]) -> Command {
    let mut command = example("poll");
    command.args(["--local", "--mesh", "a poll for a test"]).args(arguments);
    if let Some(data) = data {
        command.arg("--data").arg(data);
    }
    command
}

fn output(mut command: Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Starts all validators, seeding the others with the first one's addresses.
fn start(file: &Path, folders: &[PathBuf]) -> Vec<Person> {
    let file = file.to_str().unwrap();
    let mut people: Vec<Person> = Vec::new();
    let mut seed = None;
    for folder in folders {
        let mut command = poll(Some(folder), &["run", file]);
        command.args(seed.iter().flat_map(|seed: &String| ["--seed", seed]));
        let person = Person::starts(command);
        let line = person.sees(|line| line.contains("--seed "));
        seed.get_or_insert_with(|| line.rsplit(' ').next().unwrap().to_owned());
        people.push(person);
    }
    people
}

/// Returns the votes per word, as one validator sees them.
fn show(person: &mut Person) -> BTreeMap<String, u64> {
    person.says("show");
    let mut votes = BTreeMap::new();
    loop {
        let line = person.sees(|line| line.starts_with("  ") || line.contains(" words in "));
        match line.trim().split_once(' ') {
            Some((count, word)) if line.starts_with("  ") => {
                if let Ok(count) = count.parse() {
                    votes.insert(word.to_owned(), count);
                }
            }
            _ => return votes,
        }
    }
}

/// `AETHER_KILLS` sets the number of rounds.
#[test]
fn four_are_killed_at_once_and_nothing_is_lost_or_counted_twice() {
    let kills = std::env::var("AETHER_KILLS").ok().map(|kills| kills.parse().unwrap());
    let kills: u64 = kills.unwrap_or(aether_checks::size(1, 2));
    let folder = tempfile::tempdir().unwrap();
    let folders: Vec<PathBuf> =
        (0..COUNTERS).map(|place| folder.path().join(place.to_string())).collect();
    let keys: Vec<String> = folders.iter().map(|data| output(poll(Some(data), &["key"]))).collect();
    let file = folder.path().join("tea.poll");
    let mut found = poll(None, &["found", file.to_str().unwrap(), "--name", "tea"]);
    found.args(keys.iter().flat_map(|key| ["--key", key]));
    assert!(output(found).starts_with("created poll "));

    let mut people = start(&file, &folders);
    let mut counted = 0;
    for round in 0..=kills {
        // Every vote is for a unique word.
        for number in 0..5 {
            for (place, person) in people.iter_mut().enumerate() {
                person.says(&format!("vote {round}-{number}-{place}"));
            }
        }
        for person in &people {
            person.sees(|line| line.contains(": 1 in block "));
            counted += 1;
        }
        if round < kills {
            for person in &mut people {
                person.kill();
            }
            people.clear();
            people = start(&file, &folders);
        }
    }
    let votes = show(&mut people[0]);
    assert!(votes.len() >= counted, "{counted} were told, and these are there: {votes:?}");
    assert!(votes.values().all(|votes| *votes == 1), "{votes:?}");
    for person in &mut people[1..] {
        let others = show(person);
        assert!(votes.iter().all(|(word, _)| others.contains_key(word)), "{others:?}");
    }
}
