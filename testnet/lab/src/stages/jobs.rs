//! Nodes count words. One is killed with SIGKILL while it maps, and the count is exact.

use std::{collections::BTreeMap, fs, process::Stdio, time::Duration};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tokio::{
    process::Command,
    time::{sleep, timeout},
};

use super::form;
use crate::lab::{Lab, now};

const STAGE: &str = "jobs";

/// The number of nodes that take part, if the lab has as many.
const WORKERS: usize = 5;
const WORDS: usize = 50_000;
const DISTINCT_WORDS: usize = 1000;

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let workers = lab.nodes().min(WORKERS);
    // The first node is the seed, and keeps running. So it has the broker, and does no work.
    let key = aether(lab, &["job", "key"]).await?;
    let settings = [("AETHER_JOBS__ALLOW_COMMANDS", key), ("AETHER_JOBS__SLOTS", "2".to_owned())];
    for node in 1..workers {
        super::restart_with(lab, node, &settings).await?;
    }
    if aether(lab, &["queue", "list"]).await.is_err() {
        aether(lab, &["queue", "create", "--members", "1"]).await?;
    }
    let expected = write_input(lab)?;

    // The maps wait for this file, so that the kill finds them running.
    let gate = lab.cluster.folder().join("gate");
    let quoted = gate.display().to_string().replace('\'', r"'\''");
    let map = format!("until [ -e '{quoted}' ]; do sleep 0.1; done; cat");
    let flags = ["--map", &map, "--fold", "count", "--split-size", "16KiB", "--detach"];
    let id = aether(lab, &[&["job", "run", "words"], &flags[..]].concat()).await?;
    let victim = workers - 1;
    let mapping = timeout(lab.timeout(), until_mapping(lab, &id, victim)).await;
    mapping.with_context(|| format!("node{victim} got no map"))??;
    lab.kill(&[victim])?;
    let killed = now();
    fs::write(&gate, "")?;
    let limit = lab.timeout();
    lab.cluster.launch(&[victim], limit).await?;

    let counted = aether(lab, &["job", "result", &id]).await?;
    lab.report.time(STAGE, "from a worker's kill to the result", killed.elapsed());
    lab.report.none(STAGE, "wrong results", usize::from(counted != expected));
    fs::remove_file(gate)?;
    form::wait(lab).await.map(drop)
}

/// Writes a file of random words, and returns their counts.
fn write_input(lab: &mut Lab) -> Result<String> {
    let words: Vec<_> = (0..WORDS).map(|_| format!("word{}", lab.draw(DISTINCT_WORDS))).collect();
    fs::write(lab.cluster.folder().join("words"), words.join("\n") + "\n")?;
    let mut counts = BTreeMap::<_, usize>::new();
    for word in words {
        *counts.entry(word).or_default() += 1;
    }
    let lines: Vec<_> = counts.iter().map(|(word, count)| format!("{word}\t{count}")).collect();
    Ok(lines.join("\n"))
}

async fn until_mapping(lab: &Lab, id: &str, node: usize) -> Result<()> {
    let peer = &lab.cluster.nodes()[node].peer;
    loop {
        let job: Value = aether(lab, &["job", "status", id, "-o", "json"]).await?.parse()?;
        let mut tasks = job["tasks"].as_array().into_iter().flatten();
        if tasks.any(|task| task["running"].get(peer).is_some()) {
            return Ok(());
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Runs a command against the first node, and returns its output.
async fn aether(lab: &Lab, arguments: &[&str]) -> Result<String> {
    let folder = lab.cluster.folder();
    let mut command = Command::new(fs::canonicalize(lab.cluster.aether())?);
    command.env_clear().env("HOME", folder).current_dir(folder).stdin(Stdio::null());
    command.arg("--data").arg(&lab.cluster.nodes()[0].data).args(arguments).kill_on_drop(true);
    let line = arguments.join(" ");
    let output = timeout(lab.timeout(), command.output()).await;
    let output = output.with_context(|| format!("`aether {line}` timed out"))??;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`aether {line}` failed: {said}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
