//! The store's member nodes, and the faults that can be injected into them.

use std::{ops::Range, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;

use super::{
    Subject,
    clocks::{self, Clocks},
    endpoints::Endpoints,
    partition::Partition,
};
use crate::{
    api::{Api, BROKER, Paths, STORE, StoreStatus},
    firewall::Firewall,
    lab::{Lab, now},
};

/// The number of voters and of all members, if the lab has that many nodes.
const VOTERS: usize = 3;
const MEMBERS: usize = 4;

/// The maximum clock offset, in seconds. The store keeps an idempotency key for an hour by the
/// leader's clock, so any two clocks must differ by less than an hour.
const MAX_SKEW: usize = 20 * 60;

/// The interval for polling a node.
pub(super) const POLL: Duration = Duration::from_millis(50);
/// How long clients queue requests at a suspended member before it is resumed.
const QUEUEING: Duration = Duration::from_millis(200);

/// The members of the store. They are the lab's last nodes, to avoid the seed node if possible.
pub(crate) struct Members<'a> {
    pub(crate) lab: &'a mut Lab,
    pub(super) endpoints: &'a Endpoints,
    clocks: Option<Clocks>,
    /// The most recent fault, for the error message if the store stalls.
    pub(crate) last_fault: String,
}

impl<'a> Members<'a> {
    /// Restarts the nodes with client endpoints enabled, and creates the store on them.
    pub(super) async fn found(lab: &'a mut Lab, endpoints: &'a Endpoints) -> Result<Self> {
        let mut members =
            Self { lab, endpoints, clocks: Clocks::from_env()?, last_fault: String::new() };
        let all: Vec<usize> = members.nodes().collect();
        members.reset_clocks()?;
        members.kill(&all)?;
        members.launch(&all).await?;
        if endpoints.subject == Subject::Map {
            members.found_map().await?;
            return Ok(members);
        }
        members.api(all[0])?.create_store(members.paths(), members.voters()).await?;
        for &node in &all[1..] {
            members.api(node)?.join_store(members.paths(), members.api(all[0])?).await?;
        }
        members.settle().await?;
        Ok(members)
    }

    /// Deletes the store, and restores the nodes' settings for their next start.
    pub(super) async fn dissolve(self) -> Result<()> {
        for node in self.nodes() {
            match self.endpoints.subject {
                Subject::Store | Subject::Broker => {
                    self.api(node)?.forget_store(self.paths()).await?
                }
                Subject::Map => self.api(node)?.forget_shardmap().await?,
            }
            self.lab.cluster.configure(node, &[]);
        }
        self.reset_clocks()
    }

    pub(crate) fn nodes(&self) -> Range<usize> {
        self.lab.nodes().saturating_sub(MEMBERS)..self.lab.nodes()
    }

    fn voters(&self) -> usize {
        self.nodes().len().min(VOTERS)
    }

    /// Whether the store works without one of its voters.
    pub(crate) fn tolerates_a_fault(&self) -> bool {
        self.voters() >= 3
    }

    pub(super) fn api(&self, node: usize) -> Result<&Api> {
        self.lab.cluster.nodes()[node].api()
    }

    pub(super) async fn status(&self, node: usize) -> Result<StoreStatus> {
        let status = self.api(node)?.store_status(self.paths()).await?;
        match &status.error {
            Some(error) => bail!("the store has stopped on node{node}: {error}"),
            None => Ok(status),
        }
    }

    /// Describes the latest fault and each member's view of the store, one per line.
    pub(super) async fn describe(&self) -> String {
        let mut lines = vec![self.last_fault.clone()];
        for node in self.nodes() {
            let status = match self.endpoints.subject {
                Subject::Store | Subject::Broker => {
                    self.status(node).await.map(|it| format!("{it:?}"))
                }
                Subject::Map => self.map_status(node).await.map(|it| format!("{it:?}")),
            };
            lines.push(match status {
                Ok(status) => format!("node{node}: {status}"),
                Err(error) => format!("node{node}: {error:#}"),
            });
        }
        lines.join("\n  ")
    }

    /// Waits until all nodes are members, enough of them are voters, and there is a leader. Enables
    /// their client endpoints, and returns the leader and the other voters.
    pub(crate) async fn settle(&mut self) -> Result<(usize, Vec<usize>)> {
        let started = now();
        loop {
            self.lab.cluster.check()?;
            let (mut leaders, mut followers, mut seen) = (Vec::new(), Vec::new(), Vec::new());
            for node in self.nodes() {
                let status = self.status(node).await?;
                if let Some(me) = status.me() {
                    self.endpoints.open(node, self.endpoint(node, &status)?);
                    leaders.extend(me.is_leader.then_some(node));
                    followers.extend((me.is_voter && !me.is_leader).then_some(node));
                }
                seen.push(status);
            }
            let is_whole = |it: &StoreStatus| it.me().is_some() && it.members.len() == seen.len();
            if let [leader] = leaders[..]
                && followers.len() + 1 == self.voters()
                && seen.iter().all(is_whole)
            {
                return Ok((leader, followers));
            }
            if started.elapsed() > self.lab.timeout() {
                bail!("the members haven't settled after {:?}: {seen:?}", self.lab.timeout());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Kills nodes at once, with SIGKILL.
    pub(crate) fn kill(&mut self, nodes: &[usize]) -> Result<()> {
        nodes.iter().for_each(|node| drop(self.endpoints.close(*node)));
        self.lab.kill(nodes)
    }

    /// Restarts killed members, and sends client traffic to them before they have caught up.
    pub(crate) async fn restart(&mut self, nodes: &[usize]) -> Result<()> {
        self.launch(nodes).await?;
        for &node in nodes {
            let url = match self.endpoints.subject {
                Subject::Store | Subject::Broker => {
                    self.endpoint(node, &self.status(node).await?)?
                }
                Subject::Map => self.api(node)?.shardmap_url(),
            };
            self.endpoints.open(node, url);
        }
        Ok(())
    }

    /// Starts nodes, given in ascending order.
    async fn launch(&mut self, nodes: &[usize]) -> Result<()> {
        for &node in nodes {
            let all = self.lab.cluster.nodes();
            let is_broker = self.endpoints.subject == Subject::Broker;
            let variable = if is_broker { "AETHER_NATS__LISTEN" } else { "AETHER_KV__ETCD" };
            let mut settings = vec![(variable, "127.0.0.1:0".to_owned())];
            settings.extend(self.clocks.iter().flat_map(|clocks| clocks.settings(&all[node])));
            if node == 0 {
                // Node 0 has no seed, and no other node knows its new address, so give it a running
                // node to dial.
                let running = all.iter().filter(|other| other.pid().is_some());
                let seed = running.filter_map(|other| other.addresses.first()).next_back();
                settings.extend(seed.map(|seed| ("AETHER_NETWORK__SEEDS", seed.clone())));
            }
            self.lab.cluster.configure(node, &settings);
        }
        let (seed, others) = nodes.split_at(usize::from(nodes.first() == Some(&0)));
        let timeout = self.lab.timeout();
        self.lab.cluster.launch(seed, timeout).await?;
        self.lab.cluster.launch(others, timeout).await
    }

    /// Suspends a member while `meanwhile` runs. Before it resumes, clients queue new requests at
    /// it, which it then receives while its state is stale.
    pub(crate) async fn suspend(&self, node: usize, meanwhile: impl Future) -> Result<()> {
        self.lab.cluster.stop(node)?;
        let url = self.endpoints.close(node).context("the member has no client endpoint")?;
        meanwhile.await;
        self.endpoints.open(node, url);
        tokio::time::sleep(QUEUEING).await;
        self.lab.cluster.go_on(node)
    }

    /// Cuts some of `victim`'s links. Use the returned firewall to restore them.
    pub(crate) fn cut(&self, how: Partition, (victim, other): (usize, usize)) -> Result<Firewall> {
        let firewall = Firewall::find().context("the lab has no firewall")?;
        let nodes = self.lab.cluster.nodes();
        firewall.cut(nodes, &how.links(nodes.len(), victim, other))?;
        Ok(firewall)
    }

    /// Cuts some of `victim`'s links while `meanwhile` runs. If the store tolerates a fault, writes
    /// must succeed during the partition. Returns the time from healing until all members respond
    /// again.
    pub(crate) async fn partition(
        &self,
        partition: Partition,
        (victim, other): (usize, usize),
        meanwhile: impl Future,
    ) -> Result<Duration> {
        let before = self.status(victim).await?;
        let firewall = self.cut(partition, (victim, other))?;
        meanwhile.await;
        let has_led = before.me().is_some_and(|me| me.is_leader);
        if has_led && partition != Partition::Bridge && self.tolerates_a_fault() {
            let is_deposed = self.status(other).await?.term > before.term;
            ensure!(is_deposed, "node{victim} stayed leader during a partition: {partition:?}");
        }
        firewall.heal()?;
        let healed = now();
        let read = |node| self.endpoints.read(node);
        let reads = tokio::time::timeout(self.lab.timeout(), try_join_all(self.nodes().map(read)));
        reads.await.with_context(|| {
            format!("a member is still cut off after healing: {}", self.endpoints.last_failure())
        })??;
        Ok(healed.elapsed())
    }

    /// Removes a running or dead node through the member `by`. The learner, if any, replaces it.
    pub(crate) async fn remove(&self, node: usize, by: usize) -> Result<()> {
        let (started, peer) = (now(), &self.lab.cluster.nodes()[node].peer);
        loop {
            match self.api(by)?.remove_store_member(self.paths(), peer).await {
                Err(_) if started.elapsed() < self.lab.timeout() => tokio::time::sleep(POLL).await,
                removed => return removed,
            }
        }
    }

    /// Deletes a removed node's replica and rejoins the node, with a ticket from the member `by`.
    pub(crate) async fn rejoin(&mut self, node: usize, by: usize) -> Result<()> {
        self.endpoints.close(node);
        if self.lab.cluster.nodes()[node].pid().is_none() {
            self.launch(&[node]).await?;
        }
        self.api(node)?.forget_store(self.paths()).await?;
        self.api(node)?.join_store(self.paths(), self.api(by)?).await
    }

    /// Makes a member's clock jump, if clock jumps are enabled. Returns whether they are.
    pub(crate) fn jump_clock(&mut self, node: usize) -> Result<bool> {
        if self.clocks.is_some() {
            let seconds = i64::try_from(self.lab.draw(2 * MAX_SKEW))? - i64::try_from(MAX_SKEW)?;
            clocks::set(&self.lab.cluster.nodes()[node], seconds)?;
        }
        Ok(self.clocks.is_some())
    }

    fn reset_clocks(&self) -> Result<()> {
        let mut faked = self.nodes().filter(|_| self.clocks.is_some());
        faked.try_for_each(|node| clocks::set(&self.lab.cluster.nodes()[node], 0))
    }

    const fn paths(&self) -> Paths {
        if matches!(self.endpoints.subject, Subject::Broker) { BROKER } else { STORE }
    }

    /// Returns a member's endpoint. For a broker, this is the API URL and the NATS address,
    /// separated by a space.
    fn endpoint(&self, node: usize, status: &StoreStatus) -> Result<String> {
        let endpoint = status.doors.first().context("the member has no client endpoint")?;
        Ok(endpoint.replace("nats nats://", &format!("{} ", self.api(node)?.url())))
    }
}
