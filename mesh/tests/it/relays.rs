//! A relay for the nodes of other meshes.

use std::{num::NonZeroU64, time::Duration};

use aether_mesh::{Config, Multiaddr, Node, RelayConfig};

use crate::support::{builder, soon, until};

const NOWHERE: [Multiaddr; 0] = [];

async fn relay(change: impl FnOnce(&mut Config)) -> (Node, Multiaddr) {
    let relay = builder("the relay's").configure(|config| {
        config.roles.relay = true;
        config.relay.any_mesh = true;
        change(config);
    });
    let relay = relay.listen(["/ip4/127.0.0.1/tcp/0"]).spawn().await.unwrap();
    let address = relay.addresses().await.unwrap().remove(0);
    (relay, address)
}

/// Starts a node that can be reached only through a relay.
async fn hidden(mesh: &str, relay: &Multiaddr) -> Node {
    let node = builder(mesh).listen(NOWHERE).configure(|config| config.relays.push(relay.clone()));
    let node = node.spawn().await.unwrap();
    until("a reservation", || async { !node.addresses().await.unwrap().is_empty() }).await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_that_exceeds_a_circuit_crosses_the_relay_of_another_mesh() {
    let limit = RelayConfig::MIN_CIRCUIT_BYTES;
    let (relay, address) = relay(|config| {
        config.relay.circuit_bytes = limit;
        // The circuit ends after the timeout of the first search for a provider.
        config.max_upload = NonZeroU64::new(limit / 11);
    })
    .await;
    let holder = hidden("guests", &address).await;
    let caller = builder("guests").listen(NOWHERE).seeds(holder.addresses().await.unwrap());
    let caller = caller.spawn().await.unwrap();

    let blob = holder.blobs().add_bytes(vec![7; 17 << 20]).await.unwrap();
    let blobs = caller.blobs().look_for(Duration::from_secs(10));
    let download = blobs.get(blob.id()).from(holder.id()).into_future();
    assert_eq!(soon("the blob", download).await.unwrap(), 17 << 20);
    for guest in [&holder, &caller] {
        assert_eq!(guest.circuit_limits().await.unwrap()[&relay.id()].bytes, Some(limit));
        assert!(guest.members().await.unwrap().iter().all(|member| member.peer != relay.id()));
    }
    assert!(relay.members().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn guests_leave_room_for_the_relays_own_mesh() {
    let (relay, address) = relay(|config| config.limits.max_connections = 4).await;
    let mut guests = Vec::new();
    for number in 0..4 {
        let guest = builder(&format!("guest {number}")).listen(NOWHERE);
        let guest = guest.configure(|config| config.relays.push(address.clone()));
        guests.push(guest.spawn().await.unwrap());
    }
    let is_back_at_two = || async {
        relay.metrics().encode().contains("libp2p_swarm_connections_duration_seconds_count")
            && relay.status().await.unwrap().connections.len() == 2
    };
    until("two guests to be turned away", is_back_at_two).await;
    let _member = builder("the relay's").seed(&address).spawn().await.unwrap();
    until("the member", || async { relay.members().await.unwrap().len() == 1 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_has_the_way_through_a_relay_whether_or_not_that_has_accepted_the_node() {
    let (relay, address) = relay(|_| ()).await;
    let node = hidden("tickets", &address).await;
    let accepted = node.addresses().await.unwrap();
    assert_eq!(node.ticket_addresses().await.unwrap(), accepted);
    relay.shutdown().await;
    until("the relay's loss", || async { node.addresses().await.unwrap().is_empty() }).await;
    assert_eq!(node.ticket_addresses().await.unwrap(), accepted);
}
