//! Which connections are pinged.

use std::time::Duration;

use aether_mesh::Node;

use crate::support::{all_know_all, builder, shutdown, until};

/// Starts two connected nodes that probe each other at this interval.
async fn pair(mesh: &str, probes: Duration) -> Vec<Node> {
    let start = || {
        let builder = builder(mesh).listen(["/ip4/127.0.0.1/tcp/0"]);
        builder.configure(|config| config.roster.probe_interval = probes).spawn()
    };
    let nodes = vec![start().await.unwrap(), start().await.unwrap()];
    nodes[0].dial(nodes[1].addresses().await.unwrap().remove(0)).await.unwrap();
    all_know_all(&nodes).await;
    nodes
}

/// Returns the number of the nodes' pings that were answered.
fn pings(nodes: &[Node]) -> u64 {
    let count = |node: &Node| {
        let text = node.metrics().encode();
        let mut lines = text.lines();
        let count = lines.find_map(|line| line.strip_prefix("libp2p_ping_rtt_seconds_count "));
        count.unwrap().parse::<u64>().unwrap()
    };
    nodes.iter().map(count).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_peer_is_pinged_and_a_heard_one_is_not() {
    let heard = pair("pings-heard", Duration::from_secs(1)).await;
    let quiet = pair("pings-quiet", Duration::from_secs(3600)).await;
    // Each end pings once at the start. Three more take at least two intervals.
    until("pings on the quiet connection", async || pings(&quiet) >= 5).await;
    assert!(pings(&heard) < pings(&quiet), "{} pings", pings(&heard));
    shutdown(heard).await;
    shutdown(quiet).await;
}
