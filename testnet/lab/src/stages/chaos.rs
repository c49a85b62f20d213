//! Runs seeds and scenarios of `aether-chaos`, each on nodes of its own.

use std::{collections::BTreeMap, env, ffi::OsString, fs, path::Path};

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

use super::Stage;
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
        let file = lab.cluster.folder().join("chaos.json");
        let seeds = format!("{first}..{}", first.saturating_add(count));
        let mut words = vec![seeds.into(), format!("--at-once={width}").into()];
        words.extend(search.flags.iter().map(OsString::from));
        if let Some(old) = env::var_os("AETHER_OLD").filter(|old| !old.is_empty()) {
            words.extend(["--old".into(), old]);
        }
        delegate(lab, &words, &file).await?;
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

/// Runs the scenario that has a stage's name. It reads the stage's variables itself.
pub(super) async fn run_scenario(lab: &mut Lab, stage: Stage) -> Result<()> {
    let mut words = vec![stage.name().into(), format!("--seed={}", lab.draw(1 << 30)).into()];
    if stage != Stage::Kills {
        words.push(format!("--nodes={}", lab.nodes()).into());
    }
    if lab.cluster.keeps_data() {
        words.extend(["--data".into(), lab.cluster.folder().into()]);
    }
    let file = tempfile::NamedTempFile::new()?;
    let has_passed = delegate(lab, &words, file.path()).await?;
    lab.report.read_json(file.path()).context("aether-chaos left no measurements")?;
    ensure!(has_passed || !lab.report.is_stage_ok(stage.name()), "aether-chaos has failed");
    Ok(())
}

/// Runs `aether-chaos`, which writes its results to `json`. Returns whether it has passed.
async fn delegate(lab: &Lab, words: &[OsString], json: &Path) -> Result<bool> {
    let program = lab.cluster.leash().with_file_name("aether-chaos");
    ensure!(program.exists(), "{} is missing: build aether-chaos", program.display());
    let mut command = Command::from(leash::command(lab.cluster.leash(), &program));
    command.args(words).arg("--json").arg(json).arg("--aether").arg(lab.cluster.aether());
    let status = command.kill_on_drop(true).status().await?;
    ensure!(matches!(status.code(), Some(0 | 1)), "aether-chaos has ended with {status}");
    Ok(status.success())
}
