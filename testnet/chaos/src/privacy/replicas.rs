//! A store or ledger that takes writes while its nodes restart with a new release or secret.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result, ensure};

use super::{World, nodes::Node};
use crate::{
    clock::until,
    proto::{
        laws::Rule,
        plan::{Family, Setting},
        privacy::{Mesh, OWNER, laws::NO_QUORUM},
    },
    scenarios::writer::{Route, Writer},
    workloads::{self, Workload},
};

/// The client's pause between writes.
const PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Replicas {
    workload: &'static dyn Workload,
    writer: Writer,
}

/// Returns what so many nodes keep, and can keep while one is off.
fn workload(nodes: usize) -> &'static dyn Workload {
    if nodes > 3 { workloads::LEDGER } else { workloads::STORE }
}

/// Returns the command that founds a workload.
pub(super) fn creation(workload: &dyn Workload, voters: usize) -> String {
    workload.create(&Setting::plain(workload.name(), workload.family(), voters), voters)
}

fn cluster_secret(seed: u64, generation: u8) -> String {
    format!("the secret number {generation} of seed {seed}")
}

/// Returns what the nodes of a cluster prove to each other.
pub(super) fn mesh_secret(seed: u64, generation: u8) -> String {
    let secret = cluster_secret(seed, generation);
    let key = blake3::derive_key("aether 2026-12 cluster secret v1", secret.as_bytes());
    let derived = blake3::derive_key("aether 2027-01 cluster mesh secret v1", &key);
    blake3::Hash::from(derived).to_string()
}

pub(super) fn cluster_settings(seed: u64, node: &Node, index: usize, nodes: usize) -> String {
    let members = Vec::from_iter((0..nodes).map(|member| format!("n{member}")));
    let mut settings = format!(
        "[cluster]\nsecret = '{}'\nmembers = {members:?}\nnode = 'n{index}'\n{}\n",
        cluster_secret(seed, node.generation),
        workload(nodes).settings(false)
    );
    if node.generation > 0 {
        settings += &format!("first_secret = '{}'\n", cluster_secret(seed, 0));
    }
    settings
}

impl World {
    pub(super) fn replicate(&mut self, count: usize) -> Result<()> {
        let workload = workload(count);
        if self.plan.mesh() != Mesh::Cluster {
            let ticket = self.must(OWNER, &creation(workload, count))?;
            for node in 1..count {
                self.must(node, &format!("{} {ticket}", workload.command("join")))?;
            }
        }
        let write = move |api, number| workload.write(api, number as u64).map(drop);
        let apis = (0..count).map(|node| self.api(node)).collect();
        let writer = Writer::start(apis, PAUSE, Route::InTurn, write);
        writer.advance(1)?;
        self.replicas = Some(Replicas { workload, writer });
        (0..count).try_for_each(|node| self.await_writes(node))
    }

    fn replicas(&self) -> Result<&Replicas> {
        self.replicas.as_ref().context("nothing is replicated")
    }

    /// Waits until a node has all acknowledged writes, and knows that all nodes vote.
    fn await_writes(&self, node: usize) -> Result<()> {
        let Replicas { workload, writer } = self.replicas()?;
        let written = BTreeSet::from_iter(1..=writer.count() as u64);
        until(|| {
            let held = workload.read(self.api(node), &written)?.writes;
            ensure!(written.is_subset(&held), "node {node} has {held:?} of {}", written.len());
            Ok(())
        })
        .context(Rule::LOST)?;
        if workload.family() != Family::Raft {
            return Ok(());
        }
        until(|| {
            let members = self.api(node).get("/v1/replication")?[0]["members"].take();
            let voters = crate::http::list(&members)?.iter().filter(|one| one["is_voter"] == true);
            ensure!(voters.count() == self.plan.owners_nodes().len(), "it knows {members}");
            Ok(())
        })
    }

    /// Stops a node, sees the others go on, and starts it again after a change.
    fn restart(&mut self, node: usize, change: impl FnOnce(&mut Node)) -> Result<()> {
        self.stop(node, "TERM")?;
        // The first of these writes may have been decided before the stop.
        self.replicas()?.writer.advance(2).context(NO_QUORUM)?;
        change(&mut self.nodes[node]);
        self.start(node)?;
        self.await_writes(node)?;
        self.meet()
    }

    pub(super) fn upgrade(&mut self, node: usize) -> Result<()> {
        let current = self.programs.current.clone();
        self.restart(node, |node| node.machine.program = current)
    }

    pub(super) fn change_secret(&mut self, node: usize) -> Result<()> {
        self.restart(node, |node| node.generation += 1)
    }

    pub(super) fn count_writes(&mut self) -> Result<()> {
        let writer = &self.replicas()?.writer;
        writer.advance(2).context(NO_QUORUM)?;
        writer.finish()?;
        self.count("writes acknowledged", writer.count());
        self.plan.owners_nodes().into_iter().try_for_each(|node| self.await_writes(node))?;
        self.check_belongings()
    }
}
