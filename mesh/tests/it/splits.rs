//! A mesh that has split becomes one again, although each part has all the peers that it wants.

use aether_mesh::{Builder, Node};

use crate::support::{all_know_all, bare, builder, shutdown, until};

/// Returns a builder for a node that is content with one peer.
fn content(mesh: &str) -> Builder {
    let builder = builder(mesh).listen(["/ip4/127.0.0.1/tcp/0"]);
    builder.configure(|config| config.limits.target_peers = 1)
}

async fn until_lists(node: &Node, members: usize) {
    let what = format!("a roster of {members}");
    until(&what, || async { node.members().await.unwrap().len() == members }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_that_is_reinstalled_at_its_address_is_found() {
    let first = content("reinstalled").spawn().await.unwrap();
    let address = bare(&first.addresses().await.unwrap()[0]);
    let other = || content("reinstalled").seed(&address).spawn();
    let mut nodes = vec![other().await.unwrap(), other().await.unwrap()];
    for node in &nodes {
        until("a link besides the seed", || async {
            node.status().await.unwrap().connections.len() == 2
        })
        .await;
        assert!(node.missing().await.unwrap().seeds.is_empty());
    }
    first.shutdown().await;
    until("the report", || async {
        nodes[0].missing().await.unwrap().seeds == std::slice::from_ref(&address)
    })
    .await;
    let reinstalled = content("reinstalled").listen([address.clone()]).spawn();
    nodes.extend([reinstalled.await.unwrap(), other().await.unwrap()]);
    all_know_all(&nodes).await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_parts_without_seeds_find_each_other_after_a_cut() {
    let folders = [(); 4].map(|()| tempfile::tempdir().unwrap());
    let mut nodes = Vec::new();
    for folder in &folders {
        nodes.push(content("cut").data(folder.path()).spawn().await.unwrap());
    }
    for node in &nodes[1..] {
        node.dial_all(nodes[0].addresses().await.unwrap()).await.unwrap();
    }
    for node in &nodes {
        until("all links", || async {
            node.status().await.unwrap().connections.iter().filter(|peer| peer.member).count() == 3
        })
        .await;
    }
    let far = [nodes[2].id(), nodes[3].id()];
    for node in &nodes[..2] {
        for peer in far {
            node.block(peer).await.unwrap();
        }
    }
    for node in &nodes {
        until_lists(node, 1).await;
    }
    let lost = nodes[0].missing().await.unwrap().members;
    assert!(lost.len() == 2 && far.iter().all(|peer| lost.contains(peer)), "{lost:?}");
    // Only the address book of an earlier run still knows the first part.
    for node in nodes.split_off(2) {
        node.shutdown().await;
    }
    for folder in &folders[2..] {
        nodes.push(content("cut").data(folder.path()).spawn().await.unwrap());
    }
    for node in &nodes[2..] {
        until_lists(node, 1).await;
    }
    for node in &nodes[..2] {
        for peer in far {
            node.unblock(peer).await.unwrap();
        }
    }
    all_know_all(&nodes).await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_ask_each_other_for_no_routes() {
    let nodes = crate::support::nodes("quiet", 5).await;
    all_know_all(&nodes).await;
    let late = builder("quiet").seeds(nodes[0].addresses().await.unwrap()).spawn().await.unwrap();
    until_lists(&late, 5).await;
    until("a probe of each member", || async {
        late.members().await.unwrap().iter().all(|member| member.latency.is_some())
    })
    .await;
    assert!(!late.metrics().encode().contains("FindNode"));
}
