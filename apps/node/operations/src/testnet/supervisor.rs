//! The process that owns a testnet's nodes.

use std::{
    env,
    fs::{self, File},
    io,
    net::Ipv4Addr,
    path::PathBuf,
    process::Stdio,
    time::Duration,
};

use aether_mesh::identity;
use aether_node_api::testnet::TestnetProcess as Process;
use aether_node_frame::system::Signals;
use aether_process::ProcessGroup;
use aether_store::files::{self, Readers};
use anyhow::{Context as _, Error, ensure};
use futures::future::join_all;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    net::{TcpListener, TcpStream},
    process::{ChildStdin, ChildStdout, Command},
    time::{sleep, timeout},
};

use super::{
    cli::Shape,
    control::{self, Contact, NodeState, Reply, Request},
    layout::{Folder, MAX_NODES, Manifest, SUPERVISED},
    node::Faults,
};

/// How long a node may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a client may take to send its request, and a node to confirm its faults.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the supervisor checks that its folder is still there.
const FOLDER_INTERVAL: Duration = Duration::from_millis(500);

struct Child {
    group: ProcessGroup,
    faults: ChildStdin,
    confirmed: Lines<BufReader<ChildStdout>>,
}

#[derive(Default)]
struct Slot {
    state: NodeState,
    child: Option<Child>,
}

impl Slot {
    fn resume(&mut self) {
        if let Some(child) = self.child.as_ref().filter(|_| self.state.process == Process::Paused) {
            let _ = child.group.set_paused(false);
            self.state.process = Process::Running;
        }
    }

    /// Stops the node, and kills it after `patience`.
    async fn stop(&mut self, patience: Duration, then: Process) {
        self.resume();
        if let Some(mut child) = self.child.take() {
            if patience.is_zero() {
                let _ = child.group.leader.kill().await;
            }
            child.group.stop(patience).await;
        }
        self.ended(then);
    }

    const fn ended(&mut self, how: Process) {
        self.state.process = how;
        self.state.pid = None;
    }

    /// Sends faults, and waits until the node has applied them unless it is paused.
    async fn send(&mut self, faults: Faults) -> anyhow::Result<()> {
        let Some(child) = &mut self.child else { return Ok(()) };
        child.faults.write_all((serde_json::to_string(&faults)? + "\n").as_bytes()).await?;
        while self.state.process == Process::Running
            && child
                .confirmed
                .next_line()
                .await?
                .is_some_and(|line| line.parse() != Ok(faults.number))
        {}
        Ok(())
    }
}

/// Waits until no command can find the supervisor with this token: its folder has been deleted or
/// moved, and may belong to another testnet by now.
async fn until_abandoned(folder: &Folder, token: &str) {
    loop {
        sleep(FOLDER_INTERVAL).await;
        let is_abandoned = match fs::read(folder.control()) {
            Ok(bytes) => {
                serde_json::from_slice::<Contact>(&bytes).is_ok_and(|found| found.token != token)
            }
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if is_abandoned {
            return;
        }
    }
}

pub(super) struct Supervisor {
    /// This program's path, as it was at the start. Linux changes it when the file is replaced.
    program: PathBuf,
    folder: Folder,
    manifest: Manifest,
    slots: Vec<Slot>,
    /// The number of times that faults were sent.
    changes: u64,
    listener: TcpListener,
    token: String,
    signals: Signals,
    _lock: File,
}

impl Supervisor {
    /// Starts all nodes, or none if a port is taken.
    pub(super) async fn start(folder: &Folder, shape: Shape) -> anyhow::Result<Self> {
        let mut lock = folder.lock()?;
        for _ in 0..20 {
            // Other commands hold the lock for a moment, to see whether a supervisor runs.
            if lock.is_none() {
                sleep(Duration::from_millis(25)).await;
                lock = folder.lock()?;
            }
        }
        let lock = lock.context("the testnet is already running: see `aether testnet status`")?;
        let manifest = folder.plan(shape)?;
        (1..=manifest.nodes).try_for_each(|node| manifest.check_ports(node))?;
        folder.save(&manifest)?;
        let mut supervisor = Self {
            program: env::current_exe()?,
            folder: folder.clone(),
            manifest,
            slots: (0..manifest.nodes).map(|_| Slot::default()).collect(),
            changes: 0,
            listener: TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?,
            token: identity::generate()?.public().to_string(),
            signals: Signals::catch()?,
            _lock: lock,
        };
        (1..=manifest.nodes).try_for_each(|node| supervisor.spawn(node))?;
        let address = supervisor.listener.local_addr()?;
        let contact = Contact { address, token: supervisor.token.clone() };
        files::replace(&folder.control(), &serde_json::to_vec(&contact)?, Readers::Owner)?;
        Ok(supervisor)
    }

    /// Serves requests until `down`, a signal or the loss of the folder, and then stops the nodes.
    pub(super) async fn run(mut self) {
        loop {
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                _ = self.signals.next() => break,
                () = until_abandoned(&self.folder, &self.token) => break,
            };
            let Ok((stream, _)) = accepted else { break };
            if self.serve(stream).await == Some(Request::Down) {
                break;
            }
        }
        self.stop_all().await;
    }

    async fn serve(&mut self, mut stream: TcpStream) -> Option<Request> {
        let read = timeout(ANSWER_TIMEOUT, control::read::<(String, Request)>(&mut stream));
        let (_, request) = read.await.ok()?.ok().filter(|(token, _)| *token == self.token)?;
        self.notice_exits();
        let reply: Reply = match self.handle(&request).await {
            Ok(()) => Ok(self.states()),
            Err(error) => Err(format!("{error:#}")),
        };
        // The client may have been interrupted.
        let _ = control::write(&mut stream, &reply).await;
        Some(request)
    }

    async fn handle(&mut self, request: &Request) -> anyhow::Result<()> {
        match *request {
            Request::Status => return Ok(()),
            Request::Down => self.stop_all().await,
            Request::Add => self.add()?,
            Request::Kill(node) => self.slot(node)?.stop(Duration::ZERO, Process::Killed).await,
            Request::Restart { node, wipe } => {
                self.slot(node)?.stop(STOP_TIMEOUT, Process::Stopped).await;
                if wipe {
                    fs::remove_dir_all(self.folder.data(node))?;
                }
                self.spawn(node)?;
            }
            Request::Pause(node) => {
                let slot = self.slot(node)?;
                let down = || format!("node {node} is not running: see `aether testnet restart`");
                slot.child.as_ref().with_context(down)?.group.set_paused(true)?;
                slot.state.process = Process::Paused;
            }
            Request::Cut(ref nodes) => self.cut(nodes)?,
            Request::Deafen { node, ref to } => self.deafen(node, to)?,
            Request::Delay(node, delay) => {
                self.slot(node)?.state.delay = control::check_delay(delay).map_err(Error::msg)?;
            }
            Request::Fill(node) => self.slot(node)?.state.disk_full = true,
            Request::Heal => self.heal()?,
        }
        self.send_faults().await;
        Ok(())
    }

    fn states(&self) -> Vec<NodeState> {
        self.slots.iter().map(|slot| slot.state.clone()).collect()
    }

    fn slot(&mut self, node: u8) -> anyhow::Result<&mut Slot> {
        self.manifest.check_node(node)?;
        Ok(&mut self.slots[usize::from(node - 1)])
    }

    fn add(&mut self) -> anyhow::Result<()> {
        ensure!(self.manifest.nodes < MAX_NODES, "a testnet has at most {MAX_NODES} nodes");
        let node = self.manifest.nodes + 1;
        self.manifest.check_ports(node)?;
        self.manifest.nodes = node;
        self.slots.push(Slot { state: NodeState { node, ..NodeState::default() }, child: None });
        self.folder.save(&self.manifest)?;
        self.spawn(node)
    }

    fn cut(&mut self, nodes: &[u8]) -> anyhow::Result<()> {
        ensure!(!nodes.is_empty(), "name the nodes on one side of the cut");
        nodes.iter().try_for_each(|node| self.manifest.check_node(*node))?;
        let has_others = (1..=self.manifest.nodes).any(|node| !nodes.contains(&node));
        ensure!(has_others, "these are all the nodes: name only those on one side of the cut");
        let old = self.slot(nodes[0])?.state.side;
        let mut states = self.slots.iter().map(|slot| &slot.state);
        let is_cut =
            old != 0 && states.all(|state| (state.side == old) == nodes.contains(&state.node));
        if is_cut {
            return Ok(());
        }
        let side = 1 + self.slots.iter().map(|slot| slot.state.side).max().unwrap_or_default();
        for node in nodes {
            self.slot(*node)?.state.side = side;
        }
        Ok(())
    }

    fn deafen(&mut self, node: u8, to: &[u8]) -> anyhow::Result<()> {
        to.iter().try_for_each(|other| self.manifest.check_node(*other))?;
        ensure!(
            !to.is_empty() && !to.contains(&node),
            "name other nodes for node {node} not to hear"
        );
        let deaf_to = &mut self.slot(node)?.state.deaf_to;
        deaf_to.extend(to);
        deaf_to.sort_unstable();
        deaf_to.dedup();
        Ok(())
    }

    fn heal(&mut self) -> anyhow::Result<()> {
        for node in 1..=self.manifest.nodes {
            let slot = self.slot(node)?;
            slot.resume();
            let NodeState { process, pid, .. } = slot.state;
            slot.state = NodeState { node, process, pid, ..NodeState::default() };
            if slot.child.is_none() {
                self.spawn(node)?;
            }
        }
        Ok(())
    }

    fn spawn(&mut self, node: u8) -> anyhow::Result<()> {
        self.folder.prepare(&self.manifest, node)?;
        let mut command = Command::new(&self.program);
        command.args(["testnet", "node", "--config"]).arg(self.folder.config(node));
        command.arg("--data").arg(self.folder.data(node));
        // The user's variables would override the node's config file.
        for (name, _) in env::vars_os() {
            let text = name.to_string_lossy();
            let is_passed = text == "AETHER_LOG__FILTER" || text.starts_with("AETHER_TRACES__");
            if text.starts_with("AETHER_") && !is_passed {
                command.env_remove(name);
            }
        }
        command.env(SUPERVISED, self.folder.path());
        let log = files::private_options().create(true).append(true).open(self.folder.log(node))?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        let group = ProcessGroup::spawn(&mut command);
        let mut group = group.with_context(|| format!("can't start node {node}"))?;
        let faults = group.leader.stdin.take().expect("stdin is piped");
        let confirmed = BufReader::new(group.leader.stdout.take().expect("stdout is piped"));
        let slot = self.slot(node)?;
        let pid = group.leader.id();
        slot.state = NodeState { node, process: Process::Running, pid, ..slot.state.clone() };
        slot.child = Some(Child { group, faults, confirmed: confirmed.lines() });
        Ok(())
    }

    fn notice_exits(&mut self) {
        for slot in &mut self.slots {
            let has_exited =
                |child: &mut Child| matches!(child.group.leader.try_wait(), Ok(Some(_)));
            if let Some(mut child) = slot.child.take_if(has_exited) {
                child.group.detach();
                slot.ended(Process::Failed);
            }
        }
    }

    async fn send_faults(&mut self) {
        self.changes += 1;
        let number = self.changes;
        let states = self.states();
        let sends = self.slots.iter_mut().map(|slot| {
            let beyond = states.iter().filter(|other| other.side != slot.state.side);
            let blocked = beyond.map(|other| other.node).collect();
            let NodeState { deaf_to: unheard, delay, disk_full, .. } = slot.state.clone();
            timeout(
                ANSWER_TIMEOUT,
                slot.send(Faults { number, blocked, unheard, delay, disk_full }),
            )
        });
        // A node that fails here has exited, which the next request notices.
        join_all(sends).await;
    }

    async fn stop_all(&mut self) {
        join_all(self.slots.iter_mut().map(|slot| slot.stop(STOP_TIMEOUT, Process::Stopped))).await;
    }
}
