//! The settings and advice that all Raft applications share.

use std::time::Duration;

use aether_consensus::raft::{Condition, Health};
use aether_core::SecretKey;
use aether_mesh::Node;
use aether_node_api::replication::kind::Cluster;
use aether_node_frame::replication::Subject;
use aether_node_stores::raft::{
    config::{RaftSettings, broker_options, store_options},
    health::explain,
};

#[tokio::test]
async fn settings_reach_stores_and_the_broker_and_defaults_change_nothing() {
    let mut unchanged = aether_kv::Options::default();
    RaftSettings::default().apply_to(&mut unchanged.group);
    assert_eq!(unchanged, aether_kv::Options::default());

    let node = Node::spawn(aether_mesh::Preset::Local).await.unwrap();
    let election_timeout = Some(Duration::from_secs(5));
    RaftSettings { election_timeout, ..RaftSettings::default() }.install(&node);
    for group in [store_options(&node).group, broker_options(&node).group] {
        assert_eq!([group.raft.election, group.timeout], [5, 15].map(Duration::from_secs));
    }
}

#[test]
fn a_full_disk_is_not_taken_for_an_election() {
    let Cluster { kind, name } = Cluster::BROKER;
    let me = SecretKey::from_bytes([1; 32]).public();
    let subject = Subject { kind, name, me };
    let advice = |condition| explain(subject, &Health::default(), condition).advice.unwrap();
    assert!(advice(Condition::DiskFull(me)).starts_with("free up disk space on 12D3"));
    assert!(advice(Condition::Electing).starts_with("an election"));
}
