//! All nodes discover each other from one seed address: each lists every other as a member, and the
//! gossip graph is connected.

use anyhow::Result;

use crate::{
    lab::{Lab, now},
    report::float,
};

const STAGE: &str = "form";

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let started = now();
    lab.wait_for_members().await?;
    lab.report.time(STAGE, "every node lists every other", started.elapsed());
    let started = now();
    let edges = lab.wait_for_gossip().await?;
    lab.report.time(STAGE, "gossip graph connected", started.elapsed());
    lab.report.measure(STAGE, "edges of the gossip graph", float(edges), "");
    Ok(())
}

/// Waits for the mesh to form, without reporting. Runs before other stages and after faults.
pub(super) async fn wait(lab: &mut Lab) -> Result<usize> {
    lab.wait_for_members().await?;
    lab.wait_for_gossip().await
}
