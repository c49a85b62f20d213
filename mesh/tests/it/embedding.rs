//! A node inside a program that cancels, drops and restarts things.

use aether_mesh::{Call, Failure, Node, Service, Subscription};
use futures::FutureExt as _;

use crate::support::{bare, builder, nodes, until};

fn echo() -> Service {
    Service::new().endpoint("echo", |call: Call<u8>| async move { Ok::<_, Failure>(call.value) })
}

async fn name_becomes_free(node: &Node) {
    until("the name is free", || async { node.serve("echo", echo()).await.is_ok() }).await;
}

#[tokio::test]
async fn a_cancelled_serve_leaves_no_service() {
    let node = builder("cancelled").spawn().await.unwrap();
    assert!(node.serve("echo", echo()).now_or_never().is_none());
    name_becomes_free(&node).await;
}

#[tokio::test]
async fn a_service_ends_though_its_handle_is_dropped_while_the_driver_is_busy() {
    let node = builder("busy").spawn().await.unwrap();
    let handle = node.serve("echo", echo()).await.unwrap();
    // Nothing else runs on this thread meanwhile, so the driver's queue fills up.
    let fill = || tokio::task::unconstrained(handle.set_healthy(true)).now_or_never().is_some();
    while fill() {}
    drop(handle);
    name_becomes_free(&node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_restarts_on_its_quic_port_while_connections_drain() {
    let peer = nodes("port", 1).await.remove(0);
    let is_quic = |address: &aether_mesh::Multiaddr| address.to_string().contains("quic");
    let seed = peer.addresses().await.unwrap().into_iter().find(is_quic).unwrap();
    let mut listen = "/ip4/127.0.0.1/udp/0/quic-v1".parse().unwrap();
    for _ in 0..2 {
        let node = builder("port").listen([&listen]).seed(&seed).spawn().await.unwrap();
        until("it is connected", || async { !node.members().await.unwrap().is_empty() }).await;
        listen = bare(&node.addresses().await.unwrap()[0]);
        node.shutdown().await;
    }
}

/// A subscription can be a field of a shared struct.
const _: fn(&Subscription<String>) -> &(dyn Send + Sync) = |subscription| subscription;
