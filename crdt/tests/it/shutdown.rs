//! The behaviour of handles after their node has stopped.

use std::time::Duration;

use aether_crdt::{OpenError, Spaces};
use aether_wait::soon;

use crate::spaces::node;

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
    assert!(ages.put(&1, &37).await.is_err());
    assert!(matches!(spaces.create("others").await, Err(OpenError::Closed)));
    assert_eq!(ages.get(&1).unwrap(), Some(36));
}

#[tokio::test]
async fn patches_end_with_the_handles_the_space_or_the_node() {
    let node = node("patches-end", None).await;
    let spaces = Spaces::open(&node).await.unwrap();
    let (space, closed) = (spaces.create("a").await.unwrap(), spaces.create("b").await.unwrap());
    let mut patches = space.document("dropped").patches().await.unwrap();
    assert!(soon("the patches", patches.next()).await.is_none());

    let document = closed.document("notes");
    let mut patches = document.patches().await.unwrap();
    spaces.close(closed.id()).await.unwrap();
    assert!(soon("the patches", patches.next()).await.unwrap().is_err());
    assert!(soon("the patches", patches.next()).await.is_none());

    let document = space.document("notes");
    let mut patches = document.patches().await.unwrap();
    node.shutdown().await;
    assert!(soon("the patches", patches.next()).await.is_none());
    assert!(document.change(|_| Ok(())).await.is_err());
    assert!(space.document("notes").change(|_| Ok(())).await.is_err());
}

#[tokio::test]
async fn presence_changes_end_with_the_node() {
    let node = node("presence-ends", None).await;
    let space = Spaces::open(&node).await.unwrap().create("a").await.unwrap();
    let presence = space.presence::<u32>("here");
    presence.set(&1).await.unwrap();
    let mut changes = presence.changes();
    node.shutdown().await;
    assert!(soon("the end of the changes", changes.next()).await.is_none());
    assert!(presence.set(&2).await.is_err());
    assert!(
        soon("the end of the changes", space.presence::<u32>("late").changes().next())
            .await
            .is_none()
    );
}
