//! A single run: three members of one system, and the loads on them.

use std::{
    net::{Ipv4Addr, TcpListener},
    path::Path,
    process::Stdio,
    time::Duration,
};

use anyhow::Context as _;
use futures::future::try_join_all;
use peer_sample::{Latencies, now};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use super::{
    client::{CLIENT_HOST, Client, WARM_UP, random_key, random_put, rate},
    member::Ask,
};
use crate::{
    process::{JsonProcess, cpu_time_of},
    works::runs,
};

pub(super) const MEMBERS: usize = 3;
pub(super) const CLIENTS: usize = 256;
/// The connections per member. etcd is faster with several.
const CONNECTIONS: usize = 4;
const IDLE_STORES: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(60);

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The system to measure.
    pub subject: Subject,
    /// The duration of each load, in seconds.
    pub seconds: u64,
    /// The seed for keys and values.
    pub seed: u64,
}

/// The system to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// A store of Aether.
    Aether,
    /// etcd, with its defaults.
    Etcd,
}

/// The measurements of one run. The last three fields are 0 for etcd.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// Puts per second by gRPC.
    pub puts: f64,
    /// Linearizable gets per second by gRPC.
    pub gets: f64,
    /// gRPC calls per second for local reads, which don't contact another member.
    pub peeks: f64,
    /// The median put latency with a single client.
    pub median_ms: f64,
    /// Puts per second through the library.
    pub embedded: f64,
    /// The 99th percentile latency of watch events.
    pub watch_ms: f64,
    /// The leader's CPU usage for idle stores, in percent of one core.
    pub idle_percent: f64,
}

/// A [`Sample`] with further measurements.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Measured {
    #[serde(flatten)]
    pub(super) sample: Sample,
    /// The members' CPU time for a put by gRPC, in microseconds.
    pub(super) put_cpu_micros: f64,
}

impl runs::Sample for Measured {
    const TROUBLE: &'static str = "did nothing";

    fn is_clean(&self) -> bool {
        self.sample.puts > 0.0 && self.sample.gets > 0.0
    }

    fn summary(&self) -> String {
        let Sample { puts, gets, median_ms, embedded, .. } = self.sample;
        format!(
            "{puts:.0} puts/s, {gets:.0} gets/s, one in {median_ms:.2} ms, embedded {embedded:.0}"
        )
    }
}

/// Runs one trial.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    Ok(measure(trial).await?.sample)
}

pub(crate) async fn measure(trial: &Trial) -> anyhow::Result<Measured> {
    let mut store = Members::start(trial).await?;
    let median_ms = lone_put_ms(trial, &store.connections).await?;
    let (puts, cores) = tokio::try_join!(store.puts(trial), store.busy_cores(trial))?;
    let put_cpu_micros = cores * 1e6 / puts;
    let mut sample = Sample {
        median_ms,
        puts,
        gets: store.gets(trial).await?,
        peeks: rate(store.clients(), (trial.seconds, trial.seed), |client, _| client.peek())
            .await?,
        ..Sample::default()
    };
    if trial.subject == Subject::Etcd {
        return Ok(Measured { sample, put_cpu_micros });
    }
    store.connections.clear();
    let mut members = std::mem::take(&mut store.aether);
    let Trial { seconds, seed, .. } = *trial;
    let put = |(index, member)| {
        let clients = (CLIENTS + index) / MEMBERS;
        ask::<f64>(member, Ask::Put { clients, seconds, seed: seed * 4 + index as u64 })
    };
    sample.embedded = try_join_all(members.iter_mut().enumerate().map(put)).await?.iter().sum();
    sample.watch_ms = ask(&mut members[1], Ask::Watch(seconds)).await?;
    for number in 0..IDLE_STORES {
        create(&mut members, &format!("idle-{number}")).await?;
    }
    sample.idle_percent = ask(&mut members[0], Ask::Idle(seconds)).await?;
    try_join_all(members.into_iter().map(JsonProcess::end)).await?;
    Ok(Measured { sample, put_cpu_micros })
}

async fn ask<T: DeserializeOwned>(member: &mut JsonProcess, ask: Ask) -> anyhow::Result<T> {
    member.tell(&ask).await?;
    member.hear(TIMEOUT).await
}

async fn create(members: &mut [JsonProcess], name: &str) -> anyhow::Result<()> {
    let ticket: String = ask(&mut members[0], Ask::Create(name.to_owned())).await?;
    let join = members[1..].iter_mut().map(|member| ask::<()>(member, Ask::Join(ticket.clone())));
    try_join_all(join).await.map(drop)
}

/// Starts etcd's processes, which are killed on drop, and returns their client ports.
fn start_etcd(folder: &Path) -> anyhow::Result<(Vec<Child>, Vec<u16>)> {
    let free = (0..2 * MEMBERS).map(|_| TcpListener::bind("127.0.0.1:0"));
    let free: Vec<TcpListener> = free.collect::<Result<_, _>>()?;
    let ports = free.into_iter().map(|listener| Ok(listener.local_addr()?.port()));
    let ports: Vec<u16> = ports.collect::<anyhow::Result<_>>()?;
    let url = |index: usize| {
        let host = if index < MEMBERS { CLIENT_HOST } else { Ipv4Addr::LOCALHOST };
        format!("http://{host}:{}", ports[index])
    };
    let all: Vec<String> = (0..MEMBERS).map(|it| format!("{it}={}", url(MEMBERS + it))).collect();
    let start = |index: usize| {
        let (client, peer) = (url(index), url(MEMBERS + index));
        Command::new(std::env::var_os("AETHER_ETCD").unwrap_or_else(|| "etcd".into()))
            .args(["--name", &index.to_string(), "--initial-cluster", &all.join(",")])
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .arg("--data-dir")
            .arg(folder.join(index.to_string()))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .context("etcd not found: install Debian's etcd-server, or set AETHER_ETCD")
    };
    Ok(((0..MEMBERS).map(start).collect::<Result<_, _>>()?, ports[..MEMBERS].to_vec()))
}

/// Three running members, which are killed on drop, and the connections of their clients.
pub(in crate::works) struct Members {
    connections: Vec<Client>,
    aether: Vec<JsonProcess>,
    etcd: Vec<Child>,
    _folder: TempDir,
}

impl Members {
    pub(in crate::works) async fn start(trial: &Trial) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir_in(".")?;
        let mut aether = Vec::new();
        let (etcd, ports) = match trial.subject {
            Subject::Etcd => start_etcd(folder.path())?,
            Subject::Aether => (Vec::new(), start_aether(folder.path(), &mut aether).await?),
        };
        let connections = connect(&ports, trial.seed).await?;
        Ok(Self { connections, aether, etcd, _folder: folder })
    }

    pub(in crate::works) fn one_client_each(&self) -> impl Iterator<Item = Client> {
        self.connections.iter().take(MEMBERS).cloned()
    }

    fn clients(&self) -> impl Iterator<Item = Client> {
        self.connections.iter().cycle().take(CLIENTS).cloned()
    }

    /// Returns how many cores the members keep busy while a rate is counted.
    async fn busy_cores(&self, trial: &Trial) -> anyhow::Result<f64> {
        let used = || {
            let ids = self.aether.iter().filter_map(JsonProcess::id);
            let ids = ids.chain(self.etcd.iter().filter_map(Child::id));
            ids.map(cpu_time_of).sum::<anyhow::Result<Duration>>()
        };
        tokio::time::sleep(WARM_UP).await;
        let before = used()?;
        tokio::time::sleep(Duration::from_secs(trial.seconds)).await;
        Ok(used()?.saturating_sub(before).as_secs_f64() / trial.seconds as f64)
    }

    pub(in crate::works) async fn puts(&self, trial: &Trial) -> anyhow::Result<f64> {
        let effort = (trial.seconds, trial.seed);
        rate(self.clients(), effort, |client, draw| client.put(random_put(draw))).await
    }

    pub(in crate::works) async fn gets(&self, trial: &Trial) -> anyhow::Result<f64> {
        let effort = (trial.seconds, trial.seed);
        rate(self.clients(), effort, |client, draw| client.get(random_key(draw))).await
    }
}

/// Starts the processes of a store, and returns their client ports.
async fn start_aether(folder: &Path, members: &mut Vec<JsonProcess>) -> anyhow::Result<Vec<u16>> {
    for index in 0..MEMBERS {
        let data = serde_json::to_string(&folder.join(index.to_string()))?;
        let mut command = Command::new(std::env::current_exe()?);
        members.push(JsonProcess::start(command.args(["kv", "--host", &data]))?);
    }
    create(members, "bench").await?;
    try_join_all(members.iter_mut().map(|member| ask(member, Ask::Door))).await
}

/// Connects to each member in turn, once it takes a put.
async fn connect(ports: &[u16], seed: u64) -> anyhow::Result<Vec<Client>> {
    let mut draw = ChaCha8Rng::seed_from_u64(seed);
    let mut connections = Vec::new();
    for port in ports.iter().cycle().take(MEMBERS * CONNECTIONS) {
        let ready = async {
            loop {
                if let Ok(client) = Client::connect(CLIENT_HOST, *port).await
                    && client.clone().put(random_put(&mut draw)).await.is_ok()
                {
                    return client;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        connections.push(tokio::time::timeout(TIMEOUT, ready).await.context("startup timed out")?);
    }
    Ok(connections)
}

/// Returns the median time of a put, with one in flight, by each client in turn.
pub(in crate::works) async fn lone_put_ms(
    trial: &Trial,
    clients: &[Client],
) -> anyhow::Result<f64> {
    let mut draw = ChaCha8Rng::seed_from_u64(trial.seed);
    let mut latencies = Latencies::new()?;
    let end = now() + Duration::from_secs(trial.seconds);
    for client in clients.iter().cycle().take_while(|_| now() < end) {
        let sent = now();
        client.clone().put(random_put(&mut draw)).await?;
        latencies.record(sent.elapsed())?;
    }
    Ok(latencies.millis(0.5))
}
