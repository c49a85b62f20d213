//! The processes of one mesh. Both programs log who joins and leaves, so their rosters are followed
//! without asking them.

use std::{
    net::Ipv6Addr,
    path::{Path, PathBuf},
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use peer_sample::now;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, BufReader},
    process::{Child, Command},
    sync::watch,
    task::JoinSet,
    time::timeout,
};

use crate::works::api::Api;

/// The nodes' address. On loopback, `aether` would behave as it doesn't between hosts.
const HOST: &str = "10.9.0.1";
const PATIENCE: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Subject {
    Aether(PathBuf),
    Serf,
}

/// What a node's log has said.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// The members that have joined. Serf counts itself.
    joined: usize,
    pub(super) removed: usize,
    /// The line that told of the last removal.
    pub(super) removal: Option<String>,
    /// The number of Serf's events, and when the last arrived.
    pub(super) events: usize,
    pub(super) event_at: Option<Instant>,
}

impl Log {
    fn read(&mut self, line: &str) {
        let says = |phrases: [&str; 2]| phrases.iter().any(|phrase| line.contains(phrase));
        self.joined += usize::from(says(["member joined", "EventMemberJoin"]));
        if says(["member left or failed", "EventMemberFailed"]) {
            self.removed += 1;
            self.removal = Some(line.to_owned());
        }
        if line.contains("Received event: user-event") {
            self.events += 1;
            self.event_at = Some(now());
        }
    }
}

pub(super) struct Node {
    child: Child,
    pub(super) log: watch::Receiver<Log>,
}

impl Node {
    pub(super) fn process(&self) -> Result<u32> {
        self.child.id().context("a node has exited")
    }
}

pub(super) struct Nodes {
    pub(super) subject: Subject,
    pub(super) all: Vec<Node>,
    folder: tempfile::TempDir,
    readers: JoinSet<()>,
}

impl Nodes {
    /// Prepares the namespace, which must be a new one.
    pub(super) async fn new(subject: Subject) -> Result<Self> {
        ensure!(std::process::id() == 1, "this trial must run in namespaces of its own");
        output(Command::new("ip").args(["link", "set", "lo", "up"])).await?;
        output(Command::new("ip").args(["address", "add", HOST, "dev", "lo"])).await?;
        Ok(Self { subject, all: Vec::new(), folder: tempfile::tempdir()?, readers: JoinSet::new() })
    }

    /// Starts nodes until there are so many. All have the first as their seed.
    pub(super) async fn grow(&mut self, count: usize) -> Result<()> {
        while self.all.len() < count {
            let number = self.all.len();
            let data = self.folder.path().join(number.to_string());
            let mut command = match &self.subject {
                Subject::Aether(program) => aether(program, number, &data),
                Subject::Serf => serf(number, &data),
            };
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
            let mut child = command.kill_on_drop(true).spawn().context("can't start a node")?;
            let (sender, log) = watch::channel(Log::default());
            self.readers.spawn(follow(child.stdout.take().context("no stdout")?, sender.clone()));
            self.readers.spawn(follow(child.stderr.take().context("no stderr")?, sender));
            self.all.push(Node { child, log });
        }
        let listed = count - usize::from(self.subject != Subject::Serf);
        self.until("the mesh to form", |log| log.joined >= listed + log.removed).await
    }

    /// Waits until the log of every node satisfies a condition.
    pub(super) async fn until(&mut self, what: &str, holds: impl Fn(&Log) -> bool) -> Result<()> {
        for (number, node) in self.all.iter_mut().enumerate() {
            let waited = timeout(PATIENCE, node.log.wait_for(&holds)).await;
            waited
                .with_context(|| format!("node {number} waited for {what} in vain"))?
                .with_context(|| format!("node {number} has exited"))?;
        }
        Ok(())
    }

    /// Kills all nodes, and keeps their data.
    pub(super) async fn kill(&mut self) -> Result<()> {
        self.all.iter_mut().try_for_each(|node| node.child.start_kill())?;
        for mut node in self.all.drain(..) {
            node.child.wait().await?;
        }
        Ok(())
    }
}

async fn follow(output: impl AsyncRead + Unpin, log: watch::Sender<Log>) {
    let mut lines = BufReader::new(output).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        log.send_modify(|log| log.read(&line));
    }
}

const fn mesh_port(number: usize) -> usize {
    4000 + number
}

const fn control_port(number: usize) -> u16 {
    7000 + number as u16
}

fn aether(program: &Path, number: usize, data: &Path) -> Command {
    let address = |number| format!("/ip4/{HOST}/tcp/{}", mesh_port(number));
    let mut command = Command::new(program);
    command.env_clear().env("AETHER_NETWORK__MDNS", "false");
    command.args(["run", "--preset", "lan", "--data"]).arg(data);
    command.args(["--api", &format!("[::1]:{}", control_port(number))]);
    command.args(["--listen", &address(number), "--seed", &address(0)]);
    command
}

fn serf(number: usize, data: &Path) -> Command {
    let mut command = Command::new("serf");
    command.args(["agent", "-profile=lan", "-retry-interval=1s", &format!("-node={number}")]);
    // Aether encrypts too.
    command.arg("-encrypt=AAAAAAAAAAAAAAAAAAAAAA==").arg("-snapshot").arg(data);
    command.arg(format!("-bind={HOST}:{}", mesh_port(number)));
    command.arg(format!("-rpc-addr=[::1]:{}", control_port(number)));
    command.arg(format!("-retry-join={HOST}:{}", mesh_port(0)));
    command
}

pub(super) async fn api(number: usize) -> Result<Api> {
    Api::connect_to(Ipv6Addr::LOCALHOST, control_port(number)).await
}

pub(super) async fn send_serf_event(number: usize, payload: &str) -> Result<()> {
    let address = format!("-rpc-addr=[::1]:{}", control_port(number));
    output(Command::new("serf").args(["event", "-coalesce=false", &address, "news", payload])).await
}

async fn output(command: &mut Command) -> Result<()> {
    let output = command.output().await.with_context(|| format!("can't run {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed: {output:?}");
    Ok(())
}
