//! Read barriers on real nodes.

use aether_consensus::{Freshness, Group, SubmitError};
use futures::future::join_all;

use crate::groups::{Counter, Mesh, soon, total};

/// Reads the total behind a barrier. On a slow machine, a barrier may give up first.
async fn current_total(group: &Group<Counter>) -> u64 {
    soon("a barrier", async {
        while group.barrier().await.unwrap().freshness != Freshness::Current {}
    })
    .await;
    group.query_local(total).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_shows_what_any_has_acknowledged_until_it_is_cut_off() {
    let mesh = Mesh::new("barriers", 5).await;
    let genesis = mesh.genesis(4);
    let mut groups = join_all((0..5).map(|index| mesh.open(index, &genesis))).await;
    // First with all validators, then with three.
    for _ in 0..2 {
        for writer in &groups {
            let written = soon("a command", writer.submit(&1)).await.unwrap().reply;
            let read = join_all(groups.iter().map(current_total)).await;
            assert_eq!(read, vec![written; groups.len()]);
        }
        soon("all votes", async {
            for group in &groups {
                while !group.health_by_links().await.unwrap().has_joined {}
            }
        })
        .await;
        groups.remove(0).shutdown().await;
    }
    let outages = groups.iter().map(|group| async move {
        while group.barrier().await.unwrap().freshness != Freshness::CutOff {}
        assert!(!group.health_by_links().await.unwrap().is_available());
        assert_eq!(group.query_local(total).await.unwrap(), 9);
    });
    soon("the outage", join_all(outages)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_only_validator_is_never_behind_its_follower() {
    let mesh = Mesh::new("lone-barriers", 2).await;
    let genesis = mesh.genesis(1);
    let validator = mesh.open(0, &genesis).await;
    let follower = mesh.open(1, &genesis).await;
    for writer in [&validator, &follower].repeat(5) {
        let applied = soon("a command", writer.submit(&1)).await.unwrap();
        assert!(validator.barrier().await.unwrap().height >= applied.height);
        assert_eq!(current_total(&follower).await, applied.reply);
    }
    validator.clone().shutdown().await;
    assert!(matches!(validator.barrier().await, Err(SubmitError::Closed)));
}
