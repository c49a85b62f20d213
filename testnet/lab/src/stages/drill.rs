//! Runs seeded operations [drills](crate::drill), each on a separate set of four nodes.

use std::fs;

use anyhow::Result;
use futures::{StreamExt as _, stream};

use crate::{
    drill::{self, Tally},
    lab::Lab,
    report::float,
};

const STAGE: &str = "drill";

/// The environment variables that set the number of drills, the first seed, and the concurrency.
const COUNT_VARIABLE: &str = "AETHER_DRILLS";
const SEED_VARIABLE: &str = "AETHER_DRILL_SEED";
const WIDTH_VARIABLE: &str = "AETHER_DRILLS_AT_ONCE";

/// A metric's name, and the function that reads its value from a `Tally`.
type Count = (&'static str, fn(&Tally) -> usize);

const COUNTS: [Count; 9] = [
    ("nodes stopped on the status's word", |tally| tally.stops),
    ("new disks", |tally| tally.new_disks),
    ("nodes replaced", |tally| tally.replacements),
    ("nodes removed and drained", |tally| tally.removals),
    ("restores", |tally| tally.restores),
    ("recoveries", |tally| tally.recoveries),
    ("commands run twice", |tally| tally.repeats),
    ("commands interrupted", |tally| tally.interruptions),
    ("writes acknowledged", |tally| tally.writes),
];

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let count = super::setting(COUNT_VARIABLE, 3)?;
    let first = super::setting(SEED_VARIABLE, lab.draw(1 << 30))?;
    let width = super::setting(WIDTH_VARIABLE, 3)?.max(1);
    let cluster = &lab.cluster;
    let drills = stream::iter(first..first + count).map(async |seed| {
        let folder = cluster.folder().join(format!("drill-{seed}"));
        match drill::run(cluster, seed as u64, &folder).await {
            Ok(tally) => fs::remove_dir_all(&folder).ok().and(Some(tally)),
            Err(error) => {
                println!("  the drill {COUNT_VARIABLE}=1 {SEED_VARIABLE}={seed} failed {error:#}");
                None
            }
        }
    });
    let results: Vec<Option<Tally>> = drills.buffer_unordered(width).collect().await;
    lab.report.measure(STAGE, "drills", float(count), "");
    lab.report.none(STAGE, "drills that failed", results.iter().filter(|r| r.is_none()).count());
    for (name, part) in COUNTS {
        lab.report.measure(STAGE, name, float(results.iter().flatten().map(part).sum()), "");
    }
    Ok(())
}
