//! Subscribers that have only stock gossipsub.

use std::collections::BTreeSet;

use aether_mesh::Node;

use crate::{
    hostile::Attacker as StockPeer,
    support::{builder, nodes, soon, until},
};

async fn subscribers(node: &Node, count: usize) -> Vec<StockPeer> {
    let mut all = Vec::new();
    for _ in 0..count {
        all.push(StockPeer::start(node, "t").await);
    }
    until("all to be identified", || async {
        let peers = node.status().await.unwrap().connections;
        peers.iter().filter(|peer| !peer.member && !peer.agent.is_empty()).count() == count
    })
    .await;
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn twenty_subscribers_at_one_node_get_every_message() {
    let nodes = nodes("stock", 2).await;
    let gateway = nodes[0].topic::<u8>("t").await.unwrap();
    let mut reader = gateway.subscribe().await.unwrap();
    let subscribers = subscribers(&nodes[0], 20).await;
    let topic = nodes[1].topic::<u8>("t").await.unwrap();
    soon("all", gateway.wait_for_neighbours(21)).await;
    soon("the gateway", topic.wait_for_neighbours(1)).await;
    for number in 0..20 {
        topic.publish(&number).await.unwrap();
        soon("a message", reader.next()).await.unwrap();
    }
    for mut subscriber in subscribers {
        let mut heard = BTreeSet::new();
        while heard.len() < 20 {
            heard.insert(subscriber.next_envelope().await);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_gets_what_its_node_has_repaired() {
    let nodes = nodes("stock repair", 2).await;
    let topic = nodes[0].topic::<String>("t").await.unwrap();
    let mut witness = nodes[1].topic::<String>("t").await.unwrap().subscribe().await.unwrap();
    let gateway = builder("stock repair").spawn().await.unwrap();
    let cut_off = gateway.topic::<String>("t").await.unwrap();
    let _reader = cut_off.subscribe().await.unwrap();
    let mut subscriber = subscribers(&gateway, 1).await.remove(0);
    soon("the subscriber", cut_off.wait_for_neighbours(1)).await;
    soon("the witness", topic.wait_for_neighbours(1)).await;
    topic.publish(&"missed".to_owned()).await.unwrap();
    soon("the message", witness.next()).await.unwrap();

    gateway.dial_all(nodes[0].addresses().await.unwrap()).await.unwrap();
    assert!(subscriber.next_envelope().await.windows(6).any(|bytes| bytes == b"missed"));
}
