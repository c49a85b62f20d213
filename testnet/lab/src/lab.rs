//! The shared context of the stages.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use comfy_table::{Table, presets};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

use crate::{
    api::Peer,
    cluster::Cluster,
    convergence::{bare, components, mutual_edges, roster_problem},
    report::{Report, float},
    traffic::{Outcome, Traffic},
};

/// The topic that a lab's nodes subscribe to.
pub const TOPIC: &str = "tour";

/// The configuration of a lab.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node executable.
    pub aether: PathBuf,
    /// The lab's own executable, which [wraps](crate::leash) each node so that it dies with the
    /// lab.
    pub leash: PathBuf,
    /// The number of nodes, at least two.
    pub nodes: usize,
    /// The seed for all random choices: which nodes are killed, and for how long.
    pub seed: u64,
    /// The lines that the nodes publish, in a cycle.
    pub lines: Vec<String>,
    /// A folder for data folders and logs, instead of a temporary one.
    pub data: Option<PathBuf>,
}

/// A cluster, the traffic through it, and the report on both.
#[derive(Debug)]
pub struct Lab {
    /// The nodes.
    pub cluster: Cluster,
    /// The messages that the nodes exchange.
    pub traffic: Traffic,
    /// The measurements.
    pub report: Report,
    rng: ChaCha12Rng,
    lines: Vec<String>,
    next_line: usize,
}

impl Lab {
    /// Creates a lab without starting any nodes.
    pub fn new(options: Options) -> Result<Self> {
        let Options { aether, leash, nodes, seed, lines, data } = options;
        if nodes < 2 || lines.is_empty() {
            bail!("a lab needs at least two nodes and one line of input");
        }
        // Concurrent labs with the same seed must not join the same mesh.
        let mesh = format!("lab-{seed}-{}", std::process::id());
        Ok(Self {
            cluster: Cluster::new(nodes, &mesh, aether, leash, data.as_deref())?,
            traffic: Traffic::new(TOPIC, nodes),
            report: Report::default(),
            rng: ChaCha12Rng::seed_from_u64(seed),
            lines,
            next_line: 0,
        })
    }

    /// Returns the time limit for any wait. On a machine that can run this many nodes at all, only
    /// a bug exceeds it.
    pub fn timeout(&self) -> Duration {
        Duration::from_secs(60 + 3 * u64::try_from(self.nodes()).unwrap_or(0))
    }

    /// Returns the number of nodes.
    pub fn nodes(&self) -> usize {
        self.cluster.len()
    }

    /// Returns a seeded random number below `bound`, which must be small.
    pub fn draw(&mut self, bound: usize) -> usize {
        let drawn = usize::try_from(self.rng.next_u32()).expect("usize has at least 32 bits");
        drawn % bound.max(1)
    }

    /// Returns a seeded random choice of `count` distinct nodes.
    pub fn draw_nodes(&mut self, count: usize) -> Vec<usize> {
        let mut left: Vec<usize> = (0..self.nodes()).collect();
        let count = count.min(left.len());
        let mut drawn = Vec::with_capacity(count);
        while drawn.len() < count {
            let at = self.draw(left.len());
            drawn.push(left.swap_remove(at));
        }
        drawn
    }

    /// Kills nodes with SIGKILL.
    pub fn kill(&mut self, which: &[usize]) -> Result<()> {
        which.iter().for_each(|node| self.traffic.detach(*node));
        self.cluster.kill(which)
    }

    /// Waits until every node lists exactly the other nodes as alive members, each with its current
    /// addresses.
    pub async fn wait_for_members(&mut self) -> Result<()> {
        self.until(async |lab| {
            for node in 0..lab.nodes() {
                let peers = lab.peers(node).await?;
                if let Some(problem) = roster_problem(node, lab.cluster.nodes(), &peers) {
                    return Ok(Some(problem));
                }
            }
            Ok(None)
        })
        .await
    }

    /// Waits until none of the `watchers` lists any of the `dead` as a member.
    pub async fn wait_for_deaths(&mut self, watchers: &[usize], dead: &[usize]) -> Result<()> {
        let dead: Vec<String> =
            dead.iter().map(|&i| self.cluster.nodes()[i].peer.clone()).collect();
        self.until(async |lab| {
            for &watcher in watchers {
                let peers = lab.peers(watcher).await?;
                if peers.iter().any(|peer| peer.is_member() && dead.contains(&peer.peer)) {
                    return Ok(Some(format!("node{watcher} still lists a dead node")));
                }
            }
            Ok(None)
        })
        .await
    }

    /// Subscribes the nodes that aren't subscribed yet, and waits until the gossip graph is
    /// connected. Returns its number of edges.
    pub async fn wait_for_gossip(&mut self) -> Result<usize> {
        for node in 0..self.nodes() {
            if !self.traffic.is_reading(node) {
                let api = self.cluster.nodes()[node].api()?.clone();
                let attached = self.traffic.attach(node, &api).await;
                attached.with_context(|| format!("node{node} failed to subscribe"))?;
            }
        }
        let mut edges = BTreeSet::new();
        self.until(async |lab| {
            edges = lab.gossip_graph().await?;
            let parts = components(lab.nodes(), &edges);
            Ok((parts.len() > 1).then(|| format!("the gossip graph is split into nodes {parts:?}")))
        })
        .await?;
        Ok(edges.len())
    }

    /// Publishes `lines` lines from every node, and reports whether all others received each once.
    pub async fn exchange(&mut self, stage: &str, lines: usize) -> Result<Outcome> {
        let timeout = self.timeout();
        let (nodes, total) = (self.cluster.nodes(), self.lines.len());
        let mut batch = Vec::new();
        for (author, node) in nodes.iter().enumerate() {
            let from = self.next_line + author * lines;
            let lines = (from..from + lines).map(|at| self.lines[at % total].as_str()).collect();
            batch.push((author, node.api()?, lines));
        }
        let outcome = self.traffic.exchange(&batch, timeout).await?;
        self.next_line += nodes.len() * lines;
        self.cluster.check()?;
        self.report_exchange(stage, &outcome);
        Ok(outcome)
    }

    fn report_exchange(&mut self, stage: &str, outcome: &Outcome) {
        let report = &mut self.report;
        report.measure(stage, "messages published", float(outcome.messages), "");
        let delivered = outcome.expected - outcome.missing;
        let all = delivered == outcome.expected;
        report.check(stage, "deliveries", float(delivered), "", all);
        report.none(stage, "missing", outcome.missing);
        report.none(stage, "duplicates", outcome.duplicates);
        report.none(stage, "out of their author's order", outcome.reordered);
        report.none(stage, "that nobody published", outcome.foreign);
        report.none(stage, "reported as missed", outcome.reported);
        report.none(stage, "subscriptions broken", outcome.broken);
        let seconds = outcome.elapsed.as_secs_f64().max(0.001);
        report.measure(stage, "rate", float(delivered) / seconds, "deliveries/s");
    }

    /// Publishes a line from a node, and returns the time until the last subscriber received it.
    pub async fn time_one(&mut self, author: usize) -> Result<Option<Duration>> {
        let line = &self.lines[self.next_line % self.lines.len()];
        self.next_line += 1;
        let api = self.cluster.nodes()[author].api()?;
        self.traffic.time_one(author, api, line, self.timeout()).await
    }

    /// Returns a table of the nodes: name, peer id, addresses, API, process and log.
    pub fn table(&self) -> Table {
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        table.set_header(["NAME", "PEER ID", "ADDRESSES", "API", "PID", "LOG"]);
        for node in self.cluster.nodes() {
            let addresses: Vec<&str> = node.addresses.iter().map(|address| bare(address)).collect();
            table.add_row([
                node.name.clone(),
                node.peer.clone(),
                addresses.join("\n"),
                node.api().map_or_else(|_| "-".to_owned(), |api| api.url().to_owned()),
                node.pid().map_or_else(|| "-".to_owned(), |pid| pid.to_string()),
                node.log.display().to_string(),
            ]);
        }
        table
    }

    async fn peers(&self, node: usize) -> Result<Vec<Peer>> {
        let peers = self.cluster.nodes()[node].api()?.peers().await;
        peers.with_context(|| format!("failed to list the peers of node{node}"))
    }

    /// Returns the pairs of mutual gossip neighbours, lower index first. One-way links don't count.
    async fn gossip_graph(&self) -> Result<BTreeSet<(usize, usize)>> {
        let mut arcs = BTreeSet::new();
        for node in 0..self.nodes() {
            for peer in self.peers(node).await?.iter().filter(|peer| peer.meshes > Some(0)) {
                let other = self.cluster.nodes().iter().position(|other| other.peer == peer.peer);
                arcs.extend(other.map(|other| (node, other)));
            }
        }
        Ok(mutual_edges(&arcs))
    }

    /// Polls until `check` reports no problem.
    async fn until(
        &mut self,
        mut check: impl AsyncFnMut(&Self) -> Result<Option<String>>,
    ) -> Result<()> {
        let (started, timeout) = (now(), self.timeout());
        // Poll large clusters less often: queries take longer, and the nodes have less CPU to
        // spare.
        let pause = Duration::from_millis(50 + 10 * u64::try_from(self.nodes())?);
        loop {
            self.cluster.check()?;
            let problem = match check(self).await {
                Ok(None) => return Ok(()),
                Ok(Some(problem)) => problem,
                Err(error) => format!("{error:#}"),
            };
            if started.elapsed() > timeout {
                bail!("{problem}, after {timeout:?}");
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// Returns the real time, since a lab measures real processes.
#[expect(clippy::disallowed_methods, reason = "a lab runs in real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lab(seed: u64) -> Lab {
        let program = || std::env::current_exe().unwrap();
        let lines = vec!["line".to_owned()];
        Lab::new(Options {
            aether: program(),
            leash: program(),
            nodes: 10,
            seed,
            lines,
            data: None,
        })
        .unwrap()
    }

    #[test]
    fn the_seed_decides_what_is_drawn() {
        let draw = |seed| lab(seed).draw_nodes(4);
        assert_eq!(draw(1), draw(1));
        assert!((2..20).any(|seed| draw(seed) != draw(1)));
        let all: BTreeSet<usize> = lab(1).draw_nodes(99).into_iter().collect();
        assert_eq!(all.len(), 10, "each node once");
    }
}
