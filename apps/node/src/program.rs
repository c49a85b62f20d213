//! The list of features: their settings, the order in which they open, and their commands.
//!
//! This is the only file that names all families of features. `run.rs` runs what is listed here.

mod banner;
mod flags;
mod help;
mod http;
mod journal;
mod log;
mod reload;
mod run;
mod secrets;
#[cfg(test)]
mod tests;

use std::{
    io,
    path::{Path, PathBuf},
    process::ExitCode,
};

#[cfg(feature = "evm")]
use aether_node_chains::evm;
use aether_node_chains::{groups, ledgers};
use aether_node_frame::{
    feature::{Endpoint, Startup},
    settings::{self, Flags, Override, Schema},
    terminal::{Common, Remote, exit, output, runtime},
};
use aether_node_mesh::{access, blobs, node, services, topics, traces};
use aether_node_operations::{
    backup, diagnostics, maintenance, metrics, overview, testnet, upgrade,
};
use aether_node_spaces::{attachments, documents, people, pmaps, spaces};
use aether_node_stores::{RAFT_KINDS, jobs, kv, pipelines, queues};
use aether_node_web::{apps, sites};
use anyhow::Context as _;
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use self::{
    flags::{ApiFlags, LogFlags, NodeFlags},
    run::Running,
};

/// The config file's sections in order, excluding the mesh node's own sections, which come first.
pub(crate) const SECTIONS: &[Schema] = &[
    Schema::of::<settings::links::Bandwidth>(),
    Schema::of::<settings::links::Relay>(),
    Schema::of::<settings::cluster::ClusterSettings>(),
    Schema::of::<aether_node_stores::raft::config::RaftSettings>(),
    Schema::of::<attachments::config::AttachmentsSettings>(),
    Schema::of::<people::config::KeeperSettings>(),
    Schema::of::<groups::config::Groups>(),
    #[cfg(feature = "evm")]
    Schema::of::<evm::config::EvmSettings>(),
    Schema::of::<apps::config::AppsSettings>(),
    Schema::of::<kv::config::Kv>(),
    Schema::of::<queues::config::nats::Nats>(),
    Schema::of::<queues::config::Queue>(),
    Schema::of::<jobs::config::JobsSettings>(),
    Schema::of::<sites::config::Cdn>(),
    Schema::of::<sites::config::edge::EdgeSettings>(),
    Schema::of::<settings::Api>(),
    Schema::of::<settings::Log>(),
    Schema::of::<overview::config::DashboardSettings>(),
    Schema::of::<metrics::config::MetricsSettings>(),
    Schema::of::<traces::config::TracesSettings>(),
    Schema::of::<diagnostics::config::AuditSettings>(),
];

/// Opens all features, each after those that it builds on.
async fn open_features(start: &mut Startup<'_>) -> anyhow::Result<()> {
    aether_node_mesh::open(start).await?;
    let spaces = aether_node_spaces::open(start).await?;
    let groups = aether_node_chains::open(start).await?;
    aether_node_stores::open(start).await?;
    aether_node_web::open(start, &spaces, &groups).await?;
    aether_node_operations::open(start).await
}

/// Logs the JSON line that scripts wait for. The names of its fields must be literals.
fn log_start(
    running: &Running<'_>,
    mesh: &str,
    addresses: &[aether_mesh::Multiaddr],
    endpoints: &[Endpoint],
) {
    let of = |protocol| endpoints.iter().filter(move |endpoint| endpoint.protocol == protocol);
    let url = |protocol| of(protocol).next().map(|endpoint| &endpoint.url);
    let etcd: Vec<_> = of("etcd")
        .filter_map(|endpoint| Some((&endpoint.resource.as_ref()?.1, &endpoint.url)))
        .collect();
    tracing::info!(
        peer = %running.node.id(), mesh, ?addresses, api = running.api_file.api,
        site = url("site"), ?etcd, nats = url("nats"), faktory = url("faktory"),
        beanstalkd = url("beanstalkd"), evm = url("evm"), "node is up"
    );
}

/// The version, with the commit if `build.rs` has found one.
const VERSION: &str = match option_env!("PROGRAM_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

const AFTER_HELP: &str = "\
Exit codes: 0 success, 1 failure, 2 invalid command line or settings, 3 node unreachable,
4 timed out, 5 `aether doctor` found a problem, 130 interrupted (the command may have taken effect).

Sizes and times take units, as in 8GiB and 30s. A limit or timeout of 0 never means no limit.

A ticket, invite, code or token may be given as - for stdin, or as @FILE.

Settings come from defaults, then the config file, then variables such as
AETHER_NETWORK__SEEDS, then flags. A later source overrides an earlier one, and replaces lists
whole. `aether config default` prints a file with every key.";

/// A node of an Aether mesh: peers that discover each other and communicate without a server.
#[derive(Debug, Parser)]
#[command(name = "aether", version = VERSION, after_help = AFTER_HELP)]
struct Cli {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node until Ctrl-C or SIGTERM
    Run(Box<Run>),
    /// Run a whole mesh on this machine to build against, and try faults on it
    Testnet(testnet::cli::Testnet),
    /// Create or show an identity
    #[command(subcommand)]
    Key(maintenance::cli::Key),
    /// Show the status of the running node
    Status(Remote),
    /// Check that the running node is ready; exits with 0 only if it is
    Health(node::cli::Health),
    /// Wait until the node may be stopped without costing any majority
    ///
    /// Says what it waits for. It stops nothing and reserves nothing, so drain and stop one node at
    /// a time. The node hands over what it leads when it stops. If it has the only copy of any
    /// data, the command names that data.
    Drain(maintenance::cli::Drain),
    /// Show the members of the mesh and the connected peers
    Peers(Remote),
    /// Diagnose the network, the disk and each feature; exits with 5 if there is a problem
    ///
    /// Queries the running node. If none is running, starts one with the same settings for a few
    /// seconds. Contacts only the seeds and peers that the node would use anyway.
    Doctor(Box<maintenance::cli::Doctor>),
    /// Collect a bundle for a bug report, change the log's level, and read the audit log
    Debug(Box<diagnostics::cli::DebugArgs>),
    /// Publish and subscribe to topics
    #[command(subcommand)]
    Topic(topics::cli::Topic),
    /// List and call services
    #[command(subcommand)]
    Service(services::cli::Service),
    /// Add, fetch and pin content-addressed blobs
    #[command(subcommand)]
    Blob(blobs::cli::Blob),
    /// Create and join spaces: replicated, eventually consistent state that all members write to
    #[command(subcommand)]
    Space(Box<spaces::cli::Space>),
    /// Read and write the maps of spaces
    #[command(subcommand)]
    Map(Box<spaces::cli::Map>),
    /// Add and read the files of spaces, which follow to their members
    #[command(subcommand)]
    Attachment(Box<attachments::cli::Attachment>),
    /// Link your devices, remove a lost one, and recover your private spaces by your words
    #[command(subcommand)]
    Person(Box<people::cli::Person>),
    /// Store people's private spaces on this node, which can't read them
    #[command(subcommand)]
    Keeper(Box<people::cli::Keeper>),
    /// Create, serve and use partitioned maps: each serving node stores a part of the map
    #[command(subcommand)]
    Pmap(Box<pmaps::cli::Pmap>),
    /// Create and use groups: nodes that agree on an order of changes, even if some are malicious
    #[command(subcommand)]
    Group(Box<groups::cli::Group>),
    /// Create and use strongly consistent key-value stores, with an etcd-compatible API
    #[command(subcommand)]
    Kv(Box<kv::cli::Kv>),
    /// Create and use task queues and streams, also from NATS, Faktory and beanstalkd clients
    Queue(Box<queues::cli::Queue>),
    /// Run MapReduce jobs on the machines that hold the data, with any program as map and reduce
    Job(Box<jobs::cli::Job>),
    /// Filter and transform live streams, and sum them up in windows of time
    Pipeline(Box<pipelines::cli::Pipeline>),
    /// Create and use ledgers: accounts with signed payments, and tokens that anyone can issue
    #[command(subcommand)]
    Ledger(Box<ledgers::cli::Ledger>),
    /// Create and use chains that run Solidity contracts, for Foundry, Hardhat, viem and wallets
    #[cfg(feature = "evm")]
    #[command(subcommand)]
    Evm(Box<evm::cli::Evm>),
    /// Serve, publish and open web apps, and choose what they may use
    #[command(subcommand)]
    App(Box<apps::cli::AppCommand>),
    /// Serve a site from an edge cache, alone or together with other nodes
    #[command(subcommand)]
    Cdn(sites::cli::Cdn<Run>),
    /// Read and edit the documents of spaces: texts that several people can edit concurrently
    #[command(subcommand)]
    Doc(Box<documents::cli::Doc>),
    /// Join this machine to your private mesh, by a line from `aether mesh invite`
    Join(access::cli::Join),
    /// Invite machines to your private mesh, or create a closed mesh and manage its members
    #[command(subcommand)]
    Mesh(Box<access::cli::Mesh>),
    /// Manage access to this node's HTTP API
    #[command(subcommand)]
    Api(Box<access::cli::Api>),
    /// Check and show settings
    #[command(subcommand)]
    Config(maintenance::cli::Config),
    /// Back up a whole node, verify a backup, and restore it
    Backup(Box<backup::cli::Backup>),
    /// Rebuild a corrupted store from the data that is still readable; the node must be stopped
    ///
    /// The corrupted store is kept next to the new one. Missing data of spaces is fetched from
    /// their other members once the node runs again. Missing data that only this node had is lost.
    Repair {
        /// Report what would be recovered, without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Check an upgrade to this program beforehand
    #[command(subcommand)]
    Upgrade(upgrade::cli::Upgrade),
    /// Write a man page for each command
    Man {
        /// The folder, which is created if it is missing
        folder: PathBuf,
    },
    /// Print completions for a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
}

/// Flags of `aether run`. Each sets the config key named in its help.
#[derive(Debug, Args)]
struct Run {
    #[command(flatten)]
    node: NodeFlags,
    #[command(flatten)]
    kv: kv::cli::EtcdFlags,
    #[command(flatten)]
    queues: queues::cli::ListenerFlags,
    #[command(flatten)]
    jobs: jobs::cli::WorkerFlags,
    #[cfg(feature = "evm")]
    #[command(flatten)]
    evm: evm::cli::EvmFlags,
    #[command(flatten)]
    apps: apps::cli::AppFlags,
    #[command(flatten)]
    api: ApiFlags,
    #[command(flatten)]
    log: LogFlags,
}

impl Run {
    fn overrides(&self) -> Vec<Override> {
        let all = [
            self.node.flags(),
            self.kv.flags(),
            self.queues.flags(),
            self.jobs.flags(),
            #[cfg(feature = "evm")]
            self.evm.flags(),
            self.apps.flags(),
            self.api.flags(),
            self.log.flags(),
        ];
        all.into_iter().flat_map(Flags::into_overrides).collect()
    }
}

/// Returns the tree of commands, in which a choice such as `json` may be in capitals. A family of
/// commands that isn't wanted has only its name and summary, since the tree is large and is copied.
fn command_line(is_wanted: impl Fn(&str) -> bool) -> clap::Command {
    fn ignore_case(command: clap::Command) -> clap::Command {
        command.mut_subcommands(ignore_case).mut_args(|arg| {
            let is_choice =
                arg.get_action().takes_values() && !arg.get_possible_values().is_empty();
            arg.ignore_case(is_choice)
        })
    }
    let prune = |family: clap::Command| {
        let is_named = family.get_all_aliases().chain([family.get_name()]).any(&is_wanted);
        if is_named { family } else { help::summary_of(family) }
    };
    help::arrange(ignore_case(Cli::command().mut_subcommands(prune)))
}

/// Runs the program.
pub(crate) fn main() -> ExitCode {
    match parse().and_then(|Cli { common, command }| dispatch(&common, command)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if exit::is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            output::report(&error);
            exit::exit_code(&error)
        }
    }
}

/// Reads the command line, and exits if it is invalid or asks for help.
fn parse() -> anyhow::Result<Cli> {
    let words = Vec::from_iter(std::env::args_os());
    let tree = command_line(|name| words.iter().any(|word| word == name));
    let arguments = secrets::arguments(&tree, words)?;
    let parsed = Cli::from_arg_matches_mut(&mut tree.get_matches_from(arguments));
    let mut cli = parsed.unwrap_or_else(|error| error.exit());
    cli.common.sections = SECTIONS;
    Ok(cli)
}

fn dispatch(common: &Common, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Run(args) => run::run(runtime()?, common, &args.overrides(), banner::print),
        Command::Testnet(args) => run_testnet(common, args),
        Command::Key(key) => maintenance::key::key(common, key),
        Command::Status(remote) => aether_node_mesh::commands::status(common, &remote),
        Command::Health(args) => aether_node_mesh::commands::health(common, &args),
        Command::Drain(args) => aether_node_operations::commands::drain(common, &args),
        Command::Peers(remote) => aether_node_mesh::commands::peers(common, &remote),
        Command::Doctor(args) => maintenance::doctor::doctor(runtime()?, common, &args),
        Command::Debug(args) => aether_node_operations::commands::debug(common, *args),
        Command::Topic(topic) => aether_node_mesh::commands::topic(common, topic),
        Command::Service(service) => aether_node_mesh::commands::service(common, service),
        Command::Blob(blob) => aether_node_mesh::commands::blob(common, blob),
        Command::Space(space) => aether_node_spaces::commands::space(common, *space),
        Command::Map(map) => aether_node_spaces::commands::map(common, *map),
        Command::Attachment(args) => aether_node_spaces::commands::attachment(common, *args),
        Command::Person(args) => aether_node_spaces::commands::person(common, *args),
        Command::Keeper(args) => aether_node_spaces::commands::keeper(common, *args),
        Command::Pmap(pmap) => aether_node_spaces::commands::pmap(common, *pmap),
        Command::Group(group) => aether_node_chains::commands::group(common, *group),
        Command::Kv(kv) => aether_node_stores::commands::kv(common, *kv),
        Command::Queue(queue) => aether_node_stores::commands::queue(common, *queue),
        Command::Job(job) => aether_node_stores::commands::job(common, *job),
        Command::Pipeline(args) => aether_node_stores::commands::pipeline(common, *args),
        Command::Ledger(ledger) => run_ledger(common, *ledger),
        #[cfg(feature = "evm")]
        Command::Evm(command) => run_evm(common, *command),
        Command::App(app) => aether_node_web::commands::app(common, *app),
        Command::Cdn(sites::cli::Cdn::Run(serve)) => {
            let flags = [serve.node.overrides(), serve.flags().into_overrides()].concat();
            run::run(runtime()?, common, &flags, banner::print)
        }
        Command::Cdn(sites::cli::Cdn::Client(args)) => {
            aether_node_web::commands::cdn(common, *args)
        }
        Command::Doc(doc) => aether_node_spaces::commands::doc(common, *doc),
        Command::Join(args) => aether_node_mesh::commands::join(common, args),
        Command::Mesh(mesh) => aether_node_mesh::commands::mesh(common, *mesh),
        Command::Api(api) => aether_node_mesh::commands::api(common, *api),
        Command::Config(config) => maintenance::config::config(common, &config),
        Command::Backup(args) => backup::commands::backup(runtime()?, common, *args),
        Command::Repair { dry_run } => maintenance::repair::repair(common, RAFT_KINDS, dry_run),
        Command::Upgrade(command) => upgrade::upgrade(common, &command),
        Command::Man { folder } => write_man_pages(&folder),
        Command::Completions { shell } => {
            let mut text = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "aether", &mut text);
            Ok(io::Write::write_all(&mut io::stdout(), &text)?)
        }
    }
}

fn write_man_pages(folder: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(folder)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), folder))
        .with_context(|| format!("can't write man pages to {}", folder.display()))
}

fn run_ledger(common: &Common, command: ledgers::cli::Ledger) -> anyhow::Result<()> {
    let chain = match command {
        ledgers::cli::Ledger::Client(args) => {
            return aether_node_chains::commands::ledger(common, *args);
        }
        ledgers::cli::Ledger::Dev(dev) => ledgers::commands::dev::Chain::new(common, dev)?,
    };
    let start = async |up: &Running<'_>| chain.start(up.node, up.features, up.api_file).await;
    run::run(runtime()?, common, &chain.settings(), start)
}

fn run_testnet(common: &Common, args: testnet::cli::Testnet) -> anyhow::Result<()> {
    if !matches!(args.command, testnet::cli::TestnetCommand::Node) {
        return aether_node_operations::commands::testnet(common, args);
    }
    run::run(runtime()?, common, &[], async |up: &Running<'_>| testnet::node::start(up.node).await)
}

#[cfg(feature = "evm")]
fn run_evm(common: &Common, command: evm::cli::Evm) -> anyhow::Result<()> {
    let chain = match command {
        evm::cli::Evm::Client(args) => return aether_node_chains::commands::evm(common, *args),
        evm::cli::Evm::Dev(dev) => evm::commands::dev::DevChain::new(common, dev)?,
    };
    let start = async |up: &Running<'_>| chain.start(up.node, up.features, up.api_file).await;
    run::run(runtime()?, common, &chain.settings(), start)
}
