//! The command line.
//!
//! | exit code | meaning |
//! |---|---|
//! | 0 | success; also when stdout is closed, and after Ctrl-C of a command that only watches |
//! | 1 | failure |
//! | 2 | invalid command line or settings |
//! | 3 | no node is running, or the node is unreachable |
//! | 4 | timed out |
//! | 5 | `aether doctor` found a problem that hinders the node |
//! | 130 | interrupted by Ctrl-C with the outcome unknown: the command may have taken effect |

mod cdn;
mod doctor;
mod documents;
mod groups;
mod interface;
mod ledgers;
mod meshes;
mod pmaps;
mod queues;
mod shardmaps;
mod spaces;
mod stores;
mod streams;

use std::{io, path::PathBuf, process::ExitCode, time::Duration};

use clap::{Args, CommandFactory as _, Parser, Subcommand, ValueEnum};

use self::interface::Interface;
pub(crate) use self::{
    cdn::{Cdn, PartnerCommand, PurgeArgs, RuleArgs, SiteArgs, SiteCommand},
    doctor::Doctor,
    documents::{Doc, DocArgs, DocWatchArgs, PresenceArgs},
    groups::{CasCondition, Group, GroupArgs, GroupCallArgs, NewGroupArgs, Position},
    interface::{Api, Remote, Secret},
    ledgers::{
        Dev, Faucet, Keys, Ledger, LedgerCommand, Period, SignArgs, StakingArgs, ValidatorArgs,
    },
    meshes::{AdminFolder, GrantArgs, Mesh},
    pmaps::{Pmap, PmapArgs, PmapCallArgs},
    queues::{BrokerCommand, Queue, QueueArgs, QueueCommand, ScheduleArgs, TaskArgs, WorkArgs},
    shardmaps::{KvMap, KvMapArgs},
    spaces::{
        Columns, Decimal, Encoding, ExportArgs, Format, FormatArgs, ImportArgs, Map, MapArgs,
        MapWatchArgs, ScanArgs, Space,
    },
    stores::{Kv, NewStoreArgs},
    streams::{LimitArgs, StreamCommand},
};
use crate::{
    client::ClientError,
    commands,
    config::{Loaded, Override, SettingsError, load},
};

const AFTER_HELP: &str = "\
Exit codes: 0 done, 1 failed, 2 wrong command line or settings, 3 no node reached, 4 timed out,
5 `aether doctor` found a hindrance, 130 stopped by Ctrl-C, maybe after it took effect.

Settings come from defaults, then the config file, then variables such as
AETHER_NETWORK__SEEDS, then flags; a later one replaces an earlier one, lists too.
`aether config default` prints a file with every key.";

/// A node of an Aether mesh: peers that discover each other and communicate without a server.
#[derive(Debug, Parser)]
#[command(name = "aether", version, after_help = AFTER_HELP)]
struct Cli {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    command: Command,
}

/// Flags shared by all commands.
#[derive(Debug, Args)]
pub(crate) struct Common {
    /// Config file [default: $XDG_CONFIG_HOME/aether/config.toml, if it exists]
    #[arg(long, global = true, value_name = "FILE", env = "AETHER_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Data folder, which holds the node's key and state
    #[arg(long, global = true, value_name = "FOLDER")]
    pub(crate) data: Option<PathBuf>,
    /// Output format
    #[arg(short, long, global = true, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Human-readable.
    Table,
    /// Machine-readable.
    Json,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node until Ctrl-C or SIGTERM
    Run(Box<Run>),
    /// Create or show an identity
    #[command(subcommand)]
    Key(Key),
    /// Show the status of the running node
    Status(Remote),
    /// Show the members of the mesh and the connected peers
    Peers(Remote),
    /// Diagnose network connectivity and suggest fixes; exits with 5 if there is a problem
    ///
    /// Queries the running node. If none is running, starts one with the same settings for a few
    /// seconds. Contacts only the seeds and peers that the node would use anyway.
    Doctor(Box<Doctor>),
    /// Publish and subscribe to topics
    #[command(subcommand)]
    Topic(Topic),
    /// List and call services
    #[command(subcommand)]
    Service(Service),
    /// Add, fetch and pin content-addressed blobs
    #[command(subcommand)]
    Blob(Blob),
    /// Create and join spaces: replicated state that all members write to and that converges
    #[command(subcommand)]
    Space(Space),
    /// Read and write the maps of spaces
    #[command(subcommand)]
    Map(Box<Map>),
    /// Create, serve and use partitioned maps: each serving node stores a part of the map
    #[command(subcommand)]
    Pmap(Box<Pmap>),
    /// Create and use groups: nodes that agree on an order of changes, even if some are malicious
    #[command(subcommand)]
    Group(Box<Group>),
    /// Create and use key-value stores with one current truth, which etcd's clients can use too
    #[command(subcommand)]
    Kv(Box<Kv>),
    /// Create and use task queues and streams, which clients of NATS and others can use too
    Queue(Box<Queue>),
    /// Create and use ledgers: accounts with signed payments, and tokens that anyone can issue
    #[command(subcommand)]
    Ledger(Box<Ledger>),
    /// Serve a site from an edge cache, alone or together with other nodes
    #[command(subcommand)]
    Cdn(Cdn),
    /// Read and edit the documents of spaces: texts that several people can edit concurrently
    #[command(subcommand)]
    Doc(Box<Doc>),
    /// Create a closed mesh and manage its members
    #[command(subcommand)]
    Mesh(Box<Mesh>),
    /// Manage access to this node's HTTP API
    #[command(subcommand)]
    Api(Box<Api>),
    /// Check and show settings
    #[command(subcommand)]
    Config(Config),
    /// Rebuild a corrupted store from the data that is still readable; the node must be stopped
    ///
    /// The corrupted store is kept next to the new one. Missing data of spaces is fetched from
    /// their other members once the node runs again. Missing data that only this node had is lost.
    Repair {
        /// Report what would be recovered, without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Print completions for a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
}

/// Flags of `aether run`. Each sets the config key named in its help.
#[derive(Debug, Args)]
pub(crate) struct Run {
    /// Network environment: local, lan, internet or closed (preset)
    #[arg(long)]
    preset: Option<String>,
    /// Name of the mesh (mesh)
    #[arg(long, value_name = "NAME")]
    mesh: Option<String>,
    /// Join a closed mesh with this invite or membership (access.invite)
    ///
    /// Other users of this machine can see flags: prefer AETHER_ACCESS__INVITE or the config file.
    #[arg(long, value_name = "TOKEN")]
    invite: Option<String>,
    /// Folder with an admin key, used to renew the members of a closed mesh (access.admin)
    #[arg(long, value_name = "FOLDER")]
    admin: Option<String>,
    /// Addresses to listen on (network.listen)
    #[arg(long, value_name = "ADDR", num_args = 1..)]
    listen: Vec<String>,
    /// Nodes to bootstrap from (network.seeds)
    #[arg(long, value_name = "ADDR", num_args = 1..)]
    seed: Vec<String>,
    /// Relay connections for nodes that are not directly reachable (roles.relay)
    #[arg(long)]
    relay: bool,
    /// Act as a rendezvous point, where nodes discover each other (roles.rendezvous)
    #[arg(long)]
    rendezvous: bool,
    /// Serve etcd's API for a store: 127.0.0.1:2379, or STORE=ADDR; may be repeated (kv.etcd)
    #[arg(long, value_name = "ADDR")]
    etcd: Vec<String>,
    /// Serve clients of NATS: 127.0.0.1:4222 (nats.listen)
    #[arg(long, value_name = "ADDR")]
    nats: Option<String>,
    /// Serve clients of Faktory: 127.0.0.1:7419 (queue.faktory)
    #[arg(long, value_name = "ADDR")]
    faktory: Option<String>,
    /// Serve clients of beanstalkd: 127.0.0.1:11300 (queue.beanstalkd)
    #[arg(long, value_name = "ADDR")]
    beanstalkd: Option<String>,
    #[command(flatten)]
    interface: Interface,
    /// Log filter, such as info,aether_mesh=debug (log.filter)
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// Log format: human or json (log.format)
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
}

impl Run {
    fn overrides(&self) -> Vec<Override> {
        let texts = [
            ("--preset", "preset", &self.preset),
            ("--mesh", "mesh", &self.mesh),
            ("--invite", "access.invite", &self.invite),
            ("--admin", "access.admin", &self.admin),
            ("--nats", "nats.listen", &self.nats),
            ("--faktory", "queue.faktory", &self.faktory),
            ("--beanstalkd", "queue.beanstalkd", &self.beanstalkd),
            ("--api", "api.listen", &self.interface.api),
            ("--api-auth", "api.auth", &self.interface.api_auth),
            ("--api-certificate", "api.certificate", &self.interface.api_certificate),
            ("--api-key", "api.key", &self.interface.api_key),
            ("--api-client-ca", "api.client_ca", &self.interface.api_client_ca),
            ("--log", "log.filter", &self.log),
            ("--log-format", "log.format", &self.log_format),
        ];
        let texts = texts.into_iter().filter_map(|(flag, key, text)| {
            text.as_ref().map(|text| Override::flag(flag, key, text.clone()))
        });
        let lists = [
            ("--listen", "network.listen", &self.listen),
            ("--seed", "network.seeds", &self.seed),
            ("--etcd", "kv.etcd", &self.etcd),
        ];
        let lists = lists.into_iter().filter(|(_, _, list)| !list.is_empty());
        let lists = lists.map(|(flag, key, list)| Override::flag(flag, key, list.clone()));
        let switches = [
            ("--relay", "roles.relay", self.relay),
            ("--rendezvous", "roles.rendezvous", self.rendezvous),
            ("--api-tls", "api.tls", self.interface.api_tls),
        ];
        let switches = switches.into_iter().filter(|(_, _, set)| *set);
        let switches = switches.map(|(flag, key, _)| Override::flag(flag, key, true));
        texts.chain(lists).chain(switches).collect()
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Key {
    /// Generate a new identity; never overwrites an existing one
    New {
        /// The key file [default: identity.key in the data folder]
        file: Option<PathBuf>,
    },
    /// Show the peer id of an identity
    Show {
        /// The key file [default: identity.key in the data folder]
        file: Option<PathBuf>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Topic {
    /// Publish each line of stdin as a message
    Publish {
        /// The topic's name
        name: String,
        #[command(flatten)]
        remote: Remote,
        /// Wait until this many connected nodes subscribe to the topic
        #[arg(long, value_name = "NODES", default_value_t = 0)]
        wait: usize,
        /// How long to wait for the subscribers
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
        timeout: Duration,
        /// Client id: `subscribe` with the same id on this node skips these messages
        #[arg(long, value_name = "ID")]
        client_id: Option<String>,
    },
    /// Print messages as they arrive, one per line; control characters are escaped
    Subscribe {
        /// The topic's name
        name: String,
        #[command(flatten)]
        remote: Remote,
        /// Stop after this many messages
        #[arg(long, value_name = "MESSAGES")]
        count: Option<u64>,
        /// Stop after this long; exits with 4 if --count was not reached
        #[arg(long, value_name = "TIME", value_parser = time)]
        timeout: Option<Duration>,
        /// Client id: skip messages published on this node with the same id
        #[arg(long, value_name = "ID")]
        client_id: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Service {
    /// List the instances of all services known to the node
    List(Remote),
    /// Call a service, and print its reply as JSON
    Call(Box<ServiceCall>),
}

#[derive(Debug, Args)]
pub(crate) struct ServiceCall {
    /// The service's name
    pub(crate) service: String,
    /// The endpoint to call
    pub(crate) endpoint: String,
    /// The arguments as JSON; `-` reads them from stdin
    #[arg(default_value = "null", allow_negative_numbers = true)]
    pub(crate) arguments: String,
    #[command(flatten)]
    pub(crate) remote: Remote,
    /// Time limit for the call, including retries
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time)]
    pub(crate) deadline: Duration,
    /// Allow retries: making the call twice has the same effect as making it once
    #[arg(long)]
    pub(crate) idempotent: bool,
    /// Call the instance that owns this key
    #[arg(long, value_name = "KEY", conflicts_with = "every")]
    pub(crate) owner: Option<String>,
    /// Call every instance
    #[arg(long)]
    pub(crate) every: bool,
    /// The endpoint returns a stream: print one item per line
    #[arg(long, conflicts_with = "every")]
    pub(crate) items: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Blob {
    /// Add a file or folder from the node's machine, and print its id
    Add {
        /// The file or folder
        path: PathBuf,
        /// Protect the blob from eviction with a pin of this name
        #[arg(long, value_name = "NAME")]
        pin: Option<String>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Fetch a blob, or a folder with its files, to the node, and optionally write it to a path
    Get {
        /// The blob's id
        id: String,
        /// Destination path on the node's machine; must not exist
        path: Option<PathBuf>,
        /// Try this peer first
        #[arg(long, value_name = "PEER")]
        from: Option<String>,
        /// How long to search for a provider; 10s by default
        #[arg(long, value_name = "TIME", value_parser = time)]
        timeout: Option<Duration>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Stream a blob's content to stdout while it is fetched
    Cat {
        /// The blob's id
        id: String,
        /// How long to search for a provider; 10s by default
        #[arg(long, value_name = "TIME", value_parser = time)]
        timeout: Option<Duration>,
        #[command(flatten)]
        remote: Remote,
    },
    /// List the blobs that the node stores, complete or partial
    List {
        #[command(flatten)]
        remote: Remote,
    },
    /// Protect a blob from eviction
    Pin {
        /// The blob's id
        id: String,
        /// The pin's name: 1 to 64 characters from a-z, 0-9, _ and -
        #[arg(long, default_value = "cli")]
        name: String,
        /// The blob is a folder: pin its files too
        #[arg(long)]
        content: bool,
        #[command(flatten)]
        remote: Remote,
    },
    /// Remove a pin
    Unpin {
        /// The blob's id
        id: String,
        /// The pin's name
        #[arg(long, default_value = "cli")]
        name: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Remove a blob that is neither in use nor pinned
    Remove {
        /// The blob's id
        id: String,
        #[command(flatten)]
        remote: Remote,
    },
}

fn time(text: &str) -> Result<Duration, humantime::DurationError> {
    humantime::parse_duration(text)
}

/// Parses a flag that takes bytes, as the settings do: `4096`, `500MB`, `8GiB`.
pub(crate) fn size(text: &str) -> Result<u64, String> {
    crate::config::parse_size(text)
}

#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Validate the settings that `aether run` would use
    Check,
    /// Show every setting and where it comes from
    Show,
    /// Print a config file with every key and its meaning
    Default,
}

impl Common {
    /// Loads the settings, without the flags of `aether run`.
    pub(crate) fn settings(&self) -> Result<Loaded, SettingsError> {
        self.settings_with(Vec::new())
    }

    pub(crate) fn settings_with(&self, mut flags: Vec<Override>) -> Result<Loaded, SettingsError> {
        let data = self.data.as_ref().map(|data| data.to_string_lossy().into_owned());
        flags.extend(data.map(|data| Override::flag("--data", "data", data)));
        load(self.config.as_deref(), std::env::vars_os(), flags)
    }
}

/// A wait timed out: exit code 4.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct TimedOut(pub(crate) String);

/// The user interrupted an unfinished command: exit code 130, as for a process killed by SIGINT.
#[derive(Debug, thiserror::Error)]
#[error("stopped before it was known to be done: it may have taken effect")]
pub(crate) struct Interrupted;

/// A network problem hinders the node: exit code 5.
#[derive(Debug, thiserror::Error)]
#[error("something hinders this node: see the lines with !!")]
pub(crate) struct NetworkProblem;

/// No node is reachable: exit code 3.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NoNode(pub(crate) String);

/// Runs the program.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    match dispatch(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            crate::output::report(&error);
            exit_code(&error)
        }
    }
}

fn dispatch(cli: Cli) -> anyhow::Result<()> {
    let Cli { common, command } = cli;
    let runtime = || tokio::runtime::Builder::new_multi_thread().enable_all().build();
    match command {
        Command::Run(run) => {
            commands::run::run(runtime()?, &|| common.settings_with(run.overrides()), None)
        }
        Command::Key(key) => commands::key::key(&common, key),
        Command::Status(remote) => runtime()?.block_on(commands::status::status(&common, &remote)),
        Command::Peers(remote) => runtime()?.block_on(commands::status::peers(&common, &remote)),
        Command::Doctor(args) => commands::doctor::doctor(runtime()?, &common, &args),
        Command::Topic(topic) => {
            run_reading_stdin(runtime()?, commands::topic::topic(&common, topic))
        }
        Command::Service(service) => {
            runtime()?.block_on(commands::service::service(&common, service))
        }
        Command::Blob(blob) => runtime()?.block_on(commands::blob::blob(&common, blob)),
        Command::Space(space) => runtime()?.block_on(commands::space::space(&common, space)),
        Command::Map(map) => run_reading_stdin(runtime()?, commands::map::map(&common, *map)),
        Command::Pmap(pmap) => runtime()?.block_on(commands::pmap::pmap(&common, *pmap)),
        Command::Group(group) => runtime()?.block_on(commands::group::group(&common, *group)),
        Command::Kv(kv) => runtime()?.block_on(commands::kv::kv(&common, *kv)),
        Command::Queue(queue) => {
            queue.check().unwrap_or_else(|error| error.exit());
            runtime()?.block_on(commands::queue::queue(&common, *queue))
        }
        Command::Ledger(ledger) => match *ledger {
            Ledger::Dev(dev) => {
                let api = dev.api.clone().map(|api| Override::flag("--api", "api.listen", api));
                let chain = commands::ledger::dev::Chain::new(&common, dev)?;
                let flags: Vec<_> = chain.settings().into_iter().chain(api).collect();
                commands::run::run(
                    runtime()?,
                    &|| common.settings_with(flags.clone()),
                    Some(&chain),
                )
            }
            Ledger::Client(args) => runtime()?.block_on(commands::ledger::ledger(&common, *args)),
        },
        Command::Cdn(cdn) => match cdn {
            Cdn::Run(serve) => {
                commands::run::run(runtime()?, &|| common.settings_with(serve.overrides()), None)
            }
            Cdn::Client(args) => runtime()?.block_on(commands::cdn::cdn(&common, *args)),
        },
        Command::Doc(doc) => run_reading_stdin(runtime()?, commands::doc::doc(&common, *doc)),
        Command::Mesh(mesh) => runtime()?.block_on(commands::mesh::mesh(&common, *mesh)),
        Command::Api(api) => runtime()?.block_on(commands::api::api(&common, *api)),
        Command::Config(config) => commands::config::config(&common, &config),
        Command::Repair { dry_run } => commands::repair::repair(&common, dry_run),
        Command::Completions { shell } => {
            let mut text = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "aether", &mut text);
            Ok(io::Write::write_all(&mut io::stdout(), &text)?)
        }
    }
}

/// Runs a command without waiting for a thread that is blocked on stdin, which can't be cancelled.
fn run_reading_stdin<T>(runtime: tokio::runtime::Runtime, command: impl Future<Output = T>) -> T {
    let result = runtime.block_on(command);
    runtime.shutdown_background();
    result
}

/// Whether the output's reader is gone. A broken pipe to the node doesn't count.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let is_broken = |cause: &io::Error| cause.kind() == io::ErrorKind::BrokenPipe;
    let is_printing = !error.chain().any(|cause| cause.is::<ClientError>());
    is_printing && error.chain().any(|cause| cause.downcast_ref().is_some_and(is_broken))
}

fn exit_code(error: &anyhow::Error) -> ExitCode {
    for cause in error.chain() {
        if cause.is::<Interrupted>() {
            return ExitCode::from(130);
        }
        if cause.is::<TimedOut>() {
            return ExitCode::from(4);
        }
        if cause.is::<NoNode>() {
            return ExitCode::from(3);
        }
        if cause.is::<NetworkProblem>() {
            return ExitCode::from(5);
        }
        if cause.is::<SettingsError>() {
            return ExitCode::from(2);
        }
        match cause.downcast_ref::<ClientError>() {
            Some(
                ClientError::Url { .. }
                | ClientError::Name { .. }
                | ClientError::EmptyName
                | ClientError::TooLong { .. }
                | ClientError::Token(_)
                | ClientError::Tls(_),
            ) => return ExitCode::from(2),
            Some(ClientError::Refused(problem)) if problem.status == 504 => {
                return ExitCode::from(4);
            }
            Some(ClientError::Broken { source, .. }) if source.is_timeout() => {
                return ExitCode::from(4);
            }
            Some(ClientError::Refused(_) | ClientError::Messages(_)) => return ExitCode::from(1),
            Some(_) => return ExitCode::from(3),
            None => {}
        }
    }
    ExitCode::from(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_flag_of_run_is_a_key() {
        let line = "aether run --preset local --mesh m --listen /a /b --seed /c --seed /d --relay \
                    --rendezvous --api x --log info --log-format json --invite i --admin a \
                    --api-auth token --api-tls --api-certificate c --api-key k --api-client-ca ca";
        let cli = Cli::try_parse_from(line.split_whitespace()).unwrap();
        let Command::Run(run) = cli.command else { panic!("not run") };
        let given = run.overrides();
        assert_eq!(given.len(), 16);
        for one in &given {
            assert!(crate::config::KEYS.iter().any(|key| key.name == one.key), "{one:?}");
        }
        assert_eq!((run.listen.len(), run.seed.len()), (2, 2));
    }

    #[test]
    fn flags_that_take_bytes_take_units() {
        for line in ["kv quota 8GiB", "queue quota 8GiB", "kv map create m --split-size 8GiB"] {
            let cli = Cli::try_parse_from(["aether"].into_iter().chain(line.split(' '))).unwrap();
            assert!(format!("{cli:?}").contains("8589934592"), "{line}");
        }
    }

    #[test]
    fn a_token_is_not_shown() {
        let line = ["aether", "status", "--token", "aether_invite1_secret"];
        let shown = format!("{:?}", Cli::try_parse_from(line).unwrap());
        assert!(shown.contains("(hidden)") && !shown.contains("secret"), "{shown}");
        let line = ["aether", "api", "revoke", "aether_invite1_secret"];
        let shown = format!("{:?}", Cli::try_parse_from(line).unwrap());
        assert!(shown.contains("(hidden)") && !shown.contains("secret"), "{shown}");
        let alone = Cli::try_parse_from(["aether", "status", "--cert", "c.pem"]).unwrap_err();
        assert!(alone.to_string().contains("--key"), "{alone}");
    }

    #[test]
    fn exit_codes_follow_the_cause() {
        let code = |error: anyhow::Error| format!("{:?}", exit_code(&error));
        let expected = |code: u8| format!("{:?}", ExitCode::from(code));
        assert_eq!(code(anyhow::anyhow!("x")), expected(1));
        assert_eq!(code(anyhow::Error::new(SettingsError::NoHome).context("y")), expected(2));
        assert_eq!(code(NoNode(String::new()).into()), expected(3));
        assert_eq!(code(TimedOut(String::new()).into()), expected(4));
        assert_eq!(code(NetworkProblem.into()), expected(5));
        assert_eq!(code(Interrupted.into()), expected(130));
    }

    #[test]
    fn only_a_reader_that_has_left_is_no_error() {
        let left = || io::Error::from(io::ErrorKind::BrokenPipe);
        assert!(is_broken_pipe(&anyhow::Error::from(left()).context("can't print")));
        assert!(!is_broken_pipe(&ClientError::Messages(left().into()).into()));
    }

    #[tokio::test]
    async fn a_node_that_does_not_answer_is_distinguished_from_one_that_is_gone() {
        // The OS accepts the connection, but nothing reads from it.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", silent.local_addr().unwrap());
        let http = reqwest::Client::builder().no_proxy().timeout(Duration::from_millis(50));
        let source = http.build().unwrap().get(&url).send().await.unwrap_err();
        let error = anyhow::Error::from(ClientError::Broken { url, source });
        assert!(error.to_string().contains("may be done or not"), "{error}");
        assert_eq!(format!("{:?}", exit_code(&error)), format!("{:?}", ExitCode::from(4)));
    }
}
