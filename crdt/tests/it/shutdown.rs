//! The behaviour of handles after their node has stopped.

use std::time::Duration;

use aether_crdt::{OpenError, Spaces};

use crate::spaces::{node, until};

#[tokio::test]
async fn watching_ends_with_the_node_and_nothing_is_written_any_more() {
    let node = node("ending", None).await;
    let spaces = Spaces::open(&node).await.unwrap();
    let space = spaces.create("guests").await.unwrap();
    let ages = space.map::<u32, u32>("ages");
    ages.put(&1, &36).await.unwrap();
    let mut watch = ages.watch(None);
    node.shutdown().await;
    let ended = tokio::time::timeout(Duration::from_secs(60), watch.next()).await;
    assert!(ended.unwrap().is_none());
    let ended = tokio::time::timeout(Duration::from_secs(60), ages.watch(None).next()).await;
    assert!(ended.unwrap().is_none(), "nor does it begin");
    until("writes fail", async || ages.put(&1, &37).await.is_err()).await;
    assert!(matches!(spaces.create("others").await, Err(OpenError::Closed)));
    assert_eq!(ages.get(&1).unwrap(), Some(36));
}
