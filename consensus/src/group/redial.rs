//! Noticing that a member is back. It connects at once, but may be the one who has to be dialed.

use std::time::Duration;

use aether_mesh::{Node, PeerId};

const POLL: Duration = Duration::from_millis(200);

/// Waits until a peer that is not connected connects. Never returns for one that is connected.
pub(crate) async fn reconnected(node: &Node, peer: PeerId) {
    let is_connected = || node.silences().contains_key(&peer);
    if is_connected() {
        return std::future::pending().await;
    }
    while !is_connected() {
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use aether_mesh::Preset;
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn only_a_new_connection_ends_the_wait() {
        let node = Node::builder(Preset::Local).mesh("redial").spawn().await.unwrap();
        let peer = Node::builder(Preset::Local).mesh("redial").spawn().await.unwrap();
        let mut waiting = Box::pin(reconnected(&node, peer.id()));
        assert_eq!(waiting.as_mut().now_or_never(), None);
        peer.dial(node.addresses().await.unwrap().remove(0)).await.unwrap();
        tokio::time::timeout(Duration::from_secs(120), waiting).await.unwrap();
        assert_eq!(reconnected(&node, peer.id()).now_or_never(), None);
    }
}
