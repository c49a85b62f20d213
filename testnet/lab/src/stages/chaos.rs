//! Runs seeds of `aether-chaos`, each on nodes of its own. A drill is a narrower kind of seed.

use std::{collections::BTreeMap, env, fs};

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

use crate::{lab::Lab, leash, report::float};

/// What differs between the two stages.
pub(super) struct Kind {
    stage: &'static str,
    /// What the report calls its seeds.
    seeds: &'static str,
    flags: &'static [&'static str],
    /// The environment variables for the number of seeds, the first, and how many run at a time.
    variables: [&'static str; 3],
    usual_count: usize,
}

pub(super) const CHAOS: Kind = Kind {
    stage: "chaos",
    seeds: "seeds",
    flags: &[],
    variables: ["AETHER_CHAOS_SEEDS", "AETHER_CHAOS_SEED", "AETHER_CHAOS_AT_ONCE"],
    usual_count: 12,
};

pub(super) const DRILL: Kind = Kind {
    stage: "drill",
    seeds: "drills",
    flags: &["--drill"],
    variables: ["AETHER_DRILLS", "AETHER_DRILL_SEED", "AETHER_DRILLS_AT_ONCE"],
    usual_count: 3,
};

const COUNTS: [&str; 11] = [
    "nodes stopped on the status's word",
    "new disks",
    "nodes replaced",
    "nodes removed and drained",
    "restores",
    "recoveries",
    "commands run twice",
    "commands interrupted",
    "writes acknowledged",
    "elections",
    "faults",
];

pub(super) async fn run(lab: &mut Lab, kind: &Kind) -> Result<()> {
    let [count, first, width] = kind.variables;
    let count = super::setting(count, kind.usual_count)?;
    let first = super::setting(first, lab.draw(1 << 30))?;
    let width = super::setting(width, 3)?.max(1);
    let mut tally: BTreeMap<String, usize> = BTreeMap::new();
    if count > 0 {
        let program = lab.cluster.leash().with_file_name("aether-chaos");
        ensure!(program.exists(), "{} is missing: build aether-chaos", program.display());
        let file = lab.cluster.folder().join(format!("{}.json", kind.stage));
        let mut command = Command::from(leash::command(lab.cluster.leash(), &program));
        command.arg(format!("{first}..{}", first.saturating_add(count))).args(kind.flags);
        command.arg(format!("--at-once={width}")).arg("--json").arg(&file);
        command.arg("--aether").arg(lab.cluster.aether());
        if let Some(old) = env::var_os("AETHER_OLD").filter(|old| !old.is_empty()) {
            command.arg("--old").arg(old);
        }
        let status = command.kill_on_drop(true).status().await?;
        ensure!(matches!(status.code(), Some(0 | 1)), "aether-chaos has ended with {status}");
        tally = serde_json::from_slice(&fs::read(file).context("aether-chaos left no counts")?)?;
    }
    let counted = |name: &str| tally.get(name).copied().unwrap_or(0);
    let failed = format!("{} that failed", kind.seeds);
    lab.report.measure(kind.stage, kind.seeds, float(count), "");
    lab.report.none(kind.stage, &failed, counted("seeds that failed"));
    for name in COUNTS {
        lab.report.measure(kind.stage, name, float(counted(name)), "");
    }
    Ok(())
}
