//! A node is repeatedly killed with SIGKILL at random moments during writes, and sometimes during
//! startup. Each time it recovers automatically, with every acknowledged write. No other node has
//! its data, so nothing can be restored by replication.

use std::{collections::BTreeMap, thread, time::Duration};

use anyhow::{Context as _, Result};
use clap::Args;
use serde_json::json;

use super::fleet::Fleet;
use crate::{
    clock::real,
    http::{Api, list, number, text},
    proto::dice::Dice,
};

/// The maximum time from the first write after a restart to the next kill, in milliseconds.
const MAX_UPTIME: usize = 800;
/// The interval in rounds between kills during startup, and their maximum delay in milliseconds.
const EARLY_KILL_EVERY: usize = 4;
const EARLY_KILL_WITHIN: usize = 300;

/// The number of concurrent map writers, and the number of keys per batch.
const WRITERS: usize = 4;
const BATCH: usize = 5;

const SPACE: &str = "/v1/spaces/kills";
const DOCUMENT: &str = "/v1/spaces/kills/documents/diary";

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Decides when the node is killed
    #[arg(long, value_name = "N", default_value_t = 0)]
    seed: u64,
    /// How often the node is killed
    #[arg(long, value_name = "N", env = "AETHER_KILLS", default_value_t = 5)]
    kills: usize,
}

pub(super) fn run(fleet: &mut Fleet, &Options { seed, kills }: &Options) -> Result<()> {
    let all = fleet.add(2, None)?;
    fleet.start(&all)?;
    let api = fleet[0].api;
    api.post("/v1/spaces", &json!({ "name": "kills" }))?;
    println!("  kill -9 of a node, {kills} times");
    let mut dice = Dice::new(seed);
    let mut lines = Vec::new();
    let mut slowest = Duration::ZERO;
    let [mut batches, mut lost, mut torn] = [0; 3];
    for life in 0..kills {
        let map = &format!("{SPACE}/maps/life{life}");
        let mut written = vec![Vec::new(); WRITERS];
        thread::scope(|scope| {
            for (writer, batches) in written.iter_mut().enumerate() {
                scope.spawn(move || *batches = put_batches(api, map, writer));
            }
            scope.spawn(|| lines.extend(type_lines(api, life)));
            thread::sleep(dice.millis(MAX_UPTIME));
            fleet.kill(&[0]).inspect_err(|_| fleet[0].kill())
        })?;
        if life % EARLY_KILL_EVERY == EARLY_KILL_EVERY - 1 {
            fleet[0].spawn()?;
            thread::sleep(dice.millis(EARLY_KILL_WITHIN));
            fleet.kill(&[0])?;
        }
        let began = real();
        fleet.start(&[0])?;
        slowest = slowest.max(real() - began);

        let written = written.concat();
        let found = read_all(api, map)?;
        batches += written.len();
        lost += missing(&written, &found);
        // Even an unacknowledged batch must be either complete or absent.
        torn += found.values().filter(|keys| **keys != BATCH).count();
    }
    let document = api.get(DOCUMENT)?;
    let typed = text(&document["content"]["text"])?;
    let wrong = lines.iter().filter(|line| typed.matches(*line).count() != 1);
    let forked = number(&api.get(&format!("{SPACE}?state=true"))?["status"]["forked"])?;
    fleet.count("kills", kills);
    fleet.count("batches acknowledged", batches);
    fleet.none("acknowledged batches lost", lost);
    fleet.none("batches of which a part is there", torn);
    fleet.count("lines acknowledged", lines.len());
    fleet.none("lines lost or there twice", wrong.count());
    fleet.none("forked feeds", forked.try_into()?);
    fleet.time("longest start", slowest);
    Ok(())
}

/// Writes until the node is dead, and returns the writer and number of each acknowledged batch.
fn put_batches(api: Api, map: &str, writer: usize) -> Vec<(usize, usize)> {
    let put = |number: &usize| {
        let keys = (0..BATCH).map(|at| (format!("w{writer}-{number:05}-{at}"), number));
        api.post(map, &json!({ "put": BTreeMap::from_iter(keys) })).is_ok()
    };
    (0..).take_while(put).map(|number| (writer, number)).collect()
}

/// Types until the node is dead, and returns the acknowledged lines.
fn type_lines(api: Api, life: usize) -> Vec<String> {
    let insert = |line: &String| {
        let splices = json!([{ "at": 0, "delete": 0, "insert": line }]);
        api.post(&format!("{DOCUMENT}/splices"), &splices).is_ok()
    };
    (0..).map(|number| format!("life {life}, line {number}\n")).take_while(insert).collect()
}

/// Returns the number of keys that a map has of each batch.
fn read_all(api: Api, map: &str) -> Result<BTreeMap<(usize, usize), usize>> {
    let mut all = BTreeMap::new();
    let mut after = String::new();
    loop {
        let page = api.get(&format!("{map}?limit=1000{after}"))?;
        for entry in list(&page["entries"])? {
            *all.entry(batch_of(text(&entry["key"])?)?).or_default() += 1;
        }
        let Some(next) = page["next"].as_str() else { return Ok(all) };
        after = format!("&after={next}");
    }
}

/// Parses a key into its writer and batch number.
fn batch_of(key: &str) -> Result<(usize, usize)> {
    let mut parts = key.strip_prefix('w').unwrap_or_default().split('-');
    let mut next = || parts.next().and_then(|part| part.parse().ok());
    next().zip(next()).with_context(|| format!("found key {key}, which was never written"))
}

fn missing(acknowledged: &[(usize, usize)], found: &BTreeMap<(usize, usize), usize>) -> usize {
    acknowledged.iter().filter(|batch| found.get(batch) != Some(&BATCH)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_of_which_a_key_is_missing_is_missed() {
        let found = [((0, 1), BATCH), ((0, 2), BATCH - 1)].into();
        assert_eq!(missing(&[(0, 1)], &found), 0);
        assert_eq!(missing(&[(0, 1), (0, 2), (1, 0)], &found), 2);
        assert_eq!(batch_of("w3-00017-4").unwrap(), (3, 17));
        assert!(batch_of("x").is_err());
    }
}
