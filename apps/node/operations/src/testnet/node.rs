//! What a testnet node adds to any other: an example service, and the faults that its supervisor
//! sends on stdin.

use std::{io, thread, time::Duration};

use aether_mesh::{Call, Failure, Node, Service};
use aether_node_frame::terminal::output;
use aether_task::Spawn as _;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::layout::{Folder, Manifest};

/// All faults that apply from now on. The node prints `number` once they do.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Faults {
    pub(super) number: u64,
    pub(super) blocked: Vec<u8>,
    #[serde(default)]
    pub(super) unheard: Vec<u8>,
    pub(super) delay: Duration,
    #[serde(default)]
    pub(super) disk_full: bool,
}

pub async fn start(node: &Node) -> anyhow::Result<()> {
    let add = |call: Call<(i64, i64)>| async move {
        call.value
            .0
            .checked_add(call.value.1)
            .ok_or_else(|| Failure::new(1, "the sum is too large"))
    };
    node.serve("math", Service::new().endpoint("add", add)).await?.detach();
    let folder = Folder::of_supervisor().context("no supervisor: run `aether testnet up`")?;
    follow_supervisor(node, folder.manifest()?);
    Ok(())
}

/// Applies faults until the node stops. Ends the process if the supervisor is gone.
fn follow_supervisor(node: &Node, manifest: Manifest) {
    let (sender, mut receiver) = mpsc::channel::<Faults>(1);
    thread::spawn(move || {
        let lines = io::stdin().lines().map_while(Result::ok);
        for faults in lines.filter_map(|line| serde_json::from_str(&line).ok()) {
            let _ = sender.blocking_send(faults);
        }
        std::process::exit(1);
    });
    let own = node.clone();
    node.runtime().spawn_task(async move {
        let mut blocked = Vec::new();
        let applying = async {
            while let Some(faults) = receiver.recv().await {
                if let Err(error) = apply(&own, &manifest, &faults, &mut blocked).await {
                    tracing::warn!(%error, "failed to apply the testnet's faults");
                }
            }
        };
        tokio::select! {
            () = applying => {}
            () = own.stopping() => {}
        }
    });
}

/// Applies faults, given the nodes that are blocked so far.
async fn apply(
    node: &Node,
    manifest: &Manifest,
    faults: &Faults,
    blocked: &mut Vec<u8>,
) -> anyhow::Result<()> {
    let peer = |node| manifest.peer(node);
    node.simulate_latency(faults.delay);
    node.store().simulate_full_disk(faults.disk_full);
    let unheard: Vec<_> = faults.unheard.iter().copied().map(peer).collect();
    node.simulate_one_way_cut(&unheard).await?;
    for other in blocked.iter().filter(|other| !faults.blocked.contains(other)) {
        node.unblock(peer(*other)).await?;
    }
    blocked.clone_from(&faults.blocked);
    for other in &faults.blocked {
        node.block(peer(*other)).await?;
    }
    Ok(output::line(&faults.number.to_string())?)
}
