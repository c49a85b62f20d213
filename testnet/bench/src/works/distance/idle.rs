//! What nodes at rest send.

use std::time::Duration;

use aether_mesh::{Node, Preset};
use anyhow::ensure;
use tokio::time::sleep;

use super::link::carried_bytes;
use crate::subjects::Transport;

const NODES: u32 = 5;
/// The time for the nodes to meet, and for the news of that to die down.
pub(super) const WARM_UP: Duration = Duration::from_secs(60);

/// Returns the bytes a second that each node sends, on average, with IP headers.
pub(super) async fn bytes_per_second(
    transport: Transport,
    length: Duration,
) -> anyhow::Result<f64> {
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..NODES {
        let seeds = match nodes.first() {
            Some(first) => first.addresses().await?,
            None => Vec::new(),
        };
        let builder = Node::builder(Preset::Local).mesh("bench").listen([transport.listen()]);
        nodes.push(builder.seeds(seeds).spawn().await?);
    }
    sleep(WARM_UP).await;
    let before = carried_bytes("self", "far")?;
    sleep(length).await;
    let sent = carried_bytes("self", "far")? - before;
    for node in &nodes {
        ensure!(node.members().await?.len() == nodes.len() - 1, "a node lacks members");
    }
    Ok(sent as f64 / length.as_secs_f64() / f64::from(NODES))
}
