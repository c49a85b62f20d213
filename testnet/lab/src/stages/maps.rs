//! All nodes write their own keys to one map concurrently; one key in a hundred is written by two
//! nodes. Midway, one node is killed with SIGKILL and restarted. In the end every acknowledged
//! write is on all nodes, and all have the same entries and state.

use std::{cell::Cell, collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result, bail};
use futures::future::try_join_all;
use serde_json::{Value, json};

use super::crash::{self, Writer};
use crate::{
    api::Api,
    lab::{Lab, now},
    report::float,
};

const STAGE: &str = "maps";

/// The number of keys, unless [`KEYS_VARIABLE`] overrides it.
const KEYS: usize = 20_000;
const KEYS_VARIABLE: &str = "AETHER_MAPS_KEYS";

/// The number of keys per batch.
const BATCH: usize = 250;

/// One in this many keys is written by two nodes.
const SHARED: usize = 100;

const MAP: &str = "keys";

/// The writers' parameters and progress.
struct Workload {
    space: String,
    keys: usize,
    nodes: usize,
    acknowledged: Cell<usize>,
    retried: Cell<usize>,
}

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let keys = match std::env::var(KEYS_VARIABLE) {
        Ok(text) => text.parse().with_context(|| format!("{KEYS_VARIABLE} is not a number"))?,
        Err(_) => KEYS,
    };
    let (space, ticket) = lab.cluster.nodes()[0].api()?.create_space("lab").await?;
    for node in &lab.cluster.nodes()[1..] {
        node.api()?.join_space(&ticket).await?;
    }
    let (acknowledged, retried) = (Cell::new(0), Cell::new(0));
    let load = Workload { space, keys, nodes: lab.nodes(), acknowledged, retried };

    let started = now();
    let done = || load.acknowledged.get();
    crash::run_writers(lab, |writer| write(&load, writer), done, load.keys).await?;
    let took = started.elapsed();
    let written = load.acknowledged.get();
    lab.report.measure(STAGE, "keys", float(keys), "");
    lab.report.measure(STAGE, "writes acknowledged", float(written), "");
    let rate = float(written) / took.as_secs_f64().max(0.001);
    lab.report.measure(STAGE, "rate, a kill in between", rate, "keys/s");
    lab.report.measure(STAGE, "batches tried again", float(load.retried.get()), "");

    let ended = now();
    let forked = wait_until_equal(lab, &load.space).await?;
    lab.report.time(STAGE, "all hold and show the same after", ended.elapsed());
    lab.report.none(STAGE, "forked feeds", forked);
    compare(lab, &load).await
}

impl Workload {
    fn key(number: usize) -> String {
        format!("k{number:07}")
    }

    fn value(number: usize, node: usize) -> Value {
        json!({ "number": number, "by": node })
    }

    /// Returns the node that owns a key, and the second node that writes it, if any.
    fn authors(&self, number: usize) -> (usize, Option<usize>) {
        let own = number % self.nodes;
        let is_shared = (number / self.nodes).is_multiple_of(SHARED);
        (own, is_shared.then_some((own + 1) % self.nodes))
    }

    /// Returns the keys that a node writes, in batches.
    fn batches(&self, node: usize) -> Vec<Vec<usize>> {
        let is_its = |number: &usize| {
            let (own, other) = self.authors(*number);
            own == node || other == Some(node)
        };
        let numbers: Vec<usize> = (0..self.keys).filter(is_its).collect();
        numbers.chunks(BATCH).map(<[usize]>::to_vec).collect()
    }
}

/// Writes a node's keys. On the victim, a failed batch is retried after the restart; acknowledged
/// batches are not rewritten.
async fn write(load: &Workload, mut writer: Writer) -> Result<()> {
    let node = writer.node;
    for batch in load.batches(node) {
        let put: BTreeMap<String, Value> = batch
            .iter()
            .map(|&number| (Workload::key(number), Workload::value(number, node)))
            .collect();
        let put = json!(put);
        while let Err(error) = writer.api.put_all(&load.space, MAP, &put).await {
            writer.on_error(error, "a batch").await?;
            load.retried.set(load.retried.get() + 1);
        }
        load.acknowledged.set(load.acknowledged.get() + batch.len());
    }
    Ok(())
}

/// Waits until all nodes have the same digest and state. Returns the number of forked feeds.
async fn wait_until_equal(lab: &mut Lab, space: &str) -> Result<usize> {
    let (started, timeout) = (now(), lab.timeout());
    loop {
        lab.cluster.check()?;
        let requests = lab.cluster.nodes().iter().map(|node| async {
            let state = node.api()?.space_state(space).await;
            state.with_context(|| format!("failed to read the state of {}", node.name))
        });
        let mut states = try_join_all(requests).await?;
        let forked = states[0].status.forked;
        states.dedup();
        if states.len() == 1 {
            return Ok(forked);
        }
        if started.elapsed() > timeout {
            bail!("{} different states after {timeout:?}: {states:?}", states.len());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Reads the whole map on every node, and reports missing or unexpected values.
async fn compare(lab: &mut Lab, load: &Workload) -> Result<()> {
    let (mut missing, mut wrong) = (0, 0);
    for node in lab.cluster.nodes() {
        let found = read_all(node.api()?, &load.space).await?;
        wrong += found.len().saturating_sub(load.keys);
        for number in 0..load.keys {
            let (own, other) = load.authors(number);
            let by = |node| Some(Workload::value(number, node));
            match found.get(&Workload::key(number)) {
                None => missing += 1,
                value if value.cloned() == by(own) || value.cloned() == other.and_then(by) => {}
                Some(_) => wrong += 1,
            }
        }
    }
    let (mut shared, mut conflicts) = (0, 0);
    let api = lab.cluster.nodes()[0].api()?;
    for number in (0..load.keys).filter(|number| load.authors(*number).1.is_some()) {
        let values = api.map_values(&load.space, MAP, &Workload::key(number)).await?;
        (shared, conflicts) = (shared + 1, conflicts + usize::from(values.len() > 1));
    }
    lab.report.none(STAGE, "acknowledged and missing", missing);
    lab.report.none(STAGE, "that nobody wrote", wrong);
    lab.report.measure(STAGE, "keys written by two nodes", float(shared), "");
    lab.report.measure(STAGE, "conflicts, both values kept", float(conflicts), "");
    Ok(())
}

async fn read_all(api: &Api, space: &str) -> Result<BTreeMap<String, Value>> {
    let (mut all, mut after) = (BTreeMap::new(), None::<String>);
    loop {
        let page = api.map_page(space, MAP, after.as_deref()).await?;
        all.extend(page.entries.into_iter().map(|entry| (entry.key, entry.value)));
        match page.next {
            Some(next) => after = Some(next),
            None => return Ok(all),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_its_author_and_a_hundredth_have_two() {
        let (space, keys) = (String::new(), 10_000);
        let (acknowledged, retried) = (Cell::new(0), Cell::new(0));
        let load = Workload { space, keys, nodes: 5, acknowledged, retried };
        let mut written = vec![0; keys];
        for node in 0..5 {
            for number in load.batches(node).concat() {
                written[number] += 1;
            }
        }
        assert!(written.iter().all(|times| matches!(times, 1 | 2)));
        assert_eq!(written.iter().filter(|times| **times == 2).count(), keys / SHARED);
    }
}
