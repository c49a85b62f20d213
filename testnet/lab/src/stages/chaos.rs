//! Runs seeds of `aether-chaos`, each on nodes of its own.

use std::{collections::BTreeMap, env, fs};

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

use crate::{lab::Lab, leash, report::float};

/// A stage that runs seeds.
pub(super) struct Search {
    stage: &'static str,
    flags: &'static [&'static str],
    /// The report's word for seeds.
    unit: &'static str,
    /// The variables that say how many seeds run, the first, and how many at a time.
    variables: [&'static str; 3],
    default_count: usize,
    /// What it reports after [`COUNTS`].
    more_counts: &'static [&'static str],
}

pub(super) const CHAOS: Search = Search {
    stage: "chaos",
    flags: &[],
    unit: "seeds",
    variables: ["AETHER_CHAOS_SEEDS", "AETHER_CHAOS_SEED", "AETHER_CHAOS_AT_ONCE"],
    default_count: 12,
    more_counts: &["elections", "faults"],
};

pub(super) const DRILL: Search = Search {
    stage: "drill",
    flags: &["--drill"],
    unit: "drills",
    variables: ["AETHER_DRILLS", "AETHER_DRILL_SEED", "AETHER_DRILLS_AT_ONCE"],
    default_count: 3,
    more_counts: &[],
};

const COUNTS: [&str; 9] = [
    "nodes stopped on the status's word",
    "new disks",
    "nodes replaced",
    "nodes removed and drained",
    "restores",
    "recoveries",
    "commands run twice",
    "commands interrupted",
    "writes acknowledged",
];

pub(super) async fn run(lab: &mut Lab, search: &Search) -> Result<()> {
    let Search { stage, unit, variables: [count, first, width], .. } = *search;
    let count = super::setting(count, search.default_count)?;
    let first = super::setting(first, lab.draw(1 << 30))?;
    let width = super::setting(width, 3)?.max(1);
    let mut tally: BTreeMap<String, usize> = BTreeMap::new();
    if count > 0 {
        let program = lab.cluster.leash().with_file_name("aether-chaos");
        ensure!(program.exists(), "{} is missing: build aether-chaos", program.display());
        let file = lab.cluster.folder().join("chaos.json");
        let mut command = Command::from(leash::command(lab.cluster.leash(), &program));
        command.arg(format!("{first}..{}", first.saturating_add(count)));
        command.arg(format!("--at-once={width}")).arg("--json").arg(&file);
        command.arg("--aether").arg(lab.cluster.aether()).args(search.flags);
        if let Some(old) = env::var_os("AETHER_OLD").filter(|old| !old.is_empty()) {
            command.arg("--old").arg(old);
        }
        let status = command.kill_on_drop(true).status().await?;
        ensure!(matches!(status.code(), Some(0 | 1)), "aether-chaos has ended with {status}");
        tally = serde_json::from_slice(&fs::read(file).context("aether-chaos left no counts")?)?;
    }
    let counted = |name: &str| tally.get(name).copied().unwrap_or(0);
    lab.report.measure(stage, unit, float(count), "");
    lab.report.none(stage, &format!("{unit} that failed"), counted("seeds that failed"));
    for name in COUNTS.iter().chain(search.more_counts) {
        lab.report.measure(stage, name, float(counted(name)), "");
    }
    Ok(())
}
