//! Runs seeds of `aether-chaos`, each on nodes of its own.

use std::{collections::BTreeMap, env, fs};

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

use crate::{lab::Lab, leash, report::float};

const STAGE: &str = "chaos";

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

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let count = super::setting("AETHER_CHAOS_SEEDS", 12)?;
    let first = super::setting("AETHER_CHAOS_SEED", lab.draw(1 << 30))?;
    let width = super::setting("AETHER_CHAOS_AT_ONCE", 3)?.max(1);
    let mut tally: BTreeMap<String, usize> = BTreeMap::new();
    if count > 0 {
        let program = lab.cluster.leash().with_file_name("aether-chaos");
        ensure!(program.exists(), "{} is missing: build aether-chaos", program.display());
        let file = lab.cluster.folder().join("chaos.json");
        let mut command = Command::from(leash::command(lab.cluster.leash(), &program));
        command.arg(format!("{first}..{}", first.saturating_add(count)));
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
    lab.report.measure(STAGE, "seeds", float(count), "");
    lab.report.none(STAGE, "seeds that failed", counted("seeds that failed"));
    for name in COUNTS {
        lab.report.measure(STAGE, name, float(counted(name)), "");
    }
    Ok(())
}
