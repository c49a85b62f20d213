//! `peer-etcd`: three etcd nodes on free loopback ports, and a client controlled by the bench. Each
//! command is a 512-byte put to any node. The nodes use their default sync settings.

use std::{
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Child, Command, ExitCode, Stdio},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Context as _;
use clap::Parser as _;
use peer_sample::{
    cpu_time, cpu_time_of,
    group::{COMMAND, Leader, Member},
    now,
};
use tonic::{
    Request, Status,
    client::Grpc,
    codegen::http::uri::PathAndQuery,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;

const NODES: usize = 3;
/// Connections per node. Several give higher throughput than one.
const CONNECTIONS: usize = 8;
/// The time limit for the nodes to form a cluster.
const STARTING: Duration = Duration::from_secs(60);
const INSTALL: &str = "etcd not found: `apt-get install etcd-server` installs one, or \
    AETHER_ETCD names it";

/// Runs etcd under a load that the bench controls over stdin and stdout.
#[derive(Debug, clap::Parser)]
struct Options {
    /// Only print the etcd version, as JSON; exits with 3 if etcd is missing
    #[arg(long)]
    find: bool,
}

/// `etcdserverpb.PutRequest`. Here and below, fields left at their defaults are omitted.
#[derive(Clone, PartialEq, prost::Message)]
struct Put {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// `etcdserverpb.RangeRequest`.
#[derive(Clone, PartialEq, prost::Message)]
struct Range {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    /// Whether to read from this node only.
    #[prost(bool, tag = "7")]
    serializable: bool,
}

/// `etcdserverpb.PutResponse` and `etcdserverpb.RangeResponse`.
#[derive(Clone, PartialEq, prost::Message)]
struct Answer {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
}

/// `etcdserverpb.ResponseHeader`.
#[derive(Clone, PartialEq, prost::Message)]
struct Header {
    #[prost(int64, tag = "3")]
    revision: i64,
}

/// The client's connections to one node.
#[derive(Clone, Debug)]
struct Node {
    connections: Arc<[Channel]>,
    next: Arc<AtomicUsize>,
}

impl Node {
    fn connect(port: u16) -> anyhow::Result<Self> {
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?;
        let endpoint = endpoint.tcp_nodelay(true);
        let connections = (0..CONNECTIONS).map(|_| endpoint.connect_lazy()).collect();
        Ok(Self { connections, next: Arc::default() })
    }

    async fn ask<T>(&self, path: &'static str, request: T) -> Result<Answer, Status>
    where
        T: prost::Message + 'static,
    {
        let turn = self.next.fetch_add(1, Relaxed) % self.connections.len();
        let mut client = Grpc::new(self.connections[turn].clone());
        client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::default());
        Ok(client.unary(Request::new(request), path, codec).await?.into_inner())
    }
}

impl Member for Node {
    async fn submit(&self, command: Vec<u8>) -> bool {
        // A small key space suffices, since the keys are never read.
        let put = Put { key: command[..2].to_vec(), value: command };
        self.ask("/etcdserverpb.KV/Put", put).await.is_ok()
    }

    async fn standing(&self) -> anyhow::Result<String> {
        let range = Range { key: vec![0], serializable: true };
        let answer = self.ask("/etcdserverpb.KV/Range", range).await?;
        Ok(answer.header.context("an answer has a header")?.revision.to_string())
    }
}

/// The etcd processes, killed on drop.
struct Servers(Vec<Child>);

impl Servers {
    fn start(program: &Path, folder: &Path) -> anyhow::Result<(Self, Vec<Node>)> {
        // Two ports per node, all free at the time of this probe.
        let ports = (0..2 * NODES).map(|_| TcpListener::bind("127.0.0.1:0"));
        let ports: Vec<TcpListener> = ports.collect::<Result<_, _>>()?;
        let ports = ports.iter().map(|port| Ok(port.local_addr()?.port()));
        let ports: Vec<u16> = ports.collect::<anyhow::Result<_>>()?;
        let (clients, peers) = ports.split_at(NODES);
        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let all = peers.iter().enumerate().map(|(index, port)| format!("{index}={}", url(port)));
        let all = all.collect::<Vec<_>>().join(",");
        let (mut servers, mut nodes) = (Self(Vec::new()), Vec::new());
        for (index, (client, peer)) in clients.iter().zip(peers).enumerate() {
            let child = Command::new(program)
                .args(["--name", &index.to_string(), "--initial-cluster", &all])
                .args(["--listen-client-urls", &url(client)])
                .args(["--advertise-client-urls", &url(client)])
                .args(["--listen-peer-urls", &url(peer)])
                .args(["--initial-advertise-peer-urls", &url(peer), "--data-dir"])
                .arg(folder.join(index.to_string()))
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()?;
            servers.0.push(child);
            nodes.push(Node::connect(*client)?);
        }
        Ok((servers, nodes))
    }

    /// Returns the total CPU time of the servers and this process.
    fn cpu_time(&self) -> anyhow::Result<Duration> {
        self.0.iter().try_fold(cpu_time(), |sum, child| Ok(sum + cpu_time_of(child.id())?))
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.0 {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns the executable's version.
fn version(program: &Path) -> anyhow::Result<String> {
    let output = Command::new(program).arg("--version").output()?;
    anyhow::ensure!(output.status.success(), "{}", output.status);
    let text = String::from_utf8(output.stdout)?;
    let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    Ok(version.context("it says its version")?.to_owned())
}

fn main() -> anyhow::Result<ExitCode> {
    let options = Options::parse();
    let program =
        std::env::var_os("AETHER_ETCD").map_or_else(|| PathBuf::from("etcd"), PathBuf::from);
    let Ok(version) = version(&program) else {
        eprintln!("{INSTALL}");
        return Ok(ExitCode::from(3));
    };
    if options.find {
        peer_sample::print(&version)?;
    } else {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        runtime.block_on(run(&program))?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn run(program: &Path) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let mut leader = Leader::default();
    leader.introduce::<u16>(&[]).await?;
    let (servers, nodes) = Servers::start(program, folder.path())?;
    let begin = now();
    for node in &nodes {
        while !node.submit(vec![0; COMMAND]).await {
            anyhow::ensure!(begin.elapsed() < STARTING, "etcd didn't start within {STARTING:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    leader.serve(&nodes, || servers.cpu_time()).await
}
