//! The test stages, in the order they run. Each is a variant here and a module with a `run`
//! function.

mod agree;
mod chaos;
mod churn;
mod crash;
mod edge;
#[cfg(feature = "evm")]
mod evm;
mod flood;
mod form;
mod jobs;
mod maps;
mod pay;
mod publish;
mod restart;
mod serve;
mod spread;
mod typing;

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::ValueEnum;

use crate::{
    api::Agreed,
    lab::{Lab, now},
};

/// The minimum number of nodes for a default run to include [`Stage::Churn`].
const MIN_CHURN_NODES: usize = 25;

/// The environment variable that sets the number of kills in stages that kill repeatedly.
const KILLS_VARIABLE: &str = "AETHER_KILLS";

/// One stage of a test run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Stage {
    /// All nodes discover each other from one seed address.
    Form,
    /// All nodes publish, and every node receives every message exactly once.
    Publish,
    /// A node is killed with SIGKILL, restarts, and rejoins.
    Restart,
    /// Workers serve calls; one of them is slow, and one is killed.
    Serve,
    /// A large file spreads from one node to all, and its first provider is killed halfway.
    Spread,
    /// All nodes write to one map, one is killed midway, and all converge.
    Maps,
    /// All nodes type into one text, one is killed midway, and no edit is lost.
    Type,
    /// A node is repeatedly killed with SIGKILL during writes, and loses no acknowledged write.
    Kills,
    /// Four validators and a follower increment a counter. One validator is killed, one is
    /// suspended and one equivocates; finally all are killed at once.
    Agree,
    /// Accounts of a ledger pay each other through all nodes, and a validator is killed.
    Pay,
    /// Clients of a key-value store see linearizable histories while its members are killed,
    /// suspended, replaced and partitioned.
    Store,
    /// Three nodes serve a site from their caches; the origin fails, then one of the nodes.
    Edge,
    /// A malicious peer floods one node in every way it can, and the mesh keeps working.
    Flood,
    /// A fifth of the nodes are killed with SIGKILL and restarted, three times.
    Churn,
    /// All members of a key-value store are repeatedly killed at once, and no acknowledged write is
    /// lost. Not run by default.
    Outage,
    /// Clients of a sharded map see linearizable histories while its shards move and split, and its
    /// nodes are killed, suspended and partitioned. Not run by default.
    Shards,
    /// A broker loses no task or message, and accepts only one result per task, while its members
    /// are killed, suspended, replaced and partitioned. Not run by default.
    Queue,
    /// A simulated operator runs the guide's procedures for a store, a sharded map or a broker in
    /// seeded random order while a client writes. Checks for lost writes. Not run by default.
    Drill,
    /// Accounts of an EVM chain call a contract through all nodes, and a validator is killed.
    #[cfg(feature = "evm")]
    Evm,
    /// Nodes count words by MapReduce, and a worker is killed.
    Jobs,
    /// Seeds draw settings, faults and an operator's steps, under which nothing may be lost, forked
    /// or misreported, and service must return. Not run by default.
    Chaos,
}

impl Stage {
    /// Returns the default stages for this number of nodes.
    pub fn tour(nodes: usize) -> Vec<Self> {
        let churn = (nodes >= MIN_CHURN_NODES).then_some(Self::Churn);
        // Measuring a process's memory requires Linux.
        let flood = cfg!(target_os = "linux").then_some(Self::Flood);
        let usual = [Self::Form, Self::Publish, Self::Restart, Self::Serve, Self::Spread];
        let state = [Self::Maps, Self::Type, Self::Kills, Self::Agree, Self::Pay, Self::Store];
        usual
            .into_iter()
            .chain(state)
            .chain([
                Self::Edge,
                #[cfg(feature = "evm")]
                Self::Evm,
                Self::Jobs,
            ])
            .chain(flood)
            .chain(churn)
            .collect()
    }

    /// Returns the stage's name, in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Form => "form",
            Self::Publish => "publish",
            Self::Restart => "restart",
            Self::Serve => "serve",
            Self::Spread => "spread",
            Self::Maps => "maps",
            Self::Type => "type",
            Self::Kills => "kills",
            Self::Agree => "agree",
            Self::Pay => "pay",
            Self::Store => "store",
            Self::Edge => "edge",
            Self::Flood => "flood",
            Self::Churn => "churn",
            Self::Outage => "outage",
            Self::Shards => "shards",
            Self::Queue => "queue",
            Self::Drill => "drill",
            #[cfg(feature = "evm")]
            Self::Evm => "evm",
            Self::Jobs => "jobs",
            Self::Chaos => "chaos",
        }
    }

    /// Runs the stage and adds its measurements to the report. An error means that later stages
    /// can't run: a node died, or a wait timed out.
    async fn run(self, lab: &mut Lab) -> Result<()> {
        match self {
            Self::Form => form::run(lab).await,
            Self::Publish => publish::run(lab).await,
            Self::Restart => restart::run(lab).await,
            Self::Serve => serve::run(lab).await,
            Self::Spread => spread::run(lab).await,
            Self::Maps => maps::run(lab).await,
            Self::Type => typing::run(lab).await,
            Self::Agree => agree::run(lab).await,
            Self::Pay => pay::run(lab).await,
            Self::Edge => edge::run(lab).await,
            Self::Flood => flood::run(lab).await,
            Self::Churn => churn::run(lab).await,
            Self::Kills | Self::Store | Self::Outage | Self::Shards | Self::Queue => {
                chaos::run_scenario(lab, self).await
            }
            Self::Drill => chaos::run(lab, &chaos::DRILL).await,
            Self::Chaos => chaos::run(lab, &chaos::CHAOS).await,
            #[cfg(feature = "evm")]
            Self::Evm => evm::run(lab).await,
            Self::Jobs => jobs::run(lab).await,
        }
    }
}

/// Starts the nodes and runs the stages in order, until one aborts. All results, including
/// failures, go to the lab's report.
pub async fn tour(lab: &mut Lab, stages: &[Stage]) {
    let started = now();
    let timeout = lab.timeout();
    let start = lab.cluster.start(timeout).await;
    if start.is_ok() {
        lab.report.time("start", "all nodes answer", started.elapsed());
    }
    if !conclude(lab, "start", start) {
        return;
    }
    for stage in stages {
        // Every stage needs a fully formed mesh. The `Form` stage waits for that itself.
        let whole = if *stage == Stage::Form { Ok(()) } else { form::wait(lab).await.map(drop) };
        let result = match whole {
            Ok(()) => stage.run(lab).await,
            Err(error) => Err(error),
        };
        if !conclude(lab, stage.name(), result) {
            return;
        }
    }
}

/// Whether the lab has the nodes that a stage needs. If not, reports that the stage is left out.
fn has_nodes(lab: &Lab, stage: &str, needed: usize) -> bool {
    let nodes = lab.nodes();
    if nodes < needed {
        let reason = format!("the stage {stage} needs {needed} nodes, but there are {nodes}");
        aether_checks::omit("lab/nodes", reason);
    }
    nodes >= needed
}

/// Restarts a node with other settings, and waits until the mesh has formed again.
async fn restart_with(lab: &mut Lab, node: usize, settings: &[(&str, String)]) -> Result<()> {
    lab.kill(&[node])?;
    lab.cluster.configure(node, settings);
    let timeout = lab.timeout();
    lab.cluster.launch(&[node], timeout).await?;
    form::wait(lab).await.map(drop)
}

/// Waits until a node's consensus state for a group satisfies `is_wanted`.
async fn wait_for(
    lab: &Lab,
    group: &str,
    node: usize,
    is_wanted: impl Fn(&Agreed) -> bool,
) -> Result<Agreed> {
    let (started, api) = (now(), lab.cluster.nodes()[node].api()?);
    loop {
        let status = api.group_status(group).await?;
        if let Some(agreed) = status.agreed.filter(&is_wanted) {
            return Ok(agreed);
        }
        if started.elapsed() > lab.timeout() {
            bail!("timed out waiting for node{node} after {:?}", lab.timeout());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns the number of kills from the environment, or else the stage's default.
fn kills(usually: usize) -> Result<usize> {
    setting(KILLS_VARIABLE, usually)
}

/// Returns the number in an environment variable, or else the stage's default.
fn setting(variable: &str, usually: usize) -> Result<usize> {
    match std::env::var(variable) {
        Ok(text) => text.parse().with_context(|| format!("{variable} is not a number")),
        Err(_) => Ok(usually),
    }
}

/// Reports a stage's result, and returns whether the next stage may start.
fn conclude(lab: &mut Lab, stage: &str, result: Result<()>) -> bool {
    if let Err(error) = &result {
        lab.report.none(stage, "aborted", 1);
        println!("  {error:#}");
    }
    println!("{stage}: {}", if lab.report.is_stage_ok(stage) { "ok" } else { "FAILED" });
    result.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_labs_are_churned() {
        let small = [Stage::Form, Stage::Publish, Stage::Restart, Stage::Serve, Stage::Spread];
        assert!(Stage::tour(5).starts_with(&small) && !Stage::tour(5).contains(&Stage::Churn));
        let state = [Stage::Maps, Stage::Type, Stage::Kills, Stage::Agree, Stage::Pay];
        assert!(state.iter().all(|stage| Stage::tour(5).contains(stage)));
        assert_eq!(Stage::tour(5).contains(&Stage::Flood), cfg!(target_os = "linux"));
        assert!(Stage::tour(2).contains(&Stage::Store));
        assert!(!Stage::tour(50).contains(&Stage::Outage));
        assert_eq!(Stage::tour(50).last(), Some(&Stage::Churn));
    }

    #[test]
    fn names_are_those_of_the_command_line() {
        for stage in Stage::value_variants() {
            let value = stage.to_possible_value().unwrap();
            assert_eq!(value.get_name(), stage.name());
        }
    }
}
