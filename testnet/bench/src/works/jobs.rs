//! MapReduce on five durable `aether` nodes with two slots each, compared with programs that use
//! the same cores. Aether's time is that of `aether job run --out FILE` on fresh nodes, and its
//! input is spread over their shared folders. All input is in the page cache.
//!
//! | part | what is timed |
//! |---|---|
//! | `words` | counting the words of 1.1 GB of text |
//! | `upload` | the same from a local folder, which is first stored on two nodes |
//! | `here` | the same with `--here` |
//! | `tenfold` | the same with each file ten times |
//! | `rdd`, `dataframe` | the same by pyspark's two APIs in local mode, without its start |
//! | `awk` | the same by `awk` |
//! | `columns`, `duckdb` | a count and a mean by column, of as much CSV; DuckDB without its start |
//! | `skew`, `skew-tenth` | sorting as much, and a tenth of it; one key has half the rows |
//!
//! Only Aether sorts its results. A run counts only if its result equals that of the first run on
//! the same data.
//!
//! | variable | meaning | default |
//! |---|---|---|
//! | `AETHER_JOBS_PARTS` | the parts to run, separated by commas | all |
//! | `AETHER_JOBS_FILES` | the number of input files, of 16 MiB each | 66, or 10 with `--quick` |
//! | `AETHER_TEXT` | a folder for `apps/jobs/tests/judges/text.sh` | `text`, beside the bench |
//! | `AETHER` | the program, unless `--aether` names it | `aether`, beside the bench |
//!
//! `testnet/peers/build.sh peer-pyspark peer-duckdb` installs the peers. pyspark needs Java.

mod cluster;
mod data;
mod trial;

use std::path::Path;

use clap::ValueEnum as _;

use self::{
    data::Data,
    trial::{Part, Sample, Trial},
};
use super::{
    Effort,
    runs::{Figure, Runs, check, compare, interleave},
};
use crate::report::{Report, Row};

const WORK: &str = "jobs";
const FILE_BYTES: usize = 16 << 20;
const ALLOWED_MIB: f64 = 256.0;

const SPEED: Figure<Sample> =
    ("speed", "MB/s", |sample| sample.bytes as f64 / 1e6 / sample.seconds);
const TIME: Figure<Sample> = ("time", "s", |sample| sample.seconds);

/// Each metric with Aether's part, the baseline's part and its name, and the figure.
const COMPARISONS: [(&str, Part, Part, &str, Figure<Sample>); 8] = [
    ("words-beside-pyspark-rdd", Part::Words, Part::Rdd, "pyspark", SPEED),
    ("words-beside-pyspark-dataframe", Part::Words, Part::Dataframe, "pyspark", SPEED),
    ("words-beside-awk", Part::Words, Part::Awk, "awk", SPEED),
    ("words-uploaded", Part::Upload, Part::Words, "shared", TIME),
    ("words-here", Part::Here, Part::Words, "five nodes", TIME),
    ("words-tenfold", Part::Tenfold, Part::Words, "a tenth", TIME),
    ("columns", Part::Columns, Part::Duckdb, "duckdb", TIME),
    ("skew-tenfold", Part::Skew, Part::SkewTenth, "a tenth", TIME),
];

/// Runs the benchmarks of jobs.
pub(crate) async fn measure(
    effort: Effort,
    aether: &Path,
    report: &mut Report,
) -> anyhow::Result<()> {
    let parts = match std::env::var("AETHER_JOBS_PARTS") {
        Ok(names) => names.split(',').map(|name| Part::from_str(name, true)).collect(),
        Err(_) => Ok(Part::value_variants().to_vec()),
    };
    let parts = parts.map_err(|why| anyhow::anyhow!("AETHER_JOBS_PARTS: {why}"))?;
    let files = match std::env::var("AETHER_JOBS_FILES") {
        Ok(count) => count.parse().map_err(|why| anyhow::anyhow!("AETHER_JOBS_FILES: {why}"))?,
        Err(_) if effort.quick => 10,
        Err(_) => 66,
    };
    let data = Data::new(files, FILE_BYTES)?;
    let mut all: Vec<_> = parts
        .into_iter()
        .map(|part| Runs::new(WORK, Trial { part, data: &data, aether }))
        .collect();
    interleave(effort.runs, &mut all, report).await;

    let conditions = format!("{files} files of 16 MiB, 5 nodes, durable, {}", effort.describe());
    for (metric, ours, theirs, baseline, figure) in COMPARISONS {
        let row = |part, subject| {
            let runs = all.iter().find(|runs| runs.trial().part == part)?;
            runs.row(subject, metric, &conditions, figure)
        };
        if let Some(ours) = row(ours, "aether") {
            compare(report, row(theirs, baseline), [Some(ours)]);
        } else {
            report.omit("jobs-parts", &format!("{metric} has no run of Aether"));
        }
    }
    let peak = all.iter().flat_map(Runs::samples).filter_map(|sample| sample.peak_mib).max();
    let row = |subject, mib| {
        Row::new(WORK, subject, "worker-memory", "MiB", Some(mib))
            .under("the peak of all nodes and runs")
    };
    compare(report, Some(row("allowed", ALLOWED_MIB)), [peak.map(|mib| row("aether", mib as f64))]);
    Ok(())
}

/// Sorts a little generated data, whose right result is known without a peer.
pub(super) async fn smoke(aether: &Path, report: &mut Report) -> anyhow::Result<()> {
    let data = Data::new(cluster::NODES, 256 << 10)?;
    check(WORK, Trial { part: Part::Skew, data: &data, aether }, report).await;
    Ok(())
}
