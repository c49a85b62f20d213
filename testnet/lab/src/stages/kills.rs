//! A node is repeatedly killed with SIGKILL at random moments during writes, and sometimes during
//! startup. Each time it recovers automatically, with every acknowledged write. No other node has
//! its data, so nothing can be restored by replication.

use std::{cell::RefCell, collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    api::Api,
    lab::{Lab, now},
    report::float,
};

const STAGE: &str = "kills";

/// The number of kills, unless [`super::KILLS_VARIABLE`] overrides it.
const KILLS: usize = 5;

/// The maximum time from the first write after a restart to the next kill, in milliseconds.
const MAX_UPTIME: usize = 800;
/// The interval in rounds between kills during startup, and their maximum delay in milliseconds.
const EARLY_KILL_EVERY: usize = 4;
const EARLY_KILL_WITHIN: usize = 300;

/// The number of concurrent map writers, and the number of keys per batch.
const WRITERS: usize = 4;
const BATCH: usize = 5;

const DOCUMENT: &str = "diary";

/// The writes that the node acknowledged between a start and the next kill.
#[derive(Default)]
struct Acknowledged {
    /// Batches of keys, by their writer and number.
    batches: Vec<(usize, usize)>,
    /// Lines of the document.
    lines: Vec<String>,
}

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let kills = super::kills(KILLS)?;
    // Spare node 0, which is the seed for the others.
    let victim = lab.nodes() - 1;
    let (space, _) = api(lab, victim)?.create_space("kills").await?;
    println!("  kill -9 of {}, {kills} times", lab.cluster.nodes()[victim].name);
    let (mut lines, mut slowest) = (Vec::new(), Duration::ZERO);
    let (mut batches, mut lost, mut torn) = (0, 0, 0);
    for incarnation in 0..kills {
        let time = Duration::from_millis(u64::try_from(lab.draw(MAX_UPTIME))?);
        let written =
            write_for(&api(lab, victim)?, &space, incarnation, time, || lab.kill(&[victim]))
                .await?;
        if incarnation % EARLY_KILL_EVERY == EARLY_KILL_EVERY - 1 {
            let time = Duration::from_millis(u64::try_from(lab.draw(EARLY_KILL_WITHIN))?);
            lab.cluster.launch_briefly(victim, time).await?;
        }
        let started = now();
        let timeout = lab.timeout();
        lab.cluster.launch(&[victim], timeout).await?;
        slowest = slowest.max(started.elapsed());

        batches += written.batches.len();
        lines.extend(written.lines);
        let found = read_all(&api(lab, victim)?, &space, incarnation).await?;
        lost += missing(&written.batches, &found);
        // Even an unacknowledged batch must be either complete or absent.
        torn += found.values().filter(|keys| **keys != BATCH).count();
    }
    let text = api(lab, victim)?.document(&space, DOCUMENT).await?.content.text;
    let times = |line: &String| text.lines().filter(|other| other == line).count();
    let state = api(lab, victim)?.space_state(&space).await?;
    lab.report.measure(STAGE, "kills", float(kills), "");
    lab.report.measure(STAGE, "batches acknowledged", float(batches), "");
    lab.report.none(STAGE, "acknowledged batches lost", lost);
    lab.report.none(STAGE, "batches of which a part is there", torn);
    lab.report.measure(STAGE, "lines acknowledged", float(lines.len()), "");
    let lines = lines.iter().filter(|line| times(line) != 1).count();
    lab.report.none(STAGE, "lines lost or there twice", lines);
    lab.report.none(STAGE, "forked feeds", state.status.forked);
    lab.report.time(STAGE, "longest start", slowest);
    Ok(())
}

fn api(lab: &Lab, node: usize) -> Result<Api> {
    lab.cluster.nodes()[node].api().cloned()
}

fn map(incarnation: usize) -> String {
    format!("life{incarnation}")
}

/// Writes until the node is killed, which happens after `time`.
async fn write_for(
    api: &Api,
    space: &str,
    incarnation: usize,
    time: Duration,
    kill: impl FnOnce() -> Result<()>,
) -> Result<Acknowledged> {
    let all = RefCell::new(Acknowledged::default());
    let put = |writer: usize| {
        let all = &all;
        async move {
            for number in 0.. {
                let key = |at: usize| format!("w{writer}-{number:05}-{at}");
                let keys: BTreeMap<String, Value> =
                    (0..BATCH).map(|at| (key(at), json!(number))).collect();
                // The write fails once the node is dead.
                if api.put_all(space, &map(incarnation), &json!(keys)).await.is_err() {
                    return;
                }
                all.borrow_mut().batches.push((writer, number));
            }
        }
    };
    let type_lines = async {
        for number in 0.. {
            let line = format!("life {incarnation}, line {number}");
            if api.insert_text(space, DOCUMENT, 0, &format!("{line}\n")).await.is_err() {
                return;
            }
            all.borrow_mut().lines.push(line);
        }
    };
    let killed = async {
        tokio::time::sleep(time).await;
        kill()
    };
    let (_, (), killed) = futures::join!(join_all((0..WRITERS).map(put)), type_lines, killed);
    killed?;
    Ok(all.into_inner())
}

/// Returns the number of keys present from each batch written during one run of the node.
async fn read_all(
    api: &Api,
    space: &str,
    incarnation: usize,
) -> Result<BTreeMap<(usize, usize), usize>> {
    let (mut all, mut after) = (BTreeMap::new(), None::<String>);
    loop {
        let page = api.map_page(space, &map(incarnation), after.as_deref()).await?;
        for entry in page.entries {
            *all.entry(batch_of(&entry.key)?).or_default() += 1;
        }
        match page.next {
            Some(next) => after = Some(next),
            None => return Ok(all),
        }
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
