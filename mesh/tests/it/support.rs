//! Shared test helpers.

use aether_mesh::{Builder, Multiaddr, Node, Preset};
pub(crate) use aether_wait::{DEADLINE, soon, until};

/// Returns a builder for a per-test mesh, so that concurrent tests never connect to each other.
/// `RUST_LOG` controls logging.
pub(crate) fn builder(mesh: &str) -> Builder {
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
    Node::builder(Preset::Local).mesh(mesh)
}

/// Starts `count` nodes, with the first as the seed of the others.
pub(crate) async fn nodes(mesh: &str, count: usize) -> Vec<Node> {
    let first = builder(mesh).spawn().await.unwrap();
    let seeds = first.addresses().await.unwrap();
    let mut nodes = vec![first];
    for _ in 1..count {
        nodes.push(builder(mesh).seeds(seeds.clone()).spawn().await.unwrap());
    }
    nodes
}

/// Strips the trailing peer id from an address.
pub(crate) fn bare(address: &Multiaddr) -> Multiaddr {
    let address = address.to_string();
    address.split("/p2p/").next().unwrap().parse().unwrap()
}

/// Waits until every node lists every other as a member.
pub(crate) async fn all_know_all(nodes: &[Node]) {
    until("every node to list every other", || async {
        for node in nodes {
            let members = node.members().await.unwrap();
            if nodes
                .iter()
                .any(|o| o.id() != node.id() && !members.iter().any(|m| m.peer == o.id()))
            {
                return false;
            }
        }
        true
    })
    .await;
}

pub(crate) async fn shutdown(nodes: Vec<Node>) {
    for node in nodes {
        node.shutdown().await;
    }
}
