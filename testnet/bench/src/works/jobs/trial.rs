//! One timed run of Aether or of a peer.

use std::{fmt, fs, path::Path};

use anyhow::{Context as _, Result};
use peer_sample::now;
use tokio::process::Command;

use super::{
    cluster::{Cluster, NODES, output},
    data::{Data, Set, parts},
};
use crate::{process::peer, works::runs};

const WORD_COUNT: &[&str] = &["--words", "--fold=count"];
const COUNT_AND_MEAN: &[&str] = &["--by=carrier", "--value=delay", "--fold=count,mean"];
const SORT_AND_COUNT: &[&str] =
    &["--reducers=4", r#"--reduce=cut -f1 | uniq -c | awk '{ print $2 "\t" $1 }'"#];
/// `tr` gives every awk the same white space as the others have.
const AWK: &str = r#"cat "$0"/* | tr '\r\f\v' ' ' | awk '
    { for (i = 1; i <= NF; i++) counts[$i]++ }
    END { for (word in counts) print word "\t" counts[word] }' >"$1/part""#;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Part {
    Words,
    Dataframe,
    Rdd,
    Awk,
    Upload,
    Here,
    Tenfold,
    Columns,
    Duckdb,
    SkewTenth,
    Skew,
}

pub(super) struct Trial<'a> {
    pub(super) part: Part,
    pub(super) data: &'a Data,
    pub(super) aether: &'a Path,
}

impl fmt::Debug for Trial<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.part.fmt(f)
    }
}

pub(super) struct Sample {
    pub(super) seconds: f64,
    pub(super) bytes: u64,
    /// The highest peak of a node's memory.
    pub(super) peak_mib: Option<u64>,
    agrees: bool,
}

impl runs::Sample for Sample {
    const TROUBLE: &str = "gave another result";

    fn is_clean(&self) -> bool {
        self.agrees
    }

    fn summary(&self) -> String {
        let peak = self.peak_mib.map(|peak| format!(", at most {peak} MiB a node"));
        format!(
            "{} MB in {:.2} s{}",
            self.bytes / 1_000_000,
            self.seconds,
            peak.unwrap_or_default()
        )
    }
}

// No part counts as a peer: if a peer's result differs from Aether's, either may be wrong.
impl runs::Trial for Trial<'_> {
    type Sample = Sample;

    async fn run(&self, _: u64) -> Result<Sample> {
        let (set, program) = match self.part {
            Part::Columns | Part::Duckdb => (Set::Flights, COUNT_AND_MEAN),
            Part::Skew => (Set::Skewed, SORT_AND_COUNT),
            Part::SkewTenth => (Set::SkewedTenth, SORT_AND_COUNT),
            _ => (Set::Text, WORD_COUNT),
        };
        let input = self.data.prepare(set)?;
        let copies = if self.part == Part::Tenfold { 10 } else { 1 };
        let files = parts(&input)?;
        let files = Vec::from_iter(&files).repeat(copies);
        let folder = tempfile::tempdir_in(&self.data.folder)?;
        let result = folder.path().join("result");
        fs::create_dir(&result)?;

        let mut cluster = Cluster::new(self.aether, folder.path());
        let mut job = cluster.command(NODES - 1, &["job", "run", "--out=result/part"]);
        job.args(program);
        let seconds = match self.part {
            Part::Rdd => pyspark("rdd", &input, &result).await?,
            Part::Dataframe => pyspark("dataframe", &input, &result).await?,
            Part::Duckdb => duckdb(&input, &result).await?,
            Part::Awk => {
                time(
                    Command::new("sh").env("LC_ALL", "C").args(["-c", AWK]).args([&input, &result]),
                )
                .await?
            }
            Part::Here => time(job.arg("--here").arg(&input)).await?,
            Part::Upload => {
                cluster.start(&[]).await?;
                time(job.arg(&input)).await?
            }
            _ => {
                cluster.start(&files).await?;
                time(job.arg("--on=data")).await?
            }
        };
        Ok(Sample {
            seconds,
            bytes: files.iter().map(|file| Ok(file.metadata()?.len())).sum::<Result<_>>()?,
            peak_mib: cluster.stop().await?,
            agrees: self.data.agrees(set, copies as u64, &result)?,
        })
    }
}

async fn time(command: &mut Command) -> Result<f64> {
    let start = now();
    output(command).await?;
    Ok(start.elapsed().as_secs_f64())
}

fn peer_command(name: &str) -> Result<Command> {
    peer(name).map(Command::new).with_context(|| format!("run testnet/peers/build.sh {name}"))
}

async fn pyspark(api: &str, input: &Path, result: &Path) -> Result<f64> {
    // Spark insists on creating the folder.
    fs::remove_dir(result)?;
    Ok(output(peer_command("peer-pyspark")?.arg(api).args([input, result])).await?.parse()?)
}

async fn duckdb(input: &Path, result: &Path) -> Result<f64> {
    Ok(output(peer_command("peer-duckdb")?.args([input, result])).await?.parse()?)
}
