//! Which of QUIC and TCP a stream takes.

use aether_mesh::{Node, Preset};
use tokio::net::TcpListener;

use crate::support::{builder, soon, until};

const QUIC: &str = "/ip4/127.0.0.1/udp/0/quic-v1";
const TCP: &str = "/ip4/127.0.0.1/tcp/0";

/// Starts a node with the preset `lan`, and connects it to another by QUIC.
async fn by_quic(mesh: &str, other: &Node) -> Node {
    let mut seeds = other.addresses().await.unwrap();
    seeds.retain(|address| address.to_string().contains("quic"));
    let node = Node::builder(Preset::Lan).mesh(mesh).listen([QUIC]).seeds(seeds);
    let node = node.configure(|config| config.mdns = false).spawn().await.unwrap();
    until("the member", || async { node.members().await.unwrap().len() == 1 }).await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_on_a_lan_moves_to_tcp() {
    let seed = builder("to tcp").listen([QUIC, TCP]).spawn().await.unwrap();
    let node = by_quic("to tcp", &seed).await;
    until("one connection, by TCP", || async {
        let peers = node.status().await.unwrap().connections;
        peers.iter().any(|peer| peer.connections == 1 && peer.address.to_string().contains("/tcp/"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bulk_data_takes_quic_if_the_tcp_port_does_not_answer_and_tcp_is_tried_again() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("/ip4/127.0.0.1/tcp/{}", silent.local_addr().unwrap().port());
    let seed = builder("no tcp").listen([QUIC]);
    let seed = seed.configure(|config| config.external.push(address.parse().unwrap()));
    let seed = seed.spawn().await.unwrap();
    let _incoming = seed.accept_streams("film").await.unwrap();
    let node = by_quic("no tcp", &seed).await;
    let dial = soon("the dial", silent.accept()).await.unwrap();
    node.open_bulk_stream(seed.id(), "film").await.unwrap();
    drop(dial);
    soon("another dial", silent.accept()).await.unwrap();
}
