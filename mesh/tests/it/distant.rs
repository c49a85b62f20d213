//! Topics, services and blobs between nodes that aren't neighbours.

use aether_mesh::{Call, Multiaddr, Node, Service};

use crate::support::{all_know_all, builder, shutdown, soon, until};

/// Checks that each of two nodes hears the other, in a topic that nobody else has joined.
async fn hear_each_other(pair: [&Node; 2]) {
    let mut ends = Vec::new();
    for node in pair {
        let topic = node.topic::<usize>("two").await.unwrap();
        ends.push((topic.subscribe().await.unwrap(), topic));
    }
    for (from, to) in [(0, 1), (1, 0)] {
        ends[from].1.publish(&from).await.unwrap();
        assert_eq!(soon("the other's message", ends[to].0.next()).await.unwrap().value, from);
    }
}

async fn is_linked(node: &Node, other: &Node) -> bool {
    node.status().await.unwrap().connections.iter().any(|link| link.peer == other.id())
}

/// Returns a node that the given one isn't connected to, once there is one.
async fn far_from<'a>(node: &Node, others: &'a [Node]) -> &'a Node {
    let mut far = None;
    until("a node that isn't linked", async || {
        let links = node.status().await.unwrap().connections;
        far = others.iter().find(|other| links.iter().all(|link| link.peer != other.id()));
        far.is_some()
    })
    .await;
    far.expect("it was waited for")
}

#[tokio::test(flavor = "multi_thread")]
async fn two_subscribers_that_share_only_a_server_hear_each_other() {
    let server = builder("server").spawn().await.unwrap();
    let seeds = server.addresses().await.unwrap();
    let none: [Multiaddr; 0] = [];
    let home = || builder("server").listen(none.clone()).seeds(seeds.clone()).spawn();
    let nodes = vec![server, home().await.unwrap(), home().await.unwrap()];
    hear_each_other([&nodes[1], &nodes[2]]).await;
    assert!(!is_linked(&nodes[1], &nodes[2]).await);
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_large_mesh_a_node_has_few_links_and_reaches_any_member() {
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..20 {
        let mut node = builder("large").listen(["/ip4/127.0.0.1/tcp/0"]);
        if let Some(last) = nodes.last() {
            node = node.seeds(last.addresses().await.unwrap());
        }
        nodes.push(node.configure(|config| config.limits.target_peers = 8).spawn().await.unwrap());
    }
    all_know_all(&nodes).await;
    let (node, others) = nodes.split_last().unwrap();
    until("few links", || async { node.status().await.unwrap().connections.len() <= 12 }).await;

    hear_each_other([node, soon("a far node", far_from(node, others)).await]).await;

    let far = soon("a far node", far_from(node, others)).await;
    let echo = |call: Call<u8>| async move { Ok(call.value) };
    let _serving = far.serve("echo", Service::new().endpoint("echo", echo)).await.unwrap();
    assert_eq!(node.client("echo").call::<u8>("echo", &7).await.unwrap(), 7);

    let far = soon("a far node", far_from(node, others)).await;
    let blob = far.blobs().add_bytes(vec![7; 1000]).await.unwrap().id();
    assert_eq!(soon("the blob", async { node.blobs().get(blob).await }).await.unwrap(), 1000);
    shutdown(nodes).await;
}
