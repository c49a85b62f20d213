//! Two nodes with one key, as caused by copying a data folder.

use std::time::Duration;

use aether_core::SecretKey;
use aether_crdt::{Space, Spaces};
use aether_mesh::{Node, Preset, identity::peer_id};

use crate::spaces::{node, until};

/// A peer is connected to only one of the two nodes at a time, but syncs with both, so each learns
/// that the other exists. This holds whichever side opens the streams.
#[tokio::test]
async fn two_nodes_with_one_key_are_heard_and_notified() {
    let seed = node("twins", None).await;
    let spaces = Spaces::open(&seed).await.unwrap();
    let is_smaller = |byte: &u8| peer_id(&SecretKey::from_bytes([*byte; 32]).public()) < seed.id();
    for smaller in [true, false] {
        let Some(byte) = (1..=255).find(|byte| is_smaller(byte) == smaller) else { continue };
        let space = spaces.create("guests").await.unwrap();
        let ticket = space.ticket().await.unwrap().to_string();
        let mut twins = Vec::new();
        for _ in 0..2 {
            let twin =
                Node::builder(Preset::Local).mesh("twins").key(SecretKey::from_bytes([byte; 32]));
            let twin = twin.seeds(seed.addresses().await.unwrap()).spawn().await.unwrap();
            let joined = Spaces::open(&twin).await.unwrap().join(&ticket).await.unwrap();
            twins.push((twin, joined));
        }
        // Wait, since a node attributes an entry from the millisecond of its own start to its
        // previous run.
        tokio::time::sleep(Duration::from_millis(5)).await;
        for (number, (_, joined)) in (0..).zip(&twins) {
            joined.set::<u32>("who").insert(&number).await.unwrap();
        }
        let has_both = |space: &Space| space.set::<u32>("who").iter().count() == 2;
        until("both are heard", async || has_both(&space)).await;
        for (_, joined) in &twins {
            until("each is told", async || !joined.warnings().await.unwrap().is_empty()).await;
        }
        for (twin, _) in twins {
            twin.shutdown().await;
        }
    }
    seed.shutdown().await;
}
