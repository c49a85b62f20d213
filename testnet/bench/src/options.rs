//! The command line.

use std::{path::PathBuf, process::ExitCode, sync::LazyLock, time::Duration};

use anyhow::Context as _;
use clap::{ValueEnum, builder::PossibleValue};

use self::Workload::Named;
#[cfg(feature = "evm")]
use crate::works::evm;
use crate::{
    report::Report,
    works::{
        Effort, blob, cdn, consensus, crdt, dashboard, distance, documents, gossip, jobs, kv,
        ledger, pipelines, queue, service, shards, soak,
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
    /// The edit history for the `documents` workload: a sequential editing trace, plain or gzipped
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
    /// Spaces: maps compared with the bare storage engine, and sync traffic between two replicas.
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
    /// 1 if a write took more than two seconds, or memory or journals grew without bound.
    Soak,
    /// Puts to a sharded map of 10 million keys while a node joins, a node is drained and a shard
    /// splits. The exit status is 1 if a put failed or took a second or longer.
    Shards,
    /// A broker with 10 million messages and 10 million tasks. The exit status is 1 if the broker
    /// uses 1 GiB of memory, takes 10 seconds to start, or fetches 50 % slower than with a small
    /// backlog.
    Backlog,
    /// A group at full load whose validators are killed again and again. The exit status is 1 if an
    /// acknowledged command is lost, or any is applied twice.
    Kills,
    /// All workloads except `soak`, `shards`, `backlog`, `kills`, `jobs`, `pipelines`,
    /// `dashboard` and `distance`.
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
            Self::Soak | Self::Shards | Self::Backlog | Self::Kills => &[],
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
            #[cfg(feature = "evm")]
            Self::Evm => &["evm"],
            #[cfg(feature = "evm")]
            Self::EvmGrowth => &[],
        }
    }
}

impl ValueEnum for Workload {
    fn value_variants<'a>() -> &'a [Self] {
        static ALL: LazyLock<Vec<Workload>> = LazyLock::new(|| {
            let named = Name::value_variants().iter().copied().map(Named);
            #[cfg(feature = "evm")]
            let named = named.chain([Workload::Evm, Workload::EvmGrowth]);
            let later =
                [Workload::Jobs, Workload::Pipelines, Workload::Dashboard, Workload::Distance];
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
            Self::Distance => Some(
                PossibleValue::new("distance")
                    .help("Stores, groups and blobs with 50 ms between the hosts, and packet loss"),
            ),
            #[cfg(feature = "evm")]
            Self::EvmGrowth => Some(PossibleValue::new("evm-growth").help(
                "An EVM chain of 10 million transactions. The exit status is 1 if its memory or \
                 the time of a call has grown by half since the first million",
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

/// Runs the selected benchmarks. The exit status is 1 if a goal was not measured.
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
    if options.name.workloads().is_empty() {
        return Ok(if is_steady(&options)? { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    let effort = Effort { runs: options.runs, quick: options.quick };
    let works = options.name.workloads();
    let mut report = Report::default();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for work in works {
        match *work {
            "gossip" => runtime.block_on(gossip::measure(effort, &mut report)),
            "service" => runtime.block_on(service::measure(effort, &mut report)),
            "blob" => runtime.block_on(blob::measure(effort, &mut report)),
            "crdt" => runtime.block_on(crdt::measure(effort, &mut report)),
            "documents" => {
                let trace = options.trace.as_ref().map(std::path::absolute).transpose()?;
                runtime.block_on(documents::measure(effort, trace, &mut report));
            }
            "consensus" => runtime.block_on(consensus::measure(effort, &mut report)),
            "ledger" => runtime.block_on(ledger::measure(effort, &mut report)),
            #[cfg(feature = "evm")]
            "evm" => runtime.block_on(evm::measure(effort, &mut report)),
            "kv" => runtime.block_on(kv::measure(effort, &mut report)),
            "queue" => runtime.block_on(queue::measure(effort, &mut report)),
            "jobs" => runtime.block_on(jobs::measure(effort, &mut report))?,
            "pipelines" => runtime.block_on(pipelines::measure(effort, &mut report)),
            "dashboard" => runtime.block_on(dashboard::measure(effort, &mut report))?,
            "distance" => runtime.block_on(distance::measure(effort, &mut report)),
            "cdn" => runtime.block_on(cdn::measure(effort, &mut report)),
            other => anyhow::bail!("unknown workload {other}"),
        }
    }
    let missing = report.complete(works);
    println!("{}", report.render());
    if let Some(path) = &options.json {
        std::fs::write(path, report.json()?)
            .with_context(|| format!("can't write the rows to {}", path.display()))?;
    }
    for goal in &missing {
        eprintln!("the goal {goal} has no row: the lines above say which runs failed");
    }
    Ok(if missing.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs a workload that has limits instead of rows, and returns whether it stayed within them.
fn is_steady(options: &Options) -> anyhow::Result<bool> {
    let length = Duration::try_from_secs_f64(options.minutes * 60.0)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match options.name {
        Named(Name::Soak) => Ok(runtime.block_on(soak::measure(length))),
        Named(Name::Backlog) => runtime.block_on(queue::backlog::measure(options.quick)),
        Named(Name::Kills) => runtime.block_on(consensus::kills::measure(length)),
        // Its validator runs in this process, and needs all cores.
        #[cfg(feature = "evm")]
        Workload::EvmGrowth => {
            tokio::runtime::Runtime::new()?.block_on(evm::growth::measure(options.quick))
        }
        _ => runtime.block_on(shards::measure(options.quick)),
    }
}

/// Runs one trial in this process and returns its sample as JSON.
fn sample(workload: Workload, trial: &str) -> anyhow::Result<String> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    if matches!(workload, Workload::Distance) {
        let trial: distance::Trial = serde_json::from_str(trial).context(UNKNOWN)?;
        return runtime.block_on(trial.sample());
    }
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
        Name::Crdt => {
            let trial = serde_json::from_str(trial).context(UNKNOWN)?;
            serde_json::to_string(&runtime.block_on(crdt::trial::run(&trial))?)
        }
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
