//! A testnet's folder, its ports, and the settings of its nodes.

use std::{
    fs::{self, File, TryLockError},
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    path::{Path, PathBuf},
};

use aether_core::Hash;
use aether_mesh::{PeerId, identity};
use aether_node_chains::ledgers::commands::dev;
use aether_node_frame::{
    founding::node_key,
    server::tokens,
    settings::{SettingsError, cluster, values},
    system,
    terminal::output,
};
use aether_node_stores::jobs::key::KeyFlag;
use aether_store::files::{self, Readers};
use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};

use super::{access_log, cli::Shape, examples::EXAMPLES};

pub(super) const MAX_NODES: u8 = 100;
/// The most nodes that run everything. Edges and NATS servers all link to each other, and
/// validators to all that follow them, so one machine can't carry many more.
const MAX_SERVERS: u8 = 30;
const DEFAULT_NODES: u8 = 5;
const DEFAULT_PORT: u16 = 7100;

/// The secret of all testnets that have no [`Identity`].
const SHARED_SECRET: &str = "the public secret of every testnet";
/// The account's programs join a testnet by this name.
const MESH: &str = "testnet";

pub(super) const ACCOUNTS: [&str; 4] = ["main", "alice", "bob", "carol"];
pub(super) const COINS: u64 = 1_000_000;

/// The variable in which the supervisor tells its nodes the folder. Those that begin with `AETHER_`
/// are settings.
pub(super) const SUPERVISED: &str = "SUPERVISING_AETHER_TESTNET";

const MANIFEST: &str = "testnet.json";
/// Version 1 has no identity.
const VERSION: u32 = 2;
/// The file that the nodes' keys follow from. It outlasts `reset`.
const FOLDER_KEY: &str = "testnet.key";

/// A node's listeners. Node `n` has the port `port + 100 * listener + n`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Listener {
    Api,
    Etcd,
    Nats,
    Site,
    Faktory,
    Beanstalkd,
    Mesh,
    Evm,
}

impl Listener {
    const ALL: [Self; 8] = [
        Self::Api,
        Self::Etcd,
        Self::Nats,
        Self::Site,
        Self::Faktory,
        Self::Beanstalkd,
        Self::Mesh,
        Self::Evm,
    ];
}

/// What keeps a testnet apart from all others, even on their ports: its nodes dial only the peer
/// ids that follow from its secret.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Identity {
    secret: [u8; 32],
    /// A suffix of the mesh's name, which new testnets don't have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mesh: Option<u32>,
}

/// What stays the same from one `up` to the next.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    version: u32,
    /// The number of the cluster's members, which are the first nodes.
    pub(super) founders: u8,
    /// The number of nodes at the first start, if they were too many to be all founders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_nodes: Option<u8>,
    pub(super) nodes: u8,
    pub(super) port: u16,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    identity: Option<Identity>,
}

impl Manifest {
    fn secret(&self) -> String {
        let own = self.identity.map(|own| Hash::from_bytes(own.secret).to_string());
        own.unwrap_or_else(|| SHARED_SECRET.to_owned())
    }

    fn mesh(&self) -> String {
        let suffix = self.identity.and_then(|own| own.mesh);
        suffix.map_or_else(|| MESH.to_owned(), |suffix| format!("{MESH}-{suffix:08x}"))
    }

    pub(super) fn peer(&self, node: u8) -> PeerId {
        identity::peer_id(&node_key(&cluster::derive_secret(&self.secret()), &name(node)).public())
    }

    pub(super) fn address(&self, node: u8, listener: Listener) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port + 100 * listener as u16 + u16::from(node)).into()
    }

    /// Whether a node runs everything. Any other has only its API, the mesh and the spaces.
    pub(super) const fn is_server(&self, node: u8) -> bool {
        node <= if self.first_nodes.is_some() { self.founders } else { MAX_SERVERS }
    }

    /// Returns the address of a listener, if the node has it.
    pub(super) fn listening(&self, node: u8, listener: Listener) -> Option<SocketAddr> {
        let has_it = self.is_server(node) || matches!(listener, Listener::Api | Listener::Mesh);
        has_it.then(|| self.address(node, listener))
    }

    pub(super) fn check_node(&self, node: u8) -> anyhow::Result<()> {
        let last = self.nodes;
        ensure!((1..=last).contains(&node), "there is no node {node}: the nodes are 1 to {last}");
        Ok(())
    }

    pub(super) fn check_ports(&self, node: u8) -> anyhow::Result<()> {
        for address in Listener::ALL.into_iter().filter_map(|kind| self.listening(node, kind)) {
            TcpListener::bind(address).with_context(|| {
                format!(
                    "node {node} can't listen on {address}; stop the program that does, or move \
                     the testnet with `aether testnet up --port 0`"
                )
            })?;
        }
        Ok(())
    }

    /// Moves to free ports, below the range from which systems take those of outgoing connections.
    fn find_ports(&mut self) -> anyhow::Result<()> {
        for _ in 0..100 {
            let [high, low, ..] = identity::generate()?.to_bytes();
            self.port = 10_000 + u16::from_be_bytes([high, low]) % 22_000;
            if (1..=MAX_NODES).all(|node| self.check_ports(node).is_ok()) {
                return Ok(());
            }
        }
        bail!("found no free ports between 10000 and 32800: choose some with --port")
    }

    /// Returns the config file of a node.
    fn settings(&self, node: u8, jobs: toml::Table) -> String {
        let at = |listener| self.address(node, listener).to_string();
        let mesh =
            |node| format!("/ip4/127.0.0.1/tcp/{}", self.address(node, Listener::Mesh).port());
        let others = (1..=self.founders).filter(|other| *other != node);
        let seeds: Vec<_> =
            others.map(|to| format!("{}/p2p/{}", mesh(to), self.peer(to))).collect();
        let members: Vec<_> = (1..=self.founders).map(name).collect();
        let spaces: Vec<_> = EXAMPLES.iter().map(|app| app.name).chain(["notes"]).collect();
        let mut table = toml::toml! {
            preset = "local"
            mesh = (self.mesh())
            network = { listen = (vec![mesh(node)]), seeds = seeds, mdns = false }
            api = { listen = (at(Listener::Api)) }

            [cluster]
            secret = (self.secret())
            node = (name(node))
            members = members
            spaces = spaces
        };
        if let Some(file) = aether_mesh::private_mesh::account_secret_file() {
            let file = file.to_string_lossy().into_owned();
            table.extend(toml::toml! { access = { secret_file = file } });
        }
        if self.is_server(node) {
            add_services(&mut table, at, jobs);
            #[cfg(feature = "evm")]
            add_chain(&mut table, at(Listener::Evm));
        }
        table.to_string()
    }
}

/// Adds the store, the broker, the ledger, the site and jobs to a node's settings.
fn add_services(table: &mut toml::Table, at: impl Fn(Listener) -> String, jobs: toml::Table) {
    table.extend(toml::toml! {
        kv = { etcd = (vec![at(Listener::Etcd)]) }
        nats = { listen = (at(Listener::Nats)) }
        cdn = { listen = (at(Listener::Site)) }
        queue = { faktory = (at(Listener::Faktory)), beanstalkd = (at(Listener::Beanstalkd)) }
        jobs = jobs
    });
    let accounts = ACCOUNTS.map(|name| format!("{}={COINS}", dev::address(name))).to_vec();
    let cluster = table["cluster"].as_table_mut().expect("it is a section");
    cluster.extend(toml::toml! {
        stores = ["default"]
        broker = true
        ledgers = ["dev"]
        accounts = accounts
    });
}

/// Returns the section `jobs`. Only the user's own key may run commands.
fn job_settings(logs: &Path) -> toml::Table {
    match KeyFlag::usual().load_or_create() {
        Ok(key) => toml::toml! {
            allow_commands = (vec![aether_jobs::Key::from(key.public()).to_string()])
            shares = (vec![format!("logs={}", logs.display())])
        },
        Err(error) => {
            output::note(&format!("the node will run no jobs: {error:#}"));
            toml::Table::new()
        }
    }
}

/// Adds the chain and its listener to a node's settings.
#[cfg(feature = "evm")]
fn add_chain(table: &mut toml::Table, listen: String) {
    table.extend(toml::toml! { evm = { listen = listen } });
    let cluster = table["cluster"].as_table_mut().expect("it is a section");
    cluster.extend(toml::toml! {
        chains = (vec![format!("evm={}", aether_evm::dev::CHAIN_ID)])
        chain_accounts = (aether_node_chains::evm::commands::dev::accounts())
    });
}

pub(super) fn name(node: u8) -> String {
    format!("node{node}")
}

/// The folder of a testnet.
#[derive(Clone, Debug)]
pub(super) struct Folder(PathBuf);

impl Folder {
    pub(super) fn new(given: Option<PathBuf>) -> anyhow::Result<Self> {
        let path = given.or_else(|| Some(system::data_home()?.join("aether-testnet")));
        Ok(Self(std::path::absolute(values::expand_home(path.ok_or(SettingsError::NoHome)?))?))
    }

    /// Returns the folder of the testnet whose supervisor has started this process.
    pub(super) fn of_supervisor() -> Option<Self> {
        std::env::var_os(SUPERVISED).map(|path| Self(path.into()))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    pub(super) fn data(&self, node: u8) -> PathBuf {
        self.0.join(name(node))
    }

    pub(super) fn config(&self, node: u8) -> PathBuf {
        self.data(node).with_extension("toml")
    }

    pub(super) fn log(&self, node: u8) -> PathBuf {
        self.data(node).with_extension("log")
    }

    /// The file that says where the supervisor listens.
    pub(super) fn control(&self) -> PathBuf {
        self.0.join("supervisor.json")
    }

    pub(super) fn supervisor_log(&self) -> PathBuf {
        self.0.join("supervisor.log")
    }

    fn lock_file(&self) -> PathBuf {
        self.0.join("supervisor.lock")
    }

    /// The folder that the site is first published from.
    pub(super) fn site(&self) -> PathBuf {
        self.0.join("site")
    }

    /// Creates the folder. Refuses one with other files, which `reset` might take for its own.
    pub(super) fn create(&self) -> anyhow::Result<()> {
        let path = self.0.display();
        files::create_private_dir(&self.0).with_context(|| format!("can't create {path}"))?;
        let is_ours = self.lock_file().exists() || fs::read_dir(&self.0)?.next().is_none();
        ensure!(is_ours, "{path} has other files: choose an empty folder with --dir");
        File::options().create(true).append(true).open(self.lock_file())?;
        Ok(())
    }

    /// Takes the supervisor's lock; `None` if another process has it.
    pub(super) fn lock(&self) -> io::Result<Option<File>> {
        let file = File::open(self.lock_file())?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        let is_locked =
            |file: File| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
        File::open(self.lock_file()).is_ok_and(is_locked)
    }

    fn read_manifest(&self) -> anyhow::Result<Option<Manifest>> {
        let path = self.0.join(MANIFEST);
        let unreadable = || format!("can't read {}; see `aether testnet reset`", path.display());
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.with_context(unreadable)?,
        };
        let manifest: Manifest = serde_json::from_slice(&bytes).with_context(unreadable)?;
        ensure!(manifest.version <= VERSION, "{} is of a later release", path.display());
        Ok(Some(manifest))
    }

    pub(super) fn manifest(&self) -> anyhow::Result<Manifest> {
        let missing = || format!("no testnet in {}: run `aether testnet up`", self.0.display());
        self.read_manifest()?.with_context(missing)
    }

    fn new_identity(&self) -> anyhow::Result<Identity> {
        let file = self.0.join(FOLDER_KEY);
        if !file.exists() {
            identity::save(&file, &identity::generate()?)?;
        }
        Ok(Identity { secret: identity::load(&file)?.to_bytes(), mesh: None })
    }

    /// Returns the stored manifest with the flags applied, or else a new one.
    pub(super) fn plan(&self, shape: Shape) -> anyhow::Result<Manifest> {
        let nodes = shape.nodes.unwrap_or(DEFAULT_NODES);
        let mut manifest = match self.read_manifest()? {
            Some(stored) => stored,
            None => {
                let identity = Some(self.new_identity()?);
                let first_nodes = (nodes > MAX_SERVERS).then_some(nodes);
                let founders = if first_nodes.is_some() { DEFAULT_NODES } else { nodes };
                Manifest {
                    version: VERSION,
                    founders,
                    first_nodes,
                    nodes,
                    port: DEFAULT_PORT,
                    identity,
                }
            }
        };
        let first_nodes = manifest.first_nodes.unwrap_or(manifest.founders);
        ensure!(
            shape.nodes.is_none() || nodes == manifest.nodes || nodes == first_nodes,
            "the testnet has {} nodes, not {nodes}: see `aether testnet add` and `reset`",
            manifest.nodes
        );
        match shape.port {
            None => {}
            Some(0) => manifest.find_ports()?,
            Some(port) => manifest.port = port,
        }
        Ok(manifest)
    }

    pub(super) fn save(&self, manifest: &Manifest) -> anyhow::Result<()> {
        Ok(files::replace(&self.0.join(MANIFEST), &serde_json::to_vec(manifest)?, Readers::Owner)?)
    }

    /// Writes a node's config file, its shared log, and the keys of the funded accounts.
    pub(super) fn prepare(&self, manifest: &Manifest, node: u8) -> anyhow::Result<()> {
        files::create_private_dir(&self.data(node))?;
        if manifest.identity.is_none() {
            // The nodes' keys follow from the shared secret, so they must not sign tokens.
            tokens::create_separate_key(&self.data(node))?;
        }
        let logs = self.data(node).join("logs");
        if manifest.is_server(node) && !logs.exists() {
            fs::create_dir(&logs)?;
            fs::write(logs.join("access.log"), access_log::sample(node))?;
        }
        let settings = manifest.settings(node, job_settings(&logs));
        files::replace(&self.config(node), settings.as_bytes(), Readers::Owner)?;
        dev::write_keys(&self.data(node), &ACCOUNTS)
    }

    /// Deletes what the testnet has stored. Returns whether there was a testnet.
    pub(super) fn clear(&self) -> anyhow::Result<bool> {
        if !self.lock_file().exists() {
            return Ok(false);
        }
        let _lock = self.lock()?.context("the testnet was started again meanwhile")?;
        let has_manifest = self.0.join(MANIFEST).exists();
        let of_node = |node| [self.data(node), self.config(node), self.log(node)];
        let others = [self.site(), self.control(), self.supervisor_log(), self.0.join(MANIFEST)];
        for path in (1..=MAX_NODES).flat_map(of_node).chain(others).filter(|path| path.exists()) {
            let removed =
                if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removed.with_context(|| format!("can't delete {}", path.display()))?;
        }
        Ok(has_manifest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_few_nodes_are_servers_and_the_settings_of_each_fit_its_listeners() {
        for (nodes, servers) in [(1, MAX_SERVERS), (30, MAX_SERVERS), (31, 5), (MAX_NODES, 5)] {
            let scratch = tempfile::tempdir().unwrap();
            let folder = Folder(scratch.path().to_owned());
            let manifest = folder.plan(Shape { nodes: Some(nodes), port: None }).unwrap();
            folder.save(&manifest).unwrap();
            assert!(folder.plan(Shape { nodes: Some(5), port: None }).is_err());
            for node in [1, servers, servers + 1, MAX_NODES] {
                assert_eq!(manifest.is_server(node), node <= servers, "{node} of {nodes}");
                let settings = manifest.settings(node, toml::Table::new());
                for listener in [Listener::Api, Listener::Etcd, Listener::Nats, Listener::Site] {
                    let is_set = settings.contains(&manifest.address(node, listener).to_string());
                    assert_eq!(is_set, manifest.listening(node, listener).is_some());
                }
            }
        }
    }
}
