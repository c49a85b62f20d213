//! `aether doctor`.
//!
//! Each feature has its own findings, mostly in its `doctor.rs`. The disk is a problem below 256
//! MiB of free space, where jobs fail, and gets advice below 1 GiB. The quota of a store, the
//! broker or pinned blobs is a problem at 15/16. A queue is a problem if tasks wait and it has had
//! no worker for ten seconds, or its idle workers have taken none for a minute.
//!
//! The node asks the members of each store, map and broker, so a member that is down delays the
//! answer by two seconds. A peer's word that this node is a member has no proof. In a closed mesh
//! it takes the role `writer`, and in an open mesh with the preset `internet` it doesn't affect
//! readiness.

use std::{io, path::PathBuf, time::Duration};

use aether_mesh::{Config, Multiaddr, Node, SpawnError};
use aether_node_api::diagnosis::{Diagnosis, Finding};
use aether_node_frame::{
    findings,
    settings::NodeSettings,
    terminal::{Common, Connected, NetworkProblem, NoNode, Output, output},
};
use aether_node_mesh::node::doctor::{self, Facts, resources};
use aether_store::CloseWaiter;
use anyhow::Context as _;
use tokio::runtime::Runtime;

use super::{cli::Doctor, start};

/// The interval for checking whether the probe is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Prints a diagnosis from the running node, or else from a temporary node that runs for a
/// few seconds.
pub fn doctor(runtime: Runtime, common: &Common, args: &Doctor) -> anyhow::Result<()> {
    let diagnosis = match runtime.block_on(query_node(common, args)) {
        Err(error) if args.remote.api.is_none() && error.is::<NoNode>() => {
            let settings = common.settings_with(args.overrides())?.node;
            if common.output == Output::Table {
                output::note(&format!("no node is running; probing for up to {:?}", args.time));
            }
            without_node(runtime, &settings, args.time)?
        }
        asked => asked?,
    };
    match common.output {
        Output::Json => output::json(&diagnosis)?,
        Output::Table => table(&diagnosis)?,
    }
    if diagnosis.ok { Ok(()) } else { Err(NetworkProblem.into()) }
}

async fn query_node(common: &Common, args: &Doctor) -> anyhow::Result<Diagnosis> {
    let node = Connected::new(common, &args.remote)?;
    let diagnosis = node.explain(node.client.diagnosis().await)?;
    anyhow::ensure!(
        args.overrides().is_empty(),
        "a node is already running on this data folder with its own settings: omit --preset, \
         --mesh and --seed, or choose another folder with --data"
    );
    Ok(diagnosis)
}

/// Diagnoses the network and the disk of a node that isn't running.
fn without_node(
    runtime: Runtime,
    settings: &NodeSettings,
    time: Duration,
) -> anyhow::Result<Diagnosis> {
    let disk = resources::idle_disk(&settings.data);
    let network = match runtime.block_on(probe(settings, time)) {
        Ok((diagnosis, ending)) => {
            // Cancel the remaining tasks, which may hold the store open.
            drop(runtime);
            if !ending.wait(start::STORE_CLOSE_TIMEOUT) {
                output::note("timed out waiting for the store to close");
            }
            diagnosis.findings
        }
        // No node starts on a full disk, which is the diagnosis then.
        Err(error) if disk.as_ref().is_some_and(|disk| disk.hinders) => {
            output::note(&format!("{error:#}"));
            Vec::new()
        }
        Err(error) => return Err(error),
    };
    let stopped = findings::info(
        "node",
        &format!("none runs on {}, so nothing else was checked", settings.data.display()),
        Some("start it with `aether run`"),
    );
    Ok(doctor::conclude(network.into_iter().chain(disk).chain([stopped]).collect()))
}

/// Runs a node for at most `time` and returns its diagnosis.
async fn probe(
    settings: &NodeSettings,
    time: Duration,
) -> anyhow::Result<(Diagnosis, CloseWaiter)> {
    let (node, in_use) = spawn(settings).await?;
    let facts = async {
        let is_internet = node.status().await?.reachability.is_some();
        let probing = async {
            // If the preset expects no NAT, the probe can end as soon as one peer is connected.
            while is_internet || node.status().await?.connections.is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok::<_, aether_mesh::Closed>(())
        };
        let _ = tokio::time::timeout(time, probing).await;
        Facts::collect(&node).await
    };
    let facts = Facts { in_use, ..facts.await? };
    let ending = node.store().ending();
    node.shutdown().await;
    Ok((doctor::diagnose(&facts), ending))
}

/// Starts a node like `aether run`, but on other ports if the configured ones are in use, and
/// returns the addresses that were in use. Leaves no files if no node has run here before.
async fn spawn(settings: &NodeSettings) -> anyhow::Result<(Node, Vec<Multiaddr>)> {
    let data: Option<PathBuf> =
        settings.data.join(start::KEY).exists().then(|| settings.data.clone());
    let mut taken: Vec<Multiaddr> = Vec::new();
    loop {
        let change = |config: &mut Config| {
            config.data = data.clone();
            config.records_mesh = false;
            config.listen.retain(|address| !taken.contains(address));
        };
        let error = match start::spawn(settings, change).await {
            Ok(node) => return Ok((node, taken)),
            Err(error) => error,
        };
        match error.downcast_ref::<SpawnError>() {
            Some(SpawnError::Listen { address, source })
                if source.kind() == io::ErrorKind::AddrInUse && !taken.contains(address) =>
            {
                taken.push(address.clone());
            }
            _ => return Err(error).context("failed to start a node to probe the network"),
        }
    }
}

fn table(diagnosis: &Diagnosis) -> io::Result<()> {
    for Finding { about, hinders, says, advice, .. } in &diagnosis.findings {
        let mark = if *hinders { "!!" } else { "ok" };
        output::line(&format!("{mark}  {about:<9} {}", output::sanitize(says)))?;
        if let Some(advice) = advice {
            output::line(&format!("    {:<9} -> {}", "", output::sanitize(advice)))?;
        }
    }
    Ok(())
}
