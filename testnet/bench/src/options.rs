//! The command line.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    sync::LazyLock,
    time::Duration,
};

use anyhow::Context as _;
use clap::{ValueEnum, builder::PossibleValue};
use serde::de::DeserializeOwned;
use tokio::runtime::Runtime;

use self::Workload::Named;
#[cfg(feature = "evm")]
use crate::works::evm;
use crate::{
    process::configured,
    report::{Report, floors},
    works::{
        Effort, Size, blob, cdn, consensus, crdt, dashboard, distance, documents, gossip, jobs, kv,
        ledger, mesh, pipelines, program, queue, service, shards, smoke, soak,
    },
};

/// Benchmarks Aether side by side with its underlying libraries.
#[derive(Debug, clap::Parser)]
#[command(name = "aether-bench", version)]
pub struct Options {
    /// The workload to measure
    name: Workload,
    /// Write the rows to this file, as a JSON array
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Number of runs per figure; the median is reported
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=99))]
    runs: u32,
    /// Use short runs, for a quick check; the rows are marked accordingly
    #[arg(long)]
    quick: bool,
    /// Only check that the workload runs and is right: once, with little data, and without peers
    #[arg(long, conflicts_with_all = ["quick", "runs", "minutes", "trace"])]
    smoke: bool,
    /// Fail if a ratio is worse than its floor, or if a row with a floor wasn't measured
    #[arg(long, conflicts_with_all = ["smoke", "only"])]
    floors: bool,
    /// The program that `program`, `jobs`, `dashboard`, `distance`, `mesh` and `cdn-load` start.
    /// The default is the variable AETHER, or else `aether` in this program's folder
    #[arg(long, value_name = "PROGRAM")]
    aether: Option<PathBuf>,
    /// The baseline of `program`. The default is the same program, which shows the noise
    #[arg(long, value_name = "PROGRAM")]
    beside: Option<PathBuf>,
    /// Run only the parts of `distance` whose names contain this, such as `home` or `far/blob`
    #[arg(long, value_name = "PART", value_parser = distance::Parts::parse)]
    only: Option<distance::Parts>,
    /// The sizes for `mesh`, in place of 5, 60 and 200
    #[arg(long, value_delimiter = ',', conflicts_with = "floors")]
    #[arg(value_parser = clap::value_parser!(u16).range(2..=1000))]
    nodes: Vec<u16>,
    /// Draw what a node of `mesh` costs at each size into this SVG file
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
    /// The edit history for `documents` and `crdt`: a sequential editing trace, plain or gzipped
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// How long `soak` writes to each subject, and how long `kills` runs
    #[arg(long, default_value_t = 30.0, value_name = "MINUTES")]
    minutes: f64,
    /// Internal: run one trial in this process and print its sample
    #[arg(long, hide = true, value_name = "JSON", conflicts_with_all = ["json", "quick"])]
    trial: Option<String>,
    /// Internal: run members of a group in this process, controlled by the parent process
    #[arg(long, hide = true, value_name = "JSON", conflicts_with_all = ["json", "quick", "trial"])]
    host: Option<String>,
}

/// The name of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Name {
    /// Topics, compared with plain gossipsub.
    Gossip,
    /// Services, compared with plain request-response, and with NATS if installed.
    Service,
    /// Blobs, compared with a raw stream, and with iroh-blobs and plain TCP if built.
    Blob,
    /// Spaces: maps compared with the bare storage engine, and sync with iroh-docs and Automerge.
    Crdt,
    /// Documents, compared with plain Automerge.
    Documents,
    /// Groups: time to finality, and commands per second.
    Consensus,
    /// The ledger: signed payments per second, compared with signature verification alone.
    Ledger,
    /// The key-value store, compared with etcd.
    Kv,
    /// The broker, compared with nats-server, RabbitMQ and beanstalkd.
    Queue,
    /// The HTTP cache, compared with nginx and Varnish.
    Cdn,
    /// Minutes of sustained writes to the store, a space, a group and a ledger. The exit status is
    /// 1 if a write failed, or memory or journals grew without bound.
    Soak,
    /// Puts to a sharded map of 10 million keys while a node joins, a node is drained and a shard
    /// splits. The exit status is 1 if a put failed or is lost.
    Shards,
    /// A broker with 10 million messages and 10 million tasks. The exit status is 1 if the broker
    /// uses 1 GiB of memory.
    Backlog,
    /// A group at full load whose validators are killed again and again. The exit status is 1 if an
    /// acknowledged command is lost, or any is applied twice.
    Kills,
    /// All workloads except `soak`, `shards`, `backlog`, `kills`, `jobs`, `pipelines`,
    /// `dashboard`, `distance`, `mesh`, `cdn-load`, `ledger-growth`, `evm-growth` and `program`.
    All,
}

impl Name {
    /// Returns the workloads that this name selects.
    pub(crate) fn workloads(self) -> &'static [&'static str] {
        match self {
            Self::Gossip => &["gossip"],
            Self::Service => &["service"],
            Self::Blob => &["blob"],
            Self::Crdt => &["crdt"],
            Self::Documents => &["documents"],
            Self::Consensus => &["consensus"],
            Self::Ledger => &["ledger"],
            Self::Kv => &["kv"],
            Self::Queue => &["queue"],
            Self::Cdn => &["cdn"],
            Self::Soak => &["soak"],
            Self::Shards => &["shards"],
            Self::Backlog => &["backlog"],
            Self::Kills => &["kills"],
            Self::All => &[
                "gossip",
                "service",
                "blob",
                "crdt",
                "documents",
                "consensus",
                "ledger",
                #[cfg(feature = "evm")]
                "evm",
                "kv",
                "queue",
                "cdn",
            ],
        }
    }
}

/// A workload. Programs can match on [`Name`], so newer ones are listed here.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Workload {
    Named(Name),
    Jobs,
    Pipelines,
    Dashboard,
    Distance,
    Mesh,
    LedgerGrowth,
    Program,
    CdnHits,
    CdnLoad,
    #[cfg(feature = "evm")]
    Evm,
    #[cfg(feature = "evm")]
    EvmGrowth,
}

impl Workload {
    pub(crate) fn workloads(self) -> &'static [&'static str] {
        match self {
            Self::Named(name) => name.workloads(),
            Self::Jobs => &["jobs"],
            Self::Pipelines => &["pipelines"],
            Self::Dashboard => &["dashboard"],
            Self::Distance => &["distance"],
            Self::Mesh => &["mesh"],
            Self::Program => &["program"],
            Self::CdnHits => &["cdn"],
            Self::CdnLoad => &["cdn-load"],
            Self::LedgerGrowth => &["ledger-growth"],
            #[cfg(feature = "evm")]
            Self::Evm => &["evm"],
            #[cfg(feature = "evm")]
            Self::EvmGrowth => &["evm-growth"],
        }
    }
}

impl ValueEnum for Workload {
    fn value_variants<'a>() -> &'a [Self] {
        static ALL: LazyLock<Vec<Workload>> = LazyLock::new(|| {
            let named = Name::value_variants().iter().copied().map(Named);
            #[cfg(feature = "evm")]
            let named = named.chain([Workload::Evm, Workload::EvmGrowth]);
            let later = [
                Workload::Jobs,
                Workload::Pipelines,
                Workload::Dashboard,
                Workload::Distance,
                Workload::Mesh,
                Workload::LedgerGrowth,
                Workload::Program,
                Workload::CdnHits,
                Workload::CdnLoad,
            ];
            named.chain(later).collect()
        });
        &ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        match self {
            Self::Named(name) => name.to_possible_value(),
            Self::Jobs => Some(
                PossibleValue::new("jobs")
                    .help("MapReduce on five nodes, compared with pyspark, awk and DuckDB"),
            ),
            Self::Pipelines => {
                Some(PossibleValue::new("pipelines").help("Live windows, compared with bytewax"))
            }
            Self::Dashboard => Some(
                PossibleValue::new("dashboard")
                    .help("Services and the store with an open dashboard and traces, and without"),
            ),
            Self::Program => {
                Some(PossibleValue::new("program").help(
                    "The store, a ledger, a group and the edge of one `aether`, beside another",
                ))
            }
            Self::Mesh => Some(
                PossibleValue::new("mesh").help("What meshes of up to 200 nodes cost, beside Serf"),
            ),
            Self::CdnHits => Some(
                PossibleValue::new("cdn-hits")
                    .help("The part of `cdn` that has goals: cache hits of three sizes"),
            ),
            Self::CdnLoad => Some(
                PossibleValue::new("cdn-load")
                    .help("A million objects, slow visitors and purges at one edge, beside nginx"),
            ),
            Self::LedgerGrowth => Some(
                PossibleValue::new("ledger-growth")
                    .help("A start, a request id and a statement at 20,000 and 200,000 payments"),
            ),
            Self::Distance => Some(
                PossibleValue::new("distance")
                    .help("Stores, groups, blobs and topics on slow, long and lossy links"),
            ),
            #[cfg(feature = "evm")]
            Self::EvmGrowth => Some(PossibleValue::new("evm-growth").help(
                "An EVM chain of 10 million transactions. The exit status is 1 if its memory has \
                 grown by half since the first million",
            )),
            #[cfg(feature = "evm")]
            Self::Evm => Some(
                PossibleValue::new("evm")
                    .help("The EVM chain, compared with revm alone, and with anvil if installed"),
            ),
        }
    }
}

const UNKNOWN: &str = "invalid trial: it is not from this release";

/// Runs the selected benchmarks. The exit status is 1 if a run of Aether failed or was wrong, or if
/// a goal was not measured. A missed goal is only reported. With `--floors`, a missed floor fails.
pub fn run(options: Options) -> anyhow::Result<ExitCode> {
    if let Some(trial) = &options.trial {
        println!("{}", sample(options.name, trial)?);
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(host) = &options.host {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        match options.name {
            Named(Name::Kv) => runtime.block_on(kv::member::run(serde_json::from_str(host)?))?,
            Named(Name::Queue) => {
                runtime.block_on(queue::member::run(serde_json::from_str(host)?))?
            }
            Named(Name::Shards) => runtime.block_on(shards::host(serde_json::from_str(host)?))?,
            Workload::Pipelines => {
                runtime.block_on(pipelines::host(serde_json::from_str(host)?))?
            }
            Named(Name::Kills) => {
                runtime.block_on(consensus::writers::run(&serde_json::from_str(host)?))?
            }
            _ => {
                let host = serde_json::from_str(host).context(UNKNOWN)?;
                runtime.block_on(consensus::member::run(&host))?;
            }
        }
        return Ok(ExitCode::SUCCESS);
    }
    let aether = match &options.aether {
        Some(path) => std::path::absolute(path)?,
        None => configured("AETHER", "aether")?,
    };
    let works = options.name.workloads();
    anyhow::ensure!(options.only.is_none() || works == ["distance"], "--only is for `distance`");
    anyhow::ensure!(options.nodes.is_empty() || works == ["mesh"], "--nodes is for `mesh`");
    anyhow::ensure!(options.plot.is_none() || works == ["mesh"], "--plot is for `mesh`");
    if options.floors && floors::of(works).next().is_none() {
        anyhow::bail!("{} has no floors: leave out --floors", works.join(", "));
    }
    let runtime = match works {
        // Its validator or its origin runs in this process, and needs all cores.
        ["evm-growth" | "ledger-growth" | "cdn-load"] => Runtime::new()?,
        _ => tokio::runtime::Builder::new_current_thread().enable_all().build()?,
    };
    let mut report = Report::default();
    for work in works {
        if let Err(error) = runtime.block_on(measure(work, &options, &aether, &mut report)) {
            report.fail(format!("{work}: {error:#}"));
        }
    }
    if !options.smoke && options.only.is_none() && options.nodes.is_empty() {
        report.complete(works);
    }
    if options.floors {
        report.check_floors(works);
    }
    publish(&report, options.json.as_deref())?;
    if let Some(path) = &options.plot {
        std::fs::write(path, mesh::plot::draw(report.rows())?)
            .with_context(|| format!("can't write the plot to {}", path.display()))?;
    }
    Ok(report.status())
}

/// Prints the rows, the omissions and the failures, and saves the rows if a file is given.
fn publish(report: &Report, json: Option<&Path>) -> anyhow::Result<()> {
    if !report.rows().is_empty() {
        println!("{}", report.render());
    }
    for (name, reason) in report.omissions() {
        aether_checks::omit(&format!("bench/{name}"), reason);
    }
    for failure in report.failures() {
        eprintln!("{failure}");
    }
    if let Some(path) = json {
        std::fs::write(path, report.json()?)
            .with_context(|| format!("can't write the rows to {}", path.display()))?;
    }
    Ok(())
}

/// Runs one workload.
async fn measure(
    work: &'static str,
    options: &Options,
    aether: &Path,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut effort = Effort { runs: options.runs, quick: options.quick };
    let mut size = Size::new(options.quick);
    let mut length = Duration::try_from_secs_f64(options.minutes * 60.0).context("--minutes")?;
    if options.smoke {
        effort = Effort { runs: 1, quick: true };
        size = Size::Smoke;
        length = smoke::LENGTH;
    }
    let trace = options.trace.as_ref().map(std::path::absolute).transpose()?;
    match work {
        "soak" => soak::run(length, report).await,
        "shards" => shards::run(size, report).await?,
        "backlog" => queue::backlog::run(size, report).await?,
        "kills" => anyhow::ensure!(
            consensus::kills::measure(length).await?,
            "commands were lost, repeated or reordered, or none was acknowledged"
        ),
        #[cfg(feature = "evm")]
        "evm-growth" => evm::growth::measure(size, report).await?,
        "ledger-growth" => Box::pin(ledger::growth::measure(size, report)).await?,
        "cdn-load" => cdn::load::measure(size, effort.runs, aether, report).await?,
        "dashboard" => dashboard::measure(effort, aether, report).await?,
        "mesh" => {
            let sizes = if options.nodes.is_empty() { &mesh::SIZES } else { &options.nodes[..] };
            mesh::measure(size, sizes, aether, report).await?;
        }
        "program" => {
            let beside = std::path::absolute(options.beside.as_deref().unwrap_or(aether))?;
            program::measure(effort, [aether, &beside], report).await?;
        }
        // The others compare with peers, so their smoke runs are trials of their own.
        _ if options.smoke => smoke::check(work, aether, report).await?,
        "documents" => documents::measure(effort, trace, report).await,
        "jobs" => jobs::measure(effort, aether, report).await?,
        #[cfg(feature = "evm")]
        "evm" => evm::measure(effort, report).await,
        "gossip" => gossip::measure(effort, report).await,
        "service" => service::measure(effort, report).await,
        "blob" => blob::measure(effort, report).await,
        "crdt" => crdt::measure_with(effort, trace, report).await,
        "consensus" => consensus::measure(effort, report).await,
        "ledger" => ledger::measure(effort, report).await,
        "kv" => kv::measure(effort, report).await,
        "queue" => queue::measure(effort, report).await,
        "pipelines" => pipelines::measure(effort, report).await,
        "distance" => {
            let parts = options.only.clone().unwrap_or_default();
            distance::measure_parts(effort, aether, &parts, report).await;
        }
        "cdn" if matches!(options.name, Workload::CdnHits) => {
            cdn::measure_hits(effort, report).await;
        }
        "cdn" => cdn::measure(effort, report).await,
        other => anyhow::bail!("unknown workload {other}"),
    }
    Ok(())
}

/// Runs one trial in this process and returns its sample as JSON.
fn sample(workload: Workload, trial: &str) -> anyhow::Result<String> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    match workload {
        Workload::Distance => runtime.block_on(parse::<distance::Trial>(trial)?.sample()),
        Workload::Mesh => runtime.block_on(parse::<mesh::Trial>(trial)?.sample()),
        _ => sample_of_libraries(&runtime, workload, trial),
    }
}

fn parse<T: DeserializeOwned>(trial: &str) -> anyhow::Result<T> {
    serde_json::from_str(trial).context(UNKNOWN)
}

/// The same for a workload that links the libraries.
fn sample_of_libraries(
    runtime: &Runtime,
    workload: Workload,
    trial: &str,
) -> anyhow::Result<String> {
    #[cfg(not(feature = "evm"))]
    let Named(name) = workload else { anyhow::bail!("this workload has no trials") };
    #[cfg(feature = "evm")]
    let Named(name) = workload else {
        let trial = serde_json::from_str(trial).context(UNKNOWN)?;
        return Ok(serde_json::to_string(&runtime.block_on(evm::trial::run(&trial))?)?);
    };
    Ok(match name {
        Name::Gossip => {
            let trial = serde_json::from_str(trial).context(UNKNOWN)?;
            serde_json::to_string(&runtime.block_on(gossip::trial::run(&trial))?)
        }
        Name::Service => {
            let trial = serde_json::from_str(trial).context(UNKNOWN)?;
            serde_json::to_string(&runtime.block_on(service::trial::run(&trial))?)
        }
        Name::Blob => match serde_json::from_str::<blob::bare::Trial>(trial) {
            Ok(bare) => serde_json::to_string(&bare.sample()?),
            Err(_) => {
                let trial = serde_json::from_str(trial).context(UNKNOWN)?;
                serde_json::to_string(&runtime.block_on(blob::trial::run(&trial))?)
            }
        },
        Name::Crdt => match serde_json::from_str::<crdt::fetch::Trial>(trial) {
            Ok(trial) => serde_json::to_string(&runtime.block_on(trial.sample())?),
            Err(_) => {
                let trial = serde_json::from_str(trial).context(UNKNOWN)?;
                serde_json::to_string(&runtime.block_on(crdt::trial::run(&trial))?)
            }
        },
        Name::Documents => {
            let trial = serde_json::from_str(trial).context(UNKNOWN)?;
            serde_json::to_string(&runtime.block_on(documents::trial::run(&trial))?)
        }
        Name::Consensus => {
            let trial = serde_json::from_str(trial).context(UNKNOWN)?;
            serde_json::to_string(&runtime.block_on(consensus::trial::run(&trial))?)
        }
        Name::Ledger => {
            let trial = serde_json::from_str(trial).context(UNKNOWN)?;
            serde_json::to_string(&runtime.block_on(ledger::trial::run(&trial))?)
        }
        Name::Kv => {
            let trial = serde_json::from_str(trial).context(UNKNOWN)?;
            serde_json::to_string(&runtime.block_on(kv::trial::measure(&trial))?)
        }
        Name::Queue => {
            let trial = serde_json::from_str(trial).context(UNKNOWN)?;
            serde_json::to_string(&runtime.block_on(queue::trial::run(&trial))?)
        }
        Name::Cdn => {
            let trial = serde_json::from_str(trial).context(UNKNOWN)?;
            serde_json::to_string(&runtime.block_on(cdn::trial::run(&trial))?)
        }
        Name::Soak => {
            let trial = serde_json::from_str(trial).context(UNKNOWN)?;
            serde_json::to_string(&runtime.block_on(soak::trial::run(&trial))?)
        }
        Name::Shards | Name::Backlog | Name::Kills => anyhow::bail!("this workload has no trials"),
        Name::All => anyhow::bail!("a trial needs a single workload"),
    }?)
}
