//! One script on one engine: faults, healing, then the checks.

use std::{cell::RefCell, rc::Rc, time::Duration};

use anyhow::{Context as _, Result};
use tokio::{
    task::{JoinSet, LocalSet},
    time::{sleep, timeout},
};

use crate::{
    check::History,
    engine::{ELECTION, Engine},
    network::Network,
    registers::{KEYS, Kind, Registers, Request},
    script::{Nodes, STEPS, Script, Step},
};

/// The time that a client waits for a reply.
const ATTEMPT: Duration = Duration::from_secs(1);
/// The time after which anything that is awaited counts as stuck. It spans many faults.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Mode {
    /// Requests overlap, and each is tried once.
    Concurrent,
    /// Each request is repeated under its id, through one node after another, until it succeeds.
    Sequential,
}

pub(crate) struct Outcome {
    pub(crate) history: History,
    pub(crate) registers: Registers,
    /// The number of snapshots that replicas received.
    pub(crate) snapshots: usize,
}

/// Runs a script, and checks progress, convergence and linearizability.
pub(crate) fn run<E: Engine>(script: &Script, mode: Mode, local_reads: bool) -> Result<Outcome> {
    let tokio =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
    let tasks = LocalSet::new();
    let work = tasks.run_until(async {
        let network = Network::new(script.seed);
        let run = Rc::new(Run {
            engine: E::new(script, network.clone()),
            network,
            voters: script.final_voters(),
            outages: RefCell::new(vec![1; script.voters + 1]),
            history: RefCell::default(),
            local_reads,
        });
        run.play(script, mode).await?;
        let registers = run.settle().await?;
        Ok(Outcome { history: run.history.take(), registers, snapshots: run.engine.snapshots() })
    });
    let outcome: Result<Outcome> = tokio.block_on(work);
    outcome.and_then(|outcome| outcome.history.check(&outcome.registers).map(|()| outcome))
}

/// Repeats an attempt until it succeeds, or [`PATIENCE`] runs out.
async fn retry<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    let attempts = async {
        loop {
            match timeout(ATTEMPT, attempt()).await {
                Ok(Some(value)) => return value,
                _ => sleep(Duration::from_millis(100)).await,
            }
        }
    };
    timeout(PATIENCE, attempts).await.ok()
}

struct Run<E> {
    engine: E,
    network: Network,
    /// The voters after the replacement.
    voters: Nodes,
    /// The number of reasons for which each node is down.
    outages: RefCell<Vec<i32>>,
    history: RefCell<History>,
    local_reads: bool,
}

impl<E: Engine> Run<E> {
    /// Plays all steps, and returns once every fault has ended.
    async fn play(self: &Rc<Self>, script: &Script, mode: Mode) -> Result<()> {
        self.outage(&(0..script.voters).collect(), -1).await;
        sleep(3 * ELECTION).await;
        let (mut tasks, nodes) = (JoinSet::new(), script.voters + 1);
        for (pause, step) in script.steps.iter().cloned() {
            sleep(pause).await;
            match step {
                Step::Request(first, request) if mode == Mode::Sequential => {
                    self.insist((0..nodes).cycle().skip(first), request).await?;
                }
                step => _ = tasks.spawn_local(Rc::clone(self).step(step, script.voters)),
            }
        }
        tasks.join_all().await.into_iter().collect()
    }

    async fn step(self: Rc<Self>, step: Step, spare: usize) -> Result<()> {
        match step {
            Step::Request(node, request) => {
                self.record(request, None);
                if let Ok(Some(reply)) = timeout(ATTEMPT, self.request(node, request)).await {
                    self.record(request, Some(reply));
                }
            }
            Step::Partition(from, to, is_mutual, lasting) => {
                for (change, wait) in [(1, lasting), (-1, Duration::ZERO)] {
                    self.network.cut(&from, &to, change);
                    self.network.cut(&to, &from, change * i32::from(is_mutual));
                    sleep(wait).await;
                }
            }
            Step::Crash(nodes, lasting) => {
                self.outage(&nodes, 1).await;
                sleep(lasting).await;
                self.outage(&nodes, -1).await;
            }
            Step::Compact => self.engine.compact().await,
            Step::Replace => {
                self.outage(&Nodes::from([spare]), -1).await;
                let replace = async || {
                    self.engine.replace(spare, &self.voters).await;
                    (self.engine.replica(spare).voters == self.voters).then_some(())
                };
                retry(replace).await.context("the member was not replaced")?;
            }
        }
        Ok(())
    }

    /// Adds a reason for nodes to be down, or removes one if `change` is -1.
    async fn outage(&self, nodes: &Nodes, change: i32) {
        for &node in nodes {
            let before = self.outages.borrow()[node];
            self.outages.borrow_mut()[node] += change;
            match (before, before + change) {
                (0, _) => self.engine.crash(node).await,
                (_, 0) => self.engine.start(node).await,
                _ => {}
            }
        }
    }

    fn record(&self, request: Request, reply: Option<u64>) {
        self.history.borrow_mut().0.push((request, reply));
    }

    async fn request(&self, node: usize, request: Request) -> Option<u64> {
        match request.kind {
            _ if self.outages.borrow()[node] > 0 => return None,
            Kind::Read if self.local_reads => {}
            Kind::Read => return self.engine.read(node, request.key).await,
            Kind::Write | Kind::Swap(_) => return self.engine.write(node, request).await,
        }
        Some(self.engine.replica(node).registers.values[request.key])
    }

    /// Repeats a request until it succeeds, each time through the next of the nodes.
    async fn insist(&self, mut nodes: impl Iterator<Item = usize>, request: Request) -> Result<()> {
        self.record(request, None);
        let reply = retry(async || self.request(nodes.next()?, request).await).await;
        self.record(request, Some(reply.with_context(|| format!("no reply to {request}"))?));
        Ok(())
    }

    /// Checks that every voter serves reads and writes, and returns the state that they all reach.
    async fn settle(&self) -> Result<Registers> {
        let probes = (0..KEYS).map(|key| (key, Kind::Read)).chain([(0, Kind::Write)]);
        let probes = self.voters.iter().flat_map(|node| probes.clone().map(move |it| (*node, it)));
        for (id, (node, (key, kind))) in (STEPS + 1..).zip(probes) {
            let probe = self.insist(std::iter::repeat(node), Request { id, key, kind });
            probe.await.with_context(|| format!("node {node} makes no progress after healing"))?;
        }
        let agreed = async || {
            let mut replicas = self.voters.iter().map(|node| self.engine.replica(*node));
            let first = replicas.next().filter(|first| first.voters == self.voters)?;
            replicas.all(|replica| replica == first).then_some(first.registers)
        };
        retry(agreed).await.context("the replicas do not converge")
    }
}
